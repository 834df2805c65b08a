package checker

import (
	"cmp"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// holdInterval is an interval during which a client holds, or may hold, a seat.
type holdInterval struct {
	feature  string
	seat     int // 0 if the seat number is unknown
	count    int // number of seats
	from, to int64
	certain  bool // a client believes that it holds the seat for the whole interval
}

// CheckLeaks implements check C5, on leaked seats. The seats in use must be exactly the seats that clients hold, and no
// seat may be in use after all sessions have closed. The check starts once the faults are over and abandoned leases
// have had time to expire. The time allowed for expiry is the TTL, the grace period, two clock ticks and one election.
func CheckLeaks(r *Run) Verdict {
	vb := newVerdictBuilder("C5", "no seat leaks")
	healed, ok := r.Phases[history.PhaseHealed]
	if !ok {
		vb.inconclusive("the run did not reach the phase %q", history.PhaseHealed)
		return vb.done("")
	}
	healed = max(healed, r.healed())
	closed, hasClosed := r.Phases[history.PhaseClosed]
	holdIntervals := r.holdIntervals()
	empty := map[string]int{}
	for i := range r.Pools {
		p := &r.Pools[i]
		wait := int64(r.Limits.TimeToReclaim(time.Duration(p.term())))
		var mine []holdInterval
		for _, s := range holdIntervals {
			if s.feature == p.Feature {
				mine = append(mine, s)
			}
		}
		for _, pair := range r.Pairs { // in invocation order
			in, ok := usedBy(pair, p)
			if !ok || pair.Invoke.Time < healed+wait {
				continue
			}
			vb.checked++
			asked, answered := pair.Invoke.Time, pair.Done.Time
			mine = slices.DeleteFunc(mine, func(s holdInterval) bool { return s.to < asked-wait })
			low, high := heldBounds(mine, asked, answered, wait)
			if in > high {
				vb.violation("operation %d: %d seats of %s are in use at %s, but clients can hold at most %d", pair.Done.Index, in, p.Feature, seconds(answered), high)
			}
			if in < low {
				vb.violation("operation %d: %d seats of %s are in use at %s, but clients believe that they hold %d", pair.Done.Index, in, p.Feature, seconds(answered), low)
			}
			if hasClosed && asked >= max(closed, healed)+wait {
				empty[p.Feature]++
				if in != 0 {
					vb.violation("operation %d: %d seats of %s are in use %s after all sessions were closed", pair.Done.Index, in, p.Feature, seconds(asked-closed))
				}
			}
		}
		if empty[p.Feature] == 0 {
			vb.inconclusive("the status of pool %s was never read %s or more after all sessions were closed", p.Feature, seconds(wait))
		}
	}
	return vb.done("%d pool status reads after the last fault", vb.checked)
}

// usedBy returns how many seats of the pool a status response reports as in use. Stale reads are ignored.
func usedBy(pair history.Pair, p *Pool) (n int, ok bool) {
	if !pair.OK() {
		return 0, false
	}
	v, isStatus := pair.Done.Value.(*history.Status)
	if !isStatus || v.Stale || v.Result != history.Done {
		return 0, false
	}
	for _, x := range v.Pools {
		if x.Feature == p.Feature && (p.Version == "" || x.Version == "" || x.Version == p.Version) {
			n, ok = n+x.InUse, true
		}
	}
	return n, ok
}

// heldBounds returns lower and upper bounds for the number of seats that clients hold between a request and
// its response. A recently abandoned seat may still be in use until the given wait has passed.
func heldBounds(list []holdInterval, asked, answered, wait int64) (low, high int) {
	sure, may := map[int]bool{}, map[int]bool{}
	hidden := 0
	for _, s := range list {
		if s.from > answered || s.to < asked-wait {
			continue
		}
		if s.seat == 0 {
			hidden += s.count
			continue
		}
		may[s.seat] = true
		if s.certain && s.from <= asked && s.to >= answered {
			sure[s.seat] = true
		}
	}
	return len(sure), len(may) + hidden
}

// holdIntervals returns all intervals during which a client may have held a seat, sorted by start time.
func (r *Run) holdIntervals() []holdInterval {
	var list []holdInterval
	kills := r.kills()
	for i := range r.Beliefs {
		b := &r.Beliefs[i]
		to := b.To
		if at, ok := kills.of(&b.Lease, b.From); ok {
			to = min(to, at)
		}
		for _, n := range b.Lease.Seats {
			list = append(list, holdInterval{b.Lease.Feature, n, 1, b.From, to, true})
		}
	}
	for _, p := range r.Pairs {
		switch v := p.Invoke.Value.(type) {
		case *history.Checkout:
			if !p.Unknown() {
				break
			}
			for _, it := range v.Items { // the checkout may have been granted without the client's knowledge
				list = append(list, holdInterval{it.Feature, 0, it.Count, p.Invoke.Time, p.Invoke.Time, false})
			}
			continue
		}
		if !p.OK() {
			continue
		}
		for _, x := range leasesIn(p.Done) {
			for _, n := range x.Seats {
				list = append(list, holdInterval{x.Feature, n, 1, p.Invoke.Time, p.Done.Time, false})
			}
		}
	}
	slices.SortStableFunc(list, func(a, b holdInterval) int { return cmp.Compare(a.from, b.from) })
	return list
}

// leasesIn returns the caller's leases that a response lists.
func leasesIn(op *history.Op) []history.Lease {
	switch v := op.Value.(type) {
	case *history.Checkout:
		return v.Leases
	case *history.Renew:
		return v.Leases
	}
	return nil
}
