package lease

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"
)

// A booking can wait in the queue if no seats are free. The booking gets an ordinary queue entry that is looked up by
// booking ID, so the scheduler does not have to remember the entry. Every queue entry needs a session, so the ledger
// opens one for a waiting booking. No client has the secret of this session, and the session closes when the booking
// leaves the queue.

// MaxBookingWait is how long a waiting booking stays in the queue after the scheduler last asked for it. The value
// equals the default TTL plus the default grace period.
const MaxBookingWait = 4 * time.Minute

// HoldBooking creates a booking, or changes the expiry of an existing one. In both cases the booking expires after the
// duration in the For field. If Items is empty, HoldBooking only extends the existing booking or queue entry with the
// given ID.
type HoldBooking struct {
	MakeBooking
	// Wait is how long the booking waits in the queue if no seats are free, at most MaxBookingWait. A command
	// that has Items but no Wait removes the booking from the queue.
	Wait time.Duration
	// Shrink lowers the counts of an existing booking to those of Items. Such a command never creates a booking.
	Shrink bool
}

func (b *Ledger) holdBooking(c HoldBooking) Reply {
	c.Tenant = cmp.Or(c.Tenant, DefaultTenant)
	slot, place := b.liveBooking(c.key()), b.queue.ofBooking[c.key()]
	if len(c.Items) == 0 {
		switch {
		case slot != 0:
			c.Items, c.Only = b.bookingAt(slot).items(), b.bookingAt(slot).Only
		case place != 0:
			c.MakeBooking = b.bookingAskedBy(place, c.For)
			if c.Wait == 0 && !b.legacy() {
				c.Wait = MaxBookingWait
			}
		default: // a restore empties the queue, so tell the scheduler to retry while checkouts are still blocked
			return Reply{Refusal: cmp.Or(b.bookingsFenced(c.Tenant), unknownBooking(c.ID))}
		}
	}
	if r := checkHold(&c); r != nil {
		return Reply{Refusal: r}
	}
	switch {
	case slot == 0 && c.Shrink:
		return Reply{Refusal: unknownBooking(c.ID)}
	case slot == 0:
		return b.bookOrWait(&c, place)
	case c.Shrink:
		if r := b.shrinkBooking(slot, c.Items); r != nil {
			return Reply{Refusal: r}
		}
	case !b.sameBooking(slot, &c.MakeBooking):
		return Reply{Refusal: otherBooking(c.ID)}
	}
	b.setBookingEnd(slot, b.Now().Add(c.For))
	shown := b.showBooking(slot)
	return Reply{Booking: &shown, Replayed: true}
}

func (b *Ledger) setBookingEnd(slot uint32, until Time) {
	record := *b.bookingAt(slot)
	record.Until = until
	*b.bookings.Edit(b.gen, slot) = &record
	b.booking.due.Remove(slot)
	b.booking.due.Push(slot, until)
}

func checkHold(c *HoldBooking) *Refusal {
	if r := checkBooking(&c.MakeBooking); r != nil {
		return r
	}
	if c.Wait < 0 {
		return refuse(Invalid, "the wait time %v must not be negative", c.Wait)
	}
	for i, it := range c.Items { // otherwise a duplicate feature would be noticed only once seats are free
		if slices.ContainsFunc(c.Items[:i], func(x Item) bool { return x.Feature == it.Feature }) {
			return refuse(Invalid, "feature %s is listed twice; list it once with the total count", it.Feature)
		}
	}
	return nil
}

// bookOrWait handles a request for a booking that does not exist yet. The place argument is the booking's queue entry,
// or 0 if the booking is not waiting.
func (b *Ledger) bookOrWait(c *HoldBooking, place uint32) Reply {
	if place != 0 {
		asked := b.bookingAskedBy(place, c.For)
		if asked.Only != c.Only || !slices.Equal(asked.Items, c.Items) {
			return Reply{Refusal: otherBooking(c.ID)}
		}
		c.Job = asked.Job
	} else if r := b.bookingsFull(c.Tenant); r != nil {
		return Reply{Refusal: r}
	}
	req := b.bookingRequest(&c.MakeBooking, place)
	req.Wait = min(c.Wait, MaxBookingWait)
	lines, refusal := b.planBookingReclaiming(&req)
	if refusal == nil {
		shown := b.showBooking(b.addBooking(&c.MakeBooking, lines))
		b.endBookingPlace(place, "")
		return Reply{Booking: &shown}
	}
	why := b.whyBookingWaits(&req, len(lines), refusal)
	switch {
	case why.Reason == Overloaded: // neither granted nor denied; the caller retries
	case c.Wait > 0 && reclaimHelps(why.Refusal):
		return b.takePlace(&req, why)
	default:
		b.endBookingPlace(place, why.Reason)
		b.recordDenial(&req, c.Items[why.item], why.Refusal)
	}
	return Reply{Refusal: why.Refusal}
}

// bookingAskedBy returns the booking that a queue entry is waiting for. The span argument sets the
// booking's duration.
func (b *Ledger) bookingAskedBy(place uint32, span time.Duration) MakeBooking {
	p := b.placeAt(place)
	owner := b.owner(p.Session)
	c := MakeBooking{Tenant: owner.tenant(), ID: p.Books, Items: p.Items, For: span, Only: owner.principal(), Job: p.Job, By: p.By}
	if p.Job != (Job{}) {
		c.Only = p.Only
	}
	return c
}

// bookingRequest converts a booking to a request for seats. If the booking is already waiting, the request keeps the
// booking's position in the queue.
func (b *Ledger) bookingRequest(c *MakeBooking, place uint32) request {
	checkout, session := Checkout{Tenant: c.Tenant, Principal: c.booker(), Items: c.Items, Ephemeral: true}, uint32(0)
	if place != 0 {
		session = b.placeAt(place).Session
		checkout.Session.ID = b.sessions.At(session).ID
	} else {
		checkout.Session.ID = b.unusedSessionID(c.key())
	}
	req := b.newRequest(&checkout, session)
	req.books = c
	return req
}

// unusedSessionID derives a session ID for a waiting booking. A client may already have chosen the same ID, so IDs that
// are in use are skipped.
func (b *Ledger) unusedSessionID(k featureKey) SessionID {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\n%s\n%d", k.tenant, k.feature, b.Places))
	for b.findSession(SessionID(sum[:])) != 0 {
		sum = sha256.Sum256(sum[:])
	}
	return SessionID(sum[:])
}

// whyBookingWaits determines why a booking must wait in the queue. The short argument is the index of the refused item.
func (b *Ledger) whyBookingWaits(req *request, short int, refusal *Refusal) waitReason {
	if b.legacy() {
		short, refusal = b.decidingBookingRefusalV4(req, short, refusal)
	}
	if b.legacy() || refusal.Reason == Overloaded {
		return waitReason{denial{Refusal: refusal}, short}
	}
	plans, refusal := b.planCheckout(req, nil)
	_, why := b.whyWaits(req, plans, refusal)
	return why
}

// serveBooking tries to grant the seats of a booking that waits in the queue. The new booking keeps the expiry time of
// its queue entry, so that the seats are soon freed if the scheduler has stopped. A running scheduler extends the
// booking.
func (b *Ledger) serveBooking(place uint32) bool {
	c := b.bookingAskedBy(place, b.placeDue(place).Sub(b.Now()))
	req := b.bookingRequest(&c, place)
	lines, refusal := b.planBooking(&req)
	if refusal != nil {
		return b.refusePlace(place, &req, b.whyBookingWaits(&req, len(lines), refusal))
	}
	b.addBooking(&c, lines)
	b.endBookingPlace(place, "")
	return true
}

// endBookingPlace removes a booking's queue entry and its session. It does nothing if place is 0.
func (b *Ledger) endBookingPlace(place uint32, reason Reason) {
	if place != 0 {
		session := b.placeAt(place).Session
		b.endPlace(place, reason)
		b.dropEphemeral(session)
	}
}

// cancelWaitingBooking removes a waiting booking from the queue and returns what it would have booked.
func (b *Ledger) cancelWaitingBooking(place uint32) Reply {
	c := b.bookingAskedBy(place, 0)
	shown := Booking{Tenant: c.Tenant, ID: c.ID, Only: c.Only, Job: c.Job, By: c.By, Since: b.placeAt(place).JoinedDate}
	for _, it := range c.Items {
		shown.Lines = append(shown.Lines, BookedItem{Item: it})
	}
	b.endBookingPlace(place, Left)
	return Reply{Booking: &shown}
}

func (b *Ledger) bookingKeyOf(p *QueueRecord) featureKey {
	return featureKey{b.owner(p.Session).tenant(), p.Books}
}
