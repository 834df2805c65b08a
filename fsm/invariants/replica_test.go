package invariants

import (
	"bytes"
	"fmt"
	"io"
	"reflect"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A replica is a cluster's second state machine. It is repeatedly restored from snapshots, and is not queried in between.
// Its results must equal those of the original, which applies the whole log and serves all queries.
type replica struct {
	fsm     *fsm.FSM
	events  []lease.Event // the events that the last log entry produced
	reloads int
}

func newReplica() *replica {
	r := &replica{}
	r.restart()
	return r
}

func (r *replica) restart() {
	r.fsm = fsm.New(fsm.Options{Observe: func(_ *raft.Log, _ *logv1.Entry, _ fsm.Outcome, _ *lease.Ledger, events []lease.Event) {
		r.events = events
	}})
}

// follow applies a log entry to the replica, and compares the outcome with that of the cluster's main state machine.
func (r *replica) follow(entry *raft.Log, want fsm.Outcome, results []result) {
	got := r.fsm.Apply(entry).(fsm.Outcome)
	var events []lease.Event
	for i, s := range results {
		requireEqual("the replica's response to a command", got.Replies[i], s.Reply)
		events = append(events, s.events...)
	}
	requireEqual("the replica's list of events", r.events, events)
	require(got.StateHash == want.StateHash, "the replica has a different state hash")
}

// reload restores the replica from a snapshot. Successive calls alternate between simulating a node that restarts and a running
// node that has fallen behind.
func (r *replica) reload(original *fsm.FSM) {
	snapshot := r.compareSnapshots(original)
	r.reloads++
	if r.reloads%2 == 1 {
		r.restart()
	}
	err := r.fsm.Restore(io.NopCloser(bytes.NewReader(snapshot)))
	require(err == nil, "a snapshot does not load: %v", err)
	requireSameSnapshot("the snapshot of a replica that was just restored", snapshotOf(r.fsm), snapshot)
}

func (r *replica) compareSnapshots(original *fsm.FSM) (snapshot []byte) {
	snapshot = snapshotOf(original)
	requireSameSnapshot("the replica's snapshot", snapshotOf(r.fsm), snapshot)
	return snapshot
}

// compareViews verifies that the replica and the original state machine have the same pools, alarms, queue and bookings, and
// predict the same checkout results. It also compares the data that a restore rebuilds instead of loading.
func (r *replica) compareViews(original *fsm.FSM) {
	original.Read(func(want *lease.Ledger) {
		r.fsm.Read(func(got *lease.Ledger) {
			text := derivedDifference(got, want)
			require(text == "", "in the restored replica, %s", text)
			pools := want.Pools("")
			requireEqual("the replica's list of pools", got.Pools(""), pools)
			requireEqual("the replica's list of alarms", got.Alarms(""), want.Alarms(""))
			requireEqual("the replica's queue", got.Queue("", "", 1000), want.Queue("", "", 1000))
			requireEqual("the replica's list of bookings", got.ListBookings("", 1000), want.ListBookings("", 1000))
			for _, checkout := range sampleCheckouts(pools, r.reloads) {
				requireEqual("the replica's preview of a checkout", previewOf(got, checkout), previewOf(want, checkout))
			}
		})
	})
}

// sampleCheckouts returns one checkout for each user and pool. Different values of n give different sessions and seat counts.
func sampleCheckouts(pools []lease.PoolStatus, n int) (checkouts []lease.Checkout) {
	for _, p := range pools {
		for _, name := range users {
			n++
			item := lease.Item{Feature: p.Feature, Count: []int{1, 2, 3, max(1, p.Free), p.Free + 1}[n%5]}
			checkouts = append(checkouts, client{n % 16, p.Tenant, lease.Principal{User: name, Host: "h1"}}.checkout(item))
		}
	}
	return checkouts
}

// A preview is the ledger's prediction for a checkout.
type preview struct {
	Items   []lease.PreviewItem
	Granted bool
}

func previewOf(ledger *lease.Ledger, checkout lease.Checkout) preview {
	items, granted := ledger.Preview(checkout)
	return preview{items, granted}
}

func snapshotOf(f *fsm.FSM) []byte {
	var snapshot bytes.Buffer
	_, err := f.WriteTo(&snapshot)
	check(err)
	return snapshot.Bytes()
}

func requireSameSnapshot(what string, got, want []byte) {
	if bytes.Equal(got, want) {
		return
	}
	const magic = len("SKSNAP01")
	got, want = got[magic:], want[magic:]
	for {
		gotRecord, n := protowire.ConsumeBytes(got)
		wantRecord, _ := protowire.ConsumeBytes(want)
		require(n > 0 && bytes.Equal(gotRecord, wantRecord), what+" differs:\n   got %v\n  want %v", record(gotRecord), record(wantRecord))
		got, want = got[n:], want[n:]
	}
}

// A record is one encoded record of a snapshot.
type record []byte

func (r record) String() string {
	var decoded logv1.SnapshotRecord
	if err := proto.Unmarshal(r, &decoded); err != nil {
		return fmt.Sprintf("%x", []byte(r))
	}
	return decoded.String()
}

func requireEqual[T any](what string, got, want T) {
	if !equal(reflect.ValueOf(got), reflect.ValueOf(want)) {
		require(false, what+" differs:\n   got %s\n  want %s", describe(got), describe(want))
	}
}

// equal is like reflect.DeepEqual, but a nil slice equals an empty one.
func equal(a, b reflect.Value) bool {
	switch a.Kind() {
	case reflect.Slice:
		if a.Len() != b.Len() {
			return false
		}
		for i := range a.Len() {
			if !equal(a.Index(i), b.Index(i)) {
				return false
			}
		}
		return true
	case reflect.Pointer:
		if a.IsNil() || b.IsNil() {
			return a.IsNil() == b.IsNil()
		}
		return equal(a.Elem(), b.Elem())
	case reflect.Struct:
		for i := range a.NumField() {
			if !equal(a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	case reflect.Map:
		return reflect.DeepEqual(a.Interface(), b.Interface())
	}
	return a.Equal(b)
}
