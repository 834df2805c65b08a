package fsm_test

import (
	"encoding/hex"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// The packed encoding of RenewMany has been released and must not change.
func TestRenewManyEncodingIsStable(t *testing.T) {
	const golden = "2a546a520a50" + // protobuf headers: field 5 of the log entry, field 13 of the command, field 1 of RenewMany
		"01000000000000000000000000000000" + "02000000000000000000000000000000" + "0000000000000003" +
		"04000000000000000000000000000000" + "05000000000000000000000000000000" + "0000000000000000"
	many := lease.RenewMany{Sessions: []lease.Heartbeat{
		{ID: lease.SessionID{1}, Digest: lease.SecretDigest{2}, Incarnation: 3},
		{ID: lease.SessionID{4}, Digest: lease.SecretDigest{5}},
	}}
	got, err := fsm.EncodeCommand(many)
	if err != nil || hex.EncodeToString(got) != golden {
		t.Fatalf("%x, %v\nwant %s", got, err, golden)
	}
	data, err := fsm.JoinBatch(1, 2, 3, []fsm.Encoded{got})
	if err != nil {
		t.Fatal(err)
	}
	e, err := fsm.Decode(data)
	if err != nil {
		t.Fatal(err)
	}
	if back := fsm.FromCommand(e.Commands[0]); !reflect.DeepEqual(back, many) {
		t.Errorf("decoded as %+v", back)
	}
	e.Commands[0].GetRenewMany().Sessions = e.Commands[0].GetRenewMany().Sessions[1:]
	if back := fsm.FromCommand(e.Commands[0]); back != nil {
		t.Errorf("a truncated session was decoded as %+v", back)
	}
}

// The packed encoding of RenewAt has been released and must not change.
func TestRenewAtEncodingIsStable(t *testing.T) {
	const golden = "2a1f721d0a1b" + // protobuf headers: field 5 of the log entry, field 14 of the command, field 1 of RenewAt
		"00000001" + "0000000000000002" + "ac02" + "00000004" + "0000000000000005" + "00"
	at := lease.RenewAt{Sessions: []lease.SessionAt{{Slot: 1, Mark: 2, Incarnation: 300}, {Slot: 4, Mark: 5}}}
	got, err := fsm.EncodeCommand(at)
	if err != nil || hex.EncodeToString(got) != golden {
		t.Fatalf("%x, %v\nwant %s", got, err, golden)
	}
	data, err := fsm.JoinBatch(1, 2, 3, []fsm.Encoded{got})
	if err != nil {
		t.Fatal(err)
	}
	e, err := fsm.Decode(data)
	if err != nil {
		t.Fatal(err)
	}
	if back := fsm.FromCommand(e.Commands[0]); !reflect.DeepEqual(back, at) {
		t.Errorf("decoded as %+v", back)
	}
	whole := e.Commands[0].GetRenewAt().Sessions
	for cut := 1; cut < len(whole); cut++ {
		if e.Commands[0].GetRenewAt().Sessions = whole[:cut]; cut == 14 {
			continue // data that is truncated to 14 bytes is still valid, because it holds exactly one session
		}
		if back := fsm.FromCommand(e.Commands[0]); back != nil {
			t.Errorf("%d bytes were decoded as %+v", cut, back)
		}
	}
}

// RenewMany is a batch of heartbeats. If the leader knows all of its sessions, it proposes a RenewAt instead, which identifies
// each session by its slot in the session table. Observers of the log must still see the session IDs.
func TestAuditShowsSessionIDsEvenIfHeartbeatsAreEncodedWithoutThem(t *testing.T) {
	var told fsm.AuditEntry
	stepped := false
	n := &node{t: t, f: fsm.New(fsm.Options{Named: true,
		Observe: func(l *raft.Log, e *logv1.Entry, o fsm.Outcome, ld *lease.Ledger, events []lease.Event) {
			told = fsm.Audit(l, e, o, ld, events)
		},
		Step: func(_ *raft.Log, pb *logv1.Command, _ lease.Reply, _ *lease.Ledger, _ []lease.Event) {
			stepped = pb.GetRenewMany() != nil
		},
	})}
	data, err := fsm.EncodeLead(fsm.Lead{Node: "n1", ClusterID: "c1"}, startDate)
	n.log(data, err)
	n.apply(lease.InstallLicense{License: license()})
	n.apply(checkoutOf(1, "cad"))
	mine := session(1, 0)
	many := lease.RenewMany{Sessions: []lease.Heartbeat{{ID: mine.ID, Digest: mine.Digest, Incarnation: mine.Incarnation}}}
	at, ok := n.f.Located(many).(lease.RenewAt)
	if !ok || len(at.Sessions) != 1 {
		t.Fatalf("proposed as %+v", n.f.Located(many))
	}
	n.apply(at)
	c := told.Commands[0]
	if c.Kind != "renew_many" || len(c.Renewals) != 1 || c.Renewals[0].Session != mine.ID.String() || c.Renewals[0].Reason != "" || c.Renewals[0].Leases != 1 {
		t.Errorf("the audit record is %+v", c)
	}
	if !stepped {
		t.Error("the Step callback did not receive a RenewMany")
	}
	st := n.f.Status()
	data, err = fsm.EncodeBatch(st.Epoch.Index, st.Now+1, startDate, []lease.Command{lease.CheckIn{Session: mine, Close: true}, at})
	n.log(data, err)
	if c := told.Commands[1]; c.Renewals[0].Session != mine.ID.String() || c.Renewals[0].Reason != string(lease.SessionUnknown) {
		t.Errorf("after the session was closed, the audit record is %+v", c)
	}
	stranger := lease.RenewMany{Sessions: append(many.Sessions, lease.Heartbeat{ID: lease.SessionID{77}})}
	if got := n.f.Located(stranger); !reflect.DeepEqual(got, stranger) {
		t.Errorf("a batch with an unknown session is proposed as %+v", got)
	}
}

func TestJoinBatchRejectsTooManyCommandsOrBytes(t *testing.T) {
	tick, err := fsm.EncodeCommand(lease.Tick{})
	if err != nil {
		t.Fatal(err)
	}
	many := make([]fsm.Encoded, fsm.MaxBatch+1)
	for i := range many {
		many[i] = tick
	}
	if _, err := fsm.JoinBatch(1, 1, 1, many); err == nil || !strings.Contains(err.Error(), "exceed the limit of 512") {
		t.Errorf("too many commands: %v", err)
	}
	big, err := fsm.EncodeCommand(lease.InstallLicense{License: lease.License{Text: make([]byte, fsm.MaxEntryBytes)}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := fsm.JoinBatch(1, 1, 1, []fsm.Encoded{big}); err == nil {
		t.Error("an entry larger than MaxEntryBytes was accepted")
	}
}

// Strings that come from files have not been validated by the API, so the encoder must keep invalid UTF-8 out of the log.
func TestEncodeCommandRejectsInvalidUTF8(t *testing.T) {
	for name, cmd := range map[string]lease.Command{
		"a license":         lease.InstallLicense{License: lease.License{ID: "a\xffb"}},
		"a license removal": lease.RemoveLicense{Tenant: "default", ID: "a\xffb"},
		"a policy":          lease.ApplyPolicy{Policy: lease.Policy{Tenant: "a\xffb"}},
		"a kill":            lease.Kill{By: "a\xffb"},
	} {
		if _, err := fsm.EncodeCommand(cmd); err == nil || !strings.Contains(err.Error(), "UTF-8") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// EncodeCommand returns its protobuf messages to a memory pool, so it must also take them from that pool. Otherwise the
// pool would keep every message for two garbage collections, and each collection would scan all of them.
func TestEncodingCommandsDoesNotAccumulatePooledObjects(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	objects := func() uint64 {
		var m runtime.MemStats
		runtime.GC() // only once, because pooled objects survive one collection
		runtime.ReadMemStats(&m)
		return m.HeapObjects
	}
	const commands = 20_000
	before := objects()
	for range commands {
		_, err := fsm.EncodeCommand(lease.Checkout{Items: []lease.Item{{Feature: "cad", Count: 1}}})
		if err != nil {
			t.Fatal(err)
		}
	}
	if after := objects(); after > before+commands/2 {
		t.Errorf("%d objects remain on the heap after encoding %d commands", after-before, commands)
	}
}
