package invariants

import (
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

var progressCases = []string{"holder asks for more", "holder waits", "booking waits", "step waits inside its booking"}

// A worker is a simulated client that sends its requests one after another. Once all are granted, it releases its seats.
type worker struct {
	client
	requests []lease.Command
	holds    bool
	release  []lease.Command
}

// queueProgress checks that the queue does not deadlock. No simulated client holds the feature "solver" while it waits for "cad",
// so there is no circular wait. The clients wait without giving up, and every one must get its seats.
func queueProgress(r *run) {
	c, f := r.newCluster(), pick(r, allForms...)
	cads, solvers := r.Between(1, 3), r.Between(1, 3)
	c.must(install(tenant, "acme", "a", append(f.sell(seats("cad", cads)), seats("solver", solvers))...))
	if r.OneIn(2) {
		c.must(policy(tenant, lease.Rule{Kind: lease.RuleMax, Feature: pick(r, "cad", "solver"), Per: lease.SubjectUser, Seats: 2}))
		cads, solvers = min(cads, 2), min(solvers, 2)
	}
	n := 0
	newWorker := func() *worker {
		n += 2
		w := &worker{client: client{n, tenant, r.person()}}
		first, second := cad(r.Between(1, cads)), lease.Item{Feature: "solver", Count: r.Between(1, solvers)}
		wait := func(items ...lease.Item) lease.Checkout {
			request := w.checkout(items...)
			request.Wait = time.Hour
			return request
		}
		w.release = []lease.Command{w.checkIn()}
		w.requests = pick(r, []lease.Command{wait(first)}, []lease.Command{wait(second)}, []lease.Command{wait(first, second)},
			[]lease.Command{wait(second, first)}, []lease.Command{wait(first), wait(second)}, []lease.Command{wait(first), wait(second)})
		if f != suite && r.OneIn(4) {
			step := wait(first, second)
			step.Booking = w.job()
			w.requests = []lease.Command{lease.HoldBooking{MakeBooking: w.book(first, second), Wait: time.Minute}, step}
			w.release = append(w.release, w.cancel())
		}
		return w
	}

	var workers []*worker
	// act lets a worker take its next step, and reports whether it made progress.
	act := func(w *worker) bool {
		if len(w.requests) == 0 {
			for _, cmd := range w.release {
				c.must(cmd)
			}
			workers = slices.DeleteFunc(workers, func(x *worker) bool { return x == w })
			return true
		}
		s := c.do(w.requests[0])
		require(s.ok() || s.Place != nil, "client %d wants to wait but got no place in the queue: %v", w.number, s.Refusal)
		_, books := w.requests[0].(lease.HoldBooking)
		r.Note("holder asks for more", w.holds)
		r.Note("holder waits", w.holds && !s.ok())
		r.Note("booking waits", books && !s.ok())
		if s.ok() {
			w.requests, w.holds = w.requests[1:], true
		}
		return s.ok()
	}
	for range r.Steps(40) {
		if len(workers) < 2 || len(workers) < 8 && r.OneIn(3) {
			workers = append(workers, newWorker())
		}
		act(pick(r, workers...))
	}
	for idle := 0; len(workers) > 0; idle++ {
		require(idle < 3, "%s: deadlock: %d workers wait, and none of them is served", f, len(workers))
		for _, w := range slices.Clone(workers) {
			if act(w) {
				idle = 0
			}
		}
	}
	waitInsideBooking(r)
}

// waitInsideBooking checks that a job step does not block other clients while it waits for seats that are set aside for its own
// job.
func waitInsideBooking(r *run) {
	c, f, booked, spare := r.newCluster(), pick(r, bookableForms...), r.Between(2, 4), 1
	c.must(install(tenant, "acme", "a", f.sell(seats("cad", booked+spare))...))
	who := r.person()
	first, second, outsider := client{1, tenant, who}, client{2, tenant, who}, client{3, tenant, r.person()}
	c.must(first.book(lease.Item{Feature: pick(r, "cad", f.counted()), Count: booked}))
	request := first.checkout(cad(booked))
	request.Booking = first.job()
	c.must(request)
	request.Session, request.Wait = second.session(), time.Hour
	require(c.do(request).Place != nil, "the second step of a job got no place in the queue")
	s := c.do(outsider.checkout(cad(spare)))
	require(s.ok(), "%s: a step that waits inside its booking blocks a free seat: %v", f, s.Refusal)
	c.must(first.checkIn())
	require(len(c.of(second)) == 1, "the second step of a job was not served when the first one finished")
	r.Note("step waits inside its booking", true)
}
