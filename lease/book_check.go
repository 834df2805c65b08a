package lease

import (
	"fmt"
	"slices"
)

// Check verifies that the ledger is consistent and that a snapshot of it would load. It returns the first problem that
// it finds. Check scans the whole ledger, so only tests and the simulator run it after each command. A node checks its
// ledger after restoring a snapshot.
func (b *Ledger) Check() error {
	l := Loader{b: b}
	if l.checkRecords(); l.err != nil {
		return l.err
	}
	if err := b.checkIndexes(); err != nil {
		return err
	}
	return b.checkRules()
}

// checkIndexes verifies that every session, lease and shared group of seats is indexed. The check is unnecessary right
// after the indexes have been rebuilt.
func (b *Ledger) checkIndexes() (err error) {
	b.eachSession(func(i uint32, s *sessionRow) bool {
		if b.findSession(s.ID) != i {
			err = fmt.Errorf("session %s cannot be found", s.ID)
		}
		return err == nil
	})
	b.eachLease(func(i uint32, _ *leaseRow) bool {
		if err == nil && b.leaseNamed(b.handleOf(i)) != i {
			err = fmt.Errorf("lease %d cannot be found by its handle", i)
		}
		return err == nil
	})
	b.eachGroup(func(i uint32, g *groupRow) bool {
		if g.Shared && !b.sharedByDraw(g.Pool) && err == nil && !b.groupIndexed(b.shareKeyAt(i), seatGroup(i)) {
			err = fmt.Errorf("seat allocation %d is missing from the index of shared seats", i)
		}
		return err == nil
	})
	return err
}

func (b *Ledger) checkRules() error {
	for _, check := range []func() error{b.checkLeases, b.checkGroups, b.checkPools, b.checkHeldBack, b.checkSessions, b.checkPins, b.checkDraws, b.checkPinned, b.checkQueue, b.checkBookings, b.checkExternal, b.checkPolicies, b.checkTenants} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

func (b *Ledger) checkLeases() (err error) {
	live := 0
	b.leases.All(func(i uint32, l *leaseRow) bool {
		if l.free() {
			return true
		}
		live++
		id := l.id(i)
		s, g := b.sessions.At(l.Session), b.groups.At(l.Group)
		switch {
		case uint64(id>>slotBits) > b.Grants:
			err = fmt.Errorf("lease %d has an ID that has not been issued yet", id)
		case s == nil || s.ID.IsZero():
			err = fmt.Errorf("lease %d has no live session", id)
		case g == nil || g.Pool == 0:
			err = fmt.Errorf("lease %d has no seat allocation", id)
		case l.Count < 1 || int(l.Count) > len(b.seats(l.Group)):
			err = fmt.Errorf("lease %d has a count of %d, but its seat allocation has a size of %d", id, l.Count, len(b.seats(l.Group)))
		case l.Token > b.High || l.Granted > b.Now():
			err = fmt.Errorf("lease %d has a fencing token or grant time in the future", id)
		default:
			if key, ok := b.dueLeases.KeyOf(g.Pool, i); !ok || key > b.leaseDue(i) {
				err = fmt.Errorf("lease %d is missing from the expiry index, or is indexed too late", id)
			}
		}
		return err == nil
	})
	if err == nil && (live != b.liveLeases || live != b.dueLeases.Len()) {
		err = fmt.Errorf("lease counts differ: %d in the table, %d in the counter, %d in the expiry index", live, b.liveLeases, b.dueLeases.Len())
	}
	return err
}

func (b *Ledger) checkGroups() (err error) {
	members := 0
	b.groups.All(func(i uint32, g *groupRow) bool {
		if g.Pool == 0 {
			return true
		}
		p := b.pools.At(g.Pool)
		if p == nil || p.Feature == "" || len(b.members(i)) == 0 || len(b.members(i)) > maxMembers {
			err = fmt.Errorf("seat allocation %d has no pool or no lease", i)
			return false
		}
		sharers := len(b.sharers(nil, seatGroup(i)))
		if !g.Shared && len(b.members(i)) > 1 || g.Shared && sharers > p.Share.MaxSessions || len(b.members(i)) > sharers+1 {
			err = fmt.Errorf("feature %s: a seat allocation is shared too widely (sessions: %d, limit: %d, leases: %d)", p.Feature, sharers, p.Share.MaxSessions, len(b.members(i)))
			return false
		}
		most := uint32(0)
		var key shareKey
		members += len(b.members(i))
		for n, m := range b.members(i) {
			l := b.leases.At(m)
			if l == nil || l.free() || l.Group != i || slices.Contains(b.members(i)[:n], m) {
				err = fmt.Errorf("seat allocation %d lists lease %d, which does not belong to it", i, m)
				return false
			}
			most = max(most, l.Count)
			if len(b.members(i)) == 1 {
				break // with only one lease, there are no users or hosts to compare
			}
			k := b.shareKeyOfLease(g.Pool, m)
			if n > 0 && k != key {
				err = fmt.Errorf("seat allocation %d is shared by different users or hosts", i)
				return false
			}
			key = k
		}
		if int(most) != len(b.seats(i)) {
			err = fmt.Errorf("seat allocation %d has a size of %d, but its largest lease has a count of %d", i, len(b.seats(i)), most)
		}
		for _, n := range b.seats(i) {
			if seat := p.Seats.At(n); seat == nil || seat.Group != i {
				err = fmt.Errorf("feature %s: seat %d does not point to the seat allocation that holds it", p.Feature, n)
			}
		}
		return err == nil
	})
	if err == nil && members != b.liveLeases {
		err = fmt.Errorf("the seats in use belong to %d leases, but %d leases exist", members, b.liveLeases)
	}
	return err
}

func (b *Ledger) checkPools() (err error) {
	charges := map[uint32]int{}
	b.eachGroup(func(i uint32, g *groupRow) bool {
		charges[g.Pool] += len(b.seats(i))
		return true
	})
	b.eachDraw(func(_ uint32, d *DrawRecord) bool {
		charges[d.Pool] += len(d.Seats)
		return true
	})
	leases := map[uint32]uint64{}
	b.eachLease(func(_ uint32, l *leaseRow) bool {
		leases[b.groups.At(l.Group).Pool]++
		return true
	})
	b.pools.All(func(i uint32, p *PoolRecord) bool {
		if p.Feature == "" {
			return true
		}
		taken := 0
		p.EachSeat(func(n uint32, s SeatRecord) bool {
			if s.Group != 0 {
				taken++
			}
			if s.Last > b.High {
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

func (b *Ledger) checkSessions() (err error) {
	total := 0
	b.sessions.All(func(i uint32, s *sessionRow) bool {
		if s.ID.IsZero() {
			return true
		}
		pools := map[uint32]ID{} // stays empty if the session has only one lease
		n, last := 0, uint32(0)
		for slot := s.First; slot != 0 && n <= int(s.Leases); slot = b.leases.At(slot).next() {
			l := b.leases.At(slot)
			if l == nil || l.Session != i || l.Prev != last {
				err = fmt.Errorf("session %s: its list of leases is broken at slot %d", s.ID, slot)
				return false
			}
			pool := b.groups.At(l.Group).Pool
			if other, twice := pools[pool]; twice && b.stillHeld(slot) {
				err = fmt.Errorf("session %s holds leases %d and %d for one feature", s.ID, other, l.id(slot))
				return false
			}
			if s.Leases > 1 && b.stillHeld(slot) {
				pools[pool] = l.id(slot)
			}
			n, last = n+1, slot
		}
		if n != int(s.Leases) || last != s.Tail {
			err = fmt.Errorf("session %s: lease counts differ: %d in its list, %d in the counter", s.ID, n, s.Leases)
		}
		total += n
		return err == nil
	})
	if err == nil && total != b.liveLeases {
		err = fmt.Errorf("the sessions hold %d leases, but %d leases exist", total, b.liveLeases)
	}
	return err
}
