package lease

import (
	"fmt"
	"maps"
	"slices"
)

// This file finds the current holders whom a policy would deny if they checked their seats out again.

// namedHolders limits the names in one finding.
const namedHolders = 5

// withPolicy returns a copy of the ledger that has only the given policy, counts no seats under its rules, and has an
// empty wait queue. The copy shares the tables, so it may only be read.
func (ld *Ledger) withPolicy(t *tenantRules) *Ledger {
	trial := *ld
	trial.queue = queueIndex{}
	trial.compiled = compiledPolicies{tenants: map[string]*tenantRules{t.policy.Tenant: t}}
	trial.compilePools(t.policy.Tenant)
	return &trial
}

// deniedHolders returns the names of the holders that each rule would deny even if all seats were free. The receiver
// must come from withPolicy.
func (ld *Ledger) deniedHolders() map[*Rule]map[string]bool {
	denied := map[*Rule]map[string]bool{}
	try := func(slot leaseSlot, u usage) {
		x := ld.rulesOf(u.pool)
		if x == nil {
			return
		}
		probe := request{who: ld.matchHolder(slot)}.asProbe()
		exceeded := func(rule uint16) bool { return probe.who.is.has(x.tenant.who[rule]) && u.seats > x.capLimit(rule) }
		if !slices.ContainsFunc(x.rules[RuleMax], exceeded) { // reused seats skip the caps, which are slow if there are thousands
			u.reused = u.seats
			u.seats = 0
		}
		r := ld.admitByPolicy(&probe, x, u, nil).Refusal
		if r == nil || !r.Final { // a refusal that is not final leaves the holder its reserved seats
			return
		}
		if denied[r.Rule] == nil {
			denied[r.Rule] = map[string]bool{}
		}
		denied[r.Rule][nameOf(probe.who.Principal)] = true
	}
	ld.eachCharge(func(charge chargeSlot, ch *chargeRow) bool {
		for _, slot := range ld.members(charge) {
			try(slot, usage{pool: ch.Pool, seats: int(ld.leases.At(slot).Count)})
		}
		return true
	})
	ld.eachDraw(func(slot drawSlot, d *drawRow) bool {
		for _, paid := range ld.leasesOn(slot) {
			try(paid, usage{pool: d.Pool, seats: len(d.Seats), pays: true})
		}
		return true
	})
	return denied
}

// warnOfDenied turns a finding into a warning that names the given holders, if there are any.
func (f *Finding) warnOfDenied(holders map[string]bool) {
	if len(holders) == 0 {
		return
	}
	names := slices.Sorted(maps.Keys(holders))
	list := someOf(names[:min(len(names), namedHolders)], len(names))
	now := fmt.Sprintf("the policy would deny the next checkout of %s (%s)", countText(len(names), "current holder"), list)
	if f.Severity == FindingWarning {
		now += "; " + f.Now
	}
	f.Severity = FindingWarning
	f.Now = now
}
