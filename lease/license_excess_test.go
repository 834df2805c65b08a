package lease_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// endAtExpiry sets EndAtExpiry on a license entry, so its leases end when the license no longer covers them.
func endAtExpiry(e lease.Entitlement) lease.Entitlement {
	e.EndAtExpiry = true
	return e
}

func (w *world) lingerFor(d time.Duration) {
	w.t.Helper()
	w.policy(timeRule(lease.RuleLinger, "cad", lease.Subject{}, d))
}

func TestReducingALicenseByOneSharedSeatEndsOnlyTheLeasesOnThatSeat(t *testing.T) {
	for _, version := range []string{"2026.0", "2027.0"} {
		t.Run(version, func(t *testing.T) {
			w := newWorld(t, endAtExpiry(shared("cad", 10, 4)))
			for _, s := range sessionsUpTo(30) {
				w.must(checkoutBy(s, fmt.Sprint("user", s%10), "cad", 1))
			}
			w.must(replace(inVersion(endAtExpiry(shared("cad", 9, 4)), version)))
			w.equal("programs that keep running", w.survivors(sessionsUpTo(30)...), 27)
			w.equal("seats in use", w.used("cad"), 9)
		})
	}
}

func TestLicenseReductionRevokesTheSeatThatTheFewestProgramsShare(t *testing.T) {
	w := newWorld(t, endAtExpiry(shared("cad", 2, 4)))
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(checkoutBy(2, "bob", "cad", 1))
	w.must(checkoutBy(3, "bob", "cad", 1))
	w.must(replace(endAtExpiry(shared("cad", 1, 4))))
	w.equal("Bob's programs", w.survivors(2, 3), 2)
	w.equal("Ann's programs", w.survivors(1), 0)
}

func TestLicenseReductionEndsOneLargeLeaseRatherThanTwoSmallOnes(t *testing.T) {
	w := newWorld(t, endAtExpiry(feature("cad", 4)))
	w.must(checkout(1, "cad", 2))
	w.must(checkout(2, "cad", 1))
	w.must(checkout(3, "cad", 1))
	w.must(replace(endAtExpiry(feature("cad", 2))))
	w.equal("the small programs", w.survivors(2, 3), 2)
	w.equal("the large program", w.survivors(1), 0)
}

func TestLicenseReductionFreesLingeringSeatsBeforeEndingActiveLeases(t *testing.T) {
	w := newWorld(t, endAtExpiry(feature("cad", 4)))
	w.lingerFor(day)
	for _, s := range sessionsUpTo(4) {
		w.must(checkout(s, "cad", 1))
	}
	w.exit(1, 2)
	w.must(replace(endAtExpiry(feature("cad", 2))))
	w.equal("programs that keep running", w.survivors(3, 4), 2)
	w.equal("seats in use", w.used("cad"), 2)
}

func TestLicenseReductionKeepsBorrowedSeatsWhateverTheirSeatNumbers(t *testing.T) {
	for name, borrowFirst := range map[string]bool{"lowest numbers": true, "highest numbers": false} {
		t.Run(name, func(t *testing.T) {
			w := newBorrowWorld(t, endAtExpiry(borrowable("cad", 3, 168)))
			commands := []lease.Command{checkout(1, "cad", 1), checkout(2, "cad", 1), borrow(3, "cad", day)}
			if borrowFirst {
				commands[0], commands[2] = commands[2], commands[0]
			}
			for _, c := range commands {
				w.must(c)
			}
			w.must(replace(endAtExpiry(borrowable("cad", 1, 168))))
			w.equal("programs that keep running", w.survivors(1, 2), 0)
			w.equal("seats in use", w.used("cad"), 1)
		})
	}
}

func TestLicenseReductionEndsNoLeaseIfAnotherProgramExitsInTime(t *testing.T) {
	for _, first := range []byte{1, 2} {
		w := newWorld(t, endAtExpiry(feature("cad", 2)))
		w.must(checkout(1, "cad", 1))
		w.must(checkout(2, "cad", 1))
		w.must(replace(endAtExpiry(feature("cad", 1))))
		w.exit(first)
		w.equal("programs that keep running", w.survivors(3-first), 1)
	}
}

func TestLicenseReductionEndsOnlyTheLargerOfTwoLeasesThatShareSeats(t *testing.T) {
	w := newWorld(t, endAtExpiry(shared("cad", 4, 4)))
	w.must(checkoutBy(1, "ann", "cad", 4))
	w.must(checkoutBy(2, "ann", "cad", 1))
	w.must(replace(endAtExpiry(shared("cad", 2, 4))))
	w.equal("the program with one seat", w.survivors(2), 1)
	w.equal("the program with four seats", w.survivors(1), 0)
}

func TestOnlyOneOfTwoUsersKeepsASeatAfterALicenseIsReducedToOneSeat(t *testing.T) {
	for _, endsLeases := range []bool{false, true} {
		e := shared("cad", 4, 4)
		e.EndAtExpiry = endsLeases
		w := newWorld(t, e)
		w.must(checkoutBy(1, "ann", "cad", 2))
		w.must(checkoutBy(2, "cy", "cad", 2))
		w.must(checkoutBy(3, "ann", "cad", 1))
		w.must(checkoutBy(4, "cy", "cad", 1))
		e.Count = 1
		w.must(replace(e))
		w.mustRefuse(lease.NoSeats, checkoutBy(5, "cy", "cad", 1))
		if endsLeases {
			w.equal("programs with two seats", w.survivors(1, 2), 0)
			w.equal("programs with one seat", w.survivors(3, 4), 1)
		}
	}
}

func TestLingeringSeatsOfARevokedLicenseCannotBeReused(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.replace(issuedOn(1, license("rental", feature("cad", 9))))
	w.lingerFor(30 * day)
	for _, s := range sessionsUpTo(10) {
		w.must(checkout(s, "cad", 1))
	}
	w.exit(sessionsUpTo(10)...)
	revocation := issuedOn(2, license("rental"))
	revocation.Revoked, revocation.Final = true, true
	w.replace(revocation)

	granted := 0
	for _, s := range sessionsUpTo(10) {
		again := checkout(s, "cad", 1)
		again.Session = session(100 + s)
		granted += len(w.do(again).Leases)
	}
	w.equal("programs that start again", granted, 1)
}

func TestLingeringSeatIsNotReusedWhileMoreSeatsAreInUseThanLicensed(t *testing.T) {
	lingering := func(count int) lease.Entitlement {
		e := feature("cad", count)
		e.LingerMin = time.Hour
		return e
	}
	w := newWorld(t, lingering(2))
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(checkoutBy(2, "bob", "cad", 1))
	w.exit(1)
	w.must(replace(lingering(1)))
	w.equal("seats in use", w.used("cad"), 2)
	w.mustRefuse(lease.NoSeats, checkoutBy(3, "ann", "cad", 1))
}

func TestNewSessionsCannotShareSeatsThatAReducedLicenseNoLongerCovers(t *testing.T) {
	w := newWorld(t, shared("cad", 6, 4))
	for _, s := range sessionsUpTo(6) {
		w.must(checkoutBy(s, fmt.Sprint("user", s), "cad", 1))
	}
	w.must(replace(shared("cad", 2, 4)))
	granted := 0
	for _, s := range sessionsUpTo(6) {
		granted += len(w.do(checkoutBy(100+s, fmt.Sprint("user", s), "cad", 1)).Leases)
	}
	w.exit(sessionsUpTo(6)...)
	w.equal("second programs", granted, 2)
	w.equal("seats in use", w.used("cad"), 2)
}

func TestLingeringSeatIsNotReusedIfAThirdPartyServerMayHaveGivenItAway(t *testing.T) {
	for name, meanwhile := range map[string]func(w *world, claim uint64){
		"the server has granted it": func(w *world, claim uint64) {
			taken := cadPool(1)
			taken.Begun = []lease.ExternalCheckout{{ID: 1, User: "bob", Host: "desk", Count: 1}}
			w.must(reportOf(claim, 1, taken))
		},
		"the report is stale": func(w *world, _ uint64) { w.wait(10 * time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, feature("other", 1))
			w.lingerFor(time.Hour)
			claim := w.must(claimBy("a")).Claim
			w.must(reportOf(claim, 0, cadPool(1)))
			w.must(checkoutBy(1, "ann", "cad", 1))
			w.exit(1)
			meanwhile(w, claim)
			w.mustRefuse(lease.NoSeats, checkoutBy(2, "ann", "cad", 1))
		})
	}
}

func TestRemovingALicenseEndsItsLeasesEvenIfAThirdPartyServerHasFreeSeats(t *testing.T) {
	w := newWorld(t, endAtExpiry(feature("cad", 2)))
	w.must(reportOf(w.must(claimBy("a")).Claim, 0, cadPool(2)))
	held := w.must(accepting(checkout(1, "cad", 1), lease.Accept{Keys: "acme"})).Leases[0]
	w.equal("license", held.Origin.Licence, "L-1")
	w.must(replace(feature("other", 1)))
	w.equal("programs that keep running", w.survivors(1), 0)
}

func TestUpgradeFromLogVersion5EndsLeasesThatExceedTheLicense(t *testing.T) {
	w := newWorld(t)
	if err := w.SetLogVersion(5); err != nil {
		t.Fatal(err)
	}
	w.must(replace(editions(endAtExpiry(feature("cad", 2)), "2026.0")...))
	w.must(edition(1, "pro"))
	w.must(edition(2, "pro"))
	w.must(replace(editions(endAtExpiry(feature("cad", 2)), "2027.0")...))
	w.must(edition(3, "pro"))
	w.must(edition(4, "pro"))
	if err := w.SetLogVersion(6); err != nil {
		t.Fatal(err)
	}
	w.equal("programs that keep running", w.survivors(1, 2, 3, 4), 2)
	w.must(edition(5, "basic"))
	w.mustRefuse(lease.NoSeats, edition(6, "pro"))
}

// Ann has two leases on one seat of a replaced license. One lingers, and the other has expired. Reclaiming the expired lease
// leaves the seat idle, so the same checkout can also free it.
func TestCheckoutFreesALingeringSeatOfAReplacedLicenseBeforeItIsDenied(t *testing.T) {
	w := newWorld(t, shared("cad", 1, 2))
	w.policy(lease.Rule{Kind: lease.RuleLinger, Feature: "cad", Time: time.Hour})
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(checkoutBy(2, "ann", "cad", 1))
	w.must(lease.CheckIn{Session: session(2)})
	w.replaceLicense(inVersion(shared("cad", 1, 2), "2025.0"))
	w.wait(10 * time.Minute)
	w.must(checkoutBy(3, "bob", "cad", 1))
}
