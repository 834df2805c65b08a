package lease

import (
	"cmp"
	"slices"
	"time"
)

// This file implements the wait queue. A session creates a queue entry for a list of items. A queue entry
// holds no seats, but records how many seats it still needs from each pool. Each such need is called a claim. A waiter
// has a claim on every pool that could serve the item and that the waiter is allowed to use.
//
// All waitlists are ordered by priority and then by arrival. A request may take only free seats that no earlier waiter
// needs, so a later request never delays an earlier one. A queue entry is served when all of its items are available
// at the same time. See queue_claims.go for the cases where a request may overtake an earlier waiter.

// Limits of the wait queue.
const (
	// MaxQueue bounds the entries that compete for one feature, because freeing a seat may require checking all of
	// them.
	MaxQueue = 1000
	// MaxQueueEntries limits the queue entries of one tenant, because every entry is rechecked when the tenant's licenses or
	// policy change.
	MaxQueueEntries = 10_000
	// maxClusterEntries bounds the memory that the queue entries of all tenants use.
	maxClusterEntries = 1_000_000
	// MaxQueueEntriesPerSession lets a session wait for several requests, but keeps it from filling a waitlist.
	MaxQueueEntriesPerSession = 16
	// MaxWait bounds the deadline of a queue entry. A client that wants to wait longer repeats its request.
	MaxWait = 24 * time.Hour
)

// InQueue is the reason that a checkout gets when it has been added to the wait queue; see Reply.Place.
const InQueue Reason = "queued"

// QueueRecord is one entry in the wait queue.
type QueueRecord struct {
	// Ticket numbers the queue entries in order of arrival, starting at 1, and is never reused. It is zero if
	// the slot is free.
	Ticket   uint64
	Handle   Handle // 0 before log version 2
	Session  uint32 // the session's slot
	Items    []Item
	Booking  string
	Priority int
	// Joined is when the request joined the queue, and Until is its deadline.
	Joined     Time
	JoinedDate Date
	Until      Time
	// Profile is the longest TTL and grace period among the pools that the entry waits for. The entry expires if its
	// client sends nothing for that TTL plus grace period.
	Profile Profile
	// Short is the index of the item that could not be granted on the last attempt.
	Short int
	// Aside is true if later requests may overtake this one and take the free seats. Aside is set if a limit such as a
	// MAX rule blocks the request, or if the request cannot be served before its deadline.
	Aside bool
	// Cap identifies the MAX rule that blocks the request, as the rule's index plus one. Cap is 0 if no MAX rule
	// blocks the request. Requests that one rule blocks are served in queue order.
	Cap uint16
	// Cancelled is true if an operator removed the request from the queue. A waiting client keeps repeating its
	// request, so the entry is kept until the client has been told.
	Cancelled bool
	// Returns is true if the request waits to get requeued seats back.
	Returns bool
	// Books is the ID of the booking to create when the entry is served. By names the caller who requested the
	// booking. Both fields are empty for a waiting checkout.
	Books, By string
	// Job and Only are set if the booking describes its job. Otherwise the session's principal is the booking's
	// restriction.
	Job  Job
	Only Principal
}

func (p *QueueRecord) session() sessionSlot { return sessionSlot(p.Session) }

// wait returns how long the request is willing to wait in total.
func (p *QueueRecord) wait() time.Duration { return p.Until.Sub(p.Joined) }

// QueueEntry describes an entry in the wait queue, for responses and listings.
type QueueEntry struct {
	Ticket  uint64
	Handle  Handle // 0 before log version 2
	Tenant  string
	Items   []Item
	Session SessionID
	// Position is the entry's position in the queue, starting at 1. If the entry waits for several pools, Position is
	// the highest of its positions.
	Position  int
	Priority  int
	Principal Principal
	Since     Date
	// Remaining is the time until the entry's deadline.
	Remaining time.Duration
	// Aside is true if later requests may overtake this one, for example because a MAX rule blocks it.
	Aside   bool
	Booking string
	// Books is the ID of the waiting booking, or empty for a waiting checkout. Label is the name of its job.
	Books, Label string
}

// Leave removes one of the session's queue entries. If Ticket is 0, Leave removes all of the session's entries. In
// that case, Leave also releases seats that were granted from the queue but that the client has not accepted yet.
type Leave struct {
	Session SessionRef
	Ticket  uint64
}

// Dequeue removes an expired queue entry. An entry expires at its deadline, or when its client has sent nothing for a
// TTL plus a grace period. The leader proposes this command, and each replica checks the expiry again before it
// removes the entry.
type Dequeue struct {
	Slot   uint32
	Ticket uint64
}

func (Leave) isCommand()   {}
func (Dequeue) isCommand() {}

func (t *tables) entryAt(slot entrySlot) *QueueRecord {
	if p := t.entries.At(slot); p != nil && *p != nil {
		return *p
	}
	return nil
}

// setEntry stores a queue entry. Records are immutable, so every change replaces the record.
func (ld *Ledger) setEntry(slot entrySlot, p QueueRecord) {
	kept := p
	*ld.entries.Edit(ld.gen, slot) = &kept
}

// entryFor returns the session's queue entry for the request's items and booking, or 0 if there is none.
func (ld *Ledger) entryFor(session sessionSlot, req *request) entrySlot {
	for _, slot := range ld.queue.ofSession[session] {
		if p := ld.entryAt(slot); slices.Equal(p.Items, req.Items) && p.Booking == req.Booking {
			return slot
		}
	}
	return 0
}

// entryDue returns when a queue entry expires, unless it is served or the client repeats its request.
func (ld *Ledger) entryDue(slot entrySlot) Time {
	p := ld.entryAt(slot)
	heard := ld.sessions.At(p.session()).Renewed
	return min(p.Until, heard.Add(p.Profile.Lifespan).Add(p.Profile.Grace))
}

// queueHelps reports whether a refusal is caused by a temporary lack of seats, which waiting in the queue can
// resolve.
func queueHelps(r *Refusal) bool {
	return (r.Reason == NoSeats || r.Reason == ReservedForOthers) && !r.Final
}

// mayWait reports whether a refused checkout joins the queue.
func (ld *Ledger) mayWait(req *request, plans []plan, refusal *Refusal) bool {
	return req.Wait > 0 && (queueHelps(refusal) || ld.mayWaitForCap(req, plans))
}

// enqueue adds a refused checkout to the queue, unless the checkout is already queued. If any item can never be
// granted, enqueue denies the checkout instead.
func (ld *Ledger) enqueue(req *request, plans []plan, refusal *Refusal) Reply {
	all, why := ld.whyWaits(req, plans, refusal)
	if why.Final {
		return ld.deny(req, all, why.Refusal)
	}
	return ld.joinQueue(req, why)
}

// mayWaitForCap reports whether a checkout may join the queue after a MAX rule has refused it. The checkout may join
// only while each waitlist is less than half full, so that one user cannot crowd out the others. If a waitlist is
// fuller, the checkout is refused and the client must retry.
func (ld *Ledger) mayWaitForCap(req *request, plans []plan) bool {
	if len(plans) == 0 || plans[len(plans)-1].cap == 0 {
		return false
	}
	return ld.entryFor(req.slot, req) != 0 || ld.crowdedFeature(req, MaxQueue/2) == ""
}

// waitReason is the reason why a request waits, together with the index of the blocked item.
type waitReason struct {
	denial
	item int
}

// whyWaits determines why a request must wait. It also checks the items after the first refused item, so that the
// caller can deny a hopeless request immediately. If an item can never be granted, the returned list ends with that
// item. If one item lacks free seats and another is blocked by a limit such as a MAX rule, the limit is reported.
func (ld *Ledger) whyWaits(req *request, plans []plan, first *Refusal) ([]plan, waitReason) {
	if !ld.applies(oneAdmissionPath) {
		return ld.whyWaitsV4(req, plans, first)
	}
	why := waitReason{denial{Refusal: first}, max(0, len(plans)-1)}
	if len(plans) == 0 || first.Final {
		return plans, why
	}
	why.cap = plans[why.item].cap
	for _, it := range req.Items[len(plans):] {
		p := ld.planItem(req, it, plans)
		hitsLimit := p.refusal != nil && queueHelps(why.Refusal) && !queueHelps(p.refusal)
		if hitsLimit || p.refusal != nil && p.refusal.Final {
			why = waitReason{denial{Refusal: p.refusal, cap: p.cap}, len(plans)}
		}
		plans = append(plans, p)
		if why.Final {
			break
		}
	}
	return plans, why
}

// joinQueue adds a temporarily refused request to the queue, or updates its existing entry.
func (ld *Ledger) joinQueue(req *request, why waitReason) Reply {
	slot := req.slot
	entry := ld.entryFor(slot, req)
	profile := ld.longestProfileFor(req)
	if req.books != nil { // a scheduler sends no heartbeats, so a pool's short TTL must not expire its queue entry
		profile = DefaultProfile
	}
	if entry == 0 {
		if r := ld.queueFull(req); r != nil {
			return Reply{Refusal: r}
		}
	}
	if slot == 0 {
		if full := ld.refuseUnleased(req.Tenant); full != nil {
			return Reply{Refusal: full}
		}
		slot = ld.openSession(req)
	}
	s := ld.sessions.Edit(ld.gen, slot)
	ld.heartbeat(s)
	ld.extendSpan(s, profile)
	p := QueueRecord{Session: uint32(slot), Items: req.Items, Booking: req.Booking, Joined: ld.Now(), JoinedDate: ld.Calendar(), Profile: profile}
	fresh := entry == 0
	if fresh {
		entry = ld.queue.slots.Take()
		ld.Places++
		p.Ticket = ld.Places
		p.Priority = ld.priorityOf(req)
		p.Returns = ld.returns(req)
		p.Handle = ld.numbering.next(ld)
		if c := req.books; c != nil {
			p.Books = c.ID
			p.By = c.By
			if c.Job != (Job{}) {
				p.Job = c.Job
				p.Only = c.Only
			}
		}
		ld.setEntry(entry, p) // decideClaims looks up the entry
		ld.indexEntry(entry, &p)
	} else {
		p = *ld.entryAt(entry)
	}
	if own, _ := ld.bookingOf(req); p.Returns { // a job that kept seats while it waits for others could deadlock with a waiting booking
		ld.requeueUnused(own)
	}
	old := p
	p.Until = ld.Now().Add(min(req.Wait, MaxWait))
	ld.decideClaims(&p, req, why)
	ld.setEntry(entry, p)
	ld.waitlists.enter(ld, entry)
	if !fresh && claimsLess(&old, &p) {
		ld.waitlists.markListsOf(ld, entry)
	} else if !fresh && p.Until < old.Until {
		ld.waitlists.markShortened(ld, entry)
	}
	ld.queue.due.Remove(entry)
	ld.queue.due.Push(entry, ld.entryDue(entry))
	if fresh {
		ld.events = append(ld.events, ld.entryEvent(Queued, entry, ""))
	}
	return ld.queuedReply(entry, profile, why)
}

// queuedReply returns the response to a request that waits in a queue entry.
func (ld *Ledger) queuedReply(entry entrySlot, profile Profile, why waitReason) Reply {
	p := ld.entryAt(entry)
	shown := ld.showEntry(entry)
	info := ld.sessionInfo(ld.sessions.At(p.session()))
	info.Heartbeat = min(info.Heartbeat, profile.Lifespan/HeartbeatFraction)
	it := p.Items[p.Short]
	r := refuse(InQueue, "feature %s: no free seat; waiting at position %d", it.Feature, shown.Position)
	if why.Reason == ReservedForOthers && ld.applies(waitersLearnOfReservations) {
		r = refuse(InQueue, "feature %s: the free seats are reserved for others; waiting at position %d", it.Feature, shown.Position)
	}
	if why.cap != 0 {
		r = refuse(InQueue, "feature %s: a seat limit in the policy has been reached; waiting at position %d", it.Feature, shown.Position)
	}
	r.nameVariant(it)
	return Reply{Refusal: r, Session: info, Place: &shown}
}

// longestProfileFor returns the longest TTL and grace period of the pools that a request may need seats or license
// tokens from.
func (ld *Ledger) longestProfileFor(req *request) (longest Profile) {
	for _, it := range req.Items {
		for i := range ld.needsOf(req.Tenant, it, req.books != nil) {
			p := ld.pools.At(i).Profile
			longest.Lifespan = max(longest.Lifespan, p.Lifespan)
			longest.Grace = max(longest.Grace, p.Grace)
		}
	}
	return longest
}

func (ld *Ledger) queueFull(req *request) *Refusal {
	if len(ld.queue.ofSession[req.slot]) >= MaxQueueEntriesPerSession {
		return refuse(Overloaded, "a session can have at most %d waiting requests; open another session", MaxQueueEntriesPerSession)
	}
	if ld.queue.n >= maxClusterEntries || ld.queue.n >= MaxQueueEntries && !ld.applies(tenantsHaveOwnLimits) {
		return refuse(Overloaded, "the cluster's queue is full with %d requests; try again later", ld.queue.n)
	}
	if len(ld.queue.ofTenant[req.Tenant]) >= MaxQueueEntries {
		return refuse(Overloaded, "tenant %s has reached its quota of %d waiting requests; try again later", req.Tenant, MaxQueueEntries)
	}
	if feature := ld.crowdedFeature(req, MaxQueue); feature != "" {
		return refuse(Overloaded, "feature %s: the queue is full with %d requests; try again later", feature, MaxQueue)
	}
	return nil
}

// endEntry removes a queue entry. reason is empty if the request was served.
func (ld *Ledger) endEntry(slot entrySlot, reason Reason) {
	p := *ld.entryAt(slot)
	if p.Cancelled { // the Dequeued event was already emitted when the entry was cancelled
		ld.queue.cancelled--
	} else {
		ld.events = append(ld.events, ld.entryEvent(Dequeued, slot, reason))
	}
	ld.queue.ofTenant.remove(ld.owner(p.session()).tenant(), slot)
	ld.queue.bookingsOfTenant.remove(ld.owner(p.session()).tenant(), slot)
	if reason == "" {
		ld.waitlists.leave(ld, slot, true)
	} else {
		ld.depart(slot)
	}
	ld.queue.due.Remove(slot)
	of := slices.DeleteFunc(ld.queue.ofSession[p.session()], func(x entrySlot) bool { return x == slot })
	ld.queue.ofSession[p.session()] = of
	if len(of) == 0 {
		delete(ld.queue.ofSession, p.session())
	}
	ld.waitlists.countHoldings(ld, p.session())
	ld.queue.unindexJob(bookingKey{ld.owner(p.session()).tenant(), p.Booking}, slot)
	ld.removeWaiter(slot)
	*ld.entries.Edit(ld.gen, slot) = nil
	delete(ld.queue.byHandle, p.Handle)
	delete(ld.queue.ofBooking, ld.bookingKeyOf(&p))
	ld.queue.slots.Put(slot)
	ld.queue.n--
}

func (ld *Ledger) endEntriesOf(session sessionSlot, reason Reason) {
	for len(ld.queue.ofSession[session]) > 0 {
		ld.endEntry(ld.queue.ofSession[session][0], reason)
	}
}

// denyEntry removes a queue entry whose request has failed, and records the denial.
func (ld *Ledger) denyEntry(slot entrySlot, why *Refusal) {
	e := ld.entryEvent(Denied, slot, why.Reason)
	e.Rule = why.Rule
	cancelled := ld.entryAt(slot).Cancelled
	ld.endEntry(slot, why.Reason)
	if !cancelled {
		ld.events = append(ld.events, e)
	}
}

// dropEphemeral removes an ephemeral session that has no leases or queue entries left. The server creates an ephemeral
// session for a single request, so no client will use the session again.
func (ld *Ledger) dropEphemeral(session sessionSlot) {
	s := ld.sessions.At(session)
	if s.ephemeral() && !s.closed() && s.Leases == 0 && len(ld.queue.ofSession[session]) == 0 {
		ld.forgetSession(session)
	}
}

func (ld *Ledger) leave(c Leave) Reply {
	slot, s, refusal := ld.enterSession(c.Session)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	for _, entry := range slices.Clone(ld.queue.ofSession[slot]) {
		if c.Ticket == 0 || ld.entryAt(entry).Ticket == c.Ticket {
			ld.endEntry(entry, Left)
		}
	}
	r := Reply{Session: ld.sessionInfo(s)}
	if c.Ticket == 0 {
		for _, l := range ld.offersOf(s) {
			r.Released = append(r.Released, ld.release(l, ReleasedDequeued))
		}
	}
	ld.dropEphemeral(slot)
	return r
}

func (ld *Ledger) dequeue(c Dequeue) Reply {
	slot := entrySlot(c.Slot)
	p := ld.entryAt(slot)
	switch {
	case p == nil || p.Ticket != c.Ticket:
		return Reply{Refusal: refuse(Fenced, "queue entry %d no longer exists", c.Ticket)}
	case ld.entryDue(slot) > ld.Now():
		return Reply{Refusal: refuse(Fenced, "queue entry %d has not expired yet", c.Ticket)}
	}
	ld.expireEntry(slot)
	return Reply{}
}

func (ld *Ledger) expireEntry(slot entrySlot) {
	session := ld.entryAt(slot).session()
	ld.denyEntry(slot, ld.expiryRefusal(slot))
	ld.dropEphemeral(session)
}

// expiryRefusal says why a request is denied if its entry expires.
func (ld *Ledger) expiryRefusal(slot entrySlot) *Refusal {
	p := ld.entryAt(slot)
	if p.Cap == 0 {
		return notFree
	}
	r := &Refusal{Reason: MaxReached}
	// The entry may not have been tried again since the policy changed.
	rules := ld.Policy(ld.owner(p.session()).tenant()).Rules
	if at := int(p.Cap) - 1; at < len(rules) && rules[at].Kind == RuleMax {
		return ld.causedBy(&rules[at], r)
	}
	return r
}

func (ld *Ledger) entryEvent(k EventKind, slot entrySlot, reason Reason) Event {
	p := ld.entryAt(slot)
	it := p.Items[min(p.Short, len(p.Items)-1)]
	return Event{
		Kind: k, At: ld.Now(), Date: ld.Calendar(), Start: p.Joined, StartDate: p.JoinedDate, Tenant: ld.owner(p.session()).tenant(),
		Feature: it.Feature, Version: it.Version, Variant: it.Accept.Variant, Count: it.Count,
		Session: ld.sessions.At(p.session()).ID, Principal: ld.principalOf(p.session()), Reason: reason, Final: k == Denied,
		Vendor: ld.deniedVendor(ld.owner(p.session()).tenant(), it), Ticket: p.Ticket,
		InstanceID: ld.owner(p.session()).instance(), Wait: p.wait(), Capped: p.Cap != 0, Returns: p.Returns, Booking: ld.recordedBooking(p.Books),
		Payment: ld.lackingPayment(ld.owner(p.session()).tenant(), it), External: ld.sourceOfFeature(ld.owner(p.session()).tenant(), it.Feature),
	}
}

func (ld *Ledger) showEntry(slot entrySlot) QueueEntry {
	p := ld.entryAt(slot)
	own := ld.owner(p.session())
	return QueueEntry{
		Ticket:    p.Ticket,
		Handle:    p.Handle,
		Tenant:    own.tenant(),
		Items:     p.Items,
		Session:   ld.sessions.At(p.session()).ID,
		Position:  ld.waitlists.position(ld, slot),
		Priority:  p.Priority,
		Principal: own.principal(),
		Since:     p.JoinedDate,
		Remaining: max(0, p.Until.Sub(ld.Now())),
		Aside:     p.Aside,
		Booking:   p.Booking,
		Books:     p.Books,
		Label:     p.Job.Label,
	}
}

// Queue lists a tenant's queue entries for a feature, in the order in which they will be served. The list has at most
// limit entries. An empty tenant or feature acts as a wildcard.
func (ld *Ledger) Queue(tenant, feature string, limit int) []QueueEntry {
	list, _ := ld.QueueAfter(tenant, feature, Turn{}, limit)
	return list
}

// Turn is a position in the order of the wait queue. The zero Turn comes before all entries.
type Turn struct {
	Priority int
	Ticket   uint64
}

// QueueAfter is like Queue, but returns only the entries that come after the given position. The second result reports
// whether the limit cut the list short.
func (ld *Ledger) QueueAfter(tenant, feature string, after Turn, limit int) (out []QueueEntry, more bool) {
	return ld.QueueMatching(Filter{Tenant: tenant, Feature: feature}, after, limit)
}

// QueueMatching is like QueueAfter, but also applies a filter's conditions on the vendor, the client and the session.
func (ld *Ledger) QueueMatching(f Filter, after Turn, limit int) (out []QueueEntry, more bool) {
	f.parseNames()
	var slots []entrySlot
	last := QueueRecord{Priority: after.Priority, Ticket: after.Ticket}
	for slot, p := range ld.eachEntry {
		follows := after == Turn{} || compareEntries(&last, p) < 0
		tenant := ld.owner(p.session()).tenant()
		if p.Cancelled || !follows || !selects(f.Tenant, tenant) || !selects(f.Session, ld.sessions.At(p.session()).ID) {
			continue
		}
		selected := func(it Item) bool { return ld.selectsDemand(&f, tenant, demand{it, p.Books != ""}) }
		if slices.ContainsFunc(p.Items, selected) && f.selectsClient(ld.principalOf(p.session())) {
			slots = append(slots, slot)
		}
	}
	slices.SortFunc(slots, func(x, y entrySlot) int { return compareEntries(ld.entryAt(x), ld.entryAt(y)) })
	few := slots[:min(len(slots), max(0, limit))]
	for _, slot := range few {
		out = append(out, ld.showEntry(slot))
	}
	return out, len(few) < len(slots)
}

// selectsDemand applies a filter's conditions on the feature and the vendor to an item in the queue.
func (ld *Ledger) selectsDemand(f *Filter, tenant string, d demand) bool {
	own := selects(f.Feature, d.Feature)
	if own && f.Vendor == "" || !own && !f.IncludeDrawn {
		return own
	}
	return slices.ContainsFunc(ld.poolIndex.ofFeature(featureKey{tenant, cmp.Or(f.Feature, d.Feature)}), func(pool poolSlot) bool {
		return selects(f.Vendor, ld.pools.At(pool).Vendor) && ld.mayDrawOn(pool, d)
	})
}

// compareEntries defines the queue order: highest priority first, and then order of arrival.
func compareEntries(p, q *QueueRecord) int {
	return cmp.Or(cmp.Compare(q.Priority, p.Priority), cmp.Compare(p.Ticket, q.Ticket))
}

// Left is the reason in a Dequeued event if the client left the queue or its session ended.
const Left Reason = "left"

// CancelWaiter removes a request from the wait queue on behalf of an operator. If Tenant is set, the request
// must belong to that tenant.
type CancelWaiter struct {
	Tenant string
	Handle Handle
	By     string // who asked, for the audit trail
}

func (CancelWaiter) isCommand() {}

// cancelWaiter applies a CancelWaiter command. A waiting client keeps repeating its checkout, and would rejoin the
// queue if its entry were deleted. The cancelled entry therefore stays until the client has been refused, but the
// entry no longer blocks any seats.
func (ld *Ledger) cancelWaiter(c CancelWaiter) Reply {
	shown, found := ld.QueueEntryByHandle(c.Tenant, c.Handle)
	if !found {
		return Reply{Refusal: refuse(Invalid, "no waiting request has the handle %d; `seatkeeper queue` lists the requests that are waiting", c.Handle)}
	}
	slot := ld.queue.byHandle[c.Handle]
	p := *ld.entryAt(slot)
	if p.Books != "" {
		ld.denyEntry(slot, notFree)
		ld.dropEphemeral(p.session())
		return Reply{Place: &shown}
	}
	ld.events = append(ld.events, ld.entryEvent(Dequeued, slot, NoSeats), ld.entryEvent(Denied, slot, NoSeats))
	ld.depart(slot)
	p.Cancelled = true
	p.Aside = true
	p.Cap = 0
	p.Until = ld.Now().Add(p.Profile.Lifespan)
	ld.setEntry(slot, p)
	ld.queue.cancelled++
	ld.queue.due.Remove(slot)
	ld.queue.due.Push(slot, ld.entryDue(slot))
	ld.waitlists.countHoldings(ld, p.session())
	return Reply{Place: &shown}
}

// refuseCancelled refuses a repeated request after an operator has cancelled its queue entry. While the SDK waits, it
// sends requests without a sequence number. The SDK's final request has a sequence number, and only that request
// removes the cancelled entry.
func (ld *Ledger) refuseCancelled(req *request) *Refusal {
	slot := ld.entryFor(req.slot, req)
	if slot == 0 || !ld.entryAt(slot).Cancelled || req.Wait == 0 {
		return nil
	}
	r := refuse(NoSeats, "feature %s: an operator "+waitCanceledPhrase, req.Items[ld.entryAt(slot).Short].Feature)
	r.Detail = DetailWaitCanceled
	r.Final = true
	if req.Session.Seq != 0 || req.Ephemeral {
		ld.endEntry(slot, NoSeats)
		ld.storeResult(req.slot, req.Session.Seq, Done{Kind: DoneCheckout, Refusal: r})
		ld.dropEphemeral(req.slot)
	}
	return r
}

// endOverdueEntry removes the first expired queue entry that waits for the feature of one of the given pools, and reports
// whether it found one. The request's own entry is skipped, because the request is renewing it.
func (ld *Ledger) endOverdueEntry(pools []poolSlot, req *request) bool {
	if _, due := ld.queue.byDeadline().Top(ld.Now(), ld.entryDue); !due {
		return false
	}
	slot := ld.waitlists.overdueEntry(ld, pools, req.Session.ID, ld.entryFor(req.slot, req))
	switch {
	case slot == 0:
		return false
	case ld.entryAt(slot).session() == req.slot: // the request still needs its session
		ld.denyEntry(slot, ld.expiryRefusal(slot))
	default:
		ld.expireEntry(slot)
	}
	return true
}

func (featureWaitlists) overdueEntry(ld *Ledger, pools []poolSlot, _ SessionID, own entrySlot) entrySlot {
	var first *waiter
	seen := map[*waitlist]bool{nil: true}
	for _, pool := range pools {
		l := ld.queue.waitlistOf(ld.pools.At(pool).feature())
		if seen[l] {
			continue
		}
		seen[l] = true
		at := slices.IndexFunc(l.wants, func(x want) bool { return x.entry != own && ld.entryDue(x.entry) <= ld.Now() })
		if at >= 0 && (first == nil || compareWaiters(l.wants[at].waiter, first) < 0) {
			first = l.wants[at].waiter
		}
	}
	if first == nil {
		return 0
	}
	return first.entry
}

// QueueEntryByHandle returns the tenant's queue entry with the given handle. An empty tenant matches any tenant.
func (ld *Ledger) QueueEntryByHandle(tenant string, h Handle) (QueueEntry, bool) {
	slot := ld.queue.withHandle(h)
	if slot == 0 || ld.entryAt(slot).Cancelled || !selects(tenant, ld.owner(ld.entryAt(slot).session()).tenant()) {
		return QueueEntry{}, false
	}
	return ld.showEntry(slot), true
}

// emptyQueue removes all queue entries from a ledger that was loaded from a backup. Waiting clients will repeat their
// requests. emptyQueue emits no events, because the ledger from before the restore reports the removal of its queue
// entries.
func (ld *Ledger) emptyQueue() {
	events := ld.events
	ld.endAllEntries()
	ld.waitlists.discardMarks(ld)
	ld.events = events
}

func (ld *Ledger) endAllEntries() {
	ld.entries.All(func(i entrySlot, p **QueueRecord) bool {
		if *p != nil {
			ld.endEntry(i, Left)
		}
		return true
	})
}
