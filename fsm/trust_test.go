package fsm_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

func wantTrusted(t *testing.T, r *replica, want ...string) {
	t.Helper()
	for name, f := range map[string]*fsm.FSM{"the replica": r.FSM, "its snapshot": r.reloaded()} {
		f.Read(func(ld *lease.Ledger) {
			if got := ld.TrustedKeys(); !slices.Equal(got, want) {
				t.Errorf("%s trusts %v, want %v", name, got, want)
			}
		})
	}
}

func TestRestoreAddsTrustedVendorKeysOnlyIfTheBackupIsFromAnotherCluster(t *testing.T) {
	source := newReplica(t, "source")
	source.must(lease.TrustKey{Key: "stolen"}, lease.TrustKey{Key: "kept"}, lease.TrustKey{Key: "kept"})
	wantTrusted(t, source, "kept", "stolen")
	data, backup := backupOf(t, source.FSM)
	restore := func(r *replica) {
		r.must(fsm.RestorePart{Sum: backup.Sum, Data: data}, fsm.Restore{Sum: backup.Sum, Size: uint64(len(data)), ClusterID: "source"})
	}

	source.must(lease.TrustKey{Key: "stolen", Remove: true}, lease.TrustKey{Key: "later"}, lease.TrustKey{Key: "unknown", Remove: true})
	restore(source)
	wantTrusted(t, source, "kept", "later")

	// Restore into a new cluster. Its cluster time is earlier than the time in the backup, as it would be in production.
	fresh := newReplica(t, "fresh")
	fresh.must(lease.TrustKey{Key: "own"}, lease.TrustKey{Key: "kept"})
	restore(fresh)
	wantTrusted(t, fresh, "kept", "own", "stolen")

	fresh.must(lease.TrustKey{Key: "kept", Remove: true}, lease.TrustKey{Key: "own", Remove: true}, lease.TrustKey{Key: "stolen", Remove: true})
	restore(fresh)
	wantTrusted(t, fresh)
}

func TestTrustedVendorKeysAreLimitedInNumber(t *testing.T) {
	r := newReplica(t, "c")
	for i := range lease.MaxTrustedKeys {
		r.must(lease.TrustKey{Key: fmt.Sprint("k", i)})
	}
	if r.Apply(r.next(lease.TrustKey{Key: "more"})).(fsm.Outcome).Replies[0].Refusal == nil {
		t.Error("a key above the limit was added")
	}
	r.must(lease.TrustKey{Key: "k0"}, lease.TrustKey{Key: "k1", Remove: true}, lease.TrustKey{Key: "more"})
}
