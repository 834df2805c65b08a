package server

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/fsm"
)

// fakeLeader is a mock leader node that makes backups of an empty state machine.
type fakeLeader struct {
	machine *fsm.FSM
	cluster string // the cluster ID
	mu      sync.Mutex
	fails   error
	store   *history.Store
	room    func() int64 // nil means plenty
	margin  int64
	faults  chan error
}

func (l *fakeLeader) SetFault(_ string, err error) { l.faults <- err }
func (l *fakeLeader) History() *history.Store      { return l.store }
func (l *fakeLeader) Leading() bool                { return true }
func (l *fakeLeader) Backup(context.Context) (*fsm.Backup, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.machine.Backup("n1-00000000", "test", time.Unix(1, 0))
	b.Header.ClusterID = l.cluster
	return b, l.fails
}

func (l *fakeLeader) RoomIn(string) int64 {
	if l.room == nil {
		return 1 << 40
	}
	return l.room()
}

func (l *fakeLeader) RoomUntilNearlyFull(dir string) int64 { return l.RoomIn(dir) + l.margin }

func (l *fakeLeader) Origin() storage.Origin {
	return storage.Origin{ClusterID: l.cluster, Lineage: l.machine.Status().Lineage}
}

func (l *fakeLeader) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fails = err
}

func newTestScheduler(t *testing.T, b config.Backups) (*backupScheduler, *fakeLeader, *time.Time) {
	t.Helper()
	leader := &fakeLeader{machine: fsm.New(fsm.Options{}), cluster: "first"}
	k, err := newBackupScheduler(&config.Config{DataDir: t.TempDir(), Backups: b}, leader, hclog.NewNullLogger(), prometheus.NewRegistry())
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 2, 10, 8, 0, 0, 0, time.UTC)
	k.now = func() time.Time { return now }
	return k, leader, &now
}

func fileNames(t *testing.T, dir string) (list []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		list = append(list, e.Name())
	}
	return list
}

func TestBackupsAreWrittenOnScheduleAndTheOldestAreDeleted(t *testing.T) {
	dir := t.TempDir()
	mine := filepath.Join(dir, "seatkeeper-notes.txt")
	if err := os.WriteFile(mine, []byte("keep"), 0o600); err != nil {
		t.Fatal(err)
	}
	k, _, now := newTestScheduler(t, config.Backups{Dir: dir, Every: "1h", Keep: 2})
	backUp := func(due bool) {
		t.Helper()
		name, err := k.backUp(t.Context())
		if err != nil || (name != "") != due {
			t.Fatalf("wrote %q (%v), due %v", name, err, due)
		}
		if !due {
			return
		}
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := fsm.CheckBackup(f); err != nil {
			t.Error(err)
		}
		if info, _ := f.Stat(); runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v, want 0600 because it holds digests of secrets", name, info.Mode())
		}
	}
	backUp(true)
	backUp(false)
	*now = now.Add(59 * time.Minute)
	backUp(false)
	*now = now.Add(time.Minute)
	backUp(true)
	again, _, other := newTestScheduler(t, config.Backups{Dir: dir, Every: "1h", Keep: 2}) // simulates a restart
	*other = *now
	if name, err := again.backUp(t.Context()); name != "" || err != nil {
		t.Errorf("a restart wrote %q (%v)", name, err)
	}
	*now = now.Add(time.Hour)
	backUp(true)
	want := []string{"seatkeeper-20260210T090000Z.snap", "seatkeeper-20260210T100000Z.snap", "seatkeeper-notes.txt"}
	if got := fileNames(t, dir); !slices.Equal(got, want) {
		t.Errorf("the directory has %v, want %v", got, want)
	}
}

// backUpAfter advances the clock by d, lets the scheduler check three times whether a backup is due, and returns the number
// of backups written.
func backUpAfter(t *testing.T, k *backupScheduler, now *time.Time, d time.Duration) (written int) {
	t.Helper()
	*now = now.Add(d)
	for range 3 {
		name, err := k.backUp(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if name != "" {
			written++
		}
		*now = now.Add(config.BackupLook)
	}
	*now = now.Add(-3 * config.BackupLook)
	return written
}

func TestBackupScheduleAndRetentionSurviveClockJumps(t *testing.T) {
	const years = 3 * 365 * 24 * time.Hour
	for name, jump := range map[string]time.Duration{"ahead": years, "behind": -years} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			k, _, now := newTestScheduler(t, config.Backups{Dir: dir, Every: "1h", Keep: 4})
			for _, step := range []time.Duration{0, time.Hour, jump + time.Hour, time.Hour, time.Hour - jump, time.Hour} {
				if written := backUpAfter(t, k, now, step); written != 1 {
					t.Errorf("wrote %d backups at %s, want 1", written, now)
				}
			}
			want := []string{"seatkeeper-20260210T080000Z.snap", "seatkeeper-20260210T090000Z.snap", "seatkeeper-20260210T120000Z.snap", "seatkeeper-20260210T130000Z.snap"}
			if got := fileNames(t, dir); !slices.Equal(got, want) {
				t.Errorf("the directory has %v, want %v", got, want)
			}
		})
	}
}

func TestBackupWithAFutureTimestampIsNotReportedAsTheNewest(t *testing.T) {
	k, _, now := newTestScheduler(t, config.Backups{Dir: t.TempDir(), Every: "1h", Keep: 4})
	k.writeIfDue(t.Context())
	*now = now.AddDate(3, 0, 0)
	k.writeIfDue(t.Context())
	*now = now.AddDate(-3, 0, 0).Add(time.Minute)
	k.writeIfDue(t.Context())
	k.noteNewest()
	if age := k.status().GetNewestAgeMs(); age != 60_000 || k.writtenAt > now.Unix() {
		t.Errorf("the age is %d ms and the metric is %d, at %d", age, k.writtenAt, now.Unix())
	}
}

func TestBackupsStayWithinTheirSizeLimit(t *testing.T) {
	dir := t.TempDir()
	k, _, now := newTestScheduler(t, config.Backups{Dir: dir, Every: "1h", Keep: 48, MaxMiB: 1})
	backUpAfter(t, k, now, 0)
	info, err := os.Stat(filepath.Join(dir, fileNames(t, dir)[0]))
	if err != nil {
		t.Fatal(err)
	}
	k.budget = info.Size() * 5 / 2
	for range 3 {
		backUpAfter(t, k, now, time.Hour)
	}
	want := []string{"seatkeeper-20260210T100000Z.snap", "seatkeeper-20260210T110000Z.snap"}
	if got := fileNames(t, dir); !slices.Equal(got, want) || k.incomplete != nil {
		t.Errorf("the directory has %v (%v), want %v", got, k.incomplete, want)
	}
	k.budget = info.Size() / 2
	backUpAfter(t, k, now, time.Hour)
	if got := fileNames(t, dir); !slices.Equal(got, []string{"seatkeeper-20260210T120000Z.snap"}) || k.incomplete == nil {
		t.Errorf("want only the newest backup and an alarm, got %v and %v", got, k.incomplete)
	}
}

func TestShortDiskKeepsTheEarlierBackupsAndOnlyTheNewestOfTheLaterOnes(t *testing.T) {
	dir := t.TempDir()
	k, leader, now := newTestScheduler(t, config.Backups{Dir: dir, Every: "1h", Keep: 48})
	backUpAfter(t, k, now, 0)
	backUpAfter(t, k, now, time.Hour)
	leader.room = func() int64 { return -1 }
	for range 3 {
		backUpAfter(t, k, now, time.Hour)
	}
	want := []string{"seatkeeper-20260210T080000Z.snap", "seatkeeper-20260210T090000Z.snap", "seatkeeper-20260210T120000Z.snap"}
	if got := fileNames(t, dir); !slices.Equal(got, want) {
		t.Errorf("the directory has %v, want %v", got, want)
	}
}

func TestFailedBackupLeavesNoFiles(t *testing.T) {
	dir := t.TempDir()
	k, leader, _ := newTestScheduler(t, config.Backups{Dir: dir, Every: "1h", Keep: 5})
	leader.fails = errors.New("no majority answers")
	if _, err := k.backUp(t.Context()); err == nil {
		t.Error("a failed backup returned no error")
	}
	if got := fileNames(t, dir); len(got) != 0 {
		t.Errorf("the directory has %v", got)
	}
	k.dir = filepath.Join(dir, "missing")
	if _, err := k.backUp(t.Context()); err == nil {
		t.Error("a missing directory caused no error")
	}
}

func TestFailedBackupsRaiseAnAlarmUntilOneSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "backups")
		k, leader, _ := newTestScheduler(t, config.Backups{Dir: dir, Every: "1m", Keep: 2})
		k.now, leader.faults = time.Now, make(chan error)
		go k.run(t.Context())
		after := func(d time.Duration) (fault error) {
			for end := time.Now().Add(d); ; {
				if fault = <-leader.faults; !time.Now().Before(end) {
					return fault
				}
			}
		}
		if after(0) == nil || after(config.BackupLook) == nil {
			t.Error("a missing directory raised no alarm")
		}
		if err := errors.Join(os.Mkdir(dir, 0o700), after(2*config.BackupLook)); err != nil || len(fileNames(t, dir)) != 1 {
			t.Errorf("after the directory was created: %v, %v", err, fileNames(t, dir))
		}
		leader.fail(os.ErrClosed)
		if err := after(3 * time.Minute); !errors.Is(err, os.ErrClosed) {
			t.Errorf("the alarm for a failed backup in an existing directory is %v", err)
		}
		leader.fail(nil)
		if err := after(2 * time.Minute); err != nil {
			t.Errorf("the alarm remains after a successful backup: %v", err)
		}
	})
}
