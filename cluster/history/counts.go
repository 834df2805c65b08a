package history

import (
	"errors"
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A count stands for the denials of one feature in one quarter of an hour that were beyond their tenant's share. It has the
// form of a denial, so that it is copied, moved and deleted like one, also by a release that does not know counts.

// NotStored is the reason of a count.
const NotStored = "not_stored"

const (
	isCount     = "reason = '" + NotStored + "'"
	countsIndex = "CREATE INDEX IF NOT EXISTS counts ON denials (date) WHERE " + isCount
)

// Omission is a period in which denials of a feature were only counted. The feature is Other for all features without a
// license, and the tenant is Other for all tenants without one.
type Omission struct {
	Tenant, Vendor, Feature string
	Range
}

func quarterOf(date lease.Date) lease.Date { return date - date%Quarter }

// updateCount sets a count to the SQL expression merge, whose parameter is n. A new count begins at 0.
func (u *update) updateCount(quarter lease.Date, p *hv1.Pool, n int64, merge string) error {
	key := u.idOf(Denials, p)
	u.Counted = max(u.Counted, quarter)
	if err := u.addDenial(&hv1.Denial{Date: int64(quarter), Event: key, Pool: p, Holder: &hv1.Holder{}, Reason: NotStored, Decided: true, Retry: true}); err != nil {
		return err
	}
	return u.run("UPDATE denials SET count = "+merge+" WHERE (date, log_index, event) = (?2, 0, ?3)", n, quarter, key)
}

// count identifies a count within a transaction.
type count struct {
	quarter lease.Date
	pool    *hv1.Pool
}

// flushCounts stores the denials that the transaction has counted.
func (u *update) flushCounts() (err error) {
	for c, n := range u.counts {
		err = errors.Join(err, u.updateCount(c.quarter, c.pool, n, "count + ?1"))
	}
	clear(u.counts)
	return err
}

// storedDenials caches the numbers of stored denials by quarter and by the ID of the pool.
type storedDenials map[lease.Date]map[int64]int64

// beside returns how many denials are stored that a count would otherwise include.
func (s storedDenials) beside(c *conn, count *hv1.Denial) (n int64, err error) {
	const licensed = " FROM pools WHERE stream = ?)"
	p, quarter := count.Pool, lease.Date(count.Date)
	pools := where{"(tenant, vendor, feature, paid_by, mirror, server) = (?, ?, ?, ?, ?, ?)", []any{p.Tenant, p.Vendor, p.Feature, p.PaidBy, p.Mirror, p.Server}}
	switch {
	case p.Tenant == Other:
		pools = where{"tenant NOT IN (SELECT tenant" + licensed, []any{int64(Usage)}}
	case p.Feature == Other:
		pools = where{"tenant = ? AND (tenant, vendor, feature) NOT IN (SELECT tenant, vendor, feature" + licensed, []any{p.Tenant, int64(Usage)}}
	}

	if s[quarter] == nil {
		s[quarter] = map[int64]int64{}
		w := inRange(Dates(quarter, quarter+Quarter)).and("log_index > 0 AND queued = 0")
		err = c.each("SELECT pool, count(*) FROM denials WHERE "+w.text+" GROUP BY +pool", w.args, func(x row) error {
			s[quarter][x.int(0)] = x.int(1)
			return nil
		})
	}
	err = errors.Join(err, c.each("SELECT id FROM pools WHERE "+pools.text, pools.args, func(x row) error {
		n += s[quarter][x.int(0)]
		return nil
	}))
	return n, err
}

// counts visits the counts of the quarters that overlap a period.
func (s *scanner) counts(from, to lease.Date, visit func(*hv1.Denial) error) error {
	return s.denials(where{isCount + " AND date > ? AND date < ? AND count > 0", []any{from - Quarter, to}}, false, visit)
}

// exportTotals adds the counts that overlap a range to its last chunk. Nodes store different denials, and a range can end
// within a quarter, so each count comes with the number of all its denials in Wait. It is Final if this node has the whole quarter.
func (s *scanner) exportTotals(c *chunker, r Range) error {
	from, to := r.Span()
	known := storedDenials{}
	return s.counts(from, max(to, r.Through.Date+1), func(d *hv1.Denial) error {
		stored, err := known.beside(s.conn, d)
		d.Wait = stored + int64(d.Count)
		d.Final = len(s.lacking(Denials, Dates(lease.Date(d.Date), lease.Date(d.Date)+Quarter))) == 0
		c.Denials = append(c.Denials, d)
		return err
	})
}

// importTotals corrects the counts, so that they and the stored denials add up to the totals in the last chunk of a range.
func (u *update) importTotals(c *Chunk, floor lease.Date) error {
	known := storedDenials{}
	for _, d := range c.Denials {
		if d.Reason != NotStored || d.Wait == 0 || lease.Date(d.Date) < floor {
			continue
		}
		merge := "max(count, ?1)"
		if d.Final {
			merge = "max(0, ?1)"
		}
		stored, err := known.beside(u.conn, d)
		if err == nil {
			err = u.updateCount(lease.Date(d.Date), d.Pool, d.Wait-stored, merge)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// EachCount visits the counts of the features of a filter whose quarters begin in a period. A count has no holder, and its
// field Count is the number of its denials.
func (r *Reader) EachCount(f *Filter, from, to lease.Date, visit func(*hv1.Denial)) error {
	to = r.end(to)
	return r.counts(from, to, func(d *hv1.Denial) error {
		begins := max(lease.Date(d.Date), r.Started)
		if p := d.Pool; from <= begins && begins < to && f.matchesFeature(p.Tenant, p.Vendor, p.Feature) && f.MatchesHolder(d.Holder) {
			visit(d)
		}
		return nil
	})
}

// omissions returns the omissions that overlap a period, as far as the denials have not been deleted.
func (r *Reader) omissions(from, to lease.Date) (list []Omission, err error) {
	periods := map[Omission]Ranges{}
	err = r.counts(from, to, func(d *hv1.Denial) error {
		for _, feature := range []string{d.Pool.Feature, d.Pool.PaidBy} {
			if k := (Omission{Tenant: d.Pool.Tenant, Vendor: d.Pool.Vendor, Feature: feature}); feature != "" {
				periods[k] = periods[k].With(Dates(max(from, lease.Date(d.Date)), min(to, lease.Date(d.Date)+Quarter)))
			}
		}
		return nil
	})
	for o, ranges := range periods {
		for _, o.Range = range ranges {
			list = append(list, o)
		}
	}
	slices.SortFunc(list, func(a, b Omission) int {
		return slices.Compare([]string{a.Tenant, a.Vendor, a.Feature}, []string{b.Tenant, b.Vendor, b.Feature})
	})
	return list, err
}

// addOmissions adds the omissions that can concern a filter to a coverage.
func (r *Reader) addOmissions(c *Coverage, f *Filter, list []Omission) error {
	for _, o := range list {
		concerns := f.matchesFeature(o.Tenant, o.Vendor, o.Feature)
		var named *Filter // what the filter names, if that must lack a license to be concerned
		switch {
		case o.Tenant == Other && f.Tenant != "":
			named = &Filter{Tenant: f.Tenant}
		case o.Feature != Other || f.Tenant != "" && f.Tenant != o.Tenant:
		case o.Tenant == Other || f.Feature == "":
			concerns = true
		default:
			named = &Filter{Tenant: o.Tenant, Feature: f.Feature}
		}
		if named != nil {
			day := DayOf(max(o.After.edge(), r.oldestRecord(Usage)))
			w := inRange(Dates(day, day+Day)).ofPools(named, false)
			licensed, err := r.number("SELECT 1 FROM capacities WHERE "+w.text, w.args...)
			if err != nil {
				return err
			}
			concerns = licensed == 0
		}

		if concerns {
			c.Omissions = append(c.Omissions, o)
		}
	}
	return nil
}

// AllGaps returns the gaps together with the periods of the omissions.
func (c Coverage) AllGaps() []Gap {
	c.Gaps = slices.Clone(c.Gaps)
	for _, o := range c.Omissions {
		from, to := o.Span()
		c.Gaps = append(c.Gaps, Gap{From: from, To: to, Reason: Missing, DenialsOnly: true})
	}
	if len(c.Omissions) > 0 {
		c.sortGaps()
	}
	return c.Gaps
}
