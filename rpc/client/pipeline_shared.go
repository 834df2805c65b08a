package client

import (
	"context"
	"errors"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// If two calls on a connection are less than pipelineAfter apart, the client switches to a shared stream. A process
	// that only sends the heartbeats of one session therefore never opens a stream.
	pipelineAfter = time.Second
	// unaryAfterNone is how long the client uses unary calls after a node reported that it does not support streams.
	// unaryAfterFull is how long the client uses unary calls after a node refused a stream for another reason.
	unaryAfterNone = 5 * time.Minute
	unaryAfterFull = 30 * time.Second
)

// seatsOver returns the gRPC client that sessions use on a connection. The returned client uses the connection's shared
// stream when possible, and unary calls otherwise.
func (c *Client) seatsOver(cc grpc.ClientConnInterface) seatsCalls {
	one, ok := cc.(*oneTry)
	if !ok || one.forward { // followers cannot forward streams to the leader
		return pb.NewSeatsClient(cc)
	}
	return &sharedSeats{c: c, one: one}
}

// seatsCalls lists the session calls that can be sent over a stream.
type seatsCalls interface {
	Checkout(ctx context.Context, r *pb.CheckoutRequest, opts ...grpc.CallOption) (*pb.CheckoutResponse, error)
	Checkin(ctx context.Context, r *pb.CheckinRequest, opts ...grpc.CallOption) (*pb.CheckinResponse, error)
	Renew(ctx context.Context, r *pb.RenewRequest, opts ...grpc.CallOption) (*pb.RenewResponse, error)
}

type sharedSeats struct {
	c   *Client
	one *oneTry
}

func (s *sharedSeats) Checkout(ctx context.Context, r *pb.CheckoutRequest, opts ...grpc.CallOption) (*pb.CheckoutResponse, error) {
	if r.WaitMs == 0 && r.QueueMs == 0 {
		if a, err, streamed := s.do(ctx, &pb.PipelineCall{Of: &pb.PipelineCall_Checkout{Checkout: r}}, opts); streamed {
			return a.GetCheckout(), err
		}
	}
	return pb.NewSeatsClient(s.one).Checkout(ctx, r, opts...)
}

func (s *sharedSeats) Checkin(ctx context.Context, r *pb.CheckinRequest, opts ...grpc.CallOption) (*pb.CheckinResponse, error) {
	if a, err, streamed := s.do(ctx, &pb.PipelineCall{Of: &pb.PipelineCall_Checkin{Checkin: r}}, opts); streamed {
		return a.GetCheckin(), err
	}
	return pb.NewSeatsClient(s.one).Checkin(ctx, r, opts...)
}

func (s *sharedSeats) Renew(ctx context.Context, r *pb.RenewRequest, opts ...grpc.CallOption) (*pb.RenewResponse, error) {
	if a, err, streamed := s.do(ctx, &pb.PipelineCall{Of: &pb.PipelineCall_Renew{Renew: r}}, opts); streamed {
		return a.GetRenewed(), err
	}
	return pb.NewSeatsClient(s.one).Renew(ctx, r, opts...)
}

// do sends a call over the shared stream. If the boolean result is false, nothing was sent, and the caller must make a
// unary call instead.
func (s *sharedSeats) do(ctx context.Context, call *pb.PipelineCall, opts []grpc.CallOption) (a *pb.PipelineAnswer, err error, streamed bool) {
	if t := s.c.cfg.Tracer; t != nil && t.Recording(ctx) {
		return nil, nil, false
	}
	// Opening a stream takes a round trip, which would only delay a program that exits.
	mayOpen := !call.GetCheckin().GetClose() || s.c.hasSeveralSessions()
	p := s.c.links.pipeline(s.one.link, s.c, mayOpen)
	if p == nil {
		return nil, nil, false
	}
	a, sent, err := p.do(ctx, call, s.one)
	if a != nil {
		s.one.cluster = p.cluster
	}
	if sent {
		for _, o := range opts {
			if to, ok := o.(grpc.PeerCallOption); ok {
				to.PeerAddr.Addr = overPipeline{}
			}
		}
		return a, err, true
	}
	// A node does not report its cluster ID when it rejects a stream. If the ID is needed, fall back to a
	// unary call.
	unnamed := s.one.identify && len(status.Convert(err).Details()) > 0
	if ctx.Err() == nil && (s.c.links.mayBeUnary(s.one.link, err, s.c.now()) || unnamed) {
		return nil, nil, false
	}
	return nil, err, true
}

// await waits for a call on a stream, without a limit if t is nil. It sets up untilReplaced only once the call is late,
// because that would add a tenth to the CPU time of every call.
func (t *oneTry) await(ctx context.Context, x *pipelined) error {
	switch {
	case t == nil:
		return x.await(ctx, 0)
	case !t.awaited || t.limit <= suspectAfter:
		return x.await(ctx, t.limit)
	}
	if err := x.await(ctx, suspectAfter); err == nil || ctx.Err() != nil {
		return err
	}
	ctx, stop := t.untilReplaced(ctx, 0)
	defer stop()
	return x.await(ctx, t.limit-suspectAfter)
}

func (c *Client) hasSeveralSessions() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.sessions) > 1
}

// overPipeline is a placeholder peer address that tells Client.attempt that the request was sent.
type overPipeline struct{}

var _ net.Addr = overPipeline{}

func (overPipeline) Network() string { return "pipeline" }
func (overPipeline) String() string  { return "pipeline" }

// pipeline returns the connection's shared stream, or nil if the call should be unary. It opens a stream when
// calls arrive in quick succession.
func (l *links) pipeline(k *link, c *Client, mayOpen bool) *Pipeline {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := c.now()
	last := k.called
	k.called = now
	k.calls++
	if k.pipeline != nil && k.pipeline.Err() == nil {
		return k.pipeline
	}
	k.pipeline = nil
	if !mayOpen || l.closed || k.calls == 1 || now.Sub(last) > pipelineAfter || now < k.unaryUntil {
		return nil
	}
	ctx := c.ctx
	if k.access.token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+k.access.token)
	}
	if c.needsClusterID() {
		ctx = askForCluster(ctx)
	}
	k.pipeline = OpenPipeline(ctx, k.cc)
	return k.pipeline
}

// mayBeUnary reports whether a request can be sent as a unary call after its stream has ended. The fallback is allowed
// if the stream was closed normally, or if the node does not support streams or has too many. It is also allowed if the
// node refuses the access token, because a check-in needs none.
func (l *links) mayBeUnary(k *link, err error, now Instant) bool {
	if errors.Is(err, errPipelineOver) {
		return true
	}
	after := time.Duration(0)
	switch status.Code(err) {
	case codes.Unimplemented:
		after = unaryAfterNone
	case codes.ResourceExhausted, codes.Unauthenticated:
		after = unaryAfterFull
	default:
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	k.unaryUntil = max(k.unaryUntil, now.Add(after))
	return true
}
