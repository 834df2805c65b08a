package lease

import (
	"slices"
	"time"
)

// The idle timeout reclaims a seat in the response to a heartbeat, which may never arrive. The lease therefore keeps its seats
// until its program confirms the loss with a check-in, or until the program's previous heartbeat has run out.

// reclaimIdle ends those leases of a session whose idle timeout has passed. The timeout comes from the policy,
// but is never shorter than the vendor's minimum.
func (ld *Ledger) reclaimIdle(session sessionSlot, idle time.Duration) {
	if idle <= 0 || len(ld.compiled.tenants) == 0 {
		return
	}
	who := ld.matchSession(session)
	var gone []leaseSlot
	ld.eachLeaseOf(ld.sessions.At(session), func(slot leaseSlot, l *leaseRow) {
		pool := ld.charges.At(l.Charge).Pool
		if r := ld.rulesOf(pool).setting(RuleIdleTimeout, ld.matchLease(slot, who).is); r != nil && ld.pinAt(slot) == nil && idle >= max(r.Time, idleFloor(ld.pools.At(pool))) {
			gone = append(gone, slot)
		}
	})
	for _, slot := range gone {
		ld.end(slot, idled, ReleasedTimeout, who)
	}
}

// idleFloor returns the minimum idle time after which a seat of the pool may be reclaimed.
func idleFloor(p *PoolRecord) time.Duration {
	if p.IdleFloor > 0 {
		return p.IdleFloor
	}
	return MinIdleTimeout
}

// awaitsConfirmation reports whether a lease was reclaimed as idle, and its program may not know that yet.
func (ld *Ledger) awaitsConfirmation(slot leaseSlot) bool {
	p := ld.pinAt(slot)
	return p != nil && p.Kind == PinIdle
}

// mayConfirm reports whether a check-in of a lease by a session confirms the loss of that lease.
func (ld *Ledger) mayConfirm(session sessionSlot, r Ref) bool {
	slot := ld.findLease(r.ID)
	return slot != 0 && ld.awaitsConfirmation(slot) && ld.leases.At(slot).Session == session && selects(r.Token, ld.leases.At(slot).Token)
}

// confirmByCheckout lets a program that asks for a feature again have the seats that it lost as idle. If somebody waits for
// them, they stay in use, because they would go to the waiter although the program may only be repeating a request.
func (ld *Ledger) confirmByCheckout(session sessionSlot, items []Item) {
	var confirmed []leaseSlot
	ld.eachLeaseOf(ld.sessions.At(session), func(slot leaseSlot, l *leaseRow) {
		if !ld.awaitsConfirmation(slot) {
			return
		}
		pool, payer := ld.poolAt(slot), ld.payerOf(l.Charge)
		wanted := ld.waiting(pool) > 0 || payer != 0 && ld.waiting(payer) > 0
		if !wanted && slices.ContainsFunc(items, func(it Item) bool { return it.Feature == ld.pools.At(pool).Feature }) {
			confirmed = append(confirmed, slot)
		}
	})
	for _, slot := range confirmed {
		ld.end(slot, idleConfirmed, ReleasedTimeout, ld.matchSession(session))
	}
}
