package history

import (
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Key identifies a record. It is the same on all nodes, so a listing can continue on another node.
type Key struct {
	Position
	Number int64
}

// LeaseKey returns the key of a lease record.
func LeaseKey(l *hv1.Lease) Key { return Key{Position{lease.Date(l.Date), l.Index}, int64(l.Id)} }

// DenialKey returns the key of a denial record.
func DenialKey(d *hv1.Denial) Key { return Key{Position{lease.Date(d.Date), d.Index}, d.Event} }

// Listing selects individual records by their date. A bound of 0 leaves that end of the period open.
type Listing struct {
	Filter
	From, To    lease.Date
	OldestFirst bool
	// After is the last record of the previous page, or zero for the first page.
	After Key
}

// days returns the condition for each day of a listing, in the listing's order. One query for each day keeps the time
// between checks for cancellation short, even if few records match.
func (r *Reader) days(l *Listing, stream hv1.Stream, number string) (list []where) {
	all := r.dates(max(l.From, DayOf(r.oldestRecord(stream))), r.end(l.To))
	after := ""
	switch {
	case l.After == (Key{}):
	case l.OldestFirst:
		all.After = later(all.After, Position{l.After.Date, l.After.Index - 1})
		after = ">"
	default:
		all.Through = earlier(all.Through, l.After.Position)
		after = "<"
	}
	for _, day := range all.byDay() {
		w := inRange(day)
		if after != "" {
			w = w.and("(+date, +log_index, +"+number+") "+after+" (?, ?, ?)", l.After.Date, l.After.Index, l.After.Number)
		}
		list = append(list, w.ofPools(&l.Filter, stream == Usage).ofHolders(&l.Filter, "0"))
	}
	if !l.OldestFirst {
		slices.Reverse(list)
	}
	return list
}

// Leases visits the granted requests that ended in a period, until visit returns false. These are the bookings, and the
// leases without the seats that bookings provided; see visitRequests. A filter for a pool of license tokens or a suite
// matches the records that it paid for.
func (r *Reader) Leases(l Listing, visit func(*hv1.Lease) bool) error {
	return r.ended(l, func(x *hv1.Lease) bool { return visitRequests(x, visit) })
}

// Checkouts is like Leases, but visits the leases as programs checked them out, and no bookings.
func (r *Reader) Checkouts(l Listing, visit func(*hv1.Lease) bool) error {
	return r.ended(l, func(x *hv1.Lease) bool { return x.Booking || visit(x) })
}

func (r *Reader) ended(l Listing, visit func(*hv1.Lease) bool) error {
	if err := r.findHolders(&l.Filter, l.From); err != nil {
		return err
	}

	more := true
	for _, w := range r.days(&l, Usage, "id") {
		err := r.leases(leaseColumns, w.and("ending = 0"), !l.OldestFirst, func(x *hv1.Lease) error {
			if counts, err := r.countsLease(x); err != nil || !counts {
				return err
			}
			if more = visit(x); !more {
				return errStop
			}
			return nil
		})
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// LiveLeases is like Leases, but visits the live bookings and leases that match a filter, as records that end now. It leaves
// out the leases whose checkouts have already ended according to a debug log.
func (r *Reader) LiveLeases(f Filter, visit func(*hv1.Lease) bool) error {
	m, err := r.maskOf(r.at.Date)
	if err != nil {
		return err
	}
	for e := range r.view.Ledger.LiveLeases {
		if !f.matchesFeature(e.Tenant, e.Vendor, e.Feature) {
			continue
		}
		if slices.ContainsFunc(m.handovers, func(h *handover) bool { return h.ended[uint64(e.Lease.ID)] }) {
			continue
		}
		event := *e
		if l := r.convert.lease(&hv1.Lease{}, &event, r.at, cut, r.view.Ledger.AllPolicies()); f.MatchesHolder(l.Holder) && !visitRequests(l, visit) {
			break
		}
	}
	return nil
}

// Attempts visits the denied attempts and the waits in the queue of a period, until visit returns false. The attempts
// may lack their verdicts.
func (r *Reader) Attempts(l Listing, visit func(*hv1.Denial) bool) error {
	if err := r.findHolders(&l.Filter, l.From); err != nil {
		return err
	}

	more := true
	for _, w := range r.days(&l, Denials, "event") {
		err := r.countedDenials(w, !l.OldestFirst, func(x *hv1.Denial) error {
			if more = visit(x); !more {
				return errStop
			}
			return nil
		})
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// The sizes of the batches in which Denials computes verdicts. The first batch fills a page of the API.
const (
	firstVerdictBatch = 1 << 10
	maxVerdictBatch   = 1 << 15
)

// Denials visits the denied attempts of a period with their verdicts, until visit returns false.
func (r *Reader) Denials(l Listing, visit func(*hv1.Denial) bool) error {
	if err := r.findHolders(&l.Filter, l.From); err != nil {
		return err
	}

	for size := firstVerdictBatch; ; size = min(8*size, maxVerdictBatch) {
		var list []*hv1.Denial
		err := r.Attempts(l, func(d *hv1.Denial) bool {
			if d.Queued == 0 {
				list = append(list, d)
			}
			return len(list) < size
		})
		if err != nil {
			return err
		}
		if err := r.addVerdicts(list, &l.Filter); err != nil {
			return err
		}
		for _, d := range list {
			if !visit(d) {
				return nil
			}
		}
		if len(list) < size {
			return nil
		}
		l.After = DenialKey(list[size-1])
	}
}

// addVerdicts computes the verdicts that the attempts lack.
func (r *Reader) addVerdicts(list []*hv1.Denial, f *Filter) error {
	undecided := map[Key]*hv1.Denial{}
	from, to := r.Now(), lease.Date(0)
	for _, d := range list {
		if !d.Decided {
			undecided[DenialKey(d)] = d
			from, to = min(from, lease.Date(d.Date)), max(to, lease.Date(d.Date)+1)
		}
	}
	if len(undecided) == 0 {
		return nil
	}
	return r.decide(from, to, r.attemptsOf(from, to, f, false), func(decided *hv1.Denial) error {
		if d := undecided[DenialKey(decided)]; d != nil {
			d.Retry, d.Served, d.Elsewhere = decided.Retry, decided.Served, decided.Elsewhere
		}
		return nil
	})
}

// EachDenial is like Denials, but visits all attempts in no particular order, which is faster.
func (r *Reader) EachDenial(l Listing, visit func(*hv1.Denial) error) error {
	if err := r.findHolders(&l.Filter, l.From); err != nil {
		return err
	}

	to := r.end(l.To)
	for day := DayOf(max(l.From, r.oldestRecord(Denials))); day < to; day += Day {
		if err := r.eachDenial(max(day, l.From), min(day+Day, to), &l.Filter, false, visit); err != nil {
			return err
		}
	}
	return nil
}
