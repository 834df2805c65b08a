package history

import (
	"iter"
	"slices"
	"time"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// verdictWindow is how far before and after a denial the records matter for its verdict.
const verdictWindow = lease.Date(usage.ServedWithin / time.Millisecond)

// The column "decided" has one of these values if a verdict is stored. Lower values mark the verdicts of earlier releases,
// which are ignored.
const (
	decidedHere      = 4
	decidedElsewhere = 5
	isUndecided      = "decided < 4"
)

func decidedColumn(d *hv1.Denial) int64 {
	switch {
	case !d.Decided:
		return 0
	case d.Elsewhere:
		return decidedElsewhere
	}
	return decidedHere
}

// Unmet reports whether a denied attempt is a true denial.
func Unmet(d *hv1.Denial) bool {
	return usage.Verdict{Retry: d.Retry, Served: lease.Date(d.Served)}.Unmet()
}

// attemptsOf returns the condition for the denied attempts of a period. If payers is true, the filter's feature also
// matches the attempts that lacked its license tokens or suite seats.
func (r *Reader) attemptsOf(from, to lease.Date, f *Filter, payers bool) where {
	return inRange(r.dates(from, to)).and("queued = 0").ofPools(f, payers).ofHolders(f, "0")
}

// eachDenial visits the denied attempts of a period within one day, with their verdicts and in no particular order.
func (r *Reader) eachDenial(from, to lease.Date, f *Filter, payers bool, visit func(*hv1.Denial) error) error {
	w := r.attemptsOf(from, to, f, payers)
	switch undecided, err := r.number("SELECT 1 FROM denials WHERE "+isUndecided+" AND "+w.text, w.args...); {
	case err != nil:
		return err
	case undecided == 0:
		return r.countedDenials(w, true, visit)
	}
	return r.decide(from, to, w, func(d *hv1.Denial) error {
		p := d.Pool
		featureMatches := f.matchesFeature(p.Tenant, p.Vendor, p.Feature) || payers && f.matchesFeature(p.Tenant, p.Vendor, p.PaidBy)
		if featureMatches && f.MatchesHolder(d.Holder) {
			return visit(d)
		}
		return nil
	})
}

// decide computes the verdicts on the denied attempts of a period, and visits the attempts in no particular order. It
// covers the features of the attempts that match the condition.
func (r *Reader) decide(from, to lease.Date, denied where, visit func(*hv1.Denial) error) error {
	if found, err := r.number("SELECT 1 FROM denials WHERE "+denied.text, denied.args...); err != nil || found == 0 {
		return err
	}
	ofFeatures := func(w where) where {
		return w.and(`+pool IN (SELECT id FROM pools WHERE (tenant, feature) IN
			(SELECT tenant, feature FROM pools WHERE id IN (SELECT pool FROM denials WHERE `+denied.text+")))", denied.args...)
	}
	var failed error
	demand := usage.NewDemand(func(d *hv1.Denial, v usage.Verdict) {
		if date := lease.Date(d.Date); from <= date && date < to && failed == nil {
			d.Retry = v.Retry || isProbe(d)
			d.Served = int64(v.Served)
			d.Elsewhere = v.Elsewhere
			failed = visit(d)
		}
	})
	first, last := max(from-verdictWindow, 0), min(to+verdictWindow, r.Now())
	next, stop := iter.Pull(func(yield func(*hv1.Denial) bool) {
		err := r.countedDenials(ofFeatures(inRange(r.dates(first, last)).and("queued = 0")), true, func(d *hv1.Denial) error {
			if !yield(d) {
				return errStop
			}
			return nil
		})
		if failed == nil {
			failed = err
		}
	})
	defer stop()

	// Sweep backward through the denials and the starts and ends of leases. A denial in the same millisecond as a grant
	// counts as coming after the grant.
	var held starts[span]
	var servers serverNumbers
	var users names.Stream
	begin := func(at lease.Date, s span) {
		a := attemptOf(&users, at, s.Pool, s.Holder, s.Count, s.Session, s.InstanceId)
		demand.Holding(&a, -1)
		if s.granted() {
			a.Server = servers.of(s.Index, r.Locate(s.Index, s.Pool))
			a.Held = s.until - s.from
			demand.Granted(&a)
		}
	}
	d, more := next()
	sweepTo := func(date lease.Date) {
		for ; more && lease.Date(d.Date) >= date && failed == nil; d, more = next() {
			held.takeSince(lease.Date(d.Date)+1, begin)
			a := attemptOf(&users, lease.Date(d.Date), d.Pool, d.Holder, d.Count, d.Session, d.InstanceId)
			a.Server = servers.of(d.Index, r.Locate(d.Index, d.Pool))
			a.Reason = lease.Reason(d.Reason)
			demand.Denied(d, &a, d.Final)
		}
		held.takeSince(date, begin)
	}
	// Only the leases of users who were denied can matter. Those of other features can be fallbacks.
	holders, err := r.holdersOfDenied(denied, first)
	if err != nil {
		return err
	}
	ofDenied := func(w where) where { return w.and("+holder IN (SELECT value FROM json_each(?))", holders) }
	for day := DayOf(last - 1); day >= DayOf(first); day -= Day {
		q := spanQuery{day: day, from: first, to: last, columns: leaseColumns, where: ofDenied, jobs: true, live: func(*hv1.Lease) bool { return true }}
		err := r.spans(q, func(s span) error {
			sweepTo(s.until)
			a := attemptOf(&users, s.until, s.Pool, s.Holder, s.Count, nil, "")
			demand.Holding(&a, 1)
			held.add(s.from, s)
			return failed
		})
		if err != nil {
			return err
		}
	}
	sweepTo(0)
	demand.Flush()
	return failed
}

// serverNumbers numbers the third-party license servers from 1. Seatkeeper's own seats have the number 0.
type serverNumbers []Source

func (known *serverNumbers) of(index int64, p *hv1.Pool) int {
	if index >= 0 && !External(p) {
		return 0
	}
	if i := slices.IndexFunc(*known, sourceOf(p).mayBe); i >= 0 {
		return i + 1
	}
	*known = append(*known, sourceOf(p))
	return len(*known)
}

func attemptOf(users *names.Stream, date lease.Date, p *hv1.Pool, h *hv1.Holder, count int32, session []byte, instance string) usage.Attempt {
	return usage.Attempt{Date: date, Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version, Count: int(count), Session: SessionOf(session),
		User: users.User(p.Tenant, h.User), Host: names.Machine(h.Host), InstanceID: instance}
}
