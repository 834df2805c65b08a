package run

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/nemesis"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Config describes a run.
type Config struct {
	// Name identifies the run's resources on the machine. The name must be short and contain only letters, digits and
	// dashes.
	Name string
	// Dir is where the run is stored.
	Dir string
	// Binary is the path of the server binary.
	Binary string
	// Env is added to the servers' environment.
	Env   []string
	Nodes int
	Seed  uint64
	// Families are the faults to inject. By default, each kind of fault is injected once. If Mixed is not zero, random
	// faults are injected for the duration Mixed.
	Families []nemesis.Family
	Mixed    time.Duration
	// AtOnce is how many faults may overlap if Mixed is set.
	AtOnce int
	// Rate is the number of operations per second for each worker.
	Rate float64
	// Bug enables a deliberate client bug. See workload.Config.
	Bug string
	// Idle starts no workers, so the run has no client activity.
	Idle bool
	// Ruled selects the "rules" workload, which uses the wait queue, bookings, borrowing and policies.
	Ruled bool
	// Balanced selects the load balancer scenario. Clients can reach only a load balancer, and the nodes allow
	// fewer connections than there are clients. Families must leave a quorum reachable, as BalancedFaults do.
	Balanced bool
	// Scene, if set, replaces the normal run with a short scenario that has its own workers and faults.
	Scene *Scene
	// Only names the checkers to run for a scenario. If Early is set, the scenario stops as soon as one of the named
	// checkers fails.
	Only  []string
	Early bool
	// Progress, if set, receives one line for each fault and one for each problem. The file harness.log gets the same
	// lines and more details.
	Progress func(line string)
}

// Timeouts of a run.
const (
	// closeWait is the timeout for closing all sessions.
	closeWait = 60 * time.Second
	// startWait is the timeout for starting the cluster.
	startWait = 60 * time.Second
)

// The pools of a run. TTLs are a few seconds, so that leases expire during faults.
const (
	lifespan = 4 * time.Second
	grace    = 2 * time.Second
	maxTerm  = lifespan + grace
	guarded  = "press"
	tenants  = 6
)

func pools() []node.Pool {
	return []node.Pool{
		{Feature: "cad", Count: 6, Lifespan: lifespan, Grace: grace},
		{Feature: "solver", Count: 3, Lifespan: 3 * time.Second, Grace: time.Second},
		{Feature: "mesh", Count: 2, Lifespan: lifespan, Grace: grace},
		{Feature: guarded, Count: 1, Lifespan: 2 * time.Second, Grace: time.Second},
	}
}

// world is the state of a run in progress.
type world struct {
	cfg      Config
	log      *runLog
	cluster  *node.Cluster
	probe    *nemesis.Probe
	rec      *workload.Recorder
	writer   *history.Writer
	file     *os.File
	began    time.Time
	test     checker.Test
	editions workload.Editions
}

// Execute performs a run and stores its files. Execute removes everything that it created except the files, even if ctx
// is canceled. Execute requires root.
func Execute(ctx context.Context, cfg Config) (err error) {
	if err := freshDir(cfg.Dir); err != nil {
		return err
	}
	logFile, err := os.Create(filepath.Join(cfg.Dir, logName))
	if err != nil {
		return err
	}
	defer logFile.Close()
	w := &world{cfg: cfg, log: &runLog{file: logFile, console: cfg.Progress, began: time.Now()}}
	var nem *nemesis.Nemesis
	options := node.Options{Run: cfg.Name, Dir: cfg.Dir, Binary: cfg.Binary, Env: cfg.Env, Nodes: cfg.Nodes,
		Groups: []string{"c1", "c2", "c3", "spare"}, Seed: cfg.Seed, Surprise: func(n *node.Node, e node.Exit) {
			w.log.detail("%s exited unexpectedly: %v: %s", n.Name, e, e.LastLine)
		}}
	if cfg.Balanced {
		options.Groups, options.Connections = append(options.Groups, balancerGroup), connectionLimit
	}
	if w.cluster, err = node.New(options); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.cluster.Close()) }()
	if err := w.bootstrap(ctx); err != nil {
		return err
	}
	if cfg.Balanced {
		stop, failed := w.startBalancer(ctx)
		if failed != nil {
			return failed
		}
		defer func() { err = errors.Join(err, stop()) }()
	}
	working, stopWork := context.WithCancel(ctx)
	defer stopWork()
	load, err := w.begin(working)
	if err != nil {
		return err
	}
	spare := w.cluster.Group("spare")
	target := &nemesis.World{Cluster: w.cluster, Probe: w.probe, Rec: w.rec, Workers: load, Clients: w.cluster.Groups[:3],
		Spare: spare, Log: w.log.detail, Progress: w.log.progress}
	if cfg.Scene == nil && !cfg.Idle {
		target.MinOperations = w.test.Require.PerFault
	}
	nem = nemesis.New(target, cfg.Seed)
	watching, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	go w.probe.Watch(watching, w.rec.Now)

	if cfg.Scene != nil {
		err = w.scene(ctx, nem, func() error { stopWork(); return load.Wait() })
	} else {
		err = w.phases(ctx, nem, load)
	}
	stopWatching()
	return errors.Join(err, w.store(nem))
}

// bootstrap starts the servers and installs the licenses.
func (w *world) bootstrap(ctx context.Context) error {
	w.probe = nemesis.NewProbe(w.cluster, w.cluster.Group("spare"))
	if err := w.cluster.Start(); err != nil {
		return err
	}
	if err := w.probe.WaitHealthy(ctx, startWait, w.cluster.Nodes...); err != nil {
		return err
	}
	// A new cluster raises its log version late if a member was slow to start. Until then, it would tell spellings apart.
	if err := w.probe.WaitLogVersion(ctx, startWait, w.cluster.Nodes[0], history.NamesVersion); err != nil {
		return err
	}
	files := map[string][]node.Pool{"": w.pools()}
	for i := range w.tenants() {
		files[tenant(i)] = []node.Pool{{Feature: workload.CrowdFeature(tenant(i)), Count: 4, Lifespan: lifespan, Grace: grace}}
	}
	c, err := client.New(client.Config{Addresses: w.cluster.Addresses(), Dial: dialFrom(w.cluster.Group("spare"))})
	if err != nil {
		return err
	}
	defer c.Close(ctx)
	for name, list := range files {
		id := "default"
		if name != "" {
			id = name
		}
		signed, err := w.cluster.Sign("L-"+id, id, list)
		if err != nil {
			return err
		}
		if err := install(ctx, c, signed); err != nil {
			return fmt.Errorf("install the license of tenant %s: %w", id, err)
		}
	}
	if !w.ruled() {
		return nil
	}
	if w.editions, err = w.signEditions(); err != nil {
		return err
	}
	return install(ctx, c, w.editions.Renewals[0])
}

// install installs a license, retrying for as long as the outcome is unknown.
func install(ctx context.Context, c *client.Client, signed []byte) error {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	for again := false; ; again = true {
		_, err := c.Cluster().LicenseApply(ctx, &pb.LicenseApplyRequest{File: signed, Replace: again})
		if client.ReasonOf(err) != client.UnknownOutcome || ctx.Err() != nil {
			return err
		}
	}
}

// ruled reports whether the run uses the "rules" workload.
func (w *world) ruled() bool { return w.cfg.Ruled || w.cfg.Scene != nil && w.cfg.Scene.Ruled }

func (w *world) pools() []node.Pool {
	switch {
	case w.ruled():
		return ruledPools()
	case w.cfg.Scene != nil:
		return w.cfg.Scene.pools()
	case w.cfg.Balanced:
		return append(pools(), node.Pool{Feature: keptPool, Count: w.steadyHolders(), Lifespan: lifespan, Grace: grace})
	}
	return pools()
}

func (w *world) tenants() int {
	if w.cfg.Scene != nil || w.cfg.Ruled || w.cfg.Balanced {
		return 0
	}
	return tenants
}

func tenant(i int) string { return fmt.Sprintf("crowd-%d", i+1) }

func dialFrom(g *node.Group) func(ctx context.Context, address string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		return g.Namespace.DialContext(ctx, "tcp", address)
	}
}

// begin creates the history file and starts the workers.
func (w *world) begin(ctx context.Context) (*workload.Workers, error) {
	cfg := workload.Config{Addresses: w.cluster.Addresses(), Seed: w.cfg.Seed, Rate: w.cfg.Rate, Pools: map[string]int{"cad": 5, "solver": 3, "mesh": 2},
		Guarded: guarded, Bug: w.cfg.Bug, Dir: filepath.Join(w.cfg.Dir, "clients"),
		Crew: workload.Crew{SDK: 3, Agents: 3, GRPC: 3, HTTP: 3, Reconnect: 2, Crash: 2, Fenced: 2, Readers: 2, Surge: 6, Newcomers: 1}}
	if w.ruled() {
		cfg.Queued, cfg.Booked, cfg.Borrowed, cfg.Crew = queuedPool, bookedPool, borrowedPool, ruledCrew
		cfg.Editions = w.editions
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	for _, n := range w.cluster.Nodes {
		cfg.Names = append(cfg.Names, n.Name)
	}
	for i := range w.tenants() {
		cfg.Tenants = append(cfg.Tenants, tenant(i))
	}
	for _, g := range w.cluster.Groups[:3] {
		cfg.Places = append(cfg.Places, workload.Place{Name: g.Name, Dial: g.Namespace.DialContext})
	}
	if w.cfg.Balanced {
		w.behindBalancer(&cfg)
	}
	switch {
	case w.cfg.Idle:
		cfg.Crew = workload.Crew{}
	case w.cfg.Scene != nil:
		cfg.Crew = w.cfg.Scene.Crew
	}
	file, err := os.Create(filepath.Join(w.cfg.Dir, historyFile))
	if err != nil {
		return nil, err
	}
	w.file, w.began = file, time.Now()
	w.writer = history.NewWriter(file, func() time.Duration { return time.Since(w.began) })
	concurrency := cfg.Workers() + 1 // one more for the client that performs the final reads
	w.rec = workload.NewRecorder(w.writer, concurrency)
	w.describe(cfg, concurrency)
	if err := writeJSON(w.cfg.Dir, testFile, &w.test); err != nil {
		return nil, err
	}
	return workload.Start(ctx, cfg, w.rec)
}

// singleFaultOutage is the longest outage that a single fault may cause. A degraded leader takes up to seven seconds
// to hand over, and the election and the clients' retries take additional time.
const singleFaultOutage = 10 * time.Second

// describe fills in the parameters of the run for test.json.
func (w *world) describe(load workload.Config, concurrency int) {
	version, _ := w.cluster.Command("version")
	w.test = checker.Test{Seed: w.cfg.Seed, Name: w.cfg.Name, Started: w.began.UTC().Format(time.RFC3339), Concurrency: concurrency,
		Workload: fmt.Sprintf("sdk %d, agents %d, grpc %d, http %d, reconnect %d, crash %d, fenced %d, readers %d, surge %d, newcomers %d at %.1f/s each",
			load.SDK, load.Agents, load.GRPC, load.HTTP, load.Reconnect, load.Crash, load.Fenced, load.Readers, load.Surge, load.Newcomers, load.Rate),
		Versions: map[string]string{"seatkeeper": string(version), "go": runtime.Version()},
		Limits:   checker.DefaultLimits(), Require: checker.DefaultRequire()}
	for _, n := range w.cluster.Nodes {
		w.test.Nodes = append(w.test.Nodes, n.Name)
	}
	if w.cfg.Balanced {
		w.test.Steady = checker.Steady{Feature: load.Kept, Holders: load.Steady}
		w.test.Workload = fmt.Sprintf("behind a load balancer: steady %d, %s", load.Steady, w.test.Workload)
	}
	if w.cfg.Mixed == 0 {
		w.test.Limits.GapNS = int64(singleFaultOutage)
	}
	w.test.Limits.GapsNS = map[string]int64{nemesis.SlowElection: int64(nemesis.SlowElectionLimit)}
	if w.ruled() {
		describeRuled(&w.test, load)
	}
	for _, f := range w.cfg.Families {
		w.test.Nemesis = append(w.test.Nemesis, f.Name)
	}
	w.test.Pools = w.poolTerms()
}

// poolTerms describes the pools for the checkers.
func (w *world) poolTerms() (list []checker.Pool) {
	for _, p := range w.pools() {
		list = append(list, checker.Pool{Tenant: "default", Feature: p.Feature, Version: "1.0", Total: p.Count,
			LifespanNS: int64(p.Lifespan), GraceNS: int64(p.Grace)})
	}
	return list
}

// phases takes the run through its phases, from warm-up to the final reads.
func (w *world) phases(ctx context.Context, nem *nemesis.Nemesis, load *workload.Workers) error {
	var errs []error
	s := scheduleFor(w.test.Limits)
	w.rec.Phase(history.PhaseWarm)
	workload.Sleep(ctx, s.warm)
	errs = append(errs, w.untilEnough(ctx, w.lacksBeforeFaults))
	w.rec.Phase(history.PhaseFaults)
	load.Control.SetSurge(true)
	if w.cfg.Mixed > 0 {
		within, cancel := context.WithTimeout(ctx, w.cfg.Mixed)
		errs = append(errs, nem.Mixed(within, w.cfg.Families, w.cfg.AtOnce))
		cancel()
		errs = append(errs, nem.Once(ctx, nem.Harmless(w.cfg.Families))) // check C0 requires that each injected kind took effect
	} else {
		errs = append(errs, nem.Once(ctx, w.cfg.Families))
	}
	load.Control.SetSurge(false)
	if ctx.Err() != nil {
		return errors.Join(append(errs, ctx.Err())...) // no need to heal, because Execute removes the cluster
	}
	if err := nem.Heal(context.WithoutCancel(ctx)); err != nil {
		errs = append(errs, fmt.Errorf("the cluster did not recover after the last fault: %w", err))
	}
	w.rec.Phase(history.PhaseHealed)
	workload.Sleep(ctx, s.healed)
	errs = append(errs, w.untilEnough(ctx, w.lacksAfterFaults))
	load.Control.SetMode(workload.Quiet)
	w.rec.Phase(history.PhaseQuiet)
	last := workload.NewObserver(w.rec, workload.Place{Name: "spare", Dial: w.cluster.Group("spare").Namespace.DialContext}, w.cluster.Addresses())
	workload.Sleep(ctx, s.quiet)
	last.Look(ctx)
	load.Control.SetMode(workload.Closing)
	ended := make(chan error, 1)
	go func() { ended <- load.Wait() }()
	select {
	case err := <-ended:
		errs = append(errs, err)
	case <-time.After(closeWait):
		return errors.Join(append(errs, fmt.Errorf("a client did not close its session within %v", closeWait))...)
	}
	w.rec.Phase(history.PhaseClosed)
	workload.Sleep(ctx, s.quiet)
	last.Look(ctx)
	w.rec.Phase(history.PhaseEnd)
	return errors.Join(append(errs, ctx.Err())...)
}

// store stops the servers and writes the remaining files of the run.
func (w *world) store(nem *nemesis.Nemesis) error {
	w.test.LostNodes = nem.Lost()
	errs := []error{w.writer.Flush(), w.file.Close(), writeJSON(w.cfg.Dir, testFile, &w.test)}
	var events []any
	for _, e := range nem.Events() {
		events = append(events, e)
	}
	for _, c := range w.probe.Changes() {
		events = append(events, c)
	}
	errs = append(errs, writeLines(w.cfg.Dir, nemesisFile, events))
	if w.cfg.Scene != nil {
		errs = append(errs, w.stopAll())
	}
	for _, n := range w.cluster.Nodes {
		errs = append(errs, n.Stop())
	}
	for _, n := range w.cluster.Nodes[:w.cfg.Nodes] {
		errs = append(errs, w.audit(n))
	}
	w.log.detail("packets: %+v", w.cluster.Switch.Total())
	for c, n := range w.rec.Counts() {
		w.log.detail("%s %s %s: %d", c.F, c.Type, c.Result, n)
	}
	return errors.Join(errs...)
}

func readAppliedFile(path, node string) (*history.Audit, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readApplied(f, node)
}

// audit uses "seatkeeper debug log" to read the entries that a stopped node applied, and stores them.
func (w *world) audit(n *node.Node) error {
	path := filepath.Join(w.cfg.Dir, "nodes", n.Name, "applied.jsonl")
	out, err := w.cluster.Command("debug", "log", "--data-dir", n.DataDir())
	if err != nil {
		w.log.progress("cannot read the log of %s: %v", n.Name, err)
		return nil // the checkers report the missing log
	}
	if err := os.WriteFile(path, out, 0o644); err != nil {
		return err
	}
	final, err := readAppliedFile(path, n.Name)
	if err != nil {
		return err
	}
	if w.cluster.Audited {
		reported, err := readAppliedFile(n.Audit, n.Name)
		if err != nil {
			return err
		}
		for _, index := range n.Recoveries() {
			was, err := readAppliedFile(n.BeforeRecovery(index), n.Name)
			if err != nil {
				return err
			}
			reported = recovered(reported, was, index)
		}
		final = whole(final, reported)
	} else {
		w.log.detail("%s has no audit log, so the entries before its snapshot cannot be checked", n.Name)
	}
	return writeLines(w.cfg.Dir, auditFile(final.Node), final.Entries)
}
