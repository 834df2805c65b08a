package dev

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/bench"
	"github.com/seatkeeper/seatkeeper/bench/load"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// benchFlags holds the flags that all benchmarks share.
type benchFlags struct {
	feature            string
	tenants            []string
	nodes, port        int
	dir                string
	serverCPUs, myCPUs []int
	settings           []string // additional environment variables for the servers
	binary             string   // the binary that the servers run; empty means the current executable
}

// addOwn registers the flags that configure the benchmark's cluster and pin processes to CPUs.
func (f *benchFlags) addOwn(cmd *cobra.Command) {
	p := cmd.PersistentFlags()
	p.StringVar(&f.feature, "feature", "seat", "feature to check out; with --addr, its pool must have a seat for each client")
	p.StringSliceVar(&f.tenants, "tenants", nil, "with --addr, tenants to distribute the clients across (default: --tenant)")
	p.IntVar(&f.nodes, "nodes", 3, "number of servers to start if --addr is not given")
	p.IntVar(&f.port, "port", 0, "API port of the first server (default: any free port)")
	p.StringVar(&f.dir, "data-dir", "", "directory for the servers' data (default: a temporary directory on disk, removed on exit)")
	p.IntSliceVar(&f.serverCPUs, "server-cpus", nil, "CPUs to pin the servers to, for example 0 (Linux only)")
	p.IntSliceVar(&f.myCPUs, "client-cpus", nil, "CPUs to pin the clients to, for example 1 (Linux only)")
}

// loadFlags holds the flags of a benchmark that increases the load in steps.
type loadFlags struct {
	clients          []int
	warmup, duration time.Duration
	rate             float64
}

func (f *loadFlags) add(cmd *cobra.Command, clients []int) {
	cmd.Flags().IntSliceVar(&f.clients, "clients", clients, "number of concurrent clients; each number in the list is one step")
	f.addTimes(cmd)
	cmd.Flags().Float64Var(&f.rate, "rate", 0, "total operations per second, with latency measured from each operation's scheduled start (open loop); 0 sends as fast as responses arrive")
}

func (f *loadFlags) addTimes(cmd *cobra.Command) {
	cmd.Flags().DurationVar(&f.duration, "duration", 10*time.Second, "measurement time for each step")
	cmd.Flags().DurationVar(&f.warmup, "warmup", 2*time.Second, "warm-up time before each step, which is not measured")
}

func BenchCommand(a *cli.App) *cobra.Command {
	var f benchFlags
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark a cluster's throughput, failover, fairness and scalability",
		Long: `Measure a cluster's performance from the clients' point of view.

Do not run this command against a production cluster, because it generates as much load
as it can.

With --addr, the benchmark uses a running cluster. Otherwise it starts three servers on
loopback, with their data on a real disk, and removes them afterward. Absolute numbers
depend on the machine, so compare the ratios within one run.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	f.addOwn(cmd)
	cmd.AddCommand(benchFleetCommand(a, &f), benchSiteCommand(a, &f), benchDistanceCommand(a, &f), benchRelayCommand(a), benchProgramsCommand(a),
		benchCycleCommand(a, &f), benchHeartbeatCommand(a, &f), benchFailoverCommand(a, &f),
		benchSurgeCommand(a, &f), benchMillionCommand(a, &f), benchAggressorsCommand(a, &f), benchEchoCommand(a))
	return cmd
}

func benchCycleCommand(a *cli.App, f *benchFlags) *cobra.Command {
	b := bench.Cycle{Probe: 2 * time.Second}
	cmd := &cobra.Command{
		Use:   "cycle",
		Short: "Measure checkout and check-in against gRPC and disk baselines",
		Long: `Each client repeatedly checks out a seat and checks it in. Every cycle creates a new
lease in the same session, or in a new session with --fresh.

The same run measures three baselines: a gRPC echo, an fsync and a Raft round trip. It
also measures them in sequence, as a single checkout encounters them, so that the
results can be given as a fraction of these limits.`,
		Example:     `  seatkeeper bench cycle --clients 1,64 --via sdk`,
		Annotations: cli.Traits(cli.PerTenant, cli.OwnTimeouts),
		Args:        cobra.NoArgs,
	}
	var l loadFlags
	l.add(cmd, []int{1, 64, 256})
	cmd.Flags().StringVar(&b.Via, "via", bench.ViaRaw, "how to send requests: raw (one gRPC call each), pipeline (one shared stream per connection) or sdk (Go SDK sessions)")
	cmd.Flags().BoolVar(&b.Fresh, "fresh", false, "open and close a session in each cycle")
	cmd.Flags().BoolVar(&b.Limits, "limits", true, "also measure the gRPC echo, fsync and Raft round-trip baselines")
	cmd.Flags().DurationVar(&b.Probe, "probe", b.Probe, "measurement time for each baseline")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		b.Clients = l.clients
		b.Warmup = l.warmup
		b.Duration = l.duration
		b.Rate = l.rate
		return measure(a, cmd, *f, benchNeeds{seats: maxOf(l.clients), clients: maxOf(l.clients)}, b)
	}
	return cmd
}

func benchHeartbeatCommand(a *cli.App, f *benchFlags) *cobra.Command {
	b := bench.Heartbeat{PerMessage: bench.DefaultPerMessage, Window: bench.DefaultWindow}
	cmd := &cobra.Command{
		Use:         "heartbeat",
		Short:       "Measure replicated lease renewals",
		Example:     `  seatkeeper bench heartbeat --sessions 20000`,
		Annotations: cli.Traits(cli.PerTenant, cli.OwnTimeouts),
		Args:        cobra.NoArgs,
	}
	var l loadFlags
	l.add(cmd, []int{1, 64})
	cmd.Flags().StringSliceVar(&b.Forms, "form", bench.Forms, "kinds of heartbeat to measure")
	cmd.Flags().IntVar(&b.Sessions, "sessions", 0, "total number of sessions, divided among the clients (default: as many as the clients need)")
	cmd.Flags().IntVar(&b.PerMessage, "per-message", b.PerMessage, "sessions renewed per message in batched heartbeats")
	cmd.Flags().IntVar(&b.Window, "window", b.Window, "messages in flight per stream")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		b.Clients = l.clients
		b.Warmup = l.warmup
		b.Duration = l.duration
		b.Rate = l.rate
		return measure(a, cmd, *f, benchNeeds{seats: b.Need(), clients: maxOf(l.clients)}, b)
	}
	return cmd
}

func benchFailoverCommand(a *cli.App, f *benchFlags) *cobra.Command {
	b := bench.Failover{Kills: 50, Clients: 16, Rest: 500 * time.Millisecond}
	cmd := &cobra.Command{
		Use:         "failover",
		Short:       "Measure the time from a leader crash to the next successful checkout",
		Example:     `  seatkeeper bench failover --kills 10`,
		Annotations: cli.Traits(cli.OwnTimeouts),
		Args:        cobra.NoArgs,
	}
	cmd.Flags().IntVar(&b.Kills, "kills", b.Kills, "number of times to kill the leader with SIGKILL")
	cmd.Flags().BoolVar(&b.Freeze, "freeze", false, "freeze the leader until it is replaced, like a machine that has lost its power")
	cmd.Flags().IntVar(&b.Clients, "clients", b.Clients, "number of raw gRPC clients, and also of SDK clients, that check out continuously")
	cmd.Flags().DurationVar(&b.Rest, "rest", b.Rest, "time to run with all nodes up between two kills")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return measure(a, cmd, *f, benchNeeds{seats: 2 * b.Clients, clients: b.Clients, own: true}, b)
	}
	return cmd
}

func benchSurgeCommand(a *cli.App, f *benchFlags) *cobra.Command {
	b := bench.Surge{Quiet: 4, QuietRate: 100, Aggressive: 500}
	cmd := &cobra.Command{
		Use:   "surge",
		Short: "Measure how an aggressive tenant affects a quiet one",
		Long: `Measure a quiet tenant alone, and then while another tenant floods the cluster. The
other tenant's clients first retry as the SDK does. Then they ignore every rejection,
either on a connection each or on shared streams.

On a small machine, pin the servers and clients to different CPUs with --server-cpus 0
--client-cpus 1.`,
		Example:     `  seatkeeper bench surge --server-cpus 0 --client-cpus 1`,
		Annotations: cli.Traits(cli.OwnTimeouts),
		Args:        cobra.NoArgs,
	}
	var l loadFlags
	l.addTimes(cmd)
	cmd.Flags().IntVar(&b.Quiet, "quiet", b.Quiet, "number of clients of the quiet tenant")
	cmd.Flags().Float64Var(&b.QuietRate, "quiet-rate", b.QuietRate, "cycles per second of the quiet tenant")
	cmd.Flags().IntVar(&b.Aggressive, "aggressive", b.Aggressive, "number of clients of the aggressive tenant")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		b.Warmup, b.Duration = l.warmup, l.duration
		return measure(a, cmd, *f, benchNeeds{seats: 4 * (b.Aggressive + 100), tenants: 2}, surge{b})
	}
	return cmd
}

func benchMillionCommand(a *cli.App, f *benchFlags) *cobra.Command {
	b := bench.Million{Leases: 1_000_000, PerSession: 1, Few: 1000, Expiring: 100_000, Clients: 16,
		Lifespan: 30 * time.Second, Grace: time.Second, Restart: true}
	cmd := &cobra.Command{
		Use:         "million",
		Short:       "Measure latency, memory, expiry, restarts and snapshots with a million leases",
		Example:     `  seatkeeper bench million --leases 100000 --expiring 10000`,
		Annotations: cli.Traits(cli.OwnTimeouts),
		Args:        cobra.NoArgs,
	}
	var l loadFlags
	l.addTimes(cmd)
	cmd.Flags().IntVar(&b.Leases, "leases", b.Leases, "number of leases to create")
	cmd.Flags().IntVar(&b.Few, "few", b.Few, "number of leases for the baseline measurement")
	cmd.Flags().IntVar(&b.PerSession, "per-session", b.PerSession, "leases per session, all created by one checkout")
	cmd.Flags().IntVar(&b.Expiring, "expiring", b.Expiring, "number of leases that expire at the same time; 0 skips the expiry test")
	cmd.Flags().DurationVar(&b.Lifespan, "lifespan", b.Lifespan, "TTL of the leases in the expiry test; must be longer than it takes to create them")
	cmd.Flags().IntVar(&b.Clients, "clients", b.Clients, "number of clients that check out and check in during the test")
	cmd.Flags().BoolVar(&b.Restart, "restart", b.Restart, "kill and restart all servers at the end")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		b.Warmup, b.Duration = l.warmup, l.duration
		// The benchmark creates few log entries, because each entry holds many leases. With the default snapshot
		// interval, there might be no snapshot to measure.
		f.settings = []string{fmt.Sprintf("SEATKEEPER_SNAPSHOTS_ENTRIES=%d", millionSnapshots)}
		return measure(a, cmd, *f, benchNeeds{seats: b.Clients, clients: b.Clients, tenants: bench.MillionTenants, million: &b, own: true}, b)
	}
	return cmd
}

// millionSnapshots is the number of log entries between snapshots in "bench million". The interval is a quarter of the
// server's default.
const millionSnapshots = 8192

// benchAggressorsCommand returns a hidden command that floods the cluster with requests. "bench surge" runs the command
// in a child process.
func benchAggressorsCommand(a *cli.App, f *benchFlags) *cobra.Command {
	var g bench.Aggression
	cmd := &cobra.Command{Use: "aggressors", Hidden: true, Annotations: cli.Traits(cli.PerTenant, cli.OwnTimeouts), Args: cobra.NoArgs}
	var l loadFlags
	l.addTimes(cmd)
	cmd.Flags().IntVar(&g.Clients, "clients", 500, "clients")
	cmd.Flags().StringVar(&g.Style, "style", bench.StylePolite, "polite, rude or streamed")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := load.GiveWay(); err != nil {
			return fmt.Errorf("failed to lower the priority of the aggressive clients: %w", err)
		}
		g.Working = func() { fmt.Fprintln(a.Stderr, aggressorsWork) }
		g.Tenant = a.Cfg.Client.Tenant
		g.Warmup = l.warmup
		g.Duration = l.duration
		return measure(a, cmd, *f, benchNeeds{seats: g.Clients}, g)
	}
	return cmd
}

// aggressorsWork is the line that the child process of "bench surge" prints when it starts to flood the cluster.
const aggressorsWork = "aggressors work"

// watchedText collects a process's output and runs a callback when a given word appears in it.
type watchedText struct {
	strings.Builder
	word string
	seen func()
}

func (w *watchedText) Write(p []byte) (int, error) {
	n, err := w.Builder.Write(p)
	if strings.Contains(w.String(), w.word) {
		w.seen()
	}
	return n, err
}

// surge wraps bench.Surge so that the clients that flood the cluster run in a child process.
type surge struct{ bench.Surge }

func (s surge) Run(ctx context.Context, t *bench.Target, r *load.Report) error {
	s.Aggressors = func(ctx context.Context, g bench.Aggression, working func()) (*load.Report, error) {
		binary, err := os.Executable()
		if err != nil {
			return nil, err
		}
		cmd := exec.CommandContext(ctx, binary, "bench", "aggressors", "--addr", strings.Join(t.Addresses, ","),
			"--tenant", g.Tenant, "--feature", t.Feature, "--clients", strconv.Itoa(g.Clients), "--style", g.Style,
			"--warmup", g.Warmup.String(), "--duration", g.Duration.String(), "-o", "json")
		cmd.Env = WithoutSettings(os.Environ())
		if t.Token != "" {
			cmd.Env = append(cmd.Env, "SEATKEEPER_TOKEN="+t.Token)
		}
		said := &watchedText{word: aggressorsWork, seen: working}
		cmd.Stderr = said
		out, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("%w: %s", err, cli.OneLine(said.String()))
		}
		got := &load.Report{}
		return got, json.Unmarshal(out, got)
	}
	return s.Surge.Run(ctx, t, r)
}

func measure(a *cli.App, cmd *cobra.Command, f benchFlags, needs benchNeeds, b bench.Benchmark) (err error) {
	ctx, stop := signal.NotifyContext(cmd.Context(), cli.StopSignals...)
	defer stop()
	running := a.Flags["client.addr"] != ""
	a.IgnoreFlags(cmd, "it always connects directly", "proxy")
	if !running {
		a.IgnoreFlags(cmd, "it starts its own servers without --addr", "tenant", "cacert", "client-cert", "client-key")
	} else if len(f.tenants) > 0 {
		a.IgnoreFlags(cmd, "--tenants takes precedence", "tenant")
	}
	if err := cmp.Or(cli.Needs(cmd, running, "with --addr", "tenants"),
		cli.Needs(cmd, !running, "without --addr, when the benchmark starts its own servers", "nodes", "port", "data-dir", "server-cpus")); err != nil {
		return err
	}
	t, end, err := benchTarget(ctx, a, f, needs)
	defer func() { err = errors.Join(err, end()) }()
	if err != nil {
		return err
	}
	if len(f.myCPUs) > 0 {
		if err := load.Pin(f.myCPUs); err != nil {
			return fmt.Errorf("--client-cpus: %w", err)
		}
		runtime.GOMAXPROCS(len(f.myCPUs))
	}
	t.Peer = func() (bench.Peer, error) { return startEcho(ctx) }
	r := load.NewReport(cmd.Name(), "seatkeeper", cli.BuildVersion(), t.DataDir)
	r.Settings = benchSettings(cmd, t)
	if f.binary != "" {
		if r.Version, err = t.LeaderVersion(ctx); err != nil {
			return err
		}
	}
	if cli.IsTerminal(a.Stderr) {
		t.Progress = NewStepBar(a.Stderr).step
	}
	if err := t.Measure(ctx, r, b); err != nil {
		if ctx.Err() != nil && cmd.Context().Err() == nil {
			return cli.Exitf(cli.ExitError1, "the benchmark was interrupted, so there are no results")
		}
		return cli.APIError(err)
	}
	if err := a.Print(r, func(out *cli.Table) { DrawBench(out, r) }); err != nil || needs.verdict == nil {
		return err
	}
	return needs.verdict(r)
}

// benchSettings returns the values of the benchmark's flags, including defaults.
func benchSettings(cmd *cobra.Command, t *bench.Target) map[string]string {
	s := map[string]string{"nodes": strconv.Itoa(len(t.Addresses)), "tenants": strconv.Itoa(len(t.Tenants))}
	for _, name := range []string{"clients", "duration", "warmup", "rate", "via", "fresh", "form", "sessions", "per-message", "window", "kills", "quiet", "quiet-rate",
		"aggressive", "leases", "few", "per-session", "expiring", "lifespan", "server-cpus", "client-cpus",
		"phases", "programs", "idle", "hold", "storm-holders", "storm-callers", "storm-duration", "connections", "profile", "server-binary",
		"raft-timeout", "round-trip", "freeze", "steps", "step-duration", "starts", "waiters", "wait-features"} {
		if flag := cmd.Flags().Lookup(name); flag != nil && flag.Value.String() != "[]" && flag.Value.String() != "" {
			s[name] = strings.Trim(flag.Value.String(), "[]")
		}
	}
	return s
}

func maxOf(list []int) int {
	most := 1
	for _, n := range list {
		most = max(most, n)
	}
	return most
}
