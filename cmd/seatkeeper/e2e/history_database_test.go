//go:build linux

package e2e

import (
	"database/sql"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	_ "modernc.org/sqlite" // the driver with which the test reads the exported usage database

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestSampleHistoryIsLoadedOnceAndMatchesItsSQLiteExport(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	// Under the race detector, SQLite would take many minutes to store and summarize a year of usage, so the test builds a binary
	// without the detector.
	binary := filepath.Join(t.TempDir(), "seatkeeper")
	goBuild(t, "..", "-o", binary, ".")
	command := devCommand{binary: binary, port: reservePorts(t), flags: []string{"--sample-history", "--nodes", "1", "--data-dir", t.TempDir()}}
	sums := func(ready dev.Ready) *pb.UsageSumsResponse {
		var r pb.UsageSumsResponse
		mustJSON(t, runAt(ready, t, cli.ExitOK, "usage", "--by", "feature", "-o", "json"), &r)
		return &r
	}
	p, ready := startDev(t, command)
	before := sums(ready)
	if !slices.ContainsFunc(before.Sums, func(x *pb.UsageSum) bool { return x.Feature == "solver" }) || before.Coverage.GetSampleUntil() == "" {
		t.Fatalf("want sums that are labeled as sample data, got %v", before)
	}
	if _, stdout, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": ready.Addresses[0]}, "usage", "--by", "feature"); !strings.Contains(strings.ToLower(stdout+stderr), "sample data") {
		t.Errorf("the table has no label:\n%s%s", stdout, stderr)
	}

	file := filepath.Join(t.TempDir(), "usage.db")
	if save := startProcess(t, []string{"SEATKEEPER_ADDR=" + ready.Addresses[0]}, exec.Command(binary, "usage", "database", file)); save.exitCode() != cli.ExitOK {
		t.Fatal(save.stderr.String())
	}
	db, err := sql.Open("sqlite", "file:"+file+"?mode=ro")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for _, x := range before.Sums {
		// Check only two features: "solver", which has many denials, and "units", which is a pool of license tokens.
		if x.Feature != "solver" && x.Feature != "units" {
			continue
		}
		for query, want := range map[string]float64{
			"SELECT total(checkouts) FROM daily_usage WHERE grouped_by = 'feature' AND feature = ?1":  float64(x.Checkouts),
			"SELECT total(seat_hours) FROM daily_usage WHERE grouped_by = 'feature' AND feature = ?1": x.ChargedSeconds / time.Hour.Seconds(),
			"SELECT total(seat_hours) FROM daily_usage WHERE grouped_by = 'group' AND feature = ?1":   x.ChargedSeconds / time.Hour.Seconds(),
			"SELECT total(true_denials) FROM daily_usage WHERE grouped_by = 'user' AND feature = ?1":  float64(x.Denials),
			"SELECT ifnull(max(peak), 0) FROM concurrency WHERE feature = ?1":                         float64(x.Peak),
			"SELECT count(*) FROM ended_leases WHERE feature = ?1 OR paid_by = ?1":                    float64(x.Checkouts),
			"SELECT count(*) FROM denied_attempts WHERE feature = ?1":                                 float64(x.DeniedAttempts),
		} {
			var got float64
			if err := db.QueryRow(query, x.Feature).Scan(&got); err != nil || math.Abs(got-want) > 0.01 {
				t.Errorf("%s gives %v (%v) for %s, but the CLI gives %v", query, got, err, x.Feature, want)
			}
		}
	}

	p.signal(syscall.SIGTERM)
	p.exitCode()
	_, ready = startDev(t, command)
	after := sums(ready)
	if !proto.Equal(&pb.UsageSumsResponse{Sums: after.Sums}, &pb.UsageSumsResponse{Sums: before.Sums}) || after.Coverage.GetSampleUntil() != before.Coverage.GetSampleUntil() {
		t.Errorf("a second start changed the sums from %v to %v", before, after)
	}
}

func TestExportingUsageOverAnExistingFileKeepsItsOwnerAndGroup(t *testing.T) {
	skipIfShort(t)
	if os.Geteuid() != 0 {
		t.Skip("only root can give a file to another user")
	}
	t.Parallel()
	const owner, group = 472, 473
	file := writeTempFile(t, "usage.db", "")
	if err := os.Chown(file, owner, group); err != nil {
		t.Fatal(err)
	}
	startCluster(t, withNodes(1)).mustSucceed(t, "usage", "database", file, "--force")
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	if stat := info.Sys().(*syscall.Stat_t); stat.Uid != owner || stat.Gid != group || info.Size() == 0 {
		t.Errorf("the copy has %d bytes and belongs to %d:%d", info.Size(), stat.Uid, stat.Gid)
	}
}
