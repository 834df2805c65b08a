package lease_test

import (
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// editions returns the entries of a license with equally many seats of the variants basic and pro.
func editions(e lease.Entitlement, version string) []lease.Entitlement {
	basic, pro := variant("basic", inVersion(e, version)), variant("pro", inVersion(e, version))
	basic.Serial, pro.Serial = "basic-"+version, "pro-"+version
	return []lease.Entitlement{basic, pro}
}

// edition returns a checkout by session n of one seat of cad in the named variant.
func edition(n byte, name string) lease.Checkout {
	return accepting(checkout(n, "cad", 1), lease.Accept{Variant: name})
}

// sessionsUpTo lists the sessions 1 to n.
func sessionsUpTo(n byte) (list []byte) {
	for s := range n {
		list = append(list, s+1)
	}
	return list
}

func (w *world) exit(sessions ...byte) {
	w.t.Helper()
	for _, s := range sessions {
		w.must(lease.CheckIn{Session: session(s), Close: true})
	}
}

func TestAfterALicenseRenewalSeatsInUseCountOnlyAgainstTheirOwnEdition(t *testing.T) {
	for _, names := range [][2]string{{"pro", "basic"}, {"basic", "pro"}} {
		used, other := names[0], names[1]
		t.Run(used, func(t *testing.T) {
			e := feature("cad", 2)
			e.EndAtExpiry = true
			w := newWorld(t, editions(e, "2026.0")...)
			w.must(edition(1, used))
			w.must(edition(2, used))
			w.must(replace(editions(e, "2027.0")...))

			w.equal("programs that keep running", w.survivors(1, 2), 2)
			w.mustRefuse(lease.NoSeats, edition(3, used))
			w.must(edition(4, other))
			w.must(edition(5, other))
			w.exit(1)
			w.must(edition(3, used))
			w.mustRefuse(lease.NoSeats, edition(6, used))
		})
	}
}

// The license lacks the end-at-expiry term, so running programs keep their seats after the renewal in any case. The test
// checks which edition's new seats they count against.
func TestRenewedLicenseWithTwoEditionsGrantsExactlyTheLicensedSeatsOfEach(t *testing.T) {
	renewed := func(t *testing.T) *world {
		w := newWorld(t, editions(feature("cad", 1), "2026.0")...)
		w.must(edition(1, "pro"))
		w.must(replace(editions(feature("cad", 1), "2027.0")...))
		return w
	}
	t.Run("the edition in use", func(t *testing.T) { renewed(t).mustRefuse(lease.NoSeats, edition(2, "pro")) })
	t.Run("the other edition", func(t *testing.T) { renewed(t).must(edition(2, "basic")) })
}

func TestLicenseRenewalInstalledInAdvanceKeepsLeasesOfTheSameEditionAlive(t *testing.T) {
	thisYear, nextYear := endAtExpiry(feature("cad", 1)), endAtExpiry(feature("cad", 1))
	thisYear.Expiry = startDate + ms(time.Minute)
	nextYear.Start = thisYear.Expiry
	w := newWorld(t, editions(thisYear, "2026.0")...)
	w.replace(license("L-2", editions(nextYear, "2027.0")...))
	w.must(edition(1, "pro"))
	w.wait(2 * time.Minute)
	w.equal("programs that keep running", w.survivors(1), 1)
}

func TestLeasesSurviveASuiteRenewalWithFewerSeatsIfItsOverdraftCoversThem(t *testing.T) {
	suite := func(version string, count, overdraft int) lease.Entitlement {
		e := endAtExpiry(feature("studio", count))
		e.Version = version
		e.Overdraft = overdraft
		e.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}}}
		return e
	}
	w := newWorld(t, suite("2026.0", 2, 0))
	w.must(checkout(1, "paint", 2))
	w.must(replace(suite("2027.0", 1, 1)))
	w.equal("programs that keep running", w.survivors(1), 1)
}

func TestSeatsBorrowedBeforeALicenseRenewalCountAgainstTheirOwnEdition(t *testing.T) {
	licensed := func(version string) []lease.Entitlement {
		list := editions(borrowable("cad", 1, 720), version)
		list[0].Count = 10
		return list
	}
	borrowEdition := func(n byte, name string) lease.Borrow {
		b := borrow(n, "cad", 300*time.Hour)
		b.Item.Accept.Variant = name
		return b
	}
	w := newBorrowWorld(t, licensed("2026.0")...)
	w.must(borrowEdition(1, "pro"))
	w.must(replace(licensed("2027.0")...))
	w.mustRefuse(lease.BorrowNoneLeft, borrowEdition(2, "pro"))
	w.must(borrowEdition(3, "basic"))
}

func TestPoolReportsItsExpiryEvenIfAnotherEditionIsLicensedFromThatDate(t *testing.T) {
	pro := variant("pro", feature("cad", 5))
	pro.Expiry = startDate + lease.Date((8 * day).Milliseconds())
	w := newWorld(t, pro)
	standard := variant("standard", feature("cad", 5))
	standard.Start = pro.Expiry
	w.replace(license("L-2", standard))
	pools := w.Pools("")
	at := slices.IndexFunc(pools, func(p lease.PoolStatus) bool { return p.Variant == "pro" })
	if want := []lease.End{{Seats: 5, At: pro.Expiry}}; !slices.Equal(pools[at].Ends, want) {
		t.Errorf("expiries of pro: got %v, want %v", pools[at].Ends, want)
	}
}

// If a renewed FlexNet license has a different VENDOR_STRING, it is imported as a different variant of the same product.
// The old variant's seats in use must count against the new variant.
func TestSeatsInUseOfAReplacedLicenseVariantCountAgainstTheNewVariant(t *testing.T) {
	w := newWorld(t, variant("site A", feature("cad", 2)))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "cad", 1))
	w.must(replace(variant("site B", feature("cad", 3))))
	w.must(checkout(3, "cad", 1))
	w.mustRefuse(lease.NoSeats, checkout(4, "cad", 1))
	w.exit(1)
	w.must(checkout(4, "cad", 1))
}

func TestSeatsInUseOfARemovedEditionDoNotCountAgainstTheRemainingEdition(t *testing.T) {
	both := editions(feature("cad", 1), "2026.0")
	w := newWorld(t, both...)
	w.must(edition(1, "pro"))
	w.must(replace(both[0]))
	w.must(edition(2, "basic"))
}

func TestSeatsInUseCountAgainstLicenseTokensAfterASwitchToTokenLicensing(t *testing.T) {
	w := newWorld(t, feature("cad", 4))
	for _, s := range sessionsUpTo(4) {
		w.must(checkout(s, "cad", 1))
	}
	w.must(replace(feature("units", 20), tokens("cad", 5, "units"), tokens("mesh", 5, "units")))
	w.mustRefuse(lease.NoSeats, checkout(5, "mesh", 1))
	w.exit(1)
	w.must(checkout(5, "mesh", 1))
	w.mustRefuse(lease.NoSeats, checkout(6, "mesh", 1))
}

func TestSessionsOfOneUserShareASeatEvenIfAnotherPoolHasAFreeSeat(t *testing.T) {
	w := newWorld(t, inVersion(shared("cad", 1, 4), "2025.0"), shared("cad", 1, 4))
	w.must(checkoutBy(1, "bob", "cad", 1))
	w.must(checkoutBy(2, "ann", "cad", 1))
	w.exit(1)
	w.must(checkoutBy(3, "ann", "cad", 1))
	w.equal("seats in use", w.used("cad"), 1)
	w.must(checkoutBy(4, "cy", "cad", 1))
}

func TestSecondSessionDoesNotShareASeatOfAnotherEdition(t *testing.T) {
	w := newWorld(t, editions(shared("cad", 1, 4), "2026.0")...)
	w.must(asUser(edition(1, "basic"), "ann", "ws"))
	second := w.must(asUser(edition(2, "pro"), "ann", "ws")).Leases[0]
	w.equal("variant", second.Origin.Variant, "pro")
}

func TestSeatOfAReplacedLicenseCanBeSharedOnlyIfTheNewLicenseAllowsSharing(t *testing.T) {
	w := newWorld(t, shared("cad", 1, 4))
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(replace(inVersion(shared("cad", 1, 4), "2027.0")))
	w.must(checkoutBy(2, "ann", "cad", 1))
	w.must(replace(inVersion(feature("cad", 1), "2027.0")))
	w.mustRefuse(lease.NoSeats, checkoutBy(3, "ann", "cad", 1))
}

func TestSeatsBookedForAJobMoveToARenewedLicenseEvenIfItHasFewerSeats(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	w.must(bookingFor("ann", "job", "cad", 2))
	w.must(replace(inVersion(feature("cad", 1), "2027.0")))
	w.mustRefuse(lease.NoSeats, checkoutBy(1, "bob", "cad", 1))
	step := checkoutBy(2, "ann", "cad", 1)
	step.Booking = "job"
	w.must(step)
}

func TestSessionLimitPerUserAppliesAcrossAllPoolsOfAFeature(t *testing.T) {
	e := shared("cad", 2, 2)
	e.Share.Total = 3
	w := newWorld(t, e, inVersion(e, "2027.0"))
	for _, s := range sessionsUpTo(3) {
		w.must(checkoutBy(s, "ann", "cad", 1))
	}
	w.mustRefuse(lease.SessionsExceeded, checkoutBy(4, "ann", "cad", 1))
}

func TestThePoolOfAFutureLicenseShowsItsExpiry(t *testing.T) {
	e := feature("cad", 5)
	e.Start = startDate + lease.Date(day.Milliseconds())
	e.Expiry = startDate + lease.Date((366 * day).Milliseconds())
	w := newWorld(t, e)
	w.equal("expiry", w.pool("cad").Expiry, e.Expiry)
}
