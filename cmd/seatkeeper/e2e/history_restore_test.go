//go:build linux

package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The test gives "snapshot save" and "snapshot restore" only a follower's address.
func TestUsageHistoryIsRestoredFromABackupIntoANewCluster(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	h := newHistoryTest(t)
	kept := h.hold(t, "keeper", "solver", 1)
	first := h.recordPeriod(t, 1)

	file := filepath.Join(t.TempDir(), "cluster.backup")
	h.mustRun(t, h.followers(t)[:1], "snapshot", "save", file)
	saved := h.nextSecond(t)
	h.release(t, h.hold(t, "forgotten", "cad", 1))
	h.replaceWithNewCluster(t)
	beforeRestore := h.date(t)
	restore := func() {
		t.Helper()
		h.mustRun(t, h.followers(t)[:1], "snapshot", "restore", file, "--yes", "--force-cluster-id")
		h.mustRun(t, h.Nodes, "operator", "lift-fence", "--all-tenants", "--yes")
	}
	restore()
	h.assertStillHeld(t, kept)
	restored := h.nextSecond(t)
	whole := h.checkUnchanged(t)
	for _, report := range whole.all() {
		gaps := missingIn(report)
		if len(gaps) != 1 || gaps[0].Reason != "missing" || !report.GetTruncated() {
			t.Fatalf("want one missing period, got %v", report)
		}
		if from, to := parseTime(t, gaps[0].From), parseTime(t, gaps[0].To); from.Before(first.to) || from.After(saved) || to.Before(beforeRestore) || to.After(restored) {
			t.Errorf("%T lacks %v, but the backup was made at about %v and restored at about %v", report, gaps[0], saved, restored)
		}
	}

	h.recordPeriod(t, 1)
	restore()
	h.assertStillHeld(t, kept)
	h.recordPeriod(t, 1)
	ended := h.release(t, kept)
	h.recordPeriod(t, 0)
	restore() // restore the backup again, which still contains a lease that has since been checked in
	whole = h.checkUnchanged(t)
	if len(whole.usage.Records) != 3*len(h.periods)+1 {
		t.Errorf("want 3 records for each of %d periods and one for the lease in the backup, got %v", len(h.periods), whole.usage.Records)
	}
	// The restored lease counts as usage until its check-in, except during the gap between the backup and the restore.
	gap := missingIn(whole.byUser)[0]
	second := func(text string) [2]time.Time { // allow one second either way, because usage reports round these times
		return [2]time.Time{parseTime(t, text).Add(-time.Second), parseTime(t, text).Add(time.Second)}
	}
	checkSum(t, whole.byUser, "solver", "keeper", 0, heldSeat{count: 1, began: [2]time.Time{first.from, first.from}, ended: second(gap.From)},
		heldSeat{count: 1, began: second(gap.To), ended: ended})
}

func TestUsageReportsWarnIfTheRestoredBackupHadNoUsageHistory(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	h := newHistoryTest(t, withNodes(1))
	p := h.recordPeriod(t, 0)
	state, full := filepath.Join(t.TempDir(), "state.backup"), filepath.Join(t.TempDir(), "full.backup")
	h.mustSucceed(t, "snapshot", "save", "--no-history", state)
	h.mustSucceed(t, "snapshot", "save", full)
	h.replaceWithNewCluster(t)
	h.mustSucceed(t, "snapshot", "restore", state, "--yes", "--force-cluster-id")
	got, err := h.reportsOf(t, h.Nodes[0], p.from, p.to)
	if err != nil {
		t.Fatal(err)
	}
	for _, report := range got.all() {
		if gaps := missingIn(report); len(gaps) != 1 || gaps[0].Reason != "missing" || !report.GetTruncated() {
			t.Errorf("%T does not say that it lacks the period: %v", report, report)
		}
	}
	if code, stdout, stderr := h.cli(t, "usage", "-o", "csv"); code != cli.ExitError1 {
		t.Errorf("an export of all time exits with %d: %s%s", code, stdout, stderr)
	}

	h.mustSucceed(t, "snapshot", "restore", full, "--history-only")
	h.checkUnchanged(t)
}

// addPastDays gives the cluster a history in which ann used cad for an hour on each of several days before the cluster started.
// These records never pass through the Raft log.
func (h *historyTest) addPastDays(t *testing.T, days int) *closedPeriod {
	t.Helper()
	until := h.nextSecond(t)
	h.mustSucceed(t, "snapshot", "restore", "--history-only", pastDaysBackup(t, h.status(t).ClusterId, until, days))
	p := &closedPeriod{from: until.Truncate(24*time.Hour).AddDate(0, 0, -days), to: until}
	var err error
	if p.reports, err = h.reportsOf(t, h.leader(t), p.from, p.to); err != nil || len(p.reports.usage.Records) != days {
		t.Fatalf("want %d records, got %v, %v", days, p.reports.usage, err)
	}
	h.periods = append(h.periods, p)
	return p
}

// pastDaysBackup writes a backup with one usage record on each of the days before until, and returns its path.
func pastDaysBackup(t *testing.T, clusterID string, until time.Time, days int) string {
	t.Helper()
	site := simulated.NewSite(clusterID, until.Truncate(24*time.Hour).AddDate(0, 0, -days))
	store := site.Open(history.Config{Dir: t.TempDir()})
	defer store.Close()
	license, err := license.Parse(dev.SampleLicense("L-1", dev.DevVendorName, historyFeatures, site.Now().AddDate(0, 0, -1)))
	if err != nil {
		t.Fatal(err)
	}
	site.Install(license)
	for range days {
		c := site.Checkout("cad", 1, lease.Principal{User: "ann", Host: "ann-ws"})
		site.ApplyAfter(9*time.Hour, c)
		site.ApplyAfter(time.Hour, simulated.CheckIn(c))
		site.Pass(14 * time.Hour)
	}
	site.Pass(until.Sub(site.Now()))
	store.Persist()
	if err := store.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	source, err := backupfile.OfHistory(t.Context(), store, 0)
	var file strings.Builder
	if err == nil {
		err = source.Write(t.Context(), &file)
	}
	if err != nil {
		t.Fatal(err)
	}
	return writeTempFile(t, "past.backup", file.String())
}

func TestScheduledBackupsReuseTheUsageHistoryFilesOfPastDays(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const days = 4
	// Scheduled backups are off at first, because the test counts the backups that are written.
	h := newHistoryTest(t, withNodes(1), withConfig(func(c *config.Config) { c.Backups.Dir = config.BackupsOff }))
	past := h.addPastDays(t, days)
	h.recordPeriod(t, 0)

	dir := t.TempDir()
	glob := func(pattern string) []string {
		list, _ := filepath.Glob(filepath.Join(dir, pattern))
		return list
	}
	restartWith := func(backups string) {
		stopNode(h.Nodes[0])
		editNodeConfig(t, h.Nodes[0], func(c *config.Config) { c.Backups.Dir, c.Backups.Keep = backups, 2 })
		startNode(t, h.Nodes[0])
	}
	awaitBackup := func(n int) (newest string) {
		eventually(t, "a scheduled backup", func() error {
			if written := strings.Count(string(readAll(t, h.Nodes[0].LogPath())), "backup written"); written < n {
				return errNotYet
			}
			return nil
		})
		return slices.Max(glob("*.snap"))
	}
	restartWith(dir)
	first := awaitBackup(1)
	dayFiles := glob("history/*")
	// Yesterday's history file may be missing, because a day is not summarized until an hour after it ends.
	if len(dayFiles) < days-1 {
		t.Fatalf("day files: %v, want one for each of %d days", dayFiles, days)
	}
	unused := filepath.Join(dir, "history", "2001-01-01-0000000000000000.history")
	old := time.Now().Add(-48 * time.Hour).Truncate(time.Second)
	err := os.WriteFile(unused, readAll(t, dayFiles[0]), 0o600)
	for _, name := range append(dayFiles, unused) {
		err = errors.Join(err, os.Chtimes(name, old, old))
	}
	// The backup schedule uses the times in the file names, so giving the first backup an old name makes the next one due.
	if err := errors.Join(err, os.Rename(first, filepath.Join(dir, "seatkeeper-20010101T000000Z.snap"))); err != nil {
		t.Fatal(err)
	}
	second := awaitBackup(2)
	if _, err := os.Stat(unused); err == nil {
		t.Error("a day file that no backup needs was kept")
	}
	for _, name := range dayFiles {
		if info, err := os.Stat(name); err != nil || !info.ModTime().Equal(old) {
			t.Errorf("%s was deleted or written again: %v", name, err)
		}
	}
	for _, name := range glob("*.snap") {
		if out := h.mustRun(t, h.Nodes, "snapshot", "inspect", name); strings.Contains(out, "missing") {
			t.Errorf("%s is incomplete: %s", name, out)
		}
	}

	restartWith(config.BackupsOff)
	h.replaceWithNewCluster(t)
	alone := writeTempFile(t, "copy.snap", string(readAll(t, second)))
	if code, _, stderr := h.cli(t, "snapshot", "inspect", alone); code != cli.ExitError1 || !strings.Contains(stderr, "state is intact") {
		t.Errorf("inspecting a backup without its past days: exit code %d, %s", code, stderr)
	}
	if out := h.mustRun(t, h.Nodes, "snapshot", "restore", alone, "--yes", "--force-cluster-id"); !strings.Contains(out, `needs the directory "history"`) {
		t.Errorf("no warning about the missing days: %s", out)
	}
	if pools := h.status(t).Pools; len(pools) != len(historyFeatures) {
		t.Errorf("the state was not restored: %v", pools)
	}
	got, err := h.reportsOf(t, h.Nodes[0], past.from, past.to)
	if err != nil || len(got.usage.Records) > 1 || !slices.ContainsFunc(missingIn(got.usage), func(g *pb.HistoryGap) bool { return g.Reason == "missing" }) {
		t.Errorf("the backup alone gives %v, %v; want the past days to be missing", got.usage, err)
	}

	h.replaceWithNewCluster(t)
	h.mustSucceed(t, "snapshot", "restore", second, "--yes", "--force-cluster-id")
	h.checkUnchanged(t)
}
