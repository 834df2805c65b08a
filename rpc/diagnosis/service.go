package diagnosis

import (
	"context"
	"crypto/x509"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/logbuffer"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Node is what an examination needs of a cluster.Node.
type Node interface {
	ID() string
	Name() string
	Peers() []cluster.Peer
	ReadStale(func(*lease.Book)) fsm.Status
	Access() (*access.Table, lease.Calendar)
	Understands() uint32
	Raised() []lease.Alarm
	Facts() cluster.Facts
	RaftStats() map[string]string
	Clocks() (wall time.Time, mono time.Duration)
	Reach(ctx context.Context) []transport.Reached
	TryDisk(ctx context.Context) cluster.DiskTried
}

// Process is what only the program around a node knows of it. Every field may be left empty.
type Process struct {
	// APIBind is where the API listens.
	APIBind string
	// Settings are the effective settings, without secrets.
	Settings func() []Setting
	// Certificates are the node's own, first, and those of its CA.
	Certificates func() []*x509.Certificate
	// CheckFiles brings the node's alarms about its files up to date, in bounded time.
	CheckFiles func()
	// Log is what Monitor reads.
	Log *logbuffer.Buffer
}

// Setting is one value of a node's config, and where it comes from.
type Setting struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"`
}

// API is the server that the service is a part of.
type API struct {
	Version             string
	Connections         int
	TLS, TokensRequired bool
	TrustedKeys         func() []string
	Gatherer            prometheus.Gatherer
	// Dial makes a new connection to the API of another node; Peer returns the one that is kept.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	Peer func(address string) (*grpc.ClientConn, error)
	// Within bounds one step of a stream.
	Within func(limit time.Duration, step func() error) error
	// Recheck fails once the caller of a stream has lost the right to it.
	Recheck func(ctx context.Context) error
	// Status words an error for the caller.
	Status   func(error) *status.Status
	Stopping <-chan struct{}
}

// Service implements pb.DiagnosisServer.
type Service struct {
	pb.UnimplementedDiagnosisServer
	node       Node
	process    Process
	api        API
	collecting chan struct{} // one slot per part that is being sent
}

// New makes the service. Without a node it serves logs and profiles only.
func New(node Node, process Process, api API) *Service {
	return &Service{node: node, process: process, api: api, collecting: make(chan struct{}, maxCollects)}
}

var errNoNode = apierror.Invalid("this node cannot be examined")
