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

// confirmByCheckout lets a program that asks for a feature again have the seats that it lost as idle. They stay in use if they
// would go to an earlier waiter instead, because the program may only be repeating a request.
func (ld *Ledger) confirmByCheckout(req *request) {
	if req.row == nil {
		return
	}
	var confirmed []leaseSlot
	ld.eachLeaseOf(req.row, func(slot leaseSlot, l *leaseRow) {
		asked := func(it Item) bool { return it.Feature == ld.pools.At(ld.poolAt(slot)).Feature }
		if !ld.awaitsConfirmation(slot) || !slices.ContainsFunc(req.Items, asked) {
			return
		}
		lingers := ld.inUseUntil(slot, idleConfirmed, matched{}) > ld.Now()
		if lingers || !ld.isAwaited(ld.poolAt(slot), req) && !ld.isAwaited(ld.payerOf(l.Charge), req) {
			confirmed = append(confirmed, slot)
		}
	})
	for _, slot := range confirmed {
		ld.end(slot, idleConfirmed, ReleasedTimeout, ld.matchSession(req.slot))
	}
}

// isAwaited reports whether the waiters ahead of a request claim more seats of a pool than are free. The pool may be 0.
func (ld *Ledger) isAwaited(pool poolSlot, req *request) bool {
	if pool == 0 {
		return false
	}
	unclaimed := max(0, ld.unbooked(pool)-ld.keptByReservations(pool))
	ld.eachClaim(pool, ld.turnOf(req), new(claimScan), func(x claim) bool {
		unclaimed -= x.need
		return unclaimed >= 0
	})
	return unclaimed < 0
}
