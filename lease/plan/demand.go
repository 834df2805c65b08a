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
type millis = lease.Date

const (
	hour = millis(time.Hour / time.Millisecond)
	day  = 24 * hour
)

const (
	// batchRequestsPerDay separates batch accounts from interactive users.
	batchRequestsPerDay = 50
	// Requests within batchMargin of a day also count toward that limit, because midnight may split a nightly run.
	batchMargin = millis(usage.ServedWithin / time.Millisecond)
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
	length, linger millis
	// The "returned" flag is false if the lease ended without a check-in. Seats linger only after a check-in.
	returned bool
}

type request struct {
	who   *client
	tries []try // the recorded checkout attempts
	work  work
	job   bool // the request has an instance ID, so it is independent of the user's other requests
	batch bool // the user made more than batchRequestsPerDay requests on that day
	final *attempt
}

func (r *request) first() try  { return r.tries[0] }
func (r *request) last() try   { return r.tries[len(r.tries)-1] }
func (r *request) day() millis { return r.first().at / day }

// stayed reports whether a request queued, or retried for more than a moment.
func (r *request) stayed() bool {
	return r.first().queued || r.first().wait > 0 || r.last().end()-r.first().at >= restartWithin/2
}

// demand holds the requests of a history, ordered by the time of their first attempt.
type demand struct {
	*history
	requests    []request
	habits      habits
	trueDenials int
}

func (h *history) demand(how reading) *demand { return h.joinRetries(how).prepare() }

// joinRetries returns a demand whose requests can be counted, but not yet replayed.
func (h *history) joinRetries(how reading) *demand {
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
		d.requests = append(d.requests, request{who: first.who, tries: tries[start:], job: last.instance != 0, final: last,
			work: work{max(0, last.held-last.linger), last.linger, last.returned}})
	}
	return d
}

// prepare sorts the requests and learns from them what a replay needs. It returns its receiver.
func (d *demand) prepare() *demand {
	// A request that began with an irrelevant denial starts at its next attempt, which can change the order.
	slices.SortStableFunc(d.requests, func(a, b request) int { return cmp.Compare(a.first().at, b.first().at) })
	d.findBatchRequests()
	d.habits = learnHabits(d.requests, d.people)
	d.drawWork(0)
	return d
}

// drawWork chooses the work of the requests that have no lease, and returns their number. Each round has other random values.
func (d *demand) drawWork(round int) (drawn int) {
	for i := range d.requests {
		r := &d.requests[i]
		if !r.last().served() || r.final.unpaired {
			r.work = d.habits.work(r.who.person, seededRand(i, round, forWork))
			drawn++
		}
		if r.final.unpaired { // the logged checkout stands for the time after the wait
			r.work.length = min(r.work.length, r.last().waited)
		}
	}
	return drawn
}

// findBatchRequests marks the requests of batch accounts. A request belongs to the day on which its last attempt ends, as
// in a Selection. The records of one day and its margins therefore suffice to classify all of that day's requests.
func (d *demand) findBatchRequests() {
	type personDay struct {
		person int
		day    millis
	}
	counts := map[personDay]int{}
	for i := range d.requests {
		r := &d.requests[i]
		for n := (r.last().end() - batchMargin) / day; n <= (r.last().end()+batchMargin)/day; n++ {
			counts[personDay{r.who.person, n}]++
		}
	}
	for i := range d.requests {
		r := &d.requests[i]
		r.batch = counts[personDay{r.who.person, r.last().end() / day}] > batchRequestsPerDay
	}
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
