package rpc

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestSessionsOpenedBeforeAuthenticationWasEnabledKeepTheirSeats(t *testing.T) {
	leader := startAPI(t, newFakeNode(t), nil)
	ctx := t.Context()
	seats := pb.NewSeatsClient(leader.dial(t))
	sessions := 0
	newRequest := func() *pb.CheckoutRequest {
		sessions++
		return &pb.CheckoutRequest{Feature: "solver", User: fmt.Sprint("user", sessions), Host: "ws1",
			SessionId: fmt.Sprintf("%032x", sessions), SessionSecret: fmt.Sprintf("secret%026d", sessions)}
	}
	renew := func(r *pb.CheckoutRequest) (*pb.RenewResponse, error) {
		return seats.Renew(ctx, &pb.RenewRequest{SessionId: r.SessionId, SessionSecret: r.SessionSecret})
	}
	want := func(what string, code codes.Code) func(any, error) {
		return func(_ any, err error) {
			t.Helper()
			if status.Code(err) != code {
				t.Fatalf("%s: got %v, want %v", what, err, code)
			}
		}
	}
	running, leaving, continued, waiting := newRequest(), newRequest(), newRequest(), newRequest()
	// These five checkouts take all five seats.
	for _, r := range []*pb.CheckoutRequest{running, leaving, continued, newRequest(), newRequest()} {
		want("a checkout", codes.OK)(seats.Checkout(ctx, r))
	}
	waiting.QueueMs = 60_000
	_, err := seats.Checkout(ctx, waiting)
	if problem, _ := apierror.Details(status.Convert(err)); problem.GetReason() != string(lease.InQueue) {
		t.Fatalf("the sixth checkout is not queued: %v", err)
	}
	oldPipe := leader.openPipeline(t)
	oldPipe.send(renewCall(1, running.SessionId, running.SessionSecret))
	oldPipe.nextResponse()

	first, err := pb.NewAccessClient(leader.dial(t)).AclBootstrap(ctx, &pb.AclBootstrapRequest{})
	want("enabling authentication", codes.OK)(first, err)
	admin := withToken(ctx, first.Secret)
	behind := newFakeNode(t) // this follower has the access tokens, but not the sessions
	behind.id = "n2-00000002"
	behind.leading = false
	behind.epoch, _ = leader.node.Leader()
	behind.tokens, _ = leader.node.Access()
	follower := startAPI(t, behind, nil)

	heartbeat := &pb.RenewRequest{SessionId: running.SessionId, SessionSecret: running.SessionSecret}
	forwarded := metadata.AppendToOutgoingContext(ctx, auth.ForwardKey, "1")
	want("a heartbeat", codes.OK)(seats.Renew(ctx, heartbeat))
	want("a forwarded heartbeat", codes.OK)(pb.NewSeatsClient(follower.dial(t)).Renew(forwarded, heartbeat))
	body := fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, running.SessionId, running.SessionSecret)
	if got := leader.post(t, "/v1/renew", body); got.status != http.StatusOK {
		t.Errorf("a heartbeat over HTTP: %d %s", got.status, got.text)
	}
	for _, p := range []*testPipeline{oldPipe, leader.openPipeline(t)} {
		p.send(renewCall(2, running.SessionId, running.SessionSecret), checkoutCall(3, running))
		got := p.responses(2)
		if len(got[2].GetRenewed().GetLeases()) != 1 {
			t.Errorf("a heartbeat on a pipeline: %v", got[2])
		}
		wantProblem(t, got[3], apierror.Unauthenticated)
	}
	want("a new seat", codes.Unauthenticated)(seats.Checkout(ctx, running))
	want("a wrong secret", codes.Unauthenticated)(seats.Renew(ctx, &pb.RenewRequest{SessionId: running.SessionId, SessionSecret: "wrong"}))

	want("a check-in", codes.OK)(seats.Checkin(ctx, &pb.CheckinRequest{SessionId: leaving.SessionId, SessionSecret: leaving.SessionSecret, Close: true}))
	if got, err := renew(waiting); len(got.GetLeases()) > 0 {
		t.Errorf("a session without a token got a seat from the wait queue: %v, %v", got, err)
	}

	// Once a session has sent a checkout with an access token, all its calls need a token, even if the session was opened
	// before authentication was enabled.
	client, err := pb.NewAccessClient(leader.dial(t)).TokenCreate(admin, &pb.TokenCreateRequest{Role: "client"})
	want("creating a token", codes.OK)(client, err)
	asClient := withToken(ctx, client.Secret)
	later := newRequest()
	want("a checkout with a token", codes.OK)(seats.Checkout(asClient, later))
	_, _ = seats.Checkout(asClient, continued) // denied, because all seats are in use
	want("revoking the token", codes.OK)(pb.NewAccessClient(leader.dial(t)).TokenRevoke(admin, &pb.TokenRevokeRequest{Id: client.Token.Id}))
	want("a revoked token", codes.Unauthenticated)(seats.Renew(asClient, heartbeat))
	want("a later session without its token", codes.Unauthenticated)(renew(later))
	want("a continued session without its token", codes.Unauthenticated)(renew(continued))

	of := func(r *pb.CheckoutRequest) [2]string { return [2]string{r.SessionId, r.SessionSecret} }
	want("a batch of later sessions", codes.Unauthenticated)(seats.RenewBatch(ctx, renewBatchRequest(t, of(later))))
	batch, err := pb.NewSeatsClient(follower.dial(t)).RenewBatch(forwarded, renewBatchRequest(t, of(later), of(running), of(newRequest())))
	const renewed, unknown = pb.RenewResult_RENEW_RESULT_RENEWED, pb.RenewResult_RENEW_RESULT_SESSION_UNKNOWN
	if !slices.Equal(batch.GetResults(), []pb.RenewResult{unknown, renewed, unknown}) {
		t.Errorf("a mixed batch: %v, %v", batch, err)
	}
}

func TestExistingSessionsRenewAfterTokensBecomeRequired(t *testing.T) {
	node := newFakeNode(t)
	id, secret, _ := startAPI(t, node, nil).checkout(t, "cad", "ann")
	restarted := startAPI(t, node, func(c *Config) { c.TokensRequired = true })
	if got := restarted.post(t, "/v1/renew", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret)); got.status != http.StatusOK {
		t.Errorf("the heartbeat failed: %d %s", got.status, got.text)
	}
	wantRefusal(t, restarted.post(t, "/v1/checkout", `{"feature":"cad","user":"ann","host":"ws1"}`), http.StatusUnauthorized, apierror.Unauthenticated)
}
