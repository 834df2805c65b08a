//go:build linux

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// A policy's idle timeout reclaims idle seats, but never before the license's idle-floor (the minimum idle time). The test also
// checks that a wait that times out counts as one denial, and that usage can be reported by the policy's groups.
func TestIdleSeatIsNotReclaimedSoonerThanItsLicenseAllows(t *testing.T) {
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
