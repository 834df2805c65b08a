package plan

import (
	"cmp"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// millis is a calendar date or a duration in milliseconds. The replay does not use cluster time, because cluster time
// stops during outages.
type millis = lease.Calendar

const (
	hour = millis(time.Hour / time.Millisecond)
	day  = 24 * hour
	// A checkout counts as a retry if the same session's previous checkout failed no more than retryWithin earlier.
	retryWithin = millis(usage.ServedWithin / time.Millisecond)
	// restartWithin is the time limit for counting a checkout from a new session of the same user as a retry. After a
	// longer gap, the user is assumed to have done other work instead of waiting.
	restartWithin = hour / 6
)

type try struct {
	at, waited millis
	queued     bool
	reason     lease.Reason // empty if the checkout was granted
}

func (t try) served() bool { return t.reason == "" }
func (t try) end() millis  { return t.at + t.waited }

// refused reports whether the checkout was denied or had to wait in the queue.
func (t try) refused() bool { return t.queued || !t.served() }

// work describes how long a request holds its seats and how it releases them.
type work struct {
	length millis
	// The "returned" flag is false if the lease ended without a check-in. Seats linger only after a check-in.
	returned bool
}

type request struct {
	who     *lease.Principal
	person  int
	session lease.SessionID
	items   []lease.Item // always one item; the slice is shared by all requests for the same item
	tries   []try        // the recorded checkout attempts
	work    work
}

func (r *request) first() try { return r.tries[0] }
func (r *request) last() try  { return r.tries[len(r.tries)-1] }

// lacksSeats reports whether more seats would have prevented a denial.
func lacksSeats(r lease.Reason) bool {
	return r == lease.NoSeats || r == lease.ReservedForOthers || r == lease.TooManyRequested
}

// byPolicy reports whether a denial was caused by a rule rather than by a lack of seats.
func byPolicy(r lease.Reason) bool {
	return r == lease.Excluded || r == lease.NotIncluded || r == lease.MaxReached || r == lease.SessionsExceeded
}

// demand holds the seat requests in a time range, ordered by the time of their first checkout attempt.
type demand struct {
	requests []request
	people   int
	from, to millis
	habits   habits
}

func newDemand(in *Input, s stock, linger func(*lease.UsageRecord) millis) *demand {
	list := singleTries(in, s, linger)
	list = joinTries(list, retryWithin, func(r *request) (lease.SessionID, bool) { return r.session, !r.session.IsZero() })
	// A person retries by restarting the program, which opens a new session. A session that retries automatically is
	// not merged with the user's other sessions, because one user may run many jobs at once.
	list = joinTries(list, restartWithin, func(r *request) ([2]string, bool) {
		return [2]string{r.who.User, r.who.Host}, r.who.User != "" && len(r.tries) == 1
	})
	people := map[string]int{}
	for i := range list {
		name := cmp.Or(list[i].who.User, list[i].who.Host)
		if _, known := people[name]; !known {
			people[name] = len(people)
		}
		list[i].person = people[name]
	}
	d := &demand{requests: list, people: len(people), to: in.To, habits: learnHabits(list, len(people))}
	for i := range list {
		if r := &list[i]; !r.last().served() {
			r.work = d.habits.work(r.person, seededRand(i, 0, forWork))
		}
	}
	if len(list) > 0 {
		d.from = list[0].first().at
	}
	return d
}

// singleTries creates one request for each checkout attempt in the records.
func singleTries(in *Input, s stock, linger func(*lease.UsageRecord) millis) []request {
	type waitEnd struct {
		session lease.SessionID
		date    millis
	}
	waits := map[waitEnd]*usage.Denial{}
	for i := range in.Denials {
		if d := &in.Denials[i]; d.Queued != 0 {
			waits[waitEnd{d.Session, d.Date}] = d
		}
	}
	wait := func(d *usage.Denial, reason lease.Reason) try {
		at := max(d.Queued, in.From)
		return try{at: at, waited: d.Date - at, queued: true, reason: reason}
	}
	principals := map[lease.Principal]*lease.Principal{}
	shared := func(p lease.Principal) *lease.Principal { // copies p so that the records can be garbage collected
		if principals[p] == nil {
			principals[p] = new(p)
		}
		return principals[p]
	}
	items := map[lease.Item][]lease.Item{}
	itemsOf := func(version string, count int) []lease.Item {
		item := s.item(version, count)
		if items[item] == nil {
			items[item] = []lease.Item{item}
		}
		return items[item]
	}
	list := make([]request, 0, len(in.Usage)+len(in.Denials))
	for i := range in.Usage {
		u := &in.Usage[i]
		t, version := try{at: max(u.StartDate, in.From)}, u.Version
		if w := waits[waitEnd{u.Session, u.StartDate}]; w != nil && w.Reason == "" {
			t, version = wait(w, ""), w.Version
		}
		end := u.EndDate
		if u.Reason == 0 { // the lease is still active
			end = max(end, in.To)
		}
		returned := u.Reason == lease.ReleasedNormal || u.Reason == lease.ReleasedClientExit || u.Reason == lease.ReleasedLingerOver
		list = append(list, request{who: shared(u.Principal), session: u.Session, items: itemsOf(version, u.Count), tries: []try{t},
			work: work{max(0, end-linger(u)-t.end()), returned}})
	}
	for i := range in.Denials {
		d := &in.Denials[i]
		t := try{at: d.Date, reason: d.Reason}
		switch {
		case d.Queued != 0 && d.Reason != "":
			t = wait(d, lease.NoSeats)
		case waits[waitEnd{d.Session, d.Date}] != nil: // this denial belongs to a queue wait that is counted separately
			continue
		case !lacksSeats(d.Reason) && !byPolicy(d.Reason): // no seat count or policy would prevent this denial
			continue
		}
		list = append(list, request{who: shared(d.Principal), session: d.Session, items: itemsOf(d.Version, d.Count), tries: []try{t}})
	}
	list = slices.DeleteFunc(list, func(r request) bool { return r.first().at >= in.To })
	slices.SortFunc(list, func(a, b request) int {
		x, y := a.first(), b.first()
		return cmp.Or(cmp.Compare(x.at, y.at), cmp.Compare(x.action(), y.action()), cmp.Compare(x.waited, y.waited))
	})
	return list
}

// joinTries merges each retry into the request that it repeats. A request counts as a retry if the same client failed
// to get seats shortly before.
func joinTries[K comparable](list []request, within millis, requesterOf func(*request) (K, bool)) []request {
	unserved := map[K]int{}
	joined := list[:0]
	for i := range list {
		requester, known := requesterOf(&list[i])
		r := list[i]
		at, open := unserved[requester]
		if known && open && r.retries(&joined[at], within) {
			joined[at].tries, joined[at].work = append(joined[at].tries, r.tries...), r.work
		} else {
			at, joined = len(joined), append(joined, r)
		}
		switch {
		case !known:
		case r.last().served():
			delete(unserved, requester)
		default:
			unserved[requester] = at
		}
	}
	return joined
}

func (r *request) retries(earlier *request, within millis) bool {
	pause := r.first().at - earlier.last().end()
	now, then := r.items[0], earlier.items[0]
	return now.Count == then.Count && 0 <= pause && pause <= within && lease.CompareVersions(then.Version, now.Version) <= 0
}

// recorded totals the refusals and waits that really happened, according to the records.
func (d *demand) recorded() (o Outcome) {
	people := map[int]bool{}
	for i := range d.requests {
		switch r := &d.requests[i]; {
		case byPolicy(r.first().reason):
			o.RefusedByPolicy++
		case r.first().refused():
			o.Refused++
			people[r.person] = true
			o.HoursWaited += hours(r.last().end() - r.first().at)
			if !r.last().served() {
				o.GaveUp++
			}
		}
	}
	o.PeopleRefused = len(people)
	return o
}

func hours(span millis) float64 { return float64(span) / float64(hour) }
