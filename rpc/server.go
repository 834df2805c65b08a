package rpc

import (
	"bytes"
	"context"
	"errors"
	"log"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
	"github.com/seatkeeper/seatkeeper/rpc/diagnosis"
	"github.com/seatkeeper/seatkeeper/rpc/gateway"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	"github.com/seatkeeper/seatkeeper/rpc/manage"
	"github.com/seatkeeper/seatkeeper/rpc/metrics"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/reports"
	"github.com/seatkeeper/seatkeeper/rpc/signin"
)

// Server serves the API of one node.
type Server struct {
	cfg              Config
	metrics          *metrics.API
	admission        *admission.Gate
	auth             auth.Authenticator
	knownTenants     knownTenants
	peers            *peerConns
	statusPeers      *peerConns // separate connections for status requests and probes, which close them on a timeout
	waiters          *tenantLimit
	queuePolls       *tenantLimit     // see beginWait
	connectionWaits  *connectionLimit // keeps room for the other requests of a follower's connection
	streams          int              // see streamsPerConnection
	openReports      *tenantLimit
	requestMemory    *tenantLimit
	unverifiedMemory *tenantLimit
	responseMemory   *tenantLimit
	waitMemory       *tenantLimit
	waits            atomic.Int64 // calls that wait for their callers
	stalls           stalls
	stallLogged      atomic.Pointer[time.Time]
	unwatched        atomic.Int64 // see spareResponse
	spareResponses   sync.Pool
	unaryCalls       sync.Pool
	queueWatch       *queueWatch
	pipelines        atomic.Int64
	clusterID        atomic.Pointer[clusterIDCopy]
	streamedRenewals *semaphore.Weighted // limits the heartbeats and check-ins in flight on pipelines
	pipelineTimes    pipelineTimes
	messageTimeout   time.Duration // how long a gRPC client may take to send a request, or to read a watched response
	grpc             *grpc.Server  // serves connections that carry only gRPC
	grpcOverHTTP     *grpc.Server  // serves the gRPC calls that arrive through http
	tlsTickets       tlsTicketKeys
	leaderless       atomic.Bool // the node has had no leader for Config.LeaderlessAfter
	http             *http.Server
	operator         *operatorService
	diagnosis        *diagnosis.Service
	reports          *reports.Service
	changes          *changes.Recorder
	trustedKeys      atomic.Pointer[[]string] // the vendors' public keys
	signer           *proof.Signer

	stopOnce sync.Once
	stopping chan struct{} // closed by Shutdown, which makes waiting requests return

	mu       sync.Mutex
	listener *listener.Listener // nil before Serve
}

// New creates a server, which accepts no connections until Serve is called. New returns an error if cfg is invalid or
// the metrics are already registered.
func New(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	m, err := metrics.NewAPI(cfg.Registerer)
	if err != nil {
		return nil, err
	}
	if err := cfg.Registerer.Register(metrics.NewLedger(cfg.Node.ReadStale, alarmSource(cfg))); err != nil {
		return nil, err
	}
	if err := cfg.Registerer.Register(metrics.NewMirrors(cfg.Node.ReadStale)); err != nil {
		return nil, err
	}
	if read := cfg.Diagnosis.Certificates; read != nil {
		if err := cfg.Registerer.Register(metrics.NewCertificateEnds(read)); err != nil {
			return nil, err
		}
	}
	s := &Server{
		cfg:       cfg,
		metrics:   m,
		admission: admission.New(cfg.Limits, cfg.AdmitWait, cfg.Node.EntryTime, m),
		auth: auth.Authenticator{
			Node:               cfg.Node,
			TokensRequired:     cfg.TokensRequired,
			OnlyNodesBootstrap: cfg.OnlyNodesBootstrap,
			BindUser:           cfg.BindUser,
			PeerName:           cfg.PeerName,
		},
		knownTenants:     knownTenants{node: cfg.Node},
		peers:            newPeerConns(cfg.PeerTLS),
		statusPeers:      newPeerConns(cfg.PeerTLS),
		waiters:          newTenantLimit(cfg.Waiters),
		queuePolls:       newTenantLimit(roomForQueuePolls(cfg)),
		streams:          streamsPerConnection(cfg.Waiters),
		connectionWaits:  &connectionLimit{of: map[*listener.Peer]*tenantLimit{}},
		openReports:      newTenantLimit(maxReports),
		requestMemory:    newTenantLimit(requestMemory),
		unverifiedMemory: newTenantLimit(unverifiedMemory),
		responseMemory:   newTenantLimit(responseMemory),
		waitMemory:       newTenantLimit(waitMemory),
		stalls:           stalls{calls: map[*stall]struct{}{}},
		unaryCalls:       sync.Pool{New: newUnaryCall},
		queueWatch:       newQueueWatch(cfg.Node),
		streamedRenewals: semaphore.NewWeighted(maxStreamedRenewals),
		pipelineTimes:    defaultPipelineTimes,
		messageTimeout:   gateway.BodyTimeout,
		changes:          &changes.Recorder{Node: cfg.Node, Logger: cfg.Logger},
		signer:           proof.NewSigner(),
		stopping:         make(chan struct{}),
	}
	s.SetTrustedKeys(cfg.TrustedKeys)
	s.SetClientSettings(cfg.Clients)
	s.reports = reports.New(cfg.Node)
	management := s.newManagement()
	s.reports.AwaitPrices = management.AwaitPrices
	// gRPC calls run on reusable worker goroutines, whose stacks have already grown to the size that a call needs. A
	// new goroutine for each call would have to grow its stack twice before it reaches the state machine. When all
	// workers are busy, gRPC starts a new goroutine for the call.
	s.grpc = s.newGRPC(grpc.NumStreamWorkers(streamWorkers))
	s.grpcOverHTTP = s.newGRPC() // a separate server, because GracefulStop does not support calls from ServeHTTP
	s.operator = newOperatorService(s)
	pb.RegisterOperatorServer(s.grpc, s.operator) // not on the JSON gateway, which has no streams
	pb.RegisterOperatorServer(s.grpcOverHTTP, s.operator)
	s.diagnosis = s.newDiagnosis()
	if book := cfg.Diagnosis.Log; book != nil {
		for _, c := range book.Metrics() {
			if err := cfg.Registerer.Register(c); err != nil {
				return nil, err
			}
		}
	}
	local := gateway.NewInProcess(s.intercept)
	signIn := signin.New(cfg.SignIn, cfg.Node, auth.CallerOf, cfg.Logger)
	for _, r := range []grpc.ServiceRegistrar{claimingServer{s.grpc, s}, claimingServer{s.grpcOverHTTP, s}, local} {
		pb.RegisterSeatsServer(r, &seatsService{s: s})
		pb.RegisterSignInServer(r, signIn)
		pb.RegisterBorrowingServer(r, &borrowingService{s: s})
		pb.RegisterHistoryServer(r, s.reports)
		pb.RegisterQueueServer(r, &queueService{s: s})
		pb.RegisterDiagnosisServer(r, s.diagnosis)
		management.Register(r)
	}
	handler, err := s.newHandler(local)
	if err != nil {
		return nil, err
	}
	s.http = &http.Server{
		Handler:           s.routeByContentType(handler),
		ReadHeaderTimeout: headerTimeout,
		ConnState:         closeWhenIdle(idleTimeout),
		MaxHeaderBytes:    MaxHeader,
		ConnContext:       listener.WithPeer,
		ErrorLog:          log.New(httpLog{cfg.Logger}, "", 0),
		HTTP2: &http.HTTP2Config{MaxConcurrentStreams: s.streams, WriteByteTimeout: gateway.WriteTimeout,
			MaxReceiveBufferPerStream: streamWindow},
		Protocols: new(http.Protocols),
	}
	s.http.Protocols.SetHTTP1(true)
	s.http.Protocols.SetUnencryptedHTTP2(true) // the listener has already terminated TLS
	return s, nil
}

func (s *Server) newManagement() *manage.Services {
	return manage.New(manage.Config{
		Node:           s.cfg.Node,
		Version:        s.cfg.Version,
		PeerName:       s.cfg.PeerName,
		TokensRequired: s.cfg.TokensRequired,
		AdmitWait:      s.cfg.AdmitWait,
		ConfirmReset:   s.cfg.ConfirmReset,
		Enrollment:     s.cfg.Enrollment,
		Logger:         s.cfg.Logger,
		Replicate:      s.replicate,
		ReplicateAs:    s.replicateAs,
		Record:         s.changes.Note,
		Read:           s.read,
		CallLeader:     s.forwardOnce,
		StatusOfPeers:  s.statusOfPeers,
		Alarms:         alarmSource(s.cfg),
		TrustedKeys:    func() []string { return *s.trustedKeys.Load() },
		Settings:       s.auth.ClientSettings,
		Certificates:   s.cfg.Diagnosis.Certificates,
		Admission:      s.admission,
		Reports:        s.reports,
	})
}

func (s *Server) newDiagnosis() *diagnosis.Service {
	node, _ := s.cfg.Node.(diagnosis.Node) // only test doubles lack this interface
	return diagnosis.New(node, s.cfg.Diagnosis, diagnosis.API{
		Version: s.cfg.Version, Connections: s.cfg.Connections, TLS: s.cfg.TLS != nil, TokensRequired: s.cfg.TokensRequired,
		TrustedKeys: func() []string { return *s.trustedKeys.Load() }, Gatherer: s.cfg.Gatherer, Alarms: alarmSource(s.cfg),
		Dial: s.peers.dial, Peer: s.peers.to, Within: s.operator.within, Recheck: s.auth.Recheck, Status: s.errorStatus, Stopping: s.stopping,
	})
}

// httpLog receives the error log of net/http. It logs panics as errors, and complaints about bad clients only at debug
// level.
type httpLog struct{ logger hclog.Logger }

func (l httpLog) Write(line []byte) (int, error) {
	if bytes.HasPrefix(line, []byte("http: panic")) {
		l.logger.Error("panic while serving a request", "error", string(line))
	} else {
		l.logger.Debug("http", "error", string(bytes.TrimSpace(line)))
	}
	return len(line), nil
}

// SetTrustedKeys replaces Config.TrustedKeys. The new keys apply to licenses that are installed from now on.
func (s *Server) SetTrustedKeys(keys []string) { s.trustedKeys.Store(&keys) }

// SetClientSettings replaces Config.Clients for future requests.
func (s *Server) SetClientSettings(settings auth.ClientSettings) { s.auth.SetClientSettings(settings) }

// SetLimits replaces Config.Limits for future requests. If the limits are invalid, it returns an error and changes
// nothing.
func (s *Server) SetLimits(l admission.Limits) error {
	if err := l.Validate(); err != nil {
		return err
	}
	s.admission.SetLimits(l)
	return nil
}

func (s *Server) newGRPC(options ...grpc.ServerOption) *grpc.Server {
	g := grpc.NewServer(append(options,
		grpc.ForceServerCodecV2(watchingCodec{requestCodec}),
		grpc.UnaryInterceptor(s.intercept),
		grpc.StreamInterceptor(s.interceptStream),
		grpc.UnknownServiceHandler(s.unknownMethod),
		grpc.MaxHeaderListSize(MaxHeader),
		grpc.HeaderTableSize(0), // each call has a different grpc-timeout, so a connection's table would grow with its age
		grpc.MaxConcurrentStreams(uint32(s.streams)),
		grpc.ConnectionTimeout(listener.HandshakeTimeout),
		grpc.ReadBufferSize(s.readBuffer()),
		// The flow-control windows are fixed. With dynamic windows, gRPC would send a ping for each request on a mostly
		// idle connection, and each reply would cost an extra wake-up.
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		// The server does not ping between heartbeats. TCP detects half-open connections; see listener.Listen.
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: idleTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{
			MinTime: grpcMinPing, PermitWithoutStream: true}),
	)...)
	healthpb.RegisterHealthServer(claimingServer{g, s}, &healthService{s: s})
	reflection.Register(g)
	return g
}

// readBuffer returns the size of a gRPC connection's read buffer. The buffer is small, because a node may have
// thousands of idle connections. TLS connections need no read buffer, because TLS already buffers its input.
func (s *Server) readBuffer() int {
	if s.cfg.TLS != nil {
		return 0
	}
	return 4 << 10
}

// Serve accepts connections until Shutdown is called, and then returns nil. Serve takes ownership of the listener and
// may be called only once.
func (s *Server) Serve(l net.Listener) error {
	capped := listener.New(l, listener.Config{Connections: s.cfg.Connections, TLS: s.cfg.TLS, PeerName: s.cfg.PeerName,
		TrustedProxies: func() listener.Proxies { return s.auth.ClientSettings().Proxies }, Metrics: s.metrics,
		Overstayed: func(p *listener.Peer) { s.reportStalled(p.IP, p.Token.Load(), "it kept one of the last connections") }})
	s.mu.Lock()
	if s.listener != nil {
		s.mu.Unlock()
		return errors.New("rpc: Serve was called twice")
	}
	s.listener = capped
	s.mu.Unlock()
	select {
	case <-s.stopping:
		_ = capped.Close() // Shutdown may have closed it already
		return nil
	default:
	}

	go s.watchLeader(capped)
	if s.cfg.TLS != nil {
		s.tlsTickets.start(capped.SetTicketKeys)
		go s.shareTicketKeys()
		go s.watchCAs(capped)
	}
	err := capped.Serve(s.cfg.Logger, s.grpc.Serve, s.http.Serve)
	select {
	case <-s.stopping:
		return nil
	default:
		return err
	}
}

// Shutdown stops accepting connections. Requests that are waiting for seats fail with a "not applied" error. Other
// requests may finish until ctx is done, and then Shutdown closes the remaining connections. If requests were cut off,
// it returns ctx's error.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stopOnce.Do(func() { close(s.stopping) })
	s.mu.Lock()
	l := s.listener
	s.mu.Unlock()
	if l != nil {
		_ = l.Close()
	}
	drained := make(chan struct{})
	go func() {
		s.grpc.GracefulStop()
		close(drained)
	}()
	err := s.http.Shutdown(ctx)
	select {
	case <-drained:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if l != nil {
		l.CloseAll() // includes connections that have not yet sent their first bytes
	}
	s.grpc.Stop()
	s.grpcOverHTTP.Stop()
	_ = s.http.Close()
	s.peers.close()
	s.statusPeers.close()
	if errors.Is(err, net.ErrClosed) || errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}
