package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// results holds all measurements for one section of the benchmarks page. No other data is needed to generate the
// section.
type results struct {
	// Took is the total time of the section's commands.
	Took  time.Duration
	Quick bool
	// Isolated is true if each command ran in a separate network namespace.
	Isolated bool
	// Version is the version of Seatkeeper that was measured.
	Version string
	// Commands lists the distinct commands that ran, in order.
	Commands []string
	// Rounds holds the reports of each round by run name. Every round measures all systems.
	Rounds []map[string]*load.Report
	// Single holds the reports of the benchmarks that measure only Seatkeeper, by run name.
	Single map[string][]*load.Report
}

// comparison holds the state of a running "peers compare" command.
type comparison struct {
	plan       plan
	seatkeeper string
	self       string
	began      time.Time
	// results holds the measurements for the page section that is currently being measured.
	results *results
}

func compare(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("compare", flag.ContinueOnError)
	seatkeeper := flags.String("seatkeeper", "bin/seatkeeper", "Seatkeeper binary to measure")
	out := flags.String("out", "docs/reference/benchmarks.md", "Markdown file to write")
	plots := flags.String("plots", "docs/bench", "directory for the plots, which the page links to with a relative path")
	keep := flags.String("keep", "bin/bench.json", "JSON file in which to save the results of this run")
	from := flags.String("from", "", "generate the sections from this file of saved results, without measuring")
	resume := flags.Bool("resume", false, "resume the interrupted run whose results are in the -keep file")
	quick := flags.Bool("quick", false, "run two short rounds as a smoke test; the figures are not reliable")
	rounds := flags.Int("rounds", 0, "number of rounds (default 3, or 2 with -quick)")
	names := flags.String("sections", strings.Join(sectionNames(), ","), "sections to write; the others keep their text in the -out file")
	if err := flags.Parse(args); err != nil {
		return err
	}
	chosen, err := chooseSections(*names)
	if err != nil {
		return err
	}
	c := &comparison{plan: fullPlan, seatkeeper: *seatkeeper, began: time.Now()}
	if *quick {
		c.plan = quickPlan
	}
	if *rounds > 0 {
		c.plan.rounds = *rounds
	}
	if c.self, err = os.Executable(); err != nil {
		return err
	}
	all := saved{}
	measuring := *from == "" || *resume
	switch {
	case *resume:
		err = all.read(*keep)
	case *from != "":
		err = all.read(*from)
	default:
		_ = all.read(*keep) // keep the results of the other sections, if there are any
		for _, s := range chosen {
			delete(all, s.name)
		}
	}
	if err != nil {
		return err
	}
	complete := func(s section) error {
		if measuring {
			if all[s.name] == nil {
				all[s.name] = &results{Quick: *quick, Single: map[string][]*load.Report{}}
			}
			c.results = all[s.name]
			if err := c.run(ctx, s, func() error { return all.write(*keep) }); err != nil {
				return err
			}
		}
		if all[s.name] == nil {
			return fmt.Errorf("%s has no results for it; choose the sections with -sections", *from)
		}
		return publish(s, all[s.name], *out, *plots)
	}
	var failed []string
	for _, s := range chosen {
		err := complete(s)
		if ctx.Err() != nil {
			return errors.Join(ctx.Err(), err)
		}
		if err != nil {
			c.progress("the section %s failed: %v", s.name, err)
			failed = append(failed, s.name)
			continue
		}
		fmt.Printf("Wrote the section %s of %s\n", s.name, *out)
	}
	if len(failed) > 0 {
		return fmt.Errorf("these sections failed and keep their old text: %s; use -resume to repeat only the missing measurements", strings.Join(failed, ", "))
	}
	return nil
}

// publish replaces one section of the page, and its plots.
func publish(s section, r *results, out, plots string) error {
	if s.draw != nil {
		if err := os.MkdirAll(plots, 0o755); err != nil {
			return err
		}
		if err := s.draw(r, plots); err != nil {
			return err
		}
	}
	link, err := filepath.Rel(filepath.Dir(out), plots)
	if err != nil {
		return err
	}
	old, err := os.ReadFile(out)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.WriteFile(out, page(saved{s.name: r}, string(old), filepath.ToSlash(link)), 0o644)
}

// run performs the measurements that a page section still lacks, and calls keep to save them. Each round alternates
// between the systems, so that changes in the machine's speed affect all systems.
func (c *comparison) run(ctx context.Context, s section, keep func() error) error {
	r, todo := c.results, s.runs(c)
	r.Isolated = todo.isolated && canIsolate(ctx, c.self)
	seen := map[string]int{}
	for _, each := range todo.single {
		seen[each.name]++
		if seen[each.name] <= len(r.Single[each.name]) {
			continue
		}
		c.progress("%s: %s", s.name, each.name)
		report, err := c.measure(ctx, each.args)
		if report == nil {
			return err
		}
		if err != nil {
			c.progress("warning: %v", err) // the page shows the refused requests and lost seats
		}
		r.Single[each.name] = append(r.Single[each.name], report)
		if err := keep(); err != nil {
			return err
		}
	}
	for i := len(r.Rounds); i < c.plan.rounds && len(todo.round) > 0; i++ {
		round, got := slices.Clone(todo.round), map[string]*load.Report{}
		if i%2 == 1 {
			slices.Reverse(round) // reverse every other round, so that no system always runs after the same other system
		}
		for _, each := range round {
			c.progress("%s: round %d of %d: %s", s.name, i+1, c.plan.rounds, each.name)
			var err error
			if got[each.name], err = c.measure(ctx, each.args); err != nil {
				return err
			}
		}
		r.Rounds = append(r.Rounds, got)
		if err := keep(); err != nil {
			return err
		}
	}
	return nil
}

// saved holds results by section name.
type saved map[string]*results

func (s saved) read(file string) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return fmt.Errorf("%s is not a valid file of results: %w", file, err)
	}
	return nil
}

func (s saved) write(file string) error {
	data, err := json.MarshalIndent(s, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, data, 0o644)
}

func (c *comparison) progress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%6s  %s\n", time.Since(c.began).Round(time.Second), fmt.Sprintf(format, args...))
}

// measure runs one command and reads its report. If the command prints a report and then fails, for example because a
// program lost its seat, measure returns both the report and the error.
func (c *comparison) measure(ctx context.Context, args []string) (*load.Report, error) {
	line := strings.Join(append([]string{filepath.Base(args[0])}, args[1:]...), " ")
	if !slices.Contains(c.results.Commands, line) {
		c.results.Commands = append(c.results.Commands, line)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	// Send an interrupt instead of killing the command, so that it can stop its servers.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 30 * time.Second
	if c.results.Isolated {
		isolate(cmd, c.self)
	}
	began := time.Now()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, failure := cmd.Output()
	if failure != nil {
		failure = fmt.Errorf("%s: %w: %s", line, failure, strings.TrimSpace(stderr.String()))
	}
	c.results.Took += time.Since(began)
	r := &load.Report{}
	if err := json.Unmarshal(out, r); err != nil {
		return nil, cmp.Or(failure, fmt.Errorf("%s: %w", line, err))
	}
	if r.Schema != load.Schema {
		return nil, cmp.Or(failure, errors.New(line+": the report has the unsupported schema "+r.Schema))
	}
	if args[0] == c.seatkeeper {
		if before := c.results.Version; before != "" && before != r.Version {
			return nil, fmt.Errorf("cannot resume: this is Seatkeeper %s, but the saved results are from %s; run the comparison again without -resume", r.Version, before)
		}
		c.results.Version = r.Version
	}
	return r, failure
}
