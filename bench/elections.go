package bench

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// ValueElections names the number of changes of leader during a run. Load alone should not cause any.
const ValueElections = "elections during the run"

// electionLine matches the log lines that say why an election began, and who won it.
const electionLine = `starting (an )?election|failed to contact|transferring leadership|Election timeout reached|alarm raised.*kind=slow_|` + wonElection

const wonElection = "entering leader state"

// watchElections returns a function that adds the number of changes of leader since this call to a report. If the benchmark
// has not started the nodes, it cannot read their logs, and counts Raft terms instead. A split vote then counts too.
func (t *Target) watchElections(ctx context.Context, name string) (add func(*load.Report)) {
	if t.Logs == nil {
		before, errBefore := t.term(ctx)
		return func(r *load.Report) {
			after, err := t.term(ctx)
			addCount(r, name, int(after-before), cmp.Or(errBefore, err))
		}
	}
	before, errBefore := t.electionLines()
	return func(r *load.Report) {
		lines, err := t.electionLines()
		changes := 0
		for _, line := range lines {
			if _, old := slices.BinarySearch(before, line); old {
				continue
			}
			if strings.Contains(line, wonElection) {
				changes++
			}
			if !slices.Contains(r.Notes, load.NoteElection+line) { // a phase of the run may have quoted it
				r.Notes = append(r.Notes, load.NoteElection+line)
			}
		}
		addCount(r, name, changes, cmp.Or(errBefore, err))
	}
}

func addCount(r *load.Report, name string, count int, err error) {
	if err != nil {
		r.Notes = append(r.Notes, fmt.Sprintf("the number of %s is unknown: %v", name, err))
		return
	}
	r.Add(name, float64(count), "times")
}

// electionLines returns the nodes' log lines about elections, each with its node's name. They begin with the time, and
// are sorted by it.
func (t *Target) electionLines() (lines []string, err error) {
	logs, err := t.Logs()
	about := regexp.MustCompile(electionLine)
	for node, log := range logs {
		for line := range strings.Lines(log) {
			if about.MatchString(line) {
				lines = append(lines, strings.TrimSpace(line)+" ("+node+")")
			}
		}
	}
	slices.Sort(lines)
	return lines, err
}

// term returns the current Raft term.
func (t *Target) term(ctx context.Context) (uint64, error) {
	w, err := t.Dial(ctx, 1)
	if err != nil {
		return 0, err
	}
	defer w.Close()
	s, err := w.status(ctx)
	return s.GetTerm(), err
}
