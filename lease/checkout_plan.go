package lease

import (
	"slices"
)

// plan describes the seats chosen for one item of a checkout. Choosing the seats changes no state.
type plan struct {
	item     Item
	pool     poolSlot
	held     leaseSlot  // the session's existing lease for this item, if any
	charge   chargeSlot // the group of seats that the item shares, if any
	alone    bool       // do not share the seats, even if the license allows it
	seats    int        // the number of free seats to take
	lingers  leaseSlot  // the principal's lingering lease that the item reuses, if any
	replaces leaseSlot  // the lease of another session that the item displaces from a shared seat, if any
	draw     drawPlan
	booked   BookedLease
	// taken is how many seats or license tokens the item takes from its booking.
	taken int
	// uses holds the seats that the item takes, followed by the license tokens or suite seats that pay for them.
	uses    [2]usage
	refusal *Refusal
	cap     uint16 // see denial.cap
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
	var p plan
	if held := ld.heldBy(req.row, it); held != 0 {
		p = ld.planHeld(req, it, held)
	} else {
		p = ld.choosePool(req, it, earlier)
	}
	if p.refusal == nil && plannedIn(earlier, p.pool) {
		return plan{item: it, refusal: refuse(Invalid, "feature %s is listed twice; list it once with the total count", it.Feature)}
	}
	return p
}

func plannedIn(earlier []plan, pool poolSlot) bool {
	for i := range earlier {
		if earlier[i].refusal == nil && earlier[i].pool == pool {
			return true
		}
	}
	return false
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
	l, pool := ld.leases.At(slot), ld.poolAt(slot)
	var until Date
	if pin := ld.pinAt(slot); pin != nil && pin.Kind == PinBorrowed {
		until = pin.Until
	}
	d := ld.admit(req, usage{pool: pool, reused: int(l.Count), group: seatGroup(l.Charge), held: true, borrowedUntil: until}, nil)
	if draw := ld.drawOf(l.Charge); draw != 0 && d.Refusal == nil {
		cost := ld.pools.At(pool).Draw.cost(int(l.Count))
		d = ld.admit(req, usage{pool: ld.draws.At(draw).Pool, reused: cost, group: groupOfDraw(draw), pays: true, held: true, borrowedUntil: until}, nil)
	}
	return d.Refusal
}

// choosePool chooses seats for an item from the first pool that can grant them.
func (ld *Ledger) choosePool(req *request, it Item, earlier []plan) plan {
	pools, refusal := ld.poolsThatServe(req.Tenant, it, req.books != nil)
	if refusal != nil {
		return plan{item: it, refusal: refusal}
	}
	if len(pools) > 1 && req.books == nil {
		pools = ld.coveredFirst(pools, it, req, earlier)
	}
	if req.Booking != "" {
		pools = ld.bookedFirst(pools, it.Accept, req)
	}
	var met obstacles
	for _, pool := range pools {
		p := plan{item: it, pool: pool}
		with := earlier
		if plannedIn(earlier, pool) { // ignore the earlier item, so that planItem can report the feature as listed twice
			with = nil
		}
		d := ld.planInPool(&p, req, with)
		if d.Refusal == nil {
			return p
		}
		met.add(d)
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

// planInPool chooses seats for an item from one pool, along with any license tokens or suite seats that they cost. The
// function then checks that the request may take them.
func (ld *Ledger) planInPool(p *plan, req *request, earlier []plan) denial {
	line := ld.bookedFor(p.pool, p.item.Accept, req, earlier)
	if req.books == nil {
		if r := ld.planReuse(p, req, line.Seats > 0, earlier); r != nil {
			return denial{Refusal: r}
		}
	}
	d := ld.admitPlan(p, req, line, earlier)
	// Enlarging a shared group of seats can fail because its pool of license tokens is exhausted. Try unshared seats
	// instead, because another pool of license tokens may be able to pay for them.
	if x := ld.pools.At(p.pool); d.Refusal != nil && p.charge != 0 && p.lingers == 0 && p.draw.pool != 0 && !x.Draw.Suite && (p.replaces == 0 || x.Share.Total == 0) {
		alone := plan{item: p.item, pool: p.pool}
		if ld.admitPlan(&alone, req, line, earlier).Refusal == nil {
			*p = alone
			return denial{}
		}
	}
	return d
}

// admitPlan works out how many free seats an item needs besides the seats that it reuses, and checks that the request
// may take them. The line argument holds the booked seats that are available to the item.
func (ld *Ledger) admitPlan(p *plan, req *request, line BookedLease, earlier []plan) denial {
	own := usage{pool: p.pool, group: seatGroup(p.charge), reused: min(p.item.Count, ld.reusedSeats(p))}
	own.seats = p.item.Count - own.reused
	left, tokens := ld.planBooked(p, line)
	if !tokens {
		own.booked = p.takeBooked(left, own)
	}
	d := ld.admit(req, own, earlier)
	p.uses[0] = own
	if ld.pools.At(p.pool).Draw.Of == "" || d.Refusal != nil && d.Final {
		return d
	}
	// Report a policy refusal before a lack of seats, even if the refusal comes from the pool that pays
	// for the item. Otherwise a request that is waiting for a MAX limit on license tokens would block free
	// seats in the queue.
	paid := ld.planPayment(p, req, left, earlier)
	if d.Refusal == nil || paid.Refusal != nil && (paid.Final || d.Reason == NoSeats && paid.Reason != NoSeats) {
		return paid
	}
	return d
}

// obstacles collects the reasons why each pool refused an item.
type obstacles struct {
	policy, borrowing, sharing *Refusal
	full                       bool   // at least one pool has too few free seats
	most                       int    // the largest count that some pool could serve
	cap                        uint16 // the MAX rule behind the policy refusal; see denial.cap
}

func (met *obstacles) add(d denial) {
	met.most = max(met.most, d.most)
	switch d.Reason {
	case NoSeats:
		met.full = true
	case SessionsExceeded:
		met.sharing = d.Refusal
	case Invalid, BorrowOff, BorrowTooLong, BorrowNoneLeft:
		met.borrowing = milderBorrowRefusal(met.borrowing, d.Refusal)
	default:
		if met.policy = preferTemporary(met.policy, d.Refusal); met.policy == d.Refusal {
			met.cap = d.cap
		}
	}
}

// refuseItem chooses the refusal for an item that none of its pools can serve.
func (ld *Ledger) refuseItem(req *request, it Item, pools []poolSlot, met *obstacles) *Refusal {
	switch stale := ld.refuseStale(pools); {
	case met.policy != nil && !met.full && met.sharing == nil:
		return met.policy
	case met.sharing != nil && ld.applies(nextSeat):
		return met.sharing
	case met.sharing != nil:
		return refuse(SessionsExceeded, "feature %s: %s already has the maximum number of sessions that can share a seat; close one of them", it.Feature, req.who.User+"@"+req.who.Host)
	case stale != nil:
		return stale
	case req.books != nil:
		return refuse(NoSeats, "feature %s: not enough free seats to book %d (%s); try again later", it.Feature, it.Count, ld.usageText(req, pools))
	case met.most > 0:
		return refuse(NoSeats, "feature %s: requested %s, but only %d %s available (%s); request fewer, or try again later",
			it.Feature, seatsText(it.Count), met.most, isOrAre(met.most), ld.usageText(req, pools))
	}
	return refuse(NoSeats, "feature %s: no free seat (%s); try again later", it.Feature, ld.usageText(req, pools))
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

// fittingPools returns the pools that the item accepts and that are licensed for its version, lowest version first. The
// result is a refusal if no pool could grant the item even with all of its seats free.
func (ld *Ledger) fittingPools(tenant string, it Item) ([]poolSlot, *Refusal) {
	all := ld.poolIndex.ofFeature(featureKey{tenant, it.Feature})
	var fit, unaccepted []poolSlot
	var expired, early bool
	highest, largest := "", 0
	for _, i := range all {
		if !ld.poolIndex.licensed(i) || ld.pools.At(i).Suite {
			continue // suite seats cannot be checked out directly, and an unlicensed pool only tracks old leases
		}
		if !ld.accepts(it.Accept, i) {
			unaccepted = append(unaccepted, i)
			continue
		}
		if v, known := ld.versionLimit(i); known && CompareVersions(v, it.Version) < 0 {
			highest = v
			continue
		}
		hasExpired, hasEarly := ld.poolIndex.invalidLines(i)
		expired = expired || hasExpired
		early = early || hasEarly
		if ld.hasSeats(i) {
			fit = append(fit, i)
			largest = max(largest, ld.largestCheckout(i))
		}
	}
	switch {
	case len(fit) > 0 && it.Count > largest && ld.headroomOf(fit[0]) > 0:
		return nil, refuse(TooManyRequested, "feature %s: requested %s, but jobs can get at most %d, because the mirror leaves the rest as headroom", it.Feature, seatsText(it.Count), largest)
	case len(fit) > 0 && it.Count > largest:
		return nil, refuse(TooManyRequested, "feature %s: requested %s, but the license allows at most %d", it.Feature, seatsText(it.Count), largest)
	case len(fit) > 0:
		if len(fit) > 1 && ld.applies(boundLicensesComeFirst) {
			ld.preferPools(fit, it.Accept)
		}
		return fit, nil
	case early:
		return nil, refuse(NotStarted, "feature %s: its license is not valid yet", it.Feature)
	case expired:
		return nil, refuse(LicenseExpired, "feature %s: its license has expired; install a new one", it.Feature)
	case highest != "":
		return nil, refuse(BadVersion, "feature %s: requested version %s, but it is licensed only up to version %s", it.Feature, it.Version, highest)
	}
	if r := ld.refuseKnownName(tenant, it, all); r != nil {
		return nil, r
	}
	if len(unaccepted) > 0 {
		return nil, ld.refuseUnaccepted(it, unaccepted)
	}
	return nil, refuse(NoFeature, "no license of tenant %s has the feature %s", tenant, it.Feature)
}

// refuseKnownName explains why a name that appears in a license cannot be checked out. The name may be that of a
// package or suite, or the feature may cost license tokens that have no valid license. refuseKnownName returns nil in
// all other cases.
func (ld *Ledger) refuseKnownName(tenant string, it Item, pools []poolSlot) *Refusal {
	feature := it.Feature
	if parts := ld.componentsOf(tenant, feature); parts != "" {
		kind := "package"
		if ld.poolIndex.packageNamed(tenant, feature).Package.Suite {
			kind = "suite"
		}
		return refuse(NoFeature, "%s is a %s and cannot be checked out directly; check out its components: %s", feature, kind, parts)
	}
	for _, i := range pools {
		if p := ld.pools.At(i); ld.poolIndex.valid(i) && p.Draw.Of != "" && ld.accepts(it.Accept, i) {
			return refuse(NoFeature, "feature %s: %s, which has no valid license; install a license for %s", feature, p.Draw.costText(), p.Draw.Of)
		}
	}
	return nil
}

// largestCheckout returns the most seats that one checkout can get from the pool.
func (ld *Ledger) largestCheckout(i poolSlot) int {
	st := &ld.poolIndex.states[i]
	switch {
	case st.mostOverdrawn > 0 && ld.applies(overdraftOfPayers):
		return min(ld.seatsOf(i), st.mostOverdrawn)
	case st.most > 0:
		return min(st.total+ld.overdraft(i), st.most)
	case ld.pools.At(i).Uncounted:
		return MaxUncounted
	}
	return ld.seatsOf(i) - ld.headroomOf(i)
}

// hasSeats reports whether a pool has any seat, whether it is free or not.
func (ld *Ledger) hasSeats(pool poolSlot) bool {
	st := &ld.poolIndex.states[pool]
	return st.total > 0 || st.paidOverdraft > 0 && ld.applies(overdraftOfPayers)
}

// MaxUncounted bounds the seats in one checkout of an uncounted feature. The ledger tracks each uncounted seat in order
// to report usage, so an unlimited checkout could exhaust the server's memory.
const MaxUncounted = 10_000
