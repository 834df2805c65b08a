package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Config describes one run.
type Config struct {
	// Seed determines all random choices.
	Seed uint64
	// Length is how long the faults and clients run, in virtual time.
	Length time.Duration
	// Nodes and Clients are the numbers of nodes and clients. If a number is 0, it is chosen from the seed (3 or 5
	// nodes, and 4 to 10 clients).
	Nodes, Clients int
	Mode           Mode
	// RaftTimeout is Raft's heartbeat and election timeout. The default is one second. Longer timeouts make a
	// simulation finish sooner, because most simulated events are Raft heartbeats.
	RaftTimeout time.Duration
	// StopAtFirst ends the run as soon as an invariant is violated.
	StopAtFirst bool
	// Sabotage injects a deliberate defect, to verify that the simulator's checks detect it.
	Sabotage Sabotage
	// Ruled makes the simulation also exercise policies, the wait queue, bookings, borrowing, license tokens, suites
	// and restores.
	Ruled bool

	// Faults lists the faults to enable. If the list is empty, a random subset of all faults is enabled.
	Faults []string

	snapshotEvery uint64 // entries between snapshots; 0 means 400
}

// Mode selects the properties that a run checks.
type Mode int

// Safety mode checks that no invariant is broken under any fault. Liveness mode also checks that every waiting client
// gets its seats within a fixed time, once the faults are undone and all holders are gone.
const (
	Safety Mode = iota
	Liveness
)

// Sabotage names a defect that the simulator injects on purpose.
type Sabotage string

// Kinds of sabotage.
const (
	NoSync        Sabotage = "no-sync"         // disks acknowledge writes that a power failure then loses
	StoppedClock  Sabotage = "stopped-clock"   // the nodes' monotonic clocks stand still
	NoRevertGuard Sabotage = "no-revert-guard" // starting nodes do not ask their peers what is committed
)

// Report summarizes a run. The counters let a test confirm that a passing run had enough activity to be meaningful.
type Report struct {
	Seed uint64
	// Violations lists the first maxViolations invariant violations, in the order they were found.
	Violations []string
	// Trail holds the most recent events. After an invariant is violated, no more events are dropped from Trail.
	Trail []fmt.Stringer
	// Schedule lists the injected faults with their times.
	Schedule []string
	// Acknowledged counts acknowledged entries, and PowerFailures counts power failures during a write. In liveness
	// mode, Waited counts the clients that had to wait for seats, and Slowest is the longest wait.
	Acknowledged, PowerFailures, Waited int
	Slowest                             time.Duration
	// Virtual is the run's duration in virtual time.
	Virtual time.Duration

	// Counters for runs with Config.Ruled set: queued checkouts, grants from the wait queue, bookings,
	// borrows, policy changes and restored backups.
	Queued, Offered, Booked, Borrowed, Policies, Restored int
	// BookedAfterWait counts the bookings that were served from the queue.
	BookedAfterWait int
	// Requeued counts the operator's requeues.
	Requeued int
	// Crowds counts the crowds of which at least half joined the queue and then gave up together.
	Crowds int
	// Replaced counts the leases that missed their heartbeats and were replaced on a shared seat by another session.
	Replaced int
	// Succeeded counts the leases of crashed jobs that the next job's checkout has ended.
	Succeeded int
	// Downgrades counts the renewals that left an edition with more seats in use than licensed.
	Downgrades int

	Entries, Stale, Epochs, Grants, Replays, Renewals, Expirations, Denials, Restores int
	Faults                                                                            map[string]int
}

const (
	maxViolations = 20
	trailLength   = 400
)

// world is one simulated run. The lock guards the clients' state and the monitor. No goroutine may block while it holds
// the lock.
type world struct {
	cfg     Config
	start   time.Time
	net     *network
	nodes   []*node
	clients []*client
	nemesis *rand.Rand
	wallOK  bool // wall clocks never jump in this run, so entries carry real time
	// unmonitored is set in a run that loses committed entries on purpose.
	unmonitored bool

	mu      sync.Mutex
	monitor monitor
	report  Report
	killed  map[lease.ID]bool
	tokens  []*token // borrow tokens
	copies  int
	refused map[string]bool // copies of checkouts answered "not applied"
	acked   uint64          // highest index acknowledged to any client
	acks    map[uint64]uint64
	abort   context.CancelFunc
	strays  bool // entries from earlier leaders are proposed again
	stray   []byte
	// strayEpoch identifies the leader that created the entry saved in stray. The handed field counts the entries that
	// were passed to Raft.
	strayEpoch uint64
	handed     int
}

func stream(seed, actor uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, actor)) }

// Run runs one simulation to completion. Run must be called inside synctest.Test.
func Run(cfg Config) *Report {
	w := newWorld(cfg)
	ctx, stop := context.WithTimeout(context.Background(), cfg.Length)
	w.abort = stop
	w.boot()
	var actors sync.WaitGroup
	for _, c := range w.clients {
		actors.Go(func() { c.run(ctx) })
	}
	actors.Go(func() { w.injectFaults(ctx) })
	actors.Go(func() { w.operate(ctx) })
	if cfg.Ruled {
		actors.Go(func() { w.rule(ctx) })
		actors.Go(func() { w.sendCrowds(ctx) })
	}
	actors.Go(func() { w.checkReads(ctx) })
	actors.Go(func() { w.watchTime(ctx) })
	actors.Wait()
	stop()
	if !cfg.StopAtFirst || !w.broken() {
		w.checkAfterHealing()
	}
	w.shutDown()
	return w.sum()
}

func newWorld(cfg Config) *world {
	rnd := stream(cfg.Seed, 0)
	if cfg.Nodes == 0 {
		cfg.Nodes = 3 + 2*(rnd.IntN(4)/3)
	}
	if cfg.Clients == 0 {
		cfg.Clients = 4 + rnd.IntN(7)
	}
	w := &world{
		cfg: cfg, start: time.Now(), net: newNetwork(stream(cfg.Seed, 1)), nemesis: stream(cfg.Seed, 2),
		wallOK: rnd.IntN(2) == 0, killed: map[lease.ID]bool{}, refused: map[string]bool{}, acks: map[uint64]uint64{}, abort: func() {},
	}
	if w.cfg.RaftTimeout == 0 {
		w.cfg.RaftTimeout = time.Second
	}
	w.report = Report{Seed: cfg.Seed, Faults: map[string]int{}}
	w.monitor = newMonitor(w)
	for i := range cfg.Nodes {
		w.nodes = append(w.nodes, newNode(w, i))
	}
	for i := range cfg.Clients {
		w.clients = append(w.clients, newClient(w, i))
	}
	return w
}

// broken reports whether any invariant has been violated.
func (w *world) broken() bool { w.mu.Lock(); defer w.mu.Unlock(); return len(w.report.Violations) > 0 }

// sum completes and returns the report. Call sum after the last node has shut down.
func (w *world) sum() *Report {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.report.Acknowledged = len(w.acks)
	w.report.Virtual = w.real()
	return &w.report
}

// real returns the virtual time since the run began.
func (w *world) real() time.Duration { return time.Since(w.start) }

// fail records a violation. The caller must hold w.mu.
func (w *world) fail(letter, format string, args ...any) {
	v := fmt.Sprintf("%s at %v: %s", letter, w.real().Round(time.Millisecond), fmt.Sprintf(format, args...))
	if len(w.report.Violations) < maxViolations {
		w.report.Violations = append(w.report.Violations, v)
	}
	w.note("VIOLATION %s", v)
	if w.cfg.StopAtFirst {
		w.abort()
	}
}

// note adds a formatted line to the report's list of recent events. The caller
// must hold w.mu.
func (w *world) note(format string, args ...any) {
	w.trace(line(fmt.Sprintf("%10.3fs ", w.real().Seconds()) + fmt.Sprintf(format, args...)))
}

// line is an event in Report.Trail that is already formatted.
type line string

func (l line) String() string { return string(l) }

// trace adds an event to Report.Trail. The event is formatted only if the trail is printed. The caller
// must hold w.mu.
func (w *world) trace(x fmt.Stringer) {
	w.report.Trail = append(w.report.Trail, x)
	if n := len(w.report.Trail) - trailLength; n > 0 && len(w.report.Violations) == 0 {
		w.report.Trail = w.report.Trail[n:]
	}
}

func (w *world) logf(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.note(format, args...)
}

// The TTLs and grace periods are short, so that many leases expire in a run of a few minutes.
var (
	quick = lease.Profile{Lifespan: 6 * time.Second, Grace: 3 * time.Second}
	usual = lease.Profile{Lifespan: 20 * time.Second, Grace: 10 * time.Second}
	slow  = lease.Profile{Lifespan: 45 * time.Second, Grace: 0}
)

func simLicense(count int) lease.License {
	share := lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: 2}
	return lease.License{ID: "L-1", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{
		{Feature: "cad", Version: "2026.0", Count: count, Serial: "1", Profile: usual},
		{Feature: "mesh", Version: "1", Count: 1, Serial: "2", Profile: quick},
		{Feature: "shared", Version: "1", Count: 2, Serial: "3", Profile: usual, Share: share},
		{Feature: "solver", Version: "1", Count: 4, Serial: "4", Profile: slow},
	}}
}

// boot starts the nodes and installs the license.
func (w *world) boot() {
	for _, n := range w.nodes {
		n.bootstrap()
		n.start()
	}
	for _, first := range []lease.Command{fsm.RaiseVersion{Version: fsm.LatestVersion}, lease.InstallLicense{License: w.license(2)}} {
		for !w.eventually(first) {
			if w.real() > time.Minute {
				w.mu.Lock()
				w.fail("START", "no leader accepted a %T within a minute", first)
				w.mu.Unlock()
				return
			}
		}
	}
	if w.cfg.Ruled {
		w.firstRules()
	}
}

// eventually proposes a command on each node in turn and reports whether one succeeded. If all nodes fail, the function
// sleeps briefly, so that callers can retry in a loop.
func (w *world) eventually(cmd lease.Command) bool {
	for _, n := range w.nodes {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		_, err := n.propose(ctx, cmd)
		cancel()
		if err == nil {
			return true
		}
	}
	time.Sleep(300 * time.Millisecond)
	return false
}

func (w *world) shutDown() {
	for _, n := range w.nodes {
		n.crash("the run is over", time.Hour)
	}
	for _, n := range w.nodes {
		n.crashedRuns.Wait()
	}
	time.Sleep(maxDuplicateDelay + 4*requestTimeout) // wait until the last duplicate request has timed out
}

// String formats the report as human-readable text.
func (r *Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: %d entries (%d stale), %d epochs, %d grants, %d replays, %d renewals, %d expirations, %d denials, %d restores, faults %v\n",
		r.Seed, r.Entries, r.Stale, r.Epochs, r.Grants, r.Replays, r.Renewals, r.Expirations, r.Denials, r.Restores, r.Faults)
	for _, v := range r.Violations {
		fmt.Fprintln(&b, "  violated:", v)
	}
	if len(r.Violations) > 0 {
		fmt.Fprintln(&b, "  the last events:")
		for _, l := range r.Trail {
			fmt.Fprintln(&b, "  ", l)
		}
	}
	return b.String()
}
