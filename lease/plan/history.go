package plan

import (
	"cmp"
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// batchRequestsPerDay separates batch accounts from interactive users, by their average on days with any request.
const batchRequestsPerDay = 50

// history holds the checkout attempts of the period that a plan replays.
type history struct {
	attempts []attempt // ordered by their start
	people   []person
	from, to millis
	gaps     []Gap
	leases   int
	// The "tries" field counts the attempts that are replayed. The others matter only for recognizing retries.
	tries int
	// waitsKnownFrom is the start of the first attempt that has a requested wait. Older releases did not record that
	// wait, so earlier attempts may have been willing to queue although their wait is 0.
	waitsKnownFrom millis
}

// person is a user account. Requests without a user name count as one account for each host.
type person struct{ batch bool }

// attempt is one checkout, with its queue wait and its lease or denial.
type attempt struct {
	try
	who               *client
	session, instance uint64
	held, linger      millis // how long the lease lasted, and how much of that time was after the check-in
	returned, final   bool
	abandoned         bool // the client left the queue, which is not recorded as a denial
	carriedOver       bool // the lease began before the period
}

func newHistory(in *Input, s stock) (*history, error) {
	linger, err := s.lingering(in.Policy)
	if err != nil {
		return nil, err
	}
	h := &history{from: in.From, to: in.To, gaps: in.Gaps, waitsKnownFrom: math.MaxInt64}
	list := in.records.list
	if dropped := in.records.dropped; dropped != 0 {
		h.from = max(h.from, min(dropped, h.to-1))
	}
	// This order puts each queue wait directly before the lease or denial that ended it.
	decided := func(r *record) millis {
		if r.kind == leaseRecord {
			return r.start
		}
		return r.date
	}
	slices.SortFunc(list, func(a, b record) int {
		return cmp.Or(cmp.Compare(decided(&a), decided(&b)), cmp.Compare(a.session, b.session), cmp.Compare(b.kind&waitRecord, a.kind&waitRecord))
	})
	h.attempts = make([]attempt, 0, len(list))
	for i := 0; i < len(list); i++ {
		r := &list[i]
		a := attempt{try: try{at: max(r.start, h.from), wait: r.wait, result: r.result}, who: r.who, session: r.session, instance: r.instance}
		if r.kind == waitRecord {
			a.queued = true
			a.waited = r.date - a.at
			a.abandoned = true
			next := i + 1
			sameRequest := next < len(list) && list[next].session == r.session && decided(&list[next]) == r.date
			if sameRequest && list[next].kind != waitRecord && (list[next].kind == leaseRecord) == a.served() {
				i = next
				r = &list[next]
				a.abandoned = false
			} else if a.served() { // the lease is outside the period
				continue
			}
			if !a.served() {
				a.result = deniedForSeats
			}
		}
		if r.date < h.from || a.at >= h.to {
			continue
		}
		a.final = r.final
		if r.kind == leaseRecord {
			end := r.date
			if r.release == 0 {
				end = max(h.to, a.end())
			}
			a.waited = max(0, a.waited)
			a.held = end - a.end()
			a.carriedOver = r.start < h.from
			a.returned = r.release == lease.ReleasedNormal || r.release == lease.ReleasedClientExit || r.release == lease.ReleasedLingerOver
			if r.release == lease.ReleasedLingerOver {
				a.linger = linger(a.who)
			}
			h.leases++
		}
		h.attempts = append(h.attempts, a)
	}
	slices.SortFunc(h.attempts, compareAttempts)
	h.index(s)
	return h, nil
}

// compareAttempts orders attempts by their start. It also compares everything else that a replay depends on, so that the
// plan does not depend on the order of the records.
func compareAttempts(a, b attempt) int {
	if a.at != b.at {
		return cmp.Compare(a.at, b.at)
	}
	return cmp.Or(cmp.Compare(a.action(), b.action()), cmp.Compare(a.waited, b.waited), cmp.Compare(a.held, b.held), cmp.Compare(a.wait, b.wait),
		cmp.Compare(a.who.User, b.who.User), cmp.Compare(a.who.Host, b.who.Host), cmp.Compare(a.who.count, b.who.count),
		cmp.Compare(a.session, b.session), cmp.Compare(a.instance, b.instance), cmp.Compare(a.result, b.result))
}

// index counts the tries, numbers the people, and finds the first attempt and the first requested wait.
func (h *history) index(s stock) {
	people := map[string]int{}
	for i := range h.attempts {
		a := &h.attempts[i]
		if a.result == deniedOtherwise {
			continue
		}
		h.tries++
		if h.tries == 1 {
			h.from = a.at
		}
		if a.wait > 0 {
			h.waitsKnownFrom = min(h.waitsKnownFrom, a.at)
		}
		if c := a.who; c.items == nil {
			name := cmp.Or(c.User, c.Host)
			if _, known := people[name]; !known {
				people[name] = len(people)
			}
			c.person = people[name]
			c.items = []lease.Item{s.item(c.version, c.count)}
		}
	}
	h.people = make([]person, len(people))
}

func (h *history) findBatchAccounts(requests []request) {
	activity := make([]struct {
		requests, days int
		lastDay        millis
	}, len(h.people))
	for i := range requests {
		a := &activity[requests[i].who.person]
		a.requests++
		if a.days == 0 || a.lastDay != requests[i].day() {
			a.days++
			a.lastDay = requests[i].day()
		}
	}
	for i, a := range activity {
		h.people[i].batch = a.requests > batchRequestsPerDay*a.days
	}
}
