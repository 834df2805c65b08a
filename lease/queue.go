package lease

import (
	"cmp"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// The queue. A session takes a place for a list of items; a place holds nothing. It is on the
// waitlist of every pool that could serve an item which the session lacks, and claims as many seats
// as the item asks for. All waitlists have one order: priority, then arrival. A later request may
// charge only what is free beyond the claims ahead of it, so overtaking delays nobody. A place is
// served when all its items can be had at once. queue_claims.go decides which claims count.

// Limits of the queue, each with its reason.
const (
	// MaxQueue is how many places the waitlist of one pool has: seats that come free may make
	// the ledger look at all of them.
	MaxQueue = 1000
	// MaxPlaces is the quota of one tenant. A change of its licenses or policy rechecks each place.
	MaxPlaces = 10_000
	// maxClusterPlaces bounds the memory that the places of all tenants use.
	maxClusterPlaces = 1_000_000
	// MaxPlacesPerSession lets a program wait for several things and no program fill a waitlist.
	MaxPlacesPerSession = 16
	// MaxWait bounds the deadline of a place; a client that waits longer asks again.
	MaxWait = 24 * time.Hour
	// serveWork bounds how many items of waiting places one command plans, which takes some
	// milliseconds. The next command continues where it stopped.
	serveWork = 2048
)

// InQueue is the reason of a checkout that got a place in the queue (Reply.Place).
const InQueue Reason = "queued"

// PlaceRecord is one place in the queue.
type PlaceRecord struct {
	// Ticket numbers the places in the order they were taken, from 1, and is never used
	// again; zero: the slot is free.
	Ticket   uint64
	Handle   Handle // 0 before there was a series
	Session  uint32 // slot
	Items    []Item
	Booking  string
	Priority int
	// Joined is when it was taken; Until is its deadline.
	Joined     Time
	JoinedDate Calendar
	Until      Time
	// Profile is the longest of the pools it waits for: how long it outlives the last
	// word of its client.
	Profile Profile
	// Short is the item that had no seats when it was last looked at.
	Short int
	// Aside: a limit of its own holds it up, or it cannot be served in time. It claims no seats then.
	Aside bool
	// Cap is one more than the index of the MAX rule for which it waits, or 0. It has a claim on that cap.
	Cap uint16
	// Cancelled: an operator removed it. It is kept only to refuse its client, which keeps asking.
	Cancelled bool
	// Books is the id of the booking that it becomes when it is served, By who asked for that; empty:
	// it becomes leases.
	Books, By string
}

// Place is a place in the queue as it is shown.
type Place struct {
	Ticket  uint64
	Handle  Handle // 0 before log version 2
	Tenant  string
	Items   []Item
	Session SessionID
	// Position counts from 1, in the longest of its waitlists.
	Position  int
	Priority  int
	Principal Principal
	Since     Calendar
	// Remaining is the time to its deadline.
	Remaining time.Duration
	// Aside: it waits for a limit of its own, and holds nobody up.
	Aside   bool
	Booking string
	// Books is the id of the booking that waits here; empty: a checkout does.
	Books string
}

// Leave gives up a place of the session, or with Ticket 0 all of them. Seats that were
// granted from the queue and not accepted yet go back too.
type Leave struct {
	Session SessionRef
	Ticket  uint64
}

// Dequeue ends a place whose deadline has passed or whose client was not heard of for
// lifespan and grace. The leader proposes it; the Book judges it again.
type Dequeue struct {
	Slot   uint32
	Ticket uint64
}

func (Leave) isCommand()   {}
func (Dequeue) isCommand() {}

// queueState is what is derived of the places.
type queueState struct {
	slots table.Numbers
	due   table.Due[Time]
	n     int
	// of holds the places of each session, oldest first; poolsOf the pools for which each place
	// waits; waitlists are by pool. No result depends on the order of these maps.
	of        map[uint32][]uint32
	poolsOf   map[uint32][]uint32
	waitlists map[uint32]*waitlist
	// named are the places by handle.
	named map[Handle]uint32
	// ofBooking are the places of bookings, by tenant and id.
	ofBooking map[featureKey]uint32
	// unfit are the places that ask for more than any licence has, or that lack nothing any more.
	unfit map[uint32]bool
	// changed are the sessions that hold other leases than when their places were put on waitlists.
	changed []uint32
	// ofTenant holds the places of each tenant, and bookingsOfTenant those of them that are for bookings.
	ofTenant, bookingsOfTenant slotsByTenant
	cancelled                  int // of n
	// capWaiters holds the claims on each cap, in the order of service. capOf is the cap of each place.
	capWaiters map[capKey][]claim
	capOf      map[uint32]capKey
	// heldByWaiters counts by pool the seats of sessions that are waiting. holdings has them by session.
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

func (t *tables) placeAt(slot uint32) *PlaceRecord {
	if p := t.places.At(slot); p != nil && *p != nil {
		return *p
	}
	return nil
}

// setPlace replaces a place; records are never written into.
func (b *Book) setPlace(slot uint32, p PlaceRecord) {
	kept := p // only what is remembered goes to the heap
	*b.places.Edit(b.gen, slot) = &kept
}

// placeFor finds the place of a session for these items; 0 if it has none.
func (b *Book) placeFor(session uint32, req *request) uint32 {
	for _, slot := range b.queue.of[session] {
		if p := b.placeAt(slot); slices.Equal(p.Items, req.Items) && p.Booking == req.Booking {
			return slot
		}
	}
	return 0
}

// placeDue is when a place ends unless it is served or asked for again.
func (b *Book) placeDue(slot uint32) Time {
	p := b.placeAt(slot)
	heard := b.sessions.At(p.Session).Renewed
	return min(p.Until, heard.Add(p.Profile.Lifespan).Add(p.Profile.Grace))
}

// queueHelps says whether a place in the queue can help with a refusal.
func queueHelps(r *Refusal) bool {
	return (r.Reason == NoSeats || r.Reason == ReservedForOthers) && !r.Final
}

// enqueue gives a refused checkout its place in the queue, or keeps the one it has.
func (b *Book) enqueue(req *request, plans []plan, refusal *Refusal) Reply {
	all, why := b.whyWaits(req, plans, refusal)
	if why.Final {
		return b.deny(req, all, why.Refusal)
	}
	return b.takePlace(req, why)
}

// mayWaitForCap reports whether a checkout that a cap has refused gets a place. Such checkouts may fill
// only half of a waitlist, so that one user cannot keep others out. The rest are refused and ask again.
func (b *Book) mayWaitForCap(req *request, plans []plan) bool {
	if len(plans) == 0 || plans[len(plans)-1].cap == 0 {
		return false
	}
	pools, _ := b.poolsToWaitFor(req)
	return b.placeFor(req.slot, req) != 0 || !slices.ContainsFunc(pools, func(i uint32) bool { return b.waiting(i) >= MaxQueue/2 })
}

// hindrance is the denial that decides how a request waits, and the index of its item.
type hindrance struct {
	denial
	item int
}

// whyWaits plans the items after the one at which planning stopped. A final refusal among them is
// reported now instead of when the first seats are freed, and its plan is the last one returned. A
// refusal that free seats would not lift, such as a cap, decides before a lack of seats.
func (b *Book) whyWaits(req *request, plans []plan, first *Refusal) ([]plan, hindrance) {
	if b.legacy() {
		plans, first = b.decidingRefusalV4(req, plans, first)
	}
	why := hindrance{denial{Refusal: first}, max(0, len(plans)-1)}
	if b.legacy() || len(plans) == 0 || first.Final {
		return plans, why
	}
	why.cap = plans[why.item].cap
	for _, it := range req.Items[len(plans):] {
		p := b.planItem(req, it, plans)
		if p.refusal != nil && (p.refusal.Final || queueHelps(why.Refusal) && !queueHelps(p.refusal)) {
			why = hindrance{denial{Refusal: p.refusal, cap: p.cap}, len(plans)}
		}
		if plans = append(plans, p); why.Final {
			break
		}
	}
	return plans, why
}

// takePlace queues a request that was refused for now, or keeps the place that it has.
func (b *Book) takePlace(req *request, why hindrance) Reply {
	slot := req.slot
	place := b.placeFor(slot, req)
	pools, profile := b.poolsToWaitFor(req)
	if req.books != nil { // its scheduler knows no heartbeat, only the wait that it asked for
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
	p := PlaceRecord{Session: slot, Items: req.Items, Booking: req.Booking, Joined: b.Now(), JoinedDate: b.Calendar(), Profile: profile}
	fresh := place == 0
	if fresh {
		place = b.queue.slots.Take()
		b.Places++
		p.Ticket, p.Priority, p.Handle = b.Places, b.priority(req.Tenant, req.who), b.nextHandle()
		if c := req.books; c != nil {
			p.Books, p.By = c.ID, c.By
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
	if why.cap != 0 {
		r = refuse(InQueue, "feature %s: a cap of the policy is reached; waiting at position %d", it.Feature, shown.Position)
	}
	return Reply{Refusal: r, Session: info, Place: &shown}
}

// poolsToWaitFor lists the pools that could serve an item of the checkout, and the longest of their
// profiles.
func (b *Book) poolsToWaitFor(req *request) (pools []uint32, longest Profile) {
	for _, it := range req.Items {
		for i := range b.claimsOf(req.Tenant, it, req.books != nil) {
			pools = append(pools, i)
			p := b.pools.At(i).Profile
			longest.Lifespan, longest.Grace = max(longest.Lifespan, p.Lifespan), max(longest.Grace, p.Grace)
		}
	}
	return pools, longest
}

// queueFull says which limit forbids one more place.
func (b *Book) queueFull(req *request, pools []uint32) *Refusal {
	if len(b.queue.of[req.slot]) >= MaxPlacesPerSession {
		return refuse(Overloaded, "a session waits in at most %d places; open another", MaxPlacesPerSession)
	}
	if b.queue.n >= maxClusterPlaces || b.queue.n >= MaxPlaces && b.legacy() {
		return refuse(Overloaded, "the cluster's queue is full with %d requests; try again later", b.queue.n)
	}
	if len(b.queue.ofTenant[req.Tenant]) >= MaxPlaces {
		return refuse(Overloaded, "tenant %s has reached its quota of %d waiting requests; try again later", req.Tenant, MaxPlaces)
	}
	for _, i := range pools {
		if l := b.queue.waitlists[i]; l != nil && len(l.claims) >= MaxQueue {
			return refuse(Overloaded, "feature %s: %d requests wait already, the most there can be; try again later", b.pools.At(i).Feature, MaxQueue)
		}
	}
	return nil
}

// endPlace ends a place. reason is empty when it was served.
func (b *Book) endPlace(slot uint32, reason Reason) {
	p := *b.placeAt(slot)
	if p.Cancelled { // its end was recorded then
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

// endPlacesOf ends every place of a session that ends.
func (b *Book) endPlacesOf(session uint32, reason Reason) {
	for len(b.queue.of[session]) > 0 {
		b.endPlace(b.queue.of[session][0], reason)
	}
}

// denyPlace ends a place whose request is refused permanently, which is a denial.
func (b *Book) denyPlace(slot uint32, reason Reason) {
	e, cancelled := b.placeEvent(Denied, slot, reason), b.placeAt(slot).Cancelled
	if b.endPlace(slot, reason); !cancelled {
		b.events = append(b.events, e)
	}
}

// dropEphemeral forgets a session that the server made for one request and that has nothing left:
// nobody can come back to it.
func (b *Book) dropEphemeral(session uint32) {
	s := b.sessions.At(session)
	if s.ephemeral() && !s.closed() && s.Leases == 0 && len(b.queue.of[session]) == 0 {
		b.forgetSession(session)
	}
}

func (b *Book) leave(c Leave) Reply {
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

func (b *Book) dequeue(c Dequeue) Reply {
	p := b.placeAt(c.Slot)
	switch {
	case p == nil || p.Ticket != c.Ticket:
		return Reply{Refusal: refuse(Fenced, "place %d in the queue is gone", c.Ticket)}
	case b.placeDue(c.Slot) > b.Now():
		return Reply{Refusal: refuse(Fenced, "place %d in the queue is not due", c.Ticket)}
	}
	b.expirePlace(c.Slot)
	return Reply{}
}

// expirePlace ends a place whose time is over.
func (b *Book) expirePlace(slot uint32) {
	session, reason := b.placeAt(slot).Session, NoSeats
	if b.placeAt(slot).Cap != 0 {
		reason = MaxReached
	}
	b.denyPlace(slot, reason)
	b.dropEphemeral(session)
}

// placeEvent describes what happens to a place.
func (b *Book) placeEvent(k EventKind, slot uint32, reason Reason) Event {
	p := b.placeAt(slot)
	it := p.Items[min(p.Short, len(p.Items)-1)]
	return Event{
		Kind: k, At: b.Now(), Date: b.Calendar(), Start: p.Joined, StartDate: p.JoinedDate, Tenant: b.owner(p.Session).tenant(),
		Feature: it.Feature, Version: it.Version, Count: it.Count,
		Session: b.sessions.At(p.Session).ID, Principal: b.principalOf(p.Session), Reason: reason, Final: k == Denied,
		Vendor: b.vendorOf(b.owner(p.Session).tenant(), it.Feature), Ticket: p.Ticket,
	}
}

func (b *Book) showPlace(slot uint32) Place {
	p := b.placeAt(slot)
	own := b.owner(p.Session)
	return Place{
		Ticket: p.Ticket, Handle: p.Handle, Tenant: own.tenant(), Items: p.Items, Session: b.sessions.At(p.Session).ID, Position: b.position(slot),
		Priority: p.Priority, Principal: own.principal(), Since: p.JoinedDate, Remaining: max(0, p.Until.Sub(b.Now())), Aside: p.Aside,
		Booking: p.Booking, Books: p.Books,
	}
}

// Queue lists the places of a tenant ("" = all) whose request names the feature ("" =
// any), in the order they are served, at most limit.
func (b *Book) Queue(tenant, feature string, limit int) []Place {
	list, _ := b.QueueAfter(tenant, feature, Turn{}, limit)
	return list
}

// Turn is where a place stands in the order of service; zero is before all.
type Turn struct {
	Priority int
	Ticket   uint64
}

// QueueAfter lists as Queue does, but only who comes after a turn; more says that there are
// others.
func (b *Book) QueueAfter(tenant, feature string, after Turn, limit int) (out []Place, more bool) {
	var slots []uint32
	last := PlaceRecord{Priority: after.Priority, Ticket: after.Ticket}
	b.places.All(func(i uint32, p **PlaceRecord) bool {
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

// comparePlaces is the order of service.
func comparePlaces(p, q *PlaceRecord) int {
	return cmp.Or(cmp.Compare(q.Priority, p.Priority), cmp.Compare(p.Ticket, q.Ticket))
}

// QueueCounts says how many places there are.
func (b *Book) QueueCounts() int { return b.queue.n - b.queue.cancelled }
