package checker

import (
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// The test truncates a Jepsen run at many points. Whenever a check is inconclusive because of too little load, the methods
// Run.Lacks and Run.LacksInLog must list the evidence that is missing.
func TestRunListsTheMissingEvidenceWhenACheckIsInconclusive(t *testing.T) {
	test, ops, audits := newMini(3, "none").run()
	listed := map[string]bool{}
	for n := 1; n < len(ops); n += 1 + n/2 {
		r := runSoFar(t, test, ops[:n], audits)
		lacks := strings.Join(slices.Concat(r.Lacks(), r.LacksInLog()), "\n")
		for name, words := range map[string]string{"C2": "C2:", "C10": "C10:", "C11": "rate of cluster time"} {
			if Judge(r, Options{Only: []string{name}}).Result != Unknown || !r.log.Whole {
				continue
			}
			listed[name] = true
			if !strings.Contains(lacks, words) {
				t.Errorf("after %d records, %s is inconclusive, but the run lacks only:\n%s", n, name, lacks)
			}
		}
	}
	if len(listed) != 3 {
		t.Errorf("only these checks were ever inconclusive: %v", listed)
	}
	if lacks := runSoFar(t, test, ops, audits).LacksInLog(); len(lacks) > 0 {
		t.Errorf("the complete run lacks %q", lacks)
	}
}

// runSoFar returns a run for a partial history. Its log ends at the highest Raft index in any response, but always has the first
// entry.
func runSoFar(t *testing.T, test Test, ops []history.Op, audits []*history.Audit) *Run {
	t.Helper()
	last := audits[0].Entries[0].Index
	for _, op := range ops {
		last = max(last, op.RaftIndex)
	}
	later := func(e history.Entry) bool { return e.Index > last }
	r, err := NewRun(test, ops, []*history.Audit{{Node: audits[0].Node, Entries: slices.DeleteFunc(slices.Clone(audits[0].Entries), later)}})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestFaultsStartOnlyAfterOperationsSucceedAndLongRunningClientsHoldSeats(t *testing.T) {
	test := Test{Steady: Steady{Feature: "desk", Holders: 1}, Require: Require{Healthy: 1}}
	ops := []history.Op{
		{Index: 0, Type: history.Invoke, F: history.FRenew, Value: &history.Renew{}},
		{Index: 1, Type: history.OK, F: history.FRenew, Value: &history.Renew{Result: history.Done}},
		{Index: 2, Process: history.Observer, Type: history.Info, F: history.FBelieve, Client: "steady-1",
			Value: &history.Believe{Lease: history.Lease{ID: 1, Feature: "desk"}, Until: sec}},
	}
	for records, want := range map[int]int{1: 2, 2: 1, 3: 0} {
		r, err := NewRun(test, ops[:records], nil)
		if err != nil {
			t.Fatal(err)
		}
		if lacks := r.LacksBeforeFaults(); len(lacks) != want {
			t.Errorf("after %d records, the run lacks %q, want %d items", records, lacks, want)
		}
	}
}
