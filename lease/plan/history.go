package plan

import (
	"cmp"
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// history holds the checkout attempts of a period.
type history struct {
	attempts []attempt // ordered by their start
	people   int       // the number of user accounts; requests without a user name count as one account for each host
	from, to millis
	gaps     []Gap
	leases   int
	// The "tries" field counts the attempts that are replayed. The others matter only for recognizing retries.
	tries int
	// waitsKnownFrom is the start of the first attempt that has a requested wait. Older releases did not record that
	// wait, so earlier attempts may have been willing to queue although their wait is 0.
	waitsKnownFrom millis
}

// attempt is one checkout, with its queue wait and its lease or denial.
type attempt struct {
	try
	who               *client
	session, instance uint64
	held, linger      millis // how long the lease lasted in the period, and how much of that time was after the check-in
	earlier           millis // how long the lease had lasted before the period
	returned, final   bool
	running           bool // the lease had not ended at the end of the period
	oversized         bool
	abandoned         bool // the client left the queue, which is not recorded as a denial
	unpaired          bool // the wait was served, but a debug log has replaced the record of its lease
	sequential        bool // see history.findSequentialAttempts
}

// newHistory pairs the records of an input. The stock is nil if the requests will not be replayed in a ledger.
func newHistory(in *Input, s stock) (*history, error) {
	linger, err := s.lingering(in.Policy)
	if err != nil {
		return nil, err
	}
	h := &history{from: in.From, to: in.To, gaps: in.Gaps, waitsKnownFrom: math.MaxInt64}
	in.records.identify()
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
		return cmp.Or(cmp.Compare(decided(&a), decided(&b)), cmp.Compare(a.session, b.session), cmp.Compare(b.kind&waitRecord, a.kind&waitRecord),
			cmp.Compare(b.who.count, a.who.count), cmp.Compare(b.date, a.date))
	})
	h.attempts = make([]attempt, 0, len(list))
	firstOf := map[uint32]int{} // the attempt that took the seats of each charge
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
				a.who = r.who
				a.abandoned = false
			} else if a.served() && r.date >= h.to {
				continue
			}
			a.unpaired = a.abandoned && a.served()
			if !a.served() {
				a.result = deniedForSeats
			}
		}
		if r.date < h.from || a.at >= h.to {
			continue
		}
		a.final = r.final
		a.oversized = r.oversized
		if r.kind == leaseRecord {
			h.addLease(&a, r, linger)
			if first, found := firstOf[r.charge]; found && h.attempts[first].absorb(&a, s) {
				continue
			}
			if r.charge != 0 {
				firstOf[r.charge] = len(h.attempts)
			}
			h.leases++
		}
		h.attempts = append(h.attempts, a)
	}
	slices.SortFunc(h.attempts, compareAttempts)
	h.index(s)
	h.findSequentialAttempts()
	return h, nil
}

func (h *history) addLease(a *attempt, r *record, linger func(*client) millis) {
	a.waited = max(0, a.waited)
	a.running = r.release == 0
	end := r.date
	if a.running {
		end = max(h.to, a.end())
	}
	a.held = end - a.end()
	a.earlier = max(0, h.from-r.start)
	a.returned = r.release == lease.ReleasedNormal || r.release == lease.ReleasedClientExit || r.release == lease.ReleasedLingerOver
	if r.release == lease.ReleasedLingerOver {
		a.linger = linger(a.who)
	}
	a.who.leases++
}

func (a *attempt) release() millis { return a.end() + a.held }

// absorb extends an attempt's lease by a later one that shared its seats, and reports whether it did. The later lease is
// then no request of its own. If the ledger of a replay shares the seats by itself, both leases stay.
func (a *attempt) absorb(later *attempt, s stock) bool {
	sameClient := a.who.requester == later.who.requester
	if later.end() >= a.release() || sameClient && s.shares() {
		return false
	}
	if later.release() < a.release() {
		later.running = a.running
	}
	release := max(a.release(), later.release())
	if later.who.count > a.who.count { // the larger lease takes over the seats
		a.held = later.end() - a.end()
		a.running = false
		later.held = release - later.end()
		return false
	}
	a.held = release - a.end()
	a.running = later.running
	later.who.joins++
	return true
}

// compareAttempts orders attempts by their start. It also compares everything else that a replay depends on, so that the
// plan does not depend on the order of the records.
func compareAttempts(a, b attempt) int {
	if a.at != b.at {
		return cmp.Compare(a.at, b.at)
	}
	return cmp.Or(cmp.Compare(a.action(), b.action()), cmp.Compare(a.waited, b.waited), cmp.Compare(a.held, b.held), cmp.Compare(a.wait, b.wait),
		cmp.Compare(a.who.requester.user, b.who.requester.user), cmp.Compare(a.who.requester.host, b.who.requester.host), cmp.Compare(a.who.count, b.who.count),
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
			name := cmp.Or(c.requester.user, c.requester.host)
			if _, known := people[name]; !known {
				people[name] = len(people)
			}
			c.person = people[name]
			c.items = []lease.Item{s.item(c.version, c.count)}
		}
	}
	h.people = len(people)
}
