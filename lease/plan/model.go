package plan

import (
	"container/heap"
	"context"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Model finds out how many seats the requests in some records needed. It lets every request begin at its first attempt, as
// it would have in an unlimited pool.
type Model struct {
	readings [highest + 1]*demand
	// The stock is nil unless there is a trial policy. The requests then pass through a ledger with its access rules.
	stock    stock
	policy   lease.Policy
	reserved []lease.Reserved
}

// NewModel reconstructs the requests of an input.
func NewModel(in *Input) (m *Model, err error) {
	m = &Model{policy: in.simulated(), reserved: in.Reserved}
	if in.Trial != nil {
		m.stock, _ = stockOf(in.Feature, in.Pools) // license tokens and suites have none
		for i := range m.stock {                   // the records say which leases shared their seats
			m.stock[i].Share = lease.ShareRule{MaxSessions: 1}
		}
	}
	h, err := newHistory(in, m.stock)
	if err != nil {
		return nil, err
	}
	for how := range highest + 1 {
		m.readings[how] = m.readings[likely]
		if how == likely || h.leases != len(h.attempts) {
			if d := h.joinRetries(how); how == likely || len(d.requests) != len(m.readings[likely].requests) {
				m.readings[how] = d.prepare()
			}
		}
	}
	return m, nil
}

// liftLimit corrects the requests that got no seat for what their users would have done in an unlimited pool.
func (d *demand) liftLimit(how reading) {
	type refusal struct {
		request *request
		joins   int // how many later requests would have shared its seats
	}
	refusals := map[requester]refusal{}
	for i := range d.requests {
		r := &d.requests[i]
		earlier := refusals[r.who.requester]
		var since millis
		if earlier.request != nil {
			since = r.first().at - earlier.request.first().at
		}
		overlaps := earlier.request != nil && since < earlier.request.work.length
		onePerson := !r.job && (r.final.sequential || how != highest && d.habits.of[r.who.person].overlaps == 0)
		switch {
		case overlaps && onePerson && since > restartWithin: // the person has come back to do the same work
			earlier.request.work.length = since
		case overlaps && !r.last().served() && (earlier.joins+1)*(r.who.leases-r.who.joins) <= r.who.joins && r.who.joins > 0:
			// The client's sessions share seats, and this one would have shared them as often as the recorded ones did.
			refusals[r.who.requester] = refusal{earlier.request, earlier.joins + 1}
			r.tries = nil
			continue
		}
		if r.final.oversized { // a mistyped count must not take the seats of others
			r.work = work{}
		}
		if !r.last().served() {
			refusals[r.who.requester] = refusal{request: r}
		}
	}
	for i := range d.requests {
		d.requests[i].job = true // a replay must not skip any of them
	}
}

// Selection chooses the requests of a Model.
type Selection struct {
	// From and To are the period in which the last attempt of a counted request ends. The other requests only take up seats.
	From, To lease.Date
	// Keep, if set, says whether the requests for a pool belong to the selection. For a request that got no seat, the version
	// and the variant are the requested ones.
	Keep func(version, variant string, served bool) bool
}

func (sel *Selection) has(r *request) bool {
	return sel.Keep == nil || sel.Keep(r.final.who.version, r.final.who.variant, r.last().served())
}

// manyDraws is the number of requests without a lease from which one round of random lengths is too noisy.
const manyDraws = 5

// Need returns the needs of the selected requests.
func (m *Model) Need(ctx context.Context, sel Selection) (Need, error) {
	x := &measurement{selection: sel}
	x.reserve(m.policy, m.reserved)

	var curves [highest + 1]Curve
	var requests []request
	for how, all := range m.readings {
		if reading(how) != likely && all == m.readings[likely] {
			curves[how] = curves[likely]
			continue
		}
		curves[how] = Curve{}
		for round := 0; round < Weight; {
			d := *all
			requests = append(requests[:0], all.requests...)
			d.requests = requests
			weight := 1
			if d.drawWork(round) < manyDraws {
				weight = Weight
			}
			d.liftLimit(reading(how))
			x.begin(&d, curves[how], weight)
			d.requests = slices.DeleteFunc(d.requests, func(r request) bool { return r.tries == nil || !sel.has(&r) && !x.fillsReservation(&r) })
			if m.stock == nil {
				x.runAsRecorded()
			} else if _, err := d.replay(ctx, m.stock, lease.MaxCount, m.policy, x.observe); err != nil {
				return Need{}, err
			}
			round += weight
		}
	}
	return Need{Likely: curves[likely], Low: curves[lowest], High: curves[highest], Shared: curves[likely]}, ctx.Err()
}

// measurement puts requests on a ladder, and counts their needs.
type measurement struct {
	*demand
	selection Selection
	ladder    ladder
	curve     Curve
	weight    int64
	// The selected pools need their reserved seats, which are not on the ladder, and all seats beyond those that are in use or idle.
	reserved, inUse int
	idle            *lease.IdleSeats // nil if nothing is reserved
	replayed        int              // the seats in use in the ledger of a replay
}

func (x *measurement) reserve(policy lease.Policy, reserved []lease.Reserved) {
	selected := func(e lease.Edition) bool {
		return x.selection.Keep == nil || x.selection.Keep(e.Version, e.Variant, true)
	}
	for _, r := range reserved {
		x.reserved += r.SeatsIn(selected)
	}
	if x.reserved > 0 {
		x.idle = lease.NewIdleSeats(policy, reserved, selected)
	}
}

// begin starts a round in which no seat is in use.
func (x *measurement) begin(d *demand, curve Curve, weight int) {
	*x = measurement{demand: d, curve: curve, weight: int64(weight), selection: x.selection, reserved: x.reserved, idle: x.idle}
	x.ladder.held = make([][]seatRange, len(d.requests))
	if x.idle != nil {
		x.idle.Reset()
	}
}

// edition returns the pool of a request's seats. It is zero if the request got none.
func (r *request) edition() lease.Edition {
	if !r.last().served() {
		return lease.Edition{}
	}
	return lease.Edition{Version: r.final.who.version, Variant: r.final.who.variant}
}

// fillsReservation reports whether a request for another pool takes the place of reserved seats in the selected ones.
func (x *measurement) fillsReservation(r *request) bool {
	return x.idle != nil && r.last().served() && x.idle.Fills(&r.who.Principal, r.edition())
}

// change takes or releases the seats of a request, and returns the highest one that it takes from the ladder.
func (x *measurement) change(request, seats int) (highest int) {
	if r := &x.requests[request]; x.idle != nil {
		if x.selection.has(r) {
			x.inUse += seats
		}
		x.idle.Hold(&r.who.Principal, r.edition(), seats)
		seats = max(0, x.inUse+x.idle.Count()-x.reserved) - x.ladder.inUse
	}
	if seats > 0 {
		return x.ladder.take(request, seats)
	}
	x.ladder.release(request, -seats)
	return 0
}

// runAsRecorded serves the requests that the policy of their time allowed.
func (x *measurement) runAsRecorded() {
	var agenda agenda
	schedule := func(s step) {
		agenda = append(agenda, s)
		heap.Fix(&agenda, len(agenda)-1) // Push would allocate
	}
	runUntil := func(date millis) {
		for len(agenda) > 0 && agenda[0].at <= date {
			s := agenda[0]
			heap.Pop(&agenda)
			r := &x.requests[s.request]
			if s.action == finish {
				x.change(s.request, -r.who.count)
				continue
			}
			x.count(s.request, x.change(s.request, r.who.count))
			schedule(step{s.at + r.work.length + r.work.linger, finish, s.request})
		}
	}
	for i := range x.requests {
		r := &x.requests[i]
		runUntil(r.first().at - 1)
		if n := slices.IndexFunc(r.tries, func(t try) bool { return t.result != deniedByPolicy }); n >= 0 {
			schedule(step{r.tries[n].at, r.tries[n].action(), i})
		}
	}
	runUntil(x.to)
}

// observe follows the seats that a replay uses.
func (x *measurement) observe(p *replay, e *lease.Event) {
	request := requestOf(e.Session)
	seat := x.change(request, p.charges.Seats-x.replayed)
	x.replayed = p.charges.Seats
	if e.Kind == lease.Granted {
		x.count(request, seat)
	}
}

// count adds a request to the curve, given the highest seat that it got on the ladder, or 0 if it got reserved seats.
func (x *measurement) count(request, seat int) {
	r := &x.requests[request]
	if end := r.last().end(); end < x.selection.From || end >= x.selection.To || r.final.earlier > 0 || x.idle != nil && !x.selection.has(r) {
		return
	}
	// If refused requests stay, a smaller pool has as many competitors as an unlimited one.
	if seat > 0 && x.persists(request) {
		seat = x.ladder.inUse
	}
	one := Requests{Interactive: x.weight}
	if r.batch {
		one = Requests{Batch: x.weight}
	}
	x.curve.Add(x.reserved+seat, one)
}

// persists reports whether a request stays when it is refused. If the records do not show that, it behaves like a random
// refused request.
func (x *measurement) persists(request int) bool {
	r := &x.requests[request]
	if first := r.first(); first.refused() || first.wait > 0 {
		return r.stayed()
	}
	// If there is none, a third of them stay. That is the middle of the extremes, which differ by more than a tenth of the seats.
	stays, _ := draw(seededRand(request, 0, forStay), x.habits.all.stayed, []bool{false, false, true})
	return stays
}
