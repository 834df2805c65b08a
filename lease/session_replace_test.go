package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func replacing(c lease.Checkout, sessions ...lease.SessionRef) lease.Checkout {
	c.Replaces = sessions
	return c
}

func lingeringFeature(name string, count int) lease.Entitlement {
	e := feature(name, count)
	e.LingerMin = time.Hour
	return e
}

func TestReplacedSessionFreesAllItsSeatsWithoutLingering(t *testing.T) {
	w := newWorld(t, lingeringFeature("cad", 1), lingeringFeature("cam", 1))
	old := w.must(withItem(checkoutBy(1, "ann", "cad", 1), "cam", 1)).Leases[0]

	r := w.must(replacing(checkoutBy(2, "bob", "cad", 1), session(1)))
	w.equal("replaced", r.Replaced, true)
	w.equal("user", r.Leases[0].Principal.User, "bob")
	w.equal("the fencing token is higher", r.Leases[0].Token > old.Token, true)
	w.equal("seats of cam in use", w.used("cam"), 0)
	w.mustRefuse(lease.SessionUnknown, checkoutBy(1, "ann", "cam", 1))
}

func TestReplacementKeepsSeatsThatAlreadyLinger(t *testing.T) {
	w := newWorld(t, lingeringFeature("cad", 1))
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(lease.CheckIn{Session: session(1)})

	w.mustRefuse(lease.NoSeats, replacing(checkoutBy(2, "bob", "cad", 1), session(1)))
	w.must(checkoutBy(3, "ann", "cad", 1))
}

func TestWaitersGetTheSeatsOfAReplacedSessionFirst(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.wantQueuedAt(1, waiting(checkoutBy(2, "bob", "cad", 1)))

	w.wantQueuedAt(1, waiting(replacing(checkoutBy(3, "ann", "cad", 1), session(1))))
	w.must(checkoutBy(2, "bob", "cad", 1))
}

func TestReplacedSessionLeavesTheQueueAndGivesUpItsOffer(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("cam", 1))
	w.must(withItem(checkoutBy(1, "bob", "cad", 1), "cam", 1))
	w.wantQueuedAt(1, waiting(checkoutBy(2, "ann", "cad", 1)))
	w.must(lease.CheckIn{Session: session(1)})
	w.must(checkoutBy(1, "bob", "cam", 1))
	w.wantQueuedAt(1, waiting(checkoutBy(2, "ann", "cam", 1)))

	w.must(replacing(checkoutBy(3, "eve", "cad", 1), session(2)))
	w.equal("waiting requests", w.QueueCounts(), 0)
}

func TestCapCountsTheNewJobButNotTheReplacedOne(t *testing.T) {
	w := newWorld(t, feature("cad", 5))
	w.policy(rule(lease.RuleMax, "cad", user("ann"), 1))
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(checkoutBy(2, "bob", "cad", 1))

	w.mustRefuse(lease.MaxReached, replacing(checkoutBy(3, "ann", "cad", 1), session(2)))
	w.must(replacing(checkoutBy(4, "ann", "cad", 1), session(1)))
}

func TestOnlyTheReplacedSessionLeavesASharedSeat(t *testing.T) {
	w := newWorld(t, shared("cad", 1, 4))
	w.must(checkoutBy(1, "ann", "cad", 1))
	running := w.must(checkoutBy(2, "ann", "cad", 1)).Leases[0]

	w.mustRefuse(lease.NoSeats, replacing(checkoutBy(3, "bob", "cad", 1), session(1)))
	w.equal("lost leases", len(w.must(lease.Renew{Session: session(2), Held: []lease.Ref{running.Ref}}).Lost), 0)
}

func TestReplacementLeavesBorrowedSeatsBorrowed(t *testing.T) {
	cad := feature("cad", 1)
	cad.BorrowHours = 24
	w := newWorld(t, cad)
	w.must(lease.RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{2}})
	w.must(lease.Borrow{Session: session(1), Principal: lease.Principal{User: "ann", Host: "ws"}, Item: seatOf("cad"), For: time.Hour})

	w.mustRefuse(lease.NoSeats, replacing(checkoutBy(2, "bob", "cad", 1), session(1)))
}

func TestCheckoutLeavesASessionAloneThatItMayNotReplace(t *testing.T) {
	wrongSecret, outdated, resumed := session(1), session(1), session(1)
	wrongSecret.Digest[0]++
	wrongSecret.Incarnation, outdated.Incarnation, resumed.Incarnation = 5, 4, 5
	foreign := checkoutBy(2, "bob", "cad", 1)
	foreign.Tenant = "other"

	for name, c := range map[string]struct {
		checkout lease.Checkout
		replaced bool // whether the client may forget the session
	}{
		"a wrong secret":              {replacing(checkoutBy(2, "bob", "cad", 1), wrongSecret), true},
		"a later run has resumed it":  {replacing(checkoutBy(2, "bob", "cad", 1), outdated), true},
		"another tenant":              {replacing(foreign, resumed), false},
		"its own session":             {replacing(checkoutBy(1, "ann", "cad", 1), resumed), false},
		"an unknown feature":          {replacing(checkoutBy(2, "bob", "mesh", 1), resumed), false},
		"an excluded user":            {replacing(checkoutBy(2, "eve", "cad", 1), resumed), false},
		"more sessions than it takes": {replacing(checkoutBy(2, "bob", "cad", 1), resumed, session(3), session(4), session(5), session(6)), false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, feature("cad", 2))
			w.must(install("other", "L-2", feature("cad", 1)))
			w.policy(rule(lease.RuleExclude, "cad", user("eve"), 0))
			first := checkoutBy(1, "ann", "cad", 1)
			first.Session = resumed
			held := w.must(first).Leases[0]

			if c.checkout.Session.ID == resumed.ID {
				c.checkout.Session = resumed
			}
			w.equal("replaced", w.do(c.checkout).Replaced, c.replaced)
			w.equal("lost leases", len(w.must(lease.Renew{Session: resumed, Held: []lease.Ref{held.Ref}}).Lost), 0)
		})
	}
}

func TestRepeatedReplacementHasOneEffect(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	w.must(checkoutBy(1, "ann", "cad", 1))
	next := numbered(replacing(checkoutBy(2, "bob", "cad", 1), session(1)), 1)

	first, again := w.must(next), w.must(next)
	w.equal("the lease", again.Leases[0].Ref, first.Leases[0].Ref)
	w.equal("replaced", again.Replaced, true)
	w.equal("seats in use", w.used("cad"), 1)
}
