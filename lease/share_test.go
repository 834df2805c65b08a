package lease_test

import (
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestFourSessionsOfOneUserOnOneHostUseOneSeat(t *testing.T) {
	e := feature("cad", 2)
	e.Share = lease.DefaultShareRule
	w := newWorld(t, e)
	for n := byte(1); n <= 4; n++ {
		l := w.must(asUser(checkout(n, "cad", 1), "ann", "ws1")).Leases[0]
		if !slices.Equal(l.Seats, []int{1}) || w.used("cad") != 1 {
			t.Fatalf("session %d: seats %v, %d in use", n, l.Seats, w.used("cad"))
		}
	}
	w.must(asUser(checkout(5, "cad", 1), "ann", "ws2")) // on a second host, Ann needs a second seat
	for n := byte(1); n <= 4; n++ {
		w.mustRefuse(lease.NoSeats, asUser(checkout(6, "cad", 1), "bob", "ws1"))
		w.must(lease.CheckIn{Session: session(n), Close: true})
	}
	w.must(asUser(checkout(6, "cad", 1), "bob", "ws1"))
}

// wantAnnOnSeat checks out a seat for Ann with session n, and checks that she gets the given seat number.
func (w *world) wantAnnOnSeat(seat int, n byte) lease.Lease {
	w.t.Helper()
	l := w.must(asUser(checkout(n, "cad", 1), "ann", "ws1")).Leases[0]
	if !slices.Equal(l.Seats, []int{seat}) {
		w.t.Fatalf("session %d is on seats %v, want %d", n, l.Seats, seat)
	}
	return l
}

func TestUserGetsAnotherSeatWhenTheSessionLimitPerSeatIsReached(t *testing.T) {
	w := newWorld(t, shared("cad", 3, 2))
	for n := byte(1); n <= 5; n++ {
		w.wantAnnOnSeat(int(n+1)/2, n)
	}
	w.must(lease.CheckIn{Session: session(5)})
	w.must(asUser(checkout(6, "cad", 1), "bob", "ws1")) // Bob takes the last free seat
	w.mustRefuse(lease.NoSeats, asUser(checkout(5, "cad", 1), "ann", "ws1"))
	// Check-ins make room on Ann's two shared seats. Her new sessions must fill that room, lowest seat number first, instead of
	// taking a free seat.
	w.must(lease.CheckIn{Session: session(6)})
	w.must(lease.CheckIn{Session: session(4)})
	w.must(lease.CheckIn{Session: session(1)})
	w.wantAnnOnSeat(1, 7)
	w.wantAnnOnSeat(2, 8)
	w.equal("in use", w.used("cad"), 2)
}

// Ann has one group of sessions that shares one seat and another that shares three. Both have room for her new session, which
// must join the group with three seats, because it then needs no additional seats.
func TestNewSessionOfAUserSharesTheLargestSetOfSeatsThatTheUserHolds(t *testing.T) {
	w := newWorld(t, shared("cad", 4, 2))
	ann := func(n byte, count int) []int {
		t.Helper()
		return w.must(asUser(checkout(n, "cad", count), "ann", "ws1")).Leases[0].Seats
	}
	ann(1, 1)
	ann(2, 1)
	ann(3, 3)
	w.must(lease.CheckIn{Session: session(1)})
	if got := ann(4, 3); !slices.Equal(got, []int{2, 3, 4}) {
		t.Errorf("got seats %v", got)
	}
}

func TestRepeatedCrashesOnASharedSeatDoNotLockTheUserOut(t *testing.T) {
	e := feature("cad", 10)
	e.Share = lease.DefaultShareRule
	w := newWorld(t, e)
	for n := byte(1); n <= 40; n++ { // each session checks out and then crashes without sending a heartbeat
		w.must(asUser(checkout(n, "cad", 1), "ann", "ws1"))
		w.wait(20 * time.Second)
		w.expireDue()
	}
	// A crashed session occupies its shared seat only until its TTL and grace period end, so the 40 crashes must leave at most
	// three seats in use.
	if n := w.used("cad"); n > 3 {
		t.Errorf("%d seats in use", n)
	}
}

// On a shared seat that is full, a new session replaces a session whose TTL has passed, even if other seats are free. A session
// that is within its TTL is never replaced.
func TestNewSessionEvictsAnExpiredSessionFromAFullSharedSeat(t *testing.T) {
	w := newWorld(t, shared("cad", 9, 2))
	silent := w.wantAnnOnSeat(1, 1)
	w.wait(time.Second)
	w.wantAnnOnSeat(1, 2)
	w.wait(lease.DefaultProfile.Lifespan - time.Second - 1)
	w.wantAnnOnSeat(2, 3) // seat 1 is shared by the maximum of two sessions, so session 3 gets seat 2
	w.wait(1)
	w.must(lease.Renew{Session: session(2)})
	w.wantAnnOnSeat(2, 4) // two sessions may share a seat, so session 4 joins session 3 on seat 2
	w.wantAnnOnSeat(1, 5)
	if _, ok := w.Verify(silent.Ref); ok {
		t.Error("the lease that was replaced is still valid")
	}
	r := w.must(lease.Renew{Session: session(1), Held: []lease.Ref{silent.Ref}})
	if len(r.Leases) != 0 || len(r.Lost) != 1 || r.Lost[0] != (lease.Lost{Ref: silent.Ref, Feature: "cad", Reason: lease.ReleasedMissedHeartbeat}) {
		t.Errorf("the silent session gets %+v", r)
	}
	w.equal("leases of the session that kept renewing", len(w.must(lease.Renew{Session: session(2)}).Leases), 1)
	w.wantAnnOnSeat(3, 1) // session 1 was evicted from seat 1, so its new checkout gets seat 3
}

// A session that missed its heartbeats and was replaced on a shared seat may keep using the seat until its grace period ends.
// No other user gets the seat before then, even if all other sessions on the seat have checked in.
func TestSharedSeatStaysInUseDuringTheGracePeriodOfAnEvictedSession(t *testing.T) {
	w := newWorld(t, shared("cad", 1, 1))
	for n := byte(1); n <= 2; n++ {
		w.wantAnnOnSeat(1, n)
		w.wait(lease.DefaultProfile.Lifespan)
	}
	w.wantAnnOnSeat(1, 3) // session 3 takes seat 1 from session 2, whose TTL has passed
	w.must(lease.CheckIn{Session: session(3)})
	w.mustRefuse(lease.NoSeats, asUser(checkout(9, "cad", 1), "bob", "ws1"))
	w.wantAnnOnSeat(1, 4)
	w.must(lease.CheckIn{Session: session(4)})
	w.wait(lease.DefaultProfile.Grace - 1)
	w.mustRefuse(lease.NoSeats, asUser(checkout(9, "cad", 1), "bob", "ws1"))
	w.wait(1)
	w.must(asUser(checkout(9, "cad", 1), "bob", "ws1"))
}

func TestLicenseCanLimitTheTotalSessionsOfAUser(t *testing.T) {
	e := shared("cad", 9, 2)
	e.Share.Total = 4
	w := newWorld(t, e)
	for n := byte(1); n <= 4; n++ {
		w.wantAnnOnSeat(int(n+1)/2, n)
		w.wait(10 * time.Second)
	}
	w.must(asUser(checkout(9, "cad", 1), "ann", "ws2"))
	r := w.do(asUser(checkout(5, "cad", 1), "ann", "ws1"))
	want := "feature cad: ann@ws1 already has 4 sessions, the most that the license allows; close one (a crashed session still counts for another 1m20s)"
	if r.Refusal == nil || r.Refusal.Reason != lease.SessionsExceeded || r.Refusal.Message != want {
		t.Errorf("got %v\nwant %s", r.Refusal, want)
	}
	w.must(lease.CheckIn{Session: session(3)})
	w.wantAnnOnSeat(2, 5)
	w.wait(80 * time.Second)
	w.wantAnnOnSeat(1, 6) // session 6 evicts session 1, whose TTL has passed, from seat 1
	w.mustRefuse(lease.SessionsExceeded, asUser(checkout(7, "cad", 1), "ann", "ws1"))
}

func TestUserGetsAnotherSuiteSeatWhenTheSessionLimitPerSeatIsReached(t *testing.T) {
	studio := bundle("studio", 3, true, component("cad", 1), component("post", 1))
	studio.Share = lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: 2}
	w := newWorld(t, studio)
	ann := func(n byte, features ...string) lease.Checkout {
		c := asUser(checkout(n, features[0], 1), "ann", "ws1")
		for _, f := range features[1:] {
			c = withItem(c, f, 1)
		}
		return c
	}
	w.must(ann(1, "cad"))
	w.must(ann(2, "post", "cad"))
	w.equal("suite seats for two sessions", w.used("studio"), 1)
	w.must(ann(3, "cad"))
	w.must(ann(4, "cad"))
	w.equal("suite seats for four sessions", w.used("studio"), 2)
	w.must(ann(4, "post")) // uses the suite seat that the session already has
	w.must(ann(1, "post"))
	w.equal("with all components", w.used("studio"), 2)
	w.equal("cad", w.used("cad"), 2)
	w.equal("post", w.used("post"), 2)
	w.wait(lease.DefaultProfile.Lifespan)
	w.must(lease.Renew{Session: session(1)})
	w.must(lease.Renew{Session: session(3)})
	w.must(lease.Renew{Session: session(4)})
	w.must(ann(5, "post", "cad")) // session 5 evicts session 2, whose TTL has passed, from the shared suite seat
	w.equal("when one was replaced", w.used("studio"), 2)
	w.equal("leases lost by the replaced session", len(w.must(lease.Renew{Session: session(2)}).Lost), 2)
	w.must(ann(6, "cad"))
	w.equal("suite seats after the sixth session", w.used("studio"), 3)
}

func TestEachAdditionalSharedSeatCostsLicenseTokens(t *testing.T) {
	cad := tokens("cad", 3, "units")
	cad.Share = lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: 2}
	w := newWorld(t, feature("units", 7), cad)
	for n, units := range []int{3, 3, 6, 6} {
		w.must(asUser(checkout(byte(n+1), "cad", 1), "ann", "ws1"))
		w.equal("units", w.used("units"), units)
	}
	w.mustRefuse(lease.NoSeats, asUser(checkout(5, "cad", 1), "ann", "ws1"))
}

// Until all nodes support log version 2, the cluster acts like its oldest node. It refuses a session that does not fit on the
// user's shared seat, instead of granting another seat.
func TestSessionThatExceedsTheLimitPerSeatIsRefusedBeforeLogVersion2(t *testing.T) {
	w := newWorld(t)
	if err := w.SetLogVersion(1); err != nil {
		t.Fatal(err)
	}
	studio := bundle("studio", 3, true, component("post", 1))
	studio.Share = lease.ShareRule{By: lease.MaskUser, MaxSessions: 2}
	w.must(lease.InstallLicense{License: license("L-1", shared("cad", 3, 2), studio)})
	for n := byte(1); n <= 2; n++ {
		w.must(withItem(asUser(checkout(n, "cad", 1), "ann", "ws1"), "post", 1))
	}
	w.wait(lease.DefaultProfile.Lifespan)
	w.must(lease.Renew{Session: session(2)})
	w.mustRefuse(lease.SessionsExceeded, asUser(checkout(3, "cad", 1), "ann", "ws1"))
	w.mustRefuse(lease.SessionsExceeded, asUser(checkout(3, "post", 1), "ann", "ws1"))
	if err := w.SetLogVersion(2); err != nil {
		t.Fatal(err)
	}
	if err := w.Check(); err != nil {
		t.Fatal(err)
	}
	w.wantAnnOnSeat(1, 3) // session 3 evicts session 1, whose TTL has passed, from seat 1
	w.wantAnnOnSeat(2, 4)
	w.must(asUser(checkout(3, "post", 1), "ann", "ws1"))
	w.equal("studio", w.used("studio"), 1)
	w.must(asUser(checkout(4, "post", 1), "ann", "ws1"))
	w.equal("studio", w.used("studio"), 2)
}

func TestLargestLeaseDeterminesTheSeatCountWhenSessionsShareSeats(t *testing.T) {
	w := newWorld(t, shared("cad", 5, 4))
	ann := func(n byte, count int) lease.Lease {
		return w.must(asUser(checkout(n, "cad", count), "ann", "ws1")).Leases[0]
	}
	ann(1, 1)
	if l := ann(2, 3); !slices.Equal(l.Seats, []int{1, 2, 3}) {
		t.Fatalf("larger member: %v", l.Seats)
	}
	if l := ann(3, 2); !slices.Equal(l.Seats, []int{1, 2}) {
		t.Fatalf("smaller member: %v", l.Seats)
	}
	w.equal("in use", w.used("cad"), 3)
	w.must(asUser(checkout(9, "cad", 2), "bob", "ws1"))
	// Ann's sessions already share three seats. A checkout of four needs one more seat, and none is free.
	w.mustRefuse(lease.NoSeats, asUser(checkout(4, "cad", 4), "ann", "ws1"))
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("after the smallest left", w.used("cad"), 5)
	ann(1, 1)
	w.must(lease.CheckIn{Session: session(3)})
	w.equal("after one in the middle left", w.used("cad"), 5)
	ann(3, 2)
	w.must(lease.CheckIn{Session: session(2)})
	w.equal("after the largest left", w.used("cad"), 4)
	w.must(lease.CheckIn{Session: session(3)})
	w.equal("after the next", w.used("cad"), 3)
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("after the last", w.used("cad"), 2)
}

func TestLicenseDecidesWhichSessionsMayShareASeat(t *testing.T) {
	full := lease.Principal{User: "ann", Host: "ws1", Display: ":0", VendorDefined: "x"}
	for _, c := range []struct {
		name   string
		by     lease.Mask
		change func(p *lease.Principal)
		seats  int
	}{
		{"no sharing", 0, func(*lease.Principal) {}, 2},
		{"same user and host", lease.MaskUser | lease.MaskHost, func(p *lease.Principal) { p.Display, p.VendorDefined, p.Project, p.IP = "", "", "p", "1" }, 1},
		{"other host", lease.MaskUser | lease.MaskHost, func(p *lease.Principal) { p.Host = "ws2" }, 2},
		{"user alone counts", lease.MaskUser, func(p *lease.Principal) { p.Host = "ws2" }, 1},
		{"other display", lease.MaskUser | lease.MaskDisplay, func(p *lease.Principal) { p.Display = ":1" }, 2},
		{"other vendor data", lease.MaskVendor, func(p *lease.Principal) { p.VendorDefined = "y" }, 2},
		{"same vendor data", lease.MaskVendor, func(p *lease.Principal) { p.User = "bob" }, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := feature("cad", 5)
			e.Share = lease.ShareRule{By: c.by, MaxSessions: 4}
			w := newWorld(t, e)
			a, b := checkout(1, "cad", 1), checkout(2, "cad", 1)
			a.Principal, b.Principal = full, full
			c.change(&b.Principal)
			w.must(a)
			w.must(b)
			w.equal("seats", w.used("cad"), c.seats)
		})
	}
}

func TestSessionsWithAnEmptyUserOrHostNeverShareASeat(t *testing.T) {
	w := newWorld(t, shared("cad", 9, 4))
	for n, who := range [][2]string{{"", ""}, {"", ""}, {"", "ws1"}, {"", "ws1"}, {"ann", ""}, {"ann", ""}} {
		w.must(asUser(checkout(byte(n+1), "cad", 1), who[0], who[1]))
		w.equal("in use", w.used("cad"), n+1)
	}
}

func TestKillingOneLeaseOnASharedSeatKeepsTheSeatForTheOtherLeases(t *testing.T) {
	w := newWorld(t, shared("cad", 1, 4))
	a := w.must(asUser(checkout(1, "cad", 1), "ann", "ws1")).Leases[0]
	b := w.must(asUser(checkout(2, "cad", 1), "ann", "ws1")).Leases[0]
	if b.Token <= a.Token {
		t.Fatalf("tokens %d, %d", a.Token, b.Token)
	}
	w.must(lease.Kill{Refs: []lease.Ref{a.Ref}})
	w.equal("in use", w.used("cad"), 1)
	w.must(lease.Kill{Refs: []lease.Ref{b.Ref}})
	w.equal("in use", w.used("cad"), 0)
}

// A lingering lease stays on its seat for a while after check-in. If a shared seat has reached its session limit, a new session
// of the same user replaces such a lease, even from another display. The test covers plain seats, seats that cost license
// tokens, and suite seats.
func TestNewSessionReusesASharedSeatThatIsStillHeldAfterCheckIn(t *testing.T) {
	two := lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: 2}
	cad, studio := tokens("cad", 2, "units"), bundle("studio", 4, true, component("cad", 1), component("post", 1))
	cad.Share, studio.Share = two, two
	for _, c := range []struct {
		name string
		ents []lease.Entitlement
	}{{"seats", []lease.Entitlement{shared("cad", 4, 2)}}, {"tokens", []lease.Entitlement{feature("units", 9), cad}}, {"suite", []lease.Entitlement{studio}}} {
		t.Run(c.name, func(t *testing.T) {
			w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{timeRule(lease.RuleLinger, "cad", lease.Subject{}, time.Minute)}}, c.ents...)
			open := func(n byte) lease.Checkout {
				x := asUser(checkout(n, "cad", 1), "ann", "ws")
				x.Principal.Display = string('0' + rune(n))
				return x
			}
			for n := byte(1); n <= 4; n++ {
				w.must(open(n))
				w.must(lease.CheckIn{Session: session(n), Close: true})
			}
			w.must(open(5))
			w.must(open(6))
			w.equal("seats in use", w.used("cad"), 1)
			w.must(open(7)) // sessions 5 and 6 fill the first shared seat, so session 7 needs a second seat
			w.equal("seats in use", w.used("cad"), 2)
		})
	}
}

// Ann's job has checked in its seat, which stays held for her for a minute. Her other seat is shared by the maximum of two
// sessions. When a new session reuses the job's seat, the two seats must stay separate. Otherwise three sessions would share
// one seat, and a snapshot of that state could not be loaded.
func TestReusingTheSeatOfAFinishedJobRespectsTheSessionLimitPerSeat(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{timeRule(lease.RuleLinger, "cad", lease.Subject{}, time.Minute)}}, shared("cad", 4, 2))
	w.must(lease.MakeBooking{ID: "job", Items: []lease.Item{{Feature: "cad", Count: 1}}, For: time.Hour})
	job := asUser(checkout(1, "cad", 1), "ann", "ws")
	job.Booking = "job"
	w.must(job)
	w.must(asUser(checkout(2, "cad", 1), "ann", "ws"))
	w.must(asUser(checkout(3, "cad", 1), "ann", "ws"))
	w.must(lease.CheckIn{Session: session(1)})
	w.must(lease.CancelBooking{ID: "job"})
	w.must(asUser(checkout(4, "cad", 1), "ann", "ws"))
	w.equal("seats in use", w.used("cad"), 2)
}
