package server

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/fsm"
)

const oneDay = 24 * time.Hour

func contentsOf(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestBackupsOfAnotherClusterAreNotCountedReportedOrDeleted(t *testing.T) {
	for name, replace := range map[string]func(*fakeLeader){
		"a new cluster":                        func(l *fakeLeader) { l.cluster = "second" },
		"a cluster that has taken the ID over": func(l *fakeLeader) { l.machine.Recover(fsm.Recovery{Lineage: "0badcafe"}) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			k, leader, now := newTestScheduler(t, config.Backups{Dir: dir, Every: "1h", Keep: 2})
			backUpAfter(t, k, now, 0)
			backUpAfter(t, k, now, time.Hour)
			want := fileNames(t, dir)

			replace(leader)
			k.noteNewest()
			if age := k.status().NewestAgeMs; age != nil {
				t.Errorf("the status reports a backup that is %d ms old, but the cluster has written none", *age)
			}
			k.budget = int64(len(contentsOf(t, filepath.Join(dir, want[0])))) * 5 / 2
			for _, step := range []time.Duration{time.Minute, time.Hour, time.Hour} {
				if written := backUpAfter(t, k, now, step); written != 1 {
					t.Errorf("wrote %d backups at %s, want 1", written, now)
				}
			}
			want = append(want, "seatkeeper-20260210T100100Z.snap", "seatkeeper-20260210T110100Z.snap")
			if got := fileNames(t, dir); !slices.Equal(got, want) {
				t.Errorf("the directory has %v, want %v", got, want)
			}
		})
	}
}

func TestBackupDoesNotReplaceAnotherClustersFileOfTheSameSecond(t *testing.T) {
	for name, suffix := range map[string]string{"finished": "", "still being written": ".tmp"} {
		t.Run(name, func(t *testing.T) {
			settings := config.Backups{Dir: t.TempDir(), Every: "1h", Keep: 1}
			first, _, _ := newTestScheduler(t, settings)
			path, err := first.backUp(t.Context())
			if err := errors.Join(err, os.Rename(path, path+suffix), os.Chtimes(path+suffix, first.now(), first.now())); err != nil {
				t.Fatal(err)
			}
			before := contentsOf(t, path+suffix)

			second, leader, now := newTestScheduler(t, settings)
			leader.cluster = "second"
			backUpAfter(t, second, now, 0)
			if !bytes.Equal(contentsOf(t, path+suffix), before) {
				t.Error("the first cluster's file was replaced")
			}
			want := []string{"seatkeeper-20260210T080000Z.snap" + suffix, "seatkeeper-20260210T080005Z.snap"}
			if got := fileNames(t, settings.Dir); !slices.Equal(got, want) {
				t.Errorf("the directory has %v, want %v", got, want)
			}
		})
	}
}

// An administrator may copy the day files back before the backups that name them.
func TestUnusedDayFilesOfAnotherClusterAreKept(t *testing.T) {
	dir := t.TempDir()
	days := filepath.Join(dir, backupfile.DayFileDir)
	k, leader, now := newTestScheduler(t, config.Backups{Dir: dir, Every: "1h", Keep: 1})
	for _, leader.cluster = range []string{"lost", "own"} {
		b, _ := leader.Backup(t.Context())
		var file bytes.Buffer
		_, err := b.WriteTo(&file)
		path := filepath.Join(days, leader.cluster+backupfile.DayFileSuffix)
		old := now.Add(-oneDay)
		if err := errors.Join(err, os.MkdirAll(days, 0o700), os.WriteFile(path, file.Bytes(), 0o600), os.Chtimes(path, old, old)); err != nil {
			t.Fatal(err)
		}
	}
	backUpAfter(t, k, now, 0)
	if got := fileNames(t, days); !slices.Equal(got, []string{"lost.history"}) {
		t.Errorf("the day files are %v, want only that of the lost cluster", got)
	}
}

func TestClusterRecognizesItsBackupsFromEarlierReleases(t *testing.T) {
	released, _ := filepath.Glob("../../e2e/testdata/released/*/backup.snap")
	if len(released) == 0 {
		t.Fatal("found no released backups")
	}
	for _, source := range released {
		data := contentsOf(t, source)
		file, err := backupfile.Check(bytes.NewReader(data), false)
		dir := t.TempDir()
		if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "seatkeeper-20260210T073000Z.snap"), data, 0o600)); err != nil {
			t.Fatal(err)
		}
		k, leader, now := newTestScheduler(t, config.Backups{Dir: dir, Every: "1h", Keep: 1})
		leader.cluster = file.Header.ClusterID
		backUpAfter(t, k, now, 0)
		backUpAfter(t, k, now, 30*time.Minute)
		if got := fileNames(t, dir); !slices.Equal(got, []string{"seatkeeper-20260210T083000Z.snap"}) {
			t.Errorf("%s: the directory has %v", source, got)
		}
	}
}

// agesAfter simulates hourly backups, of which at most limit fit, and returns the ages of the remaining ones.
func agesAfter(period time.Duration, limit int) (ages []time.Duration) {
	var names []string
	end := time.Date(2026, 2, 10, 8, 0, 0, 0, time.UTC)
	for now := end.Add(-period); !now.After(end); now = now.Add(time.Hour) {
		names = thin(append(names, backupPrefix+now.Format(backupTime)+backupSuffix))
		names = slices.Sorted(slices.Values(names[:min(len(names), limit)]))
	}
	for _, name := range slices.Backward(names) {
		made, _ := backupTimeOf(name)
		ages = append(ages, end.Sub(made))
	}
	return ages
}

func TestThinningKeepsHourlyBackupsForTwoDaysAndDailyOnesForAMonth(t *testing.T) {
	ages := agesAfter(100*oneDay, 1000)
	if len(ages) > 100 || ages[0] != 0 || ages[len(ages)-1] < 31*oneDay {
		t.Fatalf("the ages are %v", ages)
	}
	for i, age := range ages[:len(ages)-1] {
		gap := ages[i+1] - age
		if age < 47*time.Hour && gap > time.Hour || age < 31*oneDay && gap > oneDay {
			t.Errorf("a gap of %v precedes the backup that is %v old", gap, age)
		}
	}
}

func TestThinningSpansAMonthIfOnlyTwentyBackupsFit(t *testing.T) {
	ages := agesAfter(100*oneDay, 20)
	if ages[0] != 0 || ages[1] != time.Hour || ages[len(ages)-1] < 31*oneDay {
		t.Errorf("the ages are %v", ages)
	}
}

func TestOldBackupsAreThinnedOnlyIfKeepIsZero(t *testing.T) {
	for keep, oldest := range map[int]string{0: "seatkeeper-20260210T230000Z.snap", 48: "seatkeeper-20260211T200000Z.snap"} {
		dir := t.TempDir()
		k, _, now := newTestScheduler(t, config.Backups{Dir: dir, Every: "1h", Keep: keep})
		for range 83 {
			backUpAfter(t, k, now, time.Hour)
		}
		if got := fileNames(t, dir); len(got) == 0 || got[0] != oldest {
			t.Errorf("with keep: %d, the directory has %v, want %s first", keep, got, oldest)
		}
	}
}
