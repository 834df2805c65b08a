package invariants

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

var tenantCases = []string{"restore with bookings", "served from the queue"}

// tenantIsolation sends one tenant's random commands to two clusters, of which only the second has another tenant. The first
// tenant must see the same responses and events on both clusters.
func tenantIsolation(r *run) {
	// The generator's LateExpiry option delays the removal of expired leases. It is turned off so that one tenant's expired
	// leases cannot affect the other tenant's results.
	const scope = accountScope &^ generator.LateExpiry
	var seen [2][]string
	var generators [2]*generator.Generator
	neighborActs := false
	r.Repeat(2, func(i int) {
		c := r.newCluster()
		c.observe = func(s result) {
			r.noteResult(s)
			if !neighborActs && !mayConcernOthers(s.cmd) {
				seen[i] = append(seen[i], fmt.Sprintf("%v %T %s", time.Duration(s.at), s.cmd, outcome(s)))
			}
			for _, e := range s.events {
				if e.Tenant == tenant && !s.restored() {
					seen[i] = append(seen[i], fmt.Sprint(time.Duration(s.at), e.Kind, e.Principal, e.Count, e.Vendor, e.Feature, e.Version, e.Reason))
				}
			}
		}
		generators[i] = generator.New(r.Run, c, scope, tenant)
	})
	neighborActs = true
	// After a restore, checkouts are refused for a time that depends on the tenant's lease TTLs. Give the second tenant a license
	// with a much longer TTL, to check that this license does not prolong the refusals for the first tenant.
	r.clusters[1].must(install("lab", "acme", "archive", seats("archive", 1)))
	neighbor := generator.New(r.Run, r.clusters[1], scope, "lab")
	for range r.Steps(200) {
		neighborActs = false
		r.Repeat(2, func(i int) { generators[i].Step() })
		neighborActs = true
		neighbor.Request()

		alone, shared := seen[0], seen[1]
		for i := range min(len(alone), len(shared)) {
			require(alone[i] == shared[i], "alone, a tenant sees %q, but next to another tenant it sees %q", alone[i], shared[i])
		}
		require(len(alone) == len(shared), "alone, a tenant sees %q, but next to another tenant it sees %q", alone, shared)
		seen = [2][]string{}
	}
}

// mayConcernOthers reports whether a command names no tenant, and so may affect any tenant. Such commands are expirations and the
// rotation of the borrow key.
func mayConcernOthers(cmd lease.Command) bool {
	switch cmd.(type) {
	case lease.Expire, lease.ExpireSession, lease.Dequeue, lease.ExpireBooking, lease.RotateBorrowKey:
		return true
	}
	return false
}
