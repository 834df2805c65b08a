//go:build linux

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/backups"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// A backup is saved and then restored while clients are running. A client that held a seat at the time of the backup
// keeps it. A client that checked out after the backup loses its seat, but nobody else gets that seat until the lease
// has expired on that client. After that, checkouts succeed again.
func TestBackupRestoreWithActiveClientsNeverGrantsASeatTwice(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 2, shortProfile)))
	_, early := s.newSDKSession(t, "early", nil, client.SessionConfig{})
	if _, err := early.Checkout(t.Context(), client.Item{Feature: "cad", Count: 1}); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "cluster.backup")
	saveAndCheckBackup(t, s, file)

	_, late := s.newSDKSession(t, "late", nil, client.SessionConfig{})
	taken, err := late.Checkout(t.Context(), client.Item{Feature: "cad", Count: 1})
	if err != nil {
		t.Fatal(err)
	}
	before := s.status(t)

	if code, _, stderr := s.cli(t, "snapshot", "restore", file); code != cli.ExitUsage || !strings.Contains(stderr, "--yes") {
		t.Errorf("restore without --yes: %d, %s", code, stderr)
	}
	code, stdout, stderr := s.cli(t, "snapshot", "restore", "--yes", file)
	if code != cli.ExitOK || !strings.Contains(stdout, "1 session, 1 lease,") {
		t.Fatalf("restore: %d, %s%s", code, stdout, stderr)
	}
	restored := time.Now()
	after := s.status(t)
	if after.ClusterTimeMs < before.ClusterTimeMs || after.Epoch <= before.Epoch {
		t.Errorf("cluster time %d after %d, epoch %d after %d", after.ClusterTimeMs, before.ClusterTimeMs, after.Epoch, before.Epoch)
	}
	if use := s.inUse(t, "cad"); use != 1 {
		t.Errorf("%d seats in use after the restore, want the one in the backup", use)
	}

	// A client checked out a seat after the backup was saved. The restored cluster has no record of that lease, but must not
	// grant the seat to another user yet.
	code, _, stderr = s.cli(t, "checkout", "cad", "--user", "third")
	if code != cli.ExitNoSeat || !strings.Contains(stderr, "restored from a backup") {
		t.Errorf("checkout during the restore fence: %d, %s", code, stderr)
	}
	_, third := s.newSDKSession(t, "third", nil, client.SessionConfig{})
	var got []*client.Lease
	eventually(t, "the third client to get a seat", func() (err error) {
		got, err = third.Checkout(t.Context(), client.Item{Feature: "cad", Count: 1})
		return err
	})
	if waited := time.Since(restored); waited < shortTTL+shortGrace {
		t.Errorf("a seat was given %v after the restore", waited)
	}
	if taken[0].Valid() {
		t.Error("the late client still considers its lease valid, although another client has the seat")
	}
	if got[0].Ref().Token <= taken[0].Ref().Token {
		t.Errorf("token %d after %d", got[0].Ref().Token, taken[0].Ref().Token)
	}
	if held := early.Leases(); len(held) != 1 || held[0].State() != lease.Active {
		t.Errorf("the early client holds %v", held)
	}
	s.waitInUse(t, "cad", 2)
	s.waitForSameState(t)
}

// saveAndCheckBackup saves a backup. It also checks the file, "snapshot inspect", the rejection of damaged files, and
// the download over HTTP.
func saveAndCheckBackup(t *testing.T, s *testCluster, file string) {
	t.Helper()
	code, stdout, stderr := s.cli(t, "snapshot", "save", file)
	if code != cli.ExitOK || !strings.Contains(stdout, "sha256 ") || strings.Count(stdout, "\n") != 1 {
		t.Fatalf("save: %d, %s%s", code, stdout, stderr)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	if left, _ := filepath.Glob(file + ".*"); len(left) > 0 {
		t.Errorf("left over: %v", left)
	}
	if code, _, stderr := s.cli(t, "snapshot", "save", file); code != cli.ExitError1 || !strings.Contains(stderr, "already exists") {
		t.Errorf("save over a file: %d, %s", code, stderr)
	}
	if code, _, stderr := s.cli(t, "snapshot", "save", "--force", file); code != cli.ExitOK {
		t.Errorf("save --force: %d, %s", code, stderr)
	}
	code, stdout, stderr = s.cli(t, "snapshot", "inspect", "-o", "json", file)
	var seen backups.SnapshotInfo
	if err := json.Unmarshal([]byte(stdout), &seen); code != cli.ExitOK || err != nil {
		t.Fatalf("inspect: %d, %v, %s", code, err, stderr)
	}
	if seen.Leases != 1 || seen.Sessions != 1 || seen.SeatsInUse != 1 || seen.Licenses != 1 || seen.ClusterID != s.status(t).ClusterId {
		t.Errorf("inspect shows %+v", seen)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	damaged := file + "-damaged"
	data[len(data)/2] ^= 1
	if err := os.WriteFile(damaged, data, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"inspect", damaged}, {"restore", "--yes", damaged}, {"inspect", "/etc/hostname"}} {
		if code, _, stderr := s.cli(t, append([]string{"snapshot"}, args...)...); code != cli.ExitError1 || strings.Count(stderr, "\n") != 1 {
			t.Errorf("%v: %d, %s", args, code, stderr)
		}
	}
	// The backup can be downloaded through any node, because a follower redirects the request to the leader.
	if body := s.get(t, s.Nodes[0], "/v1/snapshot"); !strings.HasPrefix(body, string(data[:8])) {
		t.Errorf("GET /v1/snapshot returns %d bytes that are not a backup", len(body))
	}
}
