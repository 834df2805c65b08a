package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// spyTransport records whether SetHeartbeatHandler was called on it.
type spyTransport struct {
	*raft.InmemTransport
	handler bool
}

func (s *spyTransport) SetHeartbeatHandler(func(raft.RPC)) { s.handler = true }

// oldTransport is a transport that does not support pre-vote.
type oldTransport struct{ raft.Transport }

func TestTransportWrapperDisablesRaftsHeartbeatFastPath(t *testing.T) {
	_, inner := raft.NewInmemTransport("")
	spy := &spyTransport{InmemTransport: inner}
	rc := raft.DefaultConfig()
	rc.LocalID, rc.Logger = "n", hclog.NewNullLogger()
	store := raft.NewInmemStore()
	r, err := raft.NewRaft(rc, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), Wrap(spy, &Acks{}, uncapped))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Shutdown().Error()
	if spy.handler {
		t.Error("raft got its asynchronous heartbeat path (hashicorp/raft#695)")
	}
}

func TestTransportWrapperSupportsPreVoteOnlyIfTheInnerTransportDoes(t *testing.T) {
	_, inner := raft.NewInmemTransport("")
	if _, ok := Wrap(inner, &Acks{}, uncapped).(raft.WithPreVote); !ok {
		t.Error("pre-vote was lost in the wrapper")
	}
	if _, ok := Wrap(oldTransport{inner}, &Acks{}, uncapped).(raft.WithPreVote); ok {
		t.Error("the wrapper promises a pre-vote that the inner transport does not have")
	}
	if _, ok := Wrap(inner, &Acks{}, uncapped).(raft.WithClose); !ok {
		t.Error("raft could not close the wrapped transport")
	}
}

func TestTransportWrapperRecordsAcknowledgedEntries(t *testing.T) {
	_, a := raft.NewInmemTransport("a")
	_, b := raft.NewInmemTransport("b")
	a.Connect("b", b)
	noted := &Acks{}
	tr := Wrap(a, noted, uncapped)
	done := make(chan struct{})
	defer close(done)
	go func() { // server b accepts an AppendEntries request only if its previous log index is 3 or higher
		for {
			select {
			case rpc := <-b.Consumer():
				req := rpc.Command.(*raft.AppendEntriesRequest)
				rpc.Respond(&raft.AppendEntriesResponse{Term: req.Term, Success: req.PrevLogEntry >= 3}, nil)
			case <-done:
				return
			}
		}
	}()
	req := func(prev uint64) *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: prev, Entries: []*raft.Log{{Index: prev + 1}, {Index: prev + 2}}}
	}
	if err := tr.AppendEntries("b", "b", req(1), &raft.AppendEntriesResponse{}); err != nil || noted.Index("b", 2) != 0 {
		t.Fatalf("refused request: error %v, index %d", err, noted.Index("b", 2))
	}
	if err := tr.AppendEntries("b", "b", req(3), &raft.AppendEntriesResponse{}); err != nil || noted.Index("b", 2) != 5 {
		t.Fatalf("accepted request: error %v, index %d", err, noted.Index("b", 2))
	}
	p, err := tr.AppendEntriesPipeline("b", "b")
	if err != nil {
		t.Fatal(err)
	}
	mark := noted.Mark()
	for prev := uint64(5); prev < 9; prev += 2 {
		if _, err := p.AppendEntries(req(prev), &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		select {
		case f := <-p.Consumer():
			if err := f.Error(); err != nil || !f.Response().Success {
				t.Errorf("pipelined: error %v, %+v", err, f.Response())
			}
		case <-time.After(waitTimeout):
			t.Fatal("the pipeline delivered no response")
		}
	}
	if noted.Index("b", 2) != 9 || !noted.AnsweredSince("b", 2, mark) {
		t.Errorf("pipelined: index %d", noted.Index("b", 2))
	}
	if err := p.Close(); err != nil {
		t.Error(err)
	}
}

func TestAppendEntriesIsTruncatedToTheMessageSizeLimit(t *testing.T) {
	entries := func(sizes ...int) (list []*raft.Log) {
		for i, size := range sizes {
			list = append(list, &raft.Log{Index: uint64(i + 1), Data: make([]byte, size/2), Extensions: make([]byte, size-size/2)})
		}
		return list
	}
	small := make([]int, 64)
	for i := range small {
		small[i] = maxMessage / len(small)
	}
	_, a := raft.NewInmemTransport("a")
	_, b := raft.NewInmemTransport("b")
	a.Connect("b", b)
	tr := Wrap(a, &Acks{}, uncapped)
	got, done := make(chan int, 1), make(chan struct{})
	defer close(done)
	go func() {
		for {
			select {
			case rpc := <-b.Consumer():
				got <- len(rpc.Command.(*raft.AppendEntriesRequest).Entries)
				rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			case <-done:
				return
			}
		}
	}()
	p, err := tr.AppendEntriesPipeline("b", "b")
	must(t, err)
	defer p.Close()
	for _, c := range []struct {
		what  string
		sizes []int
		want  int
	}{
		{"none", nil, 0},
		{"small ones", small, len(small)},
		{"two of the largest", []int{maxMessage / 2, maxMessage / 2, 1}, 2},
		{"one that is too large", []int{maxMessage + 1, 1}, 1},
		{"one that is too large after another", []int{1, maxMessage}, 1},
	} {
		// Raft computes a follower's progress from the request that Raft passed to the transport, so the transport must truncate
		// that request in place.
		req := &raft.AppendEntriesRequest{Entries: entries(c.sizes...)}
		must(t, tr.AppendEntries("b", "b", req, &raft.AppendEntriesResponse{}))
		if n := <-got; n != c.want || len(req.Entries) != c.want {
			t.Errorf("%s: %d sent, raft believes %d, want %d", c.what, n, len(req.Entries), c.want)
		}
		req = &raft.AppendEntriesRequest{Entries: entries(c.sizes...)}
		f, err := p.AppendEntries(req, &raft.AppendEntriesResponse{})
		must(t, err)
		if n := <-got; n != c.want || len(f.Request().Entries) != c.want {
			t.Errorf("%s, pipelined: %d sent, raft believes %d, want %d", c.what, n, len(f.Request().Entries), c.want)
		}
		<-p.Consumer()
	}
}

func TestRaftAcknowledgmentsAreTrackedPerPeerAndPerTerm(t *testing.T) {
	var a Acks
	req := func(term, prev uint64, entries ...uint64) *raft.AppendEntriesRequest {
		r := &raft.AppendEntriesRequest{Term: term, PrevLogEntry: prev}
		for _, i := range entries {
			r.Entries = append(r.Entries, &raft.Log{Index: i})
		}
		return r
	}
	old := a.next()
	mark := a.Mark()
	a.record("b", old, req(4, 10, 11, 12))
	if a.AnsweredSince("b", 4, mark) {
		t.Error("a response to a request from before the mark was counted")
	}
	if a.Index("b", 4) != 12 || a.Index("b", 5) != 0 {
		t.Errorf("index %d in term 4, %d in term 5", a.Index("b", 4), a.Index("b", 5))
	}
	a.record("b", a.next(), req(4, 0)) // server b acknowledges a Raft heartbeat, which has no log index
	if !a.AnsweredSince("b", 4, mark) || a.AnsweredSince("b", 5, mark) || a.AnsweredSince("c", 4, mark) {
		t.Error("a response must count for its sender and its term, and for no others")
	}
	if a.Index("b", 4) != 12 {
		t.Error("a heartbeat lowered the acknowledged index")
	}
	a.record("b", a.next(), req(6, 8))
	a.record("b", old, req(4, 20))
	if a.Index("b", 6) != 8 || a.Index("b", 4) != 0 {
		t.Error("a new term must reset the acknowledged index, and a response from an old term must not change it")
	}
}

func uncapped(commit uint64) uint64 { return commit }
