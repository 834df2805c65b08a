package reports

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// These tests generate customer sites whose demand is known. To find how many seats a pool really needs, they serve the site's
// tasks with each possible number of seats, in a simulation that shares no code with Seatkeeper.

var (
	siteCount = flag.Int("sites", 12, "how many sites TestRecommendedRangeOfSeatsContainsTheTrueNeedOfSimulatedUsers generates")
	firstSite = flag.Uint64("site-seed", 1, "the seed of the first generated site")
)

const (
	second lease.Date = 1000
	minute            = 60 * second
	hour              = 60 * minute
)

// task is one occasion when a user needs a seat.
type task struct {
	user, host, job string
	due, length     lease.Date
	// A refused task waits for "pause" before each retry, and gives up after "patience" has passed. If the field queues is set,
	// the task waits in the queue instead of retrying.
	pause, patience lease.Date
	queues          bool
	sessions        int // the number of additional sessions that share the task's seat
	batch           bool
}

// simEvent is an event of the simulation: a refusal, the start of a wait, a grant or a release.
type simEvent struct {
	at   lease.Date
	kind lease.EventKind
	task *task
}

// simulateTasks runs tasks on a pool with the given number of seats. It returns the events and the share of tasks that were
// refused at their first attempt. That share is computed for all tasks and for interactive tasks alone, and the higher value
// is returned.
func simulateTasks(tasks []task, seats int) (events []simEvent, refusedShare float64) {
	type timer struct {
		at   lease.Date
		ring func()
	}
	var timers []timer
	var queue []*task
	var now lease.Date
	after := func(d lease.Date, ring func()) {
		i := sort.Search(len(timers), func(i int) bool { return timers[i].at > now+d })
		timers = slices.Insert(timers, i, timer{now + d, ring})
	}
	var start func(*task)
	start = func(t *task) {
		seats--
		events = append(events, simEvent{now, lease.Granted, t})
		after(t.length, func() {
			seats++
			events = append(events, simEvent{now, lease.Ended, t})
			if len(queue) > 0 {
				next := queue[0]
				queue = queue[1:]
				start(next)
			}
		})
	}
	var ask func(*task) bool
	ask = func(t *task) bool {
		switch {
		case seats > 0:
			start(t)
			return true
		case t.queues:
			events = append(events, simEvent{now, lease.Queued, t})
			queue = append(queue, t)
		default:
			events = append(events, simEvent{now, lease.Denied, t})
			if t.pause > 0 && now+t.pause < t.due+t.patience {
				after(t.pause, func() { ask(t) })
			}
		}
		return false
	}
	runUntil := func(end lease.Date) {
		for len(timers) > 0 && timers[0].at <= end {
			next := timers[0]
			timers = timers[1:]
			now = next.at
			next.ring()
		}
		now = end
	}
	var asked, refused [2]float64 // index 0 counts all tasks, and index 1 only interactive ones
	for i := range tasks {
		t := &tasks[i]
		runUntil(t.due)
		served := ask(t)
		for kind := range 2 {
			if kind == 0 || !t.batch {
				asked[kind]++
				if !served {
					refused[kind]++
				}
			}
		}
	}
	runUntil(math.MaxInt64)
	return events, max(refused[0]/asked[0], refused[1]/max(asked[1], 1))
}

// trueNeed returns the fewest seats with which less than 1% of the tasks are refused at their first attempt.
func trueNeed(tasks []task) int {
	enough := func(seats int) bool {
		_, refused := simulateTasks(tasks, seats)
		return refused < 0.01
	}
	seats := 128
	for step := 64; step > 0; step /= 2 {
		if enough(seats - step) {
			seats -= step
		}
	}
	return seats
}

// demandKind describes how the simulated users of a pool behave, for example whether they retry after a refusal.
type demandKind struct {
	name string
	// adjust turns a default task, whose user gives up after one refusal, into a task with this kind of user behavior.
	adjust func(*task, *rand.Rand)
	// jobs is true if one user account submits all tasks. logged is true if the usage comes from the imported debug log of a
	// third-party license server.
	jobs, logged bool
	// unambiguous is true if the usage records show which checkout attempts are retries of the same task.
	unambiguous bool
}

var demandKinds = []demandKind{
	{name: "people", logged: true, unambiguous: true, adjust: func(*task, *rand.Rand) {}},
	{name: "people who retry", logged: true, adjust: func(t *task, rnd *rand.Rand) {
		t.pause = minute + lease.Date(rnd.Int64N(int64(4*minute)))
		t.patience = 20 * minute
	}},
	{name: "retrying programs", logged: true, adjust: func(t *task, rnd *rand.Rand) {
		if rnd.IntN(4) == 0 {
			t.pause, t.patience = second, 2*minute
		}
	}},
	{name: "shared sessions", logged: true, unambiguous: true, adjust: func(t *task, rnd *rand.Rand) { t.sessions = rnd.IntN(6) }},
	{name: "people who queue", unambiguous: true, adjust: func(t *task, _ *rand.Rand) { t.queues = true }},
	{name: "logged jobs", jobs: true, logged: true, adjust: func(t *task, _ *rand.Rand) { t.job = "" }},
	{name: "logged jobs that retry", jobs: true, logged: true, adjust: func(t *task, _ *rand.Rand) {
		t.job = ""
		t.pause, t.patience = 2*minute, 10*minute
	}},
	{name: "jobs with IDs that retry", jobs: true, unambiguous: true, adjust: func(t *task, _ *rand.Rand) { t.pause, t.patience = 5*minute, hour }},
	{name: "jobs that queue", jobs: true, unambiguous: true, adjust: func(t *task, _ *rand.Rand) { t.queues = true }},
}

// generate returns the tasks of a simulated customer site for the given number of days. The site is in a random time zone, and
// one of its weeks is busier than the others.
func (k demandKind) generate(rnd *rand.Rand, start lease.Date, days int) (tasks []task) {
	perDay := 55 + rnd.IntN(60)
	length := float64(30*minute) * (1 + 3*rnd.Float64())
	morning := lease.Date(rnd.IntN(24)) * hour
	busyWeek := rnd.IntN(days/7 + 1)
	for day := range days - 1 {
		count := perDay
		if day/7 == busyWeek {
			count += perDay / 2
		}
		for i := range count {
			if day%7 >= 5 && !k.jobs {
				break
			}
			t := task{user: fmt.Sprint("user", i), host: fmt.Sprint("desk", i), length: minute + lease.Date(length*rnd.ExpFloat64()),
				due: start + lease.Date(day)*history.Day + morning + lease.Date(rnd.Int64N(int64(9*hour)))}
			if k.jobs {
				t.user, t.host, t.job, t.batch = "ci", "build", fmt.Sprint("job", len(tasks)), true
			}
			k.adjust(&t, rnd)
			tasks = append(tasks, t)
		}
	}
	slices.SortFunc(tasks, func(a, b task) int { return cmp.Compare(a.due, b.due) })
	return tasks
}

// importLog imports simulated events into the usage history, as if they came from the debug log of a third-party license server.
func (s *site) importLog(source history.Source, feature string, events []simEvent, from, to lease.Date) {
	s.t.Helper()
	var records []lease.Event
	taken := map[lease.Date]bool{}
	unique := func(date lease.Date) lease.Date {
		for taken[date] {
			date++
		}
		taken[date] = true
		return date
	}
	for i, e := range events {
		record := lease.Event{Feature: feature, Count: 1, Principal: lease.Principal{User: e.task.user, Host: e.task.host}}
		switch e.kind {
		case lease.Denied:
			record.Kind, record.Reason, record.Date = lease.Denied, lease.NoSeats, unique(e.at)
			records = append(records, record)
		case lease.Granted:
			record.Kind, record.Release, record.Date = lease.Ended, lease.ReleasedNormal, e.at+e.task.length
			record.Shareable, record.Charge = e.task.sessions > 0, uint32(i+1)
			for n := range lease.Date(1 + e.task.sessions) {
				record.StartDate = unique(e.at + n*e.task.length/8)
				records = append(records, record)
			}
		}
	}
	s.importRecords(source, records, from, to)
}

// importRecords imports finished checkouts and denials, one day at a time.
func (s *site) importRecords(source history.Source, records []lease.Event, from, to lease.Date) {
	s.t.Helper()
	source.Tenant = cmp.Or(source.Tenant, lease.DefaultTenant)
	batch := history.LogBatch{Source: source, To: from}
	for batch.To < to {
		batch.From = batch.To
		batch.To = min(history.DayOf(batch.From)+history.Day, to)
		batch.Events = nil
		for _, e := range records {
			if e.Date < batch.From || cmp.Or(e.StartDate, e.Date) >= batch.To {
				continue
			}
			if e.Date >= batch.To {
				e.Date = 0
			}
			batch.Events = append(batch.Events, e)
		}
		batch.ID = must(s.store.AppendLog(s.t.Context(), batch))
	}
}

// replayOnLedger replays the simulated events on the real ledger, which must grant and refuse the same requests as the
// simulation did.
func (s *site) replayOnLedger(feature string, events []simEvent) {
	checkouts := map[*task]lease.Checkout{}
	waiting := map[*task]bool{}
	for _, e := range events {
		passed := e.at.Time().Sub(s.Now())
		if e.kind == lease.Ended {
			s.ApplyAfter(passed, simulated.CheckIn(checkouts[e.task]))
		} else if !waiting[e.task] {
			c := s.Checkout(feature, 1, lease.Principal{User: e.task.user, Host: e.task.host})
			c.InstanceID = e.task.job
			if e.task.queues {
				c.Wait = lease.MaxWait
			}
			checkouts[e.task] = c
			waiting[e.task] = e.kind == lease.Queued
			if served := s.ApplyAfter(passed, c).Refusal == nil; served != (e.kind == lease.Granted) {
				s.t.Fatalf("the ledger and the simulation disagree about %+v", e.task)
			}
		}
	}
}

func TestRecommendedRangeOfSeatsContainsTheTrueNeedOfSimulatedUsers(t *testing.T) {
	for seed := *firstSite; seed < *firstSite+uint64(*siteCount); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			checkGeneratedSite(t, seed)
		})
	}
}

// At this site, one job of a batch account is refused before midnight and gets its seat after midnight.
func TestJobThatRetriesAcrossMidnightDoesNotCountAsAnInteractiveRequest(t *testing.T) {
	t.Parallel()
	checkGeneratedSite(t, 1016)
}

// checkGeneratedSite generates usage of the feature "cad" on two third-party license servers and on Seatkeeper itself, and
// checks the recommended numbers of seats.
func checkGeneratedSite(t *testing.T, seed uint64) {
	type pool struct {
		kind       demandKind
		days, need int
	}
	rnd := rand.New(rand.NewPCG(seed, 0))
	s := newEmptySite(t)
	s.Pass(0)
	s.store.Persist()
	pools := map[string]pool{}
	for _, server := range []string{"27000@eu", "27000@us", ""} {
		kinds := slices.DeleteFunc(slices.Clone(demandKinds), func(k demandKind) bool { return k.logged != (server != "") })
		p := pool{kind: kinds[rnd.IntN(len(kinds))], days: []int{3, 10, 28, 28, 35, 45}[rnd.IntN(6)]}
		start := lease.DateOf(sunday)
		if server != "" {
			start -= lease.Date(p.days+rnd.IntN(20)) * history.Day
		}
		tasks := p.kind.generate(rnd, start, p.days)
		p.need = trueNeed(tasks)
		seats := max(1, int(float64(p.need)*(0.6+0.8*rnd.Float64())))
		events, _ := simulateTasks(tasks, seats)
		pools[server] = p
		if server != "" {
			s.importLog(history.Source{Vendor: "flex", Server: server}, "cad", events, start, start+lease.Date(p.days)*history.Day)
			continue
		}
		s.Install(lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{
			{Feature: "cad", Version: "1", Serial: "l", Count: seats, Profile: lease.Profile{Lifespan: lease.MaxTTL}}}})
		s.replayOnLedger("cad", events)
		s.Pass(max(0, (start + lease.Date(p.days)*history.Day).Time().Sub(s.Now())))
	}
	s.maintain()
	_, report := s.renewal(&pb.RenewalRequest{})
	if len(report.Pools) != len(pools) {
		t.Fatalf("%d rows for %d pools", len(report.Pools), len(pools))
	}
	for _, row := range report.Pools {
		p := pools[row.Server]
		low, high := int(row.GetRecommendedLow()), int(row.GetRecommendedHigh())
		t.Logf("%s, %d days: needs %d; recommended %d (%d to %d), peak %d, %d refusals", p.kind.name, p.days, p.need, row.GetRecommended(), low, high, row.Peak, row.Denials+row.Waits)
		tolerance := max(1, p.need/10)
		switch {
		case row.Recommended == nil && (row.NoRecommendation == "" || p.days >= 28):
			t.Errorf("%s: no recommendation after %d days: %q", p.kind.name, p.days, row.NoRecommendation)
		case row.Recommended == nil:
			continue
		case p.days < 21:
			t.Errorf("%s: a recommendation after %d days", p.kind.name, p.days)
		case p.need < low-tolerance || p.need > high+tolerance:
			t.Errorf("%s: %d to %d seats are recommended, and %d are needed", p.kind.name, low, high, p.need)
		case p.kind.unambiguous && low != high:
			t.Errorf("%s: the range %d to %d for unambiguous records", p.kind.name, low, high)
		}
		plan := s.plan(&pb.PlanRequest{Feature: "cad", Vendor: row.Vendor, Server: row.Server, Seats: []int32{row.GetRecommended()}})
		s.want(fmt.Sprint(row.GetRecommended(), low, high), plan.Recommended, plan.RecommendedLow, plan.RecommendedHigh)
	}
}
