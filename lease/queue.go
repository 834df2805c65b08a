package lease

import (
	"cmp"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// This file implements the wait queue. A session creates a queue entry for a list of items. A queue entry
// holds no seats, but records how many seats it still needs from each pool. Each such need is called a claim. A claim
// appears on the waitlist of every pool that could serve the item.
//
// All waitlists are ordered by priority and then by arrival. A request may take only free seats that no earlier waiter
// needs, so a later request never delays an earlier one. A queue entry is served when all of its items are available
// at the same time. See queue_claims.go for the cases where a request may overtake an earlier waiter.

// Limits of the wait queue.
const (
	// MaxQueue bounds the entries on one pool's waitlist, because freeing a seat may require checking all of
	// them.
	MaxQueue = 1000
	// MaxQueueEntries limits the queue entries of one tenant, because every entry is rechecked when the tenant's licenses or
	// policy change.
	MaxQueueEntries = 10_000
	// maxClusterPlaces bounds the memory that the queue entries of all tenants use.
	maxClusterPlaces = 1_000_000
	// MaxQueueEntriesPerSession lets a session wait for several requests, but keeps it from filling a waitlist.
	MaxQueueEntriesPerSession = 16
	// MaxWait bounds the deadline of a queue entry. A client that wants to wait longer repeats its request.
	MaxWait = 24 * time.Hour
	// serveWork limits how many waiting items one command tries to grant, so that the command takes only a few
	// milliseconds. The next command continues where the previous one stopped.
	serveWork = 2048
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
	// Books is the ID of the booking to create when the entry is served. By names the caller who requested the
	// booking. Both fields are empty for a waiting checkout.
	Books, By string
	// Job and Only are set if the booking describes its job. Otherwise the session's principal is the booking's
	// restriction.
	Job  Job
	Only Principal
}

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

// queueState holds the data that is derived from the queue entries.
type queueState struct {
	slots table.Numbers
	due   table.Due[Time]
	n     int
	// The "of" map lists the queue entries of each session, oldest first. poolsOf lists the pools that each entry
	// waits for. The waitlists map is keyed by pool. No result depends on the iteration order of these maps.
	of        map[uint32][]uint32
	poolsOf   map[uint32][]uint32
	waitlists map[uint32]*waitlist
	// The "named" map finds a queue entry by its handle.
	named map[Handle]uint32
	// ofBooking indexes the entries of waiting bookings by tenant and booking ID.
	ofBooking map[featureKey]uint32
	// The "unfit" set holds the queue entries that no pool can serve. Such an entry requests more seats than any
	// license provides, or its session already holds everything that it requests.
	unfit map[uint32]bool
	// The "changed" list holds the sessions that gained or lost leases, and whose waitlist entries must be recomputed.
	changed []uint32
	// ofTenant holds all queue entries of each tenant. bookingsOfTenant holds only each tenant's waiting bookings.
	ofTenant, bookingsOfTenant slotsByTenant
	cancelled                  int // the number of cancelled queue entries, which are included in n
	// capWaiters lists the requests that wait for each MAX limit, in queue order. capOf maps each queue entry to the
	// MAX limit that blocks it.
	capWaiters map[capKey][]claim
	capOf      map[uint32]capKey
	// heldByWaiters counts the seats of each pool that waiting sessions already hold. The holdings map breaks these
	// counts down by session.
	heldByWaiters map[uint32]int
	holdings      map[uint32]map[uint32]int
}

func newQueueState() queueState {
	return queueState{
		of: map[uint32][]uint32{}, poolsOf: map[uint32][]uint32{}, named: map[Handle]uint32{},
		ofBooking: map[featureKey]uint32{}, unfit: map[uint32]bool{}, waitlists: map[uint32]*waitlist{},
		ofTenant: slotsByTenant{}, bookingsOfTenant: slotsByTenant{}, capWaiters: map[capKey][]claim{}, capOf: map[uint32]capKey{},
		heldByWaiters: map[uint32]int{}, holdings: map[uint32]map[uint32]int{},
	}
}

func (t *tables) placeAt(slot uint32) *QueueRecord {
	if p := t.places.At(slot); p != nil && *p != nil {
		return *p
	}
	return nil
}

// setPlace stores a queue entry. Records are immutable, so every change replaces the record.
func (b *Ledger) setPlace(slot uint32, p QueueRecord) {
	kept := p
	*b.places.Edit(b.gen, slot) = &kept
}

// placeFor returns the session's queue entry for the request's items and booking, or 0 if there is none.
func (b *Ledger) placeFor(session uint32, req *request) uint32 {
	for _, slot := range b.queue.of[session] {
		if p := b.placeAt(slot); slices.Equal(p.Items, req.Items) && p.Booking == req.Booking {
			return slot
		}
	}
	return 0
}

// placeDue returns when a queue entry expires, unless it is served or the client repeats its request.
func (b *Ledger) placeDue(slot uint32) Time {
	p := b.placeAt(slot)
	heard := b.sessions.At(p.Session).Renewed
	return min(p.Until, heard.Add(p.Profile.Lifespan).Add(p.Profile.Grace))
}

// queueHelps reports whether a refusal is caused by a temporary lack of seats, which waiting in the queue can
// resolve.
func queueHelps(r *Refusal) bool {
	return (r.Reason == NoSeats || r.Reason == ReservedForOthers) && !r.Final
}

// enqueue adds a refused checkout to the queue, unless the checkout is already queued. If any item can never be
// granted, enqueue denies the checkout instead.
func (b *Ledger) enqueue(req *request, plans []plan, refusal *Refusal) Reply {
	all, why := b.whyWaits(req, plans, refusal)
	if why.Final {
		return b.deny(req, all, why.Refusal)
	}
	return b.takePlace(req, why)
}

// mayWaitForCap reports whether a checkout may join the queue after a MAX rule has refused it. The checkout may join
// only while each waitlist is less than half full, so that one user cannot crowd out the others. If a waitlist is
// fuller, the checkout is refused and the client must retry.
func (b *Ledger) mayWaitForCap(req *request, plans []plan) bool {
	if len(plans) == 0 || plans[len(plans)-1].cap == 0 {
		return false
	}
	pools, _ := b.poolsToWaitFor(req)
	return b.placeFor(req.slot, req) != 0 || !slices.ContainsFunc(pools, func(i uint32) bool { return b.waiting(i) >= MaxQueue/2 })
}

// waitReason is the reason why a request waits, together with the index of the blocked item.
type waitReason struct {
	denial
	item int
}

// whyWaits determines why a request must wait. It also checks the items after the first refused item, so that the
// caller can deny a hopeless request immediately. If an item can never be granted, the returned list ends with that
// item. If one item lacks free seats and another is blocked by a limit such as a MAX rule, the limit is reported.
func (b *Ledger) whyWaits(req *request, plans []plan, first *Refusal) ([]plan, waitReason) {
	if b.legacy() {
		plans, first = b.decidingRefusalV4(req, plans, first)
	}
	why := waitReason{denial{Refusal: first}, max(0, len(plans)-1)}
	if b.legacy() || len(plans) == 0 || first.Final {
		return plans, why
	}
	why.cap = plans[why.item].cap
	for _, it := range req.Items[len(plans):] {
		p := b.planItem(req, it, plans)
		if p.refusal != nil && (p.refusal.Final || queueHelps(why.Refusal) && !queueHelps(p.refusal)) {
			why = waitReason{denial{Refusal: p.refusal, cap: p.cap}, len(plans)}
		}
		if plans = append(plans, p); why.Final {
			break
		}
	}
	return plans, why
}

// takePlace adds a temporarily refused request to the queue, or updates its existing entry.
func (b *Ledger) takePlace(req *request, why waitReason) Reply {
	slot := req.slot
	place := b.placeFor(slot, req)
	pools, profile := b.poolsToWaitFor(req)
	if req.books != nil { // a scheduler sends no heartbeats, so a pool's short TTL must not expire its queue entry
		profile = DefaultProfile
	}
	if place == 0 {
		if r := b.queueFull(req, pools); r != nil {
			return Reply{Refusal: r}
		}
	}
	if slot == 0 {
		if full := b.refuseUnleased(req.Tenant); full != nil {
			return Reply{Refusal: full}
		}
		slot = b.openSession(req)
	}
	s := b.sessions.Edit(b.gen, slot)
	b.heartbeat(s)
	b.extendSpan(s, profile)
	p := QueueRecord{Session: slot, Items: req.Items, Booking: req.Booking, Joined: b.Now(), JoinedDate: b.Calendar(), Profile: profile}
	fresh := place == 0
	if fresh {
		place = b.queue.slots.Take()
		b.Places++
		p.Ticket, p.Priority, p.Handle = b.Places, b.priority(req.Tenant, req.who), b.nextHandle()
		if c := req.books; c != nil {
			p.Books, p.By = c.ID, c.By
			if c.Job != (Job{}) {
				p.Job, p.Only = c.Job, c.Only
			}
		}
		b.indexPlace(place, &p)
	} else {
		p = *b.placeAt(place)
	}
	old := p
	p.Until = b.Now().Add(min(req.Wait, MaxWait))
	b.decideClaims(&p, req, why)
	b.setPlace(place, p)
	b.enterWaitlists(place)
	if !fresh && b.claimsLess(&old, &p) {
		b.markWaitlistsOf(place)
	}
	b.queue.due.Remove(place)
	b.queue.due.Push(place, b.placeDue(place))
	if fresh {
		b.events = append(b.events, b.placeEvent(Queued, place, ""))
	}
	shown := b.showPlace(place)
	info := b.sessionInfo(s)
	info.Heartbeat = min(info.Heartbeat, profile.Lifespan/HeartbeatFraction)
	it := p.Items[p.Short]
	r := refuse(InQueue, "feature %s: no free seat; waiting at position %d", it.Feature, shown.Position)
	if why.Reason == ReservedForOthers && !b.legacy() {
		r = refuse(InQueue, "feature %s: the free seats are reserved for others; waiting at position %d", it.Feature, shown.Position)
	}
	if why.cap != 0 {
		r = refuse(InQueue, "feature %s: a seat limit in the policy has been reached; waiting at position %d", it.Feature, shown.Position)
	}
	return Reply{Refusal: r, Session: info, Place: &shown}
}

// poolsToWaitFor returns the pools that a request may need seats or license tokens from. It also returns the longest
// TTL and grace period of those pools.
func (b *Ledger) poolsToWaitFor(req *request) (pools []uint32, longest Profile) {
	for _, it := range req.Items {
		for i := range b.claimsOf(req.Tenant, it, req.books != nil) {
			pools = append(pools, i)
			p := b.pools.At(i).Profile
			longest.Lifespan, longest.Grace = max(longest.Lifespan, p.Lifespan), max(longest.Grace, p.Grace)
		}
	}
	return pools, longest
}

func (b *Ledger) queueFull(req *request, pools []uint32) *Refusal {
	if len(b.queue.of[req.slot]) >= MaxQueueEntriesPerSession {
		return refuse(Overloaded, "a session can have at most %d waiting requests; open another session", MaxQueueEntriesPerSession)
	}
	if b.queue.n >= maxClusterPlaces || b.queue.n >= MaxQueueEntries && b.legacy() {
		return refuse(Overloaded, "the cluster's queue is full with %d requests; try again later", b.queue.n)
	}
	if len(b.queue.ofTenant[req.Tenant]) >= MaxQueueEntries {
		return refuse(Overloaded, "tenant %s has reached its quota of %d waiting requests; try again later", req.Tenant, MaxQueueEntries)
	}
	for _, i := range pools {
		if l := b.queue.waitlists[i]; l != nil && len(l.claims) >= MaxQueue {
			return refuse(Overloaded, "feature %s: the queue is full with %d requests; try again later", b.pools.At(i).Feature, MaxQueue)
		}
	}
	return nil
}

// endPlace removes a queue entry. reason is empty if the request was served.
func (b *Ledger) endPlace(slot uint32, reason Reason) {
	p := *b.placeAt(slot)
	if p.Cancelled { // the Dequeued event was already emitted when the entry was cancelled
		b.queue.cancelled--
	} else {
		b.events = append(b.events, b.placeEvent(Dequeued, slot, reason))
	}
	b.queue.ofTenant.remove(b.owner(p.Session).tenant(), slot)
	b.queue.bookingsOfTenant.remove(b.owner(p.Session).tenant(), slot)
	b.leaveWaitlists(slot, true)
	b.queue.due.Remove(slot)
	of := slices.DeleteFunc(b.queue.of[p.Session], func(x uint32) bool { return x == slot })
	if b.queue.of[p.Session] = of; len(of) == 0 {
		delete(b.queue.of, p.Session)
	}
	b.countHoldings(p.Session)
	*b.places.Edit(b.gen, slot) = nil
	delete(b.queue.named, p.Handle)
	delete(b.queue.ofBooking, b.bookingKeyOf(&p))
	b.queue.slots.Put(slot)
	b.queue.n--
}

func (b *Ledger) endPlacesOf(session uint32, reason Reason) {
	for len(b.queue.of[session]) > 0 {
		b.endPlace(b.queue.of[session][0], reason)
	}
}

// denyPlace removes a queue entry whose request has failed, and records the denial.
func (b *Ledger) denyPlace(slot uint32, reason Reason) {
	e, cancelled := b.placeEvent(Denied, slot, reason), b.placeAt(slot).Cancelled
	if b.endPlace(slot, reason); !cancelled {
		b.events = append(b.events, e)
	}
}

// dropEphemeral removes an ephemeral session that has no leases or queue entries left. The server creates an ephemeral
// session for a single request, so no client will use the session again.
func (b *Ledger) dropEphemeral(session uint32) {
	s := b.sessions.At(session)
	if s.ephemeral() && !s.closed() && s.Leases == 0 && len(b.queue.of[session]) == 0 {
		b.forgetSession(session)
	}
}

func (b *Ledger) leave(c Leave) Reply {
	slot, s, refusal := b.enterSession(c.Session)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	for _, place := range slices.Clone(b.queue.of[slot]) {
		if c.Ticket == 0 || b.placeAt(place).Ticket == c.Ticket {
			b.endPlace(place, Left)
		}
	}
	r := Reply{Session: b.sessionInfo(s)}
	if c.Ticket == 0 {
		for _, l := range b.offersOf(s) {
			r.Released = append(r.Released, b.release(l, ReleasedDequeued))
		}
	}
	b.dropEphemeral(slot)
	return r
}

func (b *Ledger) dequeue(c Dequeue) Reply {
	p := b.placeAt(c.Slot)
	switch {
	case p == nil || p.Ticket != c.Ticket:
		return Reply{Refusal: refuse(Fenced, "queue entry %d no longer exists", c.Ticket)}
	case b.placeDue(c.Slot) > b.Now():
		return Reply{Refusal: refuse(Fenced, "queue entry %d has not expired yet", c.Ticket)}
	}
	b.expirePlace(c.Slot)
	return Reply{}
}

func (b *Ledger) expirePlace(slot uint32) {
	session, reason := b.placeAt(slot).Session, NoSeats
	if b.placeAt(slot).Cap != 0 {
		reason = MaxReached
	}
	b.denyPlace(slot, reason)
	b.dropEphemeral(session)
}

func (b *Ledger) placeEvent(k EventKind, slot uint32, reason Reason) Event {
	p := b.placeAt(slot)
	it := p.Items[min(p.Short, len(p.Items)-1)]
	return Event{
		Kind: k, At: b.Now(), Date: b.Calendar(), Start: p.Joined, StartDate: p.JoinedDate, Tenant: b.owner(p.Session).tenant(),
		Feature: it.Feature, Version: it.Version, Count: it.Count,
		Session: b.sessions.At(p.Session).ID, Principal: b.principalOf(p.Session), Reason: reason, Final: k == Denied,
		Vendor: b.deniedVendor(b.owner(p.Session).tenant(), it), Ticket: p.Ticket,
		InstanceID: b.owner(p.Session).instance(), Wait: p.wait(), Capped: p.Cap != 0,
		Payment: b.lackingPayment(b.owner(p.Session).tenant(), it), External: b.sourceOfFeature(b.owner(p.Session).tenant(), it.Feature),
	}
}

func (b *Ledger) showPlace(slot uint32) QueueEntry {
	p := b.placeAt(slot)
	own := b.owner(p.Session)
	return QueueEntry{
		Ticket: p.Ticket, Handle: p.Handle, Tenant: own.tenant(), Items: p.Items, Session: b.sessions.At(p.Session).ID, Position: b.position(slot),
		Priority: p.Priority, Principal: own.principal(), Since: p.JoinedDate, Remaining: max(0, p.Until.Sub(b.Now())), Aside: p.Aside,
		Booking: p.Booking, Books: p.Books, Label: p.Job.Label,
	}
}

// Queue lists a tenant's queue entries for a feature, in the order in which they will be served. The list has at most
// limit entries. An empty tenant or feature acts as a wildcard.
func (b *Ledger) Queue(tenant, feature string, limit int) []QueueEntry {
	list, _ := b.QueueAfter(tenant, feature, Turn{}, limit)
	return list
}

// Turn is a position in the order of the wait queue. The zero Turn comes before all entries.
type Turn struct {
	Priority int
	Ticket   uint64
}

// QueueAfter is like Queue, but returns only the entries that come after the given position. The second result reports
// whether the limit cut the list short.
func (b *Ledger) QueueAfter(tenant, feature string, after Turn, limit int) (out []QueueEntry, more bool) {
	var slots []uint32
	last := QueueRecord{Priority: after.Priority, Ticket: after.Ticket}
	b.places.All(func(i uint32, p **QueueRecord) bool {
		if *p != nil && !(*p).Cancelled && (after == Turn{} || comparePlaces(&last, *p) < 0) && (tenant == "" || b.owner((*p).Session).tenant() == tenant) &&
			(feature == "" || slices.ContainsFunc((*p).Items, func(it Item) bool { return it.Feature == feature })) {
			slots = append(slots, i)
		}
		return true
	})
	slices.SortFunc(slots, func(x, y uint32) int { return comparePlaces(b.placeAt(x), b.placeAt(y)) })
	few := slots[:min(len(slots), max(0, limit))]
	for _, slot := range few {
		out = append(out, b.showPlace(slot))
	}
	return out, len(few) < len(slots)
}

// comparePlaces defines the queue order: highest priority first, and then order of arrival.
func comparePlaces(p, q *QueueRecord) int {
	return cmp.Or(cmp.Compare(q.Priority, p.Priority), cmp.Compare(p.Ticket, q.Ticket))
}

// QueueCounts returns the number of waiting requests.
func (b *Ledger) QueueCounts() int { return b.queue.n - b.queue.cancelled }
