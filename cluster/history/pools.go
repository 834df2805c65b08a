package history

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// External reports whether a pool is known to belong to a third-party license server.
func External(p *hv1.Pool) bool { return p.Mirror != "" || p.Server != "" }

// ServerOf returns the part of a pool that identifies its feature and its server.
func ServerOf(p *hv1.Pool) *hv1.Pool {
	return &hv1.Pool{Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Mirror: p.Mirror, Server: p.Server, Host: p.Host}
}

// FindServer returns the index of the item that is on the same server as a pool, or -1. All of them must have the pool's
// feature. A pool that names no server, as that of a debug log may not, belongs to the only server that can be meant.
func FindServer[T any](items []T, poolOf func(T) *hv1.Pool, p *hv1.Pool) int {
	var candidates []int
	for i, item := range items {
		known := poolOf(item)
		switch {
		case sourceOf(known) == sourceOf(p):
			return i
		case sourceOf(known).mayBe(sourceOf(p)) && (External(known) || !External(p)):
			candidates = append(candidates, i)
		}
	}
	if len(candidates) > 1 {
		candidates = slices.DeleteFunc(candidates, func(i int) bool { return !SameServer(poolOf(items[i]).Server, p.Host) })
	}
	if len(candidates) != 1 {
		return -1
	}
	return candidates[0]
}

// Learn adds to a server what one of its pools says about it. A log names the vendor that a mirror's report may leave out. It
// also names its host, which tells apart servers that have neither a name nor seats.
func Learn(server, p *hv1.Pool, licensed bool) {
	if server.Vendor == lease.UnknownVendor {
		server.Vendor = p.Vendor
	}
	if !licensed && !External(server) {
		server.Host = cmp.Or(server.Host, p.Host)
	}
}

type loggedPool struct {
	index int64
	pool  *hv1.Pool
}

// Locate returns the pool of a record with its server. The records of a debug log leave that to their import.
func (r *Reader) Locate(index int64, p *hv1.Pool) *hv1.Pool {
	if index >= 0 {
		return p
	}
	key := loggedPool{index, p}
	if r.located[key] == nil {
		if r.located == nil || len(r.located) >= maxCached {
			r.located = map[loggedPool]*hv1.Pool{}
		}
		r.located[key] = proto.CloneOf(p)
		r.logs.find(-index).Source.locate(r.located[key])
	}
	return r.located[key]
}

func (s Source) locate(p *hv1.Pool) {
	p.Mirror, p.Server = s.Mirror, s.Server
	if !External(p) { // otherwise the hosts are those of one redundant server
		p.Host = s.Host
	}
}

// servers is the part of a tally that adds up the use of each feature on each server.
type servers struct {
	tally     *tally
	reader    *Reader
	all       []*server
	ofFeature map[[2]string][]*server // by tenant and feature
	ofPool    map[poolUse]*server
	records   int
}

// server is a feature on one license server.
type server struct {
	source *hv1.Pool
	// licensed lists the pools that had seats, oldest version first. The use is divided among them only if there are several.
	licensed []edition
	// used is the newest pool that was used, if none had seats.
	used   edition
	groups map[groupKey]*group
	// excepted is true if the filter has left out one of the server's records.
	excepted bool
	// These fields say how far back the records can matter for the need.
	leases, shortages int
	leased, firstWait lease.Date
}

type edition struct{ version, variant string }

// groupKey selects the use of one pool, of all versions of an edition, or of everything on a server.
type groupKey struct {
	edition
	level groupLevel
}

type groupLevel int

const (
	ofServer groupLevel = iota
	ofEdition
	ofPool
)

type group struct {
	line, users *series
	use         hv1.PoolUse
}

// find returns the server of a pool's seats or payment, or nil if the tally leaves them out.
func (all *servers) find(u poolUse) *server {
	if s, known := all.ofPool[u]; known {
		return s
	}
	p := u.pool
	feature, _ := u.feature()
	if p.Vendor == "" || !all.tally.filter.matchesFeature(p.Tenant, p.Vendor, feature) {
		return nil
	}
	source := ServerOf(p)
	source.Feature = feature
	key := [2]string{p.Tenant, feature}
	i := FindServer(all.ofFeature[key], func(s *server) *hv1.Pool { return s.source }, source)
	if i < 0 {
		i = len(all.ofFeature[key])
		all.all = append(all.all, &server{source: source, groups: map[groupKey]*group{}, firstWait: all.tally.to()})
		all.ofFeature[key] = append(all.ofFeature[key], all.all[len(all.all)-1])
	}
	s := all.ofFeature[key][i]
	Learn(s.source, p, len(s.licensed) > 0)
	if len(all.ofPool) >= maxCached {
		clear(all.ofPool)
	}
	all.ofPool[u] = s
	return s
}

// addEditions must be called before any record is counted.
func (all *servers) addEditions(records []*hv1.Capacity) {
	// Seatkeeper's own pools come first, because they would otherwise be taken for pools of the only third-party server.
	for _, external := range []bool{false, true} {
		for _, c := range records {
			if c.Seats == 0 || External(c.Pool) != external {
				continue
			}
			e := edition{c.Pool.Version, c.Pool.Variant}
			if s := all.find(poolUse{pool: c.Pool}); s != nil && !slices.Contains(s.licensed, e) {
				s.licensed = append(s.licensed, e)
				slices.SortFunc(s.licensed, edition.compare)
			}
		}
	}
}

func (e edition) compare(o edition) int {
	return cmp.Or(lease.CompareVersions(e.version, o.version), cmp.Compare(e.version, o.version), cmp.Compare(e.variant, o.variant))
}

// serving returns the pool that a request for an edition counts toward. That is the newest one, because only its seats can
// still be bought.
func (s *server) serving(requested edition) edition {
	for _, e := range slices.Backward(s.licensed) {
		if requested.variant == "" || requested.variant == e.variant {
			return e
		}
	}
	return s.licensed[len(s.licensed)-1]
}

// keys returns the groups that the seats of an edition, or a request for it, count toward.
func (s *server) keys(e edition, request bool) []groupKey {
	if len(s.licensed) < 2 {
		return []groupKey{{level: ofServer}}
	}
	if request {
		e = s.serving(e)
	}
	return []groupKey{{level: ofServer}, {edition{variant: e.variant}, ofEdition}, {e, ofPool}}
}

func (s *server) editionOf(u poolUse) edition {
	if !u.payment {
		return edition{u.pool.Version, u.pool.Variant}
	}
	paying := func(e edition) bool { return e.version == u.pool.PaidByVersion }
	if i := slices.IndexFunc(s.licensed, paying); i >= 0 {
		return s.licensed[i]
	}
	return edition{version: u.pool.PaidByVersion}
}

func (all *servers) groupsOf(u poolUse) (list []*group) {
	s := all.find(u)
	if s == nil {
		return nil
	}
	for _, k := range s.keys(s.editionOf(u), u.request) {
		if s.groups[k] == nil {
			of := func(part hv1.Part) *series { return newSeries(seriesKey{part: part}, eachPool) }
			s.groups[k] = &group{line: of(hv1.Part_PART_TIMELINE), users: of(hv1.Part_PART_USER)}
		}
		list = append(list, s.groups[k])
	}
	return list
}

func (all *servers) seriesOf(u poolUse) (list []*series) {
	for _, g := range all.groupsOf(u) {
		list = append(list, g.line, g.users)
	}
	return list
}

// usesOf returns the seats of a record, and their payment if it has one.
func usesOf(p *hv1.Pool, drawn int32, request bool) []poolUse {
	uses := []poolUse{{pool: p, request: request}, {pool: p, payment: true, request: request}}
	if drawn == 0 {
		return uses[:1]
	}
	return uses
}

// addSpan and addAttempt also add the server to a record's pool.
func (all *servers) addSpan(x span) {
	x.Pool = all.reader.Locate(x.Index, x.Pool)
	all.records++
	for _, u := range usesOf(x.Pool, x.Drawn, false) {
		if s := all.find(u); s != nil {
			s.excepted = s.excepted || !all.tally.filter.MatchesHolder(x.Holder)
			s.leases++
			s.leased += x.until - lease.Date(x.Start)
			if len(s.licensed) == 0 && s.editionOf(u).compare(s.used) > 0 {
				s.used = s.editionOf(u)
			}
		}
	}
}

func (all *servers) addAttempt(d *hv1.Denial) {
	d.Pool = all.reader.Locate(d.Index, d.Pool)
	all.records++
	if d.Capped {
		return
	}
	for _, u := range usesOf(d.Pool, d.Drawn, true) {
		s := all.find(u)
		if s == nil {
			continue
		}
		if !all.tally.filter.MatchesHolder(d.Holder) {
			s.excepted = true
			continue
		}
		if d.Queued == 0 {
			if Unmet(d) {
				s.shortages++
			}
			continue
		}
		s.firstWait = min(s.firstWait, lease.Date(d.Queued))
		for _, g := range all.groupsOf(u) {
			g.use.Waits++
			g.use.Waited += d.Date - d.Queued
		}
	}
}

// excepted returns a pool for each server of which the filter has left out records.
func (all *servers) excepted() (list []*hv1.Pool) {
	for _, s := range all.all {
		if s.excepted {
			list = append(list, s.poolOf(s.onlyEdition()))
		}
	}
	return list
}

// onlyEdition returns the edition that stands for a server whose use is not divided.
func (s *server) onlyEdition() edition { return append(s.licensed, s.used)[0] }

func (s *server) poolOf(e edition) *hv1.Pool {
	p := ServerOf(s.source)
	p.Version, p.Variant = e.version, e.variant
	return p
}

// finish returns the use of a server's groups. The tally must have been finished.
func (s *server) finish() (list []*hv1.PoolUse) {
	for _, k := range slices.SortedFunc(maps.Keys(s.groups), func(a, b groupKey) int { return cmp.Or(cmp.Compare(a.level, b.level), a.compare(b.edition)) }) {
		use := s.groups[k].finish()
		only := len(s.licensed) < 2
		use.OfServer = k.level == ofServer
		use.OfEdition = only || k.level == ofEdition
		use.OfPool = only || k.level == ofPool
		e := k.edition
		if only {
			e = s.onlyEdition()
		}
		use.Pool = s.poolOf(e)
		list = append(list, use)
	}
	return list
}

func (g *group) finish() *hv1.PoolUse {
	if c := g.line.cells[""]; c != nil {
		c.line.finish()
		g.use.Timeline, g.use.Total = brief(c.line.Timeline), c.total
		g.use.Total.Peak = slices.Max(append(c.line.Peaks, 0))
	}
	for _, user := range slices.Sorted(maps.Keys(g.users.cells)) {
		total := g.users.cells[user].total
		if total.Peak > 0 {
			g.use.Users = append(g.use.Users, user)
		}
		if total.Shortages > 0 {
			g.use.Shortages = append(g.use.Shortages, &hv1.Total{Key: user, Shortages: total.Shortages})
		}
	}
	return &g.use
}

// brief returns a timeline without the values of its steps.
func brief(l *hv1.Timeline) *hv1.Timeline {
	return &hv1.Timeline{Capacity: l.Capacity, Levels: l.Levels, LevelTimes: l.LevelTimes, Full: l.Full, LastUse: l.LastUse}
}

func badPoolUse(u *hv1.PoolUse) bool {
	badNeeds := func(n *hv1.Needs) bool { return len(n.Interactive) != len(n.Seats) || len(n.Batch) != len(n.Seats) }
	return u.Pool == nil || len(u.Timeline.GetLevels()) != len(u.Timeline.GetLevelTimes()) || slices.ContainsFunc(u.Needs, badNeeds) ||
		u.NeedsIfShared != nil && badNeeds(u.NeedsIfShared)
}
