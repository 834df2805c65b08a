package lease

import (
	"slices"
	"time"
)

// plan is what one item of a checkout comes to before anything is changed.
type plan struct {
	item     Item
	pool     uint32
	held     uint32 // the session's own lease slot, if it holds the pool already
	group    uint32 // the share group it joins, if any
	alone    bool   // it shares with nobody, whatever the licence says
	seats    int    // seats to be charged anew
	lingers  uint32 // a lingering lease of the principal's, which it takes up
	replaces uint32 // a lease of the session that makes way for it on the seats that it joins
	draw     drawPlan
	booked   BookedLease
	refusal  *Refusal
}

// planCheckout decides for each item where its seats would come from. The first refusal ends it.
// The plans are written into buffer if they fit.
func (b *Book) planCheckout(req *request, buffer []plan) ([]plan, *Refusal) {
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
		p := b.planItem(req, it, plans)
		for i := range plans {
			if p.refusal == nil && plans[i].refusal == nil && plans[i].pool == p.pool {
				p.refusal = refuse(Invalid, "feature %s is named twice; add the counts up", it.Feature)
			}
		}
		if len(plans) > 0 {
			b.forbidTogether(req.who, plans, &p)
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

// planItem chooses a pool for an item: the one that the session holds already, else the first that
// fits and has seats in addition to those that earlier items of the request take.
func (b *Book) planItem(req *request, it Item, earlier []plan) plan {
	if req.row != nil {
		if held := b.heldBy(req.row, it); held != 0 {
			return b.planHeld(req, it, held)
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
		p, ok := b.planInPool(req, it, pool, earlier, &met)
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

// planHeld answers an item with the lease that the session has for it.
func (b *Book) planHeld(req *request, it Item, held uint32) plan {
	l := b.leases.At(held)
	p := plan{item: it, held: held, pool: b.poolAt(held)}
	switch {
	case int(l.Count) != it.Count:
		p.refusal = refuse(Invalid, "the session holds %d of %s already (lease %d); check it in before asking for %d", l.Count, it.Feature, l.id(held), it.Count)
	case req.borrow > 0:
		p.refusal = b.borrowRefusal(p.pool, req, it.Count-b.lentOf(l.Group))
	}
	return p
}

// obstacles are the reasons why the pools that were tried cannot serve an item.
type obstacles struct {
	policy, borrowing, sharing *Refusal
	full                       bool // some pool simply lacks seats
	most                       int  // the largest count that some pool could serve
}

// planInPool plans an item in one pool. If that fails it adds the reason to met; the plan is empty
// if the request may not borrow from the pool.
func (b *Book) planInPool(req *request, it Item, pool uint32, earlier []plan, met *obstacles) (p plan, ok bool) {
	who, record := req.who, b.pools.At(pool)
	p = plan{item: it, pool: pool, seats: it.Count, lingers: b.lingeringFor(pool, who.Principal)}
	booked := 0
	if req.Booking != "" {
		p.booked = b.ownBooked(pool, req)
		booked = int(p.booked.Seats) + b.bookedBefore(earlier, pool)
		p.booked.Seats = min(p.booked.Seats, uint32(it.Count))
	}
	if p.lingers != 0 && b.corrects(lingeringStaysBooked) {
		b.planBookedLingering(&p, req)
	}
	var tooManySessions *Refusal
	if p.booked.Seats == 0 && b.shares(record.Share.By, who.Principal) {
		tooManySessions = b.planSharing(&p, req, earlier)
	}
	if req.borrow > 0 {
		more := it.Count
		if p.group != 0 {
			more -= b.lentOf(p.group)
		}
		if r := b.borrowRefusal(pool, req, more); r != nil {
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
		if r := b.forbids(pool, who, p.seats, it.Count-p.seats); r != nil {
			met.policy = preferTemporary(met.policy, r)
			return p, false
		}
	}
	if available := b.availableWith(pool, req, booked) - drawnBefore(earlier, pool); p.seats > available {
		r := b.refuseReserved(pool, who, p.seats, available)
		met.policy, met.full = preferTemporary(met.policy, r), met.full || r == nil
		if available > 0 {
			met.most = max(met.most, available+it.Count-p.seats)
		}
		return p, false
	}
	if record.Draw.Of == "" {
		return p, true
	}
	switch r := b.planDraw(&p, req, earlier); {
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

// refuseItem chooses the refusal of an item that none of its pools can serve.
func (b *Book) refuseItem(req *request, it Item, pools []uint32, met *obstacles) *Refusal {
	switch {
	case met.policy != nil && !met.full && met.sharing == nil:
		return met.policy
	case met.sharing != nil && b.corrects(nextSeat):
		return met.sharing
	case met.sharing != nil:
		return refuse(SessionsExceeded, "feature %s: %s has the most sessions that may share a seat already; close one", it.Feature, req.who.User+"@"+req.who.Host)
	case met.most > 0:
		return refuse(NoSeats, "feature %s: %d asked, %d can be had (%s); ask for fewer, or wait", it.Feature, it.Count, met.most, b.usageText(pools))
	}
	return refuse(NoSeats, "feature %s: no free seat (%s); try again later, or wait", it.Feature, b.usageText(pools))
}

// heldBy finds the session's lease that answers the item; 0 if there is none.
func (b *Book) heldBy(s *sessionRow, it Item) (held uint32) {
	b.eachLeaseOf(s, func(slot uint32, l *leaseRow) {
		p := b.pools.At(b.groups.At(l.Group).Pool)
		if held == 0 && b.stillHeld(slot) && p.Feature == it.Feature && CompareVersions(p.Version, it.Version) >= 0 {
			held = slot
		}
	})
	return held
}

// fittingPools lists the pools that could ever grant the item, lowest version first.
func (b *Book) fittingPools(tenant string, it Item) ([]uint32, *Refusal) {
	all := b.poolsByFeature[featureKey{tenant, it.Feature}]
	var fit []uint32
	var expired, early bool
	highest, largest := "", 0
	for _, i := range all {
		st := &b.state[i]
		if !st.licensed() || b.pools.At(i).Suite {
			continue // its licence was removed; only what is still checked out keeps it
		}
		if v := b.pools.At(i).Version; CompareVersions(v, it.Version) < 0 {
			highest = v
			continue
		}
		expired, early = expired || st.expired, early || st.early
		if st.total > 0 {
			fit = append(fit, i)
			largest = max(largest, b.largestCheckout(i))
		}
	}
	switch {
	case len(fit) > 0 && it.Count > largest:
		return nil, refuse(TooManyRequested, "feature %s: %d seats asked, the licence counts %d", it.Feature, it.Count, largest)
	case len(fit) > 0:
		return fit, nil
	case early:
		return nil, refuse(NotStarted, "feature %s: its licence has not started yet", it.Feature)
	case expired:
		return nil, refuse(LicenseExpired, "feature %s: its licence has expired; install a new one", it.Feature)
	case highest != "":
		return nil, refuse(BadVersion, "feature %s: version %s asked, licensed up to %s", it.Feature, it.Version, highest)
	}
	if r := b.refuseKnownName(tenant, it.Feature, all); r != nil {
		return nil, r
	}
	return nil, refuse(NoFeature, "no licence of tenant %s has the feature %s", tenant, it.Feature)
}

// refuseKnownName explains why a name that the licences do have cannot be checked out: it is a
// package, or nothing pays for it. Otherwise it returns nil.
func (b *Book) refuseKnownName(tenant, feature string, pools []uint32) *Refusal {
	if parts := b.packages[featureKey{tenant, feature}]; parts != "" {
		return refuse(NoFeature, "%s is a package; check out what it consists of: %s", feature, parts)
	}
	for _, i := range pools {
		if p := b.pools.At(i); b.state[i].valid && p.Draw.Of != "" {
			return refuse(NoFeature, "feature %s: a seat costs %d of %s, and no licence of %s is valid", feature, p.Draw.Cost, p.Draw.Of, p.Draw.Of)
		}
	}
	return nil
}

// largestCheckout is the most seats that one checkout can get of the pool.
func (b *Book) largestCheckout(i uint32) int {
	st := &b.state[i]
	switch {
	case st.most > 0:
		return min(st.total+b.overdraft(i), st.most)
	case b.pools.At(i).Uncounted:
		return MaxUncounted
	}
	return b.seatsOf(i)
}

// MaxUncounted bounds one checkout of an uncounted feature. Its seats are numbered like
// others, so that what is in use can be shown, and must not fill the ledger.
const MaxUncounted = 10_000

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
