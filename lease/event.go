package lease

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Events and usage records hold the facts for the usage history. None of them affects who gets a seat.

// EventKind is the type of an Event.
type EventKind uint8

// Kinds of events.
const (
	Granted EventKind = iota + 1
	Ended
	Denied
	// Queued means that a request joined the wait queue. Dequeued means that a request left the queue. If the request
	// got its seats, the same log entry also has a Granted event.
	Queued
	Dequeued
	// BookingChanged and BookingEnded describe one item of a booking as it was until now. A booking changes if it shrinks,
	// moves to another pool or learns who its job is. These events exist only for the usage history. A booking is not a
	// lease, so it has no Granted and no Ended event.
	BookingChanged
	BookingEnded
	// Moved describes a lease as it was until it moved to another pool or payment. It exists only for the usage history.
	Moved
)

func (k EventKind) String() string {
	switch k {
	case Granted:
		return "checkout"
	case Ended:
		return "release"
	case Denied:
		return "denied"
	case Queued:
		return "queued"
	case Dequeued:
		return "dequeued"
	case BookingChanged:
		return "booking_changed"
	case BookingEnded:
		return "booking_ended"
	case Moved:
		return "moved"
	}
	return "unknown"
}

// Event records a grant, a release, a denial or a change of the wait queue. Every Granted event is followed by
// exactly one Ended event for the same lease.
type Event struct {
	Kind EventKind
	// At and Date are the time of the event. In an Ended event, Start and StartDate are the time of the grant.
	At, Start        Time
	Date, StartDate  Date
	Lease            Ref
	Tenant           string
	Feature, Version string
	// Variant is the edition of the seats. For a request that was denied or had to wait, it is the requested one, if any.
	Variant   string
	Count     int
	Session   SessionID
	Principal Principal
	Release   Release // set in Ended events
	Reason    Reason  // set in Denied events, and in Dequeued events if the request got no seats
	// Rule is the policy rule that caused a Denied event, or nil. It must not be modified.
	Rule *Rule
	// Final is true in a Denied event if retrying cannot help.
	Final bool
	// Vendor is the vendor that signed the license. In a Denied event it is the vendor of the requested
	// feature, or empty if the feature is unknown.
	Vendor string
	// Charge identifies the seats of the lease in Granted and Ended events. Two live leases in the same pool share
	// their seats if they have the same Charge number. The number is reused later.
	Charge uint32
	// Ticket identifies the queue entry in Queued and Dequeued events.
	Ticket uint64
	// InstanceID identifies the workload, if the client sent an ID.
	InstanceID string
	// Booking is the ID of the booking whose seats, wait or denial the event describes. It is empty for the job's checkouts.
	Booking string
	// Wait is how long the request was willing to wait in the queue. A lease from before log version 5 has no wait.
	Wait time.Duration
	// Capped is true in a Dequeued event if the request was waiting for a limit in the policy, and not for free seats.
	Capped bool
	// Returns is true in a Dequeued event if the request was waiting for requeued seats, so it does not count as new demand.
	Returns bool
	// External is set if the seats belong to a third-party license server, whoever granted them. If only the server's
	// report shows the checkout, InstanceID is MirrorProjectPrefix and the mirror's name.
	External ExternalSource
	// The remaining fields are facts for the usage history. They are not set in Granted events.
	//
	// License is the ID of the license that provides the seats. Shareable is true if other leases can share the seats.
	// Overdraft is true if one of the seats was granted beyond the licensed number.
	License              string
	Shareable, Overdraft bool
	// Payment is what the lease costs. For a request that was denied or had to wait, it is set only if the license tokens
	// or suite seats were the limit.
	Payment Payment
	// Deducted is the part of the seats and of the payment that does not count as used.
	Deducted Deduction
}

// Payment describes the license tokens or suite seats that pay for a lease. They come from the lease's vendor.
type Payment struct {
	Feature, Version string
	Count            int32
	// Draw is the same for all live leases that share the payment, which is then as large as the largest Count. Draw is 0
	// if the payment cannot be shared. The number is reused later.
	Draw uint32
}

// Happened returns the number of events that TakeEvents would return.
func (ld *Ledger) Happened() int { return len(ld.events) }

// keptEvents is the capacity of the largest event buffer that TakeEvents keeps for reuse (about 400 KB). The capacity
// is enough for two events per command in a full log entry.
const keptEvents = 1024

// TakeEvents returns the events since the last call, in order. The caller owns the slice.
func (ld *Ledger) TakeEvents() []Event {
	if len(ld.events) == 0 {
		return nil
	}
	taken := slices.Clone(ld.events)
	if cap(ld.events) > keptEvents {
		ld.events = nil
		return taken
	}
	clear(ld.events) // let the garbage collector free their strings
	ld.events = ld.events[:0]
	return taken
}

// SwapEvents is like TakeEvents but avoids the copy. The caller passes in a slice that it no longer
// needs, and the ledger reuses that slice for new events.
func (ld *Ledger) SwapEvents(used []Event) (taken []Event) {
	taken = ld.events
	ld.events = used[:0]
	return taken
}

func (ld *Ledger) leaseEvent(k EventKind, slot leaseSlot) Event {
	l := ld.leases.At(slot)
	s := ld.sessions.At(l.Session)
	p := ld.pools.At(ld.charges.At(l.Charge).Pool)
	return Event{
		InstanceID: ld.owner(l.Session).instance(), Wait: ld.requestedWait(slot),
		Kind: k, At: ld.Now(), Date: ld.Calendar(), Start: l.Granted, StartDate: l.Since,
		Lease: Ref{l.id(slot), l.Token}, Tenant: p.Tenant, Feature: p.Feature, Version: p.Version, Variant: p.Variant,
		Count: int(l.Count), Session: s.ID, Principal: ld.holderOf(slot), Vendor: p.Vendor, Charge: uint32(l.Charge),
		External: ld.sourceOf(ld.charges.At(l.Charge).Pool),
	}
}

// UsageRecord describes how one lease used its seats, from checkout to release. Every lease that ends produces exactly
// one record.
type UsageRecord struct {
	Lease            ID
	Tenant           string
	Feature, Version string
	Count            int
	Session          SessionID
	Principal        Principal
	// Start and End are in cluster time. StartDate and EndDate are the same moments as calendar dates.
	Start, End         Time
	StartDate, EndDate Date
	Reason             Release
	// Vendor is the vendor that signed the license. Charge identifies the lease's seats; see Event.Charge.
	Vendor string
	Charge uint32
	// InstanceID identifies the workload, and Wait is how long its request was willing to wait in the queue.
	InstanceID string
	Wait       time.Duration
	Variant    string
}

// SeatMillis returns the usage of the record, in seats × milliseconds of cluster time.
func (r *UsageRecord) SeatMillis() uint64 {
	return uint64(r.Count) * uint64(r.End.Sub(r.Start).Milliseconds())
}

// Usage returns the usage record for an Ended event.
func (e Event) Usage() UsageRecord {
	return UsageRecord{
		Lease: e.Lease.ID, Tenant: e.Tenant, Feature: e.Feature, Version: e.Version, Count: e.Count,
		Session: e.Session, Principal: e.Principal, Start: e.Start, End: e.At,
		StartDate: e.StartDate, EndDate: e.Date, Reason: e.Release, Vendor: e.Vendor, Charge: e.Charge,
		InstanceID: e.InstanceID, Wait: e.Wait, Variant: e.Variant,
	}
}

// LiveUsage returns usage records for the live leases of a tenant, as if the leases ended now. Usage reports combine
// these records with the records of finished leases. An empty tenant means all tenants.
func (ld *Ledger) LiveUsage(tenant string) []UsageRecord {
	var out []UsageRecord
	ld.eachLease(func(slot leaseSlot, l *leaseRow) bool {
		if tenant == "" || tenant == ld.pools.At(ld.poolAt(slot)).Tenant {
			out = append(out, ld.leaseEvent(Ended, slot).Usage())
		}
		return true
	})
	return out
}

// usageEvent returns an Ended event for a lease. The draw argument is the slot of the lease's payment, or 0. The method
// needs no index, so it also works on a View.
func (ld *Ledger) usageEvent(slot leaseSlot, draw drawSlot) Event {
	e := ld.leaseEvent(Ended, slot)
	e.Shareable = ld.charges.At(chargeSlot(e.Charge)).Shared
	e.Deducted = ld.deductionOf(slot)
	if draw != 0 {
		payer := ld.pools.At(ld.draws.At(draw).Pool)
		e.Payment = Payment{Feature: payer.Feature, Version: payer.Version, Count: int32(ld.costOf(slot))}
		if e.Shareable || payer.Suite {
			e.Payment.Draw = uint32(draw)
		}
	}
	return e
}

// recordUsage emits an event that describes a live lease as it was until now.
func (ld *Ledger) recordUsage(kind EventKind, slot leaseSlot, why Release) Event {
	e := ld.usageEvent(slot, ld.drawOf(ld.leases.At(slot).Charge))
	e.Kind = kind
	e.Release = why
	e.License = ld.poolIndex.licenseID(ld.poolAt(slot))
	e.Overdraft = ld.isOverdraft(seatGroup(e.Charge), ld.seats(chargeSlot(e.Charge))[:e.Count])
	ld.events = append(ld.events, e)
	return e
}

// lackingPayment returns what an item costs, if license tokens or suite seats limit it: either too few of them are free,
// or the feature has no limit of its own.
func (ld *Ledger) lackingPayment(tenant string, it Item) Payment {
	vendor := ld.deniedVendor(tenant, it)
	for _, i := range ld.poolIndex.ofFeature(featureKey{tenant, it.Feature}) {
		p := ld.pools.At(i)
		if p.Draw.Of == "" || ld.applies(denialsNameCoveringVendor) && p.Vendor != vendor {
			continue
		}
		cost := min(p.Draw.cost(it.Count), MaxSeats)
		enough := func(payer poolSlot) bool { return ld.freeSeats(payer) >= cost }
		if p.Uncounted || !slices.ContainsFunc(ld.poolIndex.ofFeature(featureKey{tenant, p.Draw.Of}), enough) {
			return Payment{Feature: p.Draw.Of, Version: p.Draw.Version, Count: int32(cost)}
		}
		break
	}
	return Payment{}
}

// LiveLeases yields an Ended event for each live lease and a BookingEnded event for each item of a live booking, as if they
// ended now. The events have no release reason, license or overdraft. Each event is valid only until yield returns.
func (v *View) LiveLeases(yield func(*Event) bool) {
	ld := v.withoutIndexes()
	drawOf := map[chargeSlot]drawSlot{}
	ld.eachDraw(func(slot drawSlot, d *drawRow) bool {
		for _, charge := range d.Charges {
			drawOf[charge] = slot
		}
		return true
	})
	licensed := map[featureKey]ExternalSource{}
	for _, p := range v.t.eachExternalPool {
		if p.Licensed {
			licensed[p.feature()] = cmp.Or(licensed[p.feature()], p.source())
		}
	}
	var e Event
	yieldIn := func(pool poolSlot) bool {
		if p := ld.pools.At(pool); len(licensed) > 0 && p.canMirror() {
			e.External = licensed[p.feature()]
		}
		return yield(&e)
	}
	for slot, l := range ld.eachLease {
		e = ld.usageEvent(slot, drawOf[l.Charge])
		if !yieldIn(ld.poolAt(slot)) {
			return
		}
	}
	for _, r := range ld.eachBooking {
		if !r.recorded() {
			continue
		}
		for k, line := range r.Lines {
			e = ld.bookingEvent(BookingEnded, r, k)
			if !yieldIn(line.pool()) {
				return
			}
		}
	}
}

func (ld *Ledger) noteRecounted(tenant string) {
	if ld.recounted == nil {
		ld.recounted = map[string]bool{}
	}
	ld.recounted[tenant] = true
}

// TakeRecounted returns the tenants whose capacities may have changed since the last call, sorted.
func (ld *Ledger) TakeRecounted() []string {
	if len(ld.recounted) == 0 {
		return nil
	}
	tenants := slices.Sorted(maps.Keys(ld.recounted))
	ld.recounted = nil
	return tenants
}
