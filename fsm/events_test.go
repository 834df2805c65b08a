package fsm_test

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// node applies batches to one FSM as its leader.
type node struct {
	t     testing.TB
	f     *fsm.FSM
	index uint64
}

func newNode(t testing.TB, ents ...lease.Entitlement) *node {
	n := &node{t: t, f: fsm.New(fsm.Options{})}
	data, err := fsm.EncodeLead(fsm.Lead{Node: "n1", ClusterID: "c1"}, startDate)
	n.log(data, err)
	l := license()
	if len(ents) > 0 {
		l.Entitlements = ents
	}
	n.apply(lease.InstallLicense{License: l})
	return n
}

func (n *node) log(data []byte, err error) fsm.Outcome {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
	n.index++
	return n.f.Apply(&raft.Log{Index: n.index, Term: 1, Data: data}).(fsm.Outcome)
}

func (n *node) apply(cmds ...lease.Command) fsm.Outcome {
	n.t.Helper()
	st := n.f.Status()
	data, err := fsm.EncodeBatch(st.Epoch.Index, st.Now+1, startDate, cmds)
	o := n.log(data, err)
	for i, r := range o.Replies {
		if r.Refusal != nil {
			n.t.Fatalf("%+v: %v", cmds[i], r.Refusal)
		}
	}
	return o
}

func checkoutOf(n int, feature string) lease.Checkout {
	return lease.Checkout{Session: session(n, 0), Items: []lease.Item{{Feature: feature, Count: 1}}}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// joinAndLeaveQueue applies one entry in which several sessions wait for a seat that is in use, and then leave the queue.
func (n *node) joinAndLeaveQueue(from, count int) {
	n.t.Helper()
	var batch []lease.Command
	for at := from; at < from+count; at++ {
		c := checkoutOf(at, "cad")
		c.Wait = time.Minute
		batch = append(batch, c, lease.Leave{Session: session(at, 0)})
	}
	st := n.f.Status()
	data, err := fsm.EncodeBatch(st.Epoch.Index, st.Now+1, startDate, batch)
	for i, r := range n.log(data, err).Replies {
		if (r.Refusal == nil) != (i%2 == 1) {
			n.t.Fatalf("%+v: %v", batch[i], r.Refusal)
		}
	}
}

func TestDequeuedSinceReturnsTheRequestsThatLeftTheQueueAndReportsGaps(t *testing.T) {
	e := license().Entitlements[0]
	e.Feature, e.Count = "cad", 1
	n := newNode(t, e)
	_, mark, whole, more := n.f.DequeuedSince(n.f.Mark())
	n.apply(checkoutOf(1, "cad"))
	if !whole || isClosed(more) {
		t.Fatal("the reader was woken or saw a gap, although no request left the queue")
	}
	n.joinAndLeaveQueue(2, 2)
	if !isClosed(more) {
		t.Fatal("two requests left the queue, but the reader was not woken")
	}
	events, mark, whole, more := n.f.DequeuedSince(mark)
	if len(events) != 2 || events[1].Session != session(3, 0).ID || !whole || isClosed(more) {
		t.Fatalf("%d events, whole %v", len(events), whole)
	}
	if err := n.f.Restore(io.NopCloser(bytes.NewReader(snapshotBytes(t, n.f)))); err != nil {
		t.Fatal(err)
	}
	if !isClosed(more) {
		t.Fatal("a restore did not wake the reader")
	}
	if _, _, whole, _ = n.f.DequeuedSince(mark); whole {
		t.Fatal("no gap was reported after a restore")
	}
	mark = n.f.Mark()
	const each = fsm.MaxBatch / 2
	for i := range fsm.KeepEvents/each + 1 {
		n.joinAndLeaveQueue(10+i*each, each)
	}
	if events, _, whole, _ = n.f.DequeuedSince(mark); whole || len(events) != fsm.KeepEvents {
		t.Fatalf("%d events, whole %v", len(events), whole)
	}
}
