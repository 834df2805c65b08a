package history

import (
	"cmp"
	"maps"
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

const (
	// MaxKeys limits the totals of one part in one day, because clients can send any number of names. Further names are
	// counted under the key Other.
	MaxKeys = 100_000
	Other   = "(other)"
)

// Scope says which features a series adds up.
type Scope uint8

// The scopes of a series. A series of several features does not count license tokens and suite seats, because it counts
// the features that they pay for.
const (
	EachFeature Scope = iota
	EachTenant
	AllTenants // only for timelines
	eachPool   // only for the series of a PoolUse
)

func scopeOf(s *hv1.Series) Scope {
	switch {
	case s.Feature != "":
		return EachFeature
	case s.Tenant != "":
		return EachTenant
	}
	return AllTenants
}

// tally adds up the records of a period within one day.
type tally struct {
	*window
	filter *Filter
	parts  []hv1.Part
	scopes []Scope
	series map[seriesKey]*series
	ofPool map[poolUse][]*series
	keys   map[partScope]int // the number of totals
	// servers is nil unless the tally also adds up the use of each pool.
	servers *servers
	sweep
}

type seriesKey struct {
	part                             hv1.Part
	tenant, vendor, feature, version string
}

type partScope struct {
	part  hv1.Part
	scope Scope
}

// poolUse is a pool's own seats, or the license tokens or suite seats that pay for them.
type poolUse struct {
	pool    *hv1.Pool
	payment bool
	request bool // the pool is that of a denial or a wait, and has the requested version and edition
}

type series struct {
	seriesKey
	scope Scope
	cells map[string]*cell
	// namesakes has the cells of users, hosts or projects by their short names.
	namesakes map[string]*namesakes
}

func newSeries(key seriesKey, scope Scope) *series {
	return &series{seriesKey: key, scope: scope, cells: map[string]*cell{}, namesakes: map[string]*namesakes{}}
}

// cell is one total or one timeline.
type cell struct {
	total *hv1.Total
	line  *timeline
	level int64 // the seats in use at the sweep's position
}

// target is a cell that a record counts toward. A holder's charged time is divided among its groups, and the target is
// number "nth" of "of" groups.
type target struct {
	*cell
	nth, of int64
}

func newTally(w *window, f *Filter, parts []hv1.Part, scopes []Scope) *tally {
	return &tally{window: w, filter: f, parts: parts, scopes: scopes, series: map[seriesKey]*series{}, ofPool: map[poolUse][]*series{},
		keys: map[partScope]int{}, sweep: sweep{shares: map[shareKey]*share{}}}
}

func (u poolUse) feature() (name, version string) {
	if u.payment {
		return u.pool.PaidBy, u.pool.PaidByVersion
	}
	return u.pool.Feature, u.pool.Version
}

// seriesOf returns the series that the use of a pool counts toward.
func (t *tally) seriesOf(u poolUse) []*series {
	list, known := t.ofPool[u]
	if known {
		return list
	}
	p := u.pool
	feature, version := u.feature()
	if !t.filter.matchesFeature(p.Tenant, p.Vendor, feature) {
		return nil
	}
	tenant := p.Tenant
	unlicensed := p.Vendor == ""
	if unlicensed && len(t.series) >= MaxKeys {
		feature = Other
	}
	for _, scope := range t.scopes {
		for _, part := range t.parts {
			add := func(k seriesKey) {
				k.part = part
				if t.series[k] == nil {
					t.series[k] = newSeries(k, scope)
				}
				list = append(list, t.series[k])
			}
			switch line := part == hv1.Part_PART_TIMELINE; {
			case scope != EachFeature && u.payment && t.filter.Feature == "", scope == EachFeature && line && unlicensed:
			case scope == EachFeature:
				add(seriesKey{tenant: tenant, vendor: p.Vendor, feature: feature})
				if line && version != "" {
					add(seriesKey{tenant: tenant, vendor: p.Vendor, feature: feature, version: version})
				}
			case scope == EachTenant:
				add(seriesKey{tenant: tenant})
			case line:
				add(seriesKey{})
			}
		}
	}
	if t.servers != nil && !unlicensed {
		list = append(list, t.servers.seriesOf(u)...)
	}
	if len(t.ofPool) >= maxCached {
		clear(t.ofPool)
	}
	t.ofPool[u] = list
	return list
}

func (t *tally) cellOf(s *series, key string) *cell {
	c := s.cells[key]
	if c != nil {
		return c
	}
	if t.keys[partScope{s.part, s.scope}] >= MaxKeys && key != Other && key != "" {
		return t.cellOf(s, Other)
	}
	t.keys[partScope{s.part, s.scope}]++
	c = &cell{total: &hv1.Total{Key: key}}
	if s.part == hv1.Part_PART_TIMELINE {
		c.line = &timeline{Timeline: &hv1.Timeline{}, at: t.to(), levels: map[int64]int64{}, grants: map[int64]int64{}}
	}
	s.cells[key] = c
	return c
}

// targets returns the cells that a record counts toward. If versions is false, the timelines of single versions are left
// out.
func (t *tally) targets(u poolUse, h *hv1.Holder, versions bool) (list []target) {
	if !t.filter.MatchesHolder(h) {
		return nil
	}
	all := t.seriesOf(u)
	list = make([]target, 0, 2*len(all))
	for _, s := range all {
		var key string
		var groups []string
		switch s.part {
		case hv1.Part_PART_TIMELINE:
			if s.version != "" && !versions {
				continue
			}
		case hv1.Part_PART_VERSION:
			_, key = u.feature()
		case hv1.Part_PART_USER:
			list = t.appendNamed(list, s, h.User)
			continue
		case hv1.Part_PART_HOST:
			list = t.appendNamed(list, s, h.Host)
			continue
		case hv1.Part_PART_PROJECT:
			list = t.appendNamed(list, s, h.Project)
			continue
		case hv1.Part_PART_GROUP:
			groups = h.Groups
		case hv1.Part_PART_HOST_GROUP:
			groups = h.HostGroups
		}
		if len(groups) == 0 {
			list = append(list, target{t.cellOf(s, key), 0, 1})
		}
		for i, name := range groups {
			list = append(list, target{t.cellOf(s, name), int64(i), int64(len(groups))})
		}
	}
	return list
}

// addCapacities sets the licensed seats of the timelines. The records must be in order of time and begin at midnight.
func (t *tally) addCapacities(records []*hv1.Capacity) {
	if t.servers != nil {
		t.servers.addEditions(records)
	}
	pools := map[*series]map[[4]string]int{}
	for _, c := range records {
		for _, s := range t.seriesOf(poolUse{pool: c.Pool}) {
			if s.part != hv1.Part_PART_TIMELINE || s.scope != EachFeature && s.scope != eachPool {
				continue
			}
			if pools[s] == nil {
				pools[s] = map[[4]string]int{}
			}
			pools[s][[4]string{c.Pool.Mirror, c.Pool.Server, c.Pool.Version, c.Pool.Variant}] = int(c.Seats)
			total := 0
			for _, seats := range pools[s] {
				total = lease.AddSeats(total, seats)
			}
			t.cellOf(s, "").line.setCapacity(max(lease.Date(c.Date), t.from()), int64(total))
		}
	}
}

// addDenial counts a denied attempt, which must have its verdict, or a wait in the queue.
func (t *tally) addDenial(d *hv1.Denial) {
	if isProbe(d) {
		return
	}
	waited := d.Queued != 0
	if t.servers != nil {
		t.servers.addAttempt(d)
	}
	short := usage.LacksSeats(lease.Reason(d.Reason))
	denied := d.Reason != "" && lease.Reason(d.Reason) != lease.Left
	if waited && (d.Capped || denied) {
		return // more seats would not have helped, or the wait also has a denial record
	}
	unmet := !waited && Unmet(d)
	step := t.stepAt(lease.Date(d.Date))
	if waited {
		step = t.stepAt(lease.Date(d.Queued))
	}
	count := func(u poolUse, seats int32) {
		for _, c := range t.targets(u, d.Holder, false) {
			switch {
			case c.line != nil:
				if waited || short && !d.Retry {
					*t.value(&c.line.Refused, step)++
					*t.value(&c.line.RefusedSeats, step) += int64(seats)
				}
				if unmet {
					*t.value(&c.line.Denials, step)++
				}
				if unmet && short && lease.Reason(d.Reason) != lease.TooManyRequested {
					*t.value(&c.line.Unmet, step) += int64(seats)
				}
			case !waited && !u.payment:
				c.total.Attempts++
				if unmet {
					c.total.Denials++
				}
			}
			if unmet && short {
				c.total.Shortages++
			}
		}
	}
	count(poolUse{pool: d.Pool, request: true}, d.Count)
	if d.Drawn > 0 && (waited || short) {
		count(poolUse{pool: d.Pool, payment: true, request: true}, d.Drawn)
	}
}

// addCount adds denials that were only counted to the denied attempts.
func (t *tally) addCount(d *hv1.Denial) {
	for _, c := range t.targets(poolUse{pool: d.Pool, request: true}, d.Holder, false) {
		if c.line == nil {
			c.total.Attempts += int64(d.Count)
		}
	}
}

// finish returns the sorted series of each part.
func (t *tally) finish() map[hv1.Part][]*hv1.Series {
	t.sweepTo(t.from())
	parts := map[hv1.Part][]*hv1.Series{}
	for _, s := range slices.SortedFunc(maps.Values(t.series), func(a, b *series) int {
		return cmp.Or(cmp.Compare(a.tenant, b.tenant), cmp.Compare(a.feature, b.feature), cmp.Compare(a.vendor, b.vendor), cmp.Compare(a.version, b.version))
	}) {
		s.joinPeaks()
		out := &hv1.Series{Tenant: s.tenant, Vendor: s.vendor, Feature: s.feature, Version: s.version}
		for _, key := range slices.Sorted(maps.Keys(s.cells)) {
			switch c := s.cells[key]; {
			case c.line != nil:
				c.line.finish()
				out.Timeline = c.line.Timeline
			case c.total.Peak+c.total.Attempts+c.total.Shortages > 0:
				out.Totals = append(out.Totals, c.total)
			}
		}
		if out.Timeline != nil || out.Totals != nil {
			parts[s.part] = append(parts[s.part], out)
		}
	}
	return parts
}
