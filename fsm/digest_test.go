package fsm_test

import (
	"bytes"
	"io"
	"math"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A node that was restored from a snapshot must report the same state hash for each entry as a node that applied the whole log.
func TestReplicasReportTheSameStateHashForEachEntry(t *testing.T) {
	logs := randomLog(t, 5, 300)
	all, want := fsm.New(fsm.Options{}), map[uint64]fsm.Digest{}
	if d := all.Digest(1); d != (fsm.Digest{}) {
		t.Errorf("an empty state machine has the digest %+v", d)
	}
	for _, l := range logs {
		want[l.Index] = fsm.Digest{Index: l.Index, Hash: all.Apply(l).(fsm.Outcome).StateHash}
	}
	const at = 200
	restored := fsm.New(fsm.Options{})
	for _, l := range logs[:at] {
		restored.Apply(l)
	}
	if err := restored.Restore(io.NopCloser(bytes.NewReader(snapshotBytes(t, restored)))); err != nil {
		t.Fatal(err)
	}
	if d := restored.Digest(at / 2); d.Index <= at/2 || d != want[d.Index] {
		t.Errorf("got the digest %+v for an entry that the snapshot covers", d)
	}
	for _, l := range logs[at:] {
		restored.Apply(l)
		if d := restored.Digest(l.Index); d != want[l.Index] || d != all.Digest(l.Index) {
			t.Fatalf("got the digest %+v for entry %d, want %+v", d, l.Index, want[l.Index])
		}
	}
	if d := restored.Digest(math.MaxUint64); d != want[logs[len(logs)-1].Index] {
		t.Errorf("got the digest %+v for an index beyond the log, want that of the last entry", d)
	}
}

func TestStateHashesOfRecentEntriesAreKept(t *testing.T) {
	f := fsm.New(fsm.Options{})
	lead, err := fsm.EncodeLead(fsm.Lead{Node: "n1", ClusterID: "c1"}, startDate)
	if err != nil {
		t.Fatal(err)
	}
	const entries = 10_000
	hashes := map[uint64][32]byte{}
	for i := uint64(2); i <= entries; i += 2 { // the odd indexes stand for Raft's internal entries
		hashes[i] = f.Apply(&raft.Log{Index: i, Term: i, Data: lead}).(fsm.Outcome).StateHash
	}
	oldest := f.Digest(1).Index
	if oldest == 0 || oldest > entries-4096 {
		t.Errorf("after %d entries, the oldest state hash is that of entry %d", entries, oldest)
	}
	for i := uint64(1); i <= entries+10; i++ {
		want := max(oldest, min(i/2*2, entries))
		if d := f.Digest(i); d.Index != want || d.Hash != hashes[want] {
			t.Fatalf("%d: %+v, want that of %d", i, d, want)
		}
	}
}

// The state hash must differ between replicas that grant a seat to different queued requests, or that set a job's seats aside in
// different pools. Hashing only the responses would miss both differences.
func TestStateHashDetectsReplicasThatAllocateSeatsDifferently(t *testing.T) {
	cad := []lease.Item{{Feature: "cad", Count: 1}}
	for name, diverge := range map[string]func(r *logv1.SnapshotRecord){
		"queue order": func(r *logv1.SnapshotRecord) {
			if p := r.GetPlace(); p != nil && p.Ticket == 2 {
				p.Priority = 1
			}
		},
		"pool of a booking": func(r *logv1.SnapshotRecord) {
			if b := r.GetBooking(); b != nil {
				b.Lines[0].Pool++
			}
		},
	} {
		r := newReplica(t, "c")
		newer := entitlementOf("3", "mesh", 1)
		newer.Version = "2"
		r.must(installCommand("A", entitlementOf("1", "cad", 1), entitlementOf("2", "mesh", 1), newer),
			lease.MakeBooking{ID: "job", Items: []lease.Item{{Feature: "mesh", Count: 1}}, For: time.Hour},
			lease.Checkout{Session: session(1, 0), Items: cad})
		r.Apply(r.next(lease.Checkout{Session: session(2, 0), Items: cad, Wait: time.Hour}, lease.Checkout{Session: session(3, 0), Items: cad, Wait: time.Hour}))

		records, err := fsm.OpenSnapshot(snapshotBytes(t, r.FSM))
		if err != nil {
			t.Fatal(err)
		}
		for _, record := range records {
			diverge(record)
		}
		other, checkIn := restore(t, fsm.CloseSnapshot(records)), r.next(lease.CheckIn{Session: session(1, 0)})
		if r.Apply(checkIn).(fsm.Outcome).StateHash == other.Apply(checkIn).(fsm.Outcome).StateHash {
			t.Errorf("%s: the replicas differ and have the same state hash", name)
		}
	}
}
