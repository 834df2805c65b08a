package run

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/checker"
	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/nemesis"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

const (
	// checkEvery is how often the checkers run while a scenario is in progress.
	checkEvery = 2 * time.Second
	// settleFor is the delay between stopping the workload and stopping the servers, so that the followers
	// learn the commit index.
	settleFor = 500 * time.Millisecond
)

// scene runs a short scenario that consists of load, faults and more load, and leaves the sessions open. If the Early
// option is set, the scenario stops as soon as one of the selected checkers fails.
func (w *world) scene(ctx context.Context, nem *nemesis.Nemesis, stop func() error) error {
	s := w.cfg.Scene
	acting, seen := context.WithCancel(ctx)
	defer seen()
	var watch sync.WaitGroup
	if w.cfg.Early {
		watch.Go(func() { w.checkPeriodically(acting, seen) })
	}
	var errs []error
	w.rec.Phase(history.PhaseWarm)
	workload.Sleep(acting, s.Warm)
	w.rec.Phase(history.PhaseFaults)
	if acting.Err() == nil {
		errs = append(errs, nem.Once(acting, w.cfg.Families))
	}
	if acting.Err() == nil {
		errs = append(errs, nem.Heal(ctx))
		w.rec.Phase(history.PhaseHealed)
		workload.Sleep(acting, s.After)
	} else {
		errs = nil // errors from an interrupted fault are not failures
	}
	seen()
	watch.Wait()
	errs = append(errs, stop())
	w.rec.Phase(history.PhaseEnd)
	workload.Sleep(ctx, settleFor)
	return errors.Join(append(errs, ctx.Err())...)
}

// checkPeriodically checks the partial history until ctx is done, and runs the callback if a checker fails.
// The final verdict still comes from the stored files. The durability check (C8) is skipped, because it needs
// the final logs.
func (w *world) checkPeriodically(ctx context.Context, seen func()) {
	only := slices.DeleteFunc(slices.Clone(w.cfg.Only), func(name string) bool { return name == "C8" })
	if len(only) == 0 {
		return
	}
	for workload.Sleep(ctx, checkEvery); ctx.Err() == nil; workload.Sleep(ctx, checkEvery) {
		r, err := w.partialRun()
		if err != nil {
			w.log.detail("cannot check the history yet: %v", err)
			continue
		}
		report := checker.Judge(r, checker.Options{Only: only})
		for _, v := range report.Verdicts {
			if v.Result == checker.Invalid {
				w.log.detail("%s failed", v.Name)
				seen()
				return
			}
		}
	}
}

// opsSoFar reads the part of the history that has been written.
func (w *world) opsSoFar() ([]history.Op, error) {
	if err := w.writer.Flush(); err != nil {
		return nil, err
	}
	lines, err := wholeLines(filepath.Join(w.cfg.Dir, historyFile))
	if err != nil {
		return nil, err
	}
	return history.ReadLines[history.Op](bytes.NewReader(lines))
}

// partialRun returns the run so far, for the checkers.
func (w *world) partialRun() (*checker.Run, error) {
	ops, err := w.opsSoFar()
	if err != nil {
		return nil, err
	}
	// Use only the log entries up to the last acknowledged one, because the history may not yet contain the requests
	// for later entries.
	var last uint64
	for i := range ops {
		last = max(last, ops[i].RaftIndex)
	}
	var audits []*history.Audit
	for _, n := range w.cluster.Nodes {
		lines, err := wholeLines(n.Audit)
		if err != nil {
			return nil, err
		}
		reported, err := readApplied(bytes.NewReader(lines), n.Name)
		if err != nil {
			return nil, err
		}
		reported = once(reported)
		reported.Entries = slices.DeleteFunc(reported.Entries, func(e history.Entry) bool { return e.Index > last })
		audits = append(audits, reported)
	}
	return checker.NewRun(w.test, ops, audits)
}

// wholeLines reads the complete lines of a file that is still being written.
func wholeLines(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	return data[:bytes.LastIndexByte(data, '\n')+1], err
}

// stopAll stops all servers at once.
func (w *world) stopAll() error {
	errs := make(chan error, len(w.cluster.Nodes))
	for _, n := range w.cluster.Nodes {
		go func() { errs <- n.Stop() }()
	}
	var failed []error
	for range w.cluster.Nodes {
		failed = append(failed, <-errs)
	}
	return errors.Join(failed...)
}

// Trial is the result of running a scenario once, with or without a bug.
type Trial struct {
	Verdicts []checker.Verdict
	// Unsure explains why the trial is inconclusive. Unsure is empty if the trial is conclusive.
	Unsure string
	Took   time.Duration
	Dir    string
}

// Of returns the verdict of the named checker.
func (t *Trial) Of(name string) checker.Verdict {
	i := slices.IndexFunc(t.Verdicts, func(v checker.Verdict) bool { return v.Name == name })
	if i < 0 {
		return checker.Verdict{Name: name, Result: checker.Unknown}
	}
	return t.Verdicts[i]
}

// Try runs a scenario and checks it with the named checkers. The config provides the directory, the bug, and whether to
// stop at the first failure. The scenario provides all other settings.
func Try(ctx context.Context, cfg Config, s *Scene, only ...string) (*Trial, error) {
	began := time.Now()
	families, err := nemesis.Named(s.Faults...)
	if err != nil {
		return nil, err
	}
	for i := range families {
		if s.Last > 0 {
			families[i].For = s.Last
		}
	}
	cfg.Families, cfg.Scene, cfg.Only, cfg.Rate = families, s, only, s.Rate
	if s.SnapshotEntries > 0 {
		cfg.Env = append(slices.Clone(cfg.Env), fmt.Sprintf("SEATKEEPER_SNAPSHOT_ENTRIES=%d", s.SnapshotEntries))
	}
	t := &Trial{Dir: cfg.Dir}
	if err := Execute(ctx, cfg); err != nil {
		t.Unsure = err.Error()
	}
	r, err := load(cfg.Dir)
	if err != nil {
		return nil, errors.Join(errors.New(t.Unsure), err)
	}
	report, err := judge(r, cfg.Dir, only)
	if err != nil {
		return nil, err
	}
	t.Verdicts = report.Verdicts
	for i := range r.Faults {
		if f := &r.Faults[i]; !f.Bit && t.Unsure == "" {
			t.Unsure = fmt.Sprintf("fault %s had no effect: %s", f.ID, f.Proof)
		}
	}
	if len(r.Faults) < len(s.Faults) && t.Unsure == "" {
		t.Unsure = fmt.Sprintf("only %d of %d faults were injected", len(r.Faults), len(s.Faults))
	}
	t.Took = time.Since(began)
	return t, nil
}

// plenty is the factor by which Scene.Plenty enlarges the pools.
const plenty = 8

// pools returns the pools of a normal run, adjusted to the scenario's TTL and pool size.
func (s *Scene) pools() []node.Pool {
	list := pools()
	for i := range list {
		if s.Term > 0 {
			list[i].Lifespan, list[i].Grace = s.Term*2/3, s.Term/3
		}
		if s.Plenty {
			list[i].Count *= plenty
		}
	}
	return list
}
