package lease

import "slices"

// This file finds out whom a change would affect, by making the change on a copy of the ledger.

// Outcome is what a change means for a lease, a waiting request or a booked item.
type Outcome uint8

// The outcomes of a change.
const (
	// LosesSeat means that a running lease ends at its program's next heartbeat.
	LosesSeat Outcome = iota
	// WaitEnds means that a waiting request is refused.
	WaitEnds
	// BookingUncovered means that the licenses no longer have the seats of a booked item.
	BookingUncovered
	// AboveCount means that a lease keeps seats that the licenses no longer cover.
	AboveCount
	// BookingDenied means that the policy will deny the job of a booked item.
	BookingDenied
)

// TryChange applies a command that concerns a tenant, and reports its outcomes. It omits those that were due anyway,
// unless the licenses of their feature change. It always omits a job that the policy already denies, because no license causes
// that. The index must be higher than that of the last entry. TryChange modifies the ledger, which must therefore be a copy.
func (ld *Ledger) TryChange(index uint64, tenant string, cmd Command, report func(Outcome, *Event)) *Refusal {
	index = ld.playOut(index, tenant, func(Outcome, *Event) {})
	type fate struct {
		Outcome
		ID
	}
	known := map[fate]bool{}
	ld.eachUncovered(tenant, func(o Outcome, e *Event) { known[fate{o, e.Lease.ID}] = true })
	before := ld.capacitiesByFeature(tenant)

	if refusal := ld.Apply(index, cmd).Refusal; refusal != nil {
		return refusal
	}
	ld.playOut(index+1, tenant, report)
	after := ld.capacitiesByFeature(tenant)
	ld.eachUncovered(tenant, func(o Outcome, e *Event) {
		k := vendorFeature{tenant, e.Vendor, e.Feature}
		if !known[fate{o, e.Lease.ID}] || o != BookingDenied && !slices.Equal(after[k], before[k]) {
			report(o, e)
		}
	})
	return nil
}

func (ld *Ledger) capacitiesByFeature(tenant string) map[vendorFeature][]Capacity {
	all := map[vendorFeature][]Capacity{}
	for _, c := range ld.Capacities(tenant) {
		k := vendorFeature{tenant, c.Vendor, c.Feature}
		all[k] = append(all[k], c)
	}
	return all
}

// playOut does what the next heartbeats and ticks would do to a tenant's programs. It returns the next unused index.
func (ld *Ledger) playOut(index uint64, tenant string, report func(Outcome, *Event)) uint64 {
	settle := func() {
		ld.Apply(index, Tick{})
		index++
		for i := range ld.events {
			switch e := &ld.events[i]; {
			case e.Tenant != tenant:
			case e.Kind == Ended && e.Release == ReleasedLicenseExpired:
				report(LosesSeat, e)
			case e.Kind == Dequeued && e.Reason != "":
				report(WaitEnds, e)
			}
		}
		ld.events = ld.events[:0]
	}

	for again := true; again; {
		for settle(); ld.HasQueueBacklog(); {
			settle()
		}
		var ending []sessionSlot
		ld.eachLeaseOfTenant(tenant, func(slot leaseSlot) {
			if ld.mustEnd(slot) {
				ending = append(ending, ld.leases.At(slot).Session)
			}
		})
		// The next round serves the queue once. Serving it after each session would cost sessions times waiters.
		for _, session := range slices.Backward(ending) { // the list of excess seats is cheapest to shorten at its end
			ld.endUnlicensed(session)
		}
		again = len(ending) > 0
	}
	return index
}

func (ld *Ledger) eachLeaseOfTenant(tenant string, visit func(leaseSlot)) {
	for slot := range ld.eachLease {
		if ld.pools.At(ld.poolAt(slot)).Tenant == tenant {
			visit(slot)
		}
	}
}

// eachUncovered reports the held leases and the booked items of a tenant whose seats the licenses do not cover, and the
// booked items whose job the policy denies.
func (ld *Ledger) eachUncovered(tenant string, report func(Outcome, *Event)) {
	var e Event
	lacking := map[poolSlot]int{} // borrowed seats are never chosen as excess, so those beyond the licenses are counted off here
	for _, pool := range ld.poolsOf(tenant) {
		if p := ld.pools.At(pool); p.ReplacedBy != nil {
			lacking[pool] = int(p.Charged)
		} else if p.Charged > 0 && ld.choosesExcess(pool) {
			lacking[pool] = -ld.roomOf(pool)
		}
	}
	lent := map[seatGroup]bool{}
	uncovered := func(x groupInPool) bool {
		if lacking[x.pool] > 0 && !lent[x.group] && ld.rankOf(x.group) == rankKept {
			lacking[x.pool] -= len(ld.seatsAt(x.group))
			lent[x.group] = true
		}
		return x.pool != 0 && (lent[x.group] || ld.isExcess(x.group))
	}
	ld.eachLeaseOfTenant(tenant, func(slot leaseSlot) {
		groups := ld.groupsOf(slot)
		if seat, payment := uncovered(groups[0]), uncovered(groups[1]); (seat || payment) && ld.stillHeld(slot) {
			e = ld.leaseEvent(Granted, slot)
			report(AboveCount, &e)
		}
	})

	for _, slot := range ld.bookingsOf(tenant) {
		r := ld.bookingAt(slot)
		for k, line := range r.Lines {
			e = ld.bookingEvent(BookingChanged, r, k)
			e.Count = line.Item.Count
			switch {
			case e.Count == 0:
			case ld.uncovered(line):
				report(BookingUncovered, &e)
			case ld.refusalOfJob(r, &line) != nil:
				report(BookingDenied, &e)
			}
		}
	}
}

// HasWaiters reports whether a request of a tenant is in the wait queue.
func (v *View) HasWaiters(tenant string) bool {
	ld := v.withoutIndexes()
	for _, entry := range ld.eachEntry {
		if ld.owner(entry.session()).tenant() == tenant {
			return true
		}
	}
	return false
}

// HasHolders reports whether seats of a tenant are in use or booked.
func (v *View) HasHolders(tenant string) bool {
	for _, r := range v.t.eachBooking {
		if r.Tenant == tenant {
			return true
		}
	}
	return slices.ContainsFunc(v.pools.Of(tenant), func(pool poolSlot) bool { return v.t.pools.At(pool).Charged > 0 })
}

// Programs yields a Granted event for each lease that heartbeats keep alive, and a Queued event for each waiting checkout.
// Each event is valid only until yield returns.
func (v *View) Programs(yield func(*Event) bool) {
	ld := v.withoutIndexes()
	var e Event
	for slot := range ld.eachLease {
		if ld.pinAt(slot) != nil {
			continue
		}
		if e = ld.leaseEvent(Granted, slot); !yield(&e) {
			return
		}
	}
	for _, entry := range ld.eachEntry {
		session, it := entry.session(), entry.Items[0]
		e = Event{Kind: Queued, Tenant: ld.owner(session).tenant(), Feature: it.Feature, Count: it.Count, Session: ld.sessions.At(session).ID, Principal: ld.principalOf(session)}
		if !entry.Cancelled && entry.Books == "" && !yield(&e) {
			return
		}
	}
}
