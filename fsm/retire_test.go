package fsm_test

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

func TestRetiredNodesSurviveSnapshotsRestoresAndRecoveries(t *testing.T) {
	const first, second = "node-1-00000001", "node-10-00000002"
	expect := func(when string, l *tokenLog, want ...string) {
		t.Helper()
		if got := l.Status().Retired.IDs(); !slices.Equal(got, want) {
			t.Errorf("%s: the retired nodes are %q, want %q", when, got, want)
		}
	}
	l := newTokenLog(t, "c1")
	l.add(fsm.RaiseVersion{Version: fsm.ServedVersion}, fsm.RetireNode{ID: second})
	file, backup := backupOf(t, l.FSM)
	l.add(fsm.RetireNode{ID: first}, fsm.RetireNode{ID: first})
	expect("after a repeated retirement", l, first, second)
	if got := l.Status().Retired.Named("node-1"); !slices.Equal(got, []string{first}) {
		t.Errorf("the retired nodes named node-1 are %q", got)
	}

	var snapshot bytes.Buffer
	if _, err := l.WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	replica := newTokenLog(t, "c1")
	if err := replica.Restore(io.NopCloser(&snapshot)); err != nil {
		t.Fatal(err)
	}
	expect("after a snapshot", replica, first, second)
	replica.Recover(fsm.Recovery{Index: 100, Term: 2, Lineage: "next"})
	expect("after a recovery", replica, first, second)

	l.add(fsm.RetireNode{ID: second, Admit: true})
	l.restoreBackup(file, backup)
	expect("after the restore of an older backup", l, first)

	fresh := newTokenLog(t, "c2")
	fresh.restoreBackup(file, backup)
	expect("in a new cluster that restored the backup", fresh)
}

func TestRetiredNodesAreValidatedAndLimitedInNumber(t *testing.T) {
	l := newTokenLog(t, "c1")
	l.add(fsm.RaiseVersion{Version: fsm.ServedVersion})
	refused := func(id, want string) {
		t.Helper()
		st := l.Status()
		data, err := fsm.EncodeBatch(st.Epoch.Index, st.Now, st.Calendar, []lease.Command{fsm.RetireNode{ID: id}})
		if err != nil {
			t.Fatal(err)
		}
		l.index++
		refusal := l.Apply(&raft.Log{Index: l.index, Term: 1, Data: data}).(fsm.Outcome).Replies[0].Refusal
		if refusal == nil || !strings.Contains(refusal.Message, want) || l.Status().Retired != st.Retired {
			t.Errorf("retiring %q: got %v, want %q and no change", id, refusal, want)
		}
	}
	for _, id := range []string{"", "two words", strings.Repeat("n", 73)} {
		refused(id, "not a valid server ID")
	}
	for i := range fsm.MaxRetired {
		l.add(fsm.RetireNode{ID: fmt.Sprintf("n-%08x", i)})
	}
	refused("m-00000000", "admit-peer")
	l.add(fsm.RetireNode{ID: "n-00000000"}, fsm.RetireNode{ID: "n-00000000", Admit: true}, fsm.RetireNode{ID: "m-00000000"})
}
