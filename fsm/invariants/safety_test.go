package invariants

import (
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// The tests' independent model of who holds which seats (type account) checks the invariants in this file after every command.

// checkCapacity verifies that a grant does not raise the seats, license tokens or suite seats in use above the licensed count. A
// count that the grant did not raise may exceed the license, because installing a smaller license revokes no seats.
func (a *account) checkCapacity(h *holding, before []*holding) {
	for _, p := range a.payers(h.family) {
		if a.usage(p, a.held) <= a.usage(p, before) {
			continue
		}
		limit := a.allowed(p)
		if draw := a.terms[p.product].Draw; draw.Suite { // excess suite seats do not take a component from the other holders
			suite := a.payers(p)[1]
			limit += draw.Per * max(0, a.usage(suite, slices.Concat(before, a.forgotten))-a.allowed(suite))
		}
		used := a.usage(p, slices.Concat(a.held, a.forgotten))
		require(used <= limit, "clients may use %d seats of %v, but the licenses allow %d", used, p, limit)
	}
}

// allowed returns the licensed seats of a feature, including the overdraft if a policy may allow it.
func (a *account) allowed(f family) int {
	limit, overdraft := a.licensed(f, generator.DateAt(a.now))
	if slices.ContainsFunc(a.rules[f.tenant], func(r lease.Rule) bool { return r.Kind == lease.RuleMaxOverdraft }) {
		limit += overdraft
	}
	return limit
}

// checkAccepted verifies that a granted seat comes from a license that meets the request's requirements, such as its version,
// variant and signing key.
func (a *account) checkAccepted(s result, h *holding) {
	var items []lease.Item
	switch cmd := s.cmd.(type) {
	case lease.Checkout:
		items = cmd.Items
	case lease.Borrow:
		items = []lease.Item{cmd.Item}
	}
	if len(items) == 0 || !slices.ContainsFunc(s.Leases, func(l lease.Lease) bool { return l.ID == h.ID }) {
		return
	}
	for _, item := range items {
		if item.Feature != h.feature || versionNumber(item.Version) > versionNumber(h.version) {
			continue
		}
		for line := range a.lines(h.family) {
			if line.acceptedBy(item.Accept) {
				a.run.Note("seat of an accepted key", strings.Contains(item.Accept.Keys, "+"))
				a.run.Note("seat of a bound license", item.Accept.Bound)
				return
			}
		}
	}
	require(false, "lease %v has a seat of %v, version %s, but the request accepts no such license", h.ID, h.family, h.version)
}

// checkRuleOfDenial verifies that a denial by an include or exclude rule names that rule. Any rule that a denial names must be in
// the current policy.
func (a *account) checkRuleOfDenial(e lease.Event) {
	kind, byRule := map[lease.Reason]lease.RuleKind{lease.Excluded: lease.RuleExclude, lease.NotIncluded: lease.RuleInclude}[e.Reason]
	if byRule && a.run.version >= 6 {
		require(e.Rule != nil && e.Rule.Kind == kind, "a denial with the reason %s names the rule %v", e.Reason, e.Rule)
	}
	if e.Rule != nil {
		require(slices.Contains(a.rules[e.Tenant], *e.Rule), "a denial names the rule %v, which is not in the policy", e.Rule)
		a.run.Note("denial names a rule", true)
	}
}

// checkSharing verifies that a new lease shares seats only as the license allows.
func (a *account) checkSharing(h *holding) {
	for _, other := range a.held {
		if other.charge == h.charge {
			require(a.terms[h.product].Share.By != 0 && other.family == h.family && other.who == h.who,
				"lease %v of %v shares seats with lease %v of %v", h.ID, h.who, other.ID, other.who)
			a.run.Note("shared seat", true)
		}
	}
}

// checkEnd verifies that a lease does not end while its holder may use it, or before the license's linger or minimum checkout
// time has passed.
func (a *account) checkEnd(h *holding, granted []*holding) {
	require(h.borrowedUntil <= a.now, "borrowed lease %v was freed while its borrow token is valid", h.ID)
	// On a shared seat, another session of the same user may replace one that missed its heartbeats. The seat then stays in use.
	silent := h.usableUntil.Sub(a.now) <= h.grace
	replaced := silent && a.terms[h.product].Share.By != 0 && slices.ContainsFunc(granted, func(x *holding) bool { return x.sharesSeatWith(h) && x.who == h.who })
	require(h.released || replaced || h.usableUntil <= a.now, "lease %v ended while its holder may use it", h.ID)
	if h.chargedUntil <= a.now {
		return
	}
	if sharers := a.where(func(x *holding) bool { return x.charge == h.charge && !slices.Contains(granted, x) }); len(sharers) > 0 {
		return // other leases still share the seats, so the seats were not freed
	}
	reused := slices.ContainsFunc(granted, func(x *holding) bool { return x.who == h.who && a.seatOf(x) == a.seatOf(h) })
	require(reused, "the seats of lease %v were freed %v before the signed linger or minimum checkout ends", h.ID, h.chargedUntil.Sub(a.now))
	require(!h.killed, "the seats of killed lease %v were reused while they are still in use", h.ID)
	a.run.Note("lingering seat reused", true)
}

// seatOf returns the feature and variant whose seat a lease occupies. For a component of a suite, that is the suite.
func (a *account) seatOf(h *holding) family {
	if a.terms[h.product].Draw.Suite {
		return a.payers(h.family)[1]
	}
	return h.family
}

// checkBorrow verifies that no more seats are borrowed than licensed at any time between "from" and the end of h's borrow period.
func (a *account) checkBorrow(h *holding, from lease.Time) {
	for _, p := range a.payers(h.family) {
		at, over := a.overLent(p, a.borrowed(), 0, from, h.borrowedUntil)
		require(!over, "more seats of %v are borrowed at %v than are licensed then", p, time.Duration(at))
	}
}

// overLent looks for a time in [from, until) at which fewer than lowWater seats remain unborrowed, counting only the license
// entries that are valid today. The number of borrowed seats only decreases over time, so it is enough to check the start and
// each date on which licenses change.
func (a *account) overLent(p family, borrowed []*holding, lowWater int, from, until lease.Time) (at lease.Time, found bool) {
	times := []lease.Time{from}
	for date := range a.dates {
		if t := timeAt(date); from < t && t < until {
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
