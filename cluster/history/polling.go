package history

import (
	"cmp"
	"maps"
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// The states of a mirrored vendor daemon.
const (
	notPolled = hv1.PollingState_POLLING_STATE_UNSPECIFIED
	current   = hv1.PollingState_POLLING_STATE_CURRENT
	stale     = hv1.PollingState_POLLING_STATE_STALE
)

// polled is a mirrored vendor daemon, or one of its features.
type polled struct {
	Source
	feature string
}

func polledOf(p *hv1.Pool) polled { return polled{sourceOf(p), p.GetFeature()} }

func (p polled) compare(o polled) int {
	return cmp.Or(cmp.Compare(p.Tenant, o.Tenant), cmp.Compare(p.Server, o.Server), cmp.Compare(p.Mirror, o.Mirror),
		cmp.Compare(p.Vendor, o.Vendor), cmp.Compare(p.feature, o.feature))
}

// pollingStates has the state of each mirrored daemon of a tenant. A feature is listed only while it is stale and its daemon
// is not, so that a large server needs few records.
type pollingStates map[polled]hv1.PollingState

func pollingStatesOf(ld *lease.Ledger, tenant string) map[string]pollingStates {
	tenants := map[string]pollingStates{}
	pools := ld.PolledPools(tenant)
	sourceOf := func(p lease.PolledPool) Source {
		return Source{Tenant: p.Tenant, Vendor: p.Vendor, Mirror: p.Mirror, Server: p.Server}
	}
	for _, p := range pools {
		if tenants[p.Tenant] == nil {
			tenants[p.Tenant] = pollingStates{}
		}
		if states, daemon := tenants[p.Tenant], (polled{Source: sourceOf(p)}); !p.Stale {
			states[daemon] = current
		} else if states[daemon] == notPolled {
			states[daemon] = stale
		}
	}
	for _, p := range pools {
		if states := tenants[p.Tenant]; p.Stale && states[polled{Source: sourceOf(p)}] == current {
			states[polled{sourceOf(p), p.Feature}] = stale
		}
	}
	return tenants
}

// changesFrom returns the records that lead from earlier states to these.
func (is pollingStates) changesFrom(was pollingStates, at Position) (records []*hv1.Polling) {
	add := func(p polled) {
		records = append(records, &hv1.Polling{Date: int64(at.Date), Index: at.Index, State: is[p],
			Source: &hv1.Pool{Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.feature, Mirror: p.Mirror, Server: p.Server}})
	}
	for p, state := range is {
		if was[p] != state {
			add(p)
		}
	}
	for p := range was {
		if is[p] == notPolled {
			add(p)
		}
	}
	return records
}

// pollingPeriods has the periods in which each daemon or feature was in a state.
type pollingPeriods map[polled]*[stale + 1]Ranges

// add adds the records of one day, which must be in order of time, as far as they concern a period.
func (periods pollingPeriods) add(records []*hv1.Polling, from, to lease.Date) {
	ends := map[polled]lease.Date{}
	for _, x := range slices.Backward(records) {
		p := polledOf(x.Source)
		date := lease.Date(x.Date)
		if periods[p] == nil {
			periods[p] = &[stale + 1]Ranges{}
		}
		periods[p][x.State] = periods[p][x.State].With(Dates(max(date, from), min(cmp.Or(ends[p], DayOf(date)+Day), to)))
		ends[p] = date
	}
}

// stale returns the periods in which the report about a pool was out of date.
func (periods pollingPeriods) stale(pool *hv1.Pool) (all Ranges) {
	for _, p := range []polled{polledOf(pool), {Source: sourceOf(pool)}} {
		if periods[p] != nil {
			all = all.Union(periods[p][stale])
		}
	}
	return all
}

// pollingsOf returns the polling records of a day. They remain in its summary after the other records have been deleted.
func (r *Reader) pollingsOf(day lease.Date) (records []*hv1.Polling, err error) {
	if len(r.lacking(Usage, r.dates(day, day+Day))) > 0 {
		if head, err := r.summary(day, hv1.Part_PART_UNSPECIFIED); err != nil || head != nil && head.Lacking <= r.lackingFor(day, r.Now()) {
			return head.GetPollings(), err
		}
	}
	return records, r.pollings(inRange(r.dates(day, day+Day)), func(x *hv1.Polling) error { records = append(records, x); return nil })
}

// ExternalGap is a period in which a vendor daemon was mirrored, and no debug log covers it. Its denials are unknown.
type ExternalGap struct {
	Source
	// Feature is set if the gap concerns only one of the daemon's features.
	Feature  string
	From, To lease.Date
	// Stale is true if the mirror had no current report, so that the usage is unknown too.
	Stale bool
}

// logLag is how far the import of a log that is being followed can be behind.
const logLag = 5 * 60 * 1000

// withLag extends the periods of a log to the present if the log is being followed.
func (r *Reader) withLag(logged Ranges) Ranges {
	if n := len(logged); n > 0 && logged[n-1].Through.edge() >= r.Now()-logLag {
		return logged.With(Range{logged[n-1].Through, everything.Through})
	}
	return logged
}

// addExternalGaps adds the external gaps of a period that concern a filter, oldest first.
func (r *Reader) addExternalGaps(c *Coverage, f *Filter, from, to lease.Date) error {
	first, err := r.number("SELECT min(day) FROM summaries")
	if err != nil {
		return err
	}
	periods := pollingPeriods{}
	for day := DayOf(max(from, r.Started, min(lease.Date(cmp.Or(first, latestDate)), r.oldestRecord(Usage)))); day < to; day += Day {
		records, err := r.pollingsOf(day)
		if err != nil {
			return err
		}
		periods.add(records, from, to)
	}
	for _, p := range slices.SortedFunc(maps.Keys(periods), polled.compare) {
		gap := ExternalGap{Source: p.Source, Feature: p.feature}
		if concerns, err := r.Concerns(&gap, f); err != nil {
			return err
		} else if !concerns {
			continue
		}
		logged := r.logs.of(p.Source).periods()
		for _, state := range []hv1.PollingState{current, stale} {
			covered := logged
			gap.Stale = state == stale
			if !gap.Stale {
				covered = r.withLag(logged)
			}
			c.Polled = append(c.Polled, gap.during(periods[p][state])...)
			c.External = append(c.External, gap.during(periods[p][state].Without(covered))...)
		}
	}
	slices.SortStableFunc(c.External, func(a, b ExternalGap) int { return cmp.Compare(a.From, b.From) })
	return nil
}

func (g ExternalGap) during(periods Ranges) (gaps []ExternalGap) {
	for _, x := range periods {
		g.From, g.To = x.Span()
		gaps = append(gaps, g)
	}
	return gaps
}

// GapsOf returns the external gaps that affect a feature on one server.
func (r *Reader) GapsOf(p *hv1.Pool, all []ExternalGap) (gaps []ExternalGap, err error) {
	for _, g := range all {
		if !g.mayBe(sourceOf(p)) {
			continue
		}
		concerns, err := r.Concerns(&g, &Filter{Feature: p.Feature})
		if err != nil {
			return nil, err
		}
		if concerns {
			gaps = append(gaps, g)
		}
	}
	return gaps, nil
}

// Concerns reports whether an external gap affects a feature that matches a filter.
func (r *Reader) Concerns(g *ExternalGap, f *Filter) (bool, error) {
	// A pool whose report named no vendor can have the vendor's name in a log.
	otherVendor := f.Vendor != "" && f.Vendor != g.Vendor && g.Vendor != lease.UnknownVendor
	otherTenant := f.Tenant != "" && f.Tenant != g.Tenant
	if otherTenant || otherVendor {
		return false, nil
	}
	if f.Feature == "" || g.Feature != "" {
		return f.Feature == "" || f.Feature == g.Feature, nil
	}
	if r.mirrored == nil {
		r.mirrored = map[polled]bool{}
		for _, p := range r.view.Ledger.ExternalPools {
			r.mirrored[polled{Source{Tenant: p.Tenant, Vendor: p.Vendor, Mirror: p.Mirror, Server: p.Server}, p.Feature}] = true
		}
		if err := r.eachRecord("SELECT tenant, vendor, mirror, server, feature FROM pools WHERE mirror != ''", nil, func(x row) error {
			r.mirrored[polled{Source{Tenant: x.text(0), Vendor: x.text(1), Mirror: x.text(2), Server: x.text(3)}, x.text(4)}] = true
			return nil
		}); err != nil {
			return false, err
		}
	}
	return r.mirrored[polled{g.Source, f.Feature}], nil
}
