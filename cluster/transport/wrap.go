package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Acks remembers what followers acknowledged: how far their logs agree with ours (to
// promote a non-voter), and the newest request of ours that they answered (to serve
// a read). Requests are numbered by when they were sent, because an answer says
// nothing about what happened after its request left.
type Acks struct {
	mu    sync.Mutex
	sent  uint64
	peers map[raft.ServerID]Ack
}

type Ack struct {
	Term  uint64    // of the newest answered request
	sent  uint64    // its number
	Index uint64    // highest log index known to agree, in that term
	At    time.Time // when that answer came
}

// next numbers a request about to be sent.
func (a *Acks) next() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sent++
	return a.sent
}

// record notes a successful answer to the request that was sent as number sent.
func (a *Acks) record(id raft.ServerID, sent uint64, req *raft.AppendEntriesRequest) {
	index := req.PrevLogEntry
	if n := len(req.Entries); n > 0 {
		index = req.Entries[n-1].Index
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.peers == nil {
		a.peers = make(map[raft.ServerID]Ack)
	}
	p := a.peers[id]
	if req.Term > p.Term {
		p = Ack{Term: req.Term}
	}
	if req.Term == p.Term {
		p.sent = max(p.sent, sent)
		p.Index = max(p.Index, index)
		p.At = time.Now()
	}
	a.peers[id] = p
}

// Last returns the newest answer of id; its time is zero if there was none.
func (a *Acks) Last(id raft.ServerID) Ack {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.peers[id]
}

// Mark returns a number below that of every request sent from now on.
func (a *Acks) Mark() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.sent
}

// AnsweredSince reports whether id has answered a request of this term sent after mark.
func (a *Acks) AnsweredSince(id raft.ServerID, term, mark uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.peers[id]
	return p.Term == term && p.sent > mark
}

// Index returns how far id's log is known to agree with that of this term's leader.
func (a *Acks) Index(id raft.ServerID, term uint64) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.peers[id]; p.Term == term {
		return p.Index
	}
	return 0
}

// wrapped adds four things to a raft transport. It records acknowledgements, caps the commit index
// that followers learn, and cuts messages to what a slow link carries in time. And it ignores raft's
// heartbeat handler, as the contract allows: that runs while the main loop changes the log, and can
// make nodes commit different data (hashicorp/raft#695).
type wrapped struct {
	raft.Transport
	acks      *Acks
	capCommit func(commit uint64) uint64
}

// preVoteTransport is a transport whose inner one knows pre-votes. Raft asks by type,
// so a wrapper may only have the method if what it wraps has it.
type preVoteTransport struct {
	*wrapped
	raft.WithPreVote
}

// Wrap returns the transport that a node hands to Raft; see wrapped. It records answers in a and
// lowers the commit index of each request by capCommit.
func Wrap(inner raft.Transport, a *Acks, capCommit func(uint64) uint64) raft.Transport {
	t := &wrapped{Transport: inner, acks: a, capCommit: capCommit}
	if pv, ok := inner.(raft.WithPreVote); ok {
		return &preVoteTransport{wrapped: t, WithPreVote: pv}
	}
	return t
}

// fitMessage returns the entries that fit into maxMessage, and at least one. Raft takes up to 64 of
// any size, and would repeat them forever to a follower that cannot get them within raftIOTimeout. It
// reads its progress from the request itself, so what is cut off is sent next.
func fitMessage(entries []*raft.Log) []*raft.Log {
	size := 0
	for i, l := range entries {
		if size += len(l.Data) + len(l.Extensions); size > maxMessage && i > 0 {
			return entries[:i]
		}
	}
	return entries
}

// SetHeartbeatHandler does nothing, on purpose; see wrapped.
func (t *wrapped) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntries sends one request and notes its answer.
func (t *wrapped) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	sent := t.acks.next()
	req.LeaderCommitIndex = t.capCommit(req.LeaderCommitIndex)
	req.Entries = fitMessage(req.Entries)
	err := t.Transport.AppendEntries(id, target, req, resp)
	if err == nil && resp.Success {
		t.acks.record(id, sent, req)
	}
	return err
}

// AppendEntriesPipeline opens a pipeline whose answers are noted too.
func (t *wrapped) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.Transport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	p := &pipeline{inner: inner, id: id, acks: t.acks, capCommit: t.capCommit,
		sent: make(map[*raft.AppendEntriesRequest]uint64),
		out:  make(chan raft.AppendFuture), closed: make(chan struct{})}
	go p.forward()
	return p, nil
}

// Close closes the inner transport, if it can be closed.
func (t *wrapped) Close() error {
	if c, ok := t.Transport.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}

// pipeline passes requests and answers on and notes the answers on their way.
type pipeline struct {
	inner     raft.AppendPipeline
	id        raft.ServerID
	acks      *Acks
	capCommit func(commit uint64) uint64
	out       chan raft.AppendFuture
	closed    chan struct{}
	once      sync.Once

	mu   sync.Mutex
	sent map[*raft.AppendEntriesRequest]uint64
}

func (p *pipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.mu.Lock()
	p.sent[req] = p.acks.next()
	p.mu.Unlock()
	req.LeaderCommitIndex = p.capCommit(req.LeaderCommitIndex)
	req.Entries = fitMessage(req.Entries)
	f, err := p.inner.AppendEntries(req, resp)
	if err != nil {
		p.forget(req)
	}
	return f, err
}

func (p *pipeline) forget(req *raft.AppendEntriesRequest) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	sent := p.sent[req]
	delete(p.sent, req)
	return sent
}

// forward runs until Close; answers come ready, so Error does not block here.
func (p *pipeline) forward() {
	for {
		select {
		case <-p.closed:
			return
		case f := <-p.inner.Consumer():
			sent := p.forget(f.Request())
			if f.Error() == nil && f.Response().Success {
				p.acks.record(p.id, sent, f.Request())
			}
			select {
			case p.out <- f:
			case <-p.closed:
				return
			}
		}
	}
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.out }

func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.inner.Close()
}
