package lease

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A checkout has three steps. The ledger authenticates the session (session.go), chooses the seats for each requested
// feature (checkout_plan.go), and grants those seats (checkout_grant.go). Nothing is granted until all seats have been
// chosen, so a request gets either all of its features or none.

// request holds a checkout and the details of its caller, which every step of the checkout needs.
type request struct {
	Checkout
	slot sessionSlot // the session's slot, or 0 if the session does not exist yet
	row  *sessionRow // the session's row, or nil if the session does not exist yet
	who  matched
	// books is the booking that the request creates, or nil for an ordinary checkout.
	books *MakeBooking
	// moves is true if an existing booking is moving to another pool. A moving booking does not queue behind waiting
	// requests, and may move even while checkouts are blocked after a restore.
	moves bool
}

// newRequest looks up the caller of a checkout. An existing session keeps the user, host and project from its first
// request.
func (ld *Ledger) newRequest(c *Checkout, session sessionSlot) request {
	req, who := request{Checkout: *c, slot: session}, c.Principal
	if session != 0 {
		req.row, who = ld.sessions.At(session), ld.principalOf(session)
	}
	req.who = ld.match(c.Tenant, who)
	return req
}

func (ld *Ledger) checkout(index uint64, c Checkout) Reply {
	if r := normalize(&c); r != nil {
		return Reply{Refusal: r}
	}
	slot, replay, refusal := ld.sessionOfCheckout(&c)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	if replay && ld.applies(duplicatesMustMatch) && !ld.sameItems(slot, c.Items) {
		return Reply{Refusal: refuse(StaleRequest, "sequence number %d was already used for other features; give each new request a higher sequence number", c.Session.Seq)}
	}
	if replay {
		return ld.replayCheckout(slot)
	}
	req := ld.newRequest(&c, slot)
	if r := ld.refuseCancelled(&req); r != nil {
		return Reply{Refusal: r}
	}
	var buffer [1]plan
	plans, refusal := ld.planCheckout(&req, buffer[:])
	reclaimedAll := true
	if (refusal != nil || c.Partial) && lacksSeats(plans, refusal) {
		reclaimedAll = ld.reclaimFor(&req, func() bool {
			plans, refusal = ld.planCheckout(&req, buffer[:])
			return !lacksSeats(plans, refusal)
		})
	}
	switch {
	case refusal != nil && c.Wait > 0 && (queueHelps(refusal) || ld.mayWaitForCap(&req, plans)):
		return ld.enqueue(&req, plans, refusal)
	case !reclaimedAll:
		return Reply{Refusal: reclaimBacklog()}
	case refusal != nil:
		ld.yieldEntry(&req)
		return ld.deny(&req, plans, refusal)
	}
	return ld.grantAll(index, &req, plans)
}

// grantAll grants the seats that were chosen for a checkout. The result is stored in case the request arrives again.
func (ld *Ledger) grantAll(index uint64, req *request, plans []plan) (reply Reply) {
	slot := req.slot
	if slot == 0 {
		slot = ld.openSession(req)
	}
	s := ld.sessions.Edit(ld.gen, slot)
	ld.heartbeat(s)
	if req.Partial {
		ld.recordDenials(req, plans, nil)
	}
	var granted []Ref
	for i := range plans {
		p := &plans[i]
		if p.refusal != nil { // only in a partial checkout
			reply.Refused = append(reply.Refused, Refused{p.item, p.refusal})
			continue
		}
		lease := p.held
		if lease == 0 {
			lease = ld.grant(index, slot, req.who, p, req.Wait)
		} else {
			ld.acceptOffer(lease)
		}
		if req.borrow > 0 {
			ld.pinBorrowed(lease, p.held != 0, req.borrow)
		}
		reply.Leases = append(reply.Leases, ld.showLease(lease))
		granted = append(granted, reply.Leases[len(reply.Leases)-1].Ref)
	}
	if entry := ld.entryFor(slot, req); entry != 0 {
		ld.endEntry(entry, "")
	}
	ld.storeResult(slot, req.Session.Seq, Done{Kind: DoneCheckout, Granted: granted, Refused: reply.Refused})
	reply.Session = ld.sessionInfo(s)
	return reply
}

// normalize fills in the defaults of a checkout and validates its fields.
func normalize(c *Checkout) *Refusal {
	if c.Tenant == "" {
		c.Tenant = DefaultTenant
	}
	p := c.Principal
	for _, n := range []struct{ what, s string }{
		{"tenant", c.Tenant}, {"user", p.User}, {"host", p.Host}, {"ip", p.IP}, {"display", p.Display},
		{"vendor_defined", p.VendorDefined}, {"project", p.Project}, {"instance_id", c.InstanceID}, {"booking", c.Booking},
	} {
		if r := checkName(n.what, n.s, true); r != nil {
			return r
		}
	}
	switch {
	case c.Session.ID.IsZero():
		return refuse(Invalid, "the session ID is missing")
	case len(c.Items) == 0:
		return refuse(Invalid, "the request has no feature; specify at least one feature to check out")
	case len(c.Items) > MaxItems:
		return refuse(Invalid, "the checkout has %d features, but the limit is %d", len(c.Items), MaxItems)
	case c.Wait < 0:
		return refuse(Invalid, "the wait time %v must not be negative", c.Wait)
	case c.Partial && c.Wait > 0:
		return refuse(Invalid, "a partial checkout cannot wait in the queue; use only one of the two options")
	}
	for _, it := range c.Items {
		if r := checkItem(it); r != nil {
			return r
		}
	}
	return nil
}

func checkItem(it Item) *Refusal {
	if r := checkName("feature name", it.Feature, false); r != nil {
		return r
	}
	switch {
	case CheckVersion(it.Version) != nil:
		return refuse(Invalid, "feature %s: version %q is not a decimal number such as 2026.0", it.Feature, it.Version)
	case it.Count < 1:
		return refuse(Invalid, "feature %s: count %d is not valid; request at least 1 seat", it.Feature, it.Count)
	case it.Count > MaxCount:
		return refuse(TooManyRequested, "feature %s: requested %d seats, which is more than any license can provide", it.Feature, it.Count)
	}
	return it.Accept.Check()
}

// sessionOfCheckout finds and authenticates the session of a checkout. The returned slot is 0 if the checkout may open
// a new session. replay is true if the request is a duplicate.
func (ld *Ledger) sessionOfCheckout(c *Checkout) (slot sessionSlot, replay bool, refusal *Refusal) {
	if ld.findSession(c.Session.ID) == 0 {
		if c.Session.Seq > 1 {
			return 0, false, refuse(SessionUnknown, "session %s does not exist, because it was closed or has expired; check out again with a new session", c.Session.ID)
		}
		if ld.sessionIndex.full() {
			return 0, false, refuse(Overloaded, "the cluster has reached its limit of %d sessions; try again later", MaxSessions)
		}
		return 0, false, nil
	}
	if slot, _, refusal = ld.enterSession(c.Session); refusal != nil {
		return 0, false, refusal
	}
	if ld.owner(slot).tenant() != c.Tenant {
		return 0, false, refuse(Forbidden, "session %s belongs to another tenant", c.Session.ID)
	}
	replay, refusal = ld.checkSeq(slot, c.Session.Seq, DoneCheckout)
	return slot, replay, refusal
}

// sameItems reports whether a duplicate checkout asks for the same features, versions and counts as the original. If
// one of the original leases has ended, only its feature name can be compared, at best.
func (ld *Ledger) sameItems(session sessionSlot, items []Item) bool {
	last := ld.lastResult(session)
	if last.Refusal != nil {
		return true
	}
	if len(items) != len(last.Granted)+len(last.Refused) {
		return false
	}
	for _, ref := range last.Granted {
		matches := func(Item) bool { return true }
		lost := ld.extra(session).lost
		if slot := ld.findLease(ref.ID); slot != 0 {
			p := ld.pools.At(ld.poolAt(slot))
			matches = func(it Item) bool {
				return it.Count == int(ld.leases.At(slot).Count) && p.reusable(it)
			}
		} else if at := slices.IndexFunc(lost, func(x Lost) bool { return x.ID == ref.ID }); at >= 0 {
			matches = func(it Item) bool { return it.Feature == lost[at].Feature }
		}
		if !slices.ContainsFunc(items, matches) {
			return false
		}
	}
	return true
}

// replayCheckout responds to a duplicate checkout with the same leases and their current remaining time. Leases that
// have ended since the original checkout are reported as lost.
func (ld *Ledger) replayCheckout(slot sessionSlot) Reply {
	last := ld.lastResult(slot)
	if last.Refusal != nil {
		return Reply{Refusal: last.Refusal, Replayed: true}
	}
	r := Reply{Session: ld.sessionInfo(ld.sessions.At(slot)), Refused: last.Refused, Replayed: true}
	for _, ref := range last.Granted {
		if ld.holds(slot, ref) {
			ld.acceptOffer(ld.findLease(ref.ID))
			r.Leases = append(r.Leases, ld.showLease(ld.findLease(ref.ID)))
			continue
		}
		lost := Lost{Ref: ref}
		for _, x := range ld.extra(slot).lost {
			if x.ID == ref.ID {
				lost = x.told()
			}
		}
		r.Lost = append(r.Lost, lost)
	}
	return r
}

// checkName refuses a name that is too long, is not valid UTF-8 or contains control characters. An empty name is
// refused too, unless the empty argument is true.
func checkName(what, s string, empty bool) *Refusal {
	switch {
	case s == "" && !empty:
		return refuse(Invalid, "%s is missing", what)
	case len(s) > MaxNameLen:
		return refuse(Invalid, "%s is longer than %d bytes", what, MaxNameLen)
	case !printable(s):
		return refuse(Invalid, "%s contains control characters or invalid UTF-8", what)
	}
	return nil
}

func printable(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
		}
	}
	return true
}
