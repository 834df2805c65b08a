package transport

import (
	"context"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
)

const (
	// raftPool is how many idle connections are kept to each peer.
	raftPool = 3
	// raftIOTimeout bounds one raft message, so that a peer whose host vanished is
	// tried again soon after it is back.
	raftIOTimeout = 2 * time.Second
	// SlowestLink is what a link between two nodes must carry, in bytes a second: 25 Mbit/s. Whatever
	// has a size that others choose gets over it within its time-out.
	SlowestLink = 25_000_000 / 8
	// maxMessage bounds the entries of one message to two of the largest, which is what a leader has
	// in flight. Two such messages arrive within raftIOTimeout over the slowest link.
	maxMessage = 2 * fsm.MaxEntryBytes
	// stallTimeout is how long a peer may take to accept writtenAtOnce bytes of a snapshot: a hundred
	// times what the slowest link needs.
	stallTimeout  = 5 * time.Second
	writtenAtOnce = 64 << 10
	// greeting begins each connection; the server id that is meant follows, and a newline.
	greeting = "seatkeeper-raft 1 "
	// maxGreeting bounds that line: an id has at most 72 bytes, a cluster's id 16, and a question
	// names two servers.
	maxGreeting = 256
	// acceptPause is the rest after a failed accept (no file descriptor left), so that it
	// burns no core until one is free.
	acceptPause = 50 * time.Millisecond
)

// keepAlive detects within five seconds that a host has vanished. A node that is receiving a snapshot
// cannot vote until the transfer ends or fails.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3}

// Raft is a transport that addresses a server id, not just a host and port. Raft's own messages do not
// name their receiver, so a node with an emptied directory would acknowledge entries and vote as the
// server that was at its address before.
type Raft struct {
	*raft.NetworkTransport
	Dialer
	stream *stream
	moves  moves
}

// RaftConfig describes the Raft port of a node.
type RaftConfig struct {
	ID        string // the server id
	Advertise string // host:port by which others reach it; empty: where it listens
	Dialer    Dialer
	Logger    hclog.Logger
	Metrics   *Metrics
}

// ListenRaft opens the port at host:port.
func ListenRaft(address string, cfg RaftConfig) (*Raft, error) {
	l, err := (&net.ListenConfig{KeepAliveConfig: keepAlive}).Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, listenError("raft address", address, err)
	}
	return NewRaft(l, cfg), nil
}

// NewRaft serves the port on a listener, which it closes in the end.
func NewRaft(l net.Listener, cfg RaftConfig) *Raft {
	s := &stream{Listener: l, Dialer: cfg.Dialer, advertise: l.Addr(), id: cfg.ID, log: cfg.Logger.Named("raft-net"),
		metrics: cfg.Metrics, rate: rateLimit{most: raftPerSecond}, peers: make(chan net.Conn), done: make(chan struct{}),
		warned: map[string]bool{}, greeted: map[net.Conn]struct{}{}, dialed: map[net.Conn]struct{}{}}
	if cfg.Advertise != "" {
		s.advertise = hostAddr(cfg.Advertise)
	}
	go s.acceptLoop()
	return &Raft{Dialer: cfg.Dialer, stream: s, NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: s, MaxPool: raftPool, Timeout: raftIOTimeout,
		Logger: s.log, MsgpackUseNewTimeFormat: true,
	})}
}

// withID is the address that stream.Dial takes apart again.
func (r *Raft) withID(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	return r.Locate(raft.Server{ID: id, Address: target}).Address + "/" + raft.ServerAddress(id)
}

func (r *Raft) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	return r.NetworkTransport.AppendEntriesPipeline(id, r.withID(id, target))
}

func (r *Raft) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return r.NetworkTransport.AppendEntries(id, r.withID(id, target), req, resp)
}

func (r *Raft) RequestVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return r.NetworkTransport.RequestVote(id, r.withID(id, target), req, resp)
}

func (r *Raft) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return r.NetworkTransport.RequestPreVote(id, r.withID(id, target), req, resp)
}

func (r *Raft) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return r.NetworkTransport.InstallSnapshot(id, r.withID(id, target), req, resp, data)
}

func (r *Raft) TimeoutNow(id raft.ServerID, target raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return r.NetworkTransport.TimeoutNow(id, r.withID(id, target), req, resp)
}

// stream carries raft over TCP, with TLS if there are settings for it. Unlike raft's own
// it may advertise a host name, and its connections begin with whom they are for.
type stream struct {
	net.Listener
	advertise net.Addr
	id        string
	log       hclog.Logger
	Dialer
	responder atomic.Pointer[Responder] // nil: questions are not answered yet
	metrics   *Metrics
	rate      rateLimit
	peers     chan net.Conn // that have greeted, for Accept
	done      chan struct{} // closed when nothing is accepted any more

	mu        sync.Mutex
	warned    map[string]bool       // ids that were asked for in vain
	ungreeted []net.Conn            // that have not greeted, the oldest first
	greeted   map[net.Conn]struct{} // open connections that have
	dialed    map[net.Conn]struct{} // open connections that raft made; nil: it may make no more
}

// hostAddr is a net.Addr that is kept as it was written.
type hostAddr string

func (a hostAddr) Network() string { return "tcp" }
func (a hostAddr) String() string  { return string(a) }

func (s *stream) Addr() net.Addr { return s.advertise }

// Close stops listening and ends all connections, whatever is under way on them.
func (s *stream) Close() error {
	err := s.Listener.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conn := range slices.Concat(s.ungreeted, slices.Collect(maps.Keys(s.greeted)), slices.Collect(maps.Keys(s.dialed))) {
		_ = conn.Close()
	}
	s.dialed = nil
	return err
}
