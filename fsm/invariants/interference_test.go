package invariants

import (
	"bytes"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/fsmtest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// interference performs the work that a node does besides applying log entries, such as queries and snapshots, on a cluster's
// state machine. That work must not change any result, so the state machine must still agree with a replica that only applies
// entries.
type interference struct {
	// unbatched is an additional state machine that gets each command in a separate log entry instead of in a batch.
	unbatched *fsm.FSM

	// pending is a snapshot that has been taken, but that is not written until the entry with the index writeAt.
	pending raft.FSMSnapshot
	writeAt uint64
	want    []byte
}

func newInterference() *interference { return &interference{unbatched: fsm.New(fsm.Options{})} }

func (x *interference) afterEntry(c *cluster, entry *raft.Log) {
	x.applyUnbatched(c, entry)
	x.writeSnapshotLate(c)
	query(c)
}

// applyUnbatched verifies that responses do not depend on how commands are batched into log entries. It applies each command of a
// batch in a separate entry. These entries all have the batch's index, because the index determines the fencing tokens.
func (x *interference) applyUnbatched(c *cluster, entry *raft.Log) {
	if len(c.results) == 0 { // an entry without commands announces a new leader
		x.unbatched.Apply(entry)
	}
	for _, s := range c.results {
		data, err := fsmtest.Batch(x.unbatched.Status().Epoch.Index, c.clock.Now, c.clock.Date(), []lease.Command{s.cmd})
		check(err)
		outcome := x.unbatched.Apply(&raft.Log{Index: entry.Index, Term: entry.Term, Data: data}).(fsm.Outcome)
		requireEqual("the response to a command in an entry of its own", outcome.Replies[0], s.Reply)
	}
}

// writeSnapshotLate verifies that a snapshot has the state from when it was taken, even if up to five more log entries are
// applied before it is written.
func (x *interference) writeSnapshotLate(c *cluster) {
	if x.pending != nil {
		if c.index < x.writeAt {
			return
		}
		var sink memorySink
		check(x.pending.Persist(&sink))
		requireSameSnapshot("a snapshot that is written after later entries", sink.Bytes(), x.want)
	}
	var err error
	x.pending, err = c.fsm.Snapshot()
	check(err)
	x.writeAt = c.index + 1 + c.index*7%5
	x.want = snapshotOf(c.replica.fsm)
}

type memorySink struct{ bytes.Buffer }

func (*memorySink) ID() string    { return "test" }
func (*memorySink) Cancel() error { return nil }
func (*memorySink) Close() error  { return nil }

// query calls the functions that read the state, and ignores their results.
func query(c *cluster) {
	n := int(c.index)
	c.fsm.Due(1 + n%5)
	c.fsm.Read(func(ledger *lease.Ledger) {
		features := []string{"cad", "mesh", "units", "paint"}
		asker := client{n % 16, tenant, lease.Principal{User: users[n%len(users)], Host: "h1"}}
		ledger.Preview(asker.checkout(lease.Item{Feature: features[n/3%4], Count: 1 + n%3}, lease.Item{Feature: features[n/12%4], Count: 1}))
		if n%4 != 0 {
			return
		}
		ledger.Pools("")
		ledger.Alarms("")
		ledger.TenantStatus(tenant)
		ledger.Queue("", "", 10)
		ledger.Leases(lease.Filter{Search: "a"}, 0, 10)
		fsm.Freeze(ledger).ExplainPolicy(ledger.Policy(""))
		ledger.ListBookings("", 10)
		ledger.LiveUsage("")
		ledger.BorrowKeys()
	})
}
