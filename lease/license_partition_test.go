package lease_test

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestAnUnrelatedLicenseDoesNotSplitAPool(t *testing.T) {
	w := newWorld(t)
	w.replace(boundAndSigned(license("first order", feature("mesh", 32))))
	w.replace(signedBy(license("trial", feature("cad", 1)), 1))
	w.replace(boundAndSigned(license("second order", feature("cad", 5), feature("mesh", 32))))
	w.equal("seats of mesh", w.pool("mesh").Total, 64)
	w.must(checkout(1, "mesh", 48))

	restored, err := reloaded(w.Ledger)
	if err != nil {
		t.Fatal(err)
	}
	w.equal("pools after a restart", len(restored.Pools("")), len(w.Pools("")))
}

func TestTrialSuiteDoesNotPreventCheckoutsFromAPurchasedSuite(t *testing.T) {
	w := newWorld(t)
	w.replace(signedBy(license("trial", studioSuite(1)), 1))
	w.replace(boundAndSigned(license("order", studioSuite(2))))
	bound := lease.Accept{Keys: oldKey, Bound: true}
	w.must(accepting(checkout(1, "paint", 1), bound))
	w.must(accepting(checkout(2, "post", 1), bound))
	w.mustRefuse(lease.NoSeats, accepting(checkout(3, "paint", 1), bound))
}
