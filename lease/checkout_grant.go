package lease

import (
	"slices"
	"time"
)

// grant creates a lease on the seats that were chosen for an item, and returns the lease's slot. The wait argument
// is how long the request was willing to wait.
func (b *Ledger) grant(index uint64, session uint32, who matched, p *plan, wait time.Duration) uint32 {
	if p.lingers != 0 && p.group == 0 { // free the lingering seats, so that the new lease can take them
		b.release(p.lingers, ReleasedLingerOver)
	}
	for _, slot := range b.leasesOn(p.draw.takesOver) {
		b.release(slot, ReleasedLingerOver)
	}
	slot, s := b.leaseSlots.Take(), b.sessions.Edit(b.gen, session)
	b.Grants++
	if s.Rev == unleasedRev {
		b.countSession(b.owner(session).tenant(), 0, -1)
		s.Rev++
	}
	charge := p.group
	if charge == 0 {
		charge = b.groupSlots.Take()
		shared := (p.booked.Seats == 0 || !b.legacy()) && !p.alone && b.shares(b.pools.At(p.pool).Share.By, who.Principal)
		*b.groups.Edit(b.gen, charge) = groupRow{Pool: p.pool, Shared: shared}
	} else {
		b.postCharge(charge, -1, who)
	}
	p.seats = max(0, p.item.Count-len(b.seats(charge)))
	b.chargeSeats(charge, p.seats)
	if p.booked.Seats != 0 {
		b.useBooked(slot, charge, p.booked)
	}
	b.addMember(charge, slot)
	l := b.leases.Edit(b.gen, slot)
	*l = leaseRow{
		grantAndNext: b.Grants << slotBits, Session: session, Group: charge,
		Count: uint32(p.item.Count), Granted: b.Now(), Since: b.Calendar(),
	}
	b.assignHandle(slot)
	b.setRequestedVersion(slot, p.item.Version)
	b.setRequestedWait(slot, wait)
	if p.draw.pool != 0 {
		b.payForCharge(charge, session, who, p.draw)
	}
	if g := b.groups.At(charge); p.group == 0 && g.Shared && !b.sharedByDraw(p.pool) {
		b.indexGroup(b.shareKeyAt(charge), seatGroup(charge))
	}
	l.Token = b.issueToken(index, charge, l.Count)
	if who.is != nil {
		b.postCharge(charge, 1, who)
		b.setProfile(slot, p.pool, who)
	}
	if s.Leases == 0 {
		b.dueSessions.Remove(session) // a session with leases does not expire
	}
	b.link(s, slot, l)
	b.pools.Edit(b.gen, p.pool).Grants++
	b.extendSpan(s, b.profileOf(slot))
	b.dueLeases.Push(p.pool, slot, b.leaseDue(slot))
	b.liveLeases++
	b.postMirrored(p.pool, who.Principal, p.item.Count)
	if len(b.crowds.of) > 0 {
		b.reindexGroup(b.groupOf(slot))
	}
	b.events = append(b.events, b.leaseEvent(Granted, slot))
	// A grant can let waiting requests proceed in two ways. If the granted seats count toward a reservation, the
	// reservation holds back fewer free seats. A waiting session may also be able to share the granted seats.
	if b.queue.n > 0 && (p.booked.Seats != 0 || p.seats > 0 && b.groups.At(charge).Shared) {
		b.markForService(p.pool)
		b.markForService(b.payerOf(charge))
	}
	if p.lingers != 0 && p.group != 0 { // the new lease has joined the group, so the seats stay in use
		b.release(p.lingers, ReleasedLingerOver)
	}
	if p.replaces != 0 {
		b.evictSharer(p.replaces)
	}
	if who.is != nil {
		own := func(x *QueueRecord) bool { return x.Session == session && slices.Contains(x.Items, p.item) }
		b.reviewCaps(p.pool, who, own)
		b.reviewCaps(b.payerOf(charge), who, own)
	}
	b.outdateClaims(session)
	return slot
}

// chargeSeats adds the n lowest-numbered free seats to a group of seats in use.
func (b *Ledger) chargeSeats(charge uint32, n int) {
	if n == 0 {
		return
	}
	g := b.groups.Edit(b.gen, charge)
	p := b.pools.Edit(b.gen, g.Pool)
	seats := append(make([]uint32, 0, len(b.seats(charge))+n), b.seats(charge)...)
	for range n {
		number := b.state[g.Pool].seats.Take()
		p.Seats.Edit(b.gen, number).Group = charge
		seats = append(seats, number)
	}
	b.setGroup(charge, b.members(charge), seats)
	p.Charged += uint32(n)
	b.updateHeldBack(g.Pool)
}

// issueToken returns the fencing token for a new lease on the first n seats of a group. The token is
// the Raft index, raised if necessary to exceed every earlier token of those seats. The token is
// stored on those seats, and on the license tokens or suite seats that pay for them.
func (b *Ledger) issueToken(index uint64, charge uint32, n uint32) Token {
	used := [2]struct {
		pool  uint32
		seats []uint32
	}{{b.groups.At(charge).Pool, b.seats(charge)[:n]}}
	if draw := b.drawOf[charge]; draw != 0 {
		used[1].pool, used[1].seats = b.draws.At(draw).Pool, b.draws.At(draw).Seats
	}
	t := max(Token(index), b.Floor+1)
	for _, u := range used {
		for _, number := range u.seats {
			t = max(t, b.pools.At(u.pool).Seats.At(number).Last+1)
		}
	}
	for _, u := range used {
		for _, number := range u.seats {
			b.pools.Edit(b.gen, u.pool).Seats.Edit(b.gen, number).Last = t
		}
	}
	b.High = max(b.High, t)
	return t
}

func (b *Ledger) link(s *sessionRow, slot uint32, l *leaseRow) {
	if s.Tail == 0 {
		s.First = slot
	} else {
		b.leases.Edit(b.gen, s.Tail).setNext(slot)
	}
	l.Prev, s.Tail = s.Tail, slot
	s.Leases++
}

func (b *Ledger) leaseEvent(k EventKind, slot uint32) Event {
	l := b.leases.At(slot)
	s := b.sessions.At(l.Session)
	p := b.pools.At(b.groups.At(l.Group).Pool)
	return Event{
		InstanceID: b.owner(l.Session).instance(), Wait: b.requestedWait(slot),
		Kind: k, At: b.Now(), Date: b.Calendar(), Start: l.Granted, StartDate: l.Since,
		Lease: Ref{l.id(slot), l.Token}, Tenant: p.Tenant, Feature: p.Feature, Version: p.Version,
		Count: int(l.Count), Session: s.ID, Principal: b.principalOf(l.Session), Vendor: p.Vendor, Charge: l.Group,
		External: b.sourceOf(b.groups.At(l.Group).Pool),
	}
}

// showLease describes a lease for use in a response.
func (b *Ledger) showLease(slot uint32) Lease {
	l := b.leases.At(slot)
	p := b.pools.At(b.groups.At(l.Group).Pool)
	s := b.sessions.At(l.Session)
	st := &b.state[b.poolAt(slot)]
	end, grace := b.deadlineOf(slot), b.profileOf(slot).Grace
	x := Lease{
		Ref: Ref{l.id(slot), l.Token}, Handle: b.handleOf(slot),
		Tenant: p.Tenant, Feature: p.Feature, Version: p.Version, Count: int(l.Count),
		Seats: make([]int, l.Count), State: Active,
		Remaining: max(0, end.Sub(b.Now())), Grace: grace,
		Since: l.Since, Session: s.ID, Principal: b.principalOf(l.Session), InstanceID: b.owner(l.Session).instance(),
		Rev: s.Rev, Deadline: end, Vendor: p.Vendor, Charge: l.Group, Sharers: len(b.members(l.Group)) - 1,
		Origin: b.originOf(b.poolAt(slot)), RequestedVersion: b.requestedVersion(slot),
	}
	for i, n := range b.seats(l.Group)[:l.Count] {
		x.Seats[i] = int(n)
	}
	if p.Draw.Of != "" {
		x.Drawn = b.showDraw(b.drawOf[l.Group])
	}
	if end <= b.Now() {
		x.State = Expiring
		x.Grace = max(0, end.Add(grace).Sub(b.Now()))
	}
	x.Overdraft = st.overdrawn(b.seats(l.Group))
	if draw := b.drawOf[l.Group]; draw != 0 && !b.legacy() {
		d := b.draws.At(draw)
		x.Overdraft = x.Overdraft || b.state[d.Pool].overdrawn(d.Seats)
	}
	if pin := b.pinAt(slot); pin != nil {
		x.State, x.Deadline, x.Until = b.stateOf(slot), pin.End, pin.Until
		x.Remaining, x.Grace = max(0, pin.End.Sub(b.Now())), 0
	}
	if b.isExternal(slot) {
		b.showExternalLease(slot, &x)
	}
	return x
}

// overdrawn reports whether one of the seats is beyond the licensed count. The lowest free seat is always
// granted first, so it is enough to compare seat numbers.
func (st *poolState) overdrawn(seats []uint32) bool {
	return st.total > 0 && slices.Max(seats) > uint32(st.total)
}
