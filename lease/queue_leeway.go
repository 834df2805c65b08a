package lease

import (
	"slices"
	"time"
)

// Leeway says how long the client of a waiting checkout can stay away.
type Leeway struct {
	// TTL is the shortest time for which the client's queue entry, or a seat that is offered to it, is kept.
	TTL time.Duration
	// Silent is how much of that time has passed since the client's last request.
	Silent time.Duration
}

// Leeway reports whether a repeated checkout can only keep waiting, and for how long its client need not repeat it. That is
// so if the session has a queue entry for the items, or has no seat to collect and finds the queue full.
func (ld *Ledger) Leeway(tenant string, id SessionID, items []Item) (l Leeway, waits bool) {
	slot := ld.findSession(id)
	isEntry := func(entry entrySlot) bool {
		p := ld.entryAt(entry)
		return !p.Cancelled && slices.EqualFunc(p.Items, items, func(a, b Item) bool { return a.Feature == b.Feature })
	}
	switch {
	case slices.ContainsFunc(ld.queue.ofSession[slot], isEntry):
		l.Silent = ld.Now().Sub(ld.sessions.At(slot).Renewed)
	case slot != 0 && ld.sessions.At(slot).Leases > 0:
		return l, false
	case ld.crowdedFeature(&request{Checkout: Checkout{Tenant: tenant, Items: items}}, MaxQueue) == "":
		return l, false
	}

	l.TTL = DefaultProfile.Lifespan
	for _, it := range items {
		for pool := range ld.needsOf(tenant, it, false) {
			l.TTL = min(l.TTL, ld.shortestTTL(pool))
		}
	}
	return l, true
}

// shortestTTL returns the shortest TTL that the license or the policy gives to any lease of a pool.
func (ld *Ledger) shortestTTL(pool poolSlot) time.Duration {
	p := ld.pools.At(pool)
	shortest := p.Profile.Lifespan
	if rules := ld.rulesOf(pool); rules != nil {
		for rule := range rules.ofKind(RuleProfile) {
			shortest = min(shortest, p.boundProfile(rule).Lifespan)
		}
	}
	return shortest
}
