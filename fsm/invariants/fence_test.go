package invariants

import (
	"maps"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

var fenceCases = []string{"same cluster", "other cluster", "recovery", "lost grants", "fence lifted", "fences differ", "license installed later"}

// unknownFence is the minimum time for which a cluster refuses checkouts after a restore, if it cannot know which leases were
// granted after the backup was taken.
const unknownFence = 4 * time.Minute

// fencedFeatures lists features in groups that compete for the same seats.
var fencedFeatures = [][]string{{"cad"}, {"mesh"}, {"units", "render", "draft"}, {"paint", "post"}}

// fences is a property test that predicts when checkouts of each feature resume after a backup is restored. Checkouts must be
// refused until every lease that the restore may have lost has run out, and no longer.
func fences(r *run) {
	c := r.newCluster()
	want := map[product]time.Duration{}
	configure := func() {
		for _, tenant := range []string{tenant, "lab"} {
			for feature, d := range configureLeaseTimes(c, tenant) {
				p := product{tenant, "acme", feature}
				want[p] = max(want[p], d)
			}
		}
	}
	configure()
	saved, minimum := c.Backup(), time.Duration(0)
	var lostFor time.Duration
	kinds := []string{"same cluster", "other cluster", "recovery"}
	if r.version >= 6 {
		kinds = append(kinds, "lost grants")
	}
	switch kind := pick(r, kinds...); kind {
	case "lost grants":
		c.advance(time.Second)
		loss := lease.FenceLostGrants{Since: c.now}
		lostFor = r.Seconds(0, 230)
		c.advance(lostFor)
		c.must(loss)
		minimum = unknownFence
		r.Note(kind, true)
	case "same cluster":
		if r.OneIn(2) {
			configure()
		}
		c.restore(saved, clusterID)
		r.Note(kind, true)
	case "other cluster":
		c = r.newCluster()
		c.restore(c.Backup(), "other")
		c.advance(time.Hour)
		c.terms = r.clusters[0].terms
		c.restore(saved, clusterID)
		minimum = unknownFence
		r.Note(kind, true)
	case "recovery":
		c.recoverWithFence(0)
		minimum = unknownFence
		r.Note(kind, true)
	}
	if r.OneIn(2) {
		late := seats("late", 100)
		late.Profile.Lifespan = time.Second
		c.must(install("new", "acme", "late", late))
		want[product{"new", "acme", "late"}] = 0
		r.Note("license installed later", minimum > 0)
	}
	lift := lease.LiftFence{Tenant: pick(r, "", "lab"), By: "root"}
	lifted := r.version >= 5 && r.OneIn(4)
	if lifted {
		c.must(lift)
		require(c.alarmRaised(lease.AlarmFenceLifted), "lifting a fence raised no alarm")
		r.Note("fence lifted", true)
	}
	var products []product
	times := []time.Duration{0}
	for _, tenant := range []string{tenant, "lab", "new"} {
		for _, feature := range append(slices.Concat(fencedFeatures...), "late") {
			p := product{tenant, "acme", feature}
			if _, ok := want[p]; !ok {
				continue
			}
			if want[p] = max(want[p], minimum) - lostFor; lifted && (lift.Tenant == "" || lift.Tenant == tenant) {
				want[p] = 0
			}
			products, times = append(products, p), append(times, want[p], max(0, want[p]-time.Millisecond))
		}
	}
	r.Note("fences differ", slices.Min(slices.Collect(maps.Values(want))) < slices.Max(times))
	slices.Sort(times)
	start, n := c.now, 0
	for _, elapsed := range slices.Compact(times) {
		c.advance(start.Add(elapsed).Sub(c.now))
		if r.OneIn(8) {
			c.ReloadReplica()
		}
		for _, p := range products {
			if elapsed != 0 && elapsed != want[p] && elapsed != want[p]-time.Millisecond {
				continue
			}
			n++
			probe, item := client{n, p.tenant, r.person()}, lease.Item{Feature: p.feature, Count: 1}
			s := c.do(pick[lease.Command](r, probe.checkout(item), probe.borrow(item, time.Minute)))
			require(s.ok() == (elapsed >= want[p]), "%v must be fenced for %v, but a request after %v gave %s", p, want[p], elapsed, s.reason())
		}
	}
}

// configureLeaseTimes installs a license and a policy with random lease TTLs and grace periods. For each feature, it returns the
// longest time that a lease of that feature, or of one that competes for its seats, can last without a heartbeat.
func configureLeaseTimes(c *cluster, tenant string) map[string]time.Duration {
	r := c.run
	var lines []lease.Entitlement
	for _, feature := range []string{"cad", "mesh", "units", "render", "draft", "studio"} {
		line := seats(feature, 100)
		line.Profile = lease.Profile{Lifespan: r.Seconds(10, 200), Grace: r.Seconds(0, 100)}
		switch feature {
		case "render", "draft":
			line = pricedInTokens(line, 2)
		case "studio":
			line.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}, {Feature: "post", Count: 1}}}
		case "mesh":
			if r.version >= 5 {
				line.MaxLeaseTime = 6 * time.Minute
			}
		}
		lines = append(lines, line)
	}
	var rules []lease.Rule
	for range r.IntN(3) {
		// Each rule sets the lease TTL of only one user, so the license's own TTL still applies to all other users.
		feature := pick(r, "", "unlicensed", "cad", "mesh", "render", "units", "paint")
		rules = append(rules, lease.Rule{Kind: lease.RuleProfile, Feature: feature, Who: user(users[len(rules)]), Time: r.Seconds(10, 900), Grace: r.Seconds(0, 100)})
	}
	c.must(install(tenant, "acme", "a", lines...))
	c.must(policy(tenant, rules...))

	longest := map[string]time.Duration{}
	for _, group := range fencedFeatures {
		var d time.Duration
		for _, feature := range group {
			line := c.terms[product{tenant, "acme", feature}]
			d = max(d, line.Profile.Lifespan+line.Profile.Grace)
			for _, rule := range rules {
				if term := rule.Time + rule.Grace; rule.Feature != "" && rule.Feature != feature {
					continue
				} else if line.MaxLeaseTime > 0 {
					d = max(d, min(term, line.MaxLeaseTime))
				} else {
					d = max(d, term)
				}
			}
		}
		for _, feature := range group {
			longest[feature] = d
		}
	}
	return longest
}
