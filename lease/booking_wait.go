package lease

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"
)

// A booking that finds no seats may wait in the queue. Its place is like any other, but it is found
// by the booking's id, so a scheduler has nothing to remember. The ledger opens a session for it,
// which has no secret and ends with the place.

// MaxBookingWait is how long the place of a booking is kept after it was last asked for: as long as
// a session of the default profile outlives its client.
const MaxBookingWait = 4 * time.Minute

// HoldBooking makes sure that a booking is there until For from now: it makes the booking, or sets
// the end of the one that exists. Without Items it makes none, and means the booking or the place
// that has the ID.
type HoldBooking struct {
	MakeBooking
	// Wait asks for a place in the queue where there are no seats, kept so long from now, at most
	// MaxBookingWait. With Items and without Wait, the booking's place is given up.
	Wait time.Duration
}

func (b *Book) holdBooking(c HoldBooking) Reply {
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
		default: // a restore empties the queue, which cancels nothing
			return Reply{Refusal: cmp.Or(b.bookingsFenced(c.Tenant), unknownBooking(c.ID))}
		}
	}
	if r := checkHold(&c); r != nil {
		return Reply{Refusal: r}
	}
	if slot == 0 {
		return b.bookOrWait(&c, place)
	}
	if !b.sameBooking(slot, &c.MakeBooking) {
		return Reply{Refusal: otherBooking(c.ID)}
	}
	b.setBookingEnd(slot, b.Now().Add(c.For))
	shown := b.showBooking(slot)
	return Reply{Booking: &shown, Replayed: true}
}

func (b *Book) setBookingEnd(slot uint32, until Time) {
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
		return refuse(Invalid, "a wait of %v is not possible", c.Wait)
	}
	for i, it := range c.Items { // planning would notice only when the seats come
		if slices.ContainsFunc(c.Items[:i], func(x Item) bool { return x.Feature == it.Feature }) {
			return refuse(Invalid, "feature %s is named twice; add the counts up", it.Feature)
		}
	}
	return nil
}

// bookOrWait answers a request for a booking that is not there. place is where it waits, or 0.
func (b *Book) bookOrWait(c *HoldBooking, place uint32) Reply {
	if place != 0 {
		if asked := b.bookingAskedBy(place, c.For); asked.Only != c.Only || !slices.Equal(asked.Items, c.Items) {
			return Reply{Refusal: otherBooking(c.ID)}
		}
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
	case why.Reason == Overloaded: // not decided yet
	case c.Wait > 0 && reclaimHelps(why.Refusal):
		return b.takePlace(&req, why)
	default:
		b.endBookingPlace(place, why.Reason)
		b.recordDenial(&req, c.Items[why.item], why.Refusal)
	}
	return Reply{Refusal: why.Refusal}
}

// bookingAskedBy is the booking for which a place waits, to last for span.
func (b *Book) bookingAskedBy(place uint32, span time.Duration) MakeBooking {
	p := b.placeAt(place)
	owner := b.owner(p.Session)
	return MakeBooking{Tenant: owner.tenant(), ID: p.Books, Items: p.Items, For: span, Only: owner.principal(), By: p.By}
}

// bookingRequest prepares a booking for planning, at its place in the queue if it has one.
func (b *Book) bookingRequest(c *MakeBooking, place uint32) request {
	checkout, session := Checkout{Tenant: c.Tenant, Principal: c.Only, Items: c.Items, Ephemeral: true}, uint32(0)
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

// unusedSessionID derives the id of a booking's session. Clients choose their ids, so one may be taken.
func (b *Book) unusedSessionID(k featureKey) SessionID {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\n%s\n%d", k.tenant, k.feature, b.Places))
	for b.findSession(SessionID(sum[:])) != 0 {
		sum = sha256.Sum256(sum[:])
	}
	return SessionID(sum[:])
}

// whyBookingWaits is whyWaits for a booking whose item short was refused.
func (b *Book) whyBookingWaits(req *request, short int, refusal *Refusal) hindrance {
	if b.legacy() {
		short, refusal = b.decidingBookingRefusalV4(req, short, refusal)
	}
	if b.legacy() || refusal.Reason == Overloaded {
		return hindrance{denial{Refusal: refusal}, short}
	}
	plans, refusal := b.planCheckout(req, nil)
	_, why := b.whyWaits(req, plans, refusal)
	return why
}

// serveBooking is servePlace for the place of a booking. The scheduler may be gone, so the booking
// lasts only as long as the place would have, until it is asked for again.
func (b *Book) serveBooking(place uint32) bool {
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

// endBookingPlace ends the place of a booking, if there is one, and its session.
func (b *Book) endBookingPlace(place uint32, reason Reason) {
	if place != 0 {
		session := b.placeAt(place).Session
		b.endPlace(place, reason)
		b.dropEphemeral(session)
	}
}

// cancelWaitingBooking gives up a place, and shows what it would have booked.
func (b *Book) cancelWaitingBooking(place uint32) Reply {
	c := b.bookingAskedBy(place, 0)
	shown := Booking{Tenant: c.Tenant, ID: c.ID, Only: c.Only, By: c.By, Since: b.placeAt(place).JoinedDate}
	for _, it := range c.Items {
		shown.Lines = append(shown.Lines, BookedItem{Item: it})
	}
	b.endBookingPlace(place, Left)
	return Reply{Booking: &shown}
}

// bookingKeyOf names the booking for which a place waits.
func (b *Book) bookingKeyOf(p *PlaceRecord) featureKey {
	return featureKey{b.owner(p.Session).tenant(), p.Books}
}
