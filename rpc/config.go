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
	"github.com/seatkeeper/seatkeeper/rpc/diagnosis"
	"github.com/seatkeeper/seatkeeper/rpc/signin"
)

// Limits of the API, each with its reason. Those an operator may want to change
// are fields of Config; these are what the fields start from, or fixed.
const (
	// DefaultConnections is the most connections held at once. One costs about 20 KiB.
	DefaultConnections = 10_000
	// DefaultRequestTimeout bounds one request, without the time it waits for seats: elections and
	// slow disks fit.
	DefaultRequestTimeout = 10 * time.Second
	// DefaultStatusWait is how long a status waits for what the other nodes say of themselves: one
	// slow node must not keep it from being answered.
	DefaultStatusWait = 500 * time.Millisecond
	// DefaultWaiters is the most requests that wait for seats at once: each of them
	// asks again whenever a seat comes free. One tenant has three quarters of them at most.
	DefaultWaiters = 1000
	// DefaultPipelines is the most pipelined streams at once, one for each busy client: beside its
	// connection one costs some 30 KiB while nothing happens on it.
	DefaultPipelines = 2048

	// MaxWait is the longest wait for seats in one request; a longer wait_ms is held
	// to it, and the client may ask again.
	MaxWait = 10 * time.Minute
	// MaxHeader bounds the headers of one request; tokens are well below it.
	MaxHeader = 16 << 10
	// MaxStreams bounds the calls in flight on one gRPC connection. It is above
	// DefaultWaiters, so that waiting calls of one client do not block its renewals.
	MaxStreams = 2048
	// MaxKill is the most leases one kill takes back; more is likely a mistake.
	MaxKill = 10_000

	// A peer that is silent or slow holds a connection and a goroutine for no longer than these.
	headerTimeout   = 10 * time.Second // headers of a JSON request
	idleTimeout     = 2 * time.Minute  // a kept JSON connection between requests
	grpcIdleTimeout = 15 * time.Minute // a gRPC connection without a call
	grpcPing        = 30 * time.Second // finds half-open gRPC connections
	grpcPingTimeout = 10 * time.Second
	grpcMinPing     = 5 * time.Second        // clients that ping faster are cut off
	readBuffer      = 4 << 10                // per gRPC connection: thousands may be silent
	streamWindow    = 256 << 10              // unread bytes of a call: what a piece of a backup has
	connWindow      = 1 << 20                // on their way on a connection: 20 MB/s over a path of 50 ms
	streamWorkers   = 128                    // goroutines kept for calls: what two full tenants have in flight
	peerDialBound   = time.Second            // a node that is gone is noticed, and the client asks elsewhere
	peerRetry       = 500 * time.Millisecond // between attempts to connect: one falls into peerDialBound
	peerPing        = 10 * time.Second       // finds a path that was cut without a word; gRPC allows no less
	peerPingTimeout = 5 * time.Second
	killChunk       = 1000                  // leases in one Kill command: well below an entry's limit
	capPause        = 2 * time.Second       // a waiter that a cap holds up and that has no queue entry
	crowdPause      = 50 * time.Millisecond // a woken waiter that finds no room
)

// Config is what a Server needs. Node is required; zero values of the rest mean the
// defaults above.
type Config struct {
	Node    Node
	Version string
	// TrustedKeys are the vendors' verifier keys; licences signed by others are refused.
	TrustedKeys []string

	admission.Limits
	AdmitWait      time.Duration // wait for a ticket
	Connections    int           // open connections
	Waiters        int           // requests waiting for seats
	Pipelines      int           // pipelined streams
	RequestTimeout time.Duration // one request, without its wait for seats
	StatusWait     time.Duration // of a status for the other nodes

	// TLS is what clients are met with; nil: plain text. It must offer "h2" and
	// "http/1.1". PeerTLS gives the settings for a connection to another node when it is
	// made, and PeerName is the DNS name by which the certificate of one is known.
	TLS      *tls.Config
	PeerTLS  func() *tls.Config
	PeerName string

	// TokensRequired serves nobody before the first access token was made; else a cluster
	// is open until then. BindUser holds a client to the user its certificate names (CN).
	TokensRequired bool
	BindUser       bool
	// ConfirmReset says (nil) that whoever has the machine of this node asked for an admin's
	// token with this id and digest, at most once for each. Nil: nobody can.
	ConfirmReset func(tokenID string, digest []byte) error
	// SignIn is the OpenID Connect provider, if there is one.
	SignIn signin.Config

	// Diagnosis is what those who look for trouble are told beside what the node knows.
	Diagnosis diagnosis.Process

	// Tracer makes spans of calls; nil: none.
	Tracer trace.Tracer

	// Registerer takes the metrics of the API, Gatherer feeds /metrics. Both nil: a
	// registry of its own.
	Registerer prometheus.Registerer
	Gatherer   prometheus.Gatherer
	Logger     hclog.Logger
}

// Validate fills the defaults in and returns an error that names the wrong field.
func (c *Config) Validate() error {
	if c.Node == nil {
		return errors.New("rpc: Node is missing")
	}
	if (c.Registerer == nil) != (c.Gatherer == nil) {
		return errors.New("rpc: give both Registerer and Gatherer, or neither")
	}
	if (c.TLS == nil) != (c.PeerTLS == nil) || (c.TLS == nil) != (c.PeerName == "") {
		return errors.New("rpc: give TLS, PeerTLS and PeerName, or none")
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
		admission.FillDefault("StatusWait", &c.StatusWait, DefaultStatusWait),
	); err != nil {
		return err
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Registerer == nil {
		own := prometheus.NewRegistry()
		c.Registerer, c.Gatherer = own, own
	}
	return nil
}
