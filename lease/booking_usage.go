package lease

import (
	"cmp"
	"time"
)

// This file describes bookings to the usage history. Each item of a booking counts as one request that holds all of its
// seats until the booking ends. The job's leases keep their own events, but the seats that the booking provides are
// deducted from them. Nothing here affects who gets a seat.

// Deduction is the part of an event's seats that does not count as used. For a lease, it is the seats that its booking
// counts. For a booking, it is the seats that the job has given up.
type Deduction struct {
	// Seats is deducted from Event.Count, and Tokens from Payment.Count.
	Seats, Tokens int32
	// Until is set if a lease has outlived its booking. All of its seats count from that date on.
	Until Date
}

// recorded reports whether the usage history has the booking. It lacks those that were made before log version 6.
func (r *BookingRecord) recorded() bool { return r.Lines[0].Initial > 0 }

// startRecording stores the facts about a new booking that only the usage history needs.
func (r *BookingRecord) startRecording(wait time.Duration) {
	r.Wait = wait
	r.Holder = r.booker()
	for k := range r.Lines {
		r.Lines[k].Initial = r.Lines[k].Item.Count
	}
}

// recordedBooking returns the value of Event.Booking for a booking's ID.
func (ld *Ledger) recordedBooking(id string) string {
	if !ld.applies(bookingsAreRecorded) {
		return ""
	}
	return id
}

// bookingEvent describes one item of a booking. It needs no index, so it also works on a View.
func (ld *Ledger) bookingEvent(kind EventKind, r *BookingRecord, k int) Event {
	line := &r.Lines[k]
	p := ld.pools.At(line.pool())
	e := Event{
		Kind: kind, At: ld.Now(), Date: ld.Calendar(), Start: r.Made, StartDate: r.MadeDate,
		// No lease has the slot 0, so the ID differs from that of every lease.
		Lease:   Ref{ID: ID(r.Number*MaxItems+uint64(k)) << slotBits},
		Booking: r.ID, Tenant: r.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version, Variant: p.Variant,
		Count: line.Initial, Principal: r.Holder, Wait: r.Wait, External: ld.sourceOf(line.pool()),
		Deducted: Deduction{Seats: int32(line.Initial - line.Item.Count)},
	}
	if line.payer() != 0 {
		payer := ld.pools.At(line.payer())
		e.Payment = Payment{Feature: payer.Feature, Version: payer.Version, Count: int32(p.Draw.cost(line.Initial))}
		e.Deducted.Tokens = e.Payment.Count - int32(p.Draw.cost(line.Item.Count))
	}
	return e
}

// recordChanges emits a BookingChanged event for each item whose seats or holder differ between two records of a booking.
// The later record belongs to the ledger "next", which is another one only during a restore.
func (ld *Ledger) recordChanges(before *BookingRecord, next *Ledger, after *BookingRecord) {
	if !before.recorded() {
		return
	}
	for k, was := range before.Lines {
		is := after.Lines[k]
		moved := ld.samePool(next, is.pool()) != was.pool() || ld.samePool(next, is.payer()) != was.payer()
		if moved || was.Item.Count != is.Item.Count || before.Holder != after.Holder {
			ld.events = append(ld.events, ld.bookingEvent(BookingChanged, before, k))
		}
	}
}

// recordEnd emits a BookingEnded event for each item of a booking, and notes the date in the leases that outlive it.
func (ld *Ledger) recordEnd(r *BookingRecord, why Release) {
	if !r.recorded() {
		return
	}
	for k, line := range r.Lines {
		e := ld.bookingEvent(BookingEnded, r, k)
		e.Release = why
		e.License = ld.poolIndex.licenseID(line.pool())
		ld.events = append(ld.events, e)
	}
	for _, slot := range ld.booking.leasesOf(r.Number) {
		x := ld.bookedLeases.Edit(ld.gen, slot)
		x.Ended = ld.Calendar()
		x.InTokens = ld.paysInTokens(&r.Lines[x.Line], ld.poolAt(slot))
	}
}

// completeHolder fills in what a booking does not say about its job from a program that uses its seats. Otherwise the use
// of a booking without a job would be charged to nobody.
func (ld *Ledger) completeHolder(x BookedLease, program Principal) {
	if ld.bookedLine(x) == nil {
		return
	}
	r := ld.bookingAt(x.booking())
	holder := r.Holder
	holder.User = cmp.Or(holder.User, program.User)
	holder.Host = cmp.Or(holder.Host, program.Host)
	holder.Project = cmp.Or(holder.Project, program.Project)
	if !r.recorded() || holder == r.Holder {
		return
	}
	record := *r
	record.Holder = holder
	ld.recordChanges(r, ld, &record)
	*ld.bookings.Edit(ld.gen, x.booking()) = &record
}

// deductionOf returns the part of a lease that its booking counts, or has counted.
func (ld *Ledger) deductionOf(slot leaseSlot) Deduction {
	x := ld.bookedLease(slot)
	inTokens := x.InTokens
	if line := ld.bookedLine(x); line != nil && ld.bookingAt(x.booking()).recorded() {
		inTokens = ld.paysInTokens(line, ld.poolAt(slot))
	} else if x.Ended == 0 {
		return Deduction{}
	}
	l := ld.leases.At(slot)
	booked := int(ld.bookedOfCharge(l.Charge).Seats)
	cost := ld.costOf(slot)
	if inTokens {
		return Deduction{Tokens: int32(min(booked, cost)), Until: x.Ended}
	}
	seats := min(booked, int(l.Count))
	d := Deduction{Seats: int32(seats), Until: x.Ended}
	if cost > 0 {
		d.Tokens = int32(cost - ld.pools.At(ld.poolAt(slot)).Draw.cost(int(l.Count)-seats))
	}
	return d
}
