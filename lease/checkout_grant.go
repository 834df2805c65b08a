package lease

import (
	"slices"
	"time"
)

// grant creates a lease on the seats that were chosen for an item, and returns the lease's slot. The wait argument
// is how long the request was willing to wait.
func (ld *Ledger) grant(index uint64, session sessionSlot, who matched, p *plan, wait time.Duration) leaseSlot {
	if p.lingers != 0 && p.charge == 0 { // free the lingering seats, so that the new lease can take them
		ld.release(p.lingers, ReleasedLingerOver)
	}
	for _, slot := range ld.leasesOn(p.draw.takesOver) {
		ld.release(slot, ReleasedLingerOver)
	}
	slot, s := ld.leaseIndex.freeSlots().Take(), ld.sessions.Edit(ld.gen, session)
	ld.Grants++
	if s.Rev == unleasedRev {
		ld.tenants.countSession(ld.owner(session).tenant(), 0, -1)
		s.Rev++
	}
	charge := p.charge
	if charge == 0 {
		shared := (p.booked.Seats == 0 || ld.applies(jobsShareBookedSeats)) && !p.alone && ld.shares(ld.pools.At(p.pool).Share.By, who.Principal)
		charge = ld.newCharge(p.pool, shared)
	} else {
		ld.postCharge(charge, -1, who)
	}
	p.seats = max(0, p.item.Count-len(ld.seats(charge)))
	ld.chargeSeats(charge, p.seats)
	if p.booked.Seats != 0 {
		ld.useBooked(slot, charge, p.booked)
	}
	ld.addMember(charge, slot)
	l := ld.leases.Edit(ld.gen, slot)
	*l = leaseRow{
		grantAndNext: ld.Grants << slotBits, Session: session, Charge: charge,
		Count: uint32(p.item.Count), Granted: ld.Now(), Since: ld.Calendar(),
	}
	ld.assignHandle(slot)
	ld.setRequestedVersion(slot, p.item.Version)
	ld.setRequestedWait(slot, wait)
	if p.draw.pool != 0 {
		ld.payForCharge(charge, session, who, p.draw)
	}
	if g := ld.charges.At(charge); p.charge == 0 && g.Shared && !ld.sharedByDraw(p.pool) {
		ld.indexGroup(ld.shareKeyAt(charge), seatGroup(charge))
	}
	l.Token = ld.issueToken(index, charge, l.Count)
	if who.is != nil {
		ld.postCharge(charge, 1, who)
		ld.setProfile(slot, p.pool, who)
	}
	ld.link(s, slot, l)
	ld.pools.Edit(ld.gen, p.pool).Grants++
	ld.extendSpan(s, ld.profileOf(slot))
	ld.leaseIndex.add(p.pool, slot, ld.leaseDue(slot))
	ld.postMirrored(p.pool, who.Principal, p.item.Count)
	if ld.shareIndex.hasHeaps() {
		ld.reindexGroup(ld.groupOf(slot))
	}
	ld.events = append(ld.events, ld.leaseEvent(Granted, slot))
	// A grant can let waiting requests proceed in two ways. If the granted seats count toward a reservation, the
	// reservation holds back fewer free seats. A waiting session may also be able to share the granted seats.
	if !ld.queue.empty() && (p.booked.Seats != 0 || p.seats > 0 && ld.charges.At(charge).Shared) {
		ld.markForService(p.pool)
		ld.markForService(ld.payerOf(charge))
	}
	if p.lingers != 0 && p.charge != 0 { // the new lease has joined the group, so the seats stay in use
		ld.release(p.lingers, ReleasedLingerOver)
	}
	if p.replaces != 0 {
		ld.evictSharer(p.replaces)
	}
	if who.is != nil {
		own := func(x *QueueRecord) bool { return x.session() == session && slices.Contains(x.Items, p.item) }
		ld.reviewCaps(p.pool, who, own)
		ld.reviewCaps(ld.payerOf(charge), who, own)
	}
	ld.outdateClaims(session)
	return slot
}

// chargeSeats adds the n lowest-numbered free seats to a group of seats in use.
func (ld *Ledger) chargeSeats(charge chargeSlot, n int) {
	if n == 0 {
		return
	}
	pool := ld.charges.At(charge).Pool
	seats := append(make([]uint32, 0, len(ld.seats(charge))+n), ld.seats(charge)...)
	seats = ld.takeSeats(seats, pool, n, seatGroup(charge))
	ld.setCharge(charge, ld.members(charge), seats)
	ld.updateHeldBack(pool)
}

// issueToken returns the fencing token for a new lease on the first n seats of a group. The token is
// the Raft index, raised if necessary to exceed every earlier token of those seats. The token is
// stored on those seats, and on the license tokens or suite seats that pay for them.
func (ld *Ledger) issueToken(index uint64, charge chargeSlot, n uint32) Token {
	used := [2]struct {
		pool  poolSlot
		seats []uint32
	}{{ld.charges.At(charge).Pool, ld.seats(charge)[:n]}}
	if draw := ld.drawOf(charge); draw != 0 {
		used[1].pool, used[1].seats = ld.draws.At(draw).Pool, ld.draws.At(draw).Seats
	}
	t := max(Token(index), ld.Floor+1)
	for _, u := range used {
		for _, number := range u.seats {
			t = max(t, ld.pools.At(u.pool).Seats.At(number).Last+1)
		}
	}
	for _, u := range used {
		for _, number := range u.seats {
			ld.pools.Edit(ld.gen, u.pool).Seats.Edit(ld.gen, number).Last = t
		}
	}
	ld.High = max(ld.High, t)
	return t
}

// link appends a lease to the list of its session.
func (ld *Ledger) link(s *sessionRow, slot leaseSlot, l *leaseRow) {
	if s.Leases == 0 {
		ld.sessionIndex.due.Remove(l.Session) // a session with leases does not expire
	}
	if s.Tail == 0 {
		s.First = slot
	} else {
		ld.leases.Edit(ld.gen, s.Tail).setNext(slot)
	}
	l.Prev, s.Tail = s.Tail, slot
	s.Leases++
}

func (ld *Ledger) leaseEvent(k EventKind, slot leaseSlot) Event {
	l := ld.leases.At(slot)
	s := ld.sessions.At(l.Session)
	p := ld.pools.At(ld.charges.At(l.Charge).Pool)
	return Event{
		InstanceID: ld.owner(l.Session).instance(), Wait: ld.requestedWait(slot),
		Kind: k, At: ld.Now(), Date: ld.Calendar(), Start: l.Granted, StartDate: l.Since,
		Lease: Ref{l.id(slot), l.Token}, Tenant: p.Tenant, Feature: p.Feature, Version: p.Version,
		Count: int(l.Count), Session: s.ID, Principal: ld.principalOf(l.Session), Vendor: p.Vendor, Charge: uint32(l.Charge),
		External: ld.sourceOf(ld.charges.At(l.Charge).Pool),
	}
}

// showLease describes a lease for use in a response.
func (ld *Ledger) showLease(slot leaseSlot) Lease {
	l := ld.leases.At(slot)
	p := ld.pools.At(ld.charges.At(l.Charge).Pool)
	s := ld.sessions.At(l.Session)
	end, grace := ld.deadlineOf(slot), ld.profileOf(slot).Grace
	x := Lease{
		Ref: Ref{l.id(slot), l.Token}, Handle: ld.handleOf(slot),
		Tenant: p.Tenant, Feature: p.Feature, Version: p.Version, Count: int(l.Count),
		Seats: make([]int, l.Count), State: Active,
		Remaining: max(0, end.Sub(ld.Now())), Grace: grace,
		Since: l.Since, Session: s.ID, Principal: ld.principalOf(l.Session), InstanceID: ld.owner(l.Session).instance(),
		Rev: s.Rev, Deadline: end, Vendor: p.Vendor, Charge: uint32(l.Charge), Sharers: len(ld.members(l.Charge)) - 1,
		Origin: ld.originOf(ld.poolAt(slot)), RequestedVersion: ld.requestedVersion(slot),
	}
	for i, n := range ld.seats(l.Charge)[:l.Count] {
		x.Seats[i] = int(n)
	}
	if p.Draw.Of != "" {
		x.Drawn = ld.showDraw(ld.drawOf(l.Charge))
	}
	if end <= ld.Now() {
		x.State = Expiring
		x.Grace = max(0, end.Add(grace).Sub(ld.Now()))
	}
	x.Overdraft = ld.poolIndex.overdrawn(ld.poolAt(slot), ld.seats(l.Charge))
	if draw := ld.drawOf(l.Charge); draw != 0 && ld.applies(overdraftOfPayers) {
		d := ld.draws.At(draw)
		x.Overdraft = x.Overdraft || ld.poolIndex.overdrawn(d.Pool, d.Seats)
	}
	if pin := ld.pinAt(slot); pin != nil {
		x.State, x.Deadline, x.Until = ld.stateOf(slot), pin.End, pin.Until
		x.Remaining, x.Grace = max(0, pin.End.Sub(ld.Now())), 0
	}
	if ld.isExternal(slot) {
		ld.showExternalLease(slot, &x)
	}
	return x
}

// overdrawn reports whether one of the seats is beyond the licensed count. The lowest free seat is always
// granted first, so it is enough to compare seat numbers.
func (x *poolIndex) overdrawn(pool poolSlot, seats []uint32) bool {
	st := &x.states[pool]
	return st.total > 0 && slices.Max(seats) > uint32(st.total)
}
