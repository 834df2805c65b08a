package lease

import (
	"fmt"
	"time"
)

// This file implements the policy rules that do not restrict access: lease TTLs, idle timeouts, the minimum time before
// a kill, queue priorities, overdrafts and soft limits.

// setProfile gives a new lease the TTL and grace period that the policy sets for it, if any.
func (ld *Ledger) setProfile(slot leaseSlot, pool poolSlot, who matched) {
	if r := ld.rulesOf(pool).setting(RuleProfile, who.is); r != nil {
		terms := ld.termsOf(slot)
		*ld.profiles.Edit(ld.gen, slot) = terms.boundProfile(r)
		ld.noteGrace(pool, r.Grace)
	}
}

// keepProfile keeps the TTL and grace period of a lease that has moved to another pool.
func (ld *Ledger) keepProfile(slot leaseSlot, p Profile) {
	if ld.profileOf(slot) != p {
		*ld.profiles.Edit(ld.gen, slot) = p
		ld.noteGrace(ld.poolAt(slot), p.Grace)
	}
}

func (ld *Ledger) indexProfiles() {
	ld.profiles.All(func(slot leaseSlot, p *Profile) bool {
		if p.Lifespan > 0 {
			ld.noteGrace(ld.poolAt(slot), p.Grace)
		}
		return true
	})
}

// boundProfile returns the TTL and grace period that a rule sets, shortened to fit the license's maximum lease time.
// The grace period is shortened before the TTL.
func (t *Terms) boundProfile(r *Rule) Profile {
	if t.MaxLeaseTime == 0 {
		return Profile{r.Time, r.Grace}
	}
	lifespan := min(r.Time, t.MaxLeaseTime)
	return Profile{lifespan, min(r.Grace, t.MaxLeaseTime-lifespan)}
}

func (ld *Ledger) dropProfile(slot leaseSlot) {
	if p := ld.profiles.At(slot); p != nil && p.Lifespan > 0 {
		*ld.profiles.Edit(ld.gen, slot) = Profile{}
	}
}

// KillRefused returns the refusal that a Kill of a lease would get now, or nil.
func (ld *Ledger) KillRefused(id ID, requeue bool) *Refusal {
	if slot := ld.findLease(id); slot != 0 {
		return ld.killRefused(slot, requeue)
	}
	return nil
}

// killRefused returns a refusal if the policy does not yet allow an operator to kill a lease. Otherwise it
// returns nil.
func (ld *Ledger) killRefused(slot leaseSlot, requeue bool) *Refusal {
	if ld.isExternal(slot) {
		return ld.refuseExternalKill(slot)
	}
	if refusal := ld.refuseRequeue(slot); requeue && refusal != nil {
		return refusal
	}
	l := ld.leases.At(slot)
	r := ld.rulesOf(ld.poolAt(slot)).setting(RuleMinKill, ld.matchHolder(slot).is)
	if r == nil {
		return nil
	}
	if left := l.Granted.Add(r.Time).Sub(ld.Now()); left > 0 {
		refusal := refuse(TooSoon, "no lease was killed, because the policy protects lease %d for %v after its checkout; try again in %v", l.id(slot), r.Time, left.Round(time.Second))
		refusal.RetryAfter = left
		return refusal
	}
	return nil
}

// policyOverdraft returns how many seats above the licensed count both the license and the policy allow in a pool. The
// result ignores whether enough license tokens or suite seats exist to pay for them.
func (ld *Ledger) policyOverdraft(pool poolSlot) int {
	if x := ld.rulesOf(pool); x != nil {
		return x.overdraft
	}
	return 0
}

// distributeOverdraft divides the seats that each max_overdraft rule allows among a feature's pools. The limit in a
// rule applies to the total of all pools that the rule matches.
func (ld *Ledger) distributeOverdraft(pools []poolSlot) {
	left := map[uint16]int{} // by rule
	for _, i := range pools {
		x := ld.rulesOf(i)
		x.overdraft = 0
		if len(x.rules[RuleMaxOverdraft]) == 0 {
			continue
		}
		at := x.rules[RuleMaxOverdraft][0]
		if _, begun := left[at]; !begun {
			left[at] = x.tenant.policy.Rules[at].Seats
		}
		x.overdraft = min(ld.poolIndex.licensedOverdraft(i), left[at])
		left[at] -= x.overdraft
	}
}

// softAlarms returns an alarm for each soft limit that is exceeded.
func (ld *Ledger) softAlarms(tenant string) (list []Alarm) {
	for _, name := range ld.tenantsMatching(tenant) {
		t := ld.compiled.tenants[name]
		if t == nil {
			continue
		}
		inUse := map[[2]string][]featureUse{} // by the feature and vendor of a rule
		for i := range t.policy.Rules {
			r := &t.policy.Rules[i]
			if r.Kind != RuleSoftLimit {
				continue
			}
			k := [2]string{r.Feature, r.Vendor}
			if _, known := inUse[k]; !known {
				inUse[k] = ld.usedUnder(t, i)
			}
			for _, x := range inUse[k] {
				if x.seats > r.Seats {
					a := featureAlarm(AlarmSoftLimit, name, x.feature, fmt.Sprintf("%s in use, above the soft limit of %d", seatsText(x.seats), r.Seats))
					a.Text = fmt.Sprintf("feature %s of tenant %s: %s", x.feature, name, a.Summary)
					list = append(list, a)
				}
			}
		}
	}
	return list
}

type featureUse struct {
	feature string
	seats   int
}

// usedUnder lists the features that have seats in use in the pools to which a rule applies.
func (ld *Ledger) usedUnder(t *tenantRules, rule int) (list []featureUse) {
	for _, name := range t.featuresOf(rule) {
		used := 0
		for _, at := range ld.poolIndex.ofFeature(featureKey{t.policy.Tenant, name}) {
			if reached, _ := ld.ruleApplies(t, uint16(rule), at); reached {
				used += int(ld.pools.At(at).Charged)
			}
		}
		if name == t.selectors[rule].name {
			name = t.policy.Rules[rule].Feature
		}
		if used > 0 {
			list = append(list, featureUse{name, used})
		}
	}
	return list
}

// priority returns a client's priority in the wait queue. The result is the highest priority among the client's groups,
// or 0 if none of them has a priority.
func (ld *Ledger) priority(tenant string, who matched) int {
	t := ld.compiled.tenants[tenant]
	if t == nil || len(t.priorities) == 0 {
		return 0
	}
	found := false
	most := 0
	for _, g := range t.priorities {
		if who.is.has(g.subject) && (!found || g.priority > most) {
			found = true
			most = g.priority
		}
	}
	return most
}
