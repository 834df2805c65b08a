package sim

import (
	"flag"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var reverts = flag.Int("reverts", 2, "how many seeds to run with reverted nodes")

func revertConfig(seed uint64) Config {
	cfg := Config{Seed: seed, Length: 90 * time.Second, Mode: Mode(seed % 2), Clients: 4, Faults: []string{"revert"}, StopAtFirst: true}
	if seed%3 == 0 {
		cfg.Faults = append(cfg.Faults, "crash-node", "transfer")
	}
	if seed%4 == 0 {
		cfg.snapshotEvery = 30
	}
	return cfg
}

func TestRevertingNodesToOldDataLosesNoCommittedEntries(t *testing.T) {
	injected := 0
	for i := range uint64(*reverts) {
		r := simulate(t, revertConfig(*first+i))
		injected += r.Faults["revert"]
		if len(r.Violations) > 0 {
			t.Errorf("seed %d: %s (%s)", r.Seed, r.Violations[0], saveTrail(t, "revert", r))
		}
	}
	if t.Logf("%d reverts in %d runs", injected, *reverts); injected == 0 {
		t.Error("no node was reverted")
	}
}

func TestRevertingNodesToOldDataLosesEntriesIfRevertDetectionIsDisabled(t *testing.T) {
	lost, runs := 0, 0
	for ; runs < *reverts || lost == 0 && runs < 20; runs++ {
		cfg := revertConfig(*first + uint64(runs))
		cfg.Sabotage = NoRevertGuard
		if slices.ContainsFunc(simulate(t, cfg).Violations, func(v string) bool { return strings.HasPrefix(v, "C8 ") || strings.HasPrefix(v, "F1 ") }) {
			lost++
		}
	}
	if t.Logf("%d of %d runs lost committed entries", lost, runs); lost == 0 {
		t.Error("the fault has no effect")
	}
}

func TestQuorumKeepsServingWhenNodesWithDivergentEntriesReturn(t *testing.T) {
	for i := range uint64(8 * *reverts) {
		f := Fork{ReturningHasHigherTerm: i&1 != 0, Running: i&2 != 0, Compacted: i&4 != 0, LostLease: i&8 != 0}
		synctest.Test(t, func(t *testing.T) {
			if r := RunFork(*first+i, f); len(r.Violations) > 0 {
				t.Errorf("%+v: %s", f, r)
			}
		})
	}
}

// A node's log has forked from the leader's, and extends beyond the leader's snapshot. Without fork detection, Raft would send
// that snapshot to the node again and again.
func TestDivergedNodeIsExcludedEvenIfItsLogExtendsPastTheLatestSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if r := RunFork(*first, Fork{Compacted: true, Longer: true}); len(r.Violations) > 0 {
			t.Error(r)
		}
	})
}
