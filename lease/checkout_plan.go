package lease

import (
	"cmp"
	"slices"
)

// plan describes the seats chosen for one item of a checkout. Choosing the seats changes no state.
type plan struct {
	item     Item
	pool     poolSlot
	held     leaseSlot  // the session's existing lease for this item, if any
	charge   chargeSlot // the charge that the item shares, if any
	alone    bool       // do not share the seats, even if the license allows it
	seats    int        // the number of free seats to take
	lingers  leaseSlot  // the principal's lingering lease that the item reuses, if any
	replaces leaseSlot  // the lease of another session that the item displaces from a shared seat, if any
	draw     drawPlan
	booked   BookedLease
	job      *requestJob // the job under which the lease is counted, or nil if it is counted under its session
	// taken is how many seats or license tokens the item takes from its booking, and kept is how many the booking
	// has set aside for it. Any further ones were requeued, and need free seats.
	taken, kept int
	// uses holds the seats that the item takes, followed by the license tokens or suite seats that pay for them.
	uses [2]usage
	// overdraft is true if the seats or their payment are available only because the policy allows an overdraft.
	overdraft bool
	refusal   *Refusal
	cap       uint16 // see denial.cap
}

// planCheckout decides where the seats of each item of a checkout or booking would come from. It stops at the first
// refusal unless the checkout is partial. To avoid an allocation, the results are stored in the caller's buffer if they
// fit.
func (ld *Ledger) planCheckout(req *request, buffer []plan) ([]plan, *Refusal) {
	if !ld.applies(oneAdmissionPath) {
		return ld.planCheckoutV4(req, buffer)
	}
	// First check whether a restore blocks checkouts. After a restore, a feature or booking may be unknown
	// only because the backup predates it.
	for _, it := range req.Items {
		if r := ld.refuseFenced(featureKey{req.Tenant, it.Feature}); r != nil {
			return nil, r
		}
	}
	if _, r := ld.bookingOf(req); r != nil {
		return nil, r
	}
	if r := ld.refuseMirrorProject(req); r != nil {
		return nil, r
	}
	plans := slices.Grow(buffer[:0], len(req.Items))
	fresh := 0
	for _, it := range req.Items {
		p := ld.planItem(req, it, plans)
		plans = append(plans, p)
		if p.refusal != nil && !req.Partial {
			if !p.refusal.Final && (req.Wait > 0 || req.books != nil) {
				return plans, cmp.Or(ld.refuseRepeatedItems(req), p.refusal)
			}
			return plans, p.refusal
		}
		if p.refusal == nil && p.held == 0 && req.books == nil {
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

// planItem chooses the seats for one item, allowing for the seats that the request's earlier items take. A refused item
// takes no seats.
func (ld *Ledger) planItem(req *request, it Item, earlier []plan) plan {
	if !ld.applies(oneAdmissionPath) {
		return ld.planItemV4(req, it, earlier)
	}
	req.scan.reset()
	req.scan.work += len(ld.poolIndex.ofFeature(featureKey{req.Tenant, it.Feature}))
	var p plan
	if held := ld.heldBy(req.row, it); held != 0 {
		p = ld.planHeld(req, it, held)
	} else {
		p = ld.choosePool(req, it, earlier)
	}
	if p.refusal == nil && plannedIn(earlier, p.pool) {
		return plan{item: it, refusal: listedTwice(it.Feature)}
	}
	p.refusal.nameVariant(it)
	return p
}

// planHeld handles a request for a feature that the session has already checked out.
func (ld *Ledger) planHeld(req *request, it Item, held leaseSlot) plan {
	l := ld.leases.At(held)
	p := plan{item: it, held: held, pool: ld.poolAt(held)}
	switch {
	case int(l.Count) != it.Count:
		p.refusal = refuse(Invalid, "the session already holds %s of %s (lease %d); check that lease in before requesting %d", seatsText(int(l.Count)), it.Feature, l.id(held), it.Count)
	case ld.mustEnd(held):
		p.refusal = refuse(LicenseExpired, "feature %s: the license of the session's lease has expired or was withdrawn; install a new one", it.Feature)
	case req.borrow > 0:
		p.refusal = ld.admitHeld(req, held)
	}
	return p
}

// admitHeld decides whether a live lease may be borrowed, or its borrow period extended.
func (ld *Ledger) admitHeld(req *request, slot leaseSlot) *Refusal {
	holder := *req
	holder.who = ld.matchLease(slot, req.who)
	req = &holder
	l := ld.leases.At(slot)
	pool := ld.poolAt(slot)
	var until Date
	if pin := ld.pinAt(slot); pin != nil && pin.Kind == PinBorrowed {
		until = pin.Until
	}
	d := ld.admit(req, usage{pool: pool, reused: int(l.Count), group: seatGroup(l.Charge), held: true, borrowedUntil: until}, nil)
	if draw := ld.drawOf(l.Charge); draw != 0 && d.Refusal == nil {
		cost := ld.pools.At(pool).Draw.cost(int(l.Count))
		d = ld.admit(req, usage{
			pool:          ld.draws.At(draw).Pool,
			reused:        cost,
			group:         groupOfDraw(draw),
			pays:          true,
			held:          true,
			borrowedUntil: until,
		}, nil)
	}
	return d.Refusal
}

// choosePool chooses seats for an item from the first pool that can grant them. It takes overdraft only if no pool of the
// same vendor has paid seats.
func (ld *Ledger) choosePool(req *request, it Item, earlier []plan) plan {
	pools, refusal := ld.poolsThatServe(req.Tenant, it, req.books != nil)
	if refusal != nil {
		return plan{item: it, refusal: refusal}
	}
	ld.orderPools(pools, it, req, earlier)
	var met obstacles
	var overdraft plan
	for _, pool := range pools {
		if overdraft.pool != 0 && ld.pools.At(pool).Vendor != ld.pools.At(overdraft.pool).Vendor {
			continue // the vendors keep their positions
		}
		p := plan{item: it, pool: pool}
		switch d := ld.planInPool(&p, req, othersFor(pool, earlier)); {
		case d.Refusal != nil:
			met.add(d)
		case !p.overdraft:
			return p
		case overdraft.pool == 0:
			overdraft = p
		}
	}
	if overdraft.pool != 0 {
		return overdraft
	}
	if p, ok := ld.shareRenewedSeatV6(req, it, pools, earlier); ok {
		return p
	}
	refused := plan{item: it, refusal: met.borrowing}
	if met.policy != nil || met.sharing != nil || met.full {
		refused.refusal = ld.refuseItem(req, it, pools, &met)
	}
	if refused.refusal == met.policy {
		refused.cap = met.cap
	}
	return refused
}

// orderPools puts the pools that can serve an item in the order in which they are tried. Pools with seats of the
// request's booking come first. Next come the pools in which the user already has seats, so that a second program costs
// no second seat. Otherwise the pools keep the order of fittingPools.
func (ld *Ledger) orderPools(pools []poolSlot, it Item, req *request, earlier []plan) {
	if len(req.Items) > 1 && needsHigherVersion(req.Items, it) && ld.applies(poolsAreOrderedByCost) { // each item needs a pool of its own
		slices.SortStableFunc(pools, func(i, j poolSlot) int { return CompareVersions(ld.pools.At(i).Version, ld.pools.At(j).Version) })
	}
	switch {
	case len(pools) < 2 || req.books != nil:
	case ld.applies(sharedSeatsComeFirst):
		reusable := map[poolSlot]int{}
		for _, pool := range pools {
			if n := max(ld.reusableIn(pool, it, req, earlier), ld.reusableByJob(pool, it, req, earlier)); n > 0 {
				reusable[pool] = n
			}
		}
		if len(reusable) > 0 {
			slices.SortStableFunc(pools, func(i, j poolSlot) int { return reusable[j] - reusable[i] })
		}
	default:
		ld.coveredFirstV5(pools, it, req, earlier)
	}
	if req.Booking != "" {
		ld.bookedFirst(pools, it.Accept, req)
	}
}

// reusableIn returns how many of an item's seats would cost nothing in a pool, because the user already has them, or has
// the suite seats that pay for them.
func (ld *Ledger) reusableIn(pool poolSlot, it Item, req *request, earlier []plan) (seats int) {
	x := ld.pools.At(pool)
	p := plan{item: it, pool: pool}
	if ld.planReuse(&p, req, false, earlier) != nil {
		return 0
	}
	seats = ld.reusedSeats(&p)
	if x.Draw.Suite {
		for _, payer := range ld.payers(x) {
			found, _ := ld.findDrawFor(payer, req.slot, req.who.Principal, earlier)
			seats = max(seats, ld.covered(found.group.draw(), payer, earlier)*x.Draw.Per/x.Draw.Cost)
		}
	}
	return min(seats, it.Count)
}

// planInPool chooses seats for an item from one pool, along with any license tokens or suite seats that they cost. The
// function then checks that the request may take them.
func (ld *Ledger) planInPool(p *plan, req *request, earlier []plan) denial {
	if req.job != nil {
		return ld.planForJob(p, req, earlier)
	}
	return ld.planSeats(p, req, earlier)
}

// planSeats implements planInPool for the identity in req.who.
func (ld *Ledger) planSeats(p *plan, req *request, earlier []plan) denial {
	line := ld.bookedFor(p.pool, p.item.Accept, req, earlier)
	if req.books == nil {
		if r := ld.planReuse(p, req, line.Seats > 0, earlier); r != nil {
			return denial{Refusal: r}
		}
	}
	d := ld.admitPlan(p, req, line, earlier)
	if d.Refusal == nil && !p.overdraft {
		return d
	}
	improve := func(other plan) {
		if ld.admitPlan(&other, req, line, earlier).Refusal == nil && (d.Refusal != nil || !other.overdraft) {
			*p = other
			d = denial{}
		}
	}
	if ld.mayShareInstead(p, req) {
		shared := plan{item: p.item, pool: p.pool}
		if ld.planSharing(&shared, req, line.Seats > 0) == nil && shared.charge != 0 && shared.charge != p.charge {
			improve(shared)
		}
	}
	// Enlarging a shared charge can fail because its pool of license tokens is exhausted. Try unshared seats instead,
	// because another pool of license tokens may be able to pay for them. Also try them if the seat cannot be reused.
	if (d.Refusal != nil || p.overdraft) && ld.mayPayAlone(p) || d.Refusal == notReusable && !ld.mustReplace(p) {
		improve(plan{item: p.item, pool: p.pool})
	}
	return d
}

// mayShareInstead reports whether an item that was planned on lingering seats could share other seats of its user. A user
// has both after a move.
func (ld *Ledger) mayShareInstead(p *plan, req *request) bool {
	x := ld.pools.At(p.pool)
	return p.lingers != 0 && !x.Draw.Suite && ld.shares(x.Share.By, req.who.Principal) && ld.applies(lingeringSeatsAreOptional)
}

// mayPayAlone reports whether an item that was planned on shared or lingering seats costs license tokens, and could take
// seats of its own instead. A lingering seat must be reused if the license limits the user's sessions.
func (ld *Ledger) mayPayAlone(p *plan) bool {
	x := ld.pools.At(p.pool)
	reuses := p.charge != 0
	if p.lingers != 0 {
		reuses = x.Share.Total == 0 && ld.applies(lingeringSeatsAreOptional)
	}
	paysTokens := p.draw.pool != 0 && !x.Draw.Suite
	return reuses && paysTokens && !ld.mustReplace(p)
}

// mustReplace reports whether an item has to replace a silent session, because the license limits the user's sessions.
func (ld *Ledger) mustReplace(p *plan) bool {
	return p.replaces != 0 && ld.pools.At(p.pool).Share.Total != 0
}

// admitPlan works out how many free seats an item needs besides the seats that it reuses, and checks that the request
// may take them. The line argument holds the booked seats that are available to the item.
func (ld *Ledger) admitPlan(p *plan, req *request, line BookedLease, earlier []plan) denial {
	own := usage{pool: p.pool, accept: p.item.Accept, group: seatGroup(p.charge), reused: min(p.item.Count, ld.reusedSeats(p))}
	own.seats = p.item.Count - own.reused
	own.lingering = ld.lingeringCharge(p)
	left, tokens := ld.planBooked(p, line)
	if !tokens {
		own.booked = p.takeBooked(left, own)
	}
	d := ld.admit(req, own, earlier)
	p.uses[0] = own
	p.overdraft = d.overdraft
	if ld.pools.At(p.pool).Draw.Of == "" || d.Refusal != nil && d.Final {
		return d
	}
	// Report a policy refusal before a lack of seats, even if the refusal comes from the pool that pays
	// for the item. Otherwise a request that is waiting for a MAX limit on license tokens would block free
	// seats in the queue.
	paid := ld.planPayment(p, req, left, earlier)
	p.overdraft = p.overdraft || paid.overdraft
	if d.Refusal == nil {
		return paid
	}
	if paid.Refusal == nil {
		return d
	}
	if paid.Final || d.Reason == NoSeats && paid.Reason != NoSeats {
		return paid
	}
	return d
}

// heldBy returns the slot of the session's lease for an item, or 0 if it has none.
func (ld *Ledger) heldBy(s *sessionRow, it Item) (held leaseSlot) {
	if s == nil {
		return 0
	}
	ld.eachLeaseOf(s, func(slot leaseSlot, l *leaseRow) {
		p := ld.pools.At(ld.charges.At(l.Charge).Pool)
		if held == 0 && ld.stillHeld(slot) && p.reusable(it) {
			held = slot
		}
	})
	return held
}

// drawPlan describes the license tokens or suite seats that will pay for one requested feature.
type drawPlan struct {
	pool  poolSlot // the paying pool, or 0 if the item costs nothing
	slot  drawSlot // the shared suite seats to use; if 0, they are looked up or taken when the lease is granted
	want  int      // the number of seats that the payment needs in total
	extra int      // the number of free seats to add to the payment
	// takesOver identifies lingering suite seats that the item reuses. Reusing the suite seats ends all lingering
	// leases that they pay for. freed is the lingering lease of the requested feature that ends when this item or an
	// earlier one reuses suite seats.
	takesOver drawSlot
	freed     leaseSlot
}

// planPayment chooses the pool of license tokens or suite seats that pays for an item, and checks that the request may
// take them. The left argument is how many seats or tokens the item may still take from its booking.
func (ld *Ledger) planPayment(p *plan, req *request, left int, earlier []plan) denial {
	x := ld.pools.At(p.pool)
	pay := func(payer poolSlot, draw drawSlot, have int) denial {
		cost := x.Draw.cost(p.item.Count)
		u := usage{pool: payer, accept: p.item.Accept, seats: max(0, cost-have), reused: min(cost, have), pays: true}
		if draw != 0 {
			u.group = groupOfDraw(draw)
		}
		switch line := ld.bookedLine(p.booked); {
		case line == nil:
		case ld.paysInTokens(line, p.pool):
			if line.pool() != payer {
				left = 0
			}
			u.booked = p.takeBooked(left, u)
		case line.payer() == payer:
			u.booked = min(u.seats, x.Draw.cost(min(p.taken, p.kept)))
		}
		p.draw.pool = payer
		p.draw.want = cost
		p.draw.extra = u.seats
		p.uses[1] = u
		return ld.admit(req, u, earlier)
	}
	if draw := ld.reusedDraw(p); draw != 0 {
		d := ld.draws.At(draw)
		return pay(d.Pool, draw, len(d.Seats))
	}
	if payer := ld.bookedPayerOf(p); payer != 0 {
		return pay(payer, 0, 0)
	}
	payers := ld.acceptedPayers(x, p.item.Accept)
	if len(payers) > 1 && ld.applies(poolsAreOrderedByCost) {
		ld.preferPools(payers, p.item.Accept)
	}
	for i := 0; x.Draw.Suite && i < len(payers); i++ {
		found, refusal := ld.findDrawFor(payers[i], req.slot, req.who.Principal, earlier)
		if refusal != nil {
			return denial{Refusal: refusal}
		}
		if have := ld.covered(found.group.draw(), payers[i], earlier); have > 0 {
			if ld.shares(x.Share.By, req.who.Principal) { // unshared suite seats may be freed when the lingering lease ends
				p.draw.slot = found.group.draw()
				p.replaces = found.replaces
			}
			return pay(payers[i], found.group.draw(), have)
		}
	}
	var best denial
	var overdraft poolSlot
	for _, payer := range payers {
		switch d := pay(payer, 0, 0); {
		case d.Refusal == nil && !d.overdraft:
			return d
		case d.Refusal == nil:
			overdraft = cmp.Or(overdraft, payer)
		case preferTemporary(best.Refusal, d.Refusal) == d.Refusal:
			best = d
		}
	}
	if overdraft != 0 {
		return pay(overdraft, 0, 0)
	}
	if best.Refusal == nil {
		best.Refusal = notFree
	}
	return best
}

// reusedDraw returns the license tokens or suite seats that already pay for the seats that an item reuses, or 0. To
// find suite seats that the session already has or can share, use findDrawFor.
func (ld *Ledger) reusedDraw(p *plan) drawSlot {
	switch {
	case ld.pools.At(p.pool).Draw.Suite:
		return p.draw.takesOver
	case p.charge != 0:
		return ld.drawOf(p.charge)
	case p.lingers != 0:
		return ld.drawOf(ld.leases.At(p.lingers).Charge)
	}
	return 0
}

// planReuse looks for shared or lingering seats that an item can use instead of free seats. The booked argument is true
// if the request's booking has seats for the item. planReuse returns a refusal if the user has reached the license's
// limit on sessions.
func (ld *Ledger) planReuse(p *plan, req *request, booked bool, earlier []plan) *Refusal {
	x := ld.pools.At(p.pool)
	who := req.who.Principal
	shares := ld.shares(x.Share.By, who)
	req.scan.work += ld.workOfReuse(p.pool, who)
	switch {
	case x.Draw.Suite && shares && ld.planLeavingSuiteOverdraft(p, req, earlier):
		return nil
	case x.Draw.Suite && shares:
		return ld.planSuiteSharing(p, req.slot, who, earlier)
	case x.Draw.Suite:
		ld.planSuiteLingering(p, req, earlier)
		return nil
	}
	lingers := ld.lingeringFor(p.pool, req)
	if lingers != 0 && (!booked || ld.bookedPart(lingers).Number != 0) {
		p.lingers = lingers
		if ld.charges.At(ld.leases.At(lingers).Charge).Shared && !ld.lingersOnNeedlessOverdraft(lingers) {
			p.charge = ld.leases.At(lingers).Charge
		}
		return nil
	}
	if shares {
		if refusal := ld.planSharing(p, req, booked); refusal != nil {
			return refusal
		}
	}
	if p.charge == 0 && lingers != 0 && ld.lingerSeats(lingers) > 0 { // the lingering lease ends, and the job uses its booked seats instead
		p.lingers = lingers
	}
	return nil
}

// planSharing finds the seats in use that an item can share, if any. A process of a job first tries to share seats with
// the job's other processes. Otherwise the process takes the job's booked seats, and shares seats outside the job only
// if none are left. Sessions outside the job cannot share booked seats.
func (ld *Ledger) planSharing(p *plan, req *request, booked bool) *Refusal {
	who := req.who.Principal
	key := ld.shareKeyOf(p.pool, ld.pools.At(p.pool).Share.By, who)
	if slot, _ := ld.bookingOf(req); slot != 0 {
		key.job = ld.bookingAt(slot).Number
	}
	found, refusal := ld.findOpening(key, who)
	if found.group == 0 && key.job != 0 && !booked {
		key.job = 0
		found, refusal = ld.findOpening(key, who)
	}
	found = ld.unlessRequeued(found, req.slot, key.job)
	p.charge = found.group.charge()
	p.replaces = found.replaces
	return refusal
}

// lingeringFor returns a lingering lease in a pool that the request can reuse, or 0. Only a booking's job can reuse the
// lingering seats of that booking. A job reuses its booked lingering seats before any others.
func (ld *Ledger) lingeringFor(pool poolSlot, req *request) (found leaseSlot) {
	if ld.lingering.empty() || req.who.Principal == (Principal{}) {
		return 0
	}
	own, _ := ld.bookingOf(req)
	for _, slot := range ld.lingeringOf(pool, req.who.Principal) {
		charge := ld.leases.At(slot).Charge
		if payer := ld.payerOf(charge); payer != 0 && !ld.poolIndex.valid(payer) {
			continue
		}
		if !ld.mayReuse(usage{pool: pool, reused: int(ld.leases.At(slot).Count), group: seatGroup(charge)}) || !ld.mayReusePayment(ld.drawOf(charge)) {
			continue
		}
		switch booking := ld.bookedPart(slot).booking(); {
		case booking != 0 && booking == own:
			return slot
		case booking == 0 && found == 0:
			found = slot
		}
	}
	return found
}

// planSuiteLingering looks for lingering seats to reuse when a session requests a component of a suite that does not
// allow sharing. If the session has no suite seat yet, it takes over a suite seat that is lingering for the same user.
func (ld *Ledger) planSuiteLingering(p *plan, req *request, earlier []plan) {
	if ld.lingering.empty() || req.who.Principal == (Principal{}) {
		return
	}
	payers := ld.payers(ld.pools.At(p.pool))
	for _, payer := range payers {
		draw := ld.findDraw(ld.holderKeyOf(payer, req.slot, req.who.Principal))
		if draw != 0 {
			p.lingers = ld.lingeringOn(draw, p.pool)
			return
		}
		if at := slices.IndexFunc(earlier, func(e plan) bool { return e.draw.pool == payer }); at >= 0 {
			p.draw.freed = ld.lingeringOn(earlier[at].draw.takesOver, p.pool)
			return
		}
	}
	for _, payer := range payers {
		for _, slot := range ld.lingeringOf(payer, req.who.Principal) {
			if draw := ld.drawOf(ld.leases.At(slot).Charge); !slices.ContainsFunc(ld.leasesOn(draw), ld.inUse) && ld.mayReusePayment(draw) {
				p.draw.takesOver = draw
				p.draw.freed = ld.lingeringOn(draw, p.pool)
				return
			}
		}
	}
}

func (ld *Ledger) inUse(slot leaseSlot) bool { return !ld.lingers(slot) }

// lingeringOn looks among the leases that the given suite seats pay for, and returns one that is lingering in the given
// pool, or 0.
func (ld *Ledger) lingeringOn(draw drawSlot, pool poolSlot) leaseSlot {
	for _, slot := range ld.leasesOn(draw) {
		if ld.poolAt(slot) == pool && ld.lingers(slot) {
			return slot
		}
	}
	return 0
}

// reusedSeats returns how many shared or lingering seats were chosen for an item.
func (ld *Ledger) reusedSeats(p *plan) int {
	switch {
	case p.charge != 0:
		return len(ld.seats(p.charge))
	case p.lingers != 0:
		return ld.lingerSeats(p.lingers)
	case p.draw.freed != 0:
		return ld.lingerSeats(p.draw.freed)
	}
	return 0
}
