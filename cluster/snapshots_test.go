package cluster

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// inflatedSnapshots reports the newest snapshot as extraBytes larger than it is.
type inflatedSnapshots struct {
	raft.SnapshotStore
	extraBytes atomic.Int64
}

func (s *inflatedSnapshots) List() ([]*raft.SnapshotMeta, error) {
	list, err := s.SnapshotStore.List()
	if err == nil && len(list) > 0 {
		newest := *list[0]
		newest.Size += s.extraBytes.Load()
		list[0] = &newest
	}
	return list, err
}

func (s *inflatedSnapshots) newest(t *testing.T) (index uint64) {
	t.Helper()
	list, err := s.SnapshotStore.List()
	if err != nil {
		t.Fatal(err)
	}
	if len(list) > 0 {
		index = list[0].Index
	}
	return index
}

// A restart replays all entries that are not in a snapshot. The time for that depends on the size of the entries, not only on
// their number.
func TestLogSizeInBytesTriggersASnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestClusterWith(t, 1, 0, func(c *Config) { c.SnapshotBytes = minSnapshotBytes })
		n, snaps := b.nodes[0], b.snaps[0]
		leaderOf(t, n)
		// fill proposes about the given number of bytes, and waits for the node to check the size of its log.
		fill := func(bytes int64) {
			for from := n.fsm.Unsaved().Bytes; n.fsm.Unsaved().Bytes-from < bytes; {
				propose(t, n)
			}
			time.Sleep(2 * snapshotCheckInterval)
		}
		fill(minSnapshotBytes / 2)
		if at := snaps.newest(t); at != 0 {
			t.Errorf("half of the threshold triggered a snapshot, at index %d", at)
		}
		fill(minSnapshotBytes) // the node randomly raises the log size that triggers a snapshot by up to 50%
		first := snaps.newest(t)
		if first == 0 {
			t.Fatalf("%d bytes of log triggered no snapshot", n.fsm.Unsaved().Bytes)
		}
		// A node takes no new snapshot while its log is smaller than its previous snapshot.
		snaps.extraBytes.Store(3 * minSnapshotBytes)
		fill(2 * minSnapshotBytes)
		if at := snaps.newest(t); at != first {
			t.Errorf("a log smaller than the last snapshot triggered another one, at index %d", at)
		}
		fill(4 * minSnapshotBytes)
		if at := snaps.newest(t); at == first {
			t.Error("a log larger than the last snapshot triggered no snapshot")
		}
		b.stop(t)
	})
}

func proposeLargeEntry(t *testing.T, n *Node) {
	t.Helper()
	features := make([]lease.Entitlement, 400)
	for i := range features {
		features[i] = lease.Entitlement{Feature: fmt.Sprint("feature-", i), Version: "1", Count: 1, Serial: fmt.Sprint(i), Profile: lease.Profiles["ci"]}
	}
	_, err := n.Propose(t.Context(), lease.InstallLicense{License: lease.License{ID: "l", Vendor: "v", Tenant: lease.DefaultTenant, Entitlements: features}})
	if err != nil {
		t.Fatal(err)
	}
}

func TestKeptLogIsLimitedWhenEverySizeCheckTakesASnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestClusterWith(t, 1, 0, func(c *Config) { c.SnapshotBytes = minSnapshotBytes })
		n := b.nodes[0]
		leaderOf(t, n)
		before := n.fsm.Unsaved().Bytes
		proposeLargeEntry(t, n)
		size := uint64(n.fsm.Unsaved().Bytes - before)
		// The load varies, so the log can be larger or smaller than it was at the previous check.
		for _, load := range []int64{3, 4, 3, 3, 5} {
			previous := b.snaps[0].newest(t)
			for n.fsm.Unsaved().Bytes < load*minSnapshotBytes {
				proposeLargeEntry(t, n)
			}
			time.Sleep(snapshotCheckInterval)
			synctest.Wait()
			if b.snaps[0].newest(t) == previous {
				t.Fatalf("%d times the threshold triggered no snapshot", load)
			}
			if got := n.raft.ReloadableConfig().TrailingLogs; got*size > maxTrailing*3/2 || got*size < maxTrailing/2 {
				t.Errorf("at %d times the threshold, %d entries of %d bytes are kept, want about %d bytes", load, got, size, maxTrailing)
			}
		}
		b.stop(t)
	})
}

func TestSnapshotCompactionKeepsFewerEntriesWhenEntriesAreLarge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestClusterWith(t, 1, 0, func(c *Config) { c.SnapshotBytes = minSnapshotBytes })
		n := b.nodes[0]
		leaderOf(t, n)
		// grow appends log entries by calling more() until the node has taken another snapshot.
		grow := func(more func()) {
			for from := b.snaps[0].newest(t); b.snaps[0].newest(t) == from; time.Sleep(2 * snapshotCheckInterval) {
				if unsaved := n.fsm.Unsaved().Bytes; unsaved > 10*minSnapshotBytes {
					t.Fatalf("%d bytes of log triggered no snapshot", unsaved)
				}
				for from := n.fsm.Unsaved().Bytes; n.fsm.Unsaved().Bytes-from < minSnapshotBytes; {
					more()
				}
			}
		}
		grow(func() { propose(t, n) })
		if got := n.raft.ReloadableConfig().TrailingLogs; got != DefaultTrailingLogs {
			t.Errorf("with small entries, %d are kept after a snapshot, want %d", got, DefaultTrailingLogs)
		}
		large := func() { proposeLargeEntry(t, n) }
		grow(large)
		grow(large) // now all entries since the previous snapshot have the same size
		index, bytes := n.fsm.Status().AppliedIndex, n.fsm.Unsaved().Bytes
		large()
		size := uint64(n.fsm.Unsaved().Bytes - bytes)
		if n.fsm.Status().AppliedIndex != index+1 || size < maxTrailing/DefaultTrailingLogs {
			t.Fatalf("an entry of %d bytes is unsuitable for this test", size)
		}
		if got := n.raft.ReloadableConfig().TrailingLogs; got*size > maxTrailing*3/2 || got*size < maxTrailing/2 {
			t.Errorf("%d entries of %d bytes are kept, want about %d bytes", got, size, maxTrailing)
		}
		grow(func() { propose(t, n) })
		grow(func() { propose(t, n) })
		if got := n.raft.ReloadableConfig().TrailingLogs; got != DefaultTrailingLogs {
			t.Errorf("with small entries again, %d are kept after a snapshot, want %d", got, DefaultTrailingLogs)
		}
		b.stop(t)
	})
}

// After a restart under load, a new leader must replay its log before it can apply its own first entry. If the watchdog stopped
// the leader for that delay, no leader would ever finish replaying a long log.
func TestWatchdogDoesNotStopALeaderThatIsReplayingEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fatal := make(chan string, 1)
		n := &Node{fsm: fsm.New(fsm.Options{}), raftLog: storage.NewParallelLog(nil), cfg: Config{Fatal: func(reason string) { fatal <- reason }}.withDefaults(), log: testLogger("n")}
		var p progress
		p.inFlight.Add(1) // simulate the new leader's first entry, which waits until the older entries are replayed
		go n.runWatchdog(t.Context(), &p, never, never)
		lead, err := fsm.EncodeLead(fsm.Lead{Node: "n2", APIAddress: "n2:7800", ClusterID: "c"}, 0)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 10 * n.cfg.Watchdog / DefaultTick {
			n.fsm.Apply(&raft.Log{Index: uint64(i + 1), Term: 1, Data: lead})
			time.Sleep(DefaultTick)
		}
		if len(fatal) > 0 {
			t.Fatalf("a replay was mistaken for a hung disk: %s", <-fatal)
		}
		time.Sleep(2 * n.cfg.Watchdog)
		if len(fatal) == 0 {
			t.Error("a disk that hangs after the replay was not noticed")
		}
	})
}
