package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"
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
	// Number is a serial number that counts all bookings ever made, starting at 1. Number is zero in an unused slot.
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
	// Holder is the client that the usage history charges, and Wait is how long the request was willing to wait.
	Holder Principal
	Wait   time.Duration
}

// BookedLine holds the booked seats of one feature. Item.Count is the number of seats booked in the pool, and Used is
// how many of them the job has checked out.
type BookedLine struct {
	Item Item
	Pool uint32
	Used int
	// Payer is the pool that holds the booked license tokens for this feature, or 0 if the feature costs no tokens.
	Payer uint32
	// Initial is the number of seats before the booking shrank. It is 0 if the booking was made before log version 6.
	Initial int
	// Requeued is how many seats the booking has given up until its job gets them back. Item.Count leaves them out, and can be 0.
	Requeued int
}

// wanted returns the item with the seats that the job may have, including requeued ones.
func (l *BookedLine) wanted() Item {
	it := l.Item
	it.Count += l.Requeued
	return it
}

func (l *BookedLine) pool() poolSlot  { return poolSlot(l.Pool) }
func (l *BookedLine) payer() poolSlot { return poolSlot(l.Payer) }

// moveTo sets the pools that hold the booked seats and their license tokens.
func (l *BookedLine) moveTo(pool, payer poolSlot) {
	l.Pool = uint32(pool)
	l.Payer = uint32(payer)
}

func (l *BookedLine) digest(booking uint64) uint64 {
	where := Ref{ID(booking), Token(l.pool())<<32 | Token(l.payer())}.mix()
	return Ref{ID(where), Token(l.Item.Count)<<32 | Token(l.Used)}.mix()
}

// BookedLease records which seats of a lease come from a booking. If the job booked license tokens instead of seats,
// the Seats field counts tokens. Leases that share seats use the same entry of the booking, and only the largest of
// them is counted.
type BookedLease struct {
	Booking     uint32 // the booking's slot
	Number      uint64 // the booking's serial number, or 0; no longer matches the slot once the booking has ended
	Line, Seats uint32
	// Ended is set for the usage history when the booking ends. InTokens then says whether Seats counts license tokens.
	Ended    Date
	InTokens bool
}

func (x BookedLease) booking() bookingSlot { return bookingSlot(x.Booking) }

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
	Used             int // seats that the job has currently checked out
	Requeued         int // seats that the booking has given up until the job gets them back
	RequestedVersion string
	Variant          string // the variant of the pool
}

func (t *tables) bookingAt(slot bookingSlot) *BookingRecord {
	if x := t.bookings.At(slot); x != nil && *x != nil {
		return *x
	}
	return nil
}

func (ld *Ledger) bookingDue(slot bookingSlot) Time { return ld.bookingAt(slot).Until }

func (ld *Ledger) makeBooking(c MakeBooking) Reply {
	if c.Tenant == "" {
		c.Tenant = DefaultTenant
	}
	if r := ld.checkBooking(&c); r != nil {
		return Reply{Refusal: r}
	}
	if slot := ld.liveBooking(c.key()); slot != 0 {
		if !ld.sameBooking(slot, &c) {
			return Reply{Refusal: otherBooking(c.ID)}
		}
		x := ld.showBooking(slot)
		return Reply{Booking: &x, Replayed: true}
	}
	if entry := ld.queue.waitingBooking(c.key()); entry != 0 {
		return ld.bookOrWait(&HoldBooking{MakeBooking: c}, entry)
	}
	if r := ld.bookingsFull(c.Tenant); r != nil {
		return Reply{Refusal: r}
	}
	req := ld.newBookingRequest(&c)
	lines, refusal := ld.planBookingReclaiming(&req)
	if refusal != nil {
		if refusal.Reason != Overloaded && ld.applies(bookingsAreRecorded) {
			ld.recordDenial(&req, c.Items[min(len(lines), len(c.Items)-1)], refusal)
		}
		return Reply{Refusal: refusal}
	}
	x := ld.showBooking(ld.addBooking(&c, lines, 0))
	return Reply{Booking: &x}
}

// newBookingRequest returns a request that chooses the booking's seats as for a checkout from a new session.
func (ld *Ledger) newBookingRequest(c *MakeBooking) request {
	req := ld.newRequest(&Checkout{Tenant: c.Tenant, Session: SessionRef{ID: SessionID{1}}, Principal: c.booker(), Items: c.Items}, 0)
	if ld.applies(oneAdmissionPath) {
		req.books = c
	}
	return req
}

func (c MakeBooking) key() bookingKey { return bookingKey{c.Tenant, c.ID} }

// liveBooking returns the slot of a booking, or 0. If the booking has expired, liveBooking ends it, so that its
// ID can be used again.
func (ld *Ledger) liveBooking(k bookingKey) bookingSlot {
	slot := ld.booking.byID[k]
	if slot != 0 && ld.bookingAt(slot).Until <= ld.Now() {
		ld.endBooking(slot, ReleasedTimeout)
		return 0
	}
	return slot
}

// bookingsFull refuses a booking that would exceed the tenant's quota or the cluster's limit. Waiting bookings
// count too, so that they can always be created once their seats are free.
func (ld *Ledger) bookingsFull(tenant string) *Refusal {
	all := len(ld.booking.byID) + ld.queue.waitingBookings()
	limit := maxClusterBookings
	if !ld.applies(tenantsHaveOwnLimits) {
		limit = MaxBookings
	}
	switch {
	case all >= limit:
		return refuse(Overloaded, "the cluster has reached its limit of %d bookings; cancel some", limit)
	case len(ld.booking.ofTenant[tenant])+ld.queue.waitingBookingsOf(tenant) >= MaxBookings:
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

func (ld *Ledger) addBooking(c *MakeBooking, lines []BookedLine, wait time.Duration) (slot bookingSlot) {
	ld.Bookings++
	record := &BookingRecord{
		Number: ld.Bookings, Tenant: c.Tenant, ID: c.ID, Only: c.Only, Job: c.Job, By: c.By,
		Made: ld.Now(), MadeDate: ld.Calendar(), Until: ld.Now().Add(c.For), Lines: lines,
	}
	if ld.applies(bookingsAreRecorded) {
		record.startRecording(wait)
	}
	slot = ld.storeBooking(record)
	if !ld.queue.empty() {
		who := ld.match(c.Tenant, c.booker())
		own := recipient{booking: c.ID}
		for _, l := range lines {
			ld.markAfterTaking(l.pool())
			ld.markAfterTaking(l.payer())
			ld.reviewCaps(l.pool(), who, own)
			ld.reviewCaps(l.payer(), who, own)
		}
	}
	return slot
}

func (h *Header) checkBooking(c *MakeBooking) *Refusal {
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
	return h.checkJob(c.Job, c.Only)
}

// seatsKeptBy returns how many seats of a pool are booked by one entry of a booking but not yet checked out.
func (ld *Ledger) seatsKeptBy(l *BookedLine, pool poolSlot) (n int) {
	left := l.Item.Count - l.Used
	if l.pool() == pool {
		n += left
	}
	if l.payer() == pool && left > 0 {
		n += ld.pools.At(l.pool()).Draw.cost(left)
	}
	return n
}

func (ld *Ledger) sameBooking(slot bookingSlot, c *MakeBooking) bool {
	x := ld.bookingAt(slot)
	return ld.sameRestriction(x.Only, c.Only) && slices.Equal(x.items(), c.Items)
}

func (r *BookingRecord) items() (items []Item) {
	for _, l := range r.Lines {
		items = append(items, l.wanted())
	}
	return items
}

func (ld *Ledger) cancelBooking(c CancelBooking) Reply {
	if c.Tenant == "" {
		c.Tenant = DefaultTenant
	}
	if entry := ld.queue.waitingBooking(bookingKey{c.Tenant, c.ID}); entry != 0 {
		return ld.cancelWaitingBooking(entry)
	}
	slot := ld.booking.byID[bookingKey{c.Tenant, c.ID}]
	if slot == 0 {
		return Reply{Refusal: unknownBooking(c.ID)}
	}
	x := ld.showBooking(slot)
	ld.endJobLeases(ld.bookingAt(slot).Number)
	ld.endBooking(slot, ReleasedNormal)
	return Reply{Booking: &x}
}

func (ld *Ledger) expireBooking(c ExpireBooking) Reply {
	slot := bookingSlot(c.Slot)
	x := ld.bookingAt(slot)
	switch {
	case x == nil || x.Number != c.Number:
		return Reply{Refusal: refuse(Fenced, "booking number %d no longer exists", c.Number)}
	case x.Until > ld.Now():
		return Reply{Refusal: refuse(Fenced, "booking %s has not expired yet", x.ID)}
	}
	ld.endBooking(slot, ReleasedTimeout)
	return Reply{}
}

// endBooking removes a booking and frees the seats that its job has not checked out.
func (ld *Ledger) endBooking(slot bookingSlot, why Release) {
	x := ld.bookingAt(slot)
	ld.recordEnd(x, why)
	delete(ld.booking.byID, bookingKey{x.Tenant, x.ID})
	ld.booking.due.Remove(slot)
	ld.booking.ofTenant.remove(x.Tenant, slot)
	ld.freeBookedSeats(x)
	*ld.bookings.Edit(ld.gen, slot) = nil
	ld.booking.slots.Put(slot)
}

// freeBookedSeats stops counting a booking's unused seats, and marks the queues that they may serve.
func (ld *Ledger) freeBookedSeats(x *BookingRecord) {
	ld.reviewJob(bookingKey{x.Tenant, x.ID})
	for k := range x.Lines {
		l := &x.Lines[k]
		ld.postBookedLine(x, l, -1)
		ld.waitlists.markUnbooked(ld, *l)
	}
}

// endNextBooking ends the booking that expired first, if any has expired, and returns its pools.
func (ld *Ledger) endNextBooking() (pools []poolSlot) {
	slot, ok := ld.booking.due.Top(ld.Now(), ld.bookingDue)
	if !ok {
		return nil
	}
	for _, l := range ld.bookingAt(slot).Lines {
		pools = append(pools, l.pool())
		if l.payer() != 0 {
			pools = append(pools, l.payer())
		}
	}
	ld.endBooking(slot, ReleasedTimeout)
	return pools
}

func (ld *Ledger) showBooking(slot bookingSlot) Booking {
	r := ld.bookingAt(slot)
	x := Booking{Tenant: r.Tenant, ID: r.ID, Only: r.Only, Job: r.Job, By: r.By, Since: r.MadeDate, Remaining: max(0, r.Until.Sub(ld.Now()))}
	for _, l := range r.Lines {
		it := l.wanted()
		it.Version = ld.pools.At(l.pool()).Version
		x.Lines = append(x.Lines, BookedItem{it, l.Used, l.Requeued, l.Item.Version, ld.pools.At(l.pool()).Variant})
	}
	return x
}

// ListBookings returns up to limit live bookings of a tenant, oldest first. An empty tenant means all tenants.
func (ld *Ledger) ListBookings(tenant string, limit int) []Booking {
	list, _ := ld.BookingsAfter(tenant, 0, limit)
	return list
}

// BookingWithID returns a granted or waiting booking, or the zero Booking.
func (ld *Ledger) BookingWithID(tenant, id string) Booking {
	key := bookingKey{tenant, id}
	if entry := ld.queue.waitingBooking(key); entry != 0 {
		return ld.showWaitingBooking(entry)
	}
	if slot := ld.booking.byID[key]; slot != 0 {
		return ld.showBooking(slot)
	}
	return Booking{}
}

// BookingsAfter is like ListBookings, but returns only bookings whose number is greater than the given one. The second
// result is the number to pass for the next page, or 0 on the last page.
func (ld *Ledger) BookingsAfter(tenant string, number uint64, limit int) (out []Booking, last uint64) {
	return ld.BookingsOfFeature(tenant, "", "", number, limit)
}

// BookingsOfFeature is like BookingsAfter, but returns only the bookings that hold seats or license tokens of a feature. An
// empty vendor or feature matches all.
func (ld *Ledger) BookingsOfFeature(tenant, vendor, feature string, number uint64, limit int) (out []Booking, last uint64) {
	selected := func(pool poolSlot) bool {
		return pool != 0 && selects(vendor, ld.pools.At(pool).Vendor) && selects(feature, ld.pools.At(pool).Feature)
	}
	holds := func(l BookedLine) bool { return selected(l.pool()) || selected(l.payer()) }
	var slots []bookingSlot
	ld.bookings.All(func(i bookingSlot, r **BookingRecord) bool {
		if *r != nil && (*r).Number > number && selects(tenant, (*r).Tenant) && slices.ContainsFunc((*r).Lines, holds) {
			slots = append(slots, i)
		}
		return true
	})
	slices.SortFunc(slots, func(x, y bookingSlot) int {
		return int(ld.bookingAt(x).Number) - int(ld.bookingAt(y).Number)
	})
	few := slots[:min(len(slots), max(0, limit))]
	for _, slot := range few {
		out = append(out, ld.showBooking(slot))
	}
	if len(few) > 0 && len(few) < len(slots) {
		last = ld.bookingAt(few[len(few)-1]).Number
	}
	return out, last
}

// BookingsDigest returns a hash that changes whenever a booking begins, ends, is used or moves to another pool.
func (ld *Ledger) BookingsDigest() uint64 { return ld.booking.digest }

// bookingsOf returns the slots of a tenant's bookings, oldest first.
func (ld *Ledger) bookingsOf(tenant string) []bookingSlot {
	return slices.SortedFunc(maps.Keys(ld.booking.ofTenant[tenant]), func(x, y bookingSlot) int {
		return cmp.Compare(ld.bookingAt(x).Number, ld.bookingAt(y).Number)
	})
}

// shrinkBooking lowers the counts of a booking to those of the items, so that a job can return the seats that it no
// longer needs without losing the others. A count never grows, and never drops below the seats that are checked out.
func (ld *Ledger) shrinkBooking(slot bookingSlot, items []Item) *Refusal {
	record := *ld.bookingAt(slot)
	record.Lines = slices.Clone(record.Lines)
	var shrunk []int
	for _, it := range items {
		k, refusal := ld.lineOf(&record, it)
		if refusal != nil {
			return refusal
		}
		if slices.Contains(shrunk, k) {
			return listedTwice(it.Feature)
		}
		shrunk = append(shrunk, k)
		l := &record.Lines[k]
		l.Item.Count = max(l.Used, min(l.Item.Count, it.Count))
		l.Requeued = max(0, min(l.Requeued, it.Count-l.Item.Count))
	}
	ld.replaceBooking(slot, &record)
	return nil
}

// lineOf returns the index of the booking's line that an item refers to. If the booking lists the feature several times,
// the item must repeat the version and the accepted licenses of one line.
func (ld *Ledger) lineOf(r *BookingRecord, it Item) (int, *Refusal) {
	hasFeature := func(l BookedLine) bool { return l.Item.Feature == it.Feature }
	k := slices.IndexFunc(r.Lines, hasFeature)
	if k < 0 {
		return 0, refuse(Invalid, "booking %s has no seats of %s; a booking can shrink only in its own features", r.ID, it.Feature)
	}
	if !ld.applies(duplicateItemsHaveOneRule) || !slices.ContainsFunc(r.Lines[k+1:], hasFeature) {
		return k, nil
	}
	k = slices.IndexFunc(r.Lines, func(l BookedLine) bool {
		return hasFeature(l) && l.Item.Version == it.Version && l.Item.Accept == it.Accept
	})
	if k < 0 {
		return 0, refuse(Invalid, "booking %s lists %s several times; give the version, vendor and edition with which the seats were booked", r.ID, it.Feature)
	}
	return k, nil
}

// replaceBooking stores a booking whose counts or pools have changed.
func (ld *Ledger) replaceBooking(slot bookingSlot, record *BookingRecord) {
	ld.recordChanges(ld.bookingAt(slot), ld, record)
	ld.freeBookedSeats(ld.bookingAt(slot))
	*ld.bookings.Edit(ld.gen, slot) = record
	for k := range record.Lines {
		ld.postBookedLine(record, &record.Lines[k], 1)
	}
}

func (ld *Ledger) setBookingEnd(slot bookingSlot, until Time) {
	record := *ld.bookingAt(slot)
	record.Until = until
	*ld.bookings.Edit(ld.gen, slot) = &record
	ld.booking.due.Remove(slot)
	ld.booking.due.Push(slot, until)
}

// FreeFor returns the most seats of a feature that a booking for one of the given jobs would get now. Item.Count is
// ignored. A refusal means that the request is invalid, or that no license has the feature.
func (ld *Ledger) FreeFor(tenant string, it Item, jobs []Principal) (free int, refusal *Refusal) {
	it.Count = 1
	c := MakeBooking{Tenant: cmp.Or(tenant, DefaultTenant), ID: "free", Items: []Item{it}, For: MinBooking}
	for _, job := range jobs {
		c.Job.Identity = job
		c.Items[0].Count = 1
		if r := ld.checkBooking(&c); r != nil {
			return 0, r
		}
		req := ld.newBookingRequest(&c)
		refused := func(count int) bool {
			req.Items[0].Count = count
			_, refusal = ld.planBooking(&req)
			return refusal != nil
		}
		if !refused(free + 1) {
			free += 1 + sort.Search(MaxCount-free-1, func(more int) bool { return refused(free + 2 + more) })
		} else if refusal.Reason == NoFeature || refusal.Reason == Invalid {
			return 0, refusal
		}
	}
	return free, nil
}

const (
	// AlarmBookingUnused is the kind of the alarm about bookings whose seats stay unused.
	AlarmBookingUnused = "booking_unused"
	// UnusedBookingLimit is how long a booking may have no seat checked out before it raises an alarm. The limit leaves a
	// job enough time to pull an image or to stage its input.
	UnusedBookingLimit = 30 * time.Minute
	// namedBookings is how many bookings the alarm names.
	namedBookings = 3
)

func (r *BookingRecord) unused() bool {
	return !slices.ContainsFunc(r.Lines, func(l BookedLine) bool { return l.Used > 0 })
}

func (r *BookingRecord) holdsSeats() bool {
	return slices.ContainsFunc(r.Lines, func(l BookedLine) bool { return l.Item.Count > 0 })
}

// bookingAlarms returns one alarm for each tenant that has unused bookings. An empty tenant means all tenants.
func (ld *Ledger) bookingAlarms(tenant string) (list []Alarm) {
	for name, slots := range ld.booking.ofTenant {
		if tenant != "" && name != tenant {
			continue
		}
		var oldest []*BookingRecord
		count := 0
		for slot := range slots {
			if r := ld.bookingAt(slot); ld.Now().Sub(max(r.Made, r.LastUsed)) >= UnusedBookingLimit && r.unused() && r.holdsSeats() {
				at, _ := slices.BinarySearchFunc(oldest, r.Number, func(x *BookingRecord, n uint64) int { return cmp.Compare(x.Number, n) })
				count++
				oldest = slices.Insert(oldest, at, r)[:min(count, namedBookings)]
			}
		}
		if count > 0 {
			list = append(list, Alarm{Kind: AlarmBookingUnused, Tenant: name, Subject: name, Text: unusedBookingsText(name, oldest, count)})
		}
	}
	slices.SortFunc(list, func(x, y Alarm) int { return cmp.Compare(x.Subject, y.Subject) })
	return list
}

func unusedBookingsText(tenant string, oldest []*BookingRecord, count int) string {
	var names []string
	for _, r := range oldest {
		names = append(names, cmp.Or(r.Job.Label, r.ID))
	}
	text := strings.Join(names, ", ")
	if more := count - len(oldest); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	if tenant != DefaultTenant {
		text += " (tenant " + tenant + ")"
	}
	return fmt.Sprintf("seats have been booked but unused for more than %.0f minutes by %s; see seatkeeper booking list", UnusedBookingLimit.Minutes(), text)
}
