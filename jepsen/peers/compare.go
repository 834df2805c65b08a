package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// results holds all measurements of one comparison. The benchmarks page is generated from these results
// alone.
type results struct {
	Began, Ended time.Time
	Quick        bool
	// Commands lists the distinct commands that ran, in order.
	Commands []string
	// Rounds holds the reports of each round by run name. Every round measures all systems.
	Rounds []map[string]*load.Report
	// Single holds the reports of the benchmarks that measure only Seatkeeper, by run name.
	Single map[string][]*load.Report
}

// Names of the runs of a round.
const (
	runCycle     = "cycle"
	runSDK       = "cycle, Go SDK"
	runHeartbeat = "heartbeat"
	runEtcd      = "etcd"
	runRedis     = "redis"
)

// plan holds the sizes and durations of the benchmarks.
type plan struct {
	rounds             int
	clients, beatCount string
	duration, warmup   string // for each step of the cycle benchmark
	beatTime, beatWarm string // for each step of the heartbeat benchmark
	probe              string
	sessions           string
	singleTime         string // for each step of the Seatkeeper-only benchmarks
	surgeTime          string // for each step of the surge benchmark

	kills, leases, fall        string
	steadyRate, steadySessions string
	expiryLife                 string
}

// The full plan finishes within 25 minutes on two idle cores.
var (
	fullPlan = plan{rounds: 3, clients: "1,64,256", beatCount: "1,64", duration: "4s", warmup: "1s", beatTime: "3s", beatWarm: "1s", probe: "1500ms",
		sessions: "20000", kills: "50", leases: "1000000", fall: "100000", steadySessions: "100000", steadyRate: "2500", singleTime: "10s", surgeTime: "10s", expiryLife: "30s"}
	quickPlan = plan{rounds: 2, clients: "1,64", beatCount: "64", duration: "1500ms", warmup: "500ms", beatTime: "1500ms", beatWarm: "500ms", probe: "500ms",
		sessions: "2000", kills: "5", leases: "50000", fall: "10000", steadySessions: "5000", steadyRate: "125", singleTime: "2s", surgeTime: "1s", expiryLife: "10s"}
)

// comparison is a comparison in progress.
type comparison struct {
	plan       plan
	seatkeeper string
	self       string
	results    *results
}

func compare(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("compare", flag.ContinueOnError)
	seatkeeper := flags.String("seatkeeper", "bin/seatkeeper", "Seatkeeper binary to measure")
	out := flags.String("out", "docs/benchmarks.md", "Markdown file to write")
	plots := flags.String("plots", "docs/bench", "directory for the plots, which the page links to with a relative path")
	keep := flags.String("keep", "bin/bench.json", "JSON file in which to save all results")
	from := flags.String("from", "", "generate the page from this file of saved results, without measuring")
	resume := flags.Bool("resume", false, "resume the interrupted run whose results are in the -keep file")
	quick := flags.Bool("quick", false, "run two short rounds as a smoke test; the figures are not reliable")
	rounds := flags.Int("rounds", 0, "number of rounds (default 3, or 2 with -quick)")
	if err := flags.Parse(args); err != nil {
		return err
	}
	r := &results{}
	if *resume {
		*from = *keep
	}
	if *from != "" {
		data, err := os.ReadFile(*from)
		if err != nil {
			return err
		}
		if err := json.Unmarshal(data, r); err != nil {
			return err
		}
	}
	if *from == "" || *resume {
		c := &comparison{plan: fullPlan, seatkeeper: *seatkeeper, results: r}
		if *quick {
			c.plan = quickPlan
		}
		if *rounds > 0 {
			c.plan.rounds = *rounds
		}
		r.Quick = *quick
		if err := c.run(ctx, *keep); err != nil {
			return err
		}
	}
	if err := drawPlots(r, *plots); err != nil {
		return err
	}
	link, err := filepath.Rel(filepath.Dir(*out), *plots)
	if err != nil {
		return err
	}
	if err := os.WriteFile(*out, page(r, filepath.ToSlash(link)), 0o644); err != nil {
		return err
	}
	fmt.Printf("\nWrote %s and %s/*.svg\n", *out, *plots)
	return nil
}

// run performs all measurements. It alternates between the systems in each round, so that changes in the
// machine's speed affect all of them.
func (c *comparison) run(ctx context.Context, keep string) error {
	var err error
	if c.self, err = os.Executable(); err != nil {
		return err
	}
	r, p := c.results, c.plan
	if r.Began.IsZero() {
		r.Began, r.Single = time.Now().UTC().Truncate(time.Second), map[string][]*load.Report{}
	}
	ours := func(bench string, args ...string) []string {
		return append([]string{c.seatkeeper, "bench", bench, "-o", "json"}, args...)
	}
	cycle := func(args ...string) []string {
		return ours("cycle", append(args, "--clients", p.clients, "--duration", p.duration, "--warmup", p.warmup)...)
	}
	peer := func(system, duration, warmup string) []string {
		return []string{c.self, "run", "-system", system, "-clients", p.clients, "-duration", duration, "-warmup", warmup,
			"-heartbeats", p.beatCount, "-heartbeat-duration", p.beatTime}
	}
	round := []struct {
		name string
		args []string
	}{
		{runCycle, cycle("--probe", p.probe)},
		{runSDK, cycle("--via", "sdk", "--limits=false")},
		{runEtcd, peer("etcd", p.duration, p.warmup)},
		{runHeartbeat, ours("heartbeat", "--clients", p.beatCount, "--duration", p.beatTime, "--warmup", p.beatWarm, "--sessions", p.sessions)},
		{runRedis, peer("redis", p.duration, p.warmup)},
	}
	for i := range p.rounds {
		if i > 0 {
			slices.Reverse(round) // A B B A order, so that no system always runs after the same one
		}
		if i < len(r.Rounds) {
			continue
		}
		got := map[string]*load.Report{}
		for _, each := range round {
			c.progress("round %d of %d: %s", i+1, p.rounds, each.name)
			if got[each.name], err = c.measure(ctx, each.args); err != nil {
				return err
			}
		}
		r.Rounds = append(r.Rounds, got)
		if err := r.keep(keep); err != nil {
			return err
		}
	}
	done := map[string]int{}
	for name, reports := range r.Single {
		done[name] = len(reports)
	}
	// Run these benchmarks three times, because a single p99 depends on a few samples and is noisy on a
	// shared machine.
	steady := ours("heartbeat", "--form", "unary", "--clients", "64", "--sessions", p.steadySessions, "--rate", p.steadyRate, "--duration", p.singleTime, "--warmup", p.warmup)
	surge := ours("surge", "--duration", p.surgeTime, "--warmup", p.warmup, "--server-cpus", "0", "--client-cpus", "1")
	million := ours("million", "--leases", p.leases, "--expiring", p.fall, "--duration", p.singleTime, "--warmup", p.warmup, "--lifespan", p.expiryLife)
	for _, each := range []struct {
		name string
		args []string
	}{
		{"steady", steady},
		{"surge", surge},
		{"million", million},
		{"failover", ours("failover", "--kills", p.kills)},
		{"steady", steady},
		{"surge", surge},
		{"million", million},
		{"steady", steady},
		{"surge", surge},
		{"million", million},
	} {
		if done[each.name] > 0 {
			done[each.name]--
			continue
		}
		c.progress("%s", each.name)
		report, err := c.measure(ctx, each.args)
		if err != nil {
			return err
		}
		r.Single[each.name] = append(r.Single[each.name], report)
		if err := r.keep(keep); err != nil {
			return err
		}
	}
	return nil
}

// keep saves the results so far to a file.
func (r *results) keep(file string) error {
	r.Ended = time.Now().UTC().Truncate(time.Second)
	data, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, data, 0o644)
}

func (c *comparison) progress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%6s  %s\n", time.Since(c.results.Began).Round(time.Second), fmt.Sprintf(format, args...))
}

// measure runs one command and reads its report.
func (c *comparison) measure(ctx context.Context, args []string) (*load.Report, error) {
	line := strings.Join(append([]string{filepath.Base(args[0])}, args[1:]...), " ")
	if !slices.Contains(c.results.Commands, line) {
		c.results.Commands = append(c.results.Commands, line)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	// Send an interrupt instead of killing the command, so that it can stop its servers.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 30 * time.Second
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", line, err, strings.TrimSpace(stderr.String()))
	}
	r := &load.Report{}
	if err := json.Unmarshal(out, r); err != nil {
		return nil, fmt.Errorf("%s: %w", line, err)
	}
	if r.Schema != load.Schema {
		return nil, errors.New(line + ": the report has the unsupported schema " + r.Schema)
	}
	if rounds := c.results.Rounds; len(rounds) > 0 && args[0] == c.seatkeeper && r.Version != rounds[0][runCycle].Version {
		return nil, fmt.Errorf("cannot resume: this is Seatkeeper %s, but the saved results are from %s; run the whole comparison again without -resume", r.Version, rounds[0][runCycle].Version)
	}
	return r, nil
}
