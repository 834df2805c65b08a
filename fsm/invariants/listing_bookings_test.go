package invariants

import (
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// checkBookingEvents verifies that whenever a booking (seats set aside for a job) ends or changes, an event describes the
// booking's previous state.
func (c *change) checkBookingEvents() {
	first := map[lease.ID]lease.Event{}
	ends := map[lease.ID]int{}
	for _, e := range slices.Backward(c.events) {
		if e.Kind == lease.BookingChanged || e.Kind == lease.BookingEnded {
			first[e.Lease.ID] = e
		}
		if e.Kind == lease.BookingEnded {
			require(e.Release != 0 && e.Start <= e.At, "the end of a booking has no reason or precedes its start: %+v", e)
			ends[e.Lease.ID]++
		}
	}
	if made := c.Booking; made != nil && !c.Replayed && c.ledger.LogVersion >= 6 {
		_, cancelled := c.cmd.(lease.CancelBooking)
		describes := func(e lease.Event) bool { return e.Tenant == made.Tenant && e.Booking == made.ID }
		require(cancelled || slices.ContainsFunc(slices.Collect(maps.Values(c.after.live)), describes), "booking %s is missing from the usage history", made.ID)
	}
	same := func(x, y lease.Event) bool {
		return x.Start == y.Start && x.Count == y.Count && x.Deducted == y.Deducted && x.Principal == y.Principal && x.Payment.Count == y.Payment.Count
	}
	for id, was := range c.before.live {
		if was.Booking == "" || c.foreign && ends[id] == 1 {
			continue
		}
		is, lives := c.after.live[id]
		require(lives && ends[id] == 0 || !lives && ends[id] == 1, "booking %s has %d ends, and is live: %v", was.Booking, ends[id], lives)
		if e, found := first[id]; found {
			require(same(e, was), "the event %+v does not describe the booking %+v", e, was)
		} else {
			require(same(is, was), "the booking %+v became %+v without an event", was, is)
		}
	}
}

// checkDescribedSeats verifies that usage reports would count no seat twice and miss none. For each feature, it adds up the seats
// in the usage events of all current leases and job bookings, and expects the number of seats that are in use or booked.
func (c *change) checkDescribedSeats() {
	type feature struct{ tenant, name string }
	type seats struct {
		feature
		charge uint32
	}
	// Leases with the same Charge value share their seats, and together use as many seats as the largest of these leases.
	inUse := map[seats]int{}
	for _, l := range c.after.leases {
		k := seats{feature{l.pool.Tenant, l.pool.Feature}, l.Charge}
		inUse[k] = max(inUse[k], l.Count)
	}
	want := map[feature]int{}
	for k, n := range inUse {
		want[k.feature] += n
	}

	got := map[feature]int{}
	described := map[seats]int{}
	spent := map[seats]int{} // license tokens that a job booked and then spent on checkouts of other features
	recorded := map[feature]bool{}
	for _, e := range c.after.live {
		if e.Booking != "" {
			got[feature{e.Tenant, e.Feature}] += e.Count - int(e.Deducted.Seats)
			recorded[feature{e.Tenant, e.Booking}] = true
			continue
		}
		if e.Deducted.Until != 0 {
			e.Deducted = lease.Deduction{}
		}
		k := seats{feature{e.Tenant, e.Feature}, e.Charge}
		described[k] = max(described[k], e.Count-int(e.Deducted.Seats))
		if e.Deducted.Seats == 0 {
			k.name = e.Payment.Feature
			spent[k] = max(spent[k], int(e.Deducted.Tokens))
		}
	}
	for k, n := range described {
		got[k.feature] += n
	}
	for k, n := range spent {
		want[k.feature] += n
	}
	for _, b := range c.ledger.ListBookings("", lease.MaxBookings) {
		if !recorded[feature{b.Tenant, b.ID}] {
			continue // the usage history has no event for a booking that was made before log version 6
		}
		for _, line := range b.Lines {
			want[feature{b.Tenant, line.Feature}] += line.Count - line.Used - line.Requeued
		}
	}
	none := func(_ feature, n int) bool { return n == 0 }
	maps.DeleteFunc(got, none)
	maps.DeleteFunc(want, none)
	require(maps.Equal(got, want), "the events describe the seats %v, but %v are in use or booked", got, want)
}
