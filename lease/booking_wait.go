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

func (ld *Ledger) holdBooking(c HoldBooking) Reply {
	c.Tenant = cmp.Or(c.Tenant, DefaultTenant)
	slot := ld.liveBooking(c.key())
	entry := ld.queue.waitingBooking(c.key())
	if len(c.Items) == 0 {
		switch {
		case slot != 0:
			c.Items = ld.bookingAt(slot).items()
			c.Only = ld.bookingAt(slot).Only
		case entry != 0:
			c.MakeBooking = ld.bookingAskedBy(entry, c.For)
			if c.Wait == 0 && ld.applies(extendedBookingKeepsWaiting) {
				c.Wait = MaxBookingWait
			}
		default: // a restore empties the queue, so tell the scheduler to retry while checkouts are still blocked
			return Reply{Refusal: cmp.Or(ld.bookingsFenced(c.Tenant), unknownBooking(c.ID))}
		}
	}
	if r := ld.checkHold(&c); r != nil {
		return Reply{Refusal: r}
	}
	switch {
	case slot == 0 && c.Shrink:
		return Reply{Refusal: unknownBooking(c.ID)}
	case slot == 0:
		return ld.bookOrWait(&c, entry)
	case c.Shrink:
		if r := ld.shrinkBooking(slot, c.Items); r != nil {
			return Reply{Refusal: r}
		}
	case !ld.sameBooking(slot, &c.MakeBooking):
		return Reply{Refusal: otherBooking(c.ID)}
	}
	ld.setBookingEnd(slot, ld.Now().Add(c.For))
	shown := ld.showBooking(slot)
	return Reply{Booking: &shown, Replayed: true}
}

func (ld *Ledger) checkHold(c *HoldBooking) *Refusal {
	if r := ld.checkBooking(&c.MakeBooking); r != nil {
		return r
	}
	if c.Wait < 0 {
		return refuse(Invalid, "the wait time %v must not be negative", c.Wait)
	}
	if !ld.applies(duplicateItemsHaveOneRule) {
		return refuseRepeatedFeaturesV5(c.Items)
	}
	return nil
}

// bookOrWait handles a request for a booking that does not exist yet. The entry argument is the booking's queue entry,
// or 0 if the booking is not waiting.
func (ld *Ledger) bookOrWait(c *HoldBooking, entry entrySlot) Reply {
	if entry != 0 {
		asked := ld.bookingAskedBy(entry, c.For)
		if !ld.sameRestriction(asked.Only, c.Only) || !slices.Equal(asked.Items, c.Items) {
			return Reply{Refusal: otherBooking(c.ID)}
		}
		c.Job = asked.Job
	} else if r := ld.bookingsFull(c.Tenant); r != nil {
		return Reply{Refusal: r}
	}
	req := ld.bookingRequest(&c.MakeBooking, entry)
	req.Wait = min(c.Wait, MaxBookingWait)
	lines, refusal := ld.planBookingReclaiming(&req)
	if refusal == nil {
		wait := req.Wait
		if entry != 0 {
			wait = ld.entryAt(entry).wait()
		}
		shown := ld.showBooking(ld.addBooking(&c.MakeBooking, lines, wait))
		ld.endBookingEntry(entry, "")
		return Reply{Booking: &shown}
	}
	why := ld.whyBookingWaits(&req, len(lines), refusal)
	switch {
	case why.Reason == Overloaded: // neither granted nor denied; the caller retries
	case c.Wait > 0 && reclaimHelps(why.Refusal):
		return ld.joinQueue(&req, why)
	default:
		ld.endBookingEntry(entry, why.Reason)
		ld.recordDenial(&req, c.Items[why.item], why.Refusal)
	}
	return Reply{Refusal: why.Refusal}
}

// bookingAskedBy returns the booking that a queue entry is waiting for. The span argument sets the
// booking's duration.
func (ld *Ledger) bookingAskedBy(entry entrySlot, span time.Duration) MakeBooking {
	p := ld.entryAt(entry)
	owner := ld.owner(p.session())
	c := MakeBooking{Tenant: owner.tenant(), ID: p.Books, Items: p.Items, For: span, Only: owner.principal(), Job: p.Job, By: p.By}
	if p.Job != (Job{}) {
		c.Only = p.Only
	}
	return c
}

// bookingRequest converts a booking to a request for seats. If the booking is already waiting, the request keeps the
// booking's position in the queue.
func (ld *Ledger) bookingRequest(c *MakeBooking, entry entrySlot) request {
	checkout := Checkout{Tenant: c.Tenant, Principal: c.booker(), Items: c.Items, Ephemeral: true}
	session := sessionSlot(0)
	if entry != 0 {
		session = ld.entryAt(entry).session()
		checkout.Session.ID = ld.sessions.At(session).ID
	} else {
		checkout.Session.ID = ld.unusedSessionID(c.key())
	}
	req := ld.newRequest(&checkout, session)
	req.books = c
	return req
}

// unusedSessionID derives a session ID for a waiting booking. A client may already have chosen the same ID, so IDs that
// are in use are skipped.
func (ld *Ledger) unusedSessionID(k bookingKey) SessionID {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\n%s\n%d", k.tenant, k.id, ld.Places))
	for ld.findSession(SessionID(sum[:])) != 0 {
		sum = sha256.Sum256(sum[:])
	}
	return SessionID(sum[:])
}

// whyBookingWaits determines why a booking must wait in the queue. The short argument is the index of the refused item.
func (ld *Ledger) whyBookingWaits(req *request, short int, refusal *Refusal) waitReason {
	if !ld.applies(oneAdmissionPath) {
		return ld.whyBookingWaitsV4(req, short, refusal)
	}
	if refusal.Reason == Overloaded {
		return waitReason{denial{Refusal: refusal}, short}
	}
	plans, refusal := ld.planCheckout(req, nil)
	_, why := ld.whyWaits(req, plans, refusal)
	return why
}

// serveBooking tries to grant the seats of a booking that waits in the queue. The new booking keeps the expiry time of
// its queue entry, so that the seats are soon freed if the scheduler has stopped. A running scheduler extends the
// booking.
func (ld *Ledger) serveBooking(entry entrySlot, req *request) bool {
	lines, refusal := ld.planBooking(req)
	if refusal != nil {
		return ld.refuseEntry(entry, req, ld.whyBookingWaits(req, len(lines), refusal))
	}
	ld.addBooking(req.books, lines, ld.entryAt(entry).wait())
	ld.endBookingEntry(entry, "")
	return true
}

// endBookingEntry removes a booking's queue entry and its session. It does nothing if entry is 0.
func (ld *Ledger) endBookingEntry(entry entrySlot, reason Reason) {
	if entry != 0 {
		session := ld.entryAt(entry).session()
		ld.endEntry(entry, reason)
		ld.dropEphemeral(session)
	}
}

// cancelWaitingBooking removes a waiting booking from the queue and returns what it would have booked.
func (ld *Ledger) cancelWaitingBooking(entry entrySlot) Reply {
	shown := ld.showWaitingBooking(entry)
	ld.endBookingEntry(entry, Left)
	return Reply{Booking: &shown}
}

func (ld *Ledger) showWaitingBooking(entry entrySlot) Booking {
	c := ld.bookingAskedBy(entry, 0)
	shown := Booking{Tenant: c.Tenant, ID: c.ID, Only: c.Only, Job: c.Job, By: c.By, Since: ld.entryAt(entry).JoinedDate}
	for _, it := range c.Items {
		shown.Lines = append(shown.Lines, BookedItem{Item: it, RequestedVersion: it.Version})
	}
	return shown
}

func (ld *Ledger) bookingKeyOf(p *QueueRecord) bookingKey {
	return bookingKey{ld.owner(p.session()).tenant(), p.Books}
}
