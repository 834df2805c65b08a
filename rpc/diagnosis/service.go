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
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/logbuffer"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Node is the part of a cluster.Node that the Diagnosis service uses.
type Node interface {
	ID() string
	Name() string
	Peers() []cluster.Peer
	ReadStale(func(*lease.Ledger)) fsm.Status
	Understands() uint32
	Facts() cluster.Facts
	RaftStats() map[string]string
	Clocks() (wall time.Time, mono time.Duration)
	Reach(ctx context.Context) []transport.Reached
	TryDisk(ctx context.Context) cluster.DiskTried
}

// Process supplies information that the server program has but the cluster node does not. All fields are optional.
type Process struct {
	// APIBind is the address that the API listens on.
	APIBind string
	// Settings returns the effective settings, without secrets.
	Settings func() []Setting
	// Certificates returns the certificates whose expiry must be watched, by their use: "node", "api" or "ca".
	Certificates func() map[string][]*x509.Certificate
	// CheckFiles refreshes the alarms about the node's files. CheckFiles must not block indefinitely.
	CheckFiles func()
	// ProbeProvider tests the connection to the SSO identity provider, and returns nil if there is none.
	ProbeProvider func(context.Context) *pb.ProviderProbe
	// Backups describes the automatic backups. It must not block.
	Backups func() *pb.BackupStatus
	// Log is the buffer that Monitor reads.
	Log *logbuffer.Buffer
}

// Setting is one configuration value and its source.
type Setting struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"`
}

// API gives the service access to the API server that hosts it.
type API struct {
	Version             string
	Connections         int
	TLS, TokensRequired bool
	TrustedKeys         func() []string
	Gatherer            prometheus.Gatherer
	Alarms              alarms.Source
	// Dial opens a new connection to another node's API. Peer returns the cached connection to another node's API.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	Peer func(address string) (*grpc.ClientConn, error)
	// Within runs one send or receive on a stream with a timeout.
	Within func(limit time.Duration, step func() error) error
	// Recheck returns an error if the caller's access token is no longer valid.
	Recheck func(ctx context.Context) error
	// Status converts an error to the status that the client receives.
	Status   func(error) *status.Status
	Stopping <-chan struct{}
}

// Service implements pb.DiagnosisServer.
type Service struct {
	pb.UnimplementedDiagnosisServer
	node       Node
	process    Process
	api        API
	collecting chan struct{} // semaphore that limits concurrent Collect calls
}

// New creates the service. If node is nil, the service provides only logs and profiles.
func New(node Node, process Process, api API) *Service {
	return &Service{node: node, process: process, api: api, collecting: make(chan struct{}, maxCollects)}
}

var errNoNode = apierror.Invalid("this node does not support diagnostics")
