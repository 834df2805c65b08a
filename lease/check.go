package lease

import (
	"errors"
	"fmt"
	"slices"
)

// Check verifies that the ledger is consistent and that a snapshot of it would load. It returns the first problem that
// it finds. Check scans the whole ledger, so only tests and the simulator run it after each command. A node checks its
// ledger after restoring a snapshot.
func (ld *Ledger) Check() error {
	l := Loader{ledger: ld}
	l.checkRecords()
	if l.err != nil {
		return l.err
	}
	if ld.queue.claimsOutdated() { // a read would update them, although it holds only the shared lock
		return errors.New("the last command left the claims of the wait queue outdated")
	}
	if err := ld.checkIndexes(); err != nil {
		return err
	}
	if err := ld.checkRules(); err != nil {
		return err
	}
	return ld.waitlists.check(ld)
}

// checkIndexes verifies that every session, lease and shared charge is indexed. The check is unnecessary right after
// the indexes have been rebuilt.
func (ld *Ledger) checkIndexes() (err error) {
	ld.eachSession(func(i sessionSlot, s *sessionRow) bool {
		if ld.findSession(s.ID) != i {
			err = fmt.Errorf("session %s cannot be found", s.ID)
		}
		return err == nil
	})
	ld.eachLease(func(i leaseSlot, _ *leaseRow) bool {
		if err == nil && ld.leaseByHandle(ld.handleOf(i)) != i {
			err = fmt.Errorf("lease %d cannot be found by its handle", i)
		}
		return err == nil
	})
	ld.eachCharge(func(i chargeSlot, ch *chargeRow) bool {
		if ch.Shared && !ld.sharedByDraw(ch.Pool) && err == nil && !ld.groupIndexed(ld.shareKeyAt(i), seatGroup(i)) {
			err = fmt.Errorf("seat allocation %d is missing from the index of shared seats", i)
		}
		return err == nil
	})
	return err
}

func (ld *Ledger) checkRules() error {
	for _, check := range []func() error{
		ld.checkLeases,
		ld.checkCharges,
		ld.checkPools,
		ld.checkHeldBack,
		ld.checkExcess,
		ld.checkSessions,
		ld.checkPins,
		ld.checkDraws,
		ld.checkPinned,
		ld.checkQueue,
		ld.checkBookings,
		ld.checkExternal,
		ld.checkPolicies,
		ld.checkTenants,
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

func (ld *Ledger) checkLeases() (err error) {
	live := 0
	ld.leases.All(func(i leaseSlot, l *leaseRow) bool {
		if l.free() {
			return true
		}
		live++
		id := l.id(i)
		s := ld.sessions.At(l.Session)
		ch := ld.charges.At(l.Charge)
		switch {
		case uint64(id>>slotBits) > ld.Grants:
			err = fmt.Errorf("lease %d has an ID that has not been issued yet", id)
		case s == nil || s.ID.IsZero():
			err = fmt.Errorf("lease %d has no live session", id)
		case ch == nil || ch.Pool == 0:
			err = fmt.Errorf("lease %d has no seat allocation", id)
		case l.Count < 1 || int(l.Count) > len(ld.seats(l.Charge)):
			err = fmt.Errorf("lease %d has a count of %d, but its seat allocation has a size of %d", id, l.Count, len(ld.seats(l.Charge)))
		case l.Token > ld.High || l.Granted > ld.Now():
			err = fmt.Errorf("lease %d has a fencing token or grant time in the future", id)
		default:
			if key, ok := ld.leaseIndex.byDeadline().KeyOf(ch.Pool, i); !ok || key > ld.leaseDue(i) {
				err = fmt.Errorf("lease %d is missing from the expiry index, or is indexed too late", id)
			}
		}
		return err == nil
	})
	if err == nil && (live != ld.leaseIndex.liveCount() || live != ld.leaseIndex.byDeadline().Len()) {
		err = fmt.Errorf("lease counts differ: %d in the table, %d in the counter, %d in the expiry index", live, ld.leaseIndex.liveCount(), ld.leaseIndex.byDeadline().Len())
	}
	return err
}

func (ld *Ledger) checkCharges() (err error) {
	members := 0
	ld.charges.All(func(i chargeSlot, ch *chargeRow) bool {
		if ch.Pool == 0 {
			return true
		}
		p := ld.pools.At(ch.Pool)
		if p == nil || p.Feature == "" || len(ld.members(i)) == 0 || len(ld.members(i)) > maxMembers {
			err = fmt.Errorf("seat allocation %d has no pool or no lease", i)
			return false
		}
		sharers := len(ld.sharers(nil, seatGroup(i)))
		overfull := len(ld.members(i)) > 1
		if ch.Shared {
			overfull = sharers > p.Share.MaxSessions
		}
		if overfull || len(ld.members(i)) > sharers+1 {
			err = fmt.Errorf("feature %s: a seat allocation is shared too widely (sessions: %d, limit: %d, leases: %d)", p.Feature, sharers, p.Share.MaxSessions, len(ld.members(i)))
			return false
		}
		most := uint32(0)
		var key shareKey
		members += len(ld.members(i))
		for n, m := range ld.members(i) {
			l := ld.leases.At(m)
			if l == nil || l.free() || l.Charge != i || slices.Contains(ld.members(i)[:n], m) {
				err = fmt.Errorf("seat allocation %d lists lease %d, which does not belong to it", i, m)
				return false
			}
			most = max(most, l.Count)
			if len(ld.members(i)) == 1 {
				break // with only one lease, there are no users or hosts to compare
			}
			k := ld.shareKeyOfLease(ch.Pool, m)
			reported := Principal{User: ld.holderOf(m).User}
			twoDomains := func(other leaseSlot) bool { return !ld.sameUser(Principal{User: ld.holderOf(other).User}, reported) }
			if n > 0 && k != key || k.user != "" && slices.ContainsFunc(ld.members(i)[:n], twoDomains) {
				err = fmt.Errorf("seat allocation %d is shared by different users or hosts", i)
				return false
			}
			key = k
		}
		if int(most) != len(ld.seats(i)) {
			err = fmt.Errorf("seat allocation %d has a size of %d, but its largest lease has a count of %d", i, len(ld.seats(i)), most)
		}
		for _, n := range ld.seats(i) {
			if seat := p.Seats.At(n); seat == nil || seat.group() != seatGroup(i) {
				err = fmt.Errorf("feature %s: seat %d does not point to the seat allocation that holds it", p.Feature, n)
			}
		}
		return err == nil
	})
	if err == nil && members != ld.leaseIndex.liveCount() {
		err = fmt.Errorf("the seats in use belong to %d leases, but %d leases exist", members, ld.leaseIndex.liveCount())
	}
	return err
}

func (ld *Ledger) checkPools() (err error) {
	charges := map[poolSlot]int{}
	ld.eachCharge(func(i chargeSlot, ch *chargeRow) bool {
		charges[ch.Pool] += len(ld.seats(i))
		return true
	})
	ld.eachDraw(func(_ drawSlot, d *drawRow) bool {
		charges[d.Pool] += len(d.Seats)
		return true
	})
	leases := map[poolSlot]uint64{}
	ld.eachLease(func(_ leaseSlot, l *leaseRow) bool {
		leases[ld.charges.At(l.Charge).Pool]++
		return true
	})
	ld.pools.All(func(i poolSlot, p *PoolRecord) bool {
		if p.Feature == "" {
			return true
		}
		taken := 0
		p.EachSeat(func(n uint32, s SeatRecord) bool {
			if s.group() != 0 {
				taken++
			}
			if s.Last > ld.High {
				err = fmt.Errorf("feature %s: seat %d has a fencing token that has not been issued yet", p.Feature, n)
			}
			return true
		})
		if taken != int(p.Charged) || taken != charges[i] {
			err = fmt.Errorf("feature %s: counts of seats in use differ: %d in the seat table, %d in the counter, %d in seat allocations and license token allocations", p.Feature, taken, p.Charged, charges[i])
		}
		if p.Grants-p.Releases != leases[i] {
			err = fmt.Errorf("feature %s: grants (%d) minus releases (%d) do not equal the live leases (%d)", p.Feature, p.Grants, p.Releases, leases[i])
		}
		return err == nil
	})
	return err
}

func (ld *Ledger) checkSessions() (err error) {
	total := 0
	ld.sessions.All(func(i sessionSlot, s *sessionRow) bool {
		if s.ID.IsZero() {
			return true
		}
		pools := map[poolSlot]ID{} // stays empty if the session has only one lease
		n := 0
		last := leaseSlot(0)
		for slot := s.First; slot != 0 && n <= int(s.Leases); slot = ld.leases.At(slot).next() {
			l := ld.leases.At(slot)
			if l == nil || l.Session != i || l.Prev != last {
				err = fmt.Errorf("session %s: its list of leases is broken at slot %d", s.ID, slot)
				return false
			}
			pool := ld.charges.At(l.Charge).Pool
			if other, twice := pools[pool]; twice && ld.stillHeld(slot) {
				err = fmt.Errorf("session %s holds leases %d and %d for one feature", s.ID, other, l.id(slot))
				return false
			}
			if s.Leases > 1 && ld.stillHeld(slot) {
				pools[pool] = l.id(slot)
			}
			n++
			last = slot
		}
		if n != int(s.Leases) || last != s.Tail {
			err = fmt.Errorf("session %s: lease counts differ: %d in its list, %d in the counter", s.ID, n, s.Leases)
		}
		total += n
		return err == nil
	})
	if err == nil && total != ld.leaseIndex.liveCount() {
		err = fmt.Errorf("the sessions hold %d leases, but %d leases exist", total, ld.leaseIndex.liveCount())
	}
	return err
}
