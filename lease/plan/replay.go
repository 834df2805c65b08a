package plan

import (
	"container/heap"
	"context"
	"math/rand/v2"
	"runtime"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// action is one step in the replay of a request, such as a checkout or a check-in. Actions in the same millisecond run
// in the order of the constants below. Successful checkouts come before refused ones, because they must have happened
// in that order in reality.
type action uint8

const (
	finish action = iota
	endLinger
	heartbeat
	askAsServed
	leaveQueue
	ask
)

func (t try) action() action {
	if t.refused() {
		return ask
	}
	return askAsServed
}

type step struct {
	at      millis
	action  action
	request int
}

func (s step) before(o step) bool {
	if s.at != o.at {
		return s.at < o.at
	}
	return s.action < o.action || s.action == o.action && s.request < o.request
}

// agenda is a heap of steps.
type agenda []step

func (a agenda) Len() int           { return len(a) }
func (a agenda) Less(i, j int) bool { return a[i].before(a[j]) }
func (a agenda) Swap(i, j int)      { a[i], a[j] = a[j], a[i] }
func (a *agenda) Push(s any)        { *a = append(*a, s.(step)) }
func (a *agenda) Pop() any {
	*a = (*a)[:len(*a)-1]
	return nil // the caller has already read the step
}

// requestState is the progress of one request during a replay.
type requestState struct {
	lease                    lease.ID // 0 while the request holds no lease
	try                      int32
	queues, waiting, refused bool
}

// maxDrawnTries limits the simulated retries after the recorded ones, because some clients never give up.
const maxDrawnTries = 1000

// yieldEvery is how many commands a replay applies before it yields the CPU to real checkouts. These commands take
// less than a millisecond in total.
const yieldEvery = 256

// replay holds the state of one simulation of the recorded requests.
type replay struct {
	*demand
	ledger  *lease.Ledger
	events  []lease.Event // events of the last command
	index   uint64
	now     millis
	agenda  agenda
	states  []requestState // by request
	charges usage.Charges
	tally   tally
	gaps    []Gap // the gaps that have not ended yet
	outcome *Outcome
	// The replay may grant a lease that the real cluster denied. satisfiedUntil records when each user's extra lease
	// ends. The user would not have needed another seat before then, so the replay skips the user's requests until
	// that time.
	satisfiedUntil []millis
	// observe, if set, is called after each grant and each end of a lease.
	observe func(p *replay, e *lease.Event)
}

func (d *demand) replay(ctx context.Context, s stock, seats int, policy lease.Policy, observe func(*replay, *lease.Event)) (Outcome, error) {
	ledger, err := s.ledger(seats, policy)
	if err != nil {
		return Outcome{}, err
	}
	p := &replay{demand: d, ledger: ledger, now: d.from, states: make([]requestState, len(d.requests)),
		tally: newTally(d.people), gaps: d.gaps, satisfiedUntil: make([]millis, d.people), observe: observe}
	p.outcome = &p.tally.Outcome
	p.outcome.Seats = seats
	for i := range d.requests {
		first := d.requests[i].first()
		if err := p.runUntil(ctx, step{first.at, first.action(), i}); err != nil {
			return Outcome{}, err
		}
		if r := &d.requests[i]; r.job || p.now >= p.satisfiedUntil[r.who.person] {
			p.tally.asked(r)
			p.ask(i)
		}
	}
	err = p.runUntil(ctx, step{at: d.to})
	return *p.outcome, err
}

// runUntil performs all steps that are scheduled before the given step, and then advances the
// time to that step.
func (p *replay) runUntil(ctx context.Context, next step) error {
	for len(p.agenda) > 0 && p.agenda[0].before(next) && ctx.Err() == nil {
		s := p.agenda[0]
		heap.Pop(&p.agenda)
		p.advance(s.at)
		p.do(s.action, s.request)
	}
	p.advance(next.at)
	return ctx.Err()
}

func (p *replay) advance(to millis) {
	for len(p.gaps) > 0 && p.gaps[0].To <= p.now {
		p.gaps = p.gaps[1:]
	}
	p.outcome.SeatHoursUnused += float64(max(0, p.outcome.Seats-p.charges.Seats)) * hours(to-p.now-lacking(p.gaps, p.now, to))
	p.now = to
	p.ledger.Advance(lease.Time(to-p.from)*lease.Time(time.Millisecond), to)
}

func (p *replay) schedule(in millis, a action, request int) {
	p.agenda = append(p.agenda, step{p.now + in, a, request})
	heap.Fix(&p.agenda, len(p.agenda)-1) // Push would allocate
}

func (p *replay) do(a action, i int) {
	switch a {
	case ask, askAsServed:
		p.ask(i)
	case leaveQueue:
		if p.states[i].waiting {
			p.states[i].waiting = false
			p.apply(lease.Leave{Session: sessionOf(i)})
			p.failed(i)
		}
	case heartbeat:
		if p.states[i].lease != 0 {
			p.apply(lease.Renew{Session: sessionOf(i)})
			p.schedule(day, heartbeat, i)
		}
	case finish:
		p.finish(i)
	case endLinger:
		for _, cmd := range p.ledger.Due(len(p.requests)) {
			p.apply(cmd)
		}
	}
}

// apply applies a command to the ledger and processes its events, including grants to waiting requests.
func (p *replay) apply(cmd lease.Command) *lease.Refusal {
	p.index++
	if p.index%yieldEvery == 0 {
		runtime.Gosched()
	}
	refusal := p.ledger.Apply(p.index, cmd).Refusal
	p.events = p.ledger.SwapEvents(p.events)
	for k := range p.events {
		switch e := &p.events[k]; e.Kind {
		case lease.Granted:
			p.charges.Change(e.Charge, e.Count, true)
			p.granted(requestOf(e.Session), e.Lease.ID)
		case lease.Ended:
			p.charges.Change(e.Charge, e.Count, false)
			p.states[requestOf(e.Session)].lease = 0
		default:
			continue
		}
		if p.observe != nil {
			p.observe(p, &p.events[k])
		}
	}
	p.outcome.Peak = max(p.outcome.Peak, p.charges.Seats)
	if p.ledger.HasQueueBacklog() {
		p.apply(lease.Tick{})
	}
	return refusal
}

func (p *replay) ask(i int) {
	r := &p.requests[i]
	c := &p.states[i]
	var known try
	if int(c.try) < len(r.tries) {
		known = r.tries[c.try]
	}
	d := seededRand(i, int(c.try), forQueue)
	if known.refused() || known.wait > 0 || known.at >= p.waitsKnownFrom {
		c.queues = known.queued || known.wait > 0
	} else if c.try == 0 {
		c.queues = p.habits.queues(r.who.person, d)
	}
	cmd := lease.Checkout{Session: sessionOf(i), Principal: r.who.Principal, Items: r.who.items, Ephemeral: true, Tentative: true}
	if c.queues {
		cmd.Wait = lease.MaxWait
	}
	refusal := p.apply(cmd)
	switch {
	case refusal == nil:
		return
	case c.try > 0:
	case resultOf(refusal.Reason) == deniedByPolicy:
		p.outcome.RefusedByPolicy++
	default:
		c.refused = true
		p.tally.refused(r)
	}
	switch {
	case refusal.Final:
		p.gaveUp(i)
	case refusal.Reason == lease.InQueue:
		c.waiting = true
		p.schedule(min(p.patience(r, known, d), day), leaveQueue, i)
	default:
		p.failed(i)
	}
}

// patience returns how long an attempt stays in the queue if it gets no seat.
func (p *replay) patience(r *request, t try, d *rand.PCG) millis {
	switch requested := millis(t.wait); {
	case t.queued && !t.served():
		return t.waited
	case requested > 0 && requested >= t.waited:
		return requested
	}
	// The requested wait was not recorded, or the client extended it.
	return p.habits.patience(r.who.person, t.waited, d)
}

// failed schedules a retry after a failed checkout, or abandons the request. Recorded retries are replayed first.
// Further retries are sampled from the user's typical behavior.
func (p *replay) failed(i int) {
	r := &p.requests[i]
	c := &p.states[i]
	c.try++
	n := int(c.try)
	if n < len(r.tries) {
		next := r.tries[n]
		p.schedule(max(0, next.at-p.now), next.action(), i)
		return
	}
	if r.last().served() && n < len(r.tries)+maxDrawnTries && p.now < r.last().at+day {
		if pause := p.habits.pause(r.who.person, n-1, seededRand(i, n, forPause)); pause != giveUp {
			p.schedule(pause, ask, i)
			return
		}
	}
	p.gaveUp(i)
}

func (p *replay) gaveUp(i int) {
	if p.states[i].refused {
		p.outcome.GaveUp++
	}
	p.countWait(i)
}

func (p *replay) countWait(i int) {
	if p.states[i].refused {
		p.outcome.HoursWaited += hours(p.now - p.requests[i].first().at)
	}
}

func (p *replay) granted(i int, id lease.ID) {
	p.states[i].lease = id
	p.states[i].waiting = false
	p.countWait(i)
	r := &p.requests[i]
	length := r.work.length
	if !r.last().served() && !r.job && p.habits.oneAtATime(r.who.person) {
		p.satisfiedUntil[r.who.person] = p.now + length
	}
	p.schedule(length, finish, i)
	if length >= day {
		p.schedule(0, heartbeat, i)
	}
}

func (p *replay) finish(i int) {
	c := &p.states[i]
	if !p.requests[i].work.returned {
		p.apply(lease.Kill{Refs: []lease.Ref{{ID: c.lease}}})
	}
	p.apply(lease.CheckIn{Session: sessionOf(i), Close: true})
	if c.lease != 0 {
		lingering, _ := p.ledger.Leases(lease.Filter{ID: c.lease}, 0, 1)
		p.schedule(millis(lingering[0].Remaining.Milliseconds()), endLinger, i)
	}
}
