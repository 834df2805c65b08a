package lease

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// A booking holds seats for a job until a fixed time. A scheduler creates a booking when it decides to start the job.
// The job then names the booking in its checkout and gets leases on the booked seats. Seats that the scheduler saw as
// free are therefore still available when the job starts. Nobody else can use the booked seats in the meantime.
//
// If one of the job's leases ends before the booking does, its seats return to the booking. When the booking
// ends, the job keeps its leases and the unused seats become free.

// Limits of bookings.
const (
	// MaxBookings is the quota of bookings for one tenant. It is enough for all jobs of a large compute farm.
	MaxBookings = 10_000
	// maxClusterBookings bounds the memory that the bookings of all tenants use.
	maxClusterBookings = 1_000_000
	// MinBooking and MaxBooking bound the duration of a booking. A booking of less than a second could expire
	// during a leader election. To hold seats for more than a week, use a reservation.
	MinBooking = time.Second
	MaxBooking = 7 * 24 * time.Hour
)

// BookingUnknown is the reason for refusing a request that refers to a booking that does not exist or has
// ended.
const BookingUnknown Reason = "booking_unknown"

// MakeBooking books seats for all of its items or for none. Repeating the command returns the existing booking without
// extending it. The policy is checked for the identity that the Job and Only fields give, as if that identity were
// checking out the seats.
type MakeBooking struct {
	// ID is the scheduler's name for the booking, and must be unique within the tenant.
	Tenant, ID string
	Items      []Item
	For        time.Duration
	// Only restricts who may use the booking. If Only sets a user, host or project, a checkout must have the same
	// value.
	Only Principal
	// Job is recorded by the first request for the booking, and ignored when the request is repeated.
	Job Job
	By  string // who asked, for the audit trail
}

// CancelBooking ends a booking early, or removes a waiting booking from the queue.
type CancelBooking struct {
	Tenant, ID string
	By         string
}

// ExpireBooking ends a booking that has expired. The leader proposes it, and the ledger checks the expiry again
// when the command is applied.
type ExpireBooking struct {
	Slot   uint32
	Number uint64
}

func (MakeBooking) isCommand()   {}
func (CancelBooking) isCommand() {}
func (ExpireBooking) isCommand() {}

// BookingRecord is one live booking.
type BookingRecord struct {
	// Number is a serial number that counts all bookings ever made, starting at 1. Number is zero in an unused table
	// row.
	Number     uint64
	Tenant, ID string
	Only       Principal
	Job        Job
	By         string
	Made       Time
	// LastUsed is when the job last returned all of its seats to the booking, or 0.
	LastUsed Time
	MadeDate Date
	Until    Time
	Lines    []BookedLine
}

// BookedLine holds the booked seats of one feature. Item.Count is the number of seats booked in the pool, and Used is
// how many of them the job has checked out.
type BookedLine struct {
	Item Item
	Pool uint32
	Used int
	// Payer is the pool that holds the booked license tokens for this feature, or 0 if the feature costs no tokens.
	Payer uint32
}

func (l *BookedLine) digest(booking uint64) uint64 {
	where := Ref{ID(booking), Token(l.Pool)<<32 | Token(l.Payer)}.mix()
	return Ref{ID(where), Token(l.Item.Count)<<32 | Token(l.Used)}.mix()
}

// BookedLease records which seats of a lease come from a booking. If the job booked license tokens instead of seats,
// the Seats field counts tokens. Leases that share seats use the same entry of the booking, and only the largest of
// them is counted.
type BookedLease struct {
	Booking     uint32 // the booking's slot
	Number      uint64 // the booking's serial number, or 0; no longer matches the slot once the booking has ended
	Line, Seats uint32
}

// Booking describes a booking in responses and listings.
type Booking struct {
	Tenant, ID string
	Lines      []BookedItem
	Only       Principal
	Job        Job
	By         string
	Since      Date
	// Remaining is the time until the booking expires.
	Remaining time.Duration
}

// BookedItem describes one item of a Booking.
type BookedItem struct {
	// Item.Version is the version of the pool, not the requested version.
	Item
	Used int // seats that the job has currently checked out
}

// bookingState holds the data that is derived from the bookings.
type bookingState struct {
	slots table.Numbers
	byID  map[featureKey]uint32 // by tenant and booking ID
	due   table.Due[Time]
	kept  map[uint32]int // by pool: booked seats that are not checked out
	// ofTenant holds the slots of each tenant's bookings.
	ofTenant slotsByTenant
	// digest is the sum of the hashes of all entries in all bookings.
	digest uint64
}

func newBookingState() bookingState {
	return bookingState{byID: map[featureKey]uint32{}, kept: map[uint32]int{}, ofTenant: slotsByTenant{}}
}

func (t *tables) bookingAt(slot uint32) *BookingRecord {
	if x := t.bookings.At(slot); x != nil && *x != nil {
		return *x
	}
	return nil
}

func (b *Ledger) bookingDue(slot uint32) Time { return b.bookingAt(slot).Until }

func (b *Ledger) makeBooking(c MakeBooking) Reply {
	if c.Tenant == "" {
		c.Tenant = DefaultTenant
	}
	if r := checkBooking(&c); r != nil {
		return Reply{Refusal: r}
	}
	if slot := b.liveBooking(c.key()); slot != 0 {
		if !b.sameBooking(slot, &c) {
			return Reply{Refusal: otherBooking(c.ID)}
		}
		x := b.showBooking(slot)
		return Reply{Booking: &x, Replayed: true}
	}
	if place := b.queue.ofBooking[c.key()]; place != 0 {
		return b.bookOrWait(&HoldBooking{MakeBooking: c}, place)
	}
	if r := b.bookingsFull(c.Tenant); r != nil {
		return Reply{Refusal: r}
	}
	req := b.newBookingRequest(&c)
	lines, refusal := b.planBookingReclaiming(&req)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	x := b.showBooking(b.addBooking(&c, lines))
	return Reply{Booking: &x}
}

// newBookingRequest returns a request that chooses the booking's seats as for a checkout from a new session.
func (b *Ledger) newBookingRequest(c *MakeBooking) request {
	req := b.newRequest(&Checkout{Tenant: c.Tenant, Session: SessionRef{ID: SessionID{1}}, Principal: c.booker(), Items: c.Items}, 0)
	if !b.legacy() {
		req.books = c
	}
	return req
}

func (c MakeBooking) key() featureKey { return featureKey{c.Tenant, c.ID} }

// liveBooking returns the slot of a booking, or 0. If the booking has expired, liveBooking ends it, so that its
// ID can be used again.
func (b *Ledger) liveBooking(k featureKey) uint32 {
	slot := b.booking.byID[k]
	if slot != 0 && b.bookingAt(slot).Until <= b.Now() {
		b.endBooking(slot)
		return 0
	}
	return slot
}

// bookingsFull refuses a booking that would exceed the tenant's quota or the cluster's limit. Waiting bookings
// count too, so that they can always be created once their seats are free.
func (b *Ledger) bookingsFull(tenant string) *Refusal {
	all, limit := len(b.booking.byID)+len(b.queue.ofBooking), maxClusterBookings
	if b.legacy() {
		limit = MaxBookings
	}
	switch {
	case all >= limit:
		return refuse(Overloaded, "the cluster has reached its limit of %d bookings; cancel some", limit)
	case len(b.booking.ofTenant[tenant])+len(b.queue.bookingsOfTenant[tenant]) >= MaxBookings:
		return refuse(Overloaded, "tenant %s has reached its quota of %d bookings; cancel some", tenant, MaxBookings)
	}
	return nil
}

func otherBooking(id string) *Refusal {
	return refuse(Invalid, "booking %s already exists with different seats or for a different user; cancel it first, or choose another ID", id)
}

func unknownBooking(id string) *Refusal {
	return refuse(BookingUnknown, "booking %q does not exist; it may have expired or been cancelled", id)
}

func (b *Ledger) addBooking(c *MakeBooking, lines []BookedLine) (slot uint32) {
	slot = b.booking.slots.Take()
	b.Bookings++
	*b.bookings.Edit(b.gen, slot) = &BookingRecord{
		Number: b.Bookings, Tenant: c.Tenant, ID: c.ID, Only: c.Only, Job: c.Job, By: c.By,
		Made: b.Now(), MadeDate: b.Calendar(), Until: b.Now().Add(c.For), Lines: lines,
	}
	b.indexBooking(slot)
	if b.queue.n > 0 {
		who, own := b.match(c.Tenant, c.booker()), func(x *QueueRecord) bool { return x.Books == c.ID }
		for _, l := range lines {
			b.reviewCaps(l.Pool, who, own)
			b.reviewCaps(l.Payer, who, own)
		}
	}
	return slot
}

func checkBooking(c *MakeBooking) *Refusal {
	for _, n := range []struct {
		what, s string
		empty   bool
	}{{"tenant", c.Tenant, false}, {"booking ID", c.ID, false}, {"user", c.Only.User, true}, {"host", c.Only.Host, true},
		{"project", c.Only.Project, true}, {"requester name", c.By, true}} {
		if r := checkName(n.what, n.s, n.empty); r != nil {
			return r
		}
	}
	switch {
	case len(c.Items) == 0:
		return refuse(Invalid, "the request has no feature; specify at least one feature to book")
	case len(c.Items) > MaxItems:
		return refuse(Invalid, "the booking has %d features, but the limit is %d", len(c.Items), MaxItems)
	case c.For < MinBooking || c.For > MaxBooking:
		return refuse(Invalid, "a booking must last between %v and %v, not %v", MinBooking, MaxBooking, c.For)
	case c.Only != Principal{User: c.Only.User, Host: c.Only.Host, Project: c.Only.Project}:
		return refuse(Invalid, "a booking can be restricted only by user, host or project")
	}
	for _, it := range c.Items {
		if r := checkItem(it); r != nil {
			return r
		}
	}
	return c.Job.check(c.Only)
}

// seatsKeptBy returns how many seats of a pool are booked by one entry of a booking but not yet checked out.
func (b *Ledger) seatsKeptBy(l *BookedLine, pool uint32) (n int) {
	left := l.Item.Count - l.Used
	if l.Pool == pool {
		n += left
	}
	if l.Payer == pool && left > 0 {
		n += b.pools.At(l.Pool).Draw.cost(left)
	}
	return n
}

func (b *Ledger) sameBooking(slot uint32, c *MakeBooking) bool {
	x := b.bookingAt(slot)
	return x.Only == c.Only && slices.Equal(x.items(), c.Items)
}

func (r *BookingRecord) items() (items []Item) {
	for _, l := range r.Lines {
		items = append(items, l.Item)
	}
	return items
}

// indexBooking adds a booking to the indexes and counts its seats as booked.
func (b *Ledger) indexBooking(slot uint32) {
	x := b.bookingAt(slot)
	b.booking.byID[featureKey{x.Tenant, x.ID}] = slot
	b.booking.due.Push(slot, x.Until)
	b.booking.ofTenant.add(x.Tenant, slot)
	for k := range x.Lines {
		b.postBookedLine(x, &x.Lines[k], 1)
	}
}

func (b *Ledger) cancelBooking(c CancelBooking) Reply {
	if c.Tenant == "" {
		c.Tenant = DefaultTenant
	}
	if place := b.queue.ofBooking[featureKey{c.Tenant, c.ID}]; place != 0 {
		return b.cancelWaitingBooking(place)
	}
	slot := b.booking.byID[featureKey{c.Tenant, c.ID}]
	if slot == 0 {
		return Reply{Refusal: unknownBooking(c.ID)}
	}
	x := b.showBooking(slot)
	b.endJobLeases(b.bookingAt(slot).Number)
	b.endBooking(slot)
	return Reply{Booking: &x}
}

func (b *Ledger) expireBooking(c ExpireBooking) Reply {
	x := b.bookingAt(c.Slot)
	switch {
	case x == nil || x.Number != c.Number:
		return Reply{Refusal: refuse(Fenced, "booking number %d no longer exists", c.Number)}
	case x.Until > b.Now():
		return Reply{Refusal: refuse(Fenced, "booking %s has not expired yet", x.ID)}
	}
	b.endBooking(c.Slot)
	return Reply{}
}

// endBooking removes a booking and frees the seats that its job has not checked out.
func (b *Ledger) endBooking(slot uint32) {
	x := b.bookingAt(slot)
	delete(b.booking.byID, featureKey{x.Tenant, x.ID})
	b.booking.due.Remove(slot)
	b.booking.ofTenant.remove(x.Tenant, slot)
	b.freeBookedSeats(x)
	*b.bookings.Edit(b.gen, slot) = nil
	b.booking.slots.Put(slot)
}

// freeBookedSeats stops counting a booking's unused seats, and marks the queues that they may serve.
func (b *Ledger) freeBookedSeats(x *BookingRecord) {
	for k := range x.Lines {
		l := &x.Lines[k]
		b.postBookedLine(x, l, -1)
		b.markForService(l.Pool)
		b.markForService(l.Payer)
		b.markOtherVersions(l.Pool)
		b.markOtherVersions(l.Payer)
		if !b.legacy() || len(b.queue.ofBooking) > 0 { // the booked seats counted toward caps
			b.markAfterReturn(l.Pool)
			b.markAfterReturn(l.Payer)
		}
		if l.Used > 0 && len(b.compiled.lingering) > 0 && !b.legacy() { // users outside the job can now reuse the job's lingering seats
			b.markForReviewOf(l.Pool)
		}
	}
}

// endNextBooking ends the booking that expired first, if any has expired, and returns its pools.
func (b *Ledger) endNextBooking() (pools []uint32) {
	slot, ok := b.booking.due.Top(b.Now(), b.bookingDue)
	if !ok {
		return nil
	}
	for _, l := range b.bookingAt(slot).Lines {
		pools = append(pools, l.Pool)
		if l.Payer != 0 {
			pools = append(pools, l.Payer)
		}
	}
	b.endBooking(slot)
	return pools
}

// booked returns how many seats of a pool are booked but not checked out.
func (b *Ledger) booked(pool uint32) int {
	return b.booking.kept[pool]
}

func (b *Ledger) showBooking(slot uint32) Booking {
	r := b.bookingAt(slot)
	x := Booking{Tenant: r.Tenant, ID: r.ID, Only: r.Only, Job: r.Job, By: r.By, Since: r.MadeDate, Remaining: max(0, r.Until.Sub(b.Now()))}
	for _, l := range r.Lines {
		it := l.Item
		it.Version = b.pools.At(l.Pool).Version
		x.Lines = append(x.Lines, BookedItem{it, l.Used})
	}
	return x
}

// ListBookings returns up to limit live bookings of a tenant, oldest first. An empty tenant means all tenants.
func (b *Ledger) ListBookings(tenant string, limit int) []Booking {
	list, _ := b.BookingsAfter(tenant, 0, limit)
	return list
}

// BookingsAfter is like ListBookings, but returns only bookings whose number is greater than the given one. The second
// result is the number to pass for the next page, or 0 on the last page.
func (b *Ledger) BookingsAfter(tenant string, number uint64, limit int) (out []Booking, last uint64) {
	var slots []uint32
	b.bookings.All(func(i uint32, r **BookingRecord) bool {
		if *r != nil && (*r).Number > number && (tenant == "" || (*r).Tenant == tenant) {
			slots = append(slots, i)
		}
		return true
	})
	slices.SortFunc(slots, func(x, y uint32) int { return int(b.bookingAt(x).Number) - int(b.bookingAt(y).Number) })
	few := slots[:min(len(slots), max(0, limit))]
	for _, slot := range few {
		out = append(out, b.showBooking(slot))
	}
	if len(few) > 0 && len(few) < len(slots) {
		last = b.bookingAt(few[len(few)-1]).Number
	}
	return out, last
}

// BookingsDigest returns a hash that changes whenever a booking begins, ends, is used or moves to another pool.
func (b *Ledger) BookingsDigest() uint64 { return b.booking.digest }

// bookingsOf returns the slots of a tenant's bookings, oldest first.
func (b *Ledger) bookingsOf(tenant string) []uint32 {
	return slices.SortedFunc(maps.Keys(b.booking.ofTenant[tenant]), func(x, y uint32) int {
		return cmp.Compare(b.bookingAt(x).Number, b.bookingAt(y).Number)
	})
}

// BookingCounts returns the number of bookings.
func (b *Ledger) BookingCounts() int { return len(b.booking.byID) }
