package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// A restored ledger does not know about leases that were granted after the backup. Each feature is therefore
// fenced, which means that it grants no seats until the longest possible lease of that feature has expired.

// Fence blocks checkouts after a restore, until every lease that may have been granted since the backup has expired.
// The command also ensures that new fencing tokens are higher than any that were issued since the backup.
type Fence struct{}

func (Fence) isCommand() {}

// fence applies a Fence command. It blocks checkouts for as long as clients may hold leases that the ledger
// does not know about.
func (ld *Ledger) fence() Reply {
	ld.startFences(ld.fenceTimes(max(unknownFence, ld.FenceUntil.Sub(ld.Now())), ld))
	ld.High = max(ld.High, ld.Floor) + generation
	ld.Floor = ld.High
	return Reply{}
}

// fenceTimes returns for how long each feature must be fenced to outlast the leases that some ledgers may have granted.
// It also returns the minimum time for all features.
func (ld *Ledger) fenceTimes(minimum time.Duration, ledgers ...*Ledger) (leaseTimes, time.Duration) {
	if !ld.applies(fencesPerFeature) {
		return nil, max(minimum, longestLeaseTimeV4(ledgers))
	}
	times := leaseTimes{}
	for _, x := range ledgers {
		times.coverLedger(x)
	}
	return times, minimum
}

// unknownFence is the minimum time for which a restore blocks checkouts if the state after the backup is unknown. The
// minimum is needed because the original cluster may have had licenses that are not in the backup.
var unknownFence = DefaultProfile.Lifespan + DefaultProfile.Grace

// FenceRecord blocks checkouts of one feature after a restore.
type FenceRecord struct {
	// Tenant and Feature are both empty in the record that shows that an administrator lifted the fence for the whole
	// cluster.
	Tenant, Feature string
	Until           Time
	// Lifted is true if an administrator ended the fence early. The record is kept so that an alarm can report
	// it.
	Lifted bool
	By     string
}

func (f FenceRecord) key() featureKey { return featureKey{f.Tenant, f.Feature} }

// LiftFence allows checkouts again after a restore. The command applies to one feature. If Feature is empty, the
// command applies to the whole tenant. If Tenant is empty too, the command applies to the whole cluster. After a fence
// is lifted early, two clients may use the same seat until the fence would have ended.
type LiftFence struct {
	Tenant, Feature string
	By              string // who asked, for the audit trail
}

func (LiftFence) isCommand() {}

func (ld *Ledger) findFence(k featureKey) (int, bool) {
	return slices.BinarySearchFunc(ld.fences, k, func(f FenceRecord, k featureKey) int { return compareFeatures(f.key(), k) })
}

// fenceOf returns when checkouts of a feature are allowed again after a restore.
func (ld *Ledger) fenceOf(k featureKey) Time {
	switch at, found := ld.findFence(k); {
	case !found:
		return ld.FenceUntil
	case ld.fences[at].Lifted:
		return 0
	default:
		return max(ld.FenceUntil, ld.fences[at].Until)
	}
}

// payerFenceOf returns when the license tokens or suite seats that a feature costs become available again after a
// restore. If several pools could pay for the feature, the earliest time applies.
func (ld *Ledger) payerFenceOf(k featureKey) (end Time) {
	for n, i := range ld.serving(k) {
		payer := ld.pools.At(i).Draw.Of
		if payer == "" {
			return 0
		}
		if until := ld.fenceOf(featureKey{k.tenant, payer}); n == 0 || until < end {
			end = until
		}
	}
	return end
}

// refuseFenced refuses a request for a feature that is still blocked after a restore.
func (ld *Ledger) refuseFenced(k featureKey) *Refusal {
	if len(ld.fences) == 0 && ld.FenceUntil <= ld.Now() {
		return nil
	}
	left := ld.fenceOf(k).Sub(ld.Now())
	if left <= 0 {
		return nil
	}
	left = max(left, ld.payerFenceOf(k).Sub(ld.Now()))
	r := refuse(Overloaded, "feature %s: %s; checkouts"+resumePhrase+"%v", k.feature, ld.fenceCause(), left.Round(time.Second))
	r.Detail = DetailRestoreFence
	r.RetryAfter = left
	return r
}

// FenceLeft returns how much longer a restore blocks any of a tenant's features, or 0 if none is
// blocked. An empty tenant means all tenants.
func (ld *Ledger) FenceLeft(tenant string) time.Duration {
	end := ld.FenceUntil
	if tenant != "" && ld.liftedAll(tenant) {
		end = 0
	}
	for _, f := range ld.fencesOf(tenant) {
		if !f.Lifted {
			end = max(end, f.Until)
		}
	}
	return max(0, end.Sub(ld.Now()))
}

// liftedAll reports whether a restore blocked some of the tenant's features and all of them are available again.
func (ld *Ledger) liftedAll(tenant string) bool {
	if len(ld.fencesOf(tenant)) == 0 {
		return false
	}
	return !slices.ContainsFunc(ld.featuresOf(tenant), func(k featureKey) bool { return ld.fenceOf(k) > ld.Now() })
}

func (ld *Ledger) fencesOf(tenant string) []FenceRecord {
	if tenant == "" {
		return ld.fences
	}
	from, _ := ld.findFence(featureKey{tenant: tenant})
	to, _ := ld.findFence(featureKey{tenant: tenant + "\x00"})
	return ld.fences[from:to]
}

// mayHaveLostLeases reports whether a session's client may still be using leases that were lost in a restore.
func (ld *Ledger) mayHaveLostLeases(session sessionSlot) bool {
	return ld.Now() < ld.FenceUntil || len(ld.fences) > 0 && ld.Now() < max(ld.fenceIndex.ends[""], ld.fenceIndex.ends[ld.owner(session).tenant()])
}

// mayHaveReleasedLease reports whether a session has a lease that its client may have released in changes that the
// cluster has lost. Another client may hold that seat until the fence ends, so a restarted program must not adopt it.
func (ld *Ledger) mayHaveReleasedLease(session sessionSlot) (found bool) {
	if ld.Now() >= ld.ForgottenUntil {
		return false
	}
	ld.eachLeaseOf(ld.sessions.At(session), func(slot leaseSlot, _ *leaseRow) {
		found = found || ld.Now() < ld.fenceOf(ld.pools.At(ld.poolAt(slot)).feature())
	})
	return found
}

// setFences adds or replaces the given fences, and removes those that have expired.
func (ld *Ledger) setFences(changed []FenceRecord) {
	all := map[featureKey]FenceRecord{}
	for _, f := range slices.Concat(ld.fences, changed) {
		if f.Until > ld.Now() {
			all[f.key()] = f
		}
	}
	ld.fences = slices.SortedFunc(maps.Values(all), func(x, y FenceRecord) int { return compareFeatures(x.key(), y.key()) })
	ld.indexFences()
}

// fenceIndex holds the times at which the fences end, including lifted ones.
type fenceIndex struct {
	ends map[string]Time // by tenant
	last Time
}

func (ld *Ledger) indexFences() {
	x := fenceIndex{ends: map[string]Time{}}
	for _, f := range ld.fences {
		x.ends[f.Tenant] = max(x.ends[f.Tenant], f.Until)
		x.last = max(x.last, f.Until)
	}
	ld.fenceIndex = x
}

// dropEndedFences removes the fences once the last of them has ended.
func (ld *Ledger) dropEndedFences() {
	if len(ld.fences) > 0 && ld.Now() >= ld.fenceIndex.last {
		ld.setFences(nil)
	}
}

// leaseTimes records, for each feature, how long clients may keep using leases that a restore has lost.
type leaseTimes map[featureKey]time.Duration

// cover blocks a pool's feature for at least the given TTL plus grace period. The license tokens or suite seats that
// the feature costs are blocked for the same time.
func (t leaseTimes) cover(p *PoolRecord, profile Profile) {
	for _, k := range [...]featureKey{p.feature(), {p.Tenant, p.Draw.Of}} {
		if k.feature != "" {
			t[k] = max(t[k], profile.Lifespan+profile.Grace)
		}
	}
}

// coverLedger blocks each feature for the longest lease time that a ledger's licenses and policies allow. A feature is
// blocked for longer if a live lease got a longer time from an earlier policy, or if an existing fence ends later.
func (t leaseTimes) coverLedger(ld *Ledger) {
	t.coverLeases(ld)
	t.coverFences(ld)
}

func (t leaseTimes) coverLeases(ld *Ledger) {
	ld.eachPool(func(i poolSlot, p *PoolRecord) bool {
		t.cover(p, p.Profile)
		if x := ld.rulesOf(i); x != nil {
			for rule := range x.ofKind(RuleProfile) {
				t.cover(p, p.boundProfile(rule))
			}
		}
		return true
	})
	ld.profiles.All(func(slot leaseSlot, profile *Profile) bool {
		if profile.Lifespan > 0 {
			t.cover(ld.pools.At(ld.poolAt(slot)), *profile)
		}
		return true
	})
}

func (t leaseTimes) coverFences(ld *Ledger) {
	for _, f := range ld.fences {
		if !f.Lifted {
			t[f.key()] = max(t[f.key()], f.Until.Sub(ld.Now()))
		}
	}
}

// startFences replaces all fences. Every feature is blocked for at least the given minimum duration.
func (ld *Ledger) startFences(times leaseTimes, minimum time.Duration) {
	var fences []FenceRecord
	for k, longest := range times {
		if longest > minimum {
			fences = append(fences, FenceRecord{Tenant: k.tenant, Feature: k.feature, Until: ld.Now().Add(longest)})
		}
	}
	ld.FenceUntil = ld.Now().Add(minimum)
	ld.fences = nil
	ld.setFences(fences)
}

// fenceNewPools blocks checkouts for a license that is installed after a restore, because the original cluster may have
// granted leases under the same license. The function does nothing if the restore knew what happened after the backup.
func (ld *Ledger) fenceNewPools(pools []poolSlot) {
	if ld.UnknownSince == 0 {
		return
	}
	times := leaseTimes{}
	for _, i := range pools {
		times.cover(ld.pools.At(i), ld.pools.At(i).Profile)
	}
	var fences []FenceRecord
	for k, longest := range times {
		at, found := ld.findFence(k)
		if until := ld.UnknownSince.Add(longest); until > max(ld.Now(), ld.fenceOf(k)) && (!found || until > ld.fences[at].Until) {
			fences = append(fences, FenceRecord{Tenant: k.tenant, Feature: k.feature, Until: until})
		}
	}
	if len(fences) > 0 {
		ld.setFences(fences)
	}
}

func (ld *Ledger) liftFence(c LiftFence) Reply {
	if c.Feature != "" {
		c.Tenant = cmp.Or(c.Tenant, DefaultTenant)
	}
	if r := cmp.Or(checkName("tenant", c.Tenant, true), checkName("feature name", c.Feature, true)); r != nil {
		return Reply{Refusal: r}
	}
	var lifted []FenceRecord
	for _, k := range ld.fencedFeatures(c) {
		if until := ld.fenceOf(k); until > ld.Now() {
			lifted = append(lifted, FenceRecord{Tenant: k.tenant, Feature: k.feature, Until: until, Lifted: true, By: c.By})
		}
	}
	if len(lifted) == 0 {
		scope := "this cluster"
		if c.Feature != "" {
			scope = "feature " + c.Feature + " of tenant " + c.Tenant
		} else if c.Tenant != "" {
			scope = "tenant " + c.Tenant
		}
		return Reply{Refusal: refuse(Invalid, "no fence was lifted, because none applies to %s", scope)}
	}
	if c.Tenant == "" {
		ld.FenceUntil = ld.Now()
		ld.UnknownSince = 0
	}
	ld.setFences(lifted)
	ld.reviewWaiters(c.Tenant)
	return Reply{}
}

// fencedFeatures returns the features that a LiftFence applies to. If the command names a feature, the result includes
// the license tokens or suites that pay for the feature.
func (ld *Ledger) fencedFeatures(c LiftFence) (list []featureKey) {
	if c.Feature != "" {
		times := leaseTimes{}
		for _, i := range ld.poolIndex.ofFeature(featureKey{c.Tenant, c.Feature}) {
			times.cover(ld.pools.At(i), Profile{})
		}
		return slices.Collect(maps.Keys(times))
	}
	list = ld.featuresOf(c.Tenant)
	for _, f := range ld.fencesOf(c.Tenant) {
		list = append(list, f.key())
	}
	if c.Tenant == "" {
		list = append(list, featureKey{})
	}
	return list
}

// fenceAlarms returns the alarms for a tenant's active fences and for those that were lifted early. An empty
// tenant means all tenants.
func (ld *Ledger) fenceAlarms(tenant string) (list []Alarm) {
	var fenced []string
	lifted := map[string][]FenceRecord{} // by tenant
	fences := ld.fencesOf(tenant)
	if at, found := ld.findFence(featureKey{}); found && tenant != "" { // the fence was lifted for the whole cluster
		fences = append([]FenceRecord{ld.fences[at]}, fences...)
	}
	for _, f := range fences {
		switch {
		case f.Until <= ld.Now():
		case f.Lifted:
			lifted[f.Tenant] = append(lifted[f.Tenant], f)
		default:
			fenced = append(fenced, f.Feature)
		}
	}
	if left := ld.FenceLeft(tenant).Round(time.Second); ld.FenceLeft(tenant) > 0 {
		what := "checkouts"
		if ld.FenceUntil <= ld.Now() {
			what += " of " + namesText(fenced)
		}
		list = append(list, Alarm{Kind: AlarmRestored, Text: fmt.Sprintf("%s, so %s are blocked for up to %v", ld.fenceCause(), what, left)})
	}
	for _, name := range slices.Sorted(maps.Keys(lifted)) {
		list = append(list, ld.liftedAlarm(name, lifted[name]))
	}
	return list
}

// liftedAlarm returns the alarm for the lifted fences of a tenant, or of the whole cluster if tenant is empty.
func (ld *Ledger) liftedAlarm(tenant string, lifted []FenceRecord) Alarm {
	var features, admins []string
	end := ld.Now()
	for _, f := range lifted {
		features = append(features, f.Feature)
		admins = append(admins, cmp.Or(f.By, "an administrator"))
		end = max(end, f.Until)
	}
	subject := ""
	scope := "the whole cluster"
	if tenant != "" {
		subject = tenant + "/"
		scope = namesText(features) + " of tenant " + tenant
	}
	return Alarm{Kind: AlarmFenceLifted, Tenant: tenant, Subject: subject, Text: fmt.Sprintf("%s lifted the fence for %s after a restore or recovery, so seats may be in use twice for another %v",
		namesText(admins), scope, end.Sub(ld.Now()).Round(time.Second))}
}
