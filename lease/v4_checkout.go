package lease

import (
	"cmp"
	"slices"
	"time"
)

// This file plans checkouts and ends leases in log versions 1 to 4. The behavior of the v4_*.go files must not change,
// because a cluster runs these rules during a rolling upgrade and whenever it replays an old log.

// planCheckoutV4 decides where the seats of each item would come from. It stops at the first refusal unless the
// checkout is partial. To avoid an allocation, the results are stored in the caller's buffer if they fit.
func (ld *Ledger) planCheckoutV4(req *request, buffer []plan) ([]plan, *Refusal) {
	if left := ld.FenceUntil.Sub(ld.Now()); left > 0 {
		r := refuse(Overloaded, "the cluster was restored from a backup or recovered without a quorum; checkouts"+resumePhrase+"%v", left.Round(time.Second))
		r.Detail = DetailRestoreFence
		r.RetryAfter = left
		return nil, r
	}
	if req.Booking != "" {
		if _, r := ld.bookingOf(req); r != nil {
			return nil, r
		}
	}
	plans := slices.Grow(buffer[:0], len(req.Items))
	fresh := 0
	for _, it := range req.Items {
		p := ld.planItemV4(req, it, plans)
		for i := range plans {
			if p.refusal == nil && plans[i].refusal == nil && plans[i].pool == p.pool {
				p.refusal = listedTwice(it.Feature)
			}
		}
		if len(plans) > 0 {
			ld.forbidTogetherV4(req.who, plans, &p)
		}
		if p.refusal != nil { // a refused item takes no seats, so it must not affect later items
			p.seats = 0
			p.draw = drawPlan{}
			p.booked = BookedLease{}
		}
		plans = append(plans, p)
		if p.refusal != nil {
			if req.Partial {
				continue
			}
			return plans, p.refusal
		}
		if p.held == 0 {
			fresh++
		}
	}
	if req.Partial {
		if r := refusalIfAllRefused(plans); r != nil {
			return plans, r
		}
	}
	if req.row != nil && int(req.row.Leases)+fresh > MaxLeasesPerSession {
		return plans, refuse(Overloaded, "a session can hold at most %d leases; open another session", MaxLeasesPerSession)
	}
	if ld.leaseIndex.liveCount()+fresh > MaxLeases {
		return plans, refuse(Overloaded, "the cluster has reached its limit of %d leases; try again later", MaxLeases)
	}
	return plans, nil
}

// planItemV4 chooses a pool for an item. It uses the session's existing lease if there is one. Otherwise it
// picks the first matching pool that has enough seats left after the request's earlier items.
func (ld *Ledger) planItemV4(req *request, it Item, earlier []plan) plan {
	if req.row != nil {
		if held := ld.heldBy(req.row, it); held != 0 {
			return ld.planHeldV4(req, it, held)
		}
	}
	pools, refusal := ld.fittingPools(req.Tenant, it)
	if refusal != nil {
		return plan{item: it, refusal: refusal}
	}
	if len(pools) > 1 {
		ld.coveredFirstV5(pools, it, req, earlier)
	}
	if req.Booking != "" {
		pools = ld.bookedFirst(pools, Accept{}, req)
	}
	last := plan{item: it}
	var met obstacles
	for _, pool := range pools {
		p, ok := ld.planInPoolV4(req, it, pool, earlier, &met)
		if ok {
			return p
		}
		if p.pool != 0 {
			last = p
		}
	}
	last.refusal = met.borrowing
	if last.pool != 0 {
		last.refusal = ld.refuseItem(req, it, pools, &met)
	}
	return last
}

// planHeldV4 handles a request for a feature that the session has already checked out.
func (ld *Ledger) planHeldV4(req *request, it Item, held leaseSlot) plan {
	l := ld.leases.At(held)
	p := plan{item: it, held: held, pool: ld.poolAt(held)}
	switch {
	case int(l.Count) != it.Count:
		p.refusal = refuse(Invalid, "the session already holds %s of %s (lease %d); check that lease in before requesting %d", seatsText(int(l.Count)), it.Feature, l.id(held), it.Count)
	case req.borrow > 0:
		p.refusal = ld.borrowRefusalV4(p.pool, req, it.Count-ld.borrowedInCharge(l.Charge))
	}
	return p
}

// planInPoolV4 chooses seats for an item from one pool. If the pool cannot grant the seats, the function records the
// reason in its met argument. The result is empty if the request may not borrow from the pool.
func (ld *Ledger) planInPoolV4(req *request, it Item, pool poolSlot, earlier []plan, met *obstacles) (p plan, ok bool) {
	who := req.who
	record := ld.pools.At(pool)
	p = plan{item: it, pool: pool, seats: it.Count, lingers: ld.lingeringForV4(pool, who.Principal)}
	booked := 0
	if req.Booking != "" {
		p.booked = ld.bookedIn(pool, req, nil)
		booked = int(p.booked.Seats) + ld.bookedBefore(earlier, pool)
		p.booked.Seats = min(p.booked.Seats, uint32(it.Count))
	}
	if p.lingers != 0 && ld.applies(lingeringStaysBooked) {
		ld.planBookedLingering(&p, req)
	}
	var tooManySessions *Refusal
	if p.booked.Seats == 0 && ld.shares(record.Share.By, who.Principal) {
		tooManySessions = ld.planSharingV4(&p, req, earlier)
	}
	if req.borrow > 0 {
		more := it.Count
		if p.charge != 0 {
			more -= ld.borrowedInCharge(p.charge)
		}
		if r := ld.borrowRefusalV4(pool, req, more); r != nil {
			met.borrowing = milderBorrowRefusal(met.borrowing, r)
			return plan{}, false
		}
	}
	switch {
	case tooManySessions != nil:
		met.sharing = tooManySessions
		return p, false
	case p.charge != 0:
		p.seats = max(0, it.Count-len(ld.seats(p.charge)))
	case p.lingers != 0:
		p.seats = max(0, it.Count-ld.lingerSeats(p.lingers))
	}
	if who.is != nil {
		if r := ld.forbidsV4(pool, who, p.seats, it.Count-p.seats); r != nil {
			met.policy = preferTemporary(met.policy, r)
			return p, false
		}
	}
	if available := ld.availableWith(pool, req, booked) - drawnBefore(earlier, pool); p.seats > available {
		r := ld.refuseReserved(pool, who, p.seats, 0, available)
		met.policy = preferTemporary(met.policy, r)
		met.full = met.full || r == nil
		if available > 0 {
			met.most = max(met.most, available+it.Count-p.seats)
		}
		return p, false
	}
	if record.Draw.Of == "" {
		return p, true
	}
	switch r := ld.planDrawV4(&p, req, earlier); {
	case r == nil:
		return p, true
	case r.Reason == SessionsExceeded:
		met.sharing = r
	case r.Reason == NoSeats:
		met.full = true
	default:
		met.policy = preferTemporary(met.policy, r)
	}
	return p, false
}

// plannedBefore returns how many seats of a pool the request's earlier items take, either directly or as license tokens
// or suite seats.
func plannedBefore(earlier []plan, pool poolSlot) int {
	n := drawnBefore(earlier, pool)
	for i := range earlier {
		if earlier[i].pool == pool && earlier[i].held == 0 {
			n += earlier[i].seats
		}
	}
	return n
}

// drawnBefore returns how many license tokens or suite seats the request's earlier items take from a pool.
func drawnBefore(earlier []plan, pool poolSlot) (n int) {
	for i := range earlier {
		if earlier[i].draw.pool == pool {
			n += earlier[i].draw.extra
		}
	}
	return n
}

// bookedBefore returns how many license tokens of a pool a booking holds for the request's earlier items.
func (ld *Ledger) bookedBefore(earlier []plan, pool poolSlot) (n int) {
	for k := range earlier {
		if kept, tokens := ld.bookedPayer(earlier[k].booked); kept == pool && earlier[k].refusal == nil {
			n += tokens
		}
	}
	return n
}

// planSharingV4 looks for seats in use that an item can share. If there are none, the item takes free seats. The
// function returns a refusal if the user has too many sessions.
func (ld *Ledger) planSharingV4(p *plan, req *request, earlier []plan) *Refusal {
	share := ld.pools.At(p.pool).Share
	switch {
	case !ld.applies(nextSeat):
		return ld.planSharingV1(p, req.who.Principal)
	case ld.sharedByDraw(p.pool):
		return ld.planSuiteSharing(p, req.slot, req.who.Principal, earlier)
	case p.lingers != 0 && ld.charges.At(ld.leases.At(p.lingers).Charge).Shared:
		p.charge = ld.leases.At(p.lingers).Charge // the new lease replaces the user's lingering lease
		return nil
	}
	x, refusal := ld.findOpening(ld.shareKeyOf(p.pool, share.By, req.who.Principal), req.who.Principal)
	p.charge = x.group.charge()
	p.replaces = x.replaces
	if p.charge != 0 && (p.replaces == 0 || share.Total == 0) {
		try := *p
		try.seats = p.item.Count - len(ld.seats(p.charge))
		if try.seats > 0 && ld.planDrawV4(&try, req, earlier) != nil {
			p.charge = 0
			p.replaces = 0 // too few tokens for the shared seat; another pool may pay for a separate seat
		}
	}
	return refusal
}

// planSharingV1 looks for seats to share under the rules of log version 1. In that version, sessions that may share
// seats can have only one charge between them.
func (ld *Ledger) planSharingV1(p *plan, who Principal) *Refusal {
	share := ld.pools.At(p.pool).Share
	p.charge = ld.findCharge(ld.shareKeyOf(p.pool, share.By, who))
	if p.charge != 0 && len(ld.members(p.charge)) >= share.MaxSessions {
		p.lingers = ld.lingeringMember(p.charge)
		if p.lingers == 0 {
			return sharedSeatFull
		}
	}
	return nil
}

// shareRestoredV1 chooses the charge that a borrowed lease joins after a restore, under the rules of log version 1.
func (ld *Ledger) shareRestoredV1(p *plan, who Principal) {
	share := ld.pools.At(p.pool).Share
	p.charge = ld.findCharge(ld.shareKeyOf(p.pool, share.By, who))
	if p.charge != 0 && len(ld.members(p.charge)) >= share.MaxSessions {
		p.charge = 0
		p.alone = true // the shared seat is full, so the borrowed lease gets a separate seat
	}
}

// drawFullV1 reports whether a suite seat is already shared by the maximum number of other sessions,
// under the rules of log version 1. Lingering leases do not count.
func (ld *Ledger) drawFullV1(slot drawSlot, session sessionSlot) bool {
	d := ld.draws.At(slot)
	rule := ld.pools.At(d.Pool).Share
	if rule.By == 0 {
		return false
	}
	var sessions []sessionSlot
	for _, ch := range d.Charges {
		for _, m := range ld.members(ch) {
			switch at := ld.leases.At(m).Session; {
			case ld.lingers(m):
			case at == session:
				return false
			case !slices.Contains(sessions, at):
				sessions = append(sessions, at)
			}
		}
	}
	return len(sessions) >= rule.MaxSessions
}

// lingeringForV4 returns a lingering lease in the pool that the principal can reuse, or 0. Leases that cost
// license tokens or suite seats are never reused, because each of them pays separately.
func (ld *Ledger) lingeringForV4(pool poolSlot, who Principal) leaseSlot {
	if ld.lingering.empty() || who == (Principal{}) || ld.pools.At(pool).Draw.Of != "" {
		return 0
	}
	if list := ld.lingeringOf(pool, who); len(list) > 0 {
		return list[0]
	}
	return 0
}

// planDrawV4 chooses the pool of license tokens or suite seats that pays for an item. The function returns a refusal if
// no pool can pay.
func (ld *Ledger) planDrawV4(p *plan, req *request, earlier []plan) *Refusal {
	x := ld.pools.At(p.pool)
	p.draw = drawPlan{}
	if x.Draw.Of == "" {
		return nil
	}
	after := p.seats
	if p.charge != 0 {
		after += len(ld.seats(p.charge))
	}
	want := x.Draw.cost(after)
	if p.charge != 0 && !x.Draw.Suite {
		d := ld.draws.At(ld.drawOf(p.charge))
		return ld.drawFromV4(p, d.Pool, want, len(d.Seats), req, earlier)
	}
	payers := ld.payers(x)
	if kept, _ := ld.bookedPayer(p.booked); kept != 0 {
		payers = []poolSlot{kept} // pay from the pool in which the booking holds its tokens
	}
	if x.Draw.Suite {
		for _, i := range payers {
			x, refusal := ld.findDrawFor(i, req.slot, req.who.Principal, earlier)
			if refusal != nil {
				return refusal
			}
			if have := ld.covered(x.group.draw(), i, earlier); have > 0 {
				refusal = ld.drawFromV4(p, i, want, have, req, earlier)
				p.draw.slot = x.group.draw()
				p.replaces = x.replaces
				return refusal
			}
		}
	}
	var refusal *Refusal
	for _, i := range payers {
		r := ld.drawFromV4(p, i, want, 0, req, earlier)
		if r == nil {
			return nil
		}
		refusal = preferTemporary(refusal, r)
	}
	if refusal == nil {
		return notFree
	}
	return refusal
}

// drawFromV4 checks whether an item can take more license tokens or suite seats from one pool. The have argument is how
// many the item already has, and the want argument is how many it needs in total.
func (ld *Ledger) drawFromV4(p *plan, i poolSlot, want, have int, req *request, earlier []plan) *Refusal {
	p.draw = drawPlan{pool: i, want: want, extra: max(0, want-have)}
	if p.draw.extra == 0 {
		return nil
	}
	n := p.draw.extra + plannedBefore(earlier, i)
	if r := ld.forbidsV4(i, req.who, n, 0); r != nil {
		return r
	}
	// In log versions 1 to 4, a job that booked license tokens by name cannot spend them on other features.
	own := ld.bookedBefore(earlier, i)
	if kept, tokens := ld.bookedPayer(p.booked); kept == i {
		own += tokens
	}
	for k := range earlier {
		if x := &earlier[k]; x.pool == i && x.refusal == nil {
			own += int(x.booked.Seats)
		}
	}
	room := ld.availableWith(i, req, own)
	if n <= room {
		return nil
	}
	if r := ld.refuseReserved(i, req.who, n, 0, room); r != nil {
		return r
	}
	return notFree
}

// bookedPayer returns the pool and the number of license tokens that a booking holds for a lease's
// seats. It returns 0 if the lease has no booked seats or they cost no tokens.
func (ld *Ledger) bookedPayer(x BookedLease) (pool poolSlot, tokens int) {
	if x.Seats == 0 {
		return 0, 0
	}
	l := &ld.bookingAt(x.booking()).Lines[x.Line]
	if l.payer() == 0 || !ld.poolIndex.valid(l.payer()) { // the booked tokens ended with their license
		return 0, 0
	}
	after := *l
	after.Used += int(x.Seats)
	return l.payer(), ld.seatsKeptBy(l, l.payer()) - ld.seatsKeptBy(&after, l.payer())
}

// planBookedLingering chooses which of the user's lingering leases an item reuses. A lingering lease on booked seats
// can be reused only by the booking's job, because the seats return to the booking. A job reuses its booked lingering
// seats before any others.
func (ld *Ledger) planBookedLingering(p *plan, req *request) {
	own, _ := ld.bookingOf(req)
	p.lingers = 0
	for _, slot := range ld.lingeringOf(p.pool, req.who.Principal) {
		switch x := ld.bookedPart(slot); x.booking() {
		case 0:
			p.lingers = cmp.Or(p.lingers, slot)
		case own:
			x.Seats = min(x.Seats+p.booked.Seats, uint32(p.item.Count))
			p.lingers = slot
			p.booked = x
			return
		}
	}
}

// sharedSeatFull is the refusal for a full shared seat in log version 1. refuseItem replaces it with a detailed
// message.
var sharedSeatFull = refuse(SessionsExceeded, "the shared seat is full")

// endV4 ends a lease. In these log versions, the linger and minimum checkout times apply only to a check-in.
func (ld *Ledger) endV4(slot leaseSlot, c cause, why Release, who matched) Released {
	end := ld.inUseUntil(slot, c, who)
	if c != checkedIn || end <= ld.Now() || ld.pinAt(slot) != nil {
		return ld.releaseMatched(slot, why, who)
	}
	ld.pin(slot, Pin{Kind: PinLingering, End: end})
	l := ld.leases.At(slot)
	return Released{Ref: Ref{l.id(slot), l.Token}, Feature: ld.pools.At(ld.poolAt(slot)).Feature, Count: int(l.Count), Reason: why}
}

// longestLeaseTimeV4 returns the longest time for which any lease of some ledgers may be in use after its last heartbeat.
// Checking the pools is enough, because a pool exists for as long as it has leases.
func longestLeaseTimeV4(ledgers []*Ledger) (longest time.Duration) {
	for _, ld := range ledgers {
		longest = max(longest, ld.longestProfile())
		ld.pools.All(func(_ poolSlot, p *PoolRecord) bool {
			longest = max(longest, p.Profile.Lifespan+p.Profile.Grace)
			return true
		})
	}
	return longest
}

// longestProfile returns the longest TTL plus grace period that a policy sets, or that a live lease got from an
// earlier policy.
func (ld *Ledger) longestProfile() (longest time.Duration) {
	for p := range ld.policies.All {
		for i := range p.Rules {
			if r := &p.Rules[i]; r.Kind == RuleProfile {
				longest = max(longest, r.Time+r.Grace)
			}
		}
	}
	ld.profiles.All(func(_ leaseSlot, p *Profile) bool {
		longest = max(longest, p.Lifespan+p.Grace)
		return true
	})
	return longest
}
