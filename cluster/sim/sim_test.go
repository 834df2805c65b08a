package sim

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var (
	seeds  = flag.Int("seeds", 15, "how many seeds to run")
	first  = flag.Uint64("seed", 1, "the first seed")
	length = flag.Duration("length", 5*time.Minute, "virtual length of each run")
	raftT  = flag.Duration("raft-timeout", 0, "raft's timeouts; 0 lets the seed choose one to three seconds")
	trails = flag.String("trails", "", "directory for the schedule and the last events of runs with violations")
	ruled  = flag.Bool("ruled", false, "two of three runs, instead of one, have policies, a queue, bookings and borrowing")
	points = flag.Int("points", 90, "how many crash points to try")
)

// simulate runs one simulation in its own synctest bubble.
func simulate(t *testing.T, cfg Config) (r *Report) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { r = Run(cfg) })
	return r
}

// configForSeed derives a simulation's configuration from the flags and the seed. Every second seed also checks liveness. One
// seed in three (two in three with -ruled) also exercises license rules such as policies, queueing and borrowing.
func configForSeed(seed uint64) Config {
	third := seed / 2 % 3
	cfg := Config{Seed: seed, Length: *length, Mode: Mode(seed % 2), RaftTimeout: *raftT, Ruled: third == 1 || *ruled && third == 2}
	if testing.Short() {
		cfg.Length = min(cfg.Length, 3*time.Minute)
	}
	if cfg.RaftTimeout == 0 {
		cfg.RaftTimeout = time.Duration(1+seed%3) * time.Second
	}
	return cfg
}

// reproCommand returns the command line that repeats one run.
func reproCommand(cfg Config) string {
	return fmt.Sprintf("make quick PKG=./cluster/sim RUN=TestInvariantsHoldUnderFaults ARGS='-ruled=%t -seeds 1 -seed %d -length %v -raft-timeout %v'", *ruled, cfg.Seed, cfg.Length, cfg.RaftTimeout)
}

// runParallel calls do for each number below n, on all cores, until a call returns false.
func runParallel(n int, do func(i int) (goOn bool)) {
	var mu sync.Mutex
	var workers sync.WaitGroup
	next := 0
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for {
				mu.Lock()
				i := next
				next++
				mu.Unlock()
				if i >= n || !do(i) {
					mu.Lock()
					next = n
					mu.Unlock()
					return
				}
			}
		})
	}
	workers.Wait()
}

// reportTotals adds up the reports of several runs.
type reportTotals struct {
	Report
	runs int
}

func (s *reportTotals) add(r *Report) {
	s.runs++
	if s.Faults == nil {
		s.Faults = map[string]int{}
	}
	for name, n := range r.Faults {
		s.Faults[name] += n
	}
	for to, n := range map[*int]int{
		&s.Entries: r.Entries, &s.Stale: r.Stale, &s.Epochs: r.Epochs, &s.Grants: r.Grants, &s.Replays: r.Replays,
		&s.Renewals: r.Renewals, &s.Expirations: r.Expirations, &s.Denials: r.Denials, &s.Restores: r.Restores,
		&s.Succeeded: r.Succeeded, &s.Queued: r.Queued, &s.Offered: r.Offered, &s.Crowds: r.Crowds, &s.Booked: r.Booked, &s.BookedAfterWait: r.BookedAfterWait, &s.Borrowed: r.Borrowed, &s.Policies: r.Policies, &s.Restored: r.Restored, &s.Replaced: r.Replaced, &s.Downgrades: r.Downgrades,
		&s.Requeued: r.Requeued, &s.Acknowledged: r.Acknowledged, &s.PowerFailures: r.PowerFailures, &s.Waited: r.Waited,
	} {
		*to += n
	}
	s.Slowest = max(s.Slowest, r.Slowest)
	s.Virtual += r.Virtual
}

func (s *reportTotals) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d runs, %.1f virtual hours: %d entries (%d stale), %d epochs, %d acknowledged, %d grants, %d replays, %d renewals, %d expirations, %d denials, %d restores, %d power failures within a write; %d newcomers waited for seats of vanished holders, at most %v\nruled: %d queue entries, %d grants from it, %d crowds that left it, %d bookings and %d more after a wait, %d requeues, %d borrowings, %d changes of policy or license, %d restores of backups; %d leases replaced on shared seats, %d downgrades of an edition in use\nfaults:",
		s.runs, s.Virtual.Hours(), s.Entries, s.Stale, s.Epochs, s.Acknowledged, s.Grants, s.Replays, s.Renewals, s.Expirations, s.Denials, s.Restores, s.PowerFailures, s.Waited, s.Slowest.Round(time.Millisecond),
		s.Queued, s.Offered, s.Crowds, s.Booked, s.BookedAfterWait, s.Requeued, s.Borrowed, s.Policies, s.Restored, s.Replaced, s.Downgrades)
	for _, name := range slices.Sorted(maps.Keys(s.Faults)) {
		fmt.Fprintf(&b, " %s %d", name, s.Faults[name])
	}
	return b.String()
}

// saveTrail writes the report and the fault schedule of a failed run to the -trails directory. It returns a hint for the
// failure message.
func saveTrail(t *testing.T, name string, r *Report) string {
	if *trails == "" {
		return "use -trails DIR to save its events"
	}
	if err := os.MkdirAll(*trails, 0o755); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(*trails, name+".txt")
	text := fmt.Sprintf("%v\nschedule of faults:\n%s\n", r, strings.Join(r.Schedule, "\n"))
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return "events in " + file
}

// maxFailedRuns is the number of runs with violations after which a test stops. One is enough to investigate, but a few can
// show a pattern.
const maxFailedRuns = 3

func TestInvariantsHoldUnderFaults(t *testing.T) {
	var mu sync.Mutex
	var total reportTotals
	bad, worlds := 0, *seeds
	if testing.Short() { // make test-e2e runs all seeds
		// Four seeds cover simulations with and without license rules, each with and without the liveness check.
		worlds = min(worlds, 4)
	}
	start := time.Now()
	runParallel(worlds, func(i int) bool {
		cfg := configForSeed(*first + uint64(i))
		r := simulate(t, cfg)
		mu.Lock()
		defer mu.Unlock()
		total.add(r)
		if testing.Verbose() && *seeds <= 50 {
			t.Log(strings.TrimSpace(r.String()))
		}
		if len(r.Violations) > 0 {
			bad++
			t.Errorf("seed %d: %s\n  (and %d more; %s)\n  repeat with: %s", r.Seed, r.Violations[0], len(r.Violations)-1, saveTrail(t, fmt.Sprintf("seed-%d", r.Seed), r), reproCommand(cfg))
		}
		return bad < maxFailedRuns
	})
	t.Logf("%v\nin %v of real time", &total, time.Since(start).Round(time.Second))
	if total.runs >= 10 && (total.Grants == 0 || total.Succeeded == 0 || total.runs >= 50 && total.Replaced == 0 || total.Expirations == 0 || total.Epochs < 2*total.runs || total.Waited == 0 || total.PowerFailures == 0) {
		t.Error("the runs are inconclusive: too little happened in them")
	}
	if total.runs >= 10 && (total.Queued == 0 || total.Offered == 0 || total.Crowds == 0 || total.Booked == 0 || total.BookedAfterWait == 0 || total.Requeued == 0 || total.Borrowed == 0 || total.Policies == 0 || *ruled && (total.Restored == 0 || total.Downgrades == 0)) {
		t.Error("the runs are inconclusive: they exercised too few of the license rules")
	}
}

// Each defect that the simulator introduces on purpose must be reported by the invariant check that is responsible for it.
func TestSimulatorDetectsDeliberateDefects(t *testing.T) {
	for _, c := range []struct {
		what   Sabotage
		by     string
		faults []string // the faults that expose the defect; nil allows any fault
	}{
		{NoSync, "C8", []string{"power-fail"}},
		{StoppedClock, "C11", nil},
	} {
		t.Run(string(c.what), func(t *testing.T) {
			var mu sync.Mutex
			found := false
			runParallel(20, func(i int) bool {
				r := simulate(t, Config{Seed: 1 + uint64(i), Length: 2 * time.Minute, Mode: Liveness, Sabotage: c.what, Faults: c.faults, StopAtFirst: c.what == StoppedClock})
				mu.Lock()
				defer mu.Unlock()
				for _, v := range r.Violations {
					found = found || strings.HasPrefix(v, c.by+" ")
				}
				return !found
			})
			if !found {
				t.Errorf("no %s in 20 seeds with %s", c.by, c.what)
			}
		})
	}
}

// With a stopped clock, the seats of vanished holders are never reclaimed. The liveness check must report the clients that wait
// for those seats.
func TestLivenessCheckDetectsUnreclaimedSeats(t *testing.T) {
	for seed := range uint64(20) { // with some seeds, no client vanishes while it holds a seat
		r := simulate(t, Config{Seed: 1 + seed, Length: time.Minute, Mode: Liveness, Sabotage: StoppedClock})
		if slices.ContainsFunc(r.Violations, func(v string) bool { return strings.HasPrefix(v, "LIVE") && strings.Contains(v, "were not reclaimed") }) {
			return
		}
	}
	t.Error("no liveness violation for unreclaimed seats in 20 seeds")
}
