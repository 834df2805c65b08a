package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// AlarmMirror is the kind of every alarm about a mirror.
const AlarmMirror = "mirror"

// mirrorAbandoned is how long a mirror must have been silent for an alarm. A standby takes over well before that.
const mirrorAbandoned = 2 * MirrorTakeover

// ReportProblem is the key under which a mirror process says why it gets no report.
const ReportProblem = "report"

// MirrorStatus describes a mirror in responses and listings.
type MirrorStatus struct {
	Tenant, Name string
	// Running is true if a process is active. Overdue is true if a process that has a report may take over from it.
	Running, Overdue bool
	// Silent is the time since the active process last sent a command.
	Silent time.Duration
	// ReportAge is the time since the last report, or since the mirror was created if it has never had one.
	ReportAge time.Duration
	Stale     bool
	Problems  []MirrorProblem
	// NoReport is true while the mirror waits for its first report.
	NoReport bool
}

// Mirrors returns the mirrors of a tenant, sorted by tenant and name. An empty tenant means all tenants.
func (ld *Ledger) Mirrors(tenant string) (list []MirrorStatus) {
	for _, m := range ld.mirrors {
		if tenant == "" || tenant == m.Tenant {
			list = append(list, MirrorStatus{Tenant: m.Tenant, Name: m.Name, Running: ld.running(m), Overdue: ld.reportOverdue(m),
				Silent: ld.Now().Sub(m.Seen), ReportAge: ld.Now().Sub(m.Reported.At), Stale: ld.outdated(m, m.Reported), Problems: m.Problems,
				NoReport: m.Reported.Date == 0 && !m.Legacy})
		}
	}
	return ld.withLegacyMirrors(list, tenant)
}

// MirroredServers returns the sorted names of the servers in a mirror's reports, and the number of their pools.
func (ld *Ledger) MirroredServers(tenant, mirror string) (servers []string, pools int) {
	named := map[string]bool{}
	for _, slot := range ld.external.pools[mirrorKey{tenant, mirror}] {
		pools++
		if server := ld.externalPoolAt(slot).Server; server != "" {
			named[server] = true
		}
	}
	return slices.Sorted(maps.Keys(named)), pools
}

// ExternalPoolState is what a mirror process must know about a pool to send only differences.
type ExternalPoolState struct {
	ExternalKey
	ExternalFacts
	Listed bool
	// Missing is how long the pool has not been listed.
	Missing   time.Duration
	Checkouts []uint64
}

// ExternalPools returns one page of a mirror's pools, with about limit pools, checkouts, reservations and queued requests
// in total. Pass 0 as the cursor for the first page. The second result is the cursor for the next page, or 0.
func (ld *Ledger) ExternalPools(tenant, mirror string, cursor uint32, limit int) (page []ExternalPoolState, next uint32) {
	ld.externalPools.From(externalPoolSlot(cursor), func(slot externalPoolSlot, record **ExternalPoolRecord) bool {
		p := *record
		if p == nil || p.mirror() != (mirrorKey{tenant, mirror}) {
			return true
		}
		if limit <= 0 {
			next = uint32(slot)
			return false
		}
		x := ExternalPoolState{
			ExternalKey:   p.ExternalKey,
			ExternalFacts: p.ExternalFacts,
			Listed:        p.Listed,
			Checkouts:     slices.Sorted(maps.Keys(ld.external.checkouts[slot])),
		}
		if !p.Listed {
			x.Missing = ld.Now().Sub(p.LastListed.At)
		}
		page = append(page, x)
		limit -= 1 + len(x.Checkouts) + len(x.Reservations) + len(x.Queue)
		return true
	})
	return page, next
}

// ExternalQueues returns the external pools that have queued requests in a current report, with about limit requests in
// total. Only the tenant, vendor and feature of the filter apply.
func (ld *Ledger) ExternalQueues(f Filter, limit int) (pools []ExternalPoolRecord) {
	for _, p := range ld.eachExternalPool {
		selected := selects(f.Tenant, p.Tenant) && selects(f.Vendor, p.Vendor) && selects(f.Feature, p.Feature)
		if selected && len(p.Queue) > 0 && limit > 0 && !ld.stale(p) {
			pools = append(pools, *p)
			limit -= len(p.Queue)
		}
	}
	return pools
}

// ReservedExternalPools returns the external pools that have reservations, even if their owners now use all of the seats. An
// empty tenant means all tenants.
func (ld *Ledger) ReservedExternalPools(tenant string) (pools []ExternalPoolRecord) {
	reserves := func(r ExternalReservation) bool { return r != ExternalReservation{} }
	for _, p := range ld.eachExternalPool {
		if selects(tenant, p.Tenant) && slices.ContainsFunc(p.Reservations, reserves) {
			pools = append(pools, *p)
		}
	}
	return pools
}

// ExternalStatus describes the third-party side of a mirrored pool.
type ExternalStatus struct {
	ExternalSource
	// ReportAge is the time since the last report that listed the pool. If Stale is true, the pool grants no seats and
	// its numbers are those of that report.
	ReportAge time.Duration
	Stale     bool
	// Highest is the highest version that the report shows for a pool without a version.
	Highest       string
	ExpiryUnknown bool
	Headroom      int
	// Reservations and Queue are as the report shows them.
	Reservations []ExternalReservation
	Queue        []ExternalWaiter
}

// showExternal returns nil if a pool is not mirrored. The headroom, reservations and queue of a feature with an
// installed license are shown with its first pool.
func (ld *Ledger) showExternal(pool poolSlot) *ExternalStatus {
	g := ld.mirroredIn(pool)
	k := &ld.pools.At(pool).PoolKey
	if g == nil && k.mirrored() { // the mirror no longer has the pool, but jobs still hold its seats
		return &ExternalStatus{ExternalSource: k.Source, Stale: true, ExpiryUnknown: true}
	}
	if g == nil {
		return nil
	}
	first := ld.externalPoolAt(g.records[0])
	x := &ExternalStatus{ExternalSource: first.source(), Stale: ld.staleRecord(g) != nil}
	if k.mirrored() {
		x.Highest = first.Highest
		x.ExpiryUnknown = len(first.Ends) == 0
	}
	for _, slot := range g.records {
		p := ld.externalPoolAt(slot)
		_, reported := ld.reportOf(p)
		x.ReportAge = max(x.ReportAge, ld.Now().Sub(reported.At))
		if pool == g.pools[0] {
			x.Headroom += p.Headroom
			x.Queue = append(x.Queue, p.Queue...)
			x.Reservations = append(x.Reservations, slices.DeleteFunc(slices.Clone(p.Reservations), func(r ExternalReservation) bool { return r.Seats == 0 })...)
		}
	}
	return x
}

// reservedExternally lists the reservations of the third-party server that hold free seats of a pool for a known owner.
func (ld *Ledger) reservedExternally(pool poolSlot) (list []Reservation) {
	g := ld.mirroredIn(pool)
	if g == nil || g.pending == nil {
		return nil
	}
	left := ld.keptByMirror(pool)
	for _, r := range ld.externalReservations(g) {
		if seats := min(left, r.Seats); seats > 0 && r.For.Type != Everybody {
			list = append(list, Reservation{For: r.For, Seats: seats, Of: r.Seats})
			left -= seats
		}
	}
	return list
}

// externalReservationOwners returns the owners of all reservations in a tenant's mirrors, in no particular order.
func (ld *Ledger) externalReservationOwners(tenant string) (owners []Subject) {
	for _, m := range ld.Mirrors(tenant) {
		for _, slot := range ld.external.pools[mirrorKey{tenant, m.Name}] {
			for _, r := range ld.externalPoolAt(slot).Reservations {
				owners = append(owners, r.For)
			}
		}
	}
	return owners
}

// ExternalLease describes the listed checkout that a lease was created for.
type ExternalLease struct {
	ExternalSource
	// StartUnknown is true if the report has no start time. Lease.Since is then when the mirror first saw the checkout.
	StartUnknown, Linger, Stale bool
}

func (ld *Ledger) showExternalLease(slot leaseSlot, x *Lease) {
	h := ld.externalCheckoutAt(ld.external.checkoutsOf[slot][0])
	p := ld.externalPoolAt(h.pool())
	m, reported := ld.reportOf(p)
	x.External = &ExternalLease{ExternalSource: p.source(), StartUnknown: h.Start == 0, Linger: h.Linger, Stale: ld.stale(p)}
	x.Since = cmp.Or(h.Start, x.Since)
	x.Version = cmp.Or(x.Version, h.PoolVersion)
	x.Deadline = reported.add(m.StaleAfter).At
	x.Remaining = max(0, x.Deadline.Sub(ld.Now()))
}

// sourceOf returns the third-party server that a pool's seats belong to, if any.
func (ld *Ledger) sourceOf(pool poolSlot) ExternalSource {
	if g := ld.mirroredIn(pool); g != nil {
		return ld.externalPoolAt(g.records[0]).source()
	}
	return ld.pools.At(pool).Source
}

// sourceOfFeature returns the third-party server of the feature's first pool that can grant seats.
func (ld *Ledger) sourceOfFeature(tenant, feature string) ExternalSource {
	for _, i := range ld.poolIndex.ofFeature(featureKey{tenant, feature}) {
		if g := ld.mirroredIn(i); g != nil && !g.conflict {
			return ld.sourceOf(i)
		}
	}
	return ExternalSource{}
}

func (ld *Ledger) mirrorAlarms(tenant string) (list []Alarm) {
	for _, m := range ld.Mirrors(tenant) {
		problems := map[string]string{}
		record := ld.findMirror(mirrorKey{m.Tenant, m.Name})
		for _, p := range m.Problems {
			problems[p.Key] = p.Text
		}
		cause := problems[ReportProblem]
		delete(problems, ReportProblem)
		switch {
		case record != nil && record.StaleAfter == 0:
		case m.Silent > mirrorAbandoned:
			effect := "its free seats are based on its last report"
			if m.Stale {
				effect = "no new seats are granted"
			}
			problems = map[string]string{"abandoned": fmt.Sprintf("has not run for %v, so %s; start the mirror, or remove it with `seatkeeper mirror remove`", m.Silent.Round(time.Minute), effect)}
		case record == nil || record.Legacy:
		case m.Stale && (cause != "" || !awaitsFirst(record.Reported, m.ReportAge, record.StaleAfter)):
			problems["closed"] = strings.TrimSuffix("no new seats are granted, because the mirror has no current report: "+cause, ": ")
		case !m.Stale:
			ld.findPoolProblems(record, problems)
		}
		for _, key := range slices.Sorted(maps.Keys(problems)) {
			list = append(list, Alarm{Kind: AlarmMirror, Tenant: m.Tenant, Subject: m.Tenant + "/" + m.Name + "/" + key, Text: "mirror " + m.Name + ": " + problems[key]})
		}
	}
	return list
}

// awaitsFirst reports whether a new mirror or pool still has time to get its first report.
func awaitsFirst(reported Moment, age, staleAfter time.Duration) bool {
	return reported.Date == 0 && age < staleAfter
}

// findPoolProblems adds the problems of a mirror's pools. Problems that many pools can have share one alarm.
func (ld *Ledger) findPoolProblems(m *MirrorRecord, problems map[string]string) {
	var conflicts, uncounted []string
	missing := map[string][]string{}
	listed := map[string]bool{}
	for _, slot := range ld.external.pools[m.key()] { // the lists are sorted later
		p := ld.externalPoolAt(slot)
		g := ld.groupOfRecord(slot)
		listed[p.Server] = listed[p.Server] || p.Listed
		switch {
		case !p.Listed && ld.stale(p) && !awaitsFirst(p.LastListed, ld.Now().Sub(p.LastListed.At), m.StaleAfter):
			missing[p.Server] = append(missing[p.Server], p.Feature)
		case g == nil && p.Listed:
			uncounted = append(uncounted, p.Feature)
		case g == nil:
		case g.conflict:
			conflicts = append(conflicts, p.Feature)
		default:
			if users := ld.displacers(g); len(users) > 0 {
				key := "outsider/" + p.Feature
				problems[key] = max(problems[key], fmt.Sprintf("feature %s: no more seats are granted until some are released, because seats granted to jobs were checked out on the third-party server by %s",
					p.Feature, nameList(users)))
			}
		}
	}
	for server, features := range missing {
		if name := serverText(ExternalSource{m.Name, server}); listed[server] || server == "" {
			problems["missing/"+server] = "no new seats are granted for features that " + name + " does not list: " + nameList(features)
		} else {
			problems["missing/"+server] = name + " is missing from the report, so no new seats of its features are granted: " + nameList(features)
		}
	}
	if len(conflicts) > 0 {
		problems["conflict"] = "no mirrored seats are granted for features that an installed license also provides: " + nameList(conflicts) + "; set mirror.prefix, or leave them out of mirror.features"
	}
	if len(uncounted) > 0 {
		problems["total"] = "some features are not mirrored, because the report has no total for them: " + nameList(uncounted) + "; add a line `total FEATURE COUNT` for each"
	}
}

// displacers returns the newest direct users of a server, if they have taken seats that were granted to jobs.
func (ld *Ledger) displacers(g *mirrorGroup) (users []string) {
	excess, promised := 0, 0
	for _, i := range g.pools {
		excess += int(ld.pools.At(i).Charged) + ld.booking.booked(i) - ld.seatsOf(i)
	}
	if excess <= 0 {
		return nil
	}
	var direct []*leaseRow
	for _, i := range g.pools {
		promised += ld.booking.booked(i)
		for slot := range ld.leaseIndex.inPool(i) {
			l := ld.leases.At(slot)
			promised += int(l.Count) - ld.external.confirmed[slot]
			if ld.isExternal(slot) && ld.pinAt(slot).Kind == PinExternal {
				direct = append(direct, l)
			}
		}
	}
	slices.SortFunc(direct, func(x, y *leaseRow) int { return cmp.Compare(y.grantAndNext, x.grantAndNext) })
	for excess = min(excess, promised); excess > 0 && len(direct) > 0; direct = direct[1:] {
		users = append(users, nameOf(ld.principalOf(direct[0].Session)))
		excess -= int(direct[0].Count)
	}
	return users
}

// listedSeats returns how many seats of a mirrored pool the report shows in use.
func (ld *Ledger) listedSeats(pool poolSlot) (n int) {
	for slot := range ld.leaseIndex.inPool(pool) {
		n += ld.external.confirmed[slot]
	}
	return n
}

// PolledPool is a pool that a mirror polls on a third-party license server.
type PolledPool struct {
	ExternalSource
	Tenant, Vendor, Feature string
	// Stale is true while the report about the pool is out of date.
	Stale bool
}

// PolledPools returns the polled pools of a tenant. An empty tenant means all tenants.
func (ld *Ledger) PolledPools(tenant string) (list []PolledPool) {
	for _, m := range ld.mirrors {
		if tenant != "" && tenant != m.Tenant {
			continue
		}
		for _, slot := range ld.external.pools[m.key()] {
			p := ld.externalPoolAt(slot)
			list = append(list, PolledPool{p.source(), p.Tenant, p.Vendor, p.Feature, ld.stale(p)})
		}
	}
	return list
}
