package fsm_test

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Two clients compete for one seat, in every order of their requests. After each request, the state goes through a snapshot
// and a change of leader, and all earlier requests and expirations arrive again. None of these duplicates may grant or end
// a lease.
func TestDelayedDuplicatesHaveNoEffectInAnyInterleaving(t *testing.T) {
	script := func(n int) []lease.Command {
		seat := []lease.Item{{Feature: "cad", Count: 1}}
		restarted := session(n, 1)
		restarted.Incarnation = 2
		last := restarted
		last.Seq = 2
		return []lease.Command{
			lease.Checkout{Session: session(n, 1), Items: seat}, lease.CheckIn{Session: session(n, 2)},
			lease.Checkout{Session: restarted, Items: seat}, lease.CheckIn{Session: last, Close: true},
		}
	}
	grants := 0
	var visit func(snap []byte, sent []lease.Command, left [2][]lease.Command)
	visit = func(snap []byte, sent []lease.Command, left [2][]lease.Command) {
		if _, events := applyAfterRestore(t, snap, sent...); len(events) > 0 {
			t.Fatalf("copies of %+v\nhad the effect %+v", sent, events)
		}
		for client, todo := range left {
			if len(todo) == 0 {
				continue
			}
			f, _ := applyAfterRestore(t, snap, todo[0])
			copies, rest := append(slices.Clip(sent), todo[0]), left
			rest[client] = todo[1:]
			f.Read(func(ld *lease.Ledger) {
				leases, _ := ld.Leases(lease.Filter{}, 0, 2)
				if len(leases) > 1 {
					t.Fatalf("one seat has two leases after %+v", copies)
				}
				for _, l := range leases {
					copies, grants = append(copies, lease.Expire{Ref: l.Ref, Rev: l.Rev}), grants+1
				}
			})
			visit(snapshotBytes(t, f), copies, rest)
		}
	}
	oneSeat := license()
	oneSeat.Entitlements[0].Count = 1
	f, _ := applyAfterRestore(t, snapshotBytes(t, fsm.New(fsm.Options{})), fsm.RaiseVersion{Version: fsm.LatestVersion}, lease.InstallLicense{License: oneSeat})
	visit(snapshotBytes(t, f), nil, [2][]lease.Command{script(1), script(2)})
	if grants == 0 {
		t.Error("the seat was never granted")
	}
}

// applyAfterRestore restores a state machine from a snapshot, elects a new leader, and applies one entry a second later.
func applyAfterRestore(t *testing.T, snap []byte, cmds ...lease.Command) (f *fsm.FSM, events []lease.Event) {
	t.Helper()
	f = fsm.New(fsm.Options{Observe: func(_ *raft.Log, _ *logv1.Entry, _ fsm.Outcome, _ *lease.Ledger, e []lease.Event) { events = e }})
	if err := f.Restore(readerOf(snap)); err != nil {
		t.Fatal(err)
	}
	st := f.Status()
	apply := func(data []byte, err error) {
		if err != nil {
			t.Fatal(err)
		}
		f.Apply(&raft.Log{Index: f.Status().AppliedIndex + 1, Term: st.AppliedTerm + 1, Data: data})
	}
	apply(fsm.EncodeLead(fsm.Lead{Node: "n", ClusterID: "c"}, startDate))
	apply(fsm.EncodeBatch(st.AppliedIndex+1, st.Now.Add(time.Second), startDate, cmds))
	return f, events
}
