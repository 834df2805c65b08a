package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Every kind of command needs a row in the table in version.go, which gives the first log version that may propose it.
func TestEveryKindOfCommandDeclaresItsMinimumLogVersion(t *testing.T) {
	kinds, since := (&logv1.Command{}).ProtoReflect().Descriptor().Oneofs().Get(0).Fields(), fsm.Since()
	known := map[protowire.Number]bool{139: true} // the extra command of builds with the nextversion tag
	for i := range kinds.Len() {
		k := kinds.Get(i)
		known[k.Number()] = true
		if v := since[k.Number()]; v < fsm.FirstVersion || v > fsm.LatestVersion {
			t.Errorf("%s (%d) has no row with a version from %d to %d in the table of version.go: %d", k.Name(), k.Number(), fsm.FirstVersion, fsm.LatestVersion, v)
		}
	}
	for n := range since {
		if !known[n] {
			t.Errorf("the table of version.go has a row for %d, which is not a kind of command", n)
		}
	}
}

// During an upgrade, a cluster serves at the oldest served version. Every command that the last release has must have a form
// that works there.
func TestEveryCommandCanBeProposedDuringAnUpgrade(t *testing.T) {
	for _, cmd := range fsm.EveryCommand() {
		want := uint32(fsm.ServedVersion)
		if kill, ok := cmd.(lease.Kill); ok && kill.Requeue {
			want = fsm.RequeueVersion
		}
		if prices, ok := cmd.(lease.SetPrices); ok && prices.Changes[0].End {
			want = 10
		}
		if products, ok := cmd.(lease.SetProducts); ok && products.Changes[0].End {
			want = 10
		}
		if e, err := fsm.EncodeCommand(cmd); err != nil || e.Needs() > want {
			t.Errorf("%T needs log version %d (%v)", cmd, e.Needs(), err)
		}
	}
}

// Malformed data, or a command without a row in the table in version.go, must never be proposed. Both therefore require a
// log version that no cluster can have.
func TestUnknownOrMalformedCommandCanNeverBeProposed(t *testing.T) {
	unknown := protowire.AppendBytes(protowire.AppendTag(nil, 5, protowire.BytesType), protowire.AppendBytes(protowire.AppendTag(nil, 138, protowire.BytesType), nil))
	for name, e := range map[string]fsm.Encoded{"a kind without a row": unknown, "nothing": nil, "cut short": unknown[:1], "no kind": unknown[:2]} {
		if got := e.Needs(); got <= fsm.LatestVersion+100 {
			t.Errorf("%s needs %d", name, got)
		}
	}
}

// fsmRaisedToVersion2 returns a state machine that supports log versions up to the given one, and that has applied a log
// which raises the version to 2. The second result receives any fatal error.
func fsmRaisedToVersion2(t *testing.T, understands uint32) (f *fsm.FSM, fatal *error) {
	t.Helper()
	fatal = new(error)
	f = fsm.New(fsm.Options{Understands: understands, Fatal: func(err error) { *fatal = err }})
	logs := randomLog(t, 3, 60)
	for _, l := range logs {
		f.Apply(l)
	}
	if got := f.Status().LogVersion; got != fsm.FirstVersion {
		t.Fatalf("log version %d before anybody raised it", got)
	}
	raiseVersion(t, f, 2)
	return f, fatal
}

func raiseVersion(t *testing.T, f *fsm.FSM, to uint32) {
	t.Helper()
	st := f.Status()
	data, err := fsm.EncodeBatch(st.Epoch.Index, st.Now.Add(time.Second), st.Calendar,
		[]lease.Command{fsm.RaiseVersion{Version: to, Told: []fsm.ToldVersion{{ID: "n1-00000001", Version: to, Build: "next"}}}})
	if err != nil {
		t.Fatal(err)
	}
	f.Apply(&raft.Log{Index: st.AppliedIndex + 1, Term: st.Epoch.Term, Data: data})
}

func TestRaisingTheLogVersionStopsANodeThatDoesNotSupportIt(t *testing.T) {
	if _, fatal := fsmRaisedToVersion2(t, 2); *fatal != nil {
		t.Fatal(*fatal)
	}
	f, fatal := fsmRaisedToVersion2(t, 1)
	if newer := (*fsm.NewerError)(nil); !errors.As(*fatal, &newer) || newer.Needs != 2 || newer.Understands != 1 || strings.Contains((*fatal).Error(), "\n") {
		t.Errorf("a node that understands 1 stops with %v", *fatal)
	}
	if got := f.Status().LogVersion; got != 1 {
		t.Errorf("the stopped node reports log version %d, want 1", got)
	}
}

// The log version never decreases, and every snapshot and backup records it. A node that does not support the cluster's log
// version therefore cannot join by loading a snapshot.
func TestRaisedLogVersionIsStoredInSnapshotsAndBackups(t *testing.T) {
	f, _ := fsmRaisedToVersion2(t, 2)
	raiseVersion(t, f, 1)
	if got := f.Status().LogVersion; got != 2 {
		t.Fatalf("log version %d after a lower one was proposed", got)
	}
	snap := snapshotBytes(t, f)
	same := fsm.New(fsm.Options{Understands: 2})
	if err := same.Restore(io.NopCloser(bytes.NewReader(snap))); err != nil || same.Status().LogVersion != 2 || !bytes.Equal(snapshotBytes(t, same), snap) {
		t.Errorf("restored: %v, log version %d", err, same.Status().LogVersion)
	}

	var fatal error
	old := fsm.New(fsm.Options{Understands: 1, Fatal: func(err error) { fatal = err }})
	for _, l := range randomLog(t, 4, 30) {
		old.Apply(l)
	}
	before := snapshotBytes(t, old)
	err := old.Restore(io.NopCloser(bytes.NewReader(snap)))
	if newer := (*fsm.NewerError)(nil); !errors.As(err, &newer) || fatal == nil {
		t.Errorf("a snapshot of log version 2 on a node that understands 1: %v, stopped by %v", err, fatal)
	}
	if !bytes.Equal(snapshotBytes(t, old), before) {
		t.Error("the rejected snapshot changed the old state")
	}

	if _, backup := backupOf(t, f); backup.LogVersion != 2 {
		t.Errorf("the backup has log version %d", backup.LogVersion)
	}
	const next = fsm.LatestVersion + 1
	future, _ := fsmRaisedToVersion2(t, next)
	raiseVersion(t, future, next)
	var file bytes.Buffer
	if _, err := future.Backup("n1", "next", time.Unix(0, 0)).WriteTo(&file); err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf("the backup needs log version %d, but this build supports only up to %d", next, fsm.LatestVersion)
	for name, read := range map[string]func(io.Reader) (*fsm.Backup, error){"ReadBackup": fsm.ReadBackup, "CheckBackup": fsm.CheckBackup} {
		_, err := read(bytes.NewReader(file.Bytes()))
		if newer := (*fsm.NewerError)(nil); !errors.As(err, &newer) || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s of a backup of log version %d: %v", name, next, err)
		}
	}
}
