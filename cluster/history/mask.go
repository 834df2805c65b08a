package history

import (
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// mask decides which records of one day count, so that a checkout at a third-party server counts once. A debug log replaces
// earlier imports of the same period. It also replaces the leases of the server's mirrored pools, but only for the features of
// which it has checkouts on that day, because the others may belong to another daemon.
type mask struct {
	logs     logs // those that overlap the day
	day      Range
	polling  pollingPeriods
	recorded loggedFeatures
	winning  map[int64]Ranges
	hidden   map[*hv1.Pool]Ranges
	// handovers has the ends of logs in the day or just before it.
	handovers []*handover
}

// maskOf returns the mask of the day that contains a date.
func (r *Reader) maskOf(date lease.Date) (*mask, error) {
	day := DayOf(date)
	if r.mask != nil && r.mask.day.After == Before(day) {
		return r.mask, nil
	}
	m := &mask{logs: r.logs.overlapping(day, day+Day), day: Dates(day, min(day+Day, r.Now())), polling: pollingPeriods{},
		winning: map[int64]Ranges{}, hidden: map[*hv1.Pool]Ranges{}}
	records, err := r.pollingsOf(day)
	if err != nil {
		return nil, err
	}
	m.polling.add(records, day, day+Day)
	if len(m.logs) > 0 {
		if m.recorded, err = featuresLoggedOn(day, r.eachRecord); err != nil {
			return nil, err
		}
	}
	if m.handovers, err = r.handovers(day, day+Day); err != nil {
		return nil, err
	}
	r.mask = m
	return m, nil
}

// loggedFeatures has the features of which debug logs have checkouts, by tenant and vendor.
type loggedFeatures map[polled]bool

// featuresLoggedOn also looks just before the day, because a mirror sees a checkout end later than the log does.
func featuresLoggedOn(day lease.Date, each func(string, []any, func(row) error) error) (loggedFeatures, error) {
	const query = "SELECT tenant, vendor, feature FROM pools WHERE id IN (SELECT pool FROM leases WHERE date >= ? AND date < ? AND +log_index < 0)"
	found := loggedFeatures{}
	return found, each(query, []any{day - logLag, day + Day}, func(x row) error {
		found[polled{Source{Tenant: x.text(0), Vendor: x.text(1)}, x.text(2)}] = true
		return nil
	})
}

// replaces reports whether a log replaces the leases of a mirrored feature.
func (found loggedFeatures) replaces(l *Log, p polled) bool {
	return found[polled{Source{Tenant: l.Tenant, Vendor: l.Vendor}, p.feature}] && l.mayBe(p.Source)
}

// logged returns the periods in which a log's records count.
func (m *mask) logged(index int64) Ranges {
	list, known := m.winning[index]
	if !known {
		list = m.logs.winning(-index).Within(m.day)
		m.winning[index] = list
	}
	return list
}

// replaced returns the periods in which a log replaces the leases of a pool.
func (m *mask) replaced(p *hv1.Pool) Ranges {
	if p.Mirror == "" {
		return nil
	}
	list, known := m.hidden[p]
	if !known {
		list = m.logs.where(func(l *Log) bool { return m.recorded.replaces(l, polledOf(p)) }).periods()
		m.hidden[p] = list
	}
	return list
}

// replacedLease is like replaced, but adds the time after the end of a log in which the lease's checkout has already ended.
func (m *mask) replacedLease(l *hv1.Lease) Ranges {
	list := m.replaced(l.Pool)
	for _, h := range m.handovers {
		if h.ended[l.Id] {
			list = list.With(Range{Before(h.at), everything.Through})
		}
	}
	return list
}

// continues reports whether a lease began after the end of a log, and only continues a checkout that is open in the log.
func (m *mask) continues(l *hv1.Lease) bool {
	return l.Index >= 0 && slices.ContainsFunc(m.handovers, func(h *handover) bool { return h.open[l.Id] && lease.Date(l.Start) >= h.at })
}

// unknown returns the periods in which a lease's use is unknown, because only an outdated report lists it.
func (m *mask) unknown(p *hv1.Pool) Ranges {
	if !p.Polled {
		return nil
	}
	return m.polling.stale(p)
}

// countsLease reports whether a listing includes a lease that has ended.
func (r *Reader) countsLease(l *hv1.Lease) (bool, error) {
	if l.Index >= 0 && l.Pool.Mirror == "" {
		return true, nil
	}
	at := LeaseKey(l).Position
	m, err := r.maskOf(at.Date)
	if err != nil {
		return false, err
	}
	if l.Index < 0 {
		return m.logged(l.Index).contains(at), nil
	}
	return !m.replacedLease(l).contains(at), nil
}

// countedDenials is like scanner.denials, but leaves out the records that a later import has replaced. The denials of a
// mirrored pool always count, because those requests never reached its server.
func (r *Reader) countedDenials(w where, newestFirst bool, visit func(*hv1.Denial) error) error {
	var day lease.Date
	var m *mask
	return r.denials(w.and("reason != ?", NotStored), newestFirst, func(d *hv1.Denial) (err error) {
		if at := DenialKey(d).Position; d.Index < 0 {
			if day != DayOf(at.Date) {
				if m, err = r.maskOf(at.Date); err != nil {
					return err
				}
				day = DayOf(at.Date)
			}
			if !m.logged(d.Index).contains(at) {
				return nil
			}
		}
		return visit(d)
	})
}
