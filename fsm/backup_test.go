package fsm_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

func backupOf(t testing.TB, f *fsm.FSM) ([]byte, *fsm.Backup) {
	t.Helper()
	var file bytes.Buffer
	if _, err := f.Backup("n1", "test", time.Unix(0, 0)).WriteTo(&file); err != nil {
		t.Fatal(err)
	}
	b, err := fsm.ReadBackup(bytes.NewReader(file.Bytes()))
	if err != nil {
		t.Fatal(err)
	}
	return file.Bytes(), b
}

// logWithRestore returns Raft log entries that build up a state, restore a backup of an earlier state in small parts, and then
// apply more commands.
func logWithRestore(t testing.TB, seed uint64) []*raft.Log {
	t.Helper()
	logs := randomLog(t, seed, 120)
	early, f := fsm.New(fsm.Options{}), fsm.New(fsm.Options{})
	for i, l := range logs {
		if f.Apply(l); i < 60 {
			early.Apply(l)
		}
	}
	file, b := backupOf(t, early)
	add := func(cmds ...lease.Command) fsm.Outcome {
		st := f.Status()
		data, err := fsm.EncodeBatch(st.Epoch.Index, st.Now.Add(time.Second), st.Calendar, cmds)
		if err != nil {
			t.Fatal(err)
		}
		logs = append(logs, &raft.Log{Index: logs[len(logs)-1].Index + 1, Term: st.Epoch.Term, Data: data})
		return f.Apply(logs[len(logs)-1]).(fsm.Outcome)
	}
	const piece = 1000
	for at := 0; at < len(file); at += piece {
		o := add(fsm.RestorePart{Sum: b.Sum, Offset: uint64(at), Data: file[at:min(len(file), at+piece)]}, lease.Renew{Session: session(1, 0)})
		if o.Replies[0].Refusal != nil {
			t.Fatal(o.Replies[0].Refusal)
		}
	}
	before := leasesOf(f)
	o := add(fsm.Restore{Sum: b.Sum, Size: uint64(len(file)), ClusterID: b.Header.ClusterID, BackupIndex: b.Header.Index}, lease.Renew{Session: session(3, 0)})
	if o.Replies[0].Refusal != nil || o.Epoch.Index != o.Index {
		t.Fatalf("%v, epoch %+v at %d", o.Replies[0].Refusal, o.Epoch, o.Index)
	}
	for ref := range leasesOf(f) {
		if !before[ref] || !leasesOf(early)[ref] {
			t.Fatalf("lease %+v exists after the restore, but was not both in the backup and live before it", ref)
		}
	}
	for n := range 12 {
		add(lease.Renew{Session: session(n, 0)})
	}
	return logs
}

// The restore of a backup consists of ordinary log entries. A replica that loads a Raft snapshot between two parts of the
// backup, or after the restore, must reach the same state as one that applies the whole log.
func TestRestoreIsTheSameOnEveryReplica(t *testing.T) {
	seeds := uint64(4)
	if testing.Short() { // make test-e2e runs all seeds
		seeds = 2
	}
	for seed := range seeds {
		checkSameStateFromAnySnapshot(t, logWithRestore(t, seed))
	}
}

// leasesOf returns the live leases. It omits quarantined leases, which are placeholders that a restore creates for seats that
// were borrowed after the backup was taken.
func leasesOf(f *fsm.FSM) map[lease.Ref]bool {
	held := map[lease.Ref]bool{}
	f.Read(func(ld *lease.Ledger) {
		list, _ := ld.Leases(lease.Filter{}, 0, lease.MaxLeases)
		for _, l := range list {
			if l.State == lease.Quarantined {
				continue
			}
			held[lease.Ref{ID: l.ID, Token: l.Token}] = true
		}
	})
	return held
}

func checkSameStateFromAnySnapshot(t *testing.T, logs []*raft.Log) {
	t.Helper()
	want := fsm.New(fsm.Options{})
	for _, l := range logs {
		want.Apply(l)
	}
	for at := 100; at < len(logs); at++ {
		f := fsm.New(fsm.Options{})
		for i, l := range logs {
			if i == at {
				f = restore(t, snapshotBytes(t, f))
			}
			f.Apply(l)
		}
		if !bytes.Equal(snapshotBytes(t, f), snapshotBytes(t, want)) || f.Status() != want.Status() {
			t.Fatalf("a replica that loaded a snapshot before entry %d has a different state", at)
		}
	}
}

func TestRestoreFailsUnlessEveryPartOfTheBackupWasUploaded(t *testing.T) {
	f := fsm.New(fsm.Options{})
	for _, l := range randomLog(t, 7, 40) {
		f.Apply(l)
	}
	file, b := backupOf(t, f)
	half := len(file) / 2
	good := fsm.Restore{Sum: b.Sum, Size: uint64(len(file)), ClusterID: "c1"}
	for name, cmds := range map[string][]lease.Command{
		"nothing staged":   {good},
		"half of the file": {fsm.RestorePart{Sum: b.Sum, Data: file[:half]}, good},
		"a hole":           {fsm.RestorePart{Sum: b.Sum, Data: file[:half]}, fsm.RestorePart{Sum: b.Sum, Offset: uint64(half + 1), Data: file[half+1:]}, good},
		"upload discarded": {fsm.RestorePart{Sum: b.Sum, Data: file}, fsm.RestorePart{}, good},
		"wrong checksum":   {fsm.RestorePart{Sum: [32]byte{1}, Data: file}, good},
		"parts swapped":    {fsm.RestorePart{Sum: b.Sum, Data: file[half:]}, fsm.RestorePart{Sum: b.Sum, Offset: uint64(len(file) - half), Data: file[:half]}, good},
	} {
		before, st := f.Status(), f.Status()
		data, err := fsm.EncodeBatch(st.Epoch.Index, st.Now, st.Calendar, cmds)
		if err != nil {
			t.Fatal(err)
		}
		o := f.Apply(&raft.Log{Index: st.AppliedIndex + 1, Term: st.Epoch.Term, Data: data}).(fsm.Outcome)
		if r := o.Replies[len(cmds)-1].Refusal; r == nil || r.Reason != lease.Invalid {
			t.Errorf("%s: %v", name, r)
		}
		if name == "a hole" && o.Replies[1].Refusal == nil {
			t.Errorf("%s: the part after the gap was accepted", name)
		}
		if f.Status().Epoch != before.Epoch || f.Fence() != 0 {
			t.Errorf("%s: the backup was restored", name)
		}
	}
}

// A backup must be rejected if any one of its bytes has changed, or if it is truncated.
func TestCorruptOrTruncatedBackupIsRejected(t *testing.T) {
	f := fsm.New(fsm.Options{})
	for _, l := range randomLog(t, 3, 30) {
		f.Apply(l)
	}
	file, b := backupOf(t, f)
	if sessions, leases := counts(f); b.Header.Sessions != sessions || b.Header.Leases != leases || b.Header.Licenses != 2 || b.Header.SeatsInUse == 0 {
		t.Errorf("header %+v", b.Header)
	}
	for i := range file {
		bad := bytes.Clone(file)
		bad[i] ^= 1
		if _, err := fsm.CheckBackup(bytes.NewReader(bad)); err == nil {
			t.Fatalf("the backup was accepted although byte %d was changed", i)
		}
	}
	for _, n := range []int{0, 5, 11, 12, 40, len(file) / 2, len(file) - 33, len(file) - 1} {
		if _, err := fsm.ReadBackup(bytes.NewReader(file[:n])); err == nil || n > 40 && !errors.Is(err, fsm.ErrDamaged) {
			t.Errorf("cut to %d bytes: %v", n, err)
		}
	}
}
