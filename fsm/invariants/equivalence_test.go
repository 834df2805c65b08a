package invariants

import (
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

var formCases = []string{"overdraft", "served from the queue", "shared seat", "lingering seat reused", "borrow refused", "booking made"}

// equivalentForms sends the same commands to two clusters. One cluster's license sells a plain feature. The other's sells that
// feature as a package, as a suite or for one license token per seat. All outcomes must be equal.
func equivalentForms(r *run) {
	other := pick(r, bundle, suite, tokens)
	line := seats("cad", r.Between(2, 6))
	line.Overdraft = pick(r, 0, 0, 2)
	line.Share = pick(r, lease.ShareRule{}, sharedBy(2))
	line.LingerMin = pick(r, 0, 0, 20*time.Second)
	line.MinCheckout = pick(r, 0, 0, 0, 30*time.Second)
	limits, lowWater, linger := r.limits(""), r.IntN(3), pick(r, 0, 0, 15*time.Second)
	if other == suite && line.Share.By != 0 {
		// Turn lingering off, because suites and plain features differ here by design: when a new lease shares the seat of a
		// lingering lease, only a plain feature ends the lingering lease. The property test for lingering covers this case.
		line.LingerMin, line.MinCheckout, linger = 0, 0, 0
	}
	var clusters []*cluster
	for _, f := range []form{plain, other} {
		rules := append(slices.Clone(limits), lease.Rule{Kind: lease.RuleMaxOverdraft, Seats: 2}, lease.Rule{Kind: lease.RuleBorrowLow, Seats: lowWater})
		for i := range rules {
			rules[i].Feature = f.counted()
		}
		if linger > 0 {
			rules = append(rules, lease.Rule{Kind: lease.RuleLinger, Feature: "cad", Time: linger})
		}
		c := r.newCluster()
		c.must(install(tenant, "acme", "a", f.sell(line)...))
		c.must(policy(tenant, rules...))
		clusters = append(clusters, c)
	}
	both := func(command func(*cluster) lease.Command) result {
		a, b := clusters[0].do(command(clusters[0])), clusters[1].do(command(clusters[1]))
		require(outcome(a) == outcome(b), "the plain feature gives %q, but as %s it gives %q", outcome(a), other, outcome(b))
		r.Note("overdraft", len(a.Leases) > 0 && a.Leases[0].Overdraft)
		return a
	}
	same := func(cmd lease.Command) result { return both(func(*cluster) lease.Command { return cmd }) }

	var clients, jobs []client
	for n := range r.Steps(80) {
		fresh, item := client{n, tenant, r.person()}, cad(pick(r, 1, 1, 1, 2))
		old, held := pick(r, clients...), clusters[0].held
		switch x := r.IntN(20); {
		case x < 7 || len(held) == 0:
			request := fresh.checkout(item)
			request.Wait = pick(r, 0, r.Seconds(5, 90))
			if len(jobs) > 0 && r.OneIn(3) {
				job := pick(r, jobs...)
				request.Principal, request.Booking = job.who, job.job()
			}
			same(request)
			clients = append(clients, fresh)
		case x < 9:
			r.Note("borrow refused", same(fresh.borrow(item, r.Seconds(10, 100))).reason() == lease.BorrowNoneLeft)
		case x < 10 && other != suite:
			request := fresh.book(item)
			request.For = r.Seconds(20, 100)
			if same(request).ok() {
				jobs = append(jobs, fresh)
				r.Note("booking made", true)
			}
		case x < 14:
			s := same(client{number: pick(r, held...).client}.checkIn())
			r.Note("served from the queue", slices.ContainsFunc(s.events, func(e lease.Event) bool { return e.Kind == lease.Granted }))
		case x < 15:
			same(old.renew())
		case x < 17:
			i, kill := r.IntN(len(held)), r.OneIn(2)
			both(func(c *cluster) lease.Command {
				if kill {
					return lease.Kill{Refs: []lease.Ref{c.held[i].Ref}}
				}
				return lease.ReturnEarly{Ref: c.held[i].Ref}
			})
		default:
			d := r.Seconds(1, 20)
			clusters[0].advance(d)
			clusters[1].advance(d)
		}
		a, b := clusters[0].holders(), clusters[1].holders()
		require(slices.Equal(a, b), "the plain feature is held by %v, but as %s by %v", a, other, b)
	}
}

// outcome describes a response without its IDs, which differ between the two clusters that the test compares.
func outcome(s result) string {
	text := string(s.reason())
	for _, l := range s.Leases {
		text += fmt.Sprint(", ", l.Count, " ", l.Feature, " ", l.State, " for ", l.Remaining, " overdraft=", l.Overdraft)
	}
	return text
}

// holders lists the clients and their seats in the order of the grants.
func (a *account) holders() (list []string) {
	for _, h := range a.held {
		list = append(list, fmt.Sprint(h.client, ":", h.count))
	}
	return list
}

var bookingCases = []string{"granted", "no_seats", "max_reached", "reserved_for_others", "job starts late", "served from the queue"}

// bookThenCheckout runs the same jobs on two clusters. On the first, each job checks its seats out directly. On the second, most
// jobs book their seats in advance and check them out later. Each job must get seats on both clusters or on neither.
func bookThenCheckout(r *run) {
	f, direct, booked := pick(r, bookableForms...), r.newCluster(), r.newCluster()
	line, newer := seats("cad", r.Between(2, 6)), seats("cad", r.Between(1, 3))
	line.Overdraft, newer.Version = pick(r, 0, 0, 1), "2"
	setup := []lease.Command{
		install(tenant, "acme", "a", append(f.sell(line), seats("mesh", 3))...),
		policy(tenant, slices.Concat(r.limits(pick(r, "cad", f.counted())), r.limits("mesh"),
			[]lease.Rule{{Kind: lease.RuleMaxOverdraft, Feature: f.counted(), Seats: 1}})...),
	}
	if r.OneIn(2) {
		setup = append(setup, install(tenant, pick(r, "acme", "beta"), "b", newer))
	}
	for _, cmd := range setup {
		direct.must(cmd)
		booked.must(cmd)
	}

	type job struct {
		client
		items                   []lease.Item
		books, waiting, started bool
	}
	var jobs []*job
	// ask requests a job's seats from both clusters, and checks that they respond alike. For a queued job, a repeated call polls
	// for the grant.
	ask := func(j *job, wait time.Duration) result {
		checkout := j.checkout(j.items...)
		checkout.Wait = wait
		var request lease.Command = checkout
		if j.books && (wait > 0 || r.OneIn(2)) {
			request = lease.HoldBooking{MakeBooking: j.book(j.items...), Wait: wait}
		} else if j.books {
			request = j.book(j.items...)
		}
		a, b := direct.do(checkout), booked.do(request)
		// The two clusters may give different reasons for refusing a request for several features, because each may report a
		// different feature.
		bothRefused := len(j.items) > 1 && !a.ok() && !b.ok() && a.Place == nil && b.Place == nil
		require(a.reason() == b.reason() || bothRefused, "%s: a checkout gives %s, but %T gives %s", f, a.reason(), request, b.reason())
		j.waiting, j.started = a.reason() == lease.InQueue, a.ok() && !j.books
		return a
	}
	for n := range r.Steps(60) {
		switch j := pick(r, jobs...); {
		case j == nil || r.OneIn(2):
			j = &job{client: client{n, tenant, r.person()}, items: []lease.Item{cad(pick(r, 1, 1, 2))}, books: !r.OneIn(4)}
			j.items[0].Version = pick(r, "", "", "", "2")
			if r.OneIn(4) {
				j.items = append(j.items, lease.Item{Feature: "mesh", Count: 1})
			}
			s := ask(j, pick(r, 0, 0, time.Minute))
			r.Note(string(s.reason()), true)
			r.Note("granted", s.ok())
			if s.ok() || j.waiting {
				jobs = append(jobs, j)
			}
		case j.waiting:
			s := ask(j, time.Minute)
			require(s.ok() || j.waiting, "client %d lost its place in the queue: %v", j.number, s.Refusal)
			r.Note("served from the queue", s.ok())
		case !j.started && r.OneIn(2):
			request := j.checkout(j.items...)
			request.Booking, j.started = j.job(), true
			booked.must(request)
			r.Note("job starts late", true)
		default:
			direct.must(j.checkIn())
			if j.started {
				booked.must(j.checkIn())
			}
			if j.books {
				booked.must(j.cancel())
			}
			jobs = slices.DeleteFunc(jobs, func(x *job) bool { return x == j })
		}
	}
}
