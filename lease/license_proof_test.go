package lease_test

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestClusterKeyIsReplacedOnlyByRestoringABackupThatHasAKey(t *testing.T) {
	keyed := func(seeds ...byte) *lease.Ledger {
		b := lease.NewLedger()
		for _, seed := range seeds {
			b.Apply(1, lease.SetClusterKey{Seed: lease.ClusterSeed{seed}})
		}
		return b
	}
	want := func(what string, b *lease.Ledger, seed byte, generation uint64) {
		t.Helper()
		if got, _ := b.ClusterSeed(); got[0] != seed || b.Generation() != generation {
			t.Errorf("%s: key %d in generation %d, want %d in %d", what, got[0], b.Generation(), seed, generation)
		}
	}
	b := keyed(1, 2)
	want("a second key", b, 1, 0)
	b.Recover(0)
	want("a recovery", b, 1, 1)
	for _, sameCluster := range []bool{true, false} {
		with, without := keyed(2), keyed()
		with.Resume(keyed(1), sameCluster)
		want("a backup with a key", with, 2, 1)
		without.Resume(keyed(1), sameCluster)
		want("a backup without one", without, 1, 1)
	}
}
