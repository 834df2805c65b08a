package cluster

import (
	"sync"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// occupyStateMachine locks a node's state machine as a slow log entry does, until the returned function is called.
func occupyStateMachine(n *Node) (release func()) {
	locked, released := make(chan struct{}), make(chan struct{})
	go n.fsm.Read(func(*lease.Ledger) {
		close(locked)
		<-released
	})
	<-locked
	go n.fsm.Due(1) // a waiting writer keeps all further readers out
	return sync.OnceFunc(func() { close(released) })
}

// The test runs on real time, because virtual time does not advance while a goroutine waits for a mutex.
func TestRaftTrafficDoesNotWaitForASlowEntry(t *testing.T) {
	t.Parallel()
	nodes := startThreeWith(t, func(c *Config) { c.HeartbeatTimeout = time.Second })
	for _, n := range nodes {
		n.faults.setTrustedKeys([]string{"a key that the members compare"})
	}
	last := commitTick(t, nodes...)
	leader := leaderOf(t, nodes...)
	term := leader.raft.CurrentTerm()
	for _, n := range nodes {
		defer occupyStateMachine(n)()
	}
	time.Sleep(3 * time.Second)

	finishes := func(what string, do func() error) {
		t.Helper()
		result := make(chan error, 1)
		go func() { result <- do() }()
		eventually(t, what, func() bool { return len(result) > 0 })
		if err := <-result; err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	finishes("the followers confirm the leader", func() error { return leader.raft.VerifyLeader().Error() })
	for _, n := range nodes {
		// A connection for Raft is opened only to a server that is not locked out, and only after such a query.
		finishes("a node checks for retired servers", func() error { n.LockedOut("n9-00000009"); return nil })
		for _, s := range n.configuration().Servers {
			finishes("a member responds to a query", func() error { return n.askServer(t.Context(), s, last.Index).err })
		}
	}
	entry, err := fsm.JoinBatch(0, 0, 0, nil) // the state machine will ignore it
	must(t, err)
	committed := leader.raft.LastIndex() + 1
	leader.raft.Apply(entry, 0)
	eventually(t, "Raft commits another entry", func() bool { return leader.raft.CommitIndex() >= committed })
	for _, n := range nodes {
		if now := n.raft.CurrentTerm(); now != term {
			t.Errorf("%s is in term %d, want %d: there was an election", n.ID(), now, term)
		}
	}
}
