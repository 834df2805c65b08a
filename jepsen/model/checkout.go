package model

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// placement describes where the seats for one requested item come from.
type placement struct {
	item      history.Item
	held      *lease // a lease that the session already holds, which is returned again
	pool      *pool
	seatGroup *seatGroup // the existing leases that the new lease shares seats with
	replaces  *lease     // the overdue lease in seatGroup that the new lease replaces
	fresh     int        // number of additional seats to allocate
}

func (h *House) checkout(c *history.Command) {
	tenant := c.Tenant
	if tenant == "" {
		tenant = "default"
	}
	if reason := malformed(c); reason != "" {
		h.expectReason(c, reason)
		return
	}
	s, known := h.sessions[c.Session]
	switch {
	case !known && c.Seq > 1:
		h.expectReason(c, "session_unknown")
		return
	case known:
		var reason string
		if s, reason = h.enter(c); reason == "" && s.tenant != tenant {
			reason = "forbidden"
		}
		again := false
		if reason == "" {
			again, reason = s.order(c.Seq, history.KindCheckout)
		}
		if reason != "" {
			h.expectReason(c, reason)
			return
		}
		if again {
			h.repeatCheckout(c, s)
			return
		}
	}
	if c.Result.Replayed {
		h.mismatch("the response is marked as replayed, but the request is new")
	}
	who := s
	if who == nil {
		who = &session{user: c.User, host: c.Host, display: c.Display, vendorDefined: c.VendorDefined}
	}
	placements, reason := h.placements(c, tenant, who)
	if reason == "" || lacksSeats(reason) {
		h.endCrashed(c, tenant)
		placements, reason = h.placements(c, tenant, who)
	}
	for lacksSeats(reason) {
		t := h.longestDue(tenant, c)
		if t == nil {
			break
		}
		h.drop(t.id, "missed_heartbeat")
		placements, reason = h.placements(c, tenant, who)
	}
	h.expectReason(c, reason)
	if c.Result.Reason != "" {
		h.refused(c, s, tenant)
		return
	}
	h.granted(c, s, tenant, placements, reason != "")
}

// lacksSeats reports whether more free seats could prevent a refusal.
func lacksSeats(reason string) bool { return reason == "no_seats" || reason == "sessions_exceeded" }

func malformed(c *history.Command) string {
	if c.Session == "" || len(c.Items) == 0 || len(c.Items) > maxItems {
		return "invalid"
	}
	for _, it := range c.Items {
		if it.Feature == "" || it.Count < 1 {
			return "invalid"
		}
		if it.Count > maxSeatsPerItem {
			return "too_many_requested"
		}
	}
	return ""
}

// refused remembers a refusal, so that a delayed duplicate of the request gets the same response. A temporary refusal
// is not remembered if the client is waiting for seats, because the client retries with the same sequence number.
func (h *House) refused(c *history.Command, s *session, tenant string) {
	temporary := slices.Contains([]string{"no_seats", "sessions_exceeded", "overloaded", "not_started"}, c.Result.Reason)
	if c.Seq == 0 || c.Tentative && temporary {
		return
	}
	if s == nil {
		s = h.open(c, tenant)
	}
	s.remember(c.Seq, answer{kind: history.KindCheckout, reason: c.Result.Reason})
}

// repeatCheckout validates the response to a repeated checkout.
func (h *House) repeatCheckout(c *history.Command, s *session) {
	if !c.Result.Replayed {
		h.mismatch("request %d of the session was executed twice", c.Seq)
		if c.Result.Reason == "" { // adopt the server's result
			h.granted(c, s, s.tenant, nil, true)
			return
		}
	}
	h.expectReason(c, s.last.reason)
	if s.last.reason != "" || c.Result.Reason != "" {
		return
	}
	var held []*lease
	gone := 0
	for _, r := range s.last.leases {
		if t := h.leases[r.ID]; h.holds(s, r) && t.token == r.Token {
			held = append(held, t)
		} else {
			gone++
			if !names(c.Result.Lost, r.ID) {
				h.mismatch("lease %d from the first response has ended, but is not reported as lost", r.ID)
			}
		}
	}
	if len(c.Result.Lost) != gone {
		h.mismatch("the number of leases reported as lost is %d, want %d", len(c.Result.Lost), gone)
	}
	h.shown(c, held)
}

func names(list []history.AuditEnded, id uint64) bool {
	return slices.ContainsFunc(list, func(x history.AuditEnded) bool { return x.ID == id })
}

// placements finds seats for all items, or returns the first reason for a refusal.
func (h *House) placements(c *history.Command, tenant string, who *session) ([]placement, string) {
	if h.Now < h.closedUntil || slices.ContainsFunc(c.Items, func(it history.Item) bool { return h.Now < h.fences[featureOf{tenant, it.Feature}] }) {
		return nil, "overloaded"
	}
	var list []placement
	for _, it := range c.Items {
		w, reason := h.placement(it, tenant, who)
		if reason == "" && slices.ContainsFunc(list, func(o placement) bool { return o.pool == w.pool }) {
			reason = "invalid"
		}
		if reason != "" {
			return nil, reason
		}
		list = append(list, w)
	}
	return list, ""
}

func (h *House) placement(it history.Item, tenant string, who *session) (placement, string) {
	for _, t := range who.held() {
		if p := t.seatGroup.pool; p.terms.Feature == it.Feature && compareVersions(p.terms.Version, it.Version) >= 0 {
			if t.count != it.Count {
				return placement{}, "invalid"
			}
			return placement{item: it, held: t, pool: p}, ""
		}
	}
	fitting, reason := h.fitting(it, tenant)
	if reason != "" {
		return placement{}, reason
	}
	reason = "no_seats"
	for _, p := range fitting {
		w := placement{item: it, pool: p, fresh: it.Count}
		if key := p.shareKey(who); key != "" {
			crowded := false
			if w.seatGroup, w.replaces, crowded = p.join(key, h.Now); crowded {
				reason = "sessions_exceeded"
				continue
			}
			if w.seatGroup != nil {
				w.fresh = max(0, it.Count-len(w.seatGroup.occupied))
			}
		}
		if w.fresh <= p.free() {
			return w, ""
		}
	}
	return placement{}, reason
}

// fitting returns the pools that could serve the requested feature if they had free seats. If no pool qualifies,
// fitting returns the refusal reason.
func (h *House) fitting(it history.Item, tenant string) ([]*pool, string) {
	var list []*pool
	var over, early, older bool
	largest := 0
	for _, p := range h.pools { // lowest version first
		if p.tenant != tenant || p.terms.Feature != it.Feature || !p.known() {
			continue
		}
		if compareVersions(p.terms.Version, it.Version) < 0 {
			older = true
			continue
		}
		over, early = over || p.over, early || p.early
		if p.licensed > 0 {
			list, largest = append(list, p), max(largest, p.licensed)
		}
	}
	switch {
	case len(list) > 0 && it.Count > largest:
		return nil, "too_many_requested"
	case len(list) > 0:
		return list, ""
	case early:
		return nil, "not_started"
	case over:
		return nil, "license_expired"
	case older:
		return nil, "version"
	}
	return nil, "no_feature"
}

// granted adds the granted leases to the model. If the model did not predict the grant, granted takes the seats from
// the server's response.
func (h *House) granted(c *history.Command, s *session, tenant string, placements []placement, mismatch bool) {
	if s == nil {
		s = h.open(c, tenant)
	}
	h.heartbeat(s)
	s.rev = max(s.rev, 2) // a revision above 1 means that the session has had a lease
	if len(c.Result.Leases) != len(c.Items) {
		h.mismatch("the number of leases (%d) differs from the number of requested items (%d)", len(c.Result.Leases), len(c.Items))
	}
	var done answer
	done.kind = history.KindCheckout
	for i := range c.Result.Leases {
		x := &c.Result.Leases[i]
		var w placement
		switch {
		case i < len(placements) && !mismatch:
			w = placements[i]
		case i < len(c.Items):
			w = h.guess(c.Items[i], tenant, s, x)
		}
		if w.pool == nil {
			h.mismatch("lease %d does not belong to a licensed pool", x.ID)
			continue
		}
		t := w.held
		if t != nil && t.id != x.ID {
			h.mismatch("the session already holds lease %d of %s, but was also granted lease %d", t.id, w.item.Feature, x.ID)
			t = nil
		}
		if t == nil {
			t = h.seat(s, &w, x)
		}
		h.compare(t, x)
		done.leases = append(done.leases, history.Ref{ID: x.ID, Token: x.Token})
	}
	s.remember(c.Seq, done)
}

// guess finds the pool and the shared seats of a grant that the model did not predict.
func (h *House) guess(it history.Item, tenant string, s *session, x *history.AuditLease) placement {
	w := placement{item: it, held: h.leases[x.ID]}
	for _, p := range h.pools {
		if p.tenant == tenant && p.terms.Feature == x.Feature && p.terms.Version == x.Version {
			w.pool = p
			for _, y := range p.seatGroups[p.shareKey(s)] {
				if len(x.Seats) > 0 && y.occupied[0] == x.Seats[0] {
					w.seatGroup = y
				}
			}
			return w
		}
	}
	return w
}

// seat creates the lease that the response describes, and validates its seats and fencing token.
func (h *House) seat(s *session, w *placement, x *history.AuditLease) *lease {
	p := w.pool
	if h.seenIDs[x.ID] {
		h.mismatch("lease id %d was used before", x.ID)
	}
	h.seenIDs[x.ID] = true
	group := w.seatGroup
	if group == nil {
		group = &seatGroup{pool: p, key: p.shareKey(s)}
		if group.key != "" {
			p.seatGroups[group.key] = append(p.seatGroups[group.key], group)
		}
	}
	for i, n := range x.Seats {
		switch {
		case i < len(group.occupied):
			if group.occupied[i] != n {
				h.mismatch("lease %d has seat %d, but its share group has seat %d", x.ID, n, group.occupied[i])
			}
			continue
		case p.occupied[n] != nil:
			h.mismatch("seat %d of %s is given to lease %d while %s holds it", n, p.terms.Feature, x.ID, p.occupied[n].holders())
		case n < 1 || n > p.licensed:
			h.mismatch("seat %d of %s is granted, but the licensed count is %d", n, p.terms.Feature, p.licensed)
		}
		p.occupied[n] = group
		group.occupied = append(group.occupied, n)
	}
	h.token(p, x)
	t := &lease{id: x.ID, token: x.Token, count: w.item.Count, session: s, seatGroup: group}
	group.leases = append(group.leases, t)
	s.leases = append(s.leases, t)
	s.life, s.grace = max(s.life, p.terms.LifespanNS), max(s.grace, p.terms.GraceNS)
	h.leases[x.ID] = t
	if w.replaces != nil {
		h.replace(w.replaces)
	}
	return t
}

// token checks that a new fencing token is higher than all earlier tokens of its seats. The new token must also be the
// lowest value that the earlier tokens and the log index allow.
func (h *House) token(p *pool, x *history.AuditLease) {
	low := max(h.at, h.minToken+1)
	for _, n := range x.Seats {
		if x.Token <= p.lastToken[n] {
			h.mismatch("seat %d of %s gets fencing token %d, which is not higher than the earlier token %d", n, p.terms.Feature, x.Token, p.lastToken[n])
		}
		low = max(low, p.lastToken[n]+1)
		p.lastToken[n] = max(p.lastToken[n], x.Token)
	}
	if x.Token < low || x.Token > low && !h.tokensRaised {
		h.mismatch("lease %d has fencing token %d, want %d", x.ID, x.Token, low)
	}
	h.topToken = max(h.topToken, x.Token)
}
