package history

import (
	"crypto/sha256"
	"errors"

	"google.golang.org/protobuf/proto"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Each item of a booking is recorded like a lease. The leases of its job are stored in full, because listings show them. To
// count every seat once, reports deduct the seats that the booking provided from those leases.

// bookingPrefix begins the instance ID of a booking's records. The booking's ID follows.
const bookingPrefix = "booking:"

// requesterOf returns the session and the instance ID of an event's record. A booking has neither, so they are derived from
// its ID. They are then the same for all attempts of one job, for its wait and for its seats.
func requesterOf(e *lease.Event) (session []byte, instance string) {
	if e.Booking == "" {
		return e.Session[:], e.InstanceID
	}
	sum := sha256.Sum256([]byte(e.Tenant + "\n" + e.Booking))
	return sum[:len(e.Session)], bookingPrefix + e.Booking
}

// eachEnd visits the events of an entry that end a lease or a booking, or a part of one.
//
// An entry has room for one record of each ID, and the first one is kept. If a booking or lease changes and ends in the same
// entry, its first event therefore stands for the end, because that event describes the time before the entry.
func eachEnd(events []lease.Event, visit func(*lease.Event, hv1.Ending) error) error {
	var released map[lease.ID]lease.Release // the ends that follow a change
	for i := range events {
		switch e := &events[i]; {
		case changes(e) && released == nil:
			released = map[lease.ID]lease.Release{}
		case ends(e) && released != nil:
			released[e.Lease.ID] = e.Release
		}
	}
	for i := range events {
		var err error
		switch e := &events[i]; {
		case ends(e):
			err = visit(e, ended)
		case changes(e) && released[e.Lease.ID] != 0:
			last := *e
			last.Release = released[e.Lease.ID]
			err = visit(&last, ended)
		case changes(e):
			err = visit(e, cut)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func ends(e *lease.Event) bool { return e.Kind == lease.Ended || e.Kind == lease.BookingEnded }

func changes(e *lease.Event) bool { return e.Kind == lease.Moved || e.Kind == lease.BookingChanged }

func hasDeduction(l *hv1.Lease) bool { return l.Deducted != 0 || l.DeductedDrawn != 0 }

// addBooked stores the columns of a lease record that concern bookings, if it has any.
func (u *update) addBooked(l *hv1.Lease) error {
	if !l.Booking && !hasDeduction(l) {
		return nil
	}
	return u.run("INSERT OR IGNORE INTO booked_leases VALUES (?,?,?,?,?,?,?)",
		l.Date, l.Index, int64(l.Id), l.Booking, int64(l.Deducted), int64(l.DeductedDrawn), l.DeductedUntil)
}

// deleteLease deletes the stored record that has the key of a lease record.
func (u *update) deleteLease(l *hv1.Lease) error {
	const key = " WHERE (date, log_index, id) = (?, ?, ?)"
	return errors.Join(
		u.run("DELETE FROM leases"+key, l.Date, l.Index, int64(l.Id)),
		u.run("DELETE FROM booked_leases"+key, l.Date, l.Index, int64(l.Id)))
}

// withSeats returns a copy of a record that has other numbers of seats and license tokens, and no deduction.
func withSeats(l *hv1.Lease, count, drawn int32) *hv1.Lease {
	c := proto.CloneOf(l)
	c.Pool = l.Pool // readers compare pools and holders by pointer
	c.Holder = l.Holder
	c.Count = count
	c.Drawn = drawn
	c.Deducted = 0
	c.DeductedDrawn = 0
	c.DeductedUntil = 0
	return c
}

// remainder returns what is left of a record after its deduction, or nil if no seat is left.
func remainder(l *hv1.Lease) *hv1.Lease {
	if l.Deducted >= l.Count {
		return nil
	}
	return withSeats(l, l.Count-l.Deducted, l.Drawn-l.DeductedDrawn)
}

// deduct applies a record's deduction to its spans. A lease that outlives its booking continues with all of its seats.
func deduct(parts []span) (counted []span) {
	for _, s := range parts {
		until := lease.Date(s.DeductedUntil)
		outlives := until != 0 && until < s.until
		if outlives {
			counted = append(counted, span{Lease: s.Lease, from: max(s.from, until), until: s.until, continued: true})
			s.until = until
		}
		if s.from < s.until || s.from == s.until && s.granted() {
			s.Lease = remainder(s.Lease)
			if s.Lease != nil {
				counted = append(counted, s)
			}
		}
	}
	return counted
}

// visitRequests passes the requests for seats that a lease record stands for to visit, until visit returns false.
//
// A booking is one request for all the seats that it began with. A lease of its job requests only the seats that the booking
// did not provide. If the lease outlives the booking, the other seats follow as a record that starts when the booking ended.
func visitRequests(l *hv1.Lease, visit func(*hv1.Lease) bool) bool {
	if l.Booking || !hasDeduction(l) {
		return visit(l)
	}
	if own := remainder(l); own != nil && !visit(own) {
		return false
	}
	if l.Deducted == 0 || l.DeductedUntil == 0 || l.DeductedUntil >= l.Date {
		return true
	}
	rest := withSeats(l, l.Deducted, l.DeductedDrawn)
	rest.Start = l.DeductedUntil
	rest.Duration = min(l.Duration, l.Date-rest.Start)
	return visit(rest)
}
