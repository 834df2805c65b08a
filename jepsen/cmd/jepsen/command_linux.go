package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/nemesis"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/run"
)

// settings holds the flags of all commands that start a run.
type settings struct {
	binary, store, families string
	only                    string
	nodes, atOnce           int
	seed                    uint64
	rate, hours             float64
	idle                    bool
	workload                string
}

func command(args []string, stdout, stderr io.Writer) int {
	if len(args) == 0 {
		fmt.Fprintln(stderr, "usage: jepsen run|short|long|mutants|replay|clean|can [flags]")
		return checker.ExitNotConclusive
	}
	var s settings
	f := flag.NewFlagSet("jepsen "+args[0], flag.ContinueOnError)
	f.SetOutput(stderr)
	f.StringVar(&s.binary, "binary", "bin/seatkeeper", "server binary, built without cgo")
	f.StringVar(&s.store, "store", "bin/jepsen", "directory in which runs are stored")
	f.StringVar(&s.families, "faults", "", "comma-separated faults to inject (default: all)")
	f.IntVar(&s.nodes, "nodes", 3, "number of nodes")
	f.IntVar(&s.atOnce, "at-once", 2, "maximum number of overlapping faults in a long run")
	f.Uint64Var(&s.seed, "seed", uint64(time.Now().UnixNano()), "seed that determines the fault schedule")
	f.Float64Var(&s.rate, "rate", 4, "operations per second for each client")
	f.Float64Var(&s.hours, "hours", 1, "duration of a long run in hours")
	f.StringVar(&s.only, "mutants", "", "comma-separated mutants to test (default: all)")
	f.StringVar(&s.workload, "workload", plain,
		"client workload: plain, rules (queue, bookings, borrowing, policies), balancer (behind a load balancer), both (plain and rules) or all")
	f.BoolVar(&s.idle, "idle", false, "start no clients, which makes the run inconclusive")
	if err := f.Parse(args[1:]); err != nil {
		return checker.ExitNotConclusive
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	c := &cli{settings: s, out: stdout, err: stderr}
	switch args[0] {
	case "run":
		return c.runs(ctx, 0)
	case "short":
		return c.short(ctx)
	case "long":
		return c.runs(ctx, time.Duration(s.hours*float64(time.Hour)))
	case "mutants":
		return c.mutants(ctx)
	case "replay":
		if f.NArg() != 1 {
			fmt.Fprintln(stderr, "usage: jepsen replay DIRECTORY")
			return checker.ExitNotConclusive
		}
		return c.judge(f.Arg(0))
	case "clean":
		return c.clean()
	case "can":
		if err := run.Possible(); err != nil {
			return c.fail("the harness cannot run on this machine: %s", strings.ReplaceAll(err.Error(), "\n", "; "))
		}
		return checker.ExitValid
	}
	fmt.Fprintf(stderr, "jepsen: unknown command %q\n", args[0])
	return checker.ExitNotConclusive
}

type cli struct {
	settings
	out, err io.Writer
}

func (c *cli) fail(format string, args ...any) int {
	fmt.Fprintf(c.err, "jepsen: "+format+"\n", args...)
	return checker.ExitNotConclusive
}

// chosen returns the kinds of fault that the -faults flag names, or all kinds if the flag is empty.
func (c *cli) chosen() ([]nemesis.Family, error) {
	if c.settings.families == "" {
		return nemesis.All(), nil
	}
	return nemesis.Named(strings.Split(c.settings.families, ",")...)
}

func (c *cli) config(name string, families []nemesis.Family) (run.Config, error) {
	binary, err := filepath.Abs(c.binary)
	if err != nil {
		return run.Config{}, err
	}
	store, err := filepath.Abs(c.store)
	if err != nil {
		return run.Config{}, err
	}
	return run.Config{Name: fmt.Sprintf("sk%d", os.Getpid()), Dir: filepath.Join(store, time.Now().UTC().Format("20060102T150405")+"-"+name),
		Binary: binary, Nodes: c.nodes, Seed: c.seed, Families: families, AtOnce: c.atOnce, Rate: c.rate, Idle: c.idle}, nil
}

// ready cleans up after crashed runs, and returns an error if a new run cannot start.
func (c *cli) ready() error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("root is required to create network namespaces, mounts and cgroups")
	}
	if _, err := os.Stat(c.binary); err != nil {
		return fmt.Errorf("server binary %s not found; run make build", c.binary)
	}
	cleaned, err := node.CleanAll()
	for _, name := range cleaned {
		fmt.Fprintf(c.out, "Removed the leftovers of run %s.\n", name)
	}
	return err
}

// The workloads.
const (
	plain    = "plain"
	rules    = "rules"
	balanced = "balancer"
)

// With several workloads, rulesShare divides the duration of a long run to give the time for the rules
// workload (queueing, bookings, borrowing and policies).
const rulesShare = 4

// ruledFaults are the default faults for the "rules" workload. The list covers every category of fault except restores
// and recoveries, which the checks R1 to R7 do not support.
const ruledFaults = "kill,pause,partition-leader,partition-ring,power-all,power-one-torn,hung-disk,full-disk,clock-jump,transfer,membership,delay,loss,client-cut,half-open,retry-storm"

// runs performs one run for each selected workload.
func (c *cli) runs(ctx context.Context, mixed time.Duration) int {
	if err := c.ready(); err != nil {
		return c.fail("%v", err)
	}
	families, err := c.chosen()
	if err != nil {
		return c.fail("%v", err)
	}
	ruled := slices.DeleteFunc(slices.Clone(families), func(f nemesis.Family) bool { return f.Name == "backup-restore" || f.Name == "old-nodes-return" })
	if c.settings.families == "" && mixed == 0 {
		if ruled, err = nemesis.Named(strings.Split(ruledFaults, ",")...); err != nil {
			return c.fail("%v", err)
		}
	}
	type part struct {
		workload string
		mixed    time.Duration
		families []nemesis.Family
	}
	both := []part{{plain, mixed - mixed/rulesShare, families}, {rules, mixed / rulesShare, ruled}}
	scenario := part{balanced, 0, run.BalancedFaults()}
	// The load balancer scenario has a fixed schedule, and needs a quorum while one node is down.
	fits := c.settings.families == "" && mixed == 0 && c.nodes >= 3
	var parts []part
	switch c.workload {
	case plain:
		return c.run(ctx, mixed, families, plain)
	case rules:
		if len(ruled) == 0 {
			return c.fail("the rules workload does not support restores and recoveries; select another fault, or use the plain workload")
		}
		return c.run(ctx, mixed, ruled, rules)
	case balanced:
		if !fits {
			return c.fail("the balancer workload has its own fault schedule and needs at least 3 nodes; use it with \"jepsen run\" and without -faults")
		}
		return c.run(ctx, 0, scenario.families, balanced)
	case "both", "all":
		parts = both
		if len(ruled) == 0 {
			fmt.Fprintln(c.out, "Skipping the rules workload, because it supports none of the selected faults.")
			parts = both[:1]
		}
		if c.workload == "all" && fits {
			parts = append(parts, scenario)
		}
	default:
		return c.fail("-workload must be plain, rules, balancer, both or all, not %q", c.workload)
	}
	code := checker.ExitValid
	var results []string
	for _, p := range parts {
		result := c.run(ctx, p.mixed, p.families, p.workload)
		if code = worseExitCode(code, result); ctx.Err() != nil {
			return code
		}
		results = append(results, p.workload+" workload "+strings.ToLower(verdicts[result]))
		fmt.Fprintln(c.out)
	}
	fmt.Fprintf(c.out, "Overall: %s (%s)\n", verdicts[code], strings.Join(results, ", "))
	return code
}

// worseExitCode combines the exit codes of two runs. An invalid result takes precedence over an inconclusive one.
func worseExitCode(a, b int) int {
	if a == checker.ExitInvalid || b == checker.ExitInvalid {
		return checker.ExitInvalid
	}
	return max(a, b)
}

func (c *cli) run(ctx context.Context, mixed time.Duration, families []nemesis.Family, workload string) int {
	name := fmt.Sprintf("seed%d", c.seed)
	if workload != plain {
		name += "-" + workload
	}
	cfg, err := c.config(name, families)
	if err != nil {
		return c.fail("%v", err)
	}
	cfg.Mixed, cfg.Ruled, cfg.Balanced = mixed, workload == rules, workload == balanced
	cfg.Progress = func(line string) { fmt.Fprintln(c.out, line) }
	fmt.Fprintf(c.out, "Running the %s workload on %d nodes with seed %d.\n", workload, c.nodes, c.seed)
	if err := run.Execute(ctx, cfg); err != nil {
		if ctx.Err() != nil {
			return c.fail("interrupted; the incomplete run in %s was not checked", cfg.Dir)
		}
		c.fail("%v", err)
	}
	return c.judge(cfg.Dir)
}

// judge checks a stored run and prints its verdicts.
func (c *cli) judge(dir string) int {
	report, err := run.Judge(dir)
	if err != nil {
		return c.fail("%s: %v", dir, err)
	}
	printVerdict(c.out, report)
	fmt.Fprintf(c.out, "Report: %s\n", filepath.Join(dir, "index.html"))
	return report.Exit()
}

// verdicts maps each exit code to the verdict that the command prints.
var verdicts = map[int]string{checker.ExitValid: "VALID", checker.ExitInvalid: "INVALID", checker.ExitNotConclusive: "INCONCLUSIVE"}

// shownCases limits how many findings of one check are printed to the console. The HTML report lists more findings.
const shownCases = 3

// printVerdict prints the checks that did not pass, followed by the verdict.
func printVerdict(out io.Writer, report *checker.Report) {
	passed := 0
	for _, v := range report.Verdicts {
		if v.Result == checker.Valid {
			passed++
			continue
		}
		outcome := "is inconclusive"
		if v.Result == checker.Invalid {
			outcome = "failed"
		}
		fmt.Fprintf(out, "Check %s (%s) %s:\n", v.Name, v.Title, outcome)
		shown := v.Evidence[:min(len(v.Evidence), shownCases)]
		for _, e := range shown {
			fmt.Fprintf(out, "    %s\n", e)
		}
		if v.Cases > len(shown) {
			fmt.Fprintf(out, "    and %d more\n", v.Cases-len(shown))
		}
	}
	fmt.Fprintf(out, "%s: %d of %d checks passed", verdicts[report.Exit()], passed, len(report.Verdicts))
	if activity := report.Of("C0"); activity != nil {
		fmt.Fprintf(out, " (%s)", activity.Summary)
	}
	fmt.Fprintln(out)
}

func (c *cli) clean() int {
	cleaned, err := node.CleanAll()
	for _, name := range cleaned {
		fmt.Fprintf(c.out, "Removed the leftovers of run %s.\n", name)
	}
	if err != nil {
		return c.fail("%v", err)
	}
	if len(cleaned) == 0 {
		fmt.Fprintln(c.out, "There is nothing to clean up.")
	}
	return checker.ExitValid
}
