package plan

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// millis is a calendar date or a duration in milliseconds. The replay does not use cluster time, because cluster time
// stops during outages.
type millis = lease.Date

const (
	hour = millis(time.Hour / time.Millisecond)
	day  = 24 * hour
)

func hours(span millis) float64 { return float64(span) / float64(hour) }

// try is the part of an attempt that a replay needs.
type try struct {
	at, waited millis
	wait       uint32 // the requested wait in milliseconds
	queued     bool
	result     result
}

func (t try) served() bool { return t.result == granted }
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
	who   *client
	tries []try // the recorded checkout attempts
	work  work
	job   bool // the request has an instance ID, so it is independent of the user's other requests
}

func (r *request) first() try  { return r.tries[0] }
func (r *request) last() try   { return r.tries[len(r.tries)-1] }
func (r *request) day() millis { return r.first().at / day }

// reading is one way to interpret attempts that have the same user and host, different sessions and no instance ID.
type reading bool

const (
	joinByUser    reading = true  // they can be retries, as in the denials report
	joinBySession reading = false // they are separate jobs
)

// demand holds the requests of a history, ordered by the time of their first attempt.
type demand struct {
	*history
	requests    []request
	habits      habits
	trueDenials int
}

func (h *history) demand(how reading) *demand {
	next, trueDenials := h.retries(how)
	isRetry := make([]bool, len(next))
	count := len(next)
	for _, n := range next {
		if n != 0 {
			isRetry[n-1] = true
			count--
		}
	}
	d := &demand{history: h, requests: make([]request, 0, count), trueDenials: trueDenials}
	tries := make([]try, 0, h.tries)
	for i := range h.attempts {
		if isRetry[i] {
			continue
		}
		var first, last *attempt
		start := len(tries)
		for n := int32(i + 1); n != 0; n = next[n-1] {
			if a := &h.attempts[n-1]; a.result != deniedOtherwise {
				first = cmp.Or(first, a)
				last = a
				tries = append(tries, a.try)
			}
		}
		if first == nil {
			continue
		}
		d.requests = append(d.requests, request{who: first.who, tries: tries[start:], job: last.instance != 0,
			work: work{max(0, last.held-last.linger), last.returned}})
	}
	// A request that began with an irrelevant denial starts at its next attempt, which can change the order.
	slices.SortStableFunc(d.requests, func(a, b request) int { return cmp.Compare(a.first().at, b.first().at) })
	d.habits = learnHabits(d.requests, len(h.people))
	for i := range d.requests {
		if r := &d.requests[i]; !r.last().served() {
			r.work = d.habits.work(r.who.person, seededRand(i, 0, forWork))
		}
	}
	return d
}

// retries passes the attempts to usage.Demand. For each attempt, it returns the position of the attempt that repeats it,
// counted from 1, or 0 if there is none.
func (h *history) retries(how reading) (next []int32, trueDenials int) {
	// Within one millisecond, leases end before others begin, and denials come last. A lease that lasts less than a
	// millisecond is never held.
	const leaseEnds, leaseBegins, denied = 0, 1, 2
	type event struct {
		date          millis
		kind, attempt int32
	}
	events := make([]event, 0, len(h.attempts)+h.leases)
	for i := range h.attempts {
		switch a := &h.attempts[i]; {
		case a.served():
			events = append(events, event{a.end(), leaseBegins, int32(i)})
			if a.held > 0 {
				events = append(events, event{a.end() + a.held, leaseEnds, int32(i)})
			}
		case !a.abandoned:
			events = append(events, event{a.end(), denied, int32(i)})
		}
	}
	slices.SortFunc(events, func(a, b event) int {
		return cmp.Or(cmp.Compare(b.date, a.date), cmp.Compare(b.kind, a.kind), cmp.Compare(b.attempt, a.attempt))
	})
	next = make([]int32, len(h.attempts))
	d := usage.NewDemand(func(i int32, v usage.Verdict) {
		next[i] = int32(v.Next)
		if v.Unmet() && h.attempts[i].result == deniedForSeats {
			trueDenials++
		}
	})
	for _, e := range events {
		a := &h.attempts[e.attempt]
		x := usage.Attempt{ID: int(e.attempt) + 1, Date: a.end(), Version: a.who.version, Count: a.who.count}
		binary.LittleEndian.PutUint64(x.Session[:], a.session)
		if a.instance != 0 {
			x.InstanceID = strconv.FormatUint(a.instance, 32)
		}
		if how == joinByUser {
			x.User, x.Host = a.who.User, a.who.Host
		}
		switch e.kind {
		case leaseEnds:
			d.Holding(&x, 1)
		case leaseBegins:
			if a.held > 0 {
				d.Holding(&x, -1)
			}
			if !a.carriedOver {
				d.Granted(&x)
			}
		case denied:
			d.Denied(e.attempt, &x, a.final)
		}
	}
	d.Flush()
	return next, trueDenials
}

// recorded totals the refusals and waits that really happened, according to the records.
func (d *demand) recorded() Outcome {
	t := newTally(d.people)
	for i := range d.requests {
		r := &d.requests[i]
		t.asked(r)
		switch {
		case r.first().result == deniedByPolicy:
			t.RefusedByPolicy++
		case r.first().refused():
			t.refused(r)
			t.HoursWaited += hours(r.last().end() - r.first().at)
			if !r.last().served() {
				t.GaveUp++
			}
		}
	}
	return t.Outcome
}
