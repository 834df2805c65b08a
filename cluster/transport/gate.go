package transport

import (
	"sync"

	"github.com/hashicorp/raft"
)

// EntryID identifies a log entry.
type EntryID struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// Before reports whether a log that ends with e is less up to date than one that ends with other, by Raft's election
// rule.
func (e EntryID) Before(other EntryID) bool {
	return e.Term < other.Term || e.Term == other.Term && e.Index < other.Index
}

// Position is a server's current term and the last entry that it knows to be committed.
type Position struct {
	Term      uint64  `json:"term"`
	Committed EntryID `json:"committed"`
}

// Gate is a Raft transport that lets a node veto votes and inspect new entries before Raft sees them. Raft receives no
// requests until Run is called.
type Gate struct {
	raft.Transport
	electable func(last EntryID) bool
	out       chan raft.RPC
	closed    chan struct{}
	once      sync.Once
}

// preVoteGate is a Gate around a transport that supports pre-vote. See preVoteTransport.
type preVoteGate struct {
	*Gate
	inner raft.WithPreVote
}

// NewGate returns a gate and the transport to pass to Raft. The electable function decides whether a candidate whose
// log ends with the given entry may receive votes and pre-votes. It applies to this node's own campaigns too.
func NewGate(inner raft.Transport, electable func(last EntryID) bool) (*Gate, raft.Transport) {
	g := &Gate{Transport: inner, electable: electable, out: make(chan raft.RPC), closed: make(chan struct{})}
	if pv, ok := inner.(raft.WithPreVote); ok {
		return g, preVoteGate{g, pv}
	}
	return g, g
}

// RequestVote sends the request only if this node is electable. Otherwise the vote counts as refused.
func (g *Gate) RequestVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if !g.electable(EntryID{req.LastLogIndex, req.LastLogTerm}) {
		return nil
	}
	return g.Transport.RequestVote(id, target, req, resp)
}

// RequestPreVote sends the request only if this node is electable. Otherwise the pre-vote counts as refused.
func (g preVoteGate) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if !g.electable(EntryID{req.LastLogIndex, req.LastLogTerm}) {
		return nil
	}
	return g.inner.RequestPreVote(id, target, req, resp)
}

// Consumer returns the requests that have passed the gate.
func (g *Gate) Consumer() <-chan raft.RPC { return g.out }

// Run passes incoming requests to Raft until the gate is closed. It calls inspect for each request that carries
// entries. If inspect returns an error, the sender receives the error and Raft does not see the request.
func (g *Gate) Run(inspect func(*raft.AppendEntriesRequest) error) {
	in := g.Transport.Consumer()
	for {
		select {
		case rpc := <-in:
			if response, err := g.refusal(rpc.Command, inspect); response != nil {
				rpc.Respond(response, err)
			} else {
				g.pass(rpc)
			}
		case <-g.closed:
			return
		}
	}
}

// refusal returns the response to a request that Raft must not see, or nil. A refused vote has term 0, which does not
// affect the candidate's term.
func (g *Gate) refusal(command any, inspect func(*raft.AppendEntriesRequest) error) (response any, err error) {
	switch req := command.(type) {
	case *raft.RequestVoteRequest:
		if !g.electable(EntryID{req.LastLogIndex, req.LastLogTerm}) {
			return &raft.RequestVoteResponse{}, nil
		}
	case *raft.RequestPreVoteRequest:
		if !g.electable(EntryID{req.LastLogIndex, req.LastLogTerm}) {
			return &raft.RequestPreVoteResponse{}, nil
		}
	case *raft.AppendEntriesRequest:
		if len(req.Entries) > 0 {
			if err := inspect(req); err != nil {
				return &raft.AppendEntriesResponse{}, err
			}
		}
	}
	return nil, nil
}

func (g *Gate) pass(rpc raft.RPC) bool {
	select {
	case g.out <- rpc:
		return true
	case <-g.closed:
		return false
	}
}

// Drain waits until Raft has handled all requests that have passed the gate, and returns false if the gate was closed
// first. Only the inspect function may call Drain. Raft handles one request at a time, so it is idle once it accepts
// another one. Drain sends a request of term 0, which has no effect.
func (g *Gate) Drain() bool {
	return g.pass(raft.RPC{RespChan: make(chan raft.RPCResponse, 1),
		Command: &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}})
}

// Close ends Run and closes the inner transport, if it can be closed.
func (g *Gate) Close() error {
	g.once.Do(func() { close(g.closed) })
	if c, ok := g.Transport.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}
