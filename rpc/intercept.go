package rpc

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// ownServices is the prefix of the services that are admitted and authenticated;
// health and reflection stand outside.
const ownServices = "/seatkeeper.v1."

// operatorCalls is the prefix of those that authenticate themselves.
const operatorCalls = "/seatkeeper.v1.Operator/"

// intercept is what every unary call passes, whichever door it came through.
func (s *Server) intercept(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (resp any, err error) {
	start := time.Now()
	s.metrics.InFlight.Inc()
	defer s.metrics.InFlight.Dec()
	if s.tracing(info.FullMethod) {
		var span trace.Span
		ctx, span = s.beginSpan(ctx, info.FullMethod)
		defer func() { endSpan(span, status.Convert(err)) }()
	}
	defer func() {
		// A bug in answering one request must not cost all others their leader. What is
		// replicated is judged elsewhere, and a panic there does end the process.
		if bug := recover(); bug != nil {
			resp, err = nil, s.reportPanic(info.FullMethod, bug, debug.Stack())
		}
	}()
	serve := s.serve
	if !strings.HasPrefix(info.FullMethod, ownServices) {
		serve = func(ctx context.Context, req any, _ string, next grpc.UnaryHandler) (any, error) {
			return next(ctx, req)
		}
	}
	s.nameCluster(ctx)
	resp, err = serve(ctx, req, info.FullMethod, next)
	if err == nil {
		compress(ctx, info.FullMethod, resp)
		s.metrics.Answered(info.FullMethod, nil, time.Since(start))
		return resp, nil
	}
	st := s.errorStatus(err)
	s.metrics.Answered(info.FullMethod, st, time.Since(start))
	return nil, st.Err()
}

// compressFrom is the size from which on an answer is compressed: a tenth of a second over a slow line.
const compressFrom = 256 << 10

// compress has a large answer sent compressed, which takes nine tenths off a list: a program gives a node a few
// seconds, and a slow line is passed twice where another node forwards. Who cannot read that gets it as it is.
func compress(ctx context.Context, method string, answer any) {
	if admission.MethodClasses[method] != admission.Reading && method != pb.Cluster_Status_FullMethodName || grpc.ServerTransportStreamFromContext(ctx) == nil {
		return
	}
	if m, ok := answer.(proto.Message); ok && wire.Size(m) >= compressFrom {
		_ = grpc.SetSendCompressor(ctx, gzip.Name)
	}
}

// reportPanic notes a panic and returns the answer of the request that met it.
func (s *Server) reportPanic(method string, bug any, stack []byte) error {
	s.metrics.Bugs.Inc()
	s.cfg.Logger.Error("a request met a bug", "method", method, "error", bug, "stack", string(stack))
	return apierror.Refused(&lease.Refusal{Reason: apierror.UnknownOutcome, Message: "the node met a bug in this request; its log has the details"}).Err()
}

// interceptStream is what every stream passes. The operator's authenticate and count
// themselves, because JSON callers reach them by another way.
func (s *Server) interceptStream(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) (err error) {
	defer func() {
		if bug := recover(); bug != nil {
			err = s.reportPanic(info.FullMethod, bug, debug.Stack())
		}
	}()
	if !strings.HasPrefix(info.FullMethod, ownServices) {
		return next(service, stream)
	}
	method, judged := info.FullMethod, info.FullMethod
	if _, known := auth.Rules[method]; !known {
		method, judged = unknownMethods, pb.Access_WhoAmI_FullMethodName // whoever has a token may hear that
	} else if strings.HasPrefix(method, operatorCalls) {
		return next(service, stream)
	}
	if _, err = s.auth.Authenticate(stream.Context(), judged, nil); err == nil {
		err = next(service, stream)
	}
	var st *status.Status
	if err != nil {
		st = s.errorStatus(err)
		err = st.Err()
	}
	s.metrics.Ended(method, st) // its time is not that of a request: it lasts for days
	return err
}

// unknownMethods stands for all methods that this build does not serve, in metrics: their
// names are the callers'.
const unknownMethods = "unknown"

// unknownMethod answers calls that this build does not know, most likely those of a newer
// program: it says which version it is and what to do, where grpc would only say "unknown".
func (s *Server) unknownMethod(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	name, ours := strings.CutPrefix(method, ownServices)
	if !ours {
		return status.Errorf(codes.Unimplemented, "no such method: %.200s", method)
	}
	message := fmt.Sprintf("%s runs version %s, which does not know %.100s: upgrade it, or use a program of its version", s.cfg.Node.ID(), s.cfg.Version, name)
	st, err := status.New(codes.Unimplemented, message).WithDetails(&pb.Problem{Reason: string(apierror.NotUpgraded), Final: true, Message: message})
	if err != nil {
		return err // cannot happen: the detail is a plain message
	}
	return st.Err()
}

// serve authenticates, admits, bounds and, where asked to, forwards one call.
func (s *Server) serve(ctx context.Context, req any, method string, next grpc.UnaryHandler) (any, error) {
	who, err := s.auth.Authenticate(ctx, method, req)
	var notLeader *cluster.NotLeaderError
	if errors.As(err, &notLeader) && auth.AsksForward(ctx) {
		return s.forwardUnknown(ctx, method, req, who)
	}
	if err != nil {
		return nil, err
	}
	tenant, err := decode.Tenant(req)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RequestTimeout+waitOf(req))
	defer cancel()
	a := &admittedCall{Context: ctx, caller: who}
	a.ticket = s.admission.NewTicket(s.roomFor(tenant, who), admission.MethodClasses[method], admission.ClientOf(req, who.IP))
	t := &a.ticket
	if conn := listener.PeerOf(ctx); conn != nil {
		defer conn.InFlight.Add(-1)
		if err := t.CheckConnection(conn.InFlight.Add(1)); err != nil {
			return nil, err
		}
	}
	if err := s.admit(ctx, t); err != nil {
		return nil, err
	}
	defer t.Leave()
	if err := s.auth.CheckSessions(who, req); err != nil {
		return nil, err
	}
	resp, err := next(a, req)
	if errors.As(err, &notLeader) && auth.AsksForward(ctx) {
		t.Leave() // the leader has its own door
		return s.forward(ctx, method, req)
	}
	return resp, err
}

// admittedCall is the context of a call that was let in: who calls, and the ticket.
type admittedCall struct {
	context.Context
	caller auth.Caller
	ticket admission.Ticket
}

type (
	admittedCallKey struct{}
	callerKey       struct{}
)

// Value finds the asker itself and leaves the rest to the context around.
func (a *admittedCall) Value(key any) any {
	switch key.(type) {
	case admittedCallKey:
		return a
	case callerKey:
		return a.caller
	}
	return a.Context.Value(key)
}

func ticketOf(ctx context.Context) *admission.Ticket {
	if a, ok := ctx.Value(admittedCallKey{}).(*admittedCall); ok {
		return &a.ticket
	}
	return nil
}

func callerOf(ctx context.Context) auth.Caller {
	c, _ := ctx.Value(callerKey{}).(auth.Caller)
	return c
}

// waitOf is how long the request may wait for seats on top of its own work.
func waitOf(req any) time.Duration {
	switch r := req.(type) {
	case *pb.CheckoutRequest:
		return min(time.Duration(r.GetWaitMs())*time.Millisecond, MaxWait)
	case *pb.BookingHoldRequest:
		return min(time.Duration(r.GetWaitMs())*time.Millisecond, maxBookingPoll)
	}
	return 0
}

// errorStatus is the error of a handler as it leaves this node.
func (s *Server) errorStatus(err error) *status.Status {
	return apierror.StatusOf(err, s.cfg.Node.ID(), s.cfg.Node.Leader)
}

// clusterKey in a request asks for the cluster's id, under the same key in the header of the
// answer. A client with the addresses of several clusters needs it also of a refusal, so it is
// given without a token, as in /health.
const clusterKey = "x-seatkeeper-cluster"

// clusterIDAge is how old the copy of the id may be: it changes by a restore only, and requests
// that are not admitted yet must not queue for the ledger's lock.
const clusterIDAge = time.Second

type clusterIDCopy struct {
	id   string
	read time.Time
}

// clusterIDFor is the cluster's id if the request asks for it and the node has one.
func (s *Server) clusterIDFor(ctx context.Context) string {
	if len(metadata.ValueFromIncomingContext(ctx, clusterKey)) == 0 {
		return ""
	}
	last := s.clusterID.Load()
	if last != nil && last.id != "" &&
		(time.Since(last.read) < clusterIDAge || !s.clusterID.CompareAndSwap(last, &clusterIDCopy{last.id, time.Now()})) {
		return last.id
	}
	id := s.cfg.Node.ReadStale(func(*lease.Book) {}).ClusterID
	s.clusterID.Store(&clusterIDCopy{id, time.Now()})
	return id
}

// nameCluster puts that id into the header of the answer, and returns it.
func (s *Server) nameCluster(ctx context.Context) string {
	id := s.clusterIDFor(ctx)
	if id != "" {
		_ = grpc.SetHeader(ctx, metadata.Pairs(clusterKey, id)) // fails over JSON, which has no use for it
	}
	return id
}
