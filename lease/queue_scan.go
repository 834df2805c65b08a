package lease

import (
	"cmp"
	"iter"
	"slices"
	"unique"
)

// A waiter has a claim on a pool if the pool fits one of its items and admit would let the waiter use the pool's free
// seats. Claims are not stored, because there would be one for each pool and waiter, and because caps and session limits
// change them with every grant. This file finds them by scanning the feature's waitlist.

// claim is the number of seats that one queue entry needs from one pool.
type claim struct {
	priority int
	ticket   uint64
	entry    entrySlot
	aside    bool // a copy of QueueRecord.Aside
	need     int
	by       deadline
}

func compareClaims(x, y claim) int {
	if x.priority != y.priority {
		return cmp.Compare(y.priority, x.priority)
	}
	return cmp.Compare(x.ticket, y.ticket)
}

// claimScan remembers results while the claims on several pools are scanned. It is valid only until the state changes.
type claimScan struct {
	requests map[entrySlot]*request
	// verdicts has one element for each want on the waitlist.
	verdicts map[accessClass][]verdict
	// ahead holds the results of claimsAhead for pools that pay for other pools, and stalled holds that of stalledBy.
	ahead   map[claimQuery]claimCount
	stalled map[entrySlot]bool
	// work measures the work that the request has caused so far; see serveWork.
	work int
}

// reset discards the results.
func (s *claimScan) reset() { *s = claimScan{work: s.work} }

// accessClass is equal for pools that admit opens to the same requests, as long as seats are not reused.
type accessClass struct {
	feature featureKey
	rules   *ruleLists
	vendor  string
	draw    Draw
}

type verdict uint8

const (
	unasked verdict = iota
	mayUse
	mayNotUse
)

// eachClaim calls yield, in queue order, for each waiter before the given turn that claims seats of a pool.
func (featureWaitlists) eachClaim(ld *Ledger, pool poolSlot, before claim, scan *claimScan, yield func(claim) bool) {
	l := ld.queue.waitlistOf(ld.pools.At(pool).feature())
	if l == nil {
		return
	}
	wants := l.wants[:l.before(before)]
	verdicts := ld.verdictsFor(pool, l, scan)
	pays := len(ld.poolIndex.paidFrom(l.key())) > 0
	var last unique.Handle[demand]
	var seats, need, at int
	var paid []paidPool
	for at = 0; at < len(wants); at++ {
		x := &wants[at]
		if x.aside {
			continue
		}
		if x.demand != last {
			last = x.demand
			seats, paid = ld.demandOn(pool, last.Value(), pays, scan)
		}
		if seats > 0 && verdicts[at] == unasked {
			verdicts[at] = ld.verdictOn(pool, x, scan)
		}
		if verdicts[at] == mayUse {
			need += seats
		}
		if len(paid) > 0 {
			need += ld.claimedPayment(pool, paid, x, scan)
		}
		if need == 0 || at+1 < len(wants) && wants[at+1].waiter == x.waiter {
			continue
		}
		found := x.claim
		found.need = need
		need = 0
		if ld.inReach(pool, &found) && !yield(found) {
			break
		}
	}
	scan.work += at / wantsPerWork
}

// endOfQueue comes after all waiters.
var endOfQueue = claim{priority: -MaxPriority - 1}

// verdictsFor returns the slice in which a scan remembers which of a waitlist's wants may use a pool.
func (ld *Ledger) verdictsFor(pool poolSlot, l *waitlist, scan *claimScan) []verdict {
	p := ld.pools.At(pool)
	if p.accessDependsOnSeats() {
		return make([]verdict, len(l.wants))
	}
	class := accessClass{feature: p.feature(), vendor: p.Vendor, draw: p.Draw}
	if x := ld.rulesOf(pool); x != nil {
		class.rules = x.rules
	}
	if scan.verdicts == nil {
		scan.verdicts = map[accessClass][]verdict{}
	}
	if scan.verdicts[class] == nil {
		scan.verdicts[class] = make([]verdict, len(l.wants))
	}
	return scan.verdicts[class]
}

// accessDependsOnSeats reports whether a user's right to a free seat depends on what the user already has in this very
// pool. That is the case for a limit on sessions, and for a suite seat that pays for further components.
func (k *PoolKey) accessDependsOnSeats() bool { return k.Share.Total > 0 || k.Draw.Suite }

// verdictOn asks whether a waiter could have the seats of a pool if they were free.
func (ld *Ledger) verdictOn(pool poolSlot, x *want, scan *claimScan) verdict {
	k := ld.pools.At(pool)
	restricted := ld.mayRefuseProbes(k.feature()) || k.Draw.Of != "" && ld.mayRefuseProbes(featureKey{k.Tenant, k.Draw.Of})
	if !restricted && !k.accessDependsOnSeats() {
		return mayUse
	}
	req := ld.probeOf(x.entry, scan)
	p := plan{item: x.demand.Value().Item, pool: pool}
	var d denial
	if k.accessDependsOnSeats() {
		d = ld.planInPool(&p, req, nil)
	} else {
		d = ld.admitPlan(&p, req, ld.bookedFor(pool, p.item.Accept, req, nil), nil)
	}
	scan.work += req.scan.work
	if d.Refusal != nil {
		return mayNotUse
	}
	return mayUse
}

// probeOf returns the request of a waiter as a probe.
func (ld *Ledger) probeOf(entry entrySlot, scan *claimScan) *request {
	if scan.requests[entry] == nil {
		req := ld.requestOf(entry).asProbe()
		if scan.requests == nil {
			scan.requests = map[entrySlot]*request{}
		}
		scan.requests[entry] = &req
		scan.work += workOfRequest
	}
	req := scan.requests[entry]
	req.scan.work = 0
	return req
}

// paidPool is a pool that fits an item, and what the item costs there.
type paidPool struct {
	pool poolSlot
	cost int
}

// demandOn returns how many seats of a pool an item would take. If pays is true, it also returns the pools of the item for
// which this pool could pay, most expensive first.
func (ld *Ledger) demandOn(pool poolSlot, d demand, pays bool, scan *claimScan) (seats int, paid []paidPool) {
	scan.work++
	if ld.fits(pool, d) {
		seats = d.Count
	}
	if !pays {
		return seats, nil
	}
	pools := ld.poolIndex.ofFeature(featureKey{ld.pools.At(pool).Tenant, d.Feature})
	scan.work += len(pools)
	for _, i := range pools {
		if cost := ld.paymentFrom(pool, i, d); cost > 0 {
			paid = append(paid, paidPool{i, cost})
		}
	}
	slices.SortStableFunc(paid, func(x, y paidPool) int { return cmp.Compare(y.cost, x.cost) })
	return seats, paid
}

// claimedPayment returns how many seats of a paying pool a waiter claims for one item. That is the highest cost among the
// pools that the waiter may use, because any of them may be the first to have a free seat.
func (ld *Ledger) claimedPayment(payer poolSlot, paid []paidPool, x *want, scan *claimScan) int {
	for _, p := range paid {
		if ld.verdictOn(p.pool, x, scan) == mayNotUse {
			continue
		}
		if !ld.mayRefuseProbes(ld.pools.At(payer).feature()) {
			return p.cost
		}
		if ld.admit(ld.probeOf(x.entry, scan), usage{pool: payer, seats: p.cost, pays: true}, nil).Refusal == nil {
			return p.cost
		}
	}
	return 0
}

// fits reports whether a pool could serve an item if all of its seats were free, leaving the policy aside.
func (ld *Ledger) fits(pool poolSlot, d demand) bool {
	p := ld.pools.At(pool)
	if p.Feature != d.Feature || d.books && p.belongsToHolder() || d.Count > ld.largestCheckout(pool) {
		return false
	}
	return ld.licenseFit(pool, d.Item) == fitting && ld.hasSeats(pool)
}

// paymentFrom returns how many seats of a paying pool an item costs in another pool. It returns 0 if the item cannot be
// served in that way.
func (ld *Ledger) paymentFrom(payer, pool poolSlot, d demand) int {
	p := ld.pools.At(pool)
	if p.Draw.Of == "" || !ld.poolIndex.valid(payer) || !p.paidBy(ld.pools.At(payer)) {
		return 0
	}
	cost := p.Draw.cost(d.Count)
	if cost > ld.largestCheckout(payer) || !ld.trusts(d.Accept, payer) || !ld.fits(pool, d) {
		return 0
	}
	return cost
}

// mayDrawOn reports whether a pool could serve an item or pay for it, leaving the policy aside.
func (ld *Ledger) mayDrawOn(pool poolSlot, d demand) bool {
	p := ld.pools.At(pool)
	if ld.fits(pool, d) {
		return true
	}
	if len(ld.poolIndex.paidFrom(p.feature())) == 0 {
		return false
	}
	return slices.ContainsFunc(ld.poolIndex.ofFeature(featureKey{p.Tenant, d.Feature}), func(i poolSlot) bool { return ld.paymentFrom(pool, i, d) > 0 })
}

// needsOf yields each pool that an item could take seats or license tokens from, with the number that the item needs. It
// leaves the policy aside.
func (featureWaitlists) needsOf(ld *Ledger, tenant string, it Item, books bool) iter.Seq2[poolSlot, int] {
	d := demand{it, books}
	return func(yield func(pool poolSlot, need int) bool) {
		for _, i := range ld.poolIndex.ofFeature(featureKey{tenant, it.Feature}) {
			if !ld.fits(i, d) {
				continue
			}
			if !yield(i, it.Count) {
				return
			}
			for _, payer := range ld.poolIndex.ofFeature(featureKey{tenant, ld.pools.At(i).Draw.Of}) {
				if cost := ld.paymentFrom(payer, i, d); cost > 0 && !yield(payer, cost) {
					return
				}
			}
		}
	}
}
