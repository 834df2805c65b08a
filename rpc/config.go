package rpc

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/diagnosis"
	"github.com/seatkeeper/seatkeeper/rpc/manage"
	"github.com/seatkeeper/seatkeeper/rpc/signin"
)

// Limits of the API. The Default constants are the defaults of Config fields. The other limits are fixed.
const (
	// DefaultConnections is the maximum number of open connections if the machine's memory is unknown. The limit is meant
	// to bound memory use rather than the number of clients.
	DefaultConnections = 10_000
	// DefaultRequestTimeout limits one request, not counting the time that it waits for seats. The timeout is long
	// enough for a leader election or a slow disk.
	DefaultRequestTimeout = 10 * time.Second
	// DefaultStatusWait is how long a status request waits for the other nodes to report, so that one slow node cannot
	// block the response.
	DefaultStatusWait = 500 * time.Millisecond
	// DefaultLeaderlessAfter is how long a node may be without a leader before it gracefully closes its clients'
	// connections. It is longer than an ordinary election, which begins only after the leader has been silent for a while.
	DefaultLeaderlessAfter = time.Second
	// DefaultWaiters is the maximum number of requests that wait for seats at once, not counting the polls of queue entries for
	// which the connections leave room. One tenant may use at most three quarters of this limit.
	DefaultWaiters = 1000
	// DefaultPipelines is the maximum number of Pipeline streams. Each busy client opens one stream. An idle stream
	// uses about 30 KiB in addition to its connection.
	DefaultPipelines = 2048

	// MaxWait is the longest time that one request waits for seats. A larger wait_ms is reduced to MaxWait. To wait
	// longer, the client repeats the request.
	MaxWait = 10 * time.Minute
	// MaxHeader limits the size of a request's headers. The limit leaves plenty of room for an access token.
	MaxHeader = 16 << 10
	// MaxStreams limits the calls in flight on one gRPC connection. The waiting checkouts of a client or a follower get
	// only a part of them, so that they cannot block its heartbeats (see waitsPerConnection). A high Config.Waiters doubles it.
	MaxStreams = 2048

	// These timeouts limit how long a silent or slow client can occupy a connection and a goroutine.
	headerTimeout   = 10 * time.Second       // time to read the headers of an HTTP request
	idleTimeout     = 15 * time.Minute       // idle time of a connection; longer than a load balancer keeps one for reuse
	grpcMinPing     = 5 * time.Second        // clients that ping more often are disconnected
	streamWindow    = 256 << 10              // flow-control window of a call; fits one chunk of a backup
	connWindow      = 1 << 20                // flow-control window of a connection; 20 MB/s at a 50 ms RTT
	streamWorkers   = 512                    // reusable handler goroutines; enough for the heartbeats of a large site
	peerDialBound   = time.Second            // short, so that a client soon tries elsewhere if the leader is down
	peerRetry       = 500 * time.Millisecond // reconnect interval; one attempt fits within peerDialBound
	peerPing        = 10 * time.Second       // keepalive interval between nodes; the shortest that gRPC allows
	peerPingTimeout = 5 * time.Second
	capPause        = 2 * time.Second       // retry delay of a waiter that is blocked by a cap and not queued
	admitPause      = 50 * time.Millisecond // retry delay of a woken waiter that admission control refused
)

// Config configures a Server. Only Node is required. A limit that is zero takes its default.
type Config struct {
	Node    Node
	Version string
	// TrustedKeys are the vendors' public keys. They are trusted in addition to the keys that the cluster stores.
	TrustedKeys []string

	admission.Limits
	AdmitWait      time.Duration // maximum time in the admission queue
	Connections    int           // maximum number of open connections
	Waiters        int           // maximum number of requests that wait for seats
	Pipelines      int           // maximum number of Pipeline streams
	RequestTimeout time.Duration // timeout of a request, not counting its wait for seats
	StatusWait     time.Duration // how long a status request waits for the other nodes

	// LeaderlessAfter is how long the node may be without a leader before it gracefully closes its clients'
	// connections.
	LeaderlessAfter time.Duration

	// TLS configures client connections and must offer "h2" and "http/1.1". If it is nil, the server uses plain text.
	// PeerTLS is called for each new connection to another node. PeerName is a DNS name. A certificate that is valid
	// for this name belongs to a cluster node.
	TLS      *tls.Config
	PeerTLS  func() *tls.Config
	PeerName string

	// TokensRequired refuses calls until the first access token is created. If TokensRequired is false, the cluster is
	// open to everyone until the first access token is created. BindUser restricts a client to the user named in its
	// certificate (CN).
	TokensRequired bool
	// OnlyNodesBootstrap lets only a caller with a node's certificate create the first access token, except by a reset.
	OnlyNodesBootstrap bool
	BindUser           bool
	// Clients says which networks need no access token, and what clients may read.
	Clients auth.ClientSettings
	// ConfirmReset checks a request to reset the admin token. It returns nil if someone with access to this node's host
	// asked for a token with the given ID and digest. Each reset request can be confirmed only once. If ConfirmReset is
	// nil, resets are disabled.
	ConfirmReset func(tokenID string, digest []byte) error
	// Enrollment supplies what new nodes need to join. If it is nil, join tokens are refused.
	Enrollment manage.Enrollment
	// SignIn configures single sign-on (SSO) through an OpenID Connect provider. SSO is optional.
	SignIn signin.Config

	// Diagnosis supplies information about the server process to the Diagnosis service.
	Diagnosis diagnosis.Process

	// Tracer records a span for each call. If it is nil, tracing is off.
	Tracer trace.Tracer

	// Registerer registers the API's metrics, and Gatherer supplies /metrics. If both are nil, the server uses a
	// private registry.
	Registerer prometheus.Registerer
	Gatherer   prometheus.Gatherer
	Logger     hclog.Logger
}

// Validate fills in the defaults. If a field is invalid, the error names it.
func (c *Config) Validate() error {
	if c.Node == nil {
		return errors.New("rpc: Node is missing")
	}
	if (c.Registerer == nil) != (c.Gatherer == nil) {
		return errors.New("rpc: set both Registerer and Gatherer, or neither")
	}
	if (c.TLS == nil) != (c.PeerTLS == nil) || (c.TLS == nil) != (c.PeerName == "") {
		return errors.New("rpc: set all of TLS, PeerTLS and PeerName, or none of them")
	}
	for _, k := range c.TrustedKeys {
		if _, err := license.VendorOf(k); err != nil {
			return fmt.Errorf("trusted key: %w", err)
		}
	}
	if err := cmp.Or(
		c.Limits.Validate(),
		admission.FillDefault("Connections", &c.Connections, DefaultConnections),
		admission.FillDefault("Waiters", &c.Waiters, DefaultWaiters),
		admission.FillDefault("Pipelines", &c.Pipelines, DefaultPipelines),
		admission.FillDefault("AdmitWait", &c.AdmitWait, admission.DefaultWait),
		admission.FillDefault("RequestTimeout", &c.RequestTimeout, DefaultRequestTimeout),
		admission.FillDefault("LeaderlessAfter", &c.LeaderlessAfter, DefaultLeaderlessAfter),
		admission.FillDefault("StatusWait", &c.StatusWait, DefaultStatusWait),
	); err != nil {
		return err
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Registerer == nil {
		own := prometheus.NewRegistry()
		c.Registerer = own
		c.Gatherer = own
	}
	return nil
}
