package server

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// busyHistory returns a history of ten days, whose last day has no summary yet, and the date of its end.
func busyHistory(t *testing.T) (*history.Store, lease.Date) {
	site := simulated.NewSite("first", time.Date(2026, 2, 1, 0, 0, 0, 0, time.UTC))
	store := site.Open(history.Config{Dir: t.TempDir()})
	t.Cleanup(func() { site.Close(store) })
	cad := lease.Entitlement{Feature: "cad", Version: "1", Count: 1, Serial: "1", Profile: lease.DefaultProfile}
	if refusal := site.Install(lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{cad}}); refusal != nil {
		t.Fatal(refusal)
	}

	for i := range 950 {
		checkout := site.Checkout("cad", 1, lease.Principal{User: fmt.Sprint("user", i)})
		site.ApplyAfter(14*time.Minute, checkout)
		site.ApplyAfter(time.Minute, simulated.CheckIn(checkout))
	}
	store.Persist()
	if err := store.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	return store, lease.DateOf(site.Now())
}

// leadAt moves the leader's state to the end of a busyHistory.
func leadAt(leader *fakeLeader, end lease.Date) {
	lead, _ := fsm.EncodeLead(fsm.Lead{Node: "n1-00000000", ClusterID: "first", Version: "test"}, end)
	leader.machine.Apply(&raft.Log{Index: math.MaxInt32, Term: 1, Data: lead})
}

func sizeOfDir(t *testing.T, dir string) (size int64) {
	err := filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			size += info.Size()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return size
}

func TestBackupKeepsTheStateAndLeavesOutTheHistoryThatDoesNotFit(t *testing.T) {
	store, end := busyHistory(t)
	// backUp writes one backup to a disk with the given room, and returns the space that it takes and its alarm.
	backUp := func(room int64) (size int64, alarm error) {
		dir := t.TempDir()
		k, leader, _ := newTestScheduler(t, config.Backups{Dir: dir, Every: "1h"})
		leadAt(leader, end)
		leader.store, leader.room = store, func() int64 { return room - sizeOfDir(t, dir) }

		name, err := k.backUp(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		f, err := os.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if file, err := backupfile.Check(f, true); err != nil || !file.HasState {
			t.Errorf("with room for %d bytes, the backup has no valid state: %v", room, err)
		}
		return sizeOfDir(t, dir), k.incomplete
	}

	whole, alarm := backUp(math.MaxInt32)
	least, _ := backUp(0)
	if alarm != nil || least > whole/5 {
		t.Fatalf("a whole backup takes %d bytes (%v), and one without history %d", whole, alarm, least)
	}
	const trailer = 1024 // a file's header, description and checksum are always written
	for room := int64(0); room < whole-trailer; room += whole / 10 {
		if size, alarm := backUp(room); size > max(room, least)+trailer || size < room-whole/5 || alarm == nil {
			t.Errorf("with room for %d of %d bytes, the backup takes %d, and its alarm is %v", room, whole, size, alarm)
		}
	}
}

func TestDefaultRetentionKeepsTheNewest48BackupsAndEightWeeks(t *testing.T) {
	for _, every := range []time.Duration{10 * time.Minute, time.Hour, oneDay} {
		var names []string
		for at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC); at.Month() < time.April; at = at.Add(every) {
			names = append(names, backupPrefix+at.Format(backupTime)+backupSuffix)
		}

		kept := thin(names)
		slices.Sort(kept)
		if !slices.Equal(kept[len(kept)-48:], names[len(names)-48:]) || kept[0] > backupPrefix+"20260216" {
			t.Errorf("every %s, the kept backups are %v", every, kept)
		}
	}
}

func TestBackupsWithoutHistoryKeepTheLastCompleteOneAndEachOtherWhileTheyFit(t *testing.T) {
	store, end := busyHistory(t)
	dir := t.TempDir()
	k, leader, now := newTestScheduler(t, config.Backups{Dir: dir, Every: "1h", Keep: 2})
	leadAt(leader, end)
	leader.store = store
	backUpAfter(t, k, now, 0)

	leader.room, leader.margin = func() int64 { return -1 }, 1<<30
	for range 3 {
		backUpAfter(t, k, now, time.Hour)
	}
	want := []string{"seatkeeper-20260210T080000Z.snap", "seatkeeper-20260210T100000Z.snap", "seatkeeper-20260210T110000Z.snap"}
	if got, err := k.list(); err != nil || !slices.Equal(got, want) {
		t.Errorf("the backups are %v (%v), want %v", got, err, want)
	}
}

func TestAlarmAboutMissingHistoryEndsWithTheNextCompleteBackup(t *testing.T) {
	store, end := busyHistory(t)
	k, leader, now := newTestScheduler(t, config.Backups{Dir: t.TempDir(), Every: "1h"})
	leadAt(leader, end)
	leader.store, leader.room = store, func() int64 { return -1 }
	if backUpAfter(t, k, now, 0); k.incomplete == nil {
		t.Fatal("a backup without room for the history raised no alarm")
	}

	leader.room = func() int64 { return math.MaxInt32 }
	if backUpAfter(t, k, now, time.Hour); k.incomplete != nil {
		t.Errorf("the alarm stays after a complete backup: %v", k.incomplete)
	}
}
