package rpc

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// releaseSite is a leader with authentication, and a follower that has its access tokens but no sessions or keys.
type releaseSite struct {
	leader, follower *api
	admin            string
	invalid          map[string]string // access tokens, by what is wrong with them
	sessions         int
}

func startReleaseSite(t *testing.T) *releaseSite {
	s := &releaseSite{leader: startBorrowAPI(t)}
	node := s.leader.node
	s.admin = node.createToken(t, access.Token{Role: access.Admin})
	s.invalid = map[string]string{
		"missing":   "",
		"malformed": "nonsense",
		"unknown":   access.Text([access.IDBytes]byte{99}, [access.SecretBytes]byte{99}),
		"expired":   node.createToken(t, access.Token{Role: access.Client, Expires: fakeDay + 1}),
		"revoked":   node.createToken(t, access.Token{Role: access.Client}),
	}
	id, _, _ := access.Parse(s.invalid["revoked"])
	if _, err := node.Propose(t.Context(), fsm.RevokeToken{ID: id}); err != nil {
		t.Fatal(err)
	}

	node.set(func() { node.ledger.Advance(node.ledger.Now()+lease.Time(time.Second), fakeDay+1000) })

	behind := newFakeNode(t)
	behind.id = "n2-00000002"
	behind.leading = false
	behind.epoch, _ = node.Leader()
	behind.tokens, _ = node.Access()
	s.follower = startAPI(t, behind, nil)
	return s
}

// open opens a session that holds or waits for the only seat of mesh. The session's secret equals its ID.
func (s *releaseSite) open(t *testing.T, want lease.Reason) string {
	t.Helper()
	s.sessions++
	id := fmt.Sprintf("%032x", s.sessions)
	_, err := pb.NewSeatsClient(s.leader.dial(t)).Checkout(withToken(t.Context(), s.admin),
		&pb.CheckoutRequest{Feature: "mesh", User: id, Host: "ws1", SessionId: id, SessionSecret: id, QueueMs: 60_000})
	if problem, _ := apierror.Details(status.Convert(err)); problem.GetReason() != string(want) {
		t.Fatalf("got %v, want %q", err, want)
	}
	return id
}

func (s *releaseSite) borrow(t *testing.T) string {
	return s.leader.post(t, "/v1/borrow", borrowForAnHour, "Authorization", "Bearer "+s.admin).str(t, "token")
}

// send makes a call over gRPC or HTTP, and reports whether it succeeded.
func (s *releaseSite) send(t *testing.T, to *api, overHTTP bool, token, path, body string, grpcCall func(context.Context) error) bool {
	ctx := metadata.AppendToOutgoingContext(t.Context(), auth.ForwardKey, "1")
	header := []string{auth.ForwardKey, "1"}
	if token != "" {
		ctx = withToken(ctx, token)
		header = append(header, "Authorization", "Bearer "+token)
	}
	if overHTTP {
		return to.post(t, path, body, header...).status == http.StatusOK
	}
	return grpcCall(ctx) == nil
}

func sessionBody(id, secret string) string {
	return fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret)
}

func TestReleasingNeedsNoValidAccessToken(t *testing.T) {
	s := startReleaseSite(t)
	for kind, token := range s.invalid {
		for role, to := range map[string]*api{"leader": s.leader, "follower": s.follower} {
			conn := to.dial(t)
			for _, overHTTP := range []bool{false, true} {
				// These get the expected responses only if the previous round has released everything.
				holder, waiter, borrowed := s.open(t, ""), s.open(t, lease.InQueue), s.borrow(t)

				left := s.send(t, to, overHTTP, token, "/v1/queue/leave", sessionBody(waiter, waiter), func(ctx context.Context) error {
					_, err := pb.NewQueueClient(conn).QueueLeave(ctx, &pb.QueueLeaveRequest{SessionId: waiter, SessionSecret: waiter})
					return err
				})
				checkedIn := s.send(t, to, overHTTP, token, "/v1/checkin", sessionBody(holder, holder), func(ctx context.Context) error {
					_, err := pb.NewSeatsClient(conn).Checkin(ctx, &pb.CheckinRequest{SessionId: holder, SessionSecret: holder, Close: true})
					return err
				})
				returned := s.send(t, to, overHTTP, token, "/v1/borrow/return", fmt.Sprintf(`{"token":%q}`, borrowed), func(ctx context.Context) error {
					_, err := pb.NewBorrowingClient(conn).ReturnBorrow(ctx, &pb.ReturnBorrowRequest{Token: borrowed})
					return err
				})
				if !left || !checkedIn || !returned {
					t.Fatalf("%s token, %s, HTTP %v: left %v, checked in %v, returned %v", kind, role, overHTTP, left, checkedIn, returned)
				}
			}
		}
	}
}

func TestPipelineAcceptsOnlyCheckInsAfterItsAccessTokenIsRevoked(t *testing.T) {
	s := startReleaseSite(t)
	token := s.leader.node.createToken(t, access.Token{Role: access.Client})
	holder := s.open(t, "")
	stream, err := pb.NewSeatsClient(s.leader.dial(t)).Pipeline(withToken(t.Context(), token))
	if err != nil {
		t.Fatal(err)
	}
	p := &testPipeline{BidiStreamingClient: stream, t: t}
	p.send(renewCall(1, holder, holder))
	p.nextResponse()
	id, _, _ := access.Parse(token)
	if _, err := s.leader.node.Propose(t.Context(), fsm.RevokeToken{ID: id}); err != nil {
		t.Fatal(err)
	}

	p.send(renewCall(2, holder, holder), checkinCall(3, &pb.CheckinRequest{SessionId: holder, SessionSecret: "wrong"}),
		checkinCall(4, &pb.CheckinRequest{SessionId: holder, SessionSecret: holder}))
	got := p.responses(3)
	wantProblem(t, got[2], apierror.Unauthenticated)
	wantProblem(t, got[3], apierror.Unauthenticated)
	if len(got[4].GetCheckin().GetReleased()) != 1 {
		t.Errorf("the check-in got %v", got[4])
	}
}

func TestReleaseWithAWrongSecretRevealsNothingAndProposesNoCommand(t *testing.T) {
	s := startReleaseSite(t)
	holder, borrowed := s.open(t, ""), s.borrow(t)
	parts := strings.Split(borrowed, ".")
	forged := parts[0] + "." + parts[1] + "." + strings.Repeat("A", len(parts[2]))
	before := s.leader.node.commands()
	for kind, token := range s.invalid {
		var header []string
		if token != "" {
			header = []string{"Authorization", "Bearer " + token}
		}
		want := s.leader.post(t, "/v1/renew", sessionBody(holder, holder), header...)
		wantRefusal(t, want, http.StatusUnauthorized, apierror.Unauthenticated)
		for _, request := range [][2]string{
			{"/v1/checkin", sessionBody(holder, "wrong")},
			{"/v1/checkin", sessionBody(strings.Repeat("f", 32), "wrong")},
			{"/v1/queue/leave", sessionBody(holder, "wrong")},
			{"/v1/borrow/return", fmt.Sprintf(`{"token":%q}`, forged)},
			{"/v1/borrow/renew", fmt.Sprintf(`{"token":%q}`, borrowed)},
		} {
			if got := s.leader.post(t, request[0], request[1], header...); got.text != want.text {
				t.Errorf("%s token, %s: got %s, want %s", kind, request[0], got.text, want.text)
			}
		}
	}
	if n := s.leader.node.commands() - before; n != 0 {
		t.Errorf("%d commands were proposed", n)
	}
}

// The signature of a borrow token stays valid after its seat has been returned.
func TestRepeatedReturnWithoutAnAccessTokenIsFencedWithoutACommand(t *testing.T) {
	s := startReleaseSite(t)
	body := fmt.Sprintf(`{"token":%q}`, s.borrow(t))
	s.leader.post(t, "/v1/borrow/return", body)
	before := s.leader.node.commands()
	wantRefusal(t, s.leader.post(t, "/v1/borrow/return", body), http.StatusConflict, lease.Fenced)
	if n := s.leader.node.commands() - before; n != 0 {
		t.Errorf("%d commands were proposed", n)
	}
}

func TestReleaseIsRefusedWithAnotherTenantsAccessTokenOrIfItIsLarge(t *testing.T) {
	s := startReleaseSite(t)
	holder := s.open(t, "")
	other := "Bearer " + s.leader.node.createToken(t, access.Token{Role: access.Client, Tenant: "other"})
	for path, body := range map[string]string{
		"/v1/checkin":       sessionBody(holder, holder),
		"/v1/queue/leave":   sessionBody(holder, holder),
		"/v1/borrow/return": fmt.Sprintf(`{"token":%q}`, s.borrow(t)),
	} {
		wantRefusal(t, s.leader.post(t, path, body, "Authorization", other), http.StatusForbidden, lease.Forbidden)
	}

	large := &pb.CheckinRequest{SessionId: holder, SessionSecret: holder}
	for i := range lease.MaxLeasesPerSession {
		large.Refs = append(large.Refs, &pb.LeaseRef{Id: uint64(i + 1), FencingToken: 1})
	}
	if _, err := pb.NewSeatsClient(s.leader.dial(t)).Checkin(t.Context(), large); status.Code(err) != codes.Unauthenticated {
		t.Errorf("a large check-in got %v", err)
	}
}

// The requests name another tenant, which must not be the one that they count toward.
func TestReleasesTakeNoSlotAndCountTowardTheTenantOfTheirSeats(t *testing.T) {
	s := startReleaseSite(t)
	node := s.leader.node
	node.createToken(t, access.Token{Role: access.Client, Tenant: "other"})
	holder, borrowed := s.open(t, ""), s.borrow(t)
	hold := make(chan struct{})
	node.set(func() { node.hold, node.holdAll = hold, true })
	defer close(hold)

	const each = 100 // more than the tenant has slots
	conn := s.leader.dial(t)
	for range each {
		go pb.NewQueueClient(conn).QueueLeave(t.Context(), &pb.QueueLeaveRequest{SessionId: holder, SessionSecret: holder, Tenant: "other"})
		go pb.NewBorrowingClient(conn).ReturnBorrow(t.Context(), &pb.ReturnBorrowRequest{Token: borrowed})
	}
	eventually(t, "all releases run at once", func() bool { return s.leader.admission.Traffic(lease.DefaultTenant).InFlightKeep == 2*each })
}
