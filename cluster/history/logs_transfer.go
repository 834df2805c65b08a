package history

import (
	"cmp"
	"errors"
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// beyond returns the parts of these logs that another list lacks and that are not before its floors. A part without a stream
// has no records. It only says that the log covers a period of which the summaries remain.
func (list logs) beyond(other logs, floors byStream[lease.Date], summaryFloor lease.Date) (parts []Selection) {
	for _, l := range slices.Backward(list) {
		own := other.find(l.ID)
		recordsFrom := l.To
		for _, stream := range streams {
			for _, have := range l.Held[stream].Within(Range{Before(max(floors[stream], 1)), Before(l.To)}) {
				recordsFrom = min(recordsFrom, have.After.edge())
				for _, lacking := range own.Held[stream].Lacking(have) {
					for _, r := range lacking.byDay() {
						parts = append(parts, Selection{Stream: stream, Range: r, Log: l.ID, Continues: own.Held[stream].contains(r.After)})
					}
				}
			}
		}
		old := Dates(l.From, recordsFrom)
		lacksOld := own.ID == 0 || own.To < recordsFrom
		if !old.empty() && recordsFrom > summaryFloor && lacksOld {
			parts = append(parts, Selection{Range: old, Log: l.ID})
		}
	}
	return parts
}

// logsBeyond returns the tombstones and the parts of logs that another inventory lacks.
func (i *Inventory) logsBeyond(other *Inventory) []Selection {
	wanted := i.Logs.where(func(l *Log) bool { return other.Removed.find(l.ID).ID == 0 })
	parts := wanted.beyond(other.Logs, other.floors, other.summaryFloor)
	for _, l := range i.Removed {
		if l.From < l.To && l.To > other.summaryFloor && other.Removed.find(l.ID).To < l.To {
			parts = append(parts, Selection{Range: l.period(), Log: l.ID})
		}
	}
	return parts
}

func (s *scanner) exportLog(c *chunker, sel Selection) error {
	l := s.findAny(sel.Log)
	if l.ID == 0 {
		return nil
	}
	if l.Removed { // even if the receiver asked for records, because the import was removed after the inventory was made
		c.Log = l.message(l.To)
		c.Completes = sel.Range.message()
		return c.flush()
	}
	ranges := l.Held[sel.Stream].Within(sel.Range)
	if sel.Stream == hv1.Stream_STREAM_UNSPECIFIED {
		ranges = Ranges{l.period()}.Within(sel.Range)
	}
	for _, r := range ranges {
		from, to := r.Span()
		c.Log = l.message(to)
		var err error
		switch day := DayOf(from); sel.Stream {
		case Denials:
			err = s.denials(inRange(r).and("log_index = ?", -l.ID), false, func(d *hv1.Denial) error {
				d.Decided = false // the receiver may have other records around it
				d.Retry = false
				d.Served = 0
				d.Elsewhere = false
				c.Denials = append(c.Denials, d)
				return c.added()
			})
		case Usage:
			// The records of checkouts that outlast the range are dated after it.
			w := inRange(Dates(from, day+Day)).and("log_index = ? AND start < ?", -l.ID, to)
			if sel.Continues && from != day && r.After == sel.Range.After {
				w = w.and("(start >= ? OR ending = 0)", from)
			}
			err = s.leases(leaseColumns, w, false, func(x *hv1.Lease) error { c.Leases = append(c.Leases, x); return c.added() })
		}
		if err != nil {
			return err
		}
		c.Completes = r.message()
		if err := c.flush(); err != nil {
			return err
		}
	}
	return nil
}

func validLog(c *Chunk) bool {
	l := c.Log
	foreign := func(index int64) bool {
		if l == nil {
			return index < 0
		}
		return index != -l.Id
	}
	if slices.ContainsFunc(c.Leases, func(x *hv1.Lease) bool { return foreign(x.Index) }) ||
		slices.ContainsFunc(c.Denials, func(x *hv1.Denial) bool { return foreign(x.Index) }) {
		return false
	}
	if l == nil {
		return true
	}
	validPeriod := 0 < l.From && l.From <= l.To && l.To <= latestDate
	return l.Id > 0 && validPeriod && len(c.Capacities)+len(c.Outages)+len(c.Pollings) == 0
}

// addLogChunk stores the records of a log that the database lacks, except for those before the floor.
func (u *update) addLogChunk(c *Chunk, floor lease.Date) error {
	to := lease.Date(c.Log.To)
	sent := Log{ID: c.Log.Id, Source: sourceOf(c.Log.Source), From: lease.Date(c.Log.From), To: to, Removed: c.Log.Removed}
	sent.Host = c.Log.Host
	l := u.findAny(sent.ID)
	if l.Removed || sent.Removed {
		_, err := u.mergeLog(sent)
		return err
	}
	if l.ID == 0 {
		l = sent
	}
	if len(c.Log.Features) > 0 {
		l.Features = c.Log.Features
	}
	have := l.Held[c.Stream].With(Dates(0, floor))
	// If the database has the end of the range or a later part of the day, it knows better which checkouts are open.
	knowsLater := len(have.Within(Range{Before(to - 1), Before(DayOf(to-1) + Day)})) > 0
	var err error
	for _, x := range c.Leases {
		wanted := !knowsLater
		if x.Ending == ended {
			wanted = !have.contains(LeaseKey(x).Position)
		}
		if wanted {
			err = cmp.Or(err, u.addLoggedLease(x))
		}
	}
	err = errors.Join(err, addLacking(have, c.Denials, u.addDenial))
	if err != nil || c.Completes == nil {
		return err
	}
	l.To = max(l.To, to)
	if r := rangeOf(c.Completes).within(Dates(max(floor, l.From), to)); c.Stream != hv1.Stream_STREAM_UNSPECIFIED && len(have.Lacking(r)) > 0 {
		return u.holdLog(l, c.Stream, r)
	}
	return u.putLog(l)
}
