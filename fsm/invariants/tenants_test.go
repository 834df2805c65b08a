package invariants

import (
	"fmt"
	"time"
)

var tenantCases = []string{"restore with bookings", "served from the queue"}

// tenantIsolation runs one tenant's program twice, with and without a second tenant. The first tenant
// must see the same responses and events both times.
func tenantIsolation(r *run) {
	schedule, own, other := r.Uint64(), r.Uint64(), r.Uint64()
	var seen [2][]string
	for i := range seen {
		c := r.newCluster()
		s := newSite(c, tenant, 0, own)
		c.observe = func(x step) {
			if s.acting {
				seen[i] = append(seen[i], fmt.Sprintf("%v %T %s", time.Duration(x.at), x.cmd, outcome(x)))
			}
			for _, e := range x.events {
				if e.Tenant == tenant {
					seen[i] = append(seen[i], fmt.Sprint(time.Duration(x.at), e.Kind, e.Principal, e.Count, e.Vendor, e.Feature, e.Version, e.Reason))
				}
			}
		}
		sites := []*site{s}
		if i == 1 {
			sites = append(sites, newSite(c, "lab", 1, other))
		}
		runSites(c, newDice(schedule), false, sites...)
	}
	for i := range min(len(seen[0]), len(seen[1])) {
		require(seen[0][i] == seen[1][i], "alone, a tenant sees %q, but next to another tenant it sees %q", seen[0][i], seen[1][i])
	}
	require(len(seen[0]) == len(seen[1]), "alone, a tenant sees %d outcomes, but next to another tenant it sees %d", len(seen[0]), len(seen[1]))
}
