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
	// raftIOTimeout limits how long a Raft message may make no progress (see progressConn), so that a peer whose host
	// went down is retried soon after it comes back.
	raftIOTimeout = 2 * time.Second
	// voteTimeouts gives a voter whose syncs take a second enough time.
	voteTimeouts = 4
	// maxMessage limits the total size of the entries in one Raft message, so that a follower behind a slow link
	// advances in small steps and loses little if a connection breaks. The limit fits two entries of maximum size,
	// which is as much as a leader has in flight by default.
	maxMessage = 2 * fsm.MaxEntryBytes
	// stallTimeout limits how long a snapshot may make no progress. Raft's own deadline grows with the size of the
	// snapshot, and is half an hour away for 200 MB.
	stallTimeout = 5 * time.Second
	// greeting starts each Raft connection. The greeting is followed by the target server ID and a newline.
	greeting = "seatkeeper-raft 1 "
	// maxGreeting limits the length of a connection's first line. The longest line is a query, which contains two
	// server IDs of up to 72 bytes and a cluster ID of 16 bytes.
	maxGreeting = 256
	// acceptPause is the delay after a failed accept. The delay prevents a busy loop when the process is out of file
	// descriptors.
	acceptPause = 50 * time.Millisecond
)

// keepAlive detects within five seconds that a host has vanished. Fast detection matters because a node that is
// receiving a snapshot cannot vote until the transfer ends or fails.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3}

// Raft is a Raft transport that addresses each connection to a server ID, not just to a host and port. The Raft
// library's messages do not name their recipient. Without the server ID check, a node with an emptied data directory
// would acknowledge entries and vote in the name of the old server at its address.
type Raft struct {
	*raft.NetworkTransport
	Dialer
	stream *stream
	moves  moves
}

// RaftConfig describes the Raft port of a node.
type RaftConfig struct {
	ID        string // the server ID
	Advertise string // host:port that other nodes connect to; defaults to the listen address
	Dialer    Dialer
	Logger    hclog.Logger
	Metrics   *Metrics
}

// ListenRaft opens the Raft port at a host:port address.
func ListenRaft(address string, cfg RaftConfig) (*Raft, error) {
	l, err := (&net.ListenConfig{KeepAliveConfig: keepAlive}).Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, listenError("raft address", address, err)
	}
	return NewRaft(l, cfg), nil
}

// NewRaft serves the Raft port on l. Closing the transport closes l.
func NewRaft(l net.Listener, cfg RaftConfig) *Raft {
	s := &stream{Listener: l, Dialer: cfg.Dialer, advertise: l.Addr(), id: cfg.ID, log: cfg.Logger.Named("raft-net"),
		metrics: cfg.Metrics, rate: rateLimit{most: raftPerSecond}, peers: make(chan net.Conn), done: make(chan struct{}),
		warned: map[string]bool{}, greeted: map[net.Conn]*link{}, dialed: map[net.Conn]*link{}}
	if cfg.Advertise != "" {
		s.advertise = hostAddr(cfg.Advertise)
	}
	go s.acceptLoop()
	return &Raft{Dialer: cfg.Dialer, stream: s, NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: s, MaxPool: raftPool, Timeout: raftIOTimeout,
		Logger: s.log, MsgpackUseNewTimeFormat: true,
	})}
}

// withID returns the address in the form host:port/ID, which stream.Dial expects.
func (r *Raft) withID(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	return r.Locate(raft.Server{ID: id, Address: target}).Address + "/" + raft.ServerAddress(id)
}

func (r *Raft) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	return r.NetworkTransport.AppendEntriesPipeline(id, r.withID(id, target))
}

func (r *Raft) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return r.NetworkTransport.AppendEntries(id, r.withID(id, target), req, resp)
}

// RequestVote repeats a request that times out, because a voter needs six syncs to store its vote. It then confirms that
// vote without another write.
func (r *Raft) RequestVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return repeat(voteTimeouts, func() error { return r.NetworkTransport.RequestVote(id, r.withID(id, target), req, resp) })
}

func (r *Raft) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return repeat(1, func() error { return r.NetworkTransport.RequestPreVote(id, r.withID(id, target), req, resp) })
}

// repeat sends a request until it succeeds, has timed out the given number of times, or has failed on a new connection.
// Raft never checks the connections in its pool, so each of them fails once after the peer has restarted.
func repeat(timeouts int, request func() error) (err error) {
	for failures := 0; timeouts > 0 && failures <= raftPool; {
		began := time.Now()
		if err = request(); err == nil {
			break
		}
		if time.Since(began) < raftIOTimeout { // Raft's decoder does not keep the type of a timeout
			failures++
		} else {
			timeouts--
		}
	}
	return err
}

func (r *Raft) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return r.NetworkTransport.InstallSnapshot(id, r.withID(id, target), req, resp, data)
}

func (r *Raft) TimeoutNow(id raft.ServerID, target raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return r.NetworkTransport.TimeoutNow(id, r.withID(id, target), req, resp)
}

// stream is a raft.StreamLayer over TCP, with optional TLS. Unlike the Raft library's stream layer, stream can
// advertise a host name, and it starts each connection by sending the target server ID.
type stream struct {
	net.Listener
	advertise net.Addr
	id        string
	log       hclog.Logger
	Dialer
	responder     atomic.Pointer[Responder] // nil until the node can respond to queries
	historyServer atomic.Pointer[func(net.Conn)]
	lockedOut     atomic.Pointer[func(id string) bool]
	acks          atomic.Pointer[Acks]   // see ReportTransfers
	expected      atomic.Pointer[string] // see ExpectedInstead
	metrics       *Metrics
	rate          rateLimit
	queries       queryPool
	peers         chan net.Conn // connections that have sent a valid greeting, for Accept
	done          chan struct{} // closed when the accept loop exits

	mu        sync.Mutex
	warned    map[string]bool    // wrong server IDs that were already logged
	ungreeted []net.Conn         // connections that have not sent a greeting, oldest first
	greeted   map[net.Conn]*link // open connections that have sent a greeting
	dialed    map[net.Conn]*link // open outgoing connections; nil after Close
}

// hostAddr is a net.Addr that keeps a host name unresolved.
type hostAddr string

func (a hostAddr) Network() string { return "tcp" }
func (a hostAddr) String() string  { return string(a) }

func (s *stream) Addr() net.Addr { return s.advertise }

// Close stops listening and closes all connections, including active ones.
func (s *stream) Close() error {
	err := s.Listener.Close()
	s.queries.close()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conn := range slices.Concat(s.ungreeted, slices.Collect(maps.Keys(s.greeted)), slices.Collect(maps.Keys(s.dialed))) {
		_ = conn.Close()
	}
	s.dialed = nil
	return err
}
