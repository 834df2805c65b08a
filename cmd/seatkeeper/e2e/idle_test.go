//go:build linux

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// A policy's idle timeout reclaims idle seats, but never before the license's idle-floor (the minimum idle time). The test also
// checks that a wait that times out counts as one denial, and that usage can be reported by the policy's groups.
func TestIdleTimeoutReclaimsSeatsAfterVendorMinimum(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	quick, slow := unsharedFeature("quick", 2, longGraceProfile), unsharedFeature("slow", 2, longGraceProfile)
	quick.Profile += "\nidle-floor: 2s"
	s := startCluster(t, withFeatures(quick, slow)) // slow has the default idle-floor of 15 minutes
	policy := writeTempFile(t, "policy.yaml", "groups:\n  - {name: designers, members: [ann]}\nidle_timeout:\n  - {time: 1s}\n")
	if code, _, stderr := s.cli(t, "policy", "apply", policy); code != cli.ExitOK {
		t.Fatalf("apply: %d %s", code, stderr)
	}
	state := filepath.Join(t.TempDir(), "job.seat")
	if code, _, stderr := s.cli(t, "checkout", "quick", "slow", "--user", "ann", "--state", state); code != cli.ExitOK {
		t.Fatalf("checkout: %d %s", code, stderr)
	}
	if code, _, stderr := s.cli(t, "renew", "--state", state, "--idle", "1500ms"); code != cli.ExitOK {
		t.Errorf("below the vendor's floor: %d %s", code, stderr)
	}
	code, stdout, stderr := s.cli(t, "renew", "--state", state, "--idle", "14m")
	if code != cli.ExitError1 || !strings.Contains(stdout, "of quick (timeout)") || strings.Contains(stdout, "of slow (") {
		t.Errorf("idle for 14 minutes: %d %s%s", code, stdout, stderr)
	}
	if code, stdout, _ := s.cli(t, "renew", "--state", state, "--idle", "15m"); code != cli.ExitError1 || !strings.Contains(stdout, "of slow (timeout)") {
		t.Errorf("idle for 15 minutes: %d %s", code, stdout)
	}
	// "run --idle-file" reports the age of the file as the idle time.
	stale := writeTempFile(t, "journal", "")
	if err := os.Chtimes(stale, time.Now(), time.Now().Add(-time.Hour)); err != nil {
		t.Fatal(err)
	}
	p := s.startCommand(t, "run", "quick", "--user", "zoe", "--idle-file", stale, "--on-lost=term", "--", "sleep", "60")
	if code, stderr := p.exitCode(), p.stderr.String(); code == cli.ExitOK || !strings.Contains(stderr, "lost the seat of quick") || !strings.Contains(stderr, "timeout (the seat was idle") {
		t.Errorf("run with a stale file: %d %s", code, stderr)
	}
	// A wait that times out counts as one denial.
	if code, _, stderr := s.cli(t, "checkout", "slow", "-n", "2", "--user", "ann"); code != cli.ExitOK {
		t.Fatalf("checkout: %d %s", code, stderr)
	}
	p = s.startCommand(t, "run", "slow", "--user", "late", "--wait", "1s", "--", "true")
	if code, stderr := p.exitCode(), p.stderr.String(); code != cli.ExitNoSeat || !strings.Contains(stderr, "waiting at position 1\n") {
		t.Errorf("run --wait: %d %s", code, stderr)
	}
	if code, stdout, _ := s.cli(t, "denials", "--user", "late", "-o", "csv"); code != cli.ExitOK || strings.Count(stdout, "late") != 1 {
		t.Errorf("denials: %d %s", code, stdout)
	}
	if code, stdout, stderr := s.cli(t, "usage", "--by", "group", "-o", "csv"); code != cli.ExitOK || !strings.Contains(stdout, "quick,designers,1,") || !strings.Contains(stdout, "quick,,1,") {
		t.Errorf("by group: %d %s%s", code, stdout, stderr)
	}
	if code, _, stderr := s.cli(t, "usage", "--by", "team"); code != cli.ExitUsage || !strings.Contains(stderr, "host_group") {
		t.Errorf("usage by an unknown key: %d %s", code, stderr)
	}
}

// Borrowing a seat that is already checked out converts its lease in one step, so a waiting client cannot get the seat in
// between. The test borrows with the SDK first, and then with the CLI.
func TestBorrowingAHeldSeatNeverFreesItForWaiters(t *testing.T) {
	v := newBorrower(t, "van", 1)
	_, ann := v.newSDKSession(t, "ann", nil, client.SessionConfig{})
	held, err := ann.Checkout(t.Context(), client.Item{Feature: "van", Count: 1})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	_, bob := v.newSDKSession(t, "bob", nil, client.SessionConfig{})
	go func() {
		_, err := bob.CheckoutWait(t.Context(), time.Minute, client.Item{Feature: "van", Count: 1})
		served <- err
	}()
	eventually(t, "bob waits", func() error {
		if v.pool(t, "van").Queued != 1 {
			return errNotYet
		}
		return nil
	})
	seat, err := held[0].Borrow(t.Context(), time.Hour, v.borrowDir)
	if err != nil {
		t.Fatal(err)
	}
	if held[0].Valid() || held[0].Reason() != "borrowed" || seat.Claims.LeaseID != held[0].ID() || seat.Claims.FencingToken != held[0].Token() {
		t.Errorf("the lease is valid: %v (%s); borrowed %+v of %d", held[0].Valid(), held[0].Reason(), seat.Claims, held[0].ID())
	}
	if err := seat.Verify(client.Here("")); err == nil {
		t.Error("ann's borrowed seat is valid for another user")
	}
	if _, err := held[0].Borrow(t.Context(), time.Hour, v.borrowDir); client.ReasonOf(err) != "fenced" {
		t.Errorf("borrowed twice: %v", err)
	}
	// Neither a heartbeat nor closing the session releases the borrowed seat.
	for range 2 {
		if err := ann.Renew(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if err := held[0].Close(); err != nil {
		t.Error(err)
	}
	if err := ann.Close(t.Context()); err != nil {
		t.Error(err)
	}
	var list struct {
		Leases []struct{ ID, User, State string }
	}
	v.mustRun(t, &list, "leases")
	if len(list.Leases) != 1 || list.Leases[0].State != "borrowed" || list.Leases[0].User != "ann" || list.Leases[0].ID != held[0].ID().String() {
		t.Errorf("leases: %+v", list)
	}
	v.mustRun(t, nil, "return", "van")
	if err := <-served; err != nil {
		t.Errorf("bob was not served after the return: %v", err)
	}
	_ = bob.Close(t.Context())

	state := filepath.Join(t.TempDir(), "job.seat")
	v.mustRun(t, nil, "checkout", "van", "--state", state)
	var got seats.Shown
	v.mustRun(t, &got, "borrow", "van", "--for", "1h", "--state", state)
	v.mustRun(t, nil, "checkin", "--state", state)
	v.mustRun(t, &list, "leases")
	if len(list.Leases) != 1 || list.Leases[0].State != "borrowed" || list.Leases[0].ID != got.Lease || got.State != "valid" {
		t.Errorf("leases: %+v, borrowed %+v", list, got)
	}
}
