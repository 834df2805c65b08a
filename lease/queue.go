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
// served when all its items can be had at once. The first place waits only for holders, so there is
// no deadlock and no starvation.

// Limits of the queue, each with its reason.
const (
	// MaxQueue is how many places the waitlist of one pool has: seats that come free may make
	// the ledger look at all of them.
	MaxQueue = 1000
	// MaxPlaces is how many places there are in all: a licence change looks at each.
	MaxPlaces = 10_000
	// MaxPlacesPerSession lets a program wait for several things and no program fill a waitlist.
	MaxPlacesPerSession = 16
	// MaxWait bounds the deadline of a place; a client that waits longer asks again.
	MaxWait = 24 * time.Hour
	// serveTries bounds how many places of one waitlist a command tries in vain. The others are
	// tried when their clients next ask.
	serveTries = 64
	// serveWork bounds how many items of waiting places one command plans: some milliseconds, in
	// which nothing else is applied. It is enough for one waitlist; the next commands serve the
	// rest.
	serveWork = serveTries * MaxItems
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
	// Aside: a limit of its own holds it up, not a lack of seats. It claims nothing then.
	Aside bool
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
}

func newQueueState() queueState {
	return queueState{
		of: map[uint32][]uint32{}, poolsOf: map[uint32][]uint32{}, named: map[Handle]uint32{},
		ofBooking: map[featureKey]uint32{}, unfit: map[uint32]bool{}, waitlists: map[uint32]*waitlist{},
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
	all, decides := b.decidingRefusal(req, plans, refusal)
	if decides.Final {
		return b.deny(req, all, decides)
	}
	return b.takePlace(req, len(plans)-1, decides)
}

// takePlace queues a request whose item short was refused for now, or keeps the place that it has.
func (b *Book) takePlace(req *request, short int, decides *Refusal) Reply {
	slot := req.slot
	place := b.placeFor(slot, req)
	aside := !queueHelps(decides) || !b.everServable(req)
	pools, profile := b.poolsToWaitFor(req)
	if req.books != nil { // its scheduler knows no heartbeat, only the wait that it asked for
		profile = DefaultProfile
	}
	if place == 0 {
		if r := b.queueFull(slot, pools); r != nil {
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
		b.queue.name(p.Handle, place)
		b.queue.of[slot] = append(b.queue.of[slot], place)
		b.queue.n++
		if c := req.books; c != nil {
			p.Books, p.By = c.ID, c.By
			b.queue.ofBooking[c.key()] = place
		}
	} else {
		p = *b.placeAt(place)
	}
	passed := p.Aside
	p.Until, p.Short, p.Aside = b.Now().Add(min(req.Wait, MaxWait)), short, aside
	b.setPlace(place, p)
	b.enterWaitlists(place)
	if p.Aside && !passed && !fresh {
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
	return Reply{Refusal: r, Session: info, Place: &shown}
}

// decidingRefusal plans the items behind the one at which planning stopped for lack of seats. A
// final refusal among them is reported now and not when the first seats come, and its plan is the
// last one returned. One that seats do not lift, such as a cap, makes the place yield.
func (b *Book) decidingRefusal(req *request, plans []plan, first *Refusal) ([]plan, *Refusal) {
	decides, all := first, plans
	if !queueHelps(first) {
		return plans, first
	}
	for _, it := range req.Items[len(plans):] {
		p := b.planItem(req, it, all)
		b.forbidTogether(req.who, all, &p)
		all = append(all, p)
		r := p.refusal
		if r == nil {
			continue
		}
		if r.Final {
			return all, r
		}
		if !queueHelps(r) {
			decides = r
		}
		last := &all[len(all)-1]
		last.seats, last.draw, last.booked = 0, drawPlan{}, BookedLease{}
	}
	return plans, decides
}

// everServable reports whether a request could have all its items if every seat came back. One that
// could not waits for another policy or licence, and must not block free seats meanwhile.
func (b *Book) everServable(req *request) bool {
	least := map[string]int{} // what the items take of each feature, whichever pools serve them
	for _, it := range req.Items {
		if req.row != nil && b.heldBy(req.row, it) != 0 {
			continue
		}
		of, tokens, ways := "", 0, 0
		for _, i := range b.poolsThatServe(req.Tenant, it, req.books != nil) {
			cost, ok := b.price(i, req.who, it.Count)
			if !ok {
				continue
			}
			if paidIn := b.pools.At(i).Draw.Of; ways == 0 {
				of, tokens = paidIn, cost
			} else if tokens = min(tokens, cost); of != paidIn {
				tokens = 0
			}
			ways++
		}
		if ways == 0 {
			return false
		}
		least[it.Feature] += it.Count
		least[of] += tokens
	}
	for name, n := range least {
		if name != "" && n > b.mostFor(req.who, b.serving(featureKey{req.Tenant, name})...) {
			return false
		}
	}
	return true
}

// price is the least number of tokens that n seats of a pool cost; a suite counts as none, because
// it is paid once for all components. ok is false if the principal could not have n even with every
// seat returned.
func (b *Book) price(pool uint32, who matched, n int) (tokens int, ok bool) {
	p := b.pools.At(pool)
	if n > min(b.largestCheckout(pool), b.mostFor(who, pool)) {
		return 0, false
	}
	if p.Draw.Of == "" {
		return 0, true
	}
	cost := p.Draw.cost(n)
	ok = slices.ContainsFunc(b.payers(p), func(i uint32) bool { return cost <= b.mostFor(who, i) })
	if p.Draw.Suite {
		cost = 0
	}
	return cost, ok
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
func (b *Book) queueFull(session uint32, pools []uint32) *Refusal {
	if len(b.queue.of[session]) >= MaxPlacesPerSession {
		return refuse(Overloaded, "a session waits in at most %d places; open another", MaxPlacesPerSession)
	}
	if b.queue.n >= MaxPlaces {
		return refuse(Overloaded, "the queue has %d places, the most it takes; try again later", MaxPlaces)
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
	b.events = append(b.events, b.placeEvent(Dequeued, slot, reason))
	b.leaveWaitlists(slot, true)
	b.queue.due.Remove(slot)
	of := slices.DeleteFunc(b.queue.of[p.Session], func(x uint32) bool { return x == slot })
	if b.queue.of[p.Session] = of; len(of) == 0 {
		delete(b.queue.of, p.Session)
	}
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
	e := b.placeEvent(Denied, slot, reason)
	b.endPlace(slot, reason)
	b.events = append(b.events, e)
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
	session := b.placeAt(slot).Session
	b.denyPlace(slot, NoSeats)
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
		if *p != nil && (after == Turn{} || comparePlaces(&last, *p) < 0) && (tenant == "" || b.owner((*p).Session).tenant() == tenant) &&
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
func (b *Book) QueueCounts() int { return b.queue.n }
