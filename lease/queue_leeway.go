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

// A Repetition predicts the result of a checkout that its session already waits for, and that would keep waiting.
type Repetition struct {
	Reply Reply
	// Needless is true if the checkout would change nothing but the entry's deadline and the time of the last heartbeat, and no
	// heartbeat is due. The client can then still stay away for a whole TTL, as it can after a checkout.
	Needless bool
}

// Repetition reports whether a checkout would only keep its queue entry waiting. It changes nothing, so that a leader can respond
// to such a request without a command.
func (ld *Ledger) Repetition(c Checkout) (r Repetition, waits bool) {
	if normalize(&c) != nil {
		return r, false
	}
	slot := ld.findSession(c.Session.ID)
	if ld.authenticate(slot, c.Session.Digest, c.Session.Incarnation) != "" || ld.owner(slot).tenant() != c.Tenant {
		return r, false
	}
	req := ld.newRequest(&c, slot)
	entry := ld.entryFor(slot, &req)
	if replay, stale := ld.checkSeq(slot, c.Session.Seq, DoneCheckout); replay || stale != nil || entry == 0 || ld.entryAt(entry).Cancelled {
		return r, false
	}

	// The passing of time marks no waiter, although it can let one replace a silent sharer.
	plans, refusal := ld.planCheckout(&req, nil)
	if refusal == nil || !ld.mayWait(&req, plans, refusal) {
		return r, false
	}
	_, why := ld.whyWaits(&req, plans, refusal)
	if why.Final {
		return r, false
	}

	s := ld.sessions.At(slot)
	old := *ld.entryAt(entry)
	now := old
	ld.decideClaims(&now, &req, why)
	sameClaims := now.Short == old.Short && now.Aside == old.Aside && now.Cap == old.Cap
	sameSession := s.Leases == 0 && !s.exempt() && c.Session.Incarnation <= s.Incarnation && (!c.UserVerified || s.flags&userVerified != 0)
	r.Reply = ld.queuedReply(entry, ld.longestProfileFor(&req), why)
	r.Needless = sameClaims && sameSession && ld.Now().Sub(s.Renewed) < min(r.Reply.Session.Heartbeat, old.Profile.Grace)
	return r, true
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
