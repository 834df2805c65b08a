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

// Moment is the longest pause between the attempts of a program that retries in a loop, or that asks several servers in turn.
const Moment = 5 * time.Second

const (
	// fallbackWithin is how soon a grant of another feature must follow a denial to replace it.
	fallbackWithin = 2 * time.Second
	// minBurst is how many attempts in a row show a loop. Fewer of them are often jobs that start close together by chance.
	minBurst = 4
	// otherFeature is the home of a request that another feature has served.
	otherFeature = -1
	// maxTracked limits the grants and the denials that a Demand remembers, which keeps its memory below about 40 MB.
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
	// The remaining fields matter only if the attempts are for several servers or features. Server is a number from 0 up
	// that identifies the license server. Reason is that of a denial, and Held is the length of a lease in milliseconds.
	Server int
	Vendor string
	Reason lease.Reason
	Held   lease.Date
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
	// Elsewhere is true if the request ended at another server or with another feature, and counts as demand only there.
	Elsewhere bool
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
//     feature when the earlier attempt was denied, or the attempts are part of a burst. A burst is attempts that are less than
//     a second apart, or at least four attempts that are each at most a Moment apart. A program that has made four attempts may
//     retry in rounds, so they also repeat an attempt within RestartWithin.
//
// Pass the events to a Demand from the newest to the oldest, and then call Flush. A verdict is right if the events cover
// ServedWithin before and after the denial. T identifies a denial to the caller.
type Demand[T any] struct {
	// SplitBursts makes even the rapid attempts of a user who holds ParallelLeases leases count as separate jobs.
	SplitBursts bool

	decide  func(T, Verdict)
	holding map[requester]int // leases by user
	grants  map[requester][]*grant
	granted []grantOf // newest first
	denials map[requester]*denial[T]
	denied  []*denial[T] // newest first
	// fallbacks has the next grant of any feature to each program, if it can replace a denied one.
	fallbacks map[requester]*grant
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
	feature string
	server  int
	attempt int
	repeats bool // the grant is the Next of a denial
}

type grantOf struct {
	date    lease.Date
	keys    [2]requester
	program requester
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
	// "home" is the server at which the request ended. "searched" is true if another server has denied it before this one.
	server, home                int
	lacksSeats, searched, final bool
	// "burst" is the denials that follow this one closely and have not been joined to it, newest first. "retries" counts
	// those that have been joined.
	burst   []*denial[T]
	retries int
}

// NewDemand returns a Demand that calls decide once for each denial, in no particular order.
func NewDemand[T any](decide func(T, Verdict)) *Demand[T] {
	return &Demand[T]{decide: decide, holding: map[requester]int{}, grants: map[requester][]*grant{}, denials: map[requester]*denial[T]{},
		fallbacks: map[requester]*grant{}}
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

// program returns a key that the attempts of one program have in common for all features of a vendor.
func (a *Attempt) program() requester {
	keys := a.requesters()
	k := keys[1]
	if a.InstanceID == "" && !a.Session.IsZero() {
		k = keys[0]
	}
	k.feature = a.Vendor
	return k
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
	g := &grant{date: a.Date, count: a.Count, version: a.Version, feature: a.Feature, server: a.Server, attempt: a.ID}
	for _, k := range keys {
		if k == (requester{}) {
			continue
		}
		if later := d.denials[k]; later != nil && later.count <= a.Count { // the later denial began a new request
			// The logs of two servers can have one request in the wrong order, because their clocks differ.
			if later.server != a.Server && later.date-a.Date <= millis(Moment) && later.lacksSeats && !later.repeated && !later.searched {
				later.home = a.Server
				later.served = a.Date
			}
			d.separate(later, k)
		}
		list := d.grants[k]
		d.grants[k] = append(list[max(0, len(list)-grantsPerRequester+1):], g)
	}
	// A program that exits at once has not made do with this feature, and parallel jobs ask for many features by chance.
	program := a.program()
	if a.Held > millis(Moment) && (program.user == "" || d.holding[a.account()] < ParallelLeases) {
		d.fallbacks[program] = g
	}
	d.granted = append(d.granted, grantOf{a.Date, keys, program})
}

// Denied records a denied attempt. A final denial is one that a retry cannot fix, so it is never served.
func (d *Demand[T]) Denied(id T, a *Attempt, final bool) {
	d.forget(a.Date)
	x := &denial[T]{id: id, date: a.Date, count: a.Count, version: a.Version, keys: a.requesters(), attempt: a.ID,
		server: a.Server, home: a.Server, lacksSeats: LacksSeats(a.Reason), final: final}
	for _, k := range x.keys {
		if k == (requester{}) {
			continue
		}
		retryWithin, servedWithin := d.windows(a, k)
		repeatedAt := func(date lease.Date, count int) bool {
			return !x.repeated && count == a.Count && date-a.Date <= retryWithin
		}
		switch later := d.denials[k]; {
		case later == nil:
		case later.version != a.Version || !repeatedAt(later.date, later.count):
			d.separate(later, k)
		case retryWithin == millis(Moment) && later.date-a.Date >= millis(time.Second) && later.server == x.server:
			d.extendBurst(x, later)
		default:
			d.join(x, later)
		}
		if x.decided {
			return
		}
		d.denials[k] = x
		if final {
			continue
		}
		for i, g := range d.grants[k] {
			if g.date-a.Date > servedWithin || a.Count > g.count || lease.CompareVersions(a.Version, g.version) > 0 {
				continue
			}
			if x.served == 0 || g.date < x.served {
				x.served = g.date
			}
			if earliest := i == len(d.grants[k])-1; earliest && !g.repeats && repeatedAt(g.date, g.count) {
				x.home = g.server
				x.next = g.attempt
				x.repeated = true
				g.repeats = true
			}
		}
	}
	if g := d.fallbacks[a.program()]; g != nil && g.feature != a.Feature && g.date-a.Date <= millis(fallbackWithin) && x.lacksSeats && !x.repeated {
		x.home = otherFeature
		x.served = g.date
	}
	d.denied = append(d.denied, x)
}

// join records that a later denial repeats x.
func (d *Demand[T]) join(x, later *denial[T]) {
	if later.lacksSeats || later.home != later.server { // a server that lacks the feature does not take over the request
		x.home = later.home
	}
	if x.home != x.server && later.served == 0 { // the true denial must be one at the request's home
		later.searched = true
		d.settle(x, true)
		return
	}
	if !x.final && later.served-x.date <= millis(ServedWithin) {
		x.served = later.served
	}
	x.next = later.attempt
	x.repeated = true
	x.burst = later.burst
	x.retries = later.retries + 1
	d.settle(later, true)
}

// extendBurst records that a later denial follows x closely, and joins the attempts once they are too many for chance.
func (d *Demand[T]) extendBurst(x, later *denial[T]) {
	x.burst = append(later.burst, later)
	if len(x.burst)+1 < minBurst {
		return
	}
	attempts := append(x.burst, x)
	for i, earlier := range attempts[1:] {
		if !attempts[i].decided && !earlier.decided {
			d.join(earlier, attempts[i])
		}
	}
	x.burst = nil
}

// windows returns how soon after a denial an attempt of requester k counts as its retry, and a grant as serving it.
func (d *Demand[T]) windows(a *Attempt, k requester) (retry, served lease.Date) {
	switch {
	case k.user == "":
		return millis(ServedWithin), millis(ServedWithin)
	case d.holding[a.account()] < ParallelLeases || d.grantedAtOnce(a, k):
		return millis(RestartWithin), millis(ServedWithin)
	case d.SplitBursts:
		return -1, -1
	case d.denials[k] != nil && d.denials[k].retries+1 >= minBurst:
		return millis(RestartWithin), millis(ServedWithin)
	}
	return millis(Moment), millis(Moment)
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
	d.decide(x.id, Verdict{Retry: retry, Served: x.served, Next: x.next, Elsewhere: x.home != x.server})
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
		if g := d.fallbacks[d.granted[0].program]; g != nil && g.date >= d.granted[0].date {
			delete(d.fallbacks, d.granted[0].program)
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
