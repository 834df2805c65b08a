package lease

import (
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// A booking keeps seats for a job from now until a fixed time: a scheduler makes it when
// it decides to start the job, and the job's checkout, which names it, turns the seats
// into leases. So a seat that was free when the scheduler looked is there when the job
// starts. Seats of the booking that are not leased count as taken for everybody else.
// When a lease of the job ends before the booking does, its seats are the booking's
// again; when the booking ends, what is leased stays leased and the rest is free.

// Limits of bookings, each with its reason.
const (
	// MaxBookings is how many there are in all: some for every job of a large cluster.
	MaxBookings = 10_000
	// MinBooking and MaxBooking bound how long seats are kept: below a second a change of
	// leader alone would use it up; what is kept for longer than a week is a reservation.
	MinBooking = time.Second
	MaxBooking = 7 * 24 * time.Hour
)

// BookingUnknown is the reason when a booking is named that is not there (any more).
const BookingUnknown Reason = "booking_unknown"

// MakeBooking books seats of every item or of none. The same booking again is answered
// again; it is not made longer. Seats that the policy would not let the job have now, by what
// Only says of it, are refused as they would be to the job.
type MakeBooking struct {
	// ID is the scheduler's name for it, one in its tenant.
	Tenant, ID string
	Items      []Item
	For        time.Duration
	// Only says who may use it: User, Host and Project, where not empty, must agree.
	Only Principal
	By   string // who asked, for the audit trail
}

// CancelBooking ends a booking before its time, or its wait.
type CancelBooking struct {
	Tenant, ID string
	By         string
}

// ExpireBooking ends a booking whose time is over. The leader proposes it; the Book
// judges it again.
type ExpireBooking struct {
	Slot   uint32
	Number uint64
}

func (MakeBooking) isCommand()   {}
func (CancelBooking) isCommand() {}
func (ExpireBooking) isCommand() {}

// BookingRecord is one live booking.
type BookingRecord struct {
	// Number counts bookings ever made, from 1; zero: the slot is free.
	Number     uint64
	Tenant, ID string
	Only       Principal
	By         string
	Made       Time
	MadeDate   Calendar
	Until      Time
	Lines      []BookedLine
}

// BookedLine is one item of a booking: Item.Count seats of a pool, of which the job's
// leases use some.
type BookedLine struct {
	Item Item
	Pool uint32
	Used int
	// Payer is the pool whose seats are kept too, because the item costs tokens; 0:
	// it costs none.
	Payer uint32
}

// BookedLease says which seats of a lease are those of a booking.
type BookedLease struct {
	Booking     uint32 // slot
	Number      uint64 // zero: none; of another booking than stands there: it is over
	Line, Seats uint32
}

// Booking is a booking as it is shown.
type Booking struct {
	Tenant, ID string
	Lines      []BookedItem
	Only       Principal
	By         string
	Since      Calendar
	// Remaining is the time to its end.
	Remaining time.Duration
}

// BookedItem is one item of a booking as it is shown.
type BookedItem struct {
	// Item's Version is that of the pool.
	Item
	Used int // seats leased by the job now
}

// bookingState is what is derived of the bookings.
type bookingState struct {
	slots table.Numbers
	byID  map[featureKey]uint32 // tenant and id
	due   table.Due[Time]
	kept  map[uint32]int // by pool: seats booked and not leased
}

func newBookingState() bookingState {
	return bookingState{byID: map[featureKey]uint32{}, kept: map[uint32]int{}}
}

func (t *tables) bookingAt(slot uint32) *BookingRecord {
	if x := t.bookings.At(slot); x != nil && *x != nil {
		return *x
	}
	return nil
}

func (b *Book) bookingDue(slot uint32) Time { return b.bookingAt(slot).Until }

func (b *Book) makeBooking(c MakeBooking) Reply {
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
	if r := b.bookingsFull(); r != nil {
		return Reply{Refusal: r}
	}
	// It finds its seats as a checkout by somebody new would.
	req := b.newRequest(&Checkout{Tenant: c.Tenant, Session: SessionRef{ID: SessionID{1}}, Principal: c.Only, Items: c.Items}, 0)
	lines, refusal := b.planBookingReclaiming(&req)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	x := b.showBooking(b.addBooking(&c, lines))
	return Reply{Booking: &x}
}

func (c MakeBooking) key() featureKey { return featureKey{c.Tenant, c.ID} }

// liveBooking finds a booking; 0: none. It ends one that is over, which must not block its successor.
func (b *Book) liveBooking(k featureKey) uint32 {
	slot := b.booking.byID[k]
	if slot != 0 && b.bookingAt(slot).Until <= b.Now() {
		b.endBooking(slot)
		return 0
	}
	return slot
}

// bookingsFull refuses one booking too many. Those that wait count, so that each can be served.
func (b *Book) bookingsFull() *Refusal {
	if len(b.booking.byID)+len(b.queue.ofBooking) < MaxBookings {
		return nil
	}
	return refuse(Overloaded, "the cluster holds %d bookings, the most it takes; cancel some", MaxBookings)
}

func otherBooking(id string) *Refusal {
	return refuse(Invalid, "booking %s exists already with other seats; cancel it first, or choose another name", id)
}

func unknownBooking(id string) *Refusal {
	return refuse(BookingUnknown, "no booking %q; it was cancelled, or its time is over", id)
}

// addBooking keeps the seats that were planned.
func (b *Book) addBooking(c *MakeBooking, lines []BookedLine) (slot uint32) {
	slot = b.booking.slots.Take()
	b.Bookings++
	*b.bookings.Edit(b.gen, slot) = &BookingRecord{
		Number: b.Bookings, Tenant: c.Tenant, ID: c.ID, Only: c.Only, By: c.By,
		Made: b.Now(), MadeDate: b.Calendar(), Until: b.Now().Add(c.For), Lines: lines,
	}
	b.indexBooking(slot)
	return slot
}

func checkBooking(c *MakeBooking) *Refusal {
	for _, n := range []struct {
		what, s string
		empty   bool
	}{{"tenant", c.Tenant, false}, {"booking id", c.ID, false}, {"user", c.Only.User, true}, {"host", c.Only.Host, true},
		{"project", c.Only.Project, true}, {"name of who asked", c.By, true}} {
		if r := checkName(n.what, n.s, n.empty); r != nil {
			return r
		}
	}
	switch {
	case len(c.Items) == 0:
		return refuse(Invalid, "no feature is named; say which one to book")
	case len(c.Items) > MaxItems:
		return refuse(Invalid, "%d features in one booking; at most %d are possible", len(c.Items), MaxItems)
	case c.For < MinBooking || c.For > MaxBooking:
		return refuse(Invalid, "a booking lasts %v to %v, not %v", MinBooking, MaxBooking, c.For)
	case c.Only != Principal{User: c.Only.User, Host: c.Only.Host, Project: c.Only.Project}:
		return refuse(Invalid, "a booking can be kept to a user, a host or a project")
	}
	for _, it := range c.Items {
		if r := checkItem(it); r != nil {
			return r
		}
	}
	return nil
}

// seatsKeptBy is how many seats of a pool an item of a booking keeps.
func (b *Book) seatsKeptBy(l *BookedLine, pool uint32) (n int) {
	left := l.Item.Count - l.Used
	if l.Pool == pool {
		n += left
	}
	if l.Payer == pool && left > 0 {
		n += b.pools.At(l.Pool).Draw.cost(left)
	}
	return n
}

// countBookedItem adds the seats that an item of a booking keeps (sign 1) or subtracts them (-1).
func (b *Book) countBookedItem(l *BookedLine, sign int) {
	b.addBooked(l.Pool, sign*b.seatsKeptBy(l, l.Pool))
	if l.Payer != 0 {
		b.addBooked(l.Payer, sign*b.seatsKeptBy(l, l.Payer))
	}
}

// bookedPayer is the pool that keeps the tokens for what a checkout takes of a booking, and
// how many; 0: the checkout takes nothing of one, or that costs no tokens.
func (b *Book) bookedPayer(x BookedLease) (pool uint32, tokens int) {
	if x.Seats == 0 {
		return 0, 0
	}
	l := &b.bookingAt(x.Booking).Lines[x.Line]
	if l.Payer == 0 || !b.state[l.Payer].valid { // what was kept is gone with its licence
		return 0, 0
	}
	after := *l
	after.Used += int(x.Seats)
	return l.Payer, b.seatsKeptBy(l, l.Payer) - b.seatsKeptBy(&after, l.Payer)
}

func (b *Book) sameBooking(slot uint32, c *MakeBooking) bool {
	x := b.bookingAt(slot)
	return x.Only == c.Only && slices.Equal(x.items(), c.Items)
}

// items is what was asked for.
func (r *BookingRecord) items() (items []Item) {
	for _, l := range r.Lines {
		items = append(items, l.Item)
	}
	return items
}

// indexBooking makes a booking findable and its seats kept.
func (b *Book) indexBooking(slot uint32) {
	x := b.bookingAt(slot)
	b.booking.byID[featureKey{x.Tenant, x.ID}] = slot
	b.booking.due.Push(slot, x.Until)
	for k := range x.Lines {
		b.countBookedItem(&x.Lines[k], 1)
	}
}

func (b *Book) addBooked(pool uint32, n int) {
	if b.booking.kept[pool] += n; b.booking.kept[pool] == 0 {
		delete(b.booking.kept, pool)
	}
}

func (b *Book) cancelBooking(c CancelBooking) Reply {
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
	b.endBooking(slot)
	return Reply{Booking: &x}
}

func (b *Book) expireBooking(c ExpireBooking) Reply {
	x := b.bookingAt(c.Slot)
	switch {
	case x == nil || x.Number != c.Number:
		return Reply{Refusal: refuse(Fenced, "booking number %d is gone", c.Number)}
	case x.Until > b.Now():
		return Reply{Refusal: refuse(Fenced, "booking %s is not over", x.ID)}
	}
	b.endBooking(c.Slot)
	return Reply{}
}

// endBooking lets go of the seats that are not leased.
func (b *Book) endBooking(slot uint32) {
	x := b.bookingAt(slot)
	delete(b.booking.byID, featureKey{x.Tenant, x.ID})
	b.booking.due.Remove(slot)
	for k := range x.Lines {
		l := &x.Lines[k]
		b.countBookedItem(l, -1)
		b.markForService(l.Pool)
		b.markForService(l.Payer)
		b.markOtherVersions(l.Pool)
		b.markOtherVersions(l.Payer)
		if len(b.queue.ofBooking) > 0 { // for these its seats counted under caps
			b.markAfterReturn(l.Pool)
			b.markAfterReturn(l.Payer)
		}
	}
	*b.bookings.Edit(b.gen, slot) = nil
	b.booking.slots.Put(slot)
}

// endNextBooking ends the booking that is over longest, if any.
func (b *Book) endNextBooking() (pools []uint32) {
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

// booked is how many seats of a pool are booked and not leased.
func (b *Book) booked(pool uint32) int {
	return b.booking.kept[pool]
}

func (b *Book) showBooking(slot uint32) Booking {
	r := b.bookingAt(slot)
	x := Booking{Tenant: r.Tenant, ID: r.ID, Only: r.Only, By: r.By, Since: r.MadeDate, Remaining: max(0, r.Until.Sub(b.Now()))}
	for _, l := range r.Lines {
		it := l.Item
		it.Version = b.pools.At(l.Pool).Version
		x.Lines = append(x.Lines, BookedItem{it, l.Used})
	}
	return x
}

// ListBookings lists the live bookings of a tenant ("" = all), oldest first, at most
// limit.
func (b *Book) ListBookings(tenant string, limit int) []Booking {
	list, _ := b.BookingsAfter(tenant, 0, limit)
	return list
}

// BookingsAfter lists as ListBookings does, but only those with higher numbers; last is the highest
// number listed, 0 if there are no others.
func (b *Book) BookingsAfter(tenant string, number uint64, limit int) (out []Booking, last uint64) {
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

// BookingCounts says how many bookings there are.
func (b *Book) BookingCounts() int { return len(b.booking.byID) }
