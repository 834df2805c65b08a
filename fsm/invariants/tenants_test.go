package invariants

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

var tenantCases = []string{"restore with bookings", "served from the queue"}

// tenantIsolation runs one tenant's program on two clusters, of which only the second has another tenant. The first
// tenant must see the same responses and events on both.
func tenantIsolation(r *run) {
	// Without LateExpiry, no step depends on the expiries that are due in the other tenant.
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
	// The generated lease times are similar in both tenants. This license has a much longer TTL, so the test would notice
	// if it lengthened the first tenant's fence after a restore.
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

// mayConcernOthers reports whether a command is an expiry, whose events name the tenant, or acts on the whole cluster.
func mayConcernOthers(cmd lease.Command) bool {
	switch cmd.(type) {
	case lease.Expire, lease.ExpireSession, lease.Dequeue, lease.ExpireBooking, lease.RotateBorrowKey:
		return true
	}
	return false
}
