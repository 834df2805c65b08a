package rpc

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// testPipeline is a Pipeline stream whose responses can be read one at a time.
type testPipeline struct {
	grpc.BidiStreamingClient[pb.PipelineRequest, pb.PipelineResponse]
	t      *testing.T
	cancel context.CancelFunc
	got    []*pb.PipelineAnswer
}

func (a *api) openPipeline(t *testing.T) *testPipeline { return a.openPipelineOn(t, a.dial(t)) }

func (a *api) openPipelineOn(t *testing.T, cc *grpc.ClientConn) *testPipeline {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	s, err := pb.NewSeatsClient(cc).Pipeline(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return &testPipeline{BidiStreamingClient: s, t: t, cancel: cancel}
}

func (p *testPipeline) send(calls ...*pb.PipelineCall) {
	p.t.Helper()
	if err := p.Send(&pb.PipelineRequest{Calls: calls}); err != nil {
		p.t.Fatal(err)
	}
}

func (p *testPipeline) recv() (*pb.PipelineAnswer, error) {
	for len(p.got) == 0 {
		r, err := p.Recv()
		if err != nil {
			return nil, err
		}
		p.got = r.Answers
	}
	a := p.got[0]
	p.got = p.got[1:]
	return a, nil
}

// responses reads n responses and returns them by call number.
func (p *testPipeline) responses(n int) map[uint64]*pb.PipelineAnswer {
	p.t.Helper()
	m := map[uint64]*pb.PipelineAnswer{}
	for range n {
		a, err := p.recv()
		if err != nil {
			p.t.Fatal(err)
		}
		if m[a.Number] != nil {
			p.t.Fatalf("call %d got two responses", a.Number)
		}
		m[a.Number] = a
	}
	return m
}

func (p *testPipeline) nextResponse() *pb.PipelineAnswer {
	p.t.Helper()
	for _, a := range p.responses(1) {
		return a
	}
	return nil
}

func renewCall(n uint64, id, secret string) *pb.PipelineCall {
	return &pb.PipelineCall{Number: n, Of: &pb.PipelineCall_Renew{Renew: &pb.RenewRequest{SessionId: id, SessionSecret: secret}}}
}

func batchCall(n uint64, b *pb.RenewBatchRequest) *pb.PipelineCall {
	return &pb.PipelineCall{Number: n, Of: &pb.PipelineCall_Batch{Batch: b}}
}

func checkoutCall(n uint64, r *pb.CheckoutRequest) *pb.PipelineCall {
	return &pb.PipelineCall{Number: n, Of: &pb.PipelineCall_Checkout{Checkout: r}}
}

// checkoutCallAs returns a call that checks out the feature "cad" for a user.
func checkoutCallAs(n uint64, user string) *pb.PipelineCall {
	return checkoutCall(n, &pb.CheckoutRequest{Feature: "cad", User: user, Host: "ws1"})
}

func checkinCall(n uint64, r *pb.CheckinRequest) *pb.PipelineCall {
	return &pb.PipelineCall{Number: n, Of: &pb.PipelineCall_Checkin{Checkin: r}}
}

func wantProblem(t *testing.T, a *pb.PipelineAnswer, reason lease.Reason) {
	t.Helper()
	if a.GetProblem().GetReason() != string(reason) {
		t.Errorf("got %v, want a problem of the reason %s", a, reason)
	}
}

// renewBatchRequest builds a batch from pairs of session ID and secret. All secrets must have the same length.
func renewBatchRequest(t *testing.T, sessions ...[2]string) *pb.RenewBatchRequest {
	t.Helper()
	b := &pb.RenewBatchRequest{}
	for _, s := range sessions {
		id, err := hex.DecodeString(s[0])
		if err != nil {
			t.Fatal(err)
		}
		b.SessionIds = append(b.SessionIds, id...)
		b.SessionSecrets = append(b.SessionSecrets, s[1]...)
	}
	return b
}

func TestPipelineStreamRespondsToEveryCallAndStaysOpenAfterRefusals(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	id, secret, _ := a.checkout(t, "cad", "ann")
	id2, secret2, _ := a.checkout(t, "solver", "bob")
	p := a.openPipeline(t)
	p.send(renewCall(7, id, secret), renewCall(9, id, "wrong"), &pb.PipelineCall{Number: 11},
		batchCall(13, renewBatchRequest(t, [2]string{id2, secret2})), renewCall(15, "nonsense", secret))
	p.send(checkoutCall(17, &pb.CheckoutRequest{Feature: "mesh", User: "eve"}), checkoutCall(19, &pb.CheckoutRequest{Feature: "old"}),
		checkoutCall(21, &pb.CheckoutRequest{Feature: "cad", WaitMs: 5}), checkoutCall(23, &pb.CheckoutRequest{}))
	p.send(checkinCall(25, &pb.CheckinRequest{SessionId: id2, SessionSecret: secret2}))
	if err := p.CloseSend(); err != nil {
		t.Fatal(err)
	}
	got := p.responses(10)
	if r := got[7].GetRenewed(); len(r.GetLeases()) != 1 || r.GetRaftIndex() == 0 {
		t.Errorf("a renewal: %v", r)
	}
	if r := got[13].GetBatch(); len(r.GetResults()) != 1 || r.GetRemainingMs()[0] != 120_000 {
		t.Errorf("a batch: %v", r)
	}
	if r := got[17].GetCheckout(); len(r.GetLeases()) != 1 || r.GetSession().GetSecret() == "" {
		t.Errorf("a checkout: %v", r)
	}
	if r := got[25].GetCheckin(); len(r.GetReleased()) != 1 {
		t.Errorf("a check-in: %v", r)
	}
	for n, reason := range map[uint64]lease.Reason{9: lease.Forbidden, 11: lease.Invalid, 15: lease.Invalid,
		19: lease.LicenseExpired, 21: lease.Invalid, 23: lease.Invalid} {
		wantProblem(t, got[n], reason)
	}
	if _, err := p.recv(); err != io.EOF {
		t.Errorf("after the last response: %v, want EOF", err)
	}
}

func TestPipelinedCheckoutWithARepeatedSequenceNumberGetsTheOriginalLease(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	p := a.openPipeline(t)
	r := &pb.CheckoutRequest{Feature: "cad", SessionId: fmt.Sprintf("%032x", 7), SessionSecret: "s", Incarnation: 1, Seq: 1}
	p.send(checkoutCall(1, r))
	first := p.nextResponse().GetCheckout()
	p.send(checkoutCall(2, r))
	again := p.nextResponse().GetCheckout()
	if len(first.GetLeases()) != 1 || first.Replayed || !again.GetReplayed() || again.Leases[0].Id != first.Leases[0].Id {
		t.Errorf("%v, then %v", first, again)
	}
	if got := a.post(t, "/v1/checkout", fmt.Sprintf(`{"feature":"cad","session_id":%q,"session_secret":"s","incarnation":1,"seq":1}`, r.SessionId)); got.status != 200 || got.body["replayed"] != true {
		t.Errorf("by a unary call: %s", got.text)
	}
}

// Calls that arrive together on a stream are proposed to Raft together, and at most pipeWindow calls are in flight at once.
func TestPipelineStreamLimitsTheNumberOfCallsInFlight(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	id, secret, _ := a.checkout(t, "cad", "ann")
	p := a.openPipeline(t)
	hold := make(chan struct{})
	node.set(func() { node.holdAsync = hold })
	const n, together = 3 * pipeWindow, pipeWindow / 4
	go func() {
		for i := 0; i < n; i += together {
			r := &pb.PipelineRequest{}
			for k := range together {
				r.Calls = append(r.Calls, renewCall(uint64(i+k), id, secret))
			}
			if p.Send(r) != nil {
				return
			}
		}
		_ = p.CloseSend()
	}()
	inFlight := func() int {
		node.mu.Lock()
		defer node.mu.Unlock()
		sum := 0
		for _, k := range node.asyncBatchSizes {
			sum += k
		}
		return sum
	}
	eventually(t, "the window is full", func() bool { return inFlight() >= pipeWindow })
	<-time.After(20 * time.Millisecond) // gives a faulty server time to exceed the limit on calls in flight
	if n := inFlight(); n != pipeWindow {
		t.Errorf("%d calls are in flight, want %d", n, pipeWindow)
	}
	close(hold)
	for n, r := range p.responses(n) {
		if r.GetRenewed() == nil {
			t.Fatalf("response %d: %v", n, r)
		}
	}
	node.mu.Lock()
	defer node.mu.Unlock()
	if slices.Max(node.asyncBatchSizes) < together {
		t.Errorf("proposed together: %v", node.asyncBatchSizes)
	}
}

func TestPipelineStreamRefusesEmptyAndOversizedMessages(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	for _, n := range []int{0, pipeWindow + 1} {
		p := a.openPipeline(t)
		p.send(make([]*pb.PipelineCall, n)...)
		if _, err := p.recv(); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%d calls: %v", n, err)
		}
	}
}

func TestFollowerClosesAPipelineStreamWithAnErrorThatNamesTheLeader(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	a.pipelineTimes.tick = 50 * time.Millisecond
	asked := startAPI(t, node, nil) // this server notices the new leader only when it gets a call
	asked.pipelineTimes.tick = time.Hour
	id, secret, _ := a.checkout(t, "cad", "ann")
	leads := func(err error) {
		t.Helper()
		_, to := apierror.Details(status.Convert(err))
		if status.Code(err) != codes.Unavailable || to.GetLeaderAddress() != "10.0.0.2:7800" {
			t.Errorf("got %v, want UNAVAILABLE with the leader's address", err)
		}
	}
	busy, idle, late := asked.openPipeline(t), a.openPipeline(t), a.openPipeline(t)
	for _, p := range []*testPipeline{busy, idle, late} {
		p.send(renewCall(1, id, secret))
		p.nextResponse()
	}
	hold := make(chan struct{})
	node.set(func() { node.holdAsync = hold })
	late.send(renewCall(2, id, secret)) // this call is in flight when leadership is lost
	eventually(t, "the renewal is in flight", func() bool { node.mu.Lock(); defer node.mu.Unlock(); return node.asyncCalls == 4 })
	node.set(func() {
		node.leading, node.holdAsync, node.failAsync = false, nil, nil
		node.epoch.Node, node.epoch.APIAddress = "n2-00000002", "10.0.0.2:7800"
	})
	busy.send(renewCall(2, id, secret), checkoutCallAs(3, "bob"))
	for n, r := range busy.responses(2) {
		wantProblem(t, r, apierror.NotLeader)
		if r.GetNotLeader().GetLeaderAddress() != "10.0.0.2:7800" {
			t.Errorf("response %d: %v, want the leader's address", n, r)
		}
	}
	_, err := busy.recv()
	leads(err)
	_, err = idle.recv() // an idle stream is also closed when the node loses leadership
	leads(err)
	_, err = late.recv() // the call in flight gets no response, so its outcome is unknown
	leads(err)
	close(hold)
	refused := a.openPipeline(t)
	if header, _ := refused.Header(); header != nil {
		t.Errorf("a follower accepted the stream: %v", header)
	}
	_, err = refused.recv()
	leads(err)
}

func TestPipelineStreamStaysOpenAfterACallEndsWithAnUnknownOutcome(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.RequestTimeout = 30 * time.Millisecond })
	a.pipelineTimes.tick = 10 * time.Millisecond
	id, secret, _ := a.checkout(t, "cad", "ann")
	p := a.openPipeline(t)
	for name, change := range map[string]func(){
		"the cluster reports an unknown outcome": func() { node.failAsync = cluster.ErrUnknown },
		"the proposal times out":                 func() { node.holdAsync = make(chan struct{}) },
	} {
		node.set(change)
		p.send(renewCall(1, id, secret))
		if r := p.nextResponse(); r.GetProblem().GetReason() != string(apierror.UnknownOutcome) {
			t.Error(name, r)
		}
		node.set(func() { node.failAsync, node.holdAsync = nil, nil })
	}
	// Retry the call, because the test's short request timeout can make it fail.
	eventually(t, "the stream still serves calls", func() bool {
		p.send(renewCall(2, id, secret))
		return p.nextResponse().GetRenewed() != nil
	})
}

func TestPipelineStreamsAreLimitedPerNodeAndPerConnection(t *testing.T) {
	full := func(err error) {
		t.Helper()
		if p, _ := apierror.Details(status.Convert(err)); p.GetReason() != string(lease.Overloaded) || p.GetRetryAfterMs() == 0 {
			t.Errorf("a pipeline beyond the limit returned %v", err)
		}
	}
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.Pipelines = 1 })
	one := a.openPipeline(t)
	if _, err := one.Header(); err != nil {
		t.Fatal(err)
	}
	_, err := a.openPipeline(t).recv()
	full(err)
	_ = one.CloseSend()
	if _, err := one.recv(); err != io.EOF {
		t.Error(err)
	}
	eventually(t, "the closed stream is no longer counted", func() bool { return a.pipelines.Load() == 0 })

	b := startAPI(t, newFakeNode(t), nil)
	cc := b.dial(t)
	for range connPipelines {
		if _, err := b.openPipelineOn(t, cc).Header(); err != nil {
			t.Fatal(err)
		}
	}
	_, err = b.openPipelineOn(t, cc).recv()
	full(err)
	if header, err := b.openPipeline(t).Header(); header == nil {
		t.Errorf("another connection cannot open a stream: %v", err)
	}
}

// If a client sends calls but does not read the responses, the server closes the stream and reports an unknown outcome.
func TestPipelineStreamIsClosedIfItsResponsesAreNotRead(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.pipelineTimes.tick, a.pipelineTimes.unread = 5*time.Millisecond, 50*time.Millisecond
	p := a.openPipeline(t)
	if _, err := p.Header(); err != nil {
		t.Fatal(err)
	}
	nobody := &pb.RenewBatchRequest{SessionIds: make([]byte, 16*lease.MaxRenewMany), SessionSecrets: make([]byte, lease.MaxRenewMany)}
	for i := range nobody.SessionIds {
		nobody.SessionIds[i] = 9
	}
	go func() {
		for n := uint64(0); p.Send(&pb.PipelineRequest{Calls: []*pb.PipelineCall{batchCall(n, nobody)}}) == nil; n++ {
		}
	}()
	eventually(t, "the stream is closed", func() bool { return a.pipelines.Load() == 0 })
	var err error
	for err == nil {
		_, err = p.recv()
	}
	if problem, _ := apierror.Details(status.Convert(err)); problem.GetReason() != string(apierror.UnknownOutcome) {
		t.Errorf("the stream closed with %v", err)
	}
}

func TestIdlePipelineStreamClosesWithoutError(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	a.pipelineTimes.tick, a.pipelineTimes.idle = 5*time.Millisecond, time.Second
	p := a.openPipeline(t)
	p.send(checkoutCallAs(1, "ann"))
	p.nextResponse()
	if _, err := p.recv(); err != io.EOF {
		t.Errorf("the stream closed with %v, want EOF", err)
	}
}

func TestShutdownCompletesPipelinedCallsInFlight(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	id, secret, _ := a.checkout(t, "cad", "ann")
	hold := make(chan struct{})
	node.set(func() { node.holdAsync = hold })
	p := a.openPipeline(t)
	p.send(renewCall(1, id, secret))
	eventually(t, "the renewal is in flight", func() bool { node.mu.Lock(); defer node.mu.Unlock(); return node.asyncCalls == 1 })
	stopped := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		stopped <- a.Shutdown(ctx)
	}()
	<-a.stopping
	close(hold)
	if r := p.nextResponse(); r.GetRenewed() == nil {
		t.Error(r)
	}
	if _, err := p.recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("the stream closed with %v", err)
	}
	if err := <-stopped; err != nil && !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestRenewBatchReturnsASeparateResultForEachSession(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	client := pb.NewSeatsClient(a.dial(t))
	id, secret, _ := a.checkout(t, "cad", "ann")
	lostID, lostSecret, _ := a.checkout(t, "solver", "bob")
	if _, err := pb.NewClusterClient(a.dial(t)).Kill(t.Context(), &pb.KillRequest{SessionId: lostID}); err != nil {
		t.Fatal(err)
	}
	batch := renewBatchRequest(t, [2]string{id, secret}, [2]string{id, lostSecret}, [2]string{fmt.Sprintf("%032x", 5), secret}, [2]string{lostID, lostSecret})
	r, err := client.RenewBatch(t.Context(), batch)
	if err != nil {
		t.Fatal(err)
	}
	want := []pb.RenewResult{pb.RenewResult_RENEW_RESULT_RENEWED, pb.RenewResult_RENEW_RESULT_FORBIDDEN,
		pb.RenewResult_RENEW_RESULT_SESSION_UNKNOWN, pb.RenewResult_RENEW_RESULT_RENEWED_WITH_NEWS}
	if !slices.Equal(r.Results, want) || r.RemainingMs[0] != 120_000 || r.RemainingMs[1] != 0 || r.GraceMs[0] != 120_000 || r.RaftIndex == 0 {
		t.Error(r)
	}
	for name, change := range map[string]func(b *pb.RenewBatchRequest){
		"nothing":              func(b *pb.RenewBatchRequest) { b.Reset() },
		"half an id":           func(b *pb.RenewBatchRequest) { b.SessionIds = b.SessionIds[1:] },
		"secrets cut":          func(b *pb.RenewBatchRequest) { b.SessionSecrets = b.SessionSecrets[1:] },
		"no secrets":           func(b *pb.RenewBatchRequest) { b.SessionSecrets = nil },
		"secrets too long":     func(b *pb.RenewBatchRequest) { b.SessionSecrets = make([]byte, 4*(decode.SecretBytes+1)) },
		"too few incarnations": func(b *pb.RenewBatchRequest) { b.Incarnations = []uint64{1} },
		"too many sessions": func(b *pb.RenewBatchRequest) {
			b.SessionIds, b.SessionSecrets = make([]byte, 16*(lease.MaxRenewMany+1)), make([]byte, lease.MaxRenewMany+1)
		},
	} {
		bad := &pb.RenewBatchRequest{SessionIds: slices.Clone(batch.SessionIds), SessionSecrets: slices.Clone(batch.SessionSecrets)}
		change(bad)
		if _, err := client.RenewBatch(t.Context(), bad); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%s: %v", name, err)
		}
	}
}
