package plan_test

import (
	"cmp"
	"encoding/binary"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"strconv"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// These tests simulate an office with a counter of free seats and a wait queue. The simulation shares no logic with the
// ledger or the planner, and the planner sees only the simulation's usage records. Demand depends on the number of seats,
// because a task that comes up while its owner is working or waiting never reaches the server.

type date = lease.Date

const (
	minute date = 60_000
	hour        = 60 * minute
	day         = 24 * hour
)

var monday = lease.DateOf(time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC))

type reaction int

const (
	quits reaction = iota
	retries
	queues
)

type task struct {
	owner                 int
	due, length, patience date
	reaction              reaction
	pause                 date // the delay before the first retry; later delays are longer
	session               lease.SessionID
	refused               bool
}

// tasksOf generates the tasks of 60 people, with one peak before noon and one after. The people differ in how often and
// how long they work, and in how they usually react to a refusal.
func tasksOf(seed uint64, days int) (tasks []task) {
	rnd := rand.New(rand.NewPCG(seed, 0))
	around := func(median date, sigma float64) date {
		return date(float64(median) * math.Exp(sigma*rnd.NormFloat64()))
	}
	for owner := range 60 {
		diligence, length, patience := 0.05+0.3*rnd.Float64(), around(35*minute, 0.3), around(15*minute, 0.4)
		for d := range date(days) {
			for range 8 {
				if d%7 >= 5 || rnd.Float64() > diligence {
					continue
				}
				t := task{owner: owner, length: around(length, 0.7), patience: around(patience, 0.6), pause: around(2*minute, 0.5), reaction: reaction(owner % 3),
					due: monday + d*day + 10*hour + date(rnd.IntN(2))*5*hour + date(1.4*rnd.NormFloat64()*float64(hour))}
				if rnd.IntN(5) == 0 {
					t.reaction = reaction(rnd.IntN(3))
				}
				tasks = append(tasks, t)
			}
		}
	}
	slices.SortFunc(tasks, func(a, b task) int { return cmp.Compare(a.due, b.due) })
	return tasks
}

type timer struct {
	at   date
	fire func()
}

type office struct {
	now      date
	timers   []timer
	free     int
	queue    []*task
	busy     map[int]bool
	sessions uint64
	requests int
	truth    plan.Outcome
	records  input
}

func simulateOffice(tasks []task, seats int) *office {
	w := &office{now: tasks[0].due, free: seats, busy: map[int]bool{}, records: inputOf(seats)}
	for _, t := range tasks {
		if w.runUntil(t.due); !w.busy[t.owner] {
			w.busy[t.owner] = true
			w.requests++
			w.requestSeat(&t)
		}
	}
	w.runUntil(w.now + day)
	w.records.To = w.now
	return w
}

func (w *office) after(span date, ring func()) {
	at := sort.Search(len(w.timers), func(i int) bool { return w.timers[i].at > w.now+span })
	w.timers = slices.Insert(w.timers, at, timer{w.now + span, ring})
}

func (w *office) runUntil(end date) {
	pass := func(to date) {
		w.truth.SeatHoursUnused += float64(w.free) * float64(to-w.now) / float64(hour)
		w.now = to
	}
	for len(w.timers) > 0 && w.timers[0].at <= end {
		next := w.timers[0]
		w.timers = w.timers[1:]
		pass(next.at)
		next.fire()
	}
	pass(end)
}

func (w *office) requestSeat(t *task) {
	w.sessions++ // each attempt starts the program again, with a new session
	binary.BigEndian.PutUint64(t.session[:], w.sessions)
	if w.free > 0 {
		w.work(t)
		return
	}
	if !t.refused {
		t.refused = true
		w.truth.Refused++
	}
	switch {
	case t.reaction == queues:
		w.queue = append(w.queue, t)
		w.after(t.patience, func() {
			if at := slices.Index(w.queue, t); at >= 0 {
				w.queue = slices.Delete(w.queue, at, at+1)
				w.record(t, lease.NoSeats, t.due)
				w.giveUp(t)
			}
		})
	case t.reaction == retries && w.now+t.pause < t.due+t.patience:
		w.record(t, lease.NoSeats, 0)
		w.after(t.pause, func() { w.requestSeat(t) })
		t.pause += t.pause / 3
	default:
		w.giveUp(t)
	}
}

func (w *office) giveUp(t *task) {
	w.record(t, lease.NoSeats, 0)
	w.busy[t.owner] = false
	w.truth.GaveUp++
	w.truth.HoursWaited += float64(w.now-t.due) / float64(hour)
}

func (w *office) work(t *task) {
	w.free--
	w.truth.HoursWaited += float64(w.now-t.due) / float64(hour)
	w.after(t.length, func() {
		w.records.Usage = append(w.records.Usage, lease.UsageRecord{Version: "1", Count: 1, Session: t.session, Principal: t.who(),
			StartDate: w.now - t.length, EndDate: w.now, Reason: lease.ReleasedNormal})
		w.busy[t.owner] = false
		if w.free++; len(w.queue) > 0 {
			next := w.queue[0]
			w.queue = w.queue[1:]
			w.record(next, "", next.due)
			w.work(next)
		}
	})
}

func (w *office) record(t *task, reason lease.Reason, queued date) {
	w.records.Denials = append(w.records.Denials, usage.Denial{Date: w.now, Queued: queued, Count: 1, Session: t.session, Principal: t.who(), Reason: reason})
}

func (t *task) who() lease.Principal {
	return lease.Principal{User: "user" + strconv.Itoa(t.owner), Host: "desk"}
}

var (
	seed = flag.Uint64("seed", 1, "random seed of the simulations")
	// The default gives about 110,000 records, which is within the planner's limit. With only two years of records, the
	// highest seat counts would refuse so few requests that chance alone would change the results by 10%.
	days = flag.Int("days", 1700, "number of days to simulate")
)

func TestPlanPredictsRefusalsAndWaitsOfASimulatedOfficeWithMoreOrFewerSeats(t *testing.T) {
	if testing.Short() {
		t.Skip("runs ten simulations of several years each")
	}
	const bought = 10
	tasks := tasksOf(*seed, *days)
	in := simulateOffice(tasks, bought).records
	if n := len(in.Usage) + len(in.Denials); n > plan.MaxRecords {
		t.Fatalf("%d records do not fit one plan; use fewer -days", n)
	}
	in.Counts = []int{6, 7, 8, 9, 10, 11, 12, 13, 14}
	result := mustPlan(t, in)
	t.Logf("seed %d: %d records, %d requests; each figure shows the plan, the simulation and the error", *seed, len(in.Usage)+len(in.Denials), result.Requests)
	for _, got := range result.Outcomes {
		w := simulateOffice(tasks, got.Seats)
		want, line := w.truth, fmt.Sprintf("%2d seats:", got.Seats)
		compare := func(what string, got, want, bound float64) {
			line += fmt.Sprintf("  %s %.0f %.0f %+.1f%%", what, got, want, 100*(got/want-1))
			if math.Abs(got/want-1) > bound {
				line += " (beyond the bound)"
				t.Fail()
			}
		}
		bound := 0.10
		if got.Seats == bought {
			bound = 0.02
		}
		compare("refused", float64(got.Refused), float64(want.Refused), bound)
		compare("unused", got.SeatHoursUnused, want.SeatHoursUnused, bound)
		// If a user starts a new task within minutes of giving up, the planner mistakes it for a retry. The tolerance is
		// therefore 10% even at the seat count with which the history was recorded.
		compare("gave up", float64(got.GaveUp), float64(want.GaveUp), 0.10)
		compare("waited", got.HoursWaited, want.HoursWaited, 0.10)
		t.Log(line)
	}
}
