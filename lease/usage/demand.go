package usage

import (
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// RestartWithin is how soon a person must try again from a new session for the attempt to count as a retry. After a
// longer pause, the person is assumed to have done other work instead of waiting.
const RestartWithin = 10 * time.Minute

// ParallelLeases is how many leases of a feature an account must hold for its attempts to count as separate jobs. A person
// who retries may well have one or two other windows open.
const ParallelLeases = 3

const (
	// maxTracked limits the grants and the denials that a Demand remembers, which keeps its memory below about 30 MB.
	maxTracked = 1 << 15
	// grantsPerRequester is how many of a requester's next grants are compared with a denial.
	grantsPerRequester = 8
)

// Attempt is one checkout of one feature, whether it was granted or denied.
type Attempt struct {
	Date                     lease.Date
	Tenant, Feature, Version string
	Count                    int
	Session                  lease.SessionID
	User, Host, InstanceID   string
	// ID is an optional nonzero number by which Verdict.Next refers to this attempt.
	ID int
}

// Verdict says what became of a denied attempt.
type Verdict struct {
	// Retry is true if the attempt repeats an earlier denied attempt of the same request.
	Retry bool
	// Served is when the requester got the seats, or 0 if that did not happen within ServedWithin.
	Served lease.Date
	// Next is the ID of the granted or denied attempt that directly repeats this one, or 0 if there is none. No two
	// verdicts have the same Next.
	Next int
}

// Unmet reports whether the attempt is a true denial: the first attempt of a request that was not served in time.
func (v Verdict) Unmet() bool { return !v.Retry && v.Served == 0 }

// LacksSeats reports whether more seats would have prevented a denial.
func LacksSeats(r lease.Reason) bool {
	return r == lease.NoSeats || r == lease.ReservedForOthers || r == lease.TooManyRequested
}

// Demand defines unmet demand for all reports. It joins the attempts of one requester into a request. Two attempts have
// the same requester if one of these is true:
//
//   - They have the same session or the same instance ID.
//   - They have the same user and host and no instance ID, and the user held fewer than ParallelLeases leases of the
//     feature when the earlier attempt was denied.
//
// Pass the events to a Demand from the newest to the oldest, and then call Flush. A verdict is right if the events cover
// ServedWithin before and after the denial. T identifies a denial to the caller.
type Demand[T any] struct {
	decide  func(T, Verdict)
	holding map[requester]int // leases by user
	grants  map[requester][]*grant
	granted []grantOf // newest first
	denials map[requester]*denial[T]
	denied  []*denial[T] // newest first
}

// requester has either a session, an instance, or a user with an optional host.
type requester struct {
	tenant, feature, user, host, instance string
	session                               lease.SessionID
}

type grant struct {
	date    lease.Date
	count   int
	version string
	attempt int
	repeats bool // the grant is the Next of a denial
}

type grantOf struct {
	date lease.Date
	keys [2]requester
}

// denial is a denied attempt that may still turn out to be a retry.
type denial[T any] struct {
	id      T
	date    lease.Date
	count   int
	version string
	keys    [2]requester
	served  lease.Date
	decided bool
	// The "attempt" field is the ID of this attempt. If "repeated" is true, "next" is the ID of the one that repeats it.
	attempt, next int
	repeated      bool
}

// NewDemand returns a Demand that calls decide once for each denial, in no particular order.
func NewDemand[T any](decide func(T, Verdict)) *Demand[T] {
	return &Demand[T]{decide: decide, holding: map[requester]int{}, grants: map[requester][]*grant{}, denials: map[requester]*denial[T]{}}
}

func (a *Attempt) account() requester {
	return requester{tenant: a.Tenant, feature: a.Feature, user: a.User}
}

// requesters returns the keys of an attempt's session and of its instance or person. An unknown key is zero.
func (a *Attempt) requesters() (keys [2]requester) {
	if !a.Session.IsZero() {
		keys[0] = requester{tenant: a.Tenant, feature: a.Feature, session: a.Session}
	}
	switch {
	case a.InstanceID != "":
		keys[1] = requester{tenant: a.Tenant, feature: a.Feature, instance: a.InstanceID}
	case a.User != "":
		keys[1] = requester{tenant: a.Tenant, feature: a.Feature, user: a.User, host: a.Host}
	}
	return keys
}

// Holding records that the user of a lease holds one more or one fewer lease before this point in time. Call it with 1 at
// the end of the lease and with -1 at its start.
func (d *Demand[T]) Holding(a *Attempt, change int) {
	d.holding[a.account()] += change
	if d.holding[a.account()] == 0 {
		delete(d.holding, a.account())
	}
}

// Granted records the start of a lease.
func (d *Demand[T]) Granted(a *Attempt) {
	d.forget(a.Date)
	keys := a.requesters()
	g := &grant{date: a.Date, count: a.Count, version: a.Version, attempt: a.ID}
	for _, k := range keys {
		if k == (requester{}) {
			continue
		}
		if later := d.denials[k]; later != nil && later.count <= a.Count { // the later denial began a new request
			d.separate(later, k)
		}
		list := d.grants[k]
		d.grants[k] = append(list[max(0, len(list)-grantsPerRequester+1):], g)
	}
	d.granted = append(d.granted, grantOf{a.Date, keys})
}

// Denied records a denied attempt. A final denial is one that a retry cannot fix, so it is never served.
func (d *Demand[T]) Denied(id T, a *Attempt, final bool) {
	d.forget(a.Date)
	x := &denial[T]{id: id, date: a.Date, count: a.Count, version: a.Version, keys: a.requesters(), attempt: a.ID}
	parallel := d.holding[a.account()] >= ParallelLeases
	for _, k := range x.keys {
		if k == (requester{}) {
			continue
		}
		person := k.user != ""
		within := millis(ServedWithin)
		if person {
			within = millis(RestartWithin)
		}
		separateJobs := person && parallel && !d.grantedAtOnce(a, k)
		repeatedAt := func(date lease.Date, count int) bool {
			return !x.repeated && !separateJobs && count == a.Count && date-a.Date <= within
		}
		if later := d.denials[k]; later != nil && later.version == a.Version && repeatedAt(later.date, later.count) {
			x.next = later.attempt
			x.repeated = true
			d.settle(later, true)
		} else if later != nil {
			d.separate(later, k)
		}
		d.denials[k] = x
		if final || separateJobs {
			continue
		}
		for i, g := range d.grants[k] {
			if g.date-a.Date > millis(ServedWithin) || a.Count > g.count || lease.CompareVersions(a.Version, g.version) > 0 {
				continue
			}
			if x.served == 0 || g.date < x.served {
				x.served = g.date
			}
			if earliest := i == len(d.grants[k])-1; earliest && !g.repeats && repeatedAt(g.date, g.count) {
				x.next = g.attempt
				x.repeated = true
				g.repeats = true
			}
		}
	}
	d.denied = append(d.denied, x)
}

// grantedAtOnce reports whether a logged denial is followed by a grant within a second. FlexNet writes both lines for one
// request if the first pool that it tries is full.
func (d *Demand[T]) grantedAtOnce(a *Attempt, k requester) bool {
	list := d.grants[k]
	return a.Session.IsZero() && len(list) > 0 && list[len(list)-1].date-a.Date < millis(time.Second)
}

// Flush decides the remaining denials.
func (d *Demand[T]) Flush() {
	for _, x := range d.denied {
		d.settle(x, false)
	}
	d.denied = nil
}

// separate records that a denial does not repeat the previous attempt of requester k. If k is a user and host, that
// attempt may belong to another job, so the denial can still turn out to be a retry within its own session.
func (d *Demand[T]) separate(x *denial[T], k requester) {
	if k.user != "" && d.denials[x.keys[0]] == x {
		delete(d.denials, k)
		return
	}
	d.settle(x, false)
}

func (d *Demand[T]) settle(x *denial[T], retry bool) {
	if x.decided {
		return
	}
	x.decided = true
	for _, k := range x.keys {
		if d.denials[k] == x {
			delete(d.denials, k)
		}
	}
	d.decide(x.id, Verdict{Retry: retry, Served: x.served, Next: x.next})
}

// forget drops the grants and decides the denials that are too far in the future to matter, or that exceed maxTracked.
func (d *Demand[T]) forget(now lease.Date) {
	horizon := now + millis(ServedWithin)
	for len(d.granted) > 0 && (d.granted[0].date > horizon || len(d.granted) > maxTracked) {
		for _, k := range d.granted[0].keys {
			if list := d.grants[k]; len(list) > 0 && list[len(list)-1].date >= d.granted[0].date {
				delete(d.grants, k)
			}
		}
		d.granted = d.granted[1:]
	}
	if len(d.denied) > maxTracked { // one client's retries must not push out the denials of others
		d.denied = slices.DeleteFunc(d.denied, func(x *denial[T]) bool { return x.decided })
		for len(d.denied) > maxTracked/2 {
			d.settle(d.denied[0], false)
			d.denied = d.denied[1:]
		}
	}
	for len(d.denied) > 0 && (d.denied[0].decided || d.denied[0].date > horizon) {
		d.settle(d.denied[0], false)
		d.denied = d.denied[1:]
	}
}

func millis(d time.Duration) lease.Date { return lease.Date(d.Milliseconds()) }
