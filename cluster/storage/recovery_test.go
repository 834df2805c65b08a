package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// recovered returns the state of cluster "c" after its first recovery.
func recovered(t *testing.T) Recovered {
	r := Recovered{Self: raft.Server{ID: "n-0000000f", Address: "h:1"}, Index: 1000, Term: 9, State: fsm.New(fsm.Options{}),
		Former: []raft.Server{{ID: "n-00000001", Address: "h:1"}, {ID: "n2-00000002", Address: "h:2"}}}
	lead, err := fsm.EncodeLead(fsm.Lead{Node: "n", ClusterID: "c"}, 0)
	must(t, err)
	r.State.Apply(&raft.Log{Index: 1, Term: 1, Data: lead})
	r.State.Recover(fsm.Recovery{Index: r.Index, Term: r.Term, Lineage: "0000000f"})
	return r
}

func TestInterruptedRecoveryIsCompletedAtTheNextStart(t *testing.T) {
	for name, used := range map[string]func(*testing.T) (string, content){"bolt": usedDir, "wal": usedWAL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			original, want := used(t)
			r := recovered(t)
			must(t, r.build(filepath.Join(original, recoveryTmp), original))
			for cut := range 2*len(recoveredFiles) + 3 {
				t.Run(fmt.Sprint("after step ", cut), func(t *testing.T) { cutRecoveryShort(t, original, cut, r, want) })
			}
		})
	}
}

func cutRecoveryShort(t *testing.T, original string, cut int, r Recovered, old content) {
	dir := filepath.Join(t.TempDir(), "data")
	must(t, os.CopyFS(dir, os.DirFS(original)))
	tmp, ready := filepath.Join(dir, recoveryTmp), filepath.Join(dir, recoveryReady)
	name, err := os.ReadFile(filepath.Join(tmp, recoveryKept))
	must(t, err)
	kept := filepath.Join(dir, strings.TrimSpace(string(name)))
	script := []func() error{
		func() error { return os.Rename(tmp, ready) },
		func() error { return os.Mkdir(kept, 0o700) },
	}
	for _, f := range recoveredFiles {
		script = append(script,
			func() error { return os.Rename(filepath.Join(dir, f), filepath.Join(kept, f)) },
			func() error { return os.Rename(filepath.Join(ready, f), filepath.Join(dir, f)) })
	}
	for _, step := range script[:cut] {
		if err := step(); !errors.Is(err, fs.ErrNotExist) {
			must(t, err)
		}
	}
	d, err := Open(dir, "n", hclog.NewNullLogger())
	must(t, err)
	defer d.Close()
	if cut == 0 {
		if d.ID == string(r.Self.ID) || !contentOf(t, d).equal(old) {
			t.Error("the directory changed before the recovery was committed")
		}
		return
	}
	if found, err := d.Origin(); err != nil || d.ID != string(r.Self.ID) || found.ClusterID != "c" || found.Recoveries != 1 {
		t.Errorf("the node's ID is %s, and its origin is %+v, %v", d.ID, found, err)
	}
	if former, err := FormerMembers(dir); err != nil || !slices.Equal(former, []string{"h:2"}) {
		t.Errorf("former members %q, %v", former, err)
	}
	if _, err := os.Stat(filepath.Join(kept, markFile)); err != nil || checkReopen(t, kept, old, "the old files") {
		t.Errorf("the old files were not kept intact (%v)", err)
	}
	if _, err := os.Stat(ready); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s is left: %v", recoveryReady, err)
	}
}

func TestRecoveryErrorSaysThatTheSnapshotIsMissing(t *testing.T) {
	d, err := Open(filepath.Join(t.TempDir(), "data"), "n", hclog.NewNullLogger())
	must(t, err)
	defer d.Close()
	if err := recovered(t).checkState(d); err == nil || !strings.HasSuffix(err.Error(), "expected 1 snapshot, found 0") {
		t.Errorf("got %v, want the number of snapshots", err)
	}
}

func TestErrorForOversizedSnapshotMetadataNamesTheLimit(t *testing.T) {
	huge := raft.Server{ID: raft.ServerID(strings.Repeat("n", maxSnapshotMeta))}
	_, err := snapshotHead(&raft.SnapshotMeta{Configuration: raft.Configuration{Servers: []raft.Server{huge}}})
	if err == nil || !strings.HasSuffix(err.Error(), fmt.Sprintf("the limit is %d", maxSnapshotMeta)) {
		t.Errorf("got %v, want the limit", err)
	}
}
