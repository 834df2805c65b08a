package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestCommitIndexIsSentOnlyIfTheFollowerMayNeedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a := raft.NewInmemTransport("a")
		_, b := raft.NewInmemTransport("b")
		a.Connect("b", b)
		acks, durable := &Acks{}, uint64(4)
		tr := Wrap(a, acks, func(commit uint64) uint64 { return min(commit, durable) })
		p, err := tr.AppendEntriesPipeline("b", "b")
		must(t, err)
		defer p.Close()
		expect := func(what string, want bool, entries ...*raft.Log) {
			t.Helper()
			mark := acks.Mark()
			_, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 5, LeaderCommitIndex: 5, Entries: entries}, &raft.AppendEntriesResponse{})
			must(t, err)
			sent := len(b.Consumer()) > 0
			if sent {
				rpc := <-b.Consumer()
				rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
				<-p.Consumer()
			}
			if acked := acks.AnsweredSince("b", 1, mark); sent != want || acked != want {
				t.Errorf("%s: sent %v and acknowledged %v, want %v", what, sent, acked, want)
			}
		}
		expect("the first update", true)
		expect("a repetition", false)
		durable = 5
		expect("an update after the leader's own write", true)
		if tr.AppendEntries("b", "nowhere", &raft.AppendEntriesRequest{Term: 1}, &raft.AppendEntriesResponse{}) == nil {
			t.Fatal("the heartbeat did not fail")
		}
		expect("a repetition after a failed heartbeat", true)
		expect("the next repetition", false)
		time.Sleep(commitRepeat)
		expect("a repetition after a long silence", true)
		expect("a new entry", true, &raft.Log{Index: 6})
	})
}

func TestCommitIndexIsCappedAtTheLastEntryOfAnAppendEntriesRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a := raft.NewInmemTransport("a")
		_, b := raft.NewInmemTransport("b")
		a.Connect("b", b)
		tr := Wrap(a, &Acks{}, func(commit uint64) uint64 { return commit })
		p, err := tr.AppendEntriesPipeline("b", "b")
		must(t, err)
		defer p.Close()
		for name, send := range map[string]func(*raft.AppendEntriesRequest){
			"single": func(req *raft.AppendEntriesRequest) {
				_ = tr.AppendEntries("b", "b", req, &raft.AppendEntriesResponse{})
			},
			"pipelined": func(req *raft.AppendEntriesRequest) { _, _ = p.AppendEntries(req, &raft.AppendEntriesResponse{}) },
		} {
			large := make([]byte, maxMessage) // only the first entry fits in the message
			go send(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 5, LeaderCommitIndex: 9, Entries: []*raft.Log{{Index: 6, Data: large}, {Index: 7, Data: large}}})
			rpc := <-b.Consumer()
			if got := rpc.Command.(*raft.AppendEntriesRequest).LeaderCommitIndex; got != 6 {
				t.Errorf("a %s request that ends with entry 6 has the commit index %d", name, got)
			}
			rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
			synctest.Wait()
		}
	})
}
