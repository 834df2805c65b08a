package doctor_test

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestDoctorReportsBackupsAndMissingVoters(t *testing.T) {
	// backups enables hourly backups on all nodes, and gives node i a backup of age ages[i].
	backups := func(ages ...time.Duration) func(*doctorWorld) {
		return func(w *doctorWorld) {
			for _, n := range w.nodes {
				n.response.UptimeMs = 24 * 3_600_000
				n.response.Backups = &pb.BackupStatus{Dir: "/b", EveryMs: 3_600_000}
			}
			for i, age := range ages {
				w.nodes[i].response.Backups.NewestAgeMs = new(uint64(age.Milliseconds()))
			}
		}
	}
	for _, c := range []struct {
		name               string
		plant              func(*doctorWorld)
		level, check, what string
	}{
		{"backups are off", func(w *doctorWorld) { w.nodes[0].response.Backups = &pb.BackupStatus{} }, doctor.LevelOK, "backup", "turned off"},
		{"no backup", backups(), doctor.LevelWarn, "backup", "has not written"},
		{"an old backup", backups(3 * time.Hour), doctor.LevelWarn, "backup", "3h0m0s old"},
		{"a recent backup on a former leader", backups(time.Hour, time.Minute), doctor.LevelOK, "backup", "1m0s old, and is in /b on node-2"},
		{"missing voters", func(w *doctorWorld) { w.nodes[0].response.WantedVoters = 5 }, doctor.LevelWarn, "quorum/missing", "3 of 5 voters have joined"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if _, r := newDoctorWorld(t).examine(c.plant); !clitest.HasFinding(r, c.level, c.check, c.what, "") {
				t.Errorf("want %s %s with %q, got:\n%s", c.level, c.check, c.what, r)
			}
		})
	}
}

// A node that restarts without a leader has not replayed the entry that raised the log version.
func TestDoctorReportsNoUnfinishedUpgradeWithoutALeader(t *testing.T) {
	t.Parallel()
	_, r := newDoctorWorld(t).examine(func(w *doctorWorld) {
		w.leaderless = true
		w.nodes[2].closed = true
		for _, n := range w.nodes {
			n.response.RaftState.State, n.response.RaftState.Leader = "candidate", ""
			n.response.LogVersion, n.response.LogVersionUnderstood = 1, 6
			n.raised = []lease.Alarm{{Kind: "version", Text: "the cluster stays at log version 1"}}
		}
	})
	if !clitest.HasFinding(r, doctor.LevelFail, "quorum", "no leader", "") || strings.Contains(r.String(), "version 1") {
		t.Errorf("got:\n%s", r)
	}
}

func TestDoctorReportsTheExpiryOfANodesCertificateOnce(t *testing.T) {
	t.Parallel()
	_, r := newDoctorWorld(t).examine(func(w *doctorWorld) {
		pair, _, _ := w.cert(w.ca, w.caKey, certs.Kind{Name: "soon"}, 240*time.Hour, time.Now())
		w.enableTLS(pair)
		sum := sha256.Sum256(pair.Leaf.Raw)
		for _, n := range w.nodes {
			n.response.Certificates = []*pb.Certificate{{Use: "node", NotAfter: pair.Leaf.NotAfter.Format(time.RFC3339), Fingerprint: hex.EncodeToString(sum[:])}}
		}
	})
	if r.Warnings != 1 || !clitest.HasFinding(r, doctor.LevelWarn, "tls/dates", "within 10 days", "tls cert renew") {
		t.Errorf("got:\n%s", r)
	}
}
