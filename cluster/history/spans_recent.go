package history

import (
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// maxRecentLeases limits a day in recentLeases to about 8 MB. A busier day is read from the database each time.
const maxRecentLeases = 30_000

// recentLeases keeps the lease records of a report's last two days, because a day's tally, its needs and the next day's needs all
// read them. The queries that share it must differ only in their periods and features.
type recentLeases [2]struct {
	day      lease.Date
	features []string
	records  []*hv1.Lease
	pools    []*hv1.Pool // by record, as they were before a tally added their servers
}

// storedLeases visits the stored records of a query, newest first. The condition selects the same records.
func (r *Reader) storedLeases(q *spanQuery, w where, visit func(*hv1.Lease) error) error {
	if q.recent == nil || q.day >= DayOf(r.at.Date) {
		return r.leases(q.columns, w, true, visit)
	}
	d := &q.recent[q.day/Day%2]
	if d.day == q.day && !slices.ContainsFunc(q.features, func(name string) bool { return !slices.Contains(d.features, name) }) {
		for i, l := range d.records {
			l.Pool = d.pools[i]
			listed := slices.Contains(q.features, l.Pool.Feature) || slices.Contains(q.features, l.Pool.PaidBy)
			if listed && lease.Date(l.Date) >= q.from && lease.Date(l.Start) < q.to {
				if err := visit(l); err != nil {
					return err
				}
			}
		}
		return nil
	}
	if q.day <= d.day || q.from > q.day || q.to < q.day+Day {
		return r.leases(q.columns, w, true, visit)
	}

	d.day, d.features, d.records, d.pools = q.day, q.features, nil, nil
	return r.leases(leaseColumns, w, true, func(l *hv1.Lease) error {
		if d.features != nil && len(d.records) < maxRecentLeases {
			d.records, d.pools = append(d.records, l), append(d.pools, l.Pool)
		} else {
			d.features, d.records, d.pools = nil, nil, nil
		}
		return visit(l)
	})
}
