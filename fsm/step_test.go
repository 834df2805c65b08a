package fsm_test

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// The Step callback sees the ledger as each command left it, together with that command's response and events. Setting the
// callback must not change any result.
func TestStepCallbackSeesEachCommandSeparately(t *testing.T) {
	live, several := 0, 0
	var replies []lease.Reply
	var told, all []lease.Event
	looked := fsm.New(fsm.Options{
		Step: func(l *raft.Log, _ *logv1.Command, r lease.Reply, ld *lease.Ledger, events []lease.Event) {
			replies, told = append(replies, r), append(told, events...)
			for _, e := range events {
				switch e.Kind {
				case lease.Granted:
					live++
				case lease.Ended:
					live--
				}
			}
			if _, leases := ld.Counts(); leases != live {
				t.Fatalf("entry %d: the ledger has %d leases, but the events imply %d", l.Index, leases, live)
			}
		},
		Observe: func(l *raft.Log, _ *logv1.Entry, o fsm.Outcome, _ *lease.Ledger, events []lease.Event) {
			if len(replies) != len(o.Replies) || len(replies) > 0 && !reflect.DeepEqual(replies, o.Replies) {
				t.Fatalf("entry %d: Step saw %d of %d responses, or different ones", l.Index, len(replies), len(o.Replies))
			}
			if len(told)+len(events) > 0 && !reflect.DeepEqual(told, events) {
				t.Fatalf("entry %d: Step saw %d of %d events, or different ones", l.Index, len(told), len(events))
			}
			if len(replies) > 1 {
				several++
			}
			all, replies, told = append(all, events...), nil, nil
		},
	})
	var alone []lease.Event
	plain := fsm.New(fsm.Options{Observe: func(_ *raft.Log, _ *logv1.Entry, _ fsm.Outcome, _ *lease.Ledger, events []lease.Event) {
		alone = append(alone, events...)
	}})
	for _, l := range randomLog(t, 17, 300) {
		looked.Apply(l)
		plain.Apply(l)
	}
	if several < 50 || len(all) < 100 {
		t.Fatalf("%d entries of several commands, %d events: too little happened", several, len(all))
	}
	if !reflect.DeepEqual(all, alone) || !bytes.Equal(snapshotBytes(t, looked), snapshotBytes(t, plain)) {
		t.Error("the Step callback changed the events or the state")
	}
}
