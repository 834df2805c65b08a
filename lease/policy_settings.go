package lease

import (
	"fmt"
	"time"
)

// This file implements the policy rules that do not restrict access: lease TTLs, idle timeouts, the minimum
// time before a kill, overdrafts and soft limits.

// setProfile gives a new lease the TTL and grace period that the policy sets for it, if any.
func (b *Ledger) setProfile(slot, pool uint32, who matched) {
	if r := b.rulesOf(pool).setting(RuleProfile, who.is); r != nil {
		terms := b.termsOf(slot)
		*b.profiles.Edit(b.gen, slot) = terms.boundProfile(r)
		b.noteGrace(pool, r.Grace)
	}
}

// noteGrace records that the policy gave a lease in the pool this grace period; see catalog.policyGrace.
func (b *Ledger) noteGrace(pool uint32, grace time.Duration) {
	c := b.catalogs[b.pools.At(pool).Tenant]
	c.policyGrace = max(c.policyGrace, graceBound(grace))
}

func (b *Ledger) indexProfiles() {
	b.profiles.All(func(slot uint32, p *Profile) bool {
		if p.Lifespan > 0 {
			b.noteGrace(b.poolAt(slot), p.Grace)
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

func (b *Ledger) dropProfile(slot uint32) {
	if p := b.profiles.At(slot); p != nil && p.Lifespan > 0 {
		*b.profiles.Edit(b.gen, slot) = Profile{}
	}
}

// profile stores the TTL and grace period that a policy set for the lease at slot.
func (l *Loader) profile(slot uint32, p Profile) {
	if p == (Profile{}) {
		return
	}
	if p.Lifespan < MinTTL || p.Lifespan > MaxTTL || p.Grace < 0 || p.Grace > MaxGrace {
		l.fail("lease slot %d has an invalid profile", slot)
		return
	}
	*l.b.profiles.Edit(l.b.gen, slot) = p
}

// reclaimIdle ends those leases of a session whose idle timeout has passed. The timeout comes from the policy,
// but is never shorter than the vendor's minimum.
func (b *Ledger) reclaimIdle(session uint32, idle time.Duration) {
	if idle <= 0 || len(b.compiled.tenants) == 0 {
		return
	}
	who := b.matchSession(session)
	var gone []uint32
	b.eachLeaseOf(b.sessions.At(session), func(slot uint32, l *leaseRow) {
		pool := b.groups.At(l.Group).Pool
		if r := b.rulesOf(pool).setting(RuleIdleTimeout, who.is); r != nil && b.pinAt(slot) == nil && idle >= max(r.Time, idleFloor(b.pools.At(pool))) {
			gone = append(gone, slot)
		}
	})
	for _, slot := range gone {
		b.end(slot, idled, ReleasedTimeout, who)
	}
}

// idleFloor returns the minimum idle time after which a seat of the pool may be reclaimed.
func idleFloor(p *PoolRecord) time.Duration {
	if p.IdleFloor > 0 {
		return p.IdleFloor
	}
	return MinIdleTimeout
}

// killRefused returns a refusal if the policy does not yet allow an operator to kill a lease. Otherwise it
// returns nil.
func (b *Ledger) killRefused(slot uint32) *Refusal {
	if b.isExternal(slot) {
		return b.refuseExternalKill(slot)
	}
	l := b.leases.At(slot)
	x, is := b.rulesForSession(b.groups.At(l.Group).Pool, l.Session)
	r := x.setting(RuleMinKill, is)
	if r == nil {
		return nil
	}
	if left := l.Granted.Add(r.Time).Sub(b.Now()); left > 0 {
		refusal := refuse(TooSoon, "no lease was killed, because the policy protects lease %d for %v after its checkout; try again in %v", l.id(slot), r.Time, left.Round(time.Second))
		refusal.RetryAfter = left
		return refusal
	}
	return nil
}

// overdraft returns how many seats beyond its total a pool may grant.
func (b *Ledger) overdraft(pool uint32) int {
	if b.pools.At(pool).Draw.Of != "" && !b.legacy() {
		return b.state[pool].paidOverdraft
	}
	return b.policyOverdraft(pool)
}

// policyOverdraft returns how many seats above the licensed count both the license and the policy allow in a pool. The
// result ignores whether enough license tokens or suite seats exist to pay for them.
func (b *Ledger) policyOverdraft(pool uint32) int {
	if x := b.rulesOf(pool); x != nil {
		return x.overdraft
	}
	return 0
}

// distributeOverdraft divides the seats that each max_overdraft rule allows among a feature's pools. The limit in a
// rule applies to the total of all pools that the rule matches.
func (b *Ledger) distributeOverdraft(pools []uint32) {
	left := map[uint16]int{} // by rule
	for _, i := range pools {
		x := b.rulesOf(i)
		x.overdraft = 0
		if len(x.rules[RuleMaxOverdraft]) == 0 {
			continue
		}
		at := x.rules[RuleMaxOverdraft][0]
		if _, begun := left[at]; !begun {
			left[at] = x.tenant.policy.Rules[at].Seats
		}
		x.overdraft = min(b.state[i].overdraft, left[at])
		left[at] -= x.overdraft
	}
}

// softAlarms returns an alarm for each soft limit that is exceeded.
func (b *Ledger) softAlarms(tenant string) (list []Alarm) {
	for _, name := range b.tenantsMatching(tenant) {
		t := b.compiled.tenants[name]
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
				inUse[k] = b.usedUnder(t, i)
			}
			for _, x := range inUse[k] {
				if x.seats > r.Seats {
					list = append(list, Alarm{AlarmSoftLimit, name + "/" + x.feature,
						fmt.Sprintf("feature %s of tenant %s: %s in use, above the soft limit of %d", x.feature, name, seatsText(x.seats), r.Seats)})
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
func (b *Ledger) usedUnder(t *tenantRules, rule int) (list []featureUse) {
	for _, name := range t.featuresOf(rule) {
		used := 0
		for _, at := range b.poolsByFeature[featureKey{t.policy.Tenant, name}] {
			if reached, _ := b.ruleApplies(t, uint16(rule), at); reached {
				used += int(b.pools.At(at).Charged)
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
