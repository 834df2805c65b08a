package lease_test

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestWaiterDoesNotBlockSeatsOfAPoolThatThePolicyForbidsItToUse(t *testing.T) {
	const newer = "cad:VERSION=2027.0"
	rules := map[string]lease.Rule{
		"exclude": rule(lease.RuleExclude, newer, user("ann"), 0),
		"include": rule(lease.RuleInclude, newer, user("bob"), 0),
		"max":     rule(lease.RuleMax, newer, user("ann"), 0),
	}
	waiters := map[string]lease.Command{
		"checkout": waiting(checkoutBy(2, "ann", "cad", 1)),
		"booking":  waitingBooking("ann", "job", 1),
	}
	for kind, r := range rules {
		for name, waiter := range waiters {
			t.Run(kind+"/"+name, func(t *testing.T) {
				w := newWorld(t, feature("cad", 1), inVersion(feature("cad", 1), "2027.0"))
				w.must(checkoutBy(1, "carl", "cad", 1))
				w.policy(r)
				w.mustRefuse(lease.InQueue, waiter)
				w.equal("free seats", w.Pools("")[1].Free, 1)
				w.equal("version", w.must(checkoutBy(3, "bob", "cad", 1)).Leases[0].Version, "2027.0")
				w.must(lease.CheckIn{Session: session(1)})
				w.equal("waiting requests", w.QueueCounts(), 0)
			})
		}
	}
}

func TestWaiterDoesNotBlockSeatsOfAVendorThatThePolicyForbidsItToUse(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	other := license("Z-1", feature("cad", 1))
	other.Vendor = "zeta"
	w.must(lease.InstallLicense{License: other})
	onlyBob := rule(lease.RuleInclude, "cad", user("bob"), 0)
	onlyBob.Vendor = "zeta"
	w.policy(onlyBob)
	w.must(checkoutBy(1, "carl", "cad", 1))
	w.wantQueuedAt(1, waiting(checkoutBy(2, "ann", "cad", 1)))
	w.equal("vendor", w.must(checkoutBy(3, "bob", "cad", 1)).Leases[0].Vendor, "zeta")
}

func TestWaiterAtItsSeatCapDoesNotBlockTheFreeSeatsOfTheCappedPool(t *testing.T) {
	w := newWorld(t, feature("cad", 1), inVersion(feature("cad", 3), "2027.0"), feature("mesh", 1))
	w.policy(rule(lease.RuleMax, "cad:VERSION=2027.0", user("ann"), 1))
	w.must(withItem(checkoutBy(1, "carl", "cad", 1), "mesh", 1))
	w.must(checkoutBy(2, "ann", "cad", 1))
	w.wantQueuedAt(1, waiting(withItem(checkoutBy(3, "ann", "cad", 1), "mesh", 1)))
	w.must(checkoutBy(4, "bob", "cad", 2))
	w.must(lease.CheckIn{Session: session(2)})
	w.mustRefuse(lease.NoSeats, checkoutBy(5, "bob", "cad", 1))
}

func TestWaiterAtItsSessionLimitDoesNotBlockFreeSeats(t *testing.T) {
	limited := inVersion(shared("cad", 2, 1), "2027.0")
	limited.Share.Total = 1
	w := newWorld(t, feature("cad", 1), limited)
	w.must(checkoutBy(1, "carl", "cad", 1))
	w.must(checkoutBy(2, "dora", "cad", 2))
	w.wantQueuedAt(1, waiting(checkoutBy(3, "ann", "cad", 1)))
	w.wantQueuedAt(2, waiting(checkoutBy(4, "ann", "cad", 1)))
	w.wantQueuedAt(3, waiting(checkoutBy(5, "bob", "cad", 1)))
	w.must(lease.CheckIn{Session: session(2)})
	w.wantHolders("cad", 1, 3, 5)
}

func TestWaiterDoesNotBlockLicenseTokensThatItMayNotSpend(t *testing.T) {
	const newer = "units:VERSION=2027.0"
	w := newWorld(t, feature("units", 2), inVersion(feature("units", 2), "2027.0"), tokenPriced("draft", 2))
	w.must(checkoutBy(1, "carl", "draft", 1))
	w.policy(rule(lease.RuleExclude, newer, user("ann"), 0))
	w.wantQueuedAt(1, waiting(checkoutBy(2, "ann", "draft", 1)))
	w.must(checkoutBy(3, "bob", "draft", 1))
}

func TestWaiterDoesNotBlockLicenseTokensThatPayForAPoolItMayNotUse(t *testing.T) {
	w := newWorld(t, feature("units", 2), feature("cad", 1), inVersion(tokenPriced("cad", 2), "2027.0"))
	w.policy(rule(lease.RuleExclude, "cad:VERSION=2027.0", user("ann"), 0))
	w.must(checkoutBy(1, "carl", "cad", 1))
	w.wantQueuedAt(1, waiting(checkoutBy(2, "ann", "cad", 1)))
	w.must(checkoutBy(3, "bob", "units", 2))
}

func TestWaiterThatCouldUseSeveralPoolsBlocksLicenseTokensOnlyOnce(t *testing.T) {
	w := newWorld(t, feature("units", 4), tokenPriced("cad", 2), inVersion(tokenPriced("cad", 2), "2027.0"), feature("mesh", 1))
	w.must(checkout(1, "mesh", 1))
	w.wantQueuedAt(1, waiting(withItem(checkout(2, "cad", 1), "mesh", 1)))
	w.must(checkout(3, "units", 2))
	w.mustRefuse(lease.NoSeats, checkout(4, "units", 1))
}

// Ann waits for cad and mesh. The only seat of cad that she may use lingers beyond her deadline, so the free seat of mesh
// must not be kept for her.
func TestWaiterBlocksNoSeatsIfNoPermittedPoolCanServeItBeforeItsDeadline(t *testing.T) {
	for _, kind := range []lease.RuleKind{lease.RuleExclude, lease.RuleMax} {
		lingering := feature("cad", 1)
		lingering.LingerMin = day
		w := newWorld(t, lingering, inVersion(feature("cad", 1), "2027.0"), feature("mesh", 1))
		w.must(checkoutBy(1, "carl", "cad", 1))
		w.policy(rule(kind, "cad:VERSION=2027.0", user("ann"), 0))
		w.must(lease.CheckIn{Session: session(1)})
		w.wantQueuedAt(1, waiting(withItem(checkoutBy(2, "ann", "cad", 1), "mesh", 1)))
		w.must(checkoutBy(3, "bob", "mesh", 1))
	}
}
