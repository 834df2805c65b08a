package history

import (
	"container/heap"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// span is the period that a lease record stands for.
type span struct {
	*hv1.Lease
	from, until lease.Calendar
}

// granted reports whether the span begins with the grant of its lease.
func (s span) granted() bool { return s.from == lease.Calendar(s.Start) }

// spanQuery selects the spans of one day that overlap a period.
type spanQuery struct {
	day, from, to lease.Calendar
	columns       string
	// where narrows the records, and live narrows the live leases in the same way.
	where func(where) where
	live  func(*hv1.Lease) bool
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
	visitRecord := func(l *hv1.Lease) error {
		at := Position{lease.Calendar(l.Date), l.Index}
		s := span{l, max(q.day, lease.Calendar(l.Start)), at.edge()}
		for _, c := range cuts[l.Id] {
			if c.Compare(at) < 0 {
				s.from = max(s.from, c.Date)
			}
		}
		if s.from >= q.to {
			return nil
		}
		return visit(s)
	}
	if q.day == DayOf(r.at.Date) {
		for e := range r.view.Ledger.LiveLeases {
			l := r.convert.lease(&hv1.Lease{}, e, Before(r.Now()), cut, r.view.Ledger.AllPolicies())
			if !q.live(l) {
				continue
			}
			session := e.Session
			l.Session = session[:] // the event is reused
			if err := visitRecord(l); err != nil {
				return err
			}
		}
	}
	return r.leases(q.columns, q.where(inRange(r.dates(max(q.day, q.from), q.day+Day)).and("start < ?", q.to)), true, visitRecord)
}

// starts holds the items that are in progress during a sweep backward in time, and yields the one that started last.
type starts[T any] []started[T]

type started[T any] struct {
	at   lease.Calendar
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

func (h *starts[T]) add(at lease.Calendar, item T) { heap.Push(h, started[T]{at, item}) }

// takeSince removes and visits the items that started at or after a date, latest first.
func (h *starts[T]) takeSince(date lease.Calendar, visit func(at lease.Calendar, item T)) {
	for len(*h) > 0 && (*h)[0].at >= date {
		x := heap.Pop(h).(started[T])
		visit(x.at, x.item)
	}
}
