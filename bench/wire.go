package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/bench/load"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

const (
	// findLeader is the timeout for finding a leader. The timeout is long enough for many elections.
	findLeader = 30 * time.Second
	// askLeader is the delay before asking all nodes again who the leader is. askOne is the timeout for asking one
	// node.
	askLeader, askOne = 5 * time.Millisecond, 500 * time.Millisecond
	// callBound is the timeout of one gRPC call. A call that times out counts as an error.
	callBound = 10 * time.Second
	// window is the HTTP/2 flow control window, the same size as in the SDK.
	window = 1 << 20
)

// Wire is a set of raw gRPC connections to the leader. A Wire bypasses the SDK and the SDK's retries, so that only the
// server is measured.
type Wire struct {
	target *Target
	conns  int

	mu     sync.Mutex
	byAddr map[string][]*grpc.ClientConn
	pipes  map[*grpc.ClientConn]*client.Pipeline
	leader string
}

// Dial finds the leader and returns a Wire that uses at most the given number of connections to it.
func (t *Target) Dial(ctx context.Context, conns int) (*Wire, error) {
	w := &Wire{target: t, conns: max(conns, 1), byAddr: map[string][]*grpc.ClientConn{}, pipes: map[*grpc.ClientConn]*client.Pipeline{}}
	if _, err := w.Find(ctx); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// connsFor returns the number of connections needed for the given number of clients.
func connsFor(clients int) int { return (clients + clientsPerConn - 1) / clientsPerConn }

// Close closes all connections.
func (w *Wire) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, list := range w.byAddr {
		for _, c := range list {
			if c != nil {
				_ = c.Close()
			}
		}
	}
	w.byAddr = map[string][]*grpc.ClientConn{}
	clear(w.pipes)
}

// to returns one of the connections to a node.
func (w *Wire) to(address string, i int) (*grpc.ClientConn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	list := w.byAddr[address]
	if list == nil {
		list = make([]*grpc.ClientConn, w.conns)
		w.byAddr[address] = list
	}
	i %= w.conns
	if list[i] == nil {
		cc, err := w.target.connect(address)
		if err != nil {
			return nil, err
		}
		list[i] = cc
	}
	return list[i], nil
}

func (t *Target) connect(address string) (*grpc.ClientConn, error) {
	creds := insecure.NewCredentials()
	if t.TLS != nil {
		config, err := t.TLS.Config("h2", address)
		if err != nil {
			return nil, err
		}
		creds = credentials.NewTLS(config)
	}
	opts := []grpc.DialOption{grpc.WithTransportCredentials(creds), grpc.WithUserAgent("seatkeeper-bench"),
		// Use fixed flow control windows, as the SDK does. With dynamic windows, gRPC sends a ping for each response on
		// a mostly idle connection.
		grpc.WithStaticStreamWindowSize(window), grpc.WithStaticConnWindowSize(window),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(wire.NewCodec(nil))), // the same codec as the SDK
		// Reconnect quickly, because a killed node is back within a second or two. Do not give up on a slow handshake,
		// because many connections that keep starting over would overload the node.
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: callBound,
			Backoff: backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.5, Jitter: 0.2, MaxDelay: 200 * time.Millisecond}})}
	return grpc.NewClient("passthrough:///"+address, opts...)
}

// call returns the context for one call, with a timeout and the access token.
func (t *Target) call(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx = t.signed(ctx)
	return context.WithTimeout(ctx, callBound)
}

func (t *Target) signed(ctx context.Context) context.Context {
	if t.Token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+t.Token)
}

// Leader returns the address of the most recently found leader.
func (w *Wire) Leader() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.leader
}

// conn returns one of the connections to the leader.
func (w *Wire) conn(i int) (*grpc.ClientConn, error) { return w.to(w.Leader(), i) }

// pipe returns the gRPC stream on one of the connections to the leader. All clients on that connection share the
// stream.
func (w *Wire) pipe(i int) (*client.Pipeline, error) {
	cc, err := w.conn(i)
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.pipes[cc]
	if p == nil || p.Err() != nil {
		p = client.OpenPipeline(w.target.signed(context.Background()), cc)
		w.pipes[cc] = p
	}
	return p, nil
}

// Find asks the nodes who the leader is, until the node that they name confirms that it is the leader.
func (w *Wire) Find(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(w.target.signed(ctx), findLeader)
	defer cancel()
	var last error
	for {
		for _, a := range w.target.Addresses {
			leader, err := w.ask(ctx, a)
			if err != nil {
				last = err
				continue
			}
			w.mu.Lock()
			w.leader = leader
			w.mu.Unlock()
			return leader, nil
		}
		select {
		case <-ctx.Done():
			return "", fmt.Errorf("no leader found: %w", errors.Join(last, ctx.Err()))
		case <-time.After(askLeader):
		}
	}
}

// ask asks one node who the leader is. The node may name a leader that has just died, so ask confirms the response with
// that leader.
func (w *Wire) ask(ctx context.Context, address string) (string, error) {
	cc, err := w.to(address, 0)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, askOne)
	defer cancel()
	answer, err := pb.NewClusterClient(cc).StatusLeader(ctx, &pb.StatusLeaderRequest{})
	if err != nil {
		return "", err
	}
	if answer.Address == "" {
		return "", errors.New("no leader is known")
	}
	if answer.Address == address {
		return address, nil
	}
	if cc, err = w.to(answer.Address, 0); err != nil {
		return "", err
	}
	named := answer.Address
	answer, err = pb.NewClusterClient(cc).StatusLeader(ctx, &pb.StatusLeaderRequest{})
	if err != nil {
		return "", err
	}
	if answer.Address != named {
		return "", fmt.Errorf("%s does not confirm that it is the leader", named)
	}
	return named, nil
}

// reasoned converts a gRPC error to a load.Reasoned, so that the report can count errors by reason. If the leader has
// changed, reasoned first finds the new leader.
func (w *Wire) reasoned(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	r := reasonOf(err)
	if r.Reason == notLeader && ctx.Err() == nil {
		if _, e := w.Find(ctx); e != nil {
			return load.Fatal(e)
		}
		r.Pause = 0
	}
	return r
}

// transportReason is the prefix of error reasons that are derived from a gRPC status code, because the server sent no
// reason.
const transportReason = "grpc_"

// reasonOf extracts the server's reason from a gRPC error, or derives one from the status code.
func reasonOf(err error) *load.Reasoned {
	st, _ := status.FromError(err)
	for _, d := range st.Details() {
		if p, ok := d.(*pb.Problem); ok {
			return &load.Reasoned{Reason: p.Reason, Pause: time.Duration(p.RetryAfterMs) * time.Millisecond, Err: err}
		}
	}
	if st.Code() == codes.Unavailable {
		return &load.Reasoned{Reason: notLeader, Pause: askLeader, Err: err}
	}
	if st.Code() == codes.Unknown { // a pipeline closed before the response arrived
		return &load.Reasoned{Reason: unknownOutcome, Err: err}
	}
	return &load.Reasoned{Reason: transportReason + st.Code().String(), Err: err}
}
