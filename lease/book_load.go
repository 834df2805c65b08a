package lease

import "fmt"

// Loader builds a Ledger from the records of a snapshot. A Loader remembers the first invalid record, and Finish reports
// it as an error.
type Loader struct {
	ledger *Ledger
	err    error
}

// NewLoader returns a Loader for a new Ledger.
func NewLoader(h Header) *Loader {
	ld := NewLedger()
	ld.Header = h
	return &Loader{ledger: ld}
}

// License adds an installed license. Licenses must be added in sorted order.
func (l *Loader) License(x *License) { l.ledger.licenses = append(l.ledger.licenses, x) }

// Session adds a session at the given slot.
func (l *Loader) Session(row uint32, r SessionRecord) {
	slot := sessionSlot(row)
	l.fresh("session", row, !r.ID.IsZero(), l.ledger.sessions.Edit(l.ledger.gen, slot).ID.IsZero())
	if r.Leases > MaxLeasesPerSession {
		l.fail("session %d has %d leases", row, r.Leases)
	}
	if l.err == nil {
		l.ledger.putSession(slot, &r)
	}
}

// Lease adds a lease at the given slot.
func (l *Loader) Lease(row uint32, r LeaseRecord) {
	slot := leaseSlot(row)
	to := l.ledger.leases.Edit(l.ledger.gen, slot)
	l.fresh("lease", row, r.ID>>slotBits != 0, to.free())
	if uint32(r.ID&maxSlot) != row || r.Next > maxSlot {
		l.fail("lease %d is stored in the wrong slot (%d)", r.ID, slot)
	}
	*to = rowOfLease(&r)
	if r.Handle != 0 {
		*l.ledger.handles.Edit(l.ledger.gen, slot) = r.Handle
	}
	l.profile(slot, r.Profile)
	l.ledger.setRequestedVersion(slot, r.RequestedVersion)
	l.ledger.setRequestedWait(slot, r.RequestedWait)
}

// Charge adds a group of seats in use at the given slot.
func (l *Loader) Charge(row uint32, r ChargeRecord) {
	slot := chargeSlot(row)
	l.fresh("seat allocation", row, r.Pool != 0, l.ledger.charges.Edit(l.ledger.gen, slot).Pool == 0)
	if r.N > maxMembers {
		l.fail("seat allocation %d has too many leases (%d)", row, r.N)
		return
	}
	if l.err == nil {
		l.ledger.putCharge(slot, &r)
	}
}

// Pool adds a pool at the given slot. Call Seat afterward to add its seats.
func (l *Loader) Pool(slot uint32, r PoolRecord) {
	to := l.ledger.pools.Edit(l.ledger.gen, poolSlot(slot))
	l.fresh("pool", slot, r.Feature != "", to.Feature == "")
	*to = r
}

// Seat adds a seat to a pool that was added earlier.
func (l *Loader) Seat(row, number uint32, s SeatRecord) {
	pool := poolSlot(row)
	if p := l.ledger.pools.At(pool); p == nil || p.Feature == "" {
		l.fail("seat %d belongs to no pool", number)
		return
	}
	*l.ledger.pools.Edit(l.ledger.gen, pool).Seats.Edit(l.ledger.gen, number) = s
}

// Finish builds the indexes and returns the Ledger. Finish fails if the records are inconsistent or break a licensing
// rule.
func (l *Loader) Finish() (*Ledger, error) {
	if l.checkRecords(); l.err != nil {
		return nil, l.err
	}
	if err := l.ledger.reindex(); err != nil {
		return nil, err
	}
	if err := l.ledger.checkRules(); err != nil {
		return nil, err
	}
	return l.ledger, nil
}

func (l *Loader) checkRecords() {
	for _, check := range []func(){l.checkPools, l.checkSessions, l.checkCharges, l.checkLeases, l.checkLicenses, l.checkDraws, l.checkQueue, l.checkBookings, l.checkExternal} {
		if l.err == nil {
			check()
		}
	}
}

func (l *Loader) fail(format string, args ...any) {
	if l.err == nil {
		l.err = fmt.Errorf("snapshot: "+format, args...)
	}
}

func (l *Loader) fresh(what string, slot uint32, used, free bool) {
	if !used || !free {
		l.fail("%s %d is empty or duplicated", what, slot)
	}
}

// The following checks verify that records refer only to records that exist, so that reindex and Check can
// safely follow the references.

func (l *Loader) checkPools() {
	l.ledger.eachPool(func(i poolSlot, p *PoolRecord) bool {
		life, grace, share := p.Profile.Lifespan, p.Profile.Grace, p.Share.MaxSessions
		if life < MinTTL || life > MaxTTL || grace < 0 || grace > MaxGrace || p.Share.By != 0 && (share < 1 || share > MaxShareSessions || p.Share.Total < 0) || !p.Draw.possible() {
			l.fail("pool %d has an invalid profile or share rule", i)
		}
		return l.err == nil
	})
}

func (l *Loader) checkSessions() {
	l.ledger.eachSession(func(i sessionSlot, s *sessionRow) bool {
		span, extra := l.ledger.spanOf(s), l.ledger.extra(i)
		if span.Lifespan < 0 || span.Lifespan > MaxTTL || span.Grace < 0 || span.Grace > MaxGrace || s.Renewed < 0 || s.Renewed > l.ledger.Now() ||
			extra.told < 0 || extra.told > len(extra.lost) || extra.done != nil && extra.done.Kind > DoneCheckIn {
			l.fail("session %d is in an invalid state", i)
		}
		return l.err == nil
	})
}

func (l *Loader) checkCharges() {
	l.ledger.eachCharge(func(i chargeSlot, g *chargeRow) bool {
		members := l.ledger.members(i)
		if p := l.ledger.pools.At(g.Pool); p == nil || p.Feature == "" || len(members) < 1 || len(members) > maxMembers {
			l.fail("seat allocation %d has no pool or no lease", i)
			return false
		}
		for _, m := range members {
			if x := l.ledger.leases.At(m); x == nil || x.free() || x.Charge != i {
				l.fail("seat allocation %d lists lease %d, which does not belong to it", i, m)
			}
		}
		return l.err == nil
	})
}

func (l *Loader) checkLeases() {
	l.ledger.eachLease(func(i leaseSlot, x *leaseRow) bool {
		s, g := l.ledger.sessions.At(x.Session), l.ledger.charges.At(x.Charge)
		if s == nil || s.ID.IsZero() || g == nil || g.Pool == 0 {
			l.fail("lease %d has no session or no seat allocation", i)
			return false
		}
		for _, n := range [...]leaseSlot{x.next(), x.Prev} {
			if y := l.ledger.leases.At(n); n != 0 && (y == nil || y.free()) {
				l.fail("lease %d links to lease slot %d, which is empty", i, n)
			}
		}
		if h := l.ledger.handles.At(i); (h != nil && *h != 0) != l.ledger.applies(handleSequence) {
			l.fail("lease %d must have a handle from log version 2 on, and none before", i)
		}
		return l.err == nil
	})
}

// checkLicenses verifies that the licenses are sorted and that every entitlement has a pool.
func (l *Loader) checkLicenses() {
	pools := map[PoolKey]bool{}
	l.ledger.eachPool(func(i poolSlot, p *PoolRecord) bool {
		if pools[p.PoolKey] {
			l.fail("pool %d has the same key as another pool", i)
		}
		pools[p.PoolKey] = true
		return l.err == nil
	})
	for n, x := range l.ledger.licenses {
		if n > 0 && compareLicenses(l.ledger.licenses[n-1], x) >= 0 {
			l.fail("license %q is out of order", x.ID)
		}
		x.eachLine(func(e *Entitlement, _ string) {
			if !pools[x.poolKey(e)] {
				l.fail("feature %q of license %q has no pool", e.Feature, x.ID)
			}
		})
	}
}
