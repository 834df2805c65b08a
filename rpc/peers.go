package rpc

import (
	"context"
	"crypto/tls"
	"net"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/internal/dns"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// maxPeerConns limits the cached connections to other nodes. The limit exceeds the size of a typical cluster, because
// the cache also keeps the addresses of nodes that were replaced.
const maxPeerConns = 16

// peerConns caches one connection for each API address of the other nodes.
type peerConns struct {
	tls   func() *tls.Config // nil for plain text
	reach func(ctx context.Context, address string) (net.Conn, error)

	mu     sync.Mutex
	conns  map[string]*grpc.ClientConn
	closed bool
}

func newPeerConns(tls func() *tls.Config) *peerConns {
	tcp := &net.Dialer{Timeout: peerDialBound}
	return &peerConns{tls: tls, conns: make(map[string]*grpc.ClientConn),
		reach: func(ctx context.Context, address string) (net.Conn, error) {
			return dns.Dial(ctx, tcp, address)
		}}
}

// dial connects to another node. It performs the TLS handshake itself, instead of leaving that to gRPC, so that each
// new connection uses the current certificate.
func (p *peerConns) dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := p.reach(ctx, address)
	if err != nil || p.tls == nil {
		return conn, err
	}
	settings := p.tls().Clone()
	settings.NextProtos = []string{"h2"}
	secure := tls.Client(conn, settings)
	if err := secure.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return secure, nil
}

func (p *peerConns) to(address string) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, cluster.ErrStopped
	}
	if c := p.conns[address]; c != nil {
		return c, nil
	}
	if len(p.conns) >= maxPeerConns {
		p.dropAll()
	}
	// Nodes always connect directly, without a proxy. The reconnect backoff and the keepalive interval are much shorter
	// than the defaults. With the defaults, it can take two minutes to reconnect to a restarted node or to notice a
	// broken link.
	c, err := grpc.NewClient("passthrough:///"+address, grpc.WithNoProxy(),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: listener.HandshakeTimeout,
			Backoff: backoff.Config{BaseDelay: peerRetry / 4, Multiplier: 1.6, Jitter: 0.2, MaxDelay: peerRetry}}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: peerPing, Timeout: peerPingTimeout, PermitWithoutStream: true}),
		grpc.WithStaticStreamWindowSize(connWindow), grpc.WithStaticConnWindowSize(connWindow),
		grpc.WithContextDialer(p.dial), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(wire.MaxAnswer), grpc.ForceCodecV2(wire.NewCodec(nil))))
	if err != nil {
		return nil, err
	}
	p.conns[address] = c
	return c, nil
}

// drop closes a connection, so that the next call opens a new one.
func (p *peerConns) drop(address string, c *grpc.ClientConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns[address] == c {
		delete(p.conns, address)
		_ = c.Close()
	}
}

// call sends a request to another node. If an established connection times out, call closes it. Reusing the
// connection after a network partition would be slow, because TCP can delay retransmissions for as long as the
// partition lasted.
func (p *peerConns) call(address string, send func(*grpc.ClientConn) error) error {
	conn, err := p.to(address)
	if err != nil {
		return err
	}
	wasReady := conn.GetState() == connectivity.Ready
	err = send(conn)
	if wasReady && status.Code(err) == codes.DeadlineExceeded {
		p.drop(address, conn)
	}
	return err
}

// status asks another node for its local status.
func (p *peerConns) status(ctx context.Context, address string) (st *pb.StatusResponse, err error) {
	err = p.call(address, func(conn *grpc.ClientConn) error {
		st, err = pb.NewClusterClient(conn).Status(ctx, &pb.StatusRequest{Stale: true})
		return err
	})
	return st, err
}

func (p *peerConns) dropAll() {
	for address, c := range p.conns {
		_ = c.Close()
		delete(p.conns, address)
	}
}

func (p *peerConns) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	p.dropAll()
}

// ready waits until the connection is established. If ready returns false, no request has been sent.
func ready(ctx context.Context, c *grpc.ClientConn) bool {
	if c.GetState() == connectivity.Ready {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, peerDialBound)
	defer cancel()
	for {
		state := c.GetState()
		if state == connectivity.Ready {
			return true
		}
		if state == connectivity.Idle {
			c.Connect()
		}
		if !c.WaitForStateChange(ctx, state) {
			return false
		}
	}
}

// statusOfPeers fetches the status of the other members concurrently, and returns the responses by node ID. The wait is
// limited to StatusWait. It does not wait for a node that refuses connections. When a node comes back up, the
// connection to it is retried within peerRetry.
func (s *Server) statusOfPeers(ctx context.Context, peers []cluster.Peer) map[string]*pb.NodeStatus {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.StatusWait)
	defer cancel()
	ctx = metadata.NewOutgoingContext(ctx, s.auth.OnBehalf(ctx))
	var (
		mu    sync.Mutex
		wg    sync.WaitGroup
		found = make(map[string]*pb.NodeStatus, len(peers))
	)
	for _, p := range peers {
		if p.ID == s.cfg.Node.ID() || p.APIAddress == "" {
			continue
		}
		wg.Go(func() {
			st, err := s.statusPeers.status(ctx, p.APIAddress)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, n := range st.GetNodes() {
				found[n.GetId()] = n
			}
		})
	}
	wg.Wait()
	return found
}
