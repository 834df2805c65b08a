package history

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
)

// withPools adds the use of each pool to the piece of a stored summary. A summary knows neither the query's rules nor its
// excluded users, so the pools that they concern are computed from the records. The needs under reservations are computed once.
func (r *Reader) withPools(q *Query, p *Piece, head *hv1.Summary, hasRecords bool) (*Piece, error) {
	stored, err := r.storedPools(head)
	if err != nil {
		return nil, err
	}
	p.Pools = slices.DeleteFunc(stored, func(u *hv1.PoolUse) bool { return !q.matchesFeature(u.Pool.Tenant, u.Pool.Vendor, u.Pool.Feature) })
	again := Query{Filter: q.Filter, Pools: true, Rules: q.Rules}
	excluded := false
	missing := map[needKey]*hv1.PoolUse{}
	for _, u := range p.Pools {
		switch {
		case q.excludesUserOf(u):
			excluded = true
		case len(u.Needs) == 0 || q.Rules == nil || q.Rules(u.Pool) == nil:
			continue
		case !hasRecords:
			p.WithoutRules = append(p.WithoutRules, u.Pool)
			continue
		case q.Rules(u.Pool).Digest() != "":
			key := q.keyOfNeeds(head, u)
			if r.needs.apply(key, u, r.wall.Time()) {
				continue
			}
			missing[key] = u
		}
		again.features = append(again.features, u.Pool.Feature)
	}
	if again.features == nil {
		return p, nil
	}
	again.recent = &q.lastDays
	recorded, err := r.pieceOfRecords(&again, p.From(), p.To())
	if err != nil {
		return nil, err
	}
	for key, u := range missing {
		if i := slices.IndexFunc(recorded.Pools, func(x *hv1.PoolUse) bool { return sameGroup(x, u) }); i >= 0 {
			p.Kept = r.needs.keep(key, recorded.Pools[i], r.wall.Time()) || p.Kept
		}
	}
	if excluded && !hasRecords {
		p.Gaps = recorded.Gaps
	}
	p.Pools = slices.DeleteFunc(p.Pools, func(u *hv1.PoolUse) bool { return slices.Contains(again.features, u.Pool.Feature) })
	p.Pools = append(p.Pools, recorded.Pools...)
	p.Excepted = recorded.Excepted
	return p, nil
}

func sameGroup(a, b *hv1.PoolUse) bool {
	return a.OfServer == b.OfServer && a.OfEdition == b.OfEdition && a.OfPool == b.OfPool && proto.Equal(a.Pool, b.Pool)
}

// keyOfNeeds identifies the needs of a pool in a stored summary under the query's rules. A summary that is computed again
// from other records has another measure of lacking records, or other totals.
func (q *Query) keyOfNeeds(head *hv1.Summary, u *hv1.PoolUse) needKey {
	p, t := u.Pool, u.GetTotal()
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %v %v", []string{q.Rules(p).Digest(), p.Tenant, p.Vendor, p.Feature, p.Version, p.Variant, p.Mirror, p.Server, p.Host}, q.ExceptUsers,
		[]int64{head.Day, head.Lacking, t.GetCheckouts(), t.GetCharged(), t.GetShortages(), u.Waits}, []bool{u.OfServer, u.OfEdition, u.OfPool}))
}

func (f *Filter) excludesUserOf(u *hv1.PoolUse) bool {
	excluded := func(user string) bool {
		return slices.ContainsFunc(f.ExceptUsers, func(name string) bool { return sameUser(name, user) })
	}
	if len(f.ExceptUsers) == 0 {
		return false
	}
	return u.Waits > 0 || LacksNames(u) || slices.ContainsFunc(u.Users, excluded) || slices.ContainsFunc(u.Shortages, func(t *hv1.Total) bool { return excluded(t.Key) })
}

func (r *Reader) storedPools(head *hv1.Summary) ([]*hv1.PoolUse, error) {
	if !head.HasPools {
		return r.poolsOfSeries(lease.Date(head.Day))
	}
	summary, err := r.summary(lease.Date(head.Day), hv1.Part_PART_FEATURE)
	return summary.GetPools(), err
}

// poolsOfSeries converts the summary of an earlier release, for a day that has no records left. Such a summary names no
// server and no edition, and knows of a refused request only that it needed more than the peak.
func (r *Reader) poolsOfSeries(day lease.Date) (list []*hv1.PoolUse, err error) {
	series := map[hv1.Part][]*hv1.Series{}
	for _, part := range []hv1.Part{hv1.Part_PART_TIMELINE, hv1.Part_PART_VERSION, hv1.Part_PART_USER} {
		if series[part], err = r.series(day, part, func(s *hv1.Series) bool { return scopeOf(s) == EachFeature }); err != nil {
			return nil, err
		}
	}
	totals := map[seriesKey][]*hv1.Total{}
	versions := map[seriesKey]int{}
	for part, all := range series {
		for _, s := range all {
			key := seriesKey{part: part, tenant: s.Tenant, vendor: s.Vendor, feature: s.Feature}
			totals[key] = s.Totals
			if s.Version != "" {
				versions[key]++
			}
		}
	}
	for _, s := range series[hv1.Part_PART_TIMELINE] {
		key := func(part hv1.Part) seriesKey {
			return seriesKey{part: part, tenant: s.Tenant, vendor: s.Vendor, feature: s.Feature}
		}
		l := s.Timeline
		u := &hv1.PoolUse{Pool: &hv1.Pool{Tenant: s.Tenant, Vendor: s.Vendor, Feature: s.Feature, Version: s.Version}, Timeline: brief(l),
			Total: &hv1.Total{Peak: slices.Max(append(l.Peaks, 0))}, OfServer: s.Version == "", OfEdition: s.Version == "", Needs: needsOfTimeline(l)}
		u.OfPool = !u.OfServer || versions[key(hv1.Part_PART_TIMELINE)] == 0
		for _, t := range totals[key(hv1.Part_PART_VERSION)] {
			if u.OfServer || t.Key == s.Version {
				u.Total.Checkouts += t.Checkouts
				u.Total.Charged += t.Charged
				u.Total.Shortages += t.Shortages
			}
		}
		for _, t := range totals[key(hv1.Part_PART_USER)] {
			if t.Peak > 0 && u.Total.Peak > 0 {
				u.Users = append(u.Users, t.Key)
			}
			if t.Shortages > 0 && u.OfServer && t.Key != ExpiredName {
				u.Shortages = append(u.Shortages, t)
			}
		}
		list = append(list, u)
	}
	return list, nil
}

func needsOfTimeline(l *hv1.Timeline) []*hv1.Needs {
	c := plan.Curve{}
	for i, level := range l.GrantLevels {
		c.Add(int(level), plan.Requests{Interactive: plan.Weight * l.GrantCounts[i]})
	}
	for step, refused := range l.Refused {
		if refused > 0 && step < len(l.Peaks) {
			c.Add(int(l.Peaks[step]+1), plan.Requests{Interactive: plan.Weight * refused})
		}
	}
	return encodeNeed(plan.Need{Likely: c, Low: c, High: c})
}
