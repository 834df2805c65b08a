package history

import (
	"container/heap"
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// span is the period that a lease record stands for.
type span struct {
	*hv1.Lease
	from, until lease.Date
	continued   bool // a debug log, a booking or an earlier record has the grant
}

// granted reports whether the span begins with the grant of its lease.
func (s span) granted() bool { return s.from == lease.Date(s.Start) && !s.continued }

// spanQuery selects the spans of one day that overlap a period.
type spanQuery struct {
	day, from, to lease.Date
	columns       string
	// where narrows the records, and live narrows the live leases in the same way.
	where func(where) where
	live  func(*hv1.Lease) bool
	// jobs keeps the leases that Seatkeeper granted from a mirrored pool, even where a log has the same checkouts, and the
	// leases whose seats a booking counts. Only those leases have the session that serves a denial.
	jobs bool
	// unserved is the periods that only the records of a log count in.
	unserved Ranges
	// If recent is set, the records may come from there. The features are then those that "where" selects.
	recent   *recentLeases
	features []string
}

// spans visits spans in descending order of their ends. The live leases count as ending now.
func (r *Reader) spans(q spanQuery, visit func(span) error) error {
	cuts := map[uint64][]Position{}
	w := inRange(r.dates(q.day, q.day+Day))
	err := r.eachRecord("SELECT date, log_index, id FROM leases INDEXED BY cuts WHERE ending = 2 AND "+w.text, w.args, func(x row) error {
		cuts[uint64(x.int(2))] = append(cuts[uint64(x.int(2))], Position{x.date(0), x.int(1)})
		return nil
	})
	if err != nil {
		return err
	}
	m, err := r.maskOf(q.day)
	if err != nil {
		return err
	}
	// A span that the mask or a booking has shortened waits until it is next in the order of ends.
	var shortened starts[span]
	var failed error
	visitSince := func(date lease.Date) {
		shortened.takeSince(date, func(_ lease.Date, s span) {
			if failed == nil {
				failed = visit(s)
			}
		})
	}
	visitRecord := func(l *hv1.Lease) error {
		at := Position{lease.Date(l.Date), l.Index}
		s := span{l, max(q.day, lease.Date(l.Start)), at.edge(), m.continues(l)}
		if l.Ending == midnight {
			s.until = q.day + Day
		}
		for _, c := range cuts[l.Id] {
			if c.Compare(at) < 0 && l.Index >= 0 {
				s.from = max(s.from, c.Date)
				s.continued = true
			}
		}
		if s.from >= q.to {
			return nil
		}
		parts, whole := m.partsOf(s, &q)
		if hasDeduction(l) && (l.Booking || !q.jobs) {
			if whole {
				parts = []span{s}
			}
			parts = deduct(parts)
			whole = false
		}
		if whole && at.Date >= q.day+Day-1 && len(m.logs) > 0 { // a log's midnight records sort among the last millisecond's
			parts = []span{s}
		} else if whole {
			visitSince(s.until)
			if failed != nil {
				return failed
			}
			return visit(s)
		} else if at.Date < q.day+Day-1 && at.Date < r.at.Date {
			visitSince(s.until)
		}
		for _, part := range parts {
			if part.from < q.to && part.until >= q.from {
				shortened.add(part.until, part)
			}
		}
		return failed
	}
	if q.day == DayOf(r.at.Date) {
		for e := range r.view.Ledger.LiveLeases {
			l := r.convert.lease(&hv1.Lease{}, e, Before(r.Now()), cut, r.view.Ledger.AllPolicies())
			if !q.live(l) {
				continue
			}
			l.Session = slices.Clone(l.Session) // the event is reused
			if err := visitRecord(l); err != nil {
				return err
			}
		}
	}
	// The records of a log do not depend on the view, and those of its open checkouts are dated at the end of the day.
	w = inRange(Dates(max(q.day, q.from), q.day+Day)).and("start < ?", q.to)
	if q.day == DayOf(r.at.Date) {
		w = w.and("(+log_index < 0 OR (+date, +log_index) <= (?, ?))", r.at.Date, r.at.Index)
	}
	if err := r.storedLeases(&q, q.where(w), visitRecord); err != nil {
		return err
	}
	visitSince(0)
	return failed
}

// partsOf returns the parts of a span that count, or reports that all of it counts.
func (m *mask) partsOf(s span, q *spanQuery) (parts []span, whole bool) {
	var counted Ranges
	all := Dates(s.from, max(s.until, s.from+1))
	unserved := Ranges(nil)
	if s.Index < 0 {
		counted = m.logged(s.Index).Within(all)
	} else {
		hidden := m.unknown(s.Pool)
		if s.Pool.Polled || !q.jobs {
			hidden = hidden.Union(m.replacedLease(s.Lease))
		}
		unserved = q.unserved
		if len(hidden)+len(unserved) == 0 {
			return nil, true
		}
		counted = hidden.Lacking(all)
	}
	if len(counted) > 0 && counted[0].After == all.After && s.granted() && unserved.contains(Position{s.from, 0}) {
		parts = append(parts, span{s.Lease, s.from, s.from, false}) // the checkout still counts
	}
	counted = counted.Without(unserved)
	if len(counted) == 1 && counted[0] == all {
		return nil, true
	}
	for _, x := range counted {
		from, until := x.Span()
		parts = append(parts, span{s.Lease, from, min(until, s.until), s.continued})
	}
	return parts, false
}

// starts holds the items that are in progress during a sweep backward in time, and yields the one that started last.
type starts[T any] []started[T]

type started[T any] struct {
	at   lease.Date
	item T
}

func (h starts[T]) Len() int           { return len(h) }
func (h starts[T]) Less(i, j int) bool { return h[i].at > h[j].at }
func (h starts[T]) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *starts[T]) Push(x any)        { *h = append(*h, x.(started[T])) }

func (h *starts[T]) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

func (h *starts[T]) add(at lease.Date, item T) { heap.Push(h, started[T]{at, item}) }

// takeSince removes and visits the items that started at or after a date, latest first.
func (h *starts[T]) takeSince(date lease.Date, visit func(at lease.Date, item T)) {
	for len(*h) > 0 && (*h)[0].at >= date {
		x := heap.Pop(h).(started[T])
		visit(x.at, x.item)
	}
}
