package lease

import (
	"cmp"
	"slices"
	"time"
)

// How log versions 1 to 4 plan a checkout. The legacy files must not change behavior: a cluster runs
// these rules during a rolling upgrade, and whenever it replays an old log.

// planCheckoutV4 decides for each item where its seats would come from. The first refusal ends it.
// The plans are written into buffer if they fit.
func (b *Book) planCheckoutV4(req *request, buffer []plan) ([]plan, *Refusal) {
	if left := b.FenceUntil.Sub(b.Now()); left > 0 {
		r := refuse(Overloaded, "the cluster was restored from a backup, or recovered without its majority; checkouts resume in %v", left.Round(time.Second))
		r.RetryAfter = left
		return nil, r
	}
	if req.Booking != "" {
		if _, r := b.bookingOf(req); r != nil {
			return nil, r
		}
	}
	plans := slices.Grow(buffer[:0], len(req.Items))
	fresh := 0
	for _, it := range req.Items {
		p := b.planItemV4(req, it, plans)
		for i := range plans {
			if p.refusal == nil && plans[i].refusal == nil && plans[i].pool == p.pool {
				p.refusal = refuse(Invalid, "feature %s is named twice; add the counts up", it.Feature)
			}
		}
		if len(plans) > 0 {
			b.forbidTogetherV4(req.who, plans, &p)
		}
		if p.refusal != nil { // nothing is taken for it, so it covers and delays nobody
			p.seats, p.draw, p.booked = 0, drawPlan{}, BookedLease{}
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
		return plans, refuse(Overloaded, "a session holds at most %d leases; open another", MaxLeasesPerSession)
	}
	if b.liveLeases+fresh > MaxLeases {
		return plans, refuse(Overloaded, "the cluster holds %d leases, the most it takes", MaxLeases)
	}
	return plans, nil
}

// planItemV4 chooses a pool for an item: the one that the session holds already, else the first that
// fits and has seats in addition to those that earlier items of the request take.
func (b *Book) planItemV4(req *request, it Item, earlier []plan) plan {
	if req.row != nil {
		if held := b.heldBy(req.row, it); held != 0 {
			return b.planHeldV4(req, it, held)
		}
	}
	pools, refusal := b.fittingPools(req.Tenant, it)
	if refusal != nil {
		return plan{item: it, refusal: refusal}
	}
	if len(pools) > 1 {
		pools = b.coveredFirst(pools, it, req, earlier)
	}
	if req.Booking != "" {
		pools = b.bookedFirst(pools, req)
	}
	last := plan{item: it}
	var met obstacles
	for _, pool := range pools {
		p, ok := b.planInPoolV4(req, it, pool, earlier, &met)
		if ok {
			return p
		}
		if p.pool != 0 {
			last = p
		}
	}
	if last.refusal = met.borrowing; last.pool != 0 {
		last.refusal = b.refuseItem(req, it, pools, &met)
	}
	return last
}

// planHeldV4 answers an item with the lease that the session has for it.
func (b *Book) planHeldV4(req *request, it Item, held uint32) plan {
	l := b.leases.At(held)
	p := plan{item: it, held: held, pool: b.poolAt(held)}
	switch {
	case int(l.Count) != it.Count:
		p.refusal = refuse(Invalid, "the session holds %d of %s already (lease %d); check it in before asking for %d", l.Count, it.Feature, l.id(held), it.Count)
	case req.borrow > 0:
		p.refusal = b.borrowRefusalV4(p.pool, req, it.Count-b.lentOf(l.Group))
	}
	return p
}

// planInPoolV4 plans an item in one pool. If that fails it adds the reason to met; the plan is empty
// if the request may not borrow from the pool.
func (b *Book) planInPoolV4(req *request, it Item, pool uint32, earlier []plan, met *obstacles) (p plan, ok bool) {
	who, record := req.who, b.pools.At(pool)
	p = plan{item: it, pool: pool, seats: it.Count, lingers: b.lingeringForV4(pool, who.Principal)}
	booked := 0
	if req.Booking != "" {
		p.booked = b.bookedIn(pool, req, nil)
		booked = int(p.booked.Seats) + b.bookedBefore(earlier, pool)
		p.booked.Seats = min(p.booked.Seats, uint32(it.Count))
	}
	if p.lingers != 0 && b.corrects(lingeringStaysBooked) {
		b.planBookedLingering(&p, req)
	}
	var tooManySessions *Refusal
	if p.booked.Seats == 0 && b.shares(record.Share.By, who.Principal) {
		tooManySessions = b.planSharingV4(&p, req, earlier)
	}
	if req.borrow > 0 {
		more := it.Count
		if p.group != 0 {
			more -= b.lentOf(p.group)
		}
		if r := b.borrowRefusalV4(pool, req, more); r != nil {
			met.borrowing = milderBorrowRefusal(met.borrowing, r)
			return plan{}, false
		}
	}
	switch {
	case tooManySessions != nil:
		met.sharing = tooManySessions
		return p, false
	case p.group != 0:
		p.seats = max(0, it.Count-len(b.seats(p.group)))
	case p.lingers != 0:
		p.seats = max(0, it.Count-b.lingerSeats(p.lingers))
	}
	if who.is != nil {
		if r := b.forbidsV4(pool, who, p.seats, it.Count-p.seats); r != nil {
			met.policy = preferTemporary(met.policy, r)
			return p, false
		}
	}
	if available := b.availableWith(pool, req, booked) - drawnBefore(earlier, pool); p.seats > available {
		r := b.refuseReserved(pool, who, p.seats, 0, available)
		met.policy, met.full = preferTemporary(met.policy, r), met.full || r == nil
		if available > 0 {
			met.most = max(met.most, available+it.Count-p.seats)
		}
		return p, false
	}
	if record.Draw.Of == "" {
		return p, true
	}
	switch r := b.planDrawV4(&p, req, earlier); {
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

// plannedBefore is how many seats of a pool the items planned before take.
func plannedBefore(earlier []plan, pool uint32) int {
	n := drawnBefore(earlier, pool)
	for i := range earlier {
		if earlier[i].pool == pool && earlier[i].held == 0 {
			n += earlier[i].seats
		}
	}
	return n
}

// drawnBefore is how many they take as payment alone.
func drawnBefore(earlier []plan, pool uint32) (n int) {
	for i := range earlier {
		if earlier[i].draw.pool == pool {
			n += earlier[i].draw.extra
		}
	}
	return n
}

// bookedBefore is how many of these a booking keeps for them.
func (b *Book) bookedBefore(earlier []plan, pool uint32) (n int) {
	for k := range earlier {
		if kept, tokens := b.bookedPayer(earlier[k].booked); kept == pool && earlier[k].refusal == nil {
			n += tokens
		}
	}
	return n
}

// planSharingV4 decides which charge an item joins; with none it begins the next seat. It refuses if
// the principal has too many sessions.
func (b *Book) planSharingV4(p *plan, req *request, earlier []plan) *Refusal {
	share := b.pools.At(p.pool).Share
	switch {
	case !b.corrects(nextSeat):
		return b.planSharingV1(p, req.who.Principal)
	case b.sharedByDraw(p.pool):
		return b.planSuiteSharing(p, req.slot, req.who.Principal, earlier)
	case p.lingers != 0 && b.groups.At(b.leases.At(p.lingers).Group).Shared:
		p.group = b.leases.At(p.lingers).Group // whose place it takes up again
		return nil
	}
	x, refusal := b.findOpening(shareKeyOf(p.pool, share.By, req.who.Principal), req.who.Principal)
	if p.group, p.replaces = uint32(x.group), x.replaces; p.group != 0 && (p.replaces == 0 || share.Total == 0) {
		try := *p
		try.seats = p.item.Count - len(b.seats(p.group))
		if try.seats > 0 && b.planDrawV4(&try, req, earlier) != nil {
			p.group, p.replaces = 0, 0 // what pays for that charge has too few seats; another pool may pay for the next
		}
	}
	return refusal
}

// planSharingV1 is planSharingV4 before nextSeat, when a share key had one charge.
func (b *Book) planSharingV1(p *plan, who Principal) *Refusal {
	share := b.pools.At(p.pool).Share
	p.group = b.findGroup(shareKeyOf(p.pool, share.By, who))
	if p.group != 0 && len(b.members(p.group)) >= share.MaxSessions {
		if p.lingers = b.lingererIn(p.group); p.lingers == 0 {
			return onlyShared
		}
	}
	return nil
}

// drawFullV1 reports whether a draw has as many other sessions as may share it, by the rule before
// nextSeat. Lingering leases do not count.
func (b *Book) drawFullV1(slot, session uint32) bool {
	d := b.draws.At(slot)
	rule := b.pools.At(d.Pool).Share
	if rule.By == 0 {
		return false
	}
	var sessions []uint32
	for _, g := range d.Charges {
		for _, m := range b.members(g) {
			switch at := b.leases.At(m).Session; {
			case b.lingers(m):
			case at == session:
				return false
			case !slices.Contains(sessions, at):
				sessions = append(sessions, at)
			}
		}
	}
	return len(sessions) >= rule.MaxSessions
}

// lingeringForV4 returns a lingering lease of the pool that the principal gets back by asking; 0:
// none. Leases that draw on another pool are left out, because each pays its own priceV4.
func (b *Book) lingeringForV4(pool uint32, who Principal) uint32 {
	if len(b.compiled.lingering) == 0 || who == (Principal{}) || b.pools.At(pool).Draw.Of != "" {
		return 0
	}
	if list := b.compiled.lingering[lingerKey{pool, who}]; len(list) > 0 {
		return list[0]
	}
	return 0
}

// planDrawV4 decides what pays for a plan; it says why nothing can.
func (b *Book) planDrawV4(p *plan, req *request, earlier []plan) *Refusal {
	x := b.pools.At(p.pool)
	p.draw = drawPlan{}
	if x.Draw.Of == "" {
		return nil
	}
	after := p.seats
	if p.group != 0 {
		after += len(b.seats(p.group))
	}
	want := x.Draw.cost(after)
	if p.group != 0 && !x.Draw.Suite {
		d := b.draws.At(b.drawOf[p.group])
		return b.drawFromV4(p, d.Pool, want, len(d.Seats), req, earlier)
	}
	payers := b.payers(x)
	if kept, _ := b.bookedPayer(p.booked); kept != 0 {
		payers = []uint32{kept} // what the booking gets back is what it gave
	}
	if x.Draw.Suite {
		for _, i := range payers {
			x, refusal := b.findDrawFor(i, req.slot, req.who.Principal, earlier)
			if refusal != nil {
				return refusal
			}
			if have := b.covered(x.group.draw(), i, earlier); have > 0 {
				refusal = b.drawFromV4(p, i, want, have, req, earlier)
				p.draw.slot, p.replaces = x.group.draw(), x.replaces
				return refusal
			}
		}
	}
	var refusal *Refusal
	for _, i := range payers {
		r := b.drawFromV4(p, i, want, 0, req, earlier)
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

// drawFromV4 plans to let a draw on pool i grow from have seats to want.
func (b *Book) drawFromV4(p *plan, i uint32, want, have int, req *request, earlier []plan) *Refusal {
	p.draw = drawPlan{pool: i, want: want, extra: max(0, want-have)}
	if p.draw.extra == 0 {
		return nil
	}
	n := p.draw.extra + plannedBefore(earlier, i)
	if r := b.forbidsV4(i, req.who, n, 0); r != nil {
		return r
	}
	// Tokens that are booked by themselves pay for nothing.
	own := b.bookedBefore(earlier, i)
	if kept, tokens := b.bookedPayer(p.booked); kept == i {
		own += tokens
	}
	for k := range earlier {
		if x := &earlier[k]; x.pool == i && x.refusal == nil {
			own += int(x.booked.Seats)
		}
	}
	room := b.availableWith(i, req, own)
	if n <= room {
		return nil
	}
	if r := b.refuseReserved(i, req.who, n, 0, room); r != nil {
		return r
	}
	return notFree
}

// bookedPayer is the pool that keeps the tokens for what a checkout takes of a booking, and
// how many; 0: the checkout takes nothing of one, or that costs no tokens.
func (b *Book) bookedPayer(x BookedLease) (pool uint32, tokens int) {
	if x.Seats == 0 {
		return 0, 0
	}
	l := &b.bookingAt(x.Booking).Lines[x.Line]
	if l.Payer == 0 || !b.state[l.Payer].valid { // what was kept is gone with its licence
		return 0, 0
	}
	after := *l
	after.Used += int(x.Seats)
	return l.Payer, b.seatsKeptBy(l, l.Payer) - b.seatsKeptBy(&after, l.Payer)
}

// planBookedLingering chooses anew which of the principal's lingering leases a plan takes up. The
// seats of a booked one return to its booking, so only that job may have it, and it comes first.
func (b *Book) planBookedLingering(p *plan, req *request) {
	own, _ := b.bookingOf(req)
	p.lingers = 0
	for _, slot := range b.compiled.lingering[lingerKey{p.pool, req.who.Principal}] {
		switch x := b.bookedPart(slot); x.Booking {
		case 0:
			p.lingers = cmp.Or(p.lingers, slot)
		case own:
			x.Seats = min(x.Seats+p.booked.Seats, uint32(p.item.Count))
			p.lingers, p.booked = slot, x
			return
		}
	}
}

// onlyShared is the refusal of the rules before nextSeat. refuseItem gives it its message.
var onlyShared = refuse(SessionsExceeded, "as many sessions as may share it do")
