package cluster

import (
	"bytes"
	"testing"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// A script may bootstrap a cluster to replace a lost one, and restore a backup immediately. The new cluster must already be at
// the latest log version by then.
func TestNewClusterUsesTheLatestLogVersionFromTheStart(t *testing.T) {
	t.Parallel()
	lost := start(t, testConfig(t, "lost", t.TempDir(), 1))
	leaderOf(t, lost)
	eventually(t, "the latest log version", atVersion(fsm.LatestVersion, lost))
	backup, err := lost.Backup(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if _, err := backup.WriteTo(&file); err != nil {
		t.Fatal(err)
	}

	fresh := leaderOf(t, start(t, testConfig(t, "fresh", t.TempDir(), 1)))
	if at := fresh.FSM().LogVersion(); at != fsm.LatestVersion {
		t.Errorf("the new cluster serves at log version %d, want %d", at, fsm.LatestVersion)
	}
	if fresh.FSM().NeedsClusterKey() {
		t.Error("the new cluster serves without a cluster key")
	}
	if _, err := fresh.Restore(t.Context(), &file, RestoreOptions{TakeClusterID: true}); err != nil {
		t.Error(err)
	}
}
