package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/run"
)

// trials limits how often an inconclusive scenario is attempted. A conclusive result is never retried, even if the
// result is unexpected.
const trials = 3

const verdictCaught = "caught"

// mutantRow is one row of the results table. A row describes a scenario that ran with a deliberate bug (a mutant), or
// the same scenario without the bug.
type mutantRow struct {
	bug, what, faults, checker, verdict, evidence string
	took                                          time.Duration
	code                                          int
}

// mutants runs one scenario for each deliberate bug (mutant) and verifies that the expected check fails. Each scenario
// must also pass without the bug, because otherwise a failure would prove nothing. The exit code is 0 on success, 1 if
// a mutant was missed, and 2 if the result is inconclusive.
func (c *cli) mutants(ctx context.Context) int {
	if err := c.ready(); err != nil {
		return c.fail("%v", err)
	}
	began := time.Now()
	list := slices.DeleteFunc(run.Mutants(), func(m run.Mutant) bool {
		return c.only != "" && !slices.Contains(strings.Split(c.only, ","), m.Name)
	})
	if len(list) == 0 {
		return c.fail("unknown mutant %q; jepsen/run/mutants.go lists the names", c.only)
	}
	fmt.Fprintf(c.out, "Testing %d mutants with seed %d. Each scenario first runs without a mutant.\n", len(list), c.seed)
	var rows []mutantRow
	for i, m := range list {
		if !slices.ContainsFunc(list[:i], func(x run.Mutant) bool { return x.Scene == m.Scene }) {
			rows = append(rows, c.control(ctx, m.Scene, list)...)
		}
		rows = append(rows, c.mutant(ctx, m))
		if ctx.Err() != nil {
			return c.fail("interrupted")
		}
	}
	var table bytes.Buffer
	printTable(&table, rows)
	caught := 0
	for _, r := range rows {
		if r.verdict == verdictCaught {
			caught++
		}
	}
	outcome := map[int]string{checker.ExitValid: "PASSED", checker.ExitInvalid: "FAILED", checker.ExitNotConclusive: "INCONCLUSIVE"}[worst(rows)]
	summary := fmt.Sprintf("%s: caught %d of %d mutants in %.0fs with seed %d\n", outcome, caught, len(list), time.Since(began).Seconds(), c.seed)
	table.WriteString(summary)
	fmt.Fprint(c.out, summary)
	path := filepath.Join(c.store, began.UTC().Format("20060102T150405")+"-mutants.txt")
	if err := os.WriteFile(path, table.Bytes(), 0o644); err != nil {
		return c.fail("%v", err)
	}
	fmt.Fprintf(c.out, "Report: %s\n", path)
	return worst(rows)
}

// worst returns the exit code for all rows. An undetected bug takes precedence over an inconclusive result.
func worst(rows []mutantRow) int {
	code := checker.ExitValid
	for _, r := range rows {
		if r.code == checker.ExitInvalid {
			return checker.ExitInvalid
		}
		code = max(code, r.code)
	}
	return code
}

// try repeats a scenario until the result is conclusive or the attempts are used up.
func (c *cli) try(ctx context.Context, name string, s *run.Scene, m run.Mutant, only ...string) (*run.Trial, error) {
	var t *run.Trial
	for n := range trials {
		cfg, err := c.config(fmt.Sprintf("mutant-%s-%d", name, n+1), nil)
		if err != nil {
			return nil, err
		}
		cfg.Seed, cfg.Bug, cfg.Early = c.seed+uint64(n), m.Client, m.Name != ""
		if m.Server != "" {
			cfg.Env = []string{"SEATKEEPER_MUTANT=" + m.Server}
		}
		if t, err = run.Try(ctx, cfg, s, only...); err != nil || ctx.Err() != nil {
			return nil, cmp.Or(err, ctx.Err())
		}
		sure := t.Unsure == ""
		for _, v := range t.Verdicts {
			if v.Result == checker.Invalid {
				return t, nil // a violation is conclusive, even if something else went wrong
			}
			sure = sure && v.Result == checker.Valid
		}
		if sure {
			return t, nil
		}
		fmt.Fprintf(c.out, "%s: attempt %d of %d was inconclusive: %s\n", name, n+1, trials, cmp.Or(t.Unsure, "the checker had too little data"))
	}
	return t, nil
}

// control runs a scenario without any deliberate bug. The run uses the checks of all given mutants that use this
// scenario.
func (c *cli) control(ctx context.Context, s *run.Scene, list []run.Mutant) (rows []mutantRow) {
	var names []string
	for _, m := range list {
		if m.Scene == s && !slices.Contains(names, m.Checker) {
			names = append(names, m.Checker)
		}
	}
	t, err := c.try(ctx, "none-"+s.Name, s, run.Mutant{}, names...)
	for _, name := range names {
		rows = append(rows, controlRow(run.Mutant{Name: "(" + s.Name + ")", What: "no mutant", Checker: name, Scene: s}, t, err))
	}
	return c.printRows(rows...)
}

// controlRow evaluates a scenario that ran without a deliberate bug, so the check must have passed.
func controlRow(m run.Mutant, t *run.Trial, err error) mutantRow {
	r := row(m, t, err)
	switch {
	case err != nil:
	case t.Of(m.Checker).Result == checker.Invalid:
		r.verdict = "FAILED WITHOUT A MUTANT"
	case t.Of(m.Checker).Result == checker.Valid && t.Unsure == "":
		r.verdict, r.code = "valid", checker.ExitValid
	}
	return r
}

func (c *cli) mutant(ctx context.Context, m run.Mutant) mutantRow {
	t, err := c.try(ctx, m.Name, m.Scene, m, m.Checker)
	return c.printRows(mutantResult(m, t, err))[0]
}

// mutantResult evaluates a scenario that ran with a deliberate bug, so the check must have failed.
func mutantResult(m run.Mutant, t *run.Trial, err error) mutantRow {
	r := row(m, t, err)
	switch {
	case err != nil:
	case t.Of(m.Checker).Result == checker.Invalid:
		r.verdict, r.code = verdictCaught, checker.ExitValid
	case t.Of(m.Checker).Result == checker.Valid && t.Unsure == "":
		r.verdict, r.code = "MISSED", checker.ExitInvalid
	}
	return r
}

// row returns a table row with the evidence from one run of a scenario. The row's verdict is "inconclusive" until the
// caller changes it.
func row(m run.Mutant, t *run.Trial, err error) mutantRow {
	r := mutantRow{bug: m.Name, what: m.What, faults: strings.Join(slices.Compact(slices.Clone(m.Scene.Faults)), ", "), checker: m.Checker,
		verdict: "inconclusive", code: checker.ExitNotConclusive}
	r.faults = cmp.Or(r.faults, "none")
	if err != nil {
		r.evidence = err.Error()
		return r
	}
	v := t.Of(m.Checker)
	r.took, r.evidence = t.Took, v.Summary
	if len(v.Evidence) > 0 {
		r.evidence = fmt.Sprintf("%s (cases: %d)", v.Evidence[0], v.Cases)
	}
	if v.Result != checker.Invalid && t.Unsure != "" {
		r.evidence = t.Unsure
	}
	return r
}

func (c *cli) printRows(rows ...mutantRow) []mutantRow {
	for _, r := range rows {
		line := fmt.Sprintf("%-22s %-4s %s", r.bug, r.checker, r.verdict)
		if r.code != checker.ExitValid {
			line += ": " + r.evidence
		}
		fmt.Fprintln(c.out, line)
	}
	return rows
}

// maxEvidence limits the width of the evidence column, so that a row fits on the screen.
const maxEvidence = 140

func printTable(out io.Writer, rows []mutantRow) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "mutant\tbug\tfault\tchecker\tverdict\tseconds\tevidence")
	for _, r := range rows {
		evidence := strings.Join(strings.Fields(r.evidence), " ")
		if len(evidence) > maxEvidence {
			evidence = evidence[:maxEvidence] + "…"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%.0f\t%s\n", r.bug, r.what, r.faults, r.checker, r.verdict, r.took.Seconds(), evidence)
	}
	w.Flush()
}
