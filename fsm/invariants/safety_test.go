package invariants

import (
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// The account checks the invariants in this file after every command.

// checkCapacity verifies that a grant does not raise the use of a product or its payer above the
// license. Use may already be higher, because a smaller license takes no seat away.
func (a *account) checkCapacity(h *holding, before []*holding) {
	for _, p := range a.payers(h.product) {
		if a.usage(p, a.held) <= a.usage(p, before) {
			continue
		}
		limit, overdraft := a.licensed(p, generator.DateAt(a.now))
		if slices.ContainsFunc(a.rules[p.tenant], func(r lease.Rule) bool { return r.Kind == lease.RuleMaxOverdraft }) {
			limit += overdraft
		}
		used := a.usage(p, slices.Concat(a.held, a.forgotten))
		require(used <= limit, "clients may use %d seats of %v, but the licenses allow %d", used, p, limit)
	}
}

// checkSharing verifies that a new lease shares seats only as the license allows.
func (a *account) checkSharing(h *holding) {
	for _, other := range a.held {
		if other.charge == h.charge {
			require(a.terms[h.product].Share.By != 0 && other.product == h.product && other.who == h.who,
				"lease %v of %v shares seats with lease %v of %v", h.ID, h.who, other.ID, other.who)
			a.run.Note("shared seat", true)
		}
	}
}

// checkEnd verifies that a lease does not end while its holder may use it or the vendor charges for it.
func (a *account) checkEnd(h *holding, granted []*holding) {
	require(h.borrowedUntil <= a.now, "borrowed lease %v was freed while its borrow token is valid", h.ID)
	require(h.released || h.usableUntil <= a.now, "lease %v ended while its holder may use it", h.ID)
	if h.chargedUntil <= a.now {
		return
	}
	if sharers := a.where(func(x *holding) bool { return x.charge == h.charge && !slices.Contains(granted, x) }); len(sharers) > 0 {
		return // the seats are still in use
	}
	reused := slices.ContainsFunc(granted, func(x *holding) bool { return x.who == h.who && a.seatOf(x) == a.seatOf(h) })
	require(reused, "the seats of lease %v were freed %v before the signed linger or minimum checkout ends", h.ID, h.chargedUntil.Sub(a.now))
	require(!h.killed, "the seats of killed lease %v were reused while they are still in use", h.ID)
	a.run.Note("lingering seat reused", true)
}

// seatOf returns the product of which a lease occupies a seat. All components of a suite use the same one.
func (a *account) seatOf(h *holding) product {
	if a.terms[h.product].Draw.Suite {
		return a.payers(h.product)[1]
	}
	return h.product
}

// checkBorrow verifies that borrowed seats fit the licenses during the part of a term that was just granted.
func (a *account) checkBorrow(h *holding, from lease.Time) {
	for _, p := range a.payers(h.product) {
		at, over := a.overLent(p, a.borrowed(), 0, from, h.borrowedUntil)
		require(!over, "more seats of %v are borrowed at %v than are licensed then", p, time.Duration(at))
	}
}

// overLent looks for a time in [from, until) at which borrowed leases leave fewer than lowWater
// seats of the lines that are valid today. Borrowed seats only decrease over time, so it is enough to
// look at the start and at each expiry.
func (a *account) overLent(p product, borrowed []*holding, lowWater int, from, until lease.Time) (at lease.Time, found bool) {
	times := []lease.Time{from}
	for _, e := range a.lines(p) {
		if t := timeAt(e.Expiry); e.Expiry != 0 && from < t && t < until {
			times = append(times, t)
		}
	}
	slices.Sort(times)
	for _, t := range times {
		out := slices.DeleteFunc(slices.Clone(borrowed), func(h *holding) bool { return h.borrowedUntil <= t })
		if a.usage(p, out)+lowWater > a.lendable(p, generator.DateAt(a.now), generator.DateAt(t)) {
			return t, true
		}
	}
	return 0, false
}
