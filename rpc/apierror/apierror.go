// Package apierror maps errors to gRPC and HTTP responses. The responses distinguish three kinds of failure. A request
// was either refused, or not applied and safe to retry, or its outcome is unknown. After an unknown outcome, the client
// must retry with the same sequence number.
package apierror

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// Refusal reasons that come from the API layer instead of the state machine.
const (
	NotLeader       lease.Reason = "not_leader"      // not applied; retry on the leader, or later
	UnknownOutcome  lease.Reason = "unknown_outcome" // may have been applied; retry with the same seq
	Unauthenticated lease.Reason = "unauthenticated" // no valid access token
	NotUpgraded     lease.Reason = "not_upgraded"    // a member must be upgraded first
)

// Form describes how a refusal reason appears to clients.
type Form struct {
	HTTP int        // HTTP status; not_leader uses 307 instead while a leader is known
	Code codes.Code // gRPC code; the JSON field "code" holds its name
	Text string     // default message, for refusals that have none

	// Meaning and Advice are the last two columns of the table in docs/reference/errors.md.
	Meaning, Advice string
}

// Forms maps each reason to its HTTP status, gRPC code and default message. For FlexNet error numbers, see
// lease.Reason.FlexNetNumber.
var Forms = map[lease.Reason]Form{
	lease.NoSeats: {409, codes.ResourceExhausted, "no seat is free",
		"All seats of the feature are in use, unless `detail` names another cause.",
		"To wait in the queue, set `wait_ms` in the checkout request. `/v1/leases` lists who holds the seats. Callers with the role `client` see other users in that list only if `access.show_holders` is `true`. See docs/administer/queue.md."},
	lease.NotGenuine: {403, codes.PermissionDenied, "no license of this feature has an accepted signature and binding",
		"The program requires a license that is signed with its vendor's key, or one that is bound to this cluster, but no such license is installed for the feature. An SDK also reports this reason if it cannot verify that the seat comes from such a license. See docs/integrate/vendors.md#verification-options.",
		"Install a license from the program's vendor."},
	lease.NoFeature: {404, codes.NotFound, "no license includes this feature",
		"None of the tenant's licenses includes the feature, or none is for the requested vendor and edition. This reason also occurs if the feature costs license tokens, and no pool of tokens is large enough to pay for even one seat.",
		"Check the feature name and the tenant, or install the license."},
	lease.BadVersion: {409, codes.FailedPrecondition, "no license covers this version",
		"The license covers only older versions of the feature.",
		"Request an older version, or upgrade the license."},
	lease.LicenseExpired: {403, codes.PermissionDenied, "the license has expired",
		"The license has expired.",
		"Install a new license."},
	lease.NotStarted: {403, codes.PermissionDenied, "the license is not valid yet",
		"The license's start date is in the future.",
		"Wait until the start date."},
	lease.Excluded: {403, codes.PermissionDenied, "the policy excludes this user or host",
		"The policy excludes this user, host or group.",
		"Change the policy. See docs/administer/policy.md."},
	lease.NotIncluded: {403, codes.PermissionDenied, "the policy does not include this user or host",
		"The policy has an allow list for the feature, and the client is not on it.",
		"Change the policy."},
	lease.MaxReached: {409, codes.ResourceExhausted, "a cap in the policy has been reached",
		"The request would exceed a cap in the policy.",
		"Check in a seat, or raise the cap."},
	lease.ReservedForOthers: {409, codes.ResourceExhausted, "the free seats are reserved for others",
		"The free seats are reserved for other users.",
		"Wait for a seat, or change the policy."},
	lease.TooManyRequested: {422, codes.OutOfRange, "the request is for more seats than the license has",
		"The request is for more seats than the license has.",
		"Request fewer seats."},
	lease.InQueue: {202, codes.ResourceExhausted, "the request is queued",
		"The request is waiting in the queue.",
		"Repeat the same checkout with the returned `session`, at least every `heartbeat_ms` milliseconds. See docs/reference/api.md#wait-for-a-seat."},
	lease.BookingUnknown: {404, codes.NotFound, "no such booking: it was canceled or has expired",
		"The booking was canceled or has expired.",
		"Book the seats again, or omit the `booking` field."},
	lease.BorrowOff: {403, codes.PermissionDenied, "the license does not allow borrowing",
		"The license or the policy does not allow borrowing.",
		"Use an ordinary checkout."},
	lease.BorrowNoneLeft: {409, codes.ResourceExhausted, "the limit on borrowed seats has been reached",
		"The limit on borrowed seats has been reached.",
		"Wait until a borrowed seat is returned."},
	lease.BorrowTooLong: {422, codes.OutOfRange, "the borrow period is longer than the license allows",
		"The borrow period is longer than the license or the policy allows.",
		"Borrow the seat for a shorter time."},
	lease.TooSoon: {409, codes.FailedPrecondition, "the policy does not allow revoking a lease this soon after its checkout",
		"The policy does not allow `kill` to revoke a lease this soon after its checkout.",
		"Wait for the time that the message states."},
	lease.SessionsExceeded: {409, codes.ResourceExhausted, "this user has too many sessions",
		"The user already has as many sessions as the license allows.",
		"Close one of the user's sessions."},
	lease.Fenced: {409, codes.Aborted, "another holder has the seat, or a newer process has taken over the session",
		"The lease is no longer valid, or it belongs to another holder. This reason also occurs if the program was started again and the new process has taken over the session.",
		"Stop using the seat, and check out a new one."},
	lease.StaleRequest: {409, codes.Aborted, "the session has already processed a request with a higher seq",
		"The session has already used this sequence number (`seq`) for a different request, or has used a higher one. A change with `expected_version` fails with this reason if its subject has changed since your preview. So does a request for an access token that exists with other settings, or was revoked.",
		"Use a higher `seq`. If you were changing a setting, preview the change again."},
	lease.SessionUnknown: {404, codes.NotFound, "no such session: check out again",
		"The session has expired, was closed or never existed.",
		"Check out with a new session."},
	lease.Overloaded: {429, codes.ResourceExhausted, "too many requests: slow down",
		"The request would exceed a quota or a capacity limit, unless `detail` names another cause. See docs/reference/limits.md.",
		"Retry after the time in the `Retry-After` header."},
	NotLeader: {503, codes.Unavailable, "no leader is known: try again",
		"The node is not the leader or could not serve a read, and the request had no effect. If the node knows the leader, the HTTP status is 307.",
		"Follow the `Location` header if there is one. Otherwise retry."},
	UnknownOutcome: {503, codes.Unknown, "the outcome of the request is unknown; retry with the same seq",
		"It is unknown whether the request took effect. A read never fails with this reason.",
		"Send the request again with the same `seq`. If the request has no `seq`, first check that it is safe to repeat. See docs/reference/api.md#requests-that-are-not-safe-to-repeat."},
	NotUpgraded: {409, codes.FailedPrecondition, "a node of the cluster must be upgraded first",
		"A node runs a release that is too old for this request.",
		"Finish the upgrade. See docs/operate/upgrades.md."},
	Unauthenticated: {401, codes.Unauthenticated, "a valid access token is required",
		"The access token is missing, unknown, revoked or expired.",
		"Send a valid access token, and check that your client does not drop it on a redirect. See docs/reference/api.md#redirects."},
	lease.Forbidden: {403, codes.PermissionDenied, "not allowed",
		"The access token's role does not permit the request, the token is scoped to another tenant or user, or the request has the wrong secret for its session.",
		"Use another access token or the correct secret."},
	lease.Invalid: {400, codes.InvalidArgument, "the request is not valid",
		"The request is malformed. The HTTP status is 404 for an unknown path, 405 for a wrong method and 413 for an oversized body.",
		"Fix the problem that the message describes."},
}

// retryNoLeader is how long clients are told to wait before they retry while no leader is known. An election normally
// finishes within this time.
const retryNoLeader = time.Second

// retryOverload returns a random retry delay between 0.5 and 1.5 seconds, so that refused clients do not all retry at
// once.
func retryOverload() time.Duration {
	return 500*time.Millisecond + rand.N(time.Second)
}

// Invalid returns the refusal for a malformed request.
func Invalid(message string) error {
	return &lease.Refusal{Reason: lease.Invalid, Message: message, Final: true}
}

// Overloaded returns a temporary refusal with a random retry delay.
func Overloaded(message string) error { return OverloadedFor(message) }

// OverloadedFor is like Overloaded, but returns the concrete type.
func OverloadedFor(message string) *lease.Refusal {
	return &lease.Refusal{Reason: lease.Overloaded, Message: message, RetryAfter: retryOverload()}
}

// NoRoom returns the refusal for an error that matches cluster.ErrOverloaded.
func NoRoom(err error) *lease.Refusal {
	r := OverloadedFor(err.Error())
	if errors.Is(err, cluster.ErrDiskFull) {
		r.Detail = lease.DetailDiskFull
	}
	return r
}

// notUpgraded returns the refusal for a request that the cluster's log version does not support yet. The refusal is
// final if a node needs an upgrade, because retrying cannot help.
func notUpgraded(e *cluster.VersionError) *lease.Refusal {
	r := &lease.Refusal{Reason: NotUpgraded, Message: e.Error(), Final: len(e.Behind) > 0}
	if !r.Final {
		r.RetryAfter = retryNoLeader
	}
	return r
}

// StatusOf converts a handler's error to the status that the client receives. leader supplies the address for
// redirects. self is this node's ID, so that a node never redirects to itself.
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
	case errors.Is(err, cluster.ErrDiskFull), errors.Is(err, cluster.ErrOverloaded):
		return Refused(NoRoom(err))
	case errors.Is(err, cluster.ErrTooLarge):
		return Refused(&lease.Refusal{Reason: lease.Invalid, Message: err.Error(), Final: true})
	case errors.Is(err, cluster.ErrUnknown):
		return Refused(&lease.Refusal{Reason: UnknownOutcome, Message: err.Error()})
	case errors.Is(err, context.DeadlineExceeded):
		// The deadline error comes from a read that a quorum did not confirm in time. Writes never fail with this
		// error.
		return Refused(&lease.Refusal{Reason: NotLeader, Message: "timed out waiting for a quorum; try again",
			RetryAfter: retryNoLeader})
	case errors.Is(err, context.Canceled):
		return status.New(codes.Canceled, "the client canceled the request")
	}
	if st, ok := status.FromError(err); ok {
		return st // forwarded from the leader, or created by gRPC itself
	}
	return Refused(&lease.Refusal{Reason: UnknownOutcome, Message: err.Error()})
}

// ProblemPB converts a refusal to its API message and gRPC code.
func ProblemPB(r *lease.Refusal) (*pb.Problem, codes.Code) {
	form, ok := Forms[r.Reason]
	if !ok {
		form = Form{HTTP: http.StatusInternalServerError, Code: codes.Unknown}
	}
	message := r.Message
	if message == "" {
		message = form.Text
	}
	return &pb.Problem{
		Reason:       string(r.Reason),
		Final:        r.Final,
		RetryAfterMs: MillisUp(r.RetryAfter),
		Message:      message,
		Detail:       DetailOf(r),
		Rule:         RuleOf(r),
	}, form.Code
}

// Refused converts a refusal to a gRPC status and attaches any further details.
func Refused(r *lease.Refusal, more ...protoadapt.MessageV1) *status.Status {
	return refusedAt(r, nil, more...)
}

// refusedAt is like Refused, but can also report the request's position in the wait queue.
func refusedAt(r *lease.Refusal, at *QueuedError, more ...protoadapt.MessageV1) *status.Status {
	problem, code := ProblemPB(r)
	if at != nil {
		problem.Position = uint32(at.Place.Position)
		problem.Session = at.Session
		problem.Ticket = at.Place.Ticket
	}
	st := status.New(code, problem.Message)
	with, err := st.WithDetails(append([]protoadapt.MessageV1{problem}, more...)...)
	if err != nil {
		return st // cannot happen: both details are plain messages
	}
	return with
}

// withTicket adds the number that identifies the request's queue entry to a gRPC status.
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
	return Refused(&lease.Refusal{Reason: NotLeader, Message: "not the leader: send the request to " + epoch.Node + " at " + epoch.APIAddress},
		&pb.NotLeader{LeaderAddress: epoch.APIAddress, Epoch: epoch.Index, Leader: epoch.Node})
}

// LostData is the response of a node that has lost its data. It is not final, because clients must try the other nodes.
func LostData(e *cluster.LostDataError) *status.Status {
	return Refused(&lease.Refusal{Reason: NotLeader, Detail: wire.DetailDataLost, Message: e.Error(), RetryAfter: retryNoLeader},
		&pb.NotLeader{LostAddress: e.APIAddress})
}

// Details extracts the typed details of a status. Either result may be nil.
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

// ProblemOf returns the Problem detail of a status. If the status has none, as with errors from gRPC or the JSON
// decoder, ProblemOf derives one from the status code.
func ProblemOf(st *status.Status) *pb.Problem {
	if p, _ := Details(st); p != nil {
		return p
	}
	p := &pb.Problem{Message: st.Message()}
	switch st.Code() {
	case codes.InvalidArgument, codes.NotFound, codes.Unimplemented, codes.OutOfRange:
		p.Reason = string(lease.Invalid)
		p.Final = true
	case codes.ResourceExhausted:
		p.Reason = string(lease.Overloaded)
		p.RetryAfterMs = MillisUp(retryOverload())
	case codes.PermissionDenied:
		p.Reason = string(lease.Forbidden)
		p.Final = true
	case codes.Unauthenticated:
		p.Reason = string(Unauthenticated)
		p.Final = true
	case codes.Unavailable:
		p.Reason = string(NotLeader)
		p.RetryAfterMs = MillisUp(retryNoLeader)
	default:
		p.Reason = string(UnknownOutcome)
	}
	return p
}

// Face returns the HTTP status and the gRPC code name that the JSON API uses for a reason. For an unknown reason it
// returns 500 and UNKNOWN.
func Face(r lease.Reason) (status int, code string) {
	form, ok := Forms[r]
	if !ok {
		form = Form{HTTP: http.StatusInternalServerError, Code: codes.Unknown}
	}
	return form.HTTP, CodeName(form.Code)
}

// BadToken returns the refusal for a caller without a valid access token.
func BadToken(message string) error {
	return &lease.Refusal{Reason: Unauthenticated, Message: message, Final: true}
}

// Forbidden returns the refusal for a caller that is not authorized to make the call.
func Forbidden(message string) error {
	return &lease.Refusal{Reason: lease.Forbidden, Message: message, Final: true}
}

// PlacedError wraps the error of a request that failed but is still in the wait queue.
type PlacedError struct {
	Err    error
	Ticket uint64
}

func (e *PlacedError) Unwrap() error { return e.Err }
func (e *PlacedError) Error() string { return e.Err.Error() }

// QueuedError is the refusal for a request that has been added to the wait queue.
type QueuedError struct {
	*lease.Refusal
	Place   *lease.QueueEntry
	Session *pb.Session
}

func (e *QueuedError) Unwrap() error { return e.Refusal }

// MillisUp converts d to milliseconds. It rounds up, so that clients do not retry too early.
func MillisUp(d time.Duration) uint32 {
	return uint32(min(max((d+time.Millisecond-1).Milliseconds(), 0), math.MaxUint32))
}

// InvalidProblem is like Invalid, but returns the API message.
func InvalidProblem(message string) *pb.Problem {
	return &pb.Problem{Reason: string(lease.Invalid), Final: true, Message: message}
}

// CodeName returns the name of a gRPC code as the specification spells it, such as NOT_FOUND.
func CodeName(c codes.Code) string { return code.Code(c).String() }

// LostSince checks the response to a retried checkout. If one of the leases has been lost since the first attempt,
// LostSince returns a refusal. Otherwise it returns nil.
func LostSince(r *pb.CheckoutResponse) *lease.Refusal {
	if len(r.GetLost()) == 0 {
		return nil
	}
	return &lease.Refusal{Reason: lease.Fenced, Final: true, Message: fmt.Sprintf(
		"lease %d was granted to this request but has since been lost; the session keeps its other leases; check out again with a higher seq", r.Lost[0].Id)}
}
