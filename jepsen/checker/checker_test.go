package checker

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

func validate(t *testing.T, m *mini, only ...string) (*Run, Report) {
	t.Helper()
	test, ops, audits := m.run()
	r, err := NewRun(test, ops, audits)
	if err != nil {
		t.Fatal(err)
	}
	return r, Judge(r, Options{Dir: t.TempDir(), Only: only})
}

func failedChecks(rep Report) (names []string) {
	for _, v := range rep.Verdicts {
		if v.Result != Valid {
			names = append(names, v.Name)
		}
	}
	return names
}

func logVerdicts(t *testing.T, rep Report) {
	t.Helper()
	for _, v := range rep.Verdicts {
		if v.Result == Valid {
			t.Logf("%s %s: %s", v.Name, v.Result, v.Summary)
			continue
		}
		t.Logf("%s %s: %s (%d)", v.Name, v.Result, v.Summary, v.Cases)
		for _, e := range v.Evidence[:min(5, len(v.Evidence))] {
			t.Log("   ", e)
		}
	}
}

func TestCorrectRunPassesAllChecks(t *testing.T) {
	seeds := uint64(8)
	if testing.Short() {
		seeds = 4
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			_, rep := validate(t, newMini(seed))
			if rep.Exit() != ExitValid {
				logVerdicts(t, rep)
				t.Errorf("exit %d", rep.Exit())
			}
		})
	}
}

// If a clock fault makes the leader's clock run fast, the leader reclaims leases early. The checkers must not report early expiry
// while the fault lasts, or for one TTL plus grace period after the fault.
func TestEarlyExpiryIsToleratedDuringAClockFault(t *testing.T) {
	for seed := range uint64(6) {
		_, rep := validate(t, newMini(seed, "fast", "clock fault"))
		if bad := failedChecks(rep); len(bad) > 0 {
			logVerdicts(t, rep)
			t.Errorf("seed %d: %v", seed, bad)
		}
	}
}

// A correct run must pass even if the nodes' audit logs lack secrets, calendar dates or reclaimed leases. A log may also repeat
// entries after a restart, lack the entries that a snapshot covers, or end with an uncommitted entry.
func TestCorrectRunPassesWithIncompleteAuditLogs(t *testing.T) {
	for seed := range uint64(4) {
		test, ops, audits := newMini(20 + seed).run()
		for n, a := range audits {
			for i := range a.Entries {
				e := &a.Entries[i]
				e.WallMS, e.CalendarMS = e.CalendarMS, 0
				e.HasEnded, e.Ended = false, nil
				for k := range e.Commands {
					e.Commands[k].Digest = ""
				}
			}
			last := a.Entries[len(a.Entries)-1]
			switch n {
			case 0:
				a.Entries = slices.Concat(a.Entries[:300], a.Entries[200:])
			case 1:
				marker := a.Entries[250]
				marker.Snapshot, marker.Commands = true, nil
				a.Entries = slices.Insert(slices.Clone(a.Entries[251:]), 0, marker)
			case 2:
				// Simulate entries that were lost when the node was killed, and that a later snapshot covers.
				a.Entries = slices.Delete(a.Entries, 100, 180)
				a.Entries = append(a.Entries, history.Entry{Index: last.Index + 1, Term: 9, NowNS: last.NowNS + 100*sec, Hash: "?", Uncertain: true})
			}
		}
		r, err := NewRun(test, ops, audits)
		if err != nil {
			t.Fatal(err)
		}
		if rep := Judge(r, Options{}); rep.Exit() != ExitValid {
			logVerdicts(t, rep)
			t.Errorf("seed %d: exit %d", 20+seed, rep.Exit())
		}
	}
}

func TestRunWithTooLittleEvidenceIsInconclusive(t *testing.T) {
	for _, c := range []struct {
		name  string
		empty func(tp *recordedRun)
	}{
		{"no operation at all", func(tp *recordedRun) { tp.ops, tp.audits = nil, nil }},
		{"no fault was injected", func(tp *recordedRun) {
			for i := range tp.ops { // turn each fault record into a plain note, so that the history shows no fault
				if _, ok := tp.ops[i].Value.(*history.Fault); ok {
					tp.ops[i].F, tp.ops[i].Value = "note", nil
				}
			}
		}},
		{"no fault took effect", func(tp *recordedRun) {
			for i := range tp.ops {
				if v, ok := tp.ops[i].Value.(*history.Fault); ok {
					v.Bit = false
				}
			}
		}},
		{"the workload was throttled to nothing", func(tp *recordedRun) { tp.test, tp.ops, tp.audits = newMini(3, "throttled").run() }},
		{"too few operations during the fault", func(tp *recordedRun) { tp.test.Require.PerFault = 100000 }},
		{"the nodes' logs are missing", func(tp *recordedRun) { tp.audits = nil }},
		{"one node's log is missing", func(tp *recordedRun) { tp.audits = tp.audits[:2] }},
		{"every node's log begins in a snapshot", func(tp *recordedRun) {
			for _, a := range tp.audits {
				a.Entries = a.Entries[100:]
				a.Entries[0].Snapshot = true
			}
		}},
		{"the run stopped before any fault was healed", func(tp *recordedRun) {
			tp.ops = slices.DeleteFunc(tp.ops, func(op history.Op) bool { return op.Time > 39*sec })
			for _, a := range tp.audits {
				a.Entries = slices.DeleteFunc(a.Entries, func(e history.Entry) bool { return e.NowNS > 39*sec })
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var tp recordedRun
			tp.test, tp.ops, tp.audits = newMini(3).run()
			c.empty(&tp)
			r, err := NewRun(tp.test, tp.ops, tp.audits)
			if err != nil {
				t.Fatal(err)
			}
			if rep := Judge(r, Options{}); rep.Exit() != ExitNotConclusive {
				logVerdicts(t, rep)
				t.Errorf("exit %d, want %d", rep.Exit(), ExitNotConclusive)
			}
		})
	}
}

func TestRunWithTooLittleLoadListsTheMissingOperations(t *testing.T) {
	for _, c := range []struct {
		bug  string
		want int // the minimum number of missing operations that Run.Lacks must list; 0 means that it must list none
	}{{"none", 0}, {"throttled", 4}} { // the "throttled" run has too little load, because no client requests "solver"
		test, ops, _ := newMini(3, c.bug).run()
		r, err := NewRun(test, ops, nil)
		if err != nil {
			t.Fatal(err)
		}
		if lacks := r.Lacks(); len(lacks) < c.want || c.want == 0 && len(lacks) > 0 {
			t.Errorf("%s: %q", c.bug, lacks)
		}
	}
}

func asJSON(t *testing.T, v any) string {
	t.Helper()
	data, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestVerdictsAreDeterministic(t *testing.T) {
	times := 3
	if testing.Short() { // make test-e2e runs all repetitions
		times = 1
	}
	for _, bug := range []string{"none", "capacity", "forget", "early"} {
		_, first := validate(t, newMini(5, bug))
		for range times {
			_, again := validate(t, newMini(5, bug))
			if a, b := asJSON(t, first), asJSON(t, again); a != b {
				t.Errorf("%s:\n%s\n%s", bug, a, b)
			}
		}
	}
}

// A run that is written to files and read back must get the same report as the run in memory.
func TestStoredRunGetsTheSameReport(t *testing.T) {
	test, ops, audits := newMini(4).run()
	var file bytes.Buffer
	w := history.NewWriter(&file, replayClock(ops))
	for _, op := range ops {
		w.Append(op)
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	read, err := history.ReadLines[history.Op](&file)
	if err != nil {
		t.Fatal(err)
	}
	var stored []*history.Audit
	for _, a := range audits {
		var b bytes.Buffer
		if err := history.WriteLines(&b, a.Entries); err != nil {
			t.Fatal(err)
		}
		entries, err := history.ReadLines[history.Entry](&b)
		if err != nil {
			t.Fatal(err)
		}
		stored = append(stored, &history.Audit{Node: a.Node, Entries: entries})
	}
	var storedTest Test
	if err := json.Unmarshal([]byte(asJSON(t, test)), &storedTest); err != nil {
		t.Fatal(err)
	}
	var reports []string
	for _, r := range []struct {
		t   Test
		ops []history.Op
		a   []*history.Audit
	}{{test, ops, audits}, {storedTest, read, stored}} {
		run, err := NewRun(r.t, r.ops, r.a)
		if err != nil {
			t.Fatal(err)
		}
		reports = append(reports, asJSON(t, Judge(run, Options{})))
	}
	if reports[0] != reports[1] {
		t.Errorf("in memory:\n%s\nfrom files:\n%s", reports[0], reports[1])
	}
}

// replayClock returns a clock that yields the existing timestamps of the operations, one per call.
func replayClock(ops []history.Op) func() time.Duration {
	next := 0
	return func() time.Duration { next++; return time.Duration(ops[next-1].Time) }
}
