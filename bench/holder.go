package bench

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/bench/load"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A request may be retried if it fails with the reason overloaded, not_leader or unknown_outcome.
const (
	overloaded     = "overloaded" // rejected before it reached the replicated state
	notLeader      = "not_leader"
	unknownOutcome = "unknown_outcome"
)

// The reasons session_unknown and stale_request mean that the session can no longer be used.
const (
	sessionUnknown = "session_unknown"
	staleRequest   = "stale_request"
)

// holder is one session that calls the generated gRPC client directly, without the SDK. A holder is not safe for
// concurrent use.
type holder struct {
	w           *Wire
	i           int
	tenant      string
	id, secret  string
	seq         uint64
	held        []*pb.LeaseRef
	refs        []*pb.LeaseRef // reused between cycles to avoid allocations
	opened      bool
	items       []*pb.Item
	user        string
	incarnation uint64
	streamed    bool // send requests on the connection's shared stream
}

// seatsClient sends checkouts and check-ins, either as unary calls or on a stream.
type seatsClient interface {
	Checkout(ctx context.Context, r *pb.CheckoutRequest, opts ...grpc.CallOption) (*pb.CheckoutResponse, error)
	Checkin(ctx context.Context, r *pb.CheckinRequest, opts ...grpc.CallOption) (*pb.CheckinResponse, error)
}

func (h *holder) seats() (seatsClient, error) {
	if h.streamed {
		return h.w.pipe(h.i)
	}
	cc, err := h.w.conn(h.i)
	if err != nil {
		return nil, err
	}
	return pb.NewSeatsClient(cc), nil
}

// newHolder prepares a session. The server opens the session at the first checkout.
func (w *Wire) newHolder(i, clients int, features ...string) *holder {
	h := &holder{w: w, i: i, tenant: w.target.tenant(i, clients), user: fmt.Sprintf("user-%d", i), incarnation: 1}
	for _, f := range features {
		h.items = append(h.items, &pb.Item{Feature: f})
	}
	h.newSession()
	return h
}

func (h *holder) newSession() {
	var id, secret [16]byte
	rand.Read(id[:])
	rand.Read(secret[:])
	h.id, h.secret = hex.EncodeToString(id[:]), hex.EncodeToString(secret[:])
	h.seq = 0
	h.opened = false
	h.held = nil
}

// checkout checks out all features that the session is configured to request.
func (h *holder) checkout(ctx context.Context) error {
	seats, err := h.seats()
	if err != nil {
		return load.Fatal(err)
	}
	call, cancel := h.w.target.call(ctx)
	defer cancel()
	h.seq++
	answer, err := seats.Checkout(call, &pb.CheckoutRequest{Items: h.items, User: h.user, Host: "bench",
		SessionId: h.id, SessionSecret: h.secret, Incarnation: h.incarnation, Seq: h.seq, Tenant: h.tenant})
	if err != nil {
		return h.failed(ctx, err)
	}
	h.opened, h.held = true, h.refs[:0]
	for _, l := range answer.Leases {
		h.held = append(h.held, &pb.LeaseRef{Id: l.Id, FencingToken: l.FencingToken})
	}
	h.refs = h.held
	return nil
}

// checkin releases all of the holder's leases, and optionally closes the session.
func (h *holder) checkin(ctx context.Context, end bool) error {
	seats, err := h.seats()
	if err != nil {
		return load.Fatal(err)
	}
	call, cancel := h.w.target.call(ctx)
	defer cancel()
	h.seq++
	_, err = seats.Checkin(call, &pb.CheckinRequest{SessionId: h.id, SessionSecret: h.secret,
		Incarnation: h.incarnation, Seq: h.seq, Refs: h.held, Close: end, Tenant: h.tenant})
	if err != nil {
		return h.failed(ctx, err)
	}
	h.held = nil
	if end {
		h.newSession()
	}
	return nil
}

func (h *holder) heartbeat(ctx context.Context) error {
	cc, err := h.w.conn(h.i)
	if err != nil {
		return load.Fatal(err)
	}
	call, cancel := h.w.target.call(ctx)
	defer cancel()
	_, err = pb.NewSeatsClient(cc).Renew(call, &pb.RenewRequest{SessionId: h.id, SessionSecret: h.secret,
		Incarnation: h.incarnation, Tenant: h.tenant})
	return h.w.reasoned(ctx, err)
}

// failed converts a call's error to a load.Reasoned, so that the report can count errors by reason. Unless the server
// rejected the call as overloaded, the call's outcome is treated as unknown. After an unknown outcome, the client
// switches to a new session and lets the old session's leases expire.
func (h *holder) failed(ctx context.Context, err error) error {
	reasoned := h.w.reasoned(ctx, err)
	if r, ok := reasoned.(*load.Reasoned); ok && r.Reason == overloaded {
		h.seq--
		return reasoned
	}
	h.newSession()
	return reasoned
}

// leave releases the holder's leases and closes its session.
func (h *holder) leave(ctx context.Context) {
	if h.opened {
		_ = h.checkin(ctx, true)
	}
}

// sdkHolder is one session of the SDK.
type sdkHolder struct {
	c *client.Client
	s *client.Session
}

// sessionsPerClient is how many sessions share one SDK client. Sessions that share a client also share its connection
// and its tenant.
const sessionsPerClient = sharedInTenant

// sdkClients holds the SDK clients of one measurement. Each client has one connection, which several sessions share as
// they do in an agent.
type sdkClients struct{ list []*client.Client }

func (t *Target) sdkClients(clients, perClient int) (*sdkClients, error) {
	s := &sdkClients{}
	addresses := connection.String{Addresses: t.Addresses}.URLs(false)
	for i := range (clients + perClient - 1) / perClient {
		c, err := client.New(client.Config{Addresses: addresses, Token: t.Token, Tenant: t.tenant(i, clients), CallTimeout: callBound})
		if err != nil {
			return nil, err
		}
		s.list = append(s.list, c)
	}
	return s, nil
}

func (s *sdkClients) session(ctx context.Context, i, perClient int) (*sdkHolder, error) {
	c := s.list[i/perClient]
	var cfg client.SessionConfig
	cfg.Principal.User, cfg.Principal.Host = fmt.Sprintf("user-%d", i), "bench"
	session, err := c.OpenSession(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &sdkHolder{c, session}, nil
}

func (s *sdkClients) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callBound)
	defer cancel()
	for _, c := range s.list {
		_ = c.Close(ctx)
	}
}

// sdkReason converts an SDK error to a load.Reasoned, so that the report can count errors by reason.
func sdkReason(err error) error {
	if err == nil {
		return nil
	}
	reason := string(client.ReasonOf(err))
	if reason == "" {
		reason = "error"
	}
	var pause time.Duration
	if e, ok := err.(*client.Error); ok {
		pause = e.RetryAfter
	}
	return &load.Reasoned{Reason: reason, Pause: pause, Err: err}
}
