package lease_test

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestOverdraftIsStillReportedAfterItMovesToARenewal(t *testing.T) {
	c := &customer{world: newWorld(t)}
	cad := withOverdraft(feature("cad", 2), 1)
	c.install("a", cad)
	c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: 1})
	c.equal("programs", c.startMany(3, "cad"), 3)
	c.install("a", next(cad))
	moved := c.must(lease.Renew{Session: session(3)}).Leases[0]
	c.equal("version", moved.Version, "2027.0")
	c.equal("overdraft leases", c.overdraftLeases(), 1)
}
