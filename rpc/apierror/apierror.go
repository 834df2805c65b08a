// Package apierror says how each refusal looks in gRPC and HTTP, and keeps the outcomes
// apart: refused, not applied (safe to send again), and unknown (send again with the same seq).
package apierror

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"net/http"
	"time"

	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Reasons of the API that the rules do not give (yet). Each is returned when the
// words beside it hold.
const (
	NotLeader       lease.Reason = "not_leader"      // not applied here: ask the leader, or again
	UnknownOutcome  lease.Reason = "unknown_outcome" // may have happened: same seq again
	Unauthenticated lease.Reason = "unauthenticated" // no valid token
	NotUpgraded     lease.Reason = "not_upgraded"    // a member must be upgraded first
)

// Form is how a reason looks from outside.
type Form struct {
	HTTP int        // status of the JSON answer (not_leader: 307 while a leader is known)
	Code codes.Code // gRPC code; its name is "code" in the JSON answer
	Text string     // used where the refusal brings no message of its own
}

// Forms is the table from reason to what a caller sees; FlexNet's numbers are those of
// lease.Reason.FlexNetNumber.
var Forms = map[lease.Reason]Form{
	lease.NoSeats:           {409, codes.ResourceExhausted, "no seat is free"},
	lease.NoFeature:         {404, codes.NotFound, "no licence has this feature"},
	lease.BadVersion:        {409, codes.FailedPrecondition, "no licence covers this version"},
	lease.LicenseExpired:    {403, codes.PermissionDenied, "the licence has expired"},
	lease.NotStarted:        {403, codes.PermissionDenied, "the licence is not valid yet"},
	lease.Excluded:          {403, codes.PermissionDenied, "a policy excludes this principal"},
	lease.NotIncluded:       {403, codes.PermissionDenied, "a policy does not include this principal"},
	lease.MaxReached:        {409, codes.ResourceExhausted, "the limit set by a policy is reached"},
	lease.ReservedForOthers: {409, codes.ResourceExhausted, "the free seats are reserved for others"},
	lease.TooManyRequested:  {422, codes.OutOfRange, "more seats requested than the licence counts"},
	lease.InQueue:           {202, codes.ResourceExhausted, "the request is queued"},
	lease.BookingUnknown:    {404, codes.NotFound, "no such booking: it was cancelled, or its time is over"},
	lease.BorrowOff:         {403, codes.PermissionDenied, "the licence does not allow borrowing"},
	lease.BorrowNoneLeft:    {409, codes.ResourceExhausted, "no seat is left to borrow"},
	lease.BorrowTooLong:     {422, codes.OutOfRange, "longer than the licence lets a seat be borrowed"},
	lease.TooSoon:           {409, codes.FailedPrecondition, "the policy does not let a lease be taken back so early"},
	lease.SessionsExceeded:  {409, codes.ResourceExhausted, "too many sessions of this user"},
	lease.Fenced:            {409, codes.Aborted, "another holder or a newer run has taken over"},
	lease.StaleRequest:      {409, codes.Aborted, "a later request of this session was already answered"},
	lease.SessionUnknown:    {404, codes.NotFound, "no such session: check out again"},
	lease.Overloaded:        {429, codes.ResourceExhausted, "too many requests: slow down"},
	NotLeader:               {503, codes.Unavailable, "no leader is known: try again"},
	UnknownOutcome:          {503, codes.Unknown, "the outcome is unknown: send it again with the same seq"},
	NotUpgraded:             {409, codes.FailedPrecondition, "a node of the cluster must be upgraded first"},
	Unauthenticated:         {401, codes.Unauthenticated, "a valid token is needed"},
	lease.Forbidden:         {403, codes.PermissionDenied, "not allowed"},
	lease.Invalid:           {400, codes.InvalidArgument, "the request is not valid"},
}

// retryNoLeader is the hint while no leader is known: an election takes less.
const retryNoLeader = time.Second

// retryOverload returns a hint between half a second and a second and a half, so
// that refused clients do not come back together.
func retryOverload() time.Duration {
	return 500*time.Millisecond + rand.N(time.Second)
}

// Invalid refuses a request that is malformed.
func Invalid(message string) error {
	return &lease.Refusal{Reason: lease.Invalid, Message: message, Final: true}
}

// Overloaded refuses a request for the moment.
func Overloaded(message string) error { return OverloadedFor(message) }

// OverloadedFor is the refusal of Overloaded, with a random time to come back.
func OverloadedFor(message string) *lease.Refusal {
	return &lease.Refusal{Reason: lease.Overloaded, Message: message, RetryAfter: retryOverload()}
}

// notUpgraded is final while somebody is to be upgraded: nothing that a client does helps.
func notUpgraded(e *cluster.VersionError) *lease.Refusal {
	r := &lease.Refusal{Reason: NotUpgraded, Message: e.Error(), Final: len(e.Behind) > 0}
	if !r.Final {
		r.RetryAfter = retryNoLeader
	}
	return r
}

// StatusOf turns any error of a handler into the status that leaves the node.
// Leader is asked for the redirect address, self is this node's id: a node never
// sends a caller to itself.
func StatusOf(err error, self string, leader func() (fsm.Epoch, bool)) *status.Status {
	var refusal *lease.Refusal
	var notLeader *cluster.NotLeaderError
	var queued *QueuedError
	var behind *cluster.VersionError
	var placed *PlacedError
	switch {
	case errors.As(err, &placed):
		return withTicket(StatusOf(placed.Err, self, leader), placed.Ticket)
	case errors.As(err, &queued):
		return refusedAt(queued.Refusal, queued)
	case errors.As(err, &refusal):
		return Refused(refusal)
	case errors.As(err, &notLeader):
		return redirect(self, leader)
	case errors.As(err, &behind):
		return Refused(notUpgraded(behind))
	case errors.Is(err, cluster.ErrNotApplied), errors.Is(err, cluster.ErrStopped):
		return Refused(&lease.Refusal{Reason: NotLeader, Message: err.Error(), RetryAfter: retryNoLeader})
	case errors.Is(err, cluster.ErrOverloaded):
		return Refused(OverloadedFor(err.Error()))
	case errors.Is(err, cluster.ErrTooLarge):
		return Refused(&lease.Refusal{Reason: lease.Invalid, Message: err.Error(), Final: true})
	case errors.Is(err, cluster.ErrUnknown):
		return Refused(&lease.Refusal{Reason: UnknownOutcome, Message: err.Error()})
	case errors.Is(err, context.DeadlineExceeded):
		// Propose never says so; a read that no majority confirmed in time does.
		return Refused(&lease.Refusal{Reason: NotLeader, Message: "no answer from a majority in time: try again",
			RetryAfter: retryNoLeader})
	case errors.Is(err, context.Canceled):
		return status.New(codes.Canceled, "the caller went away")
	}
	if st, ok := status.FromError(err); ok {
		return st // a forwarded answer, or one made by grpc itself
	}
	return Refused(&lease.Refusal{Reason: UnknownOutcome, Message: err.Error()})
}

// ProblemPB is a refusal as its caller reads it, with its gRPC code.
func ProblemPB(r *lease.Refusal) (*pb.Problem, codes.Code) {
	look, ok := Forms[r.Reason]
	if !ok {
		look = Form{HTTP: http.StatusInternalServerError, Code: codes.Unknown}
	}
	message := r.Message
	if message == "" {
		message = look.Text
	}
	return &pb.Problem{
		Reason:       string(r.Reason),
		Final:        r.Final,
		RetryAfterMs: MillisUp(r.RetryAfter),
		Message:      message,
	}, look.Code
}

// Refused is the status of a refusal, with further details.
func Refused(r *lease.Refusal, more ...protoadapt.MessageV1) *status.Status {
	return refusedAt(r, nil, more...)
}

// refusedAt also tells where a request stands in the queue.
func refusedAt(r *lease.Refusal, at *QueuedError, more ...protoadapt.MessageV1) *status.Status {
	problem, code := ProblemPB(r)
	if at != nil {
		problem.Position, problem.Session, problem.Ticket = uint32(at.Place.Position), at.Session, at.Place.Ticket
	}
	st := status.New(code, problem.Message)
	with, err := st.WithDetails(append([]protoadapt.MessageV1{problem}, more...)...)
	if err != nil {
		return st // cannot happen: both details are plain messages
	}
	return with
}

// withTicket adds to a status which place in the queue there is.
func withTicket(st *status.Status, ticket uint64) *status.Status {
	p := st.Proto()
	for i, d := range st.Details() {
		if problem, ok := d.(*pb.Problem); ok {
			problem.Ticket = ticket
			if detail, err := anypb.New(problem); err == nil {
				p.Details[i] = detail
			}
		}
	}
	return status.FromProto(p)
}

func redirect(self string, leader func() (fsm.Epoch, bool)) *status.Status {
	epoch, ok := leader()
	if !ok || epoch.APIAddress == "" || epoch.Node == self {
		return Refused(&lease.Refusal{Reason: NotLeader, RetryAfter: retryNoLeader},
			&pb.NotLeader{Epoch: epoch.Index})
	}
	return Refused(&lease.Refusal{Reason: NotLeader, Message: "not the leader: ask " + epoch.Node + " at " + epoch.APIAddress},
		&pb.NotLeader{LeaderAddress: epoch.APIAddress, Epoch: epoch.Index, Leader: epoch.Node})
}

// Details finds the typed details of a status; either may be nil.
func Details(st *status.Status) (problem *pb.Problem, notLeader *pb.NotLeader) {
	for _, d := range st.Details() {
		switch d := d.(type) {
		case *pb.Problem:
			problem = d
		case *pb.NotLeader:
			notLeader = d
		}
	}
	return problem, notLeader
}

// ProblemOf gives the problem of a status, also of one that grpc or the JSON
// decoder made and that has no details.
func ProblemOf(st *status.Status) *pb.Problem {
	if p, _ := Details(st); p != nil {
		return p
	}
	p := &pb.Problem{Message: st.Message()}
	switch st.Code() {
	case codes.InvalidArgument, codes.NotFound, codes.Unimplemented, codes.OutOfRange:
		p.Reason, p.Final = string(lease.Invalid), true
	case codes.ResourceExhausted:
		p.Reason, p.RetryAfterMs = string(lease.Overloaded), MillisUp(retryOverload())
	case codes.PermissionDenied:
		p.Reason, p.Final = string(lease.Forbidden), true
	case codes.Unauthenticated:
		p.Reason, p.Final = string(Unauthenticated), true
	case codes.Unavailable:
		p.Reason, p.RetryAfterMs = string(NotLeader), MillisUp(retryNoLeader)
	default:
		p.Reason = string(UnknownOutcome)
	}
	return p
}

// Face gives the HTTP status of a reason and the name of its gRPC code, as the JSON API
// shows them; 500 and UNKNOWN for a reason that it does not know.
func Face(r lease.Reason) (status int, code string) {
	look, ok := Forms[r]
	if !ok {
		look = Form{HTTP: http.StatusInternalServerError, Code: codes.Unknown}
	}
	return look.HTTP, CodeName(look.Code)
}

// BadToken refuses a caller without a valid token.
func BadToken(message string) error {
	return &lease.Refusal{Reason: Unauthenticated, Message: message, Final: true}
}

// Forbidden refuses a caller whose token does not allow the call.
func Forbidden(message string) error {
	return &lease.Refusal{Reason: lease.Forbidden, Message: message, Final: true}
}

// PlacedError is the error of a request that keeps its place in the queue.
type PlacedError struct {
	Err    error
	Ticket uint64
}

func (e *PlacedError) Unwrap() error { return e.Err }
func (e *PlacedError) Error() string { return e.Err.Error() }

// QueuedError is the answer to a request that stands in the queue.
type QueuedError struct {
	*lease.Refusal
	Place   *lease.Place
	Session *pb.Session
}

func (e *QueuedError) Unwrap() error { return e.Refusal }

// MillisUp rounds up, for hints not to come too early.
func MillisUp(d time.Duration) uint32 {
	return uint32(min(max((d+time.Millisecond-1).Milliseconds(), 0), math.MaxUint32))
}

// InvalidProblem is Invalid as a message of the API.
func InvalidProblem(message string) *pb.Problem {
	return &pb.Problem{Reason: string(lease.Invalid), Final: true, Message: message}
}

// CodeName is the gRPC code in the spelling of its specification.
func CodeName(c codes.Code) string { return code.Code(c).String() }
