package history

import (
	"cmp"
	"maps"
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
)

// handover describes the end of a debug log, where the leases of the mirrored pools begin to count again. Polling sees a
// checkout begin and end later than the log does, so a lease after the end can repeat a checkout that the log already has.
type handover struct {
	at lease.Date
	// open has the IDs of the leases whose checkouts are open at the end of the log. ended has those whose checkouts have
	// ended in the log.
	open, ended map[uint64]bool
}

// clockSlack is how far the times of one event can disagree in the unexpected direction, because a log has whole seconds
// and another clock.
const clockSlack = 10_000

// handovers returns the handovers that can affect a period.
func (r *Reader) handovers(from, to lease.Date) (list []*handover, err error) {
	for _, l := range r.logs.where(func(l *Log) bool { return from-logLag < l.To && l.To < to }) {
		server := l.Source
		server.Host = ""
		if !r.logs.winning(l.ID).contains(Before(l.To)) || r.logs.of(server).periods().contains(Position{l.To, 0}) {
			continue
		}
		if r.handoverOf[l.ID] == nil {
			h, err := r.matchLeases(&l)
			if err != nil {
				return nil, err
			}
			r.handoverOf[l.ID] = h
		}
		list = append(list, r.handoverOf[l.ID])
	}
	return list, nil
}

// checkoutKey is what a log and a status report both say about a checkout. Like a mirror, it ignores domains.
type checkoutKey struct{ feature, user, host string }

func checkoutKeyOf(l *hv1.Lease) checkoutKey {
	return checkoutKey{l.Pool.Feature, names.User(l.Holder.User).Short, names.Host(l.Holder.Host).Short}
}

// matchLeases pairs each of the last checkouts of a log with at most one lease.
func (r *Reader) matchLeases(log *Log) (*handover, error) {
	h := &handover{at: log.To, open: map[uint64]bool{}, ended: map[uint64]bool{}}
	leases, err := r.leasesAround(log)
	if err != nil || len(leases) == 0 {
		return h, err
	}
	var open, closed []*hv1.Lease
	w := inRange(Dates(h.at-logLag, DayOf(h.at-1)+Day)).and("log_index = ? AND start < ?", -log.ID, h.at)
	err = r.leases(usageColumns, w, false, func(c *hv1.Lease) error {
		if date := lease.Date(c.Date); c.Ending == ended && date < h.at {
			closed = append(closed, c)
		} else if date >= h.at-1 {
			open = append(open, c)
		}
		return nil
	})
	// match gives each checkout the first remaining lease that fits, and returns the checkouts that got none.
	match := func(checkouts []*hv1.Lease, found map[uint64]bool, fits func(c, l *hv1.Lease) bool) []*hv1.Lease {
		return slices.DeleteFunc(checkouts, func(c *hv1.Lease) bool {
			k := checkoutKeyOf(c)
			i := slices.IndexFunc(leases[k], func(l *hv1.Lease) bool { return fits(c, l) })
			if i >= 0 {
				found[leases[k][i].Id] = true
				leases[k] = slices.Delete(leases[k], i, i+1)
			}
			return i >= 0
		})
	}
	endsWith := func(c, l *hv1.Lease) bool {
		return l.Start <= c.Date+clockSlack && c.Date-clockSlack <= l.Date && l.Date < c.Date+logLag
	}
	closed = match(closed, h.ended, func(c, l *hv1.Lease) bool { return l.Ending == ended && endsWith(c, l) })
	for _, list := range leases {
		slices.SortStableFunc(list, func(a, b *hv1.Lease) int { return cmp.Compare(a.Start, b.Start) })
	}
	match(open, h.open, func(_, l *hv1.Lease) bool {
		// A job gets its lease before it checks out at the server.
		return lease.Date(l.Date) >= h.at && (l.Pool.Polled || lease.Date(l.Start) < h.at)
	})
	match(closed, h.ended, endsWith) // the leases that polling has not yet seen end
	return h, err
}

// leasesAround returns the leases of a log's server that were live around the end of the log, in the order of their ends.
func (r *Reader) leasesAround(log *Log) (map[checkoutKey][]*hv1.Lease, error) {
	latest := map[uint64]*hv1.Lease{}
	until := log.To + logLag
	add := func(l *hv1.Lease) error {
		if l.Pool.Mirror != "" && !l.Booking && lease.Date(l.Start) < until && log.mayBe(sourceOf(l.Pool)) {
			latest[l.Id] = l
		}
		return nil
	}
	w := inRange(r.dates(log.To-logLag, DayOf(until)+Day)).and("+log_index >= 0 AND start < ? AND +pool IN (SELECT id FROM pools WHERE mirror != '')", until)
	if err := r.leases(usageColumns, w, false, add); err != nil {
		return nil, err
	}
	if DayOf(until) >= DayOf(r.at.Date) {
		for e := range r.view.Ledger.LiveLeases {
			if e.External.Mirror != "" {
				_ = add(r.convert.lease(&hv1.Lease{}, e, Before(r.Now()+1), cut, r.view.Ledger.AllPolicies())) // add cannot fail
			}
		}
	}
	byKey := map[checkoutKey][]*hv1.Lease{}
	for _, l := range slices.SortedFunc(maps.Values(latest), func(a, b *hv1.Lease) int { return cmp.Or(cmp.Compare(a.Date, b.Date), cmp.Compare(a.Id, b.Id)) }) {
		byKey[checkoutKeyOf(l)] = append(byKey[checkoutKeyOf(l)], l)
	}
	return byKey, nil
}
