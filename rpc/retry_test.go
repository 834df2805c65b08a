package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	sdk "github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var errResponseLost = status.Error(codes.Unavailable, "connection reset")

// stubLeader is a mock leader that serves every gRPC method. It fails with the given errors in turn, and then sends empty
// responses.
type stubLeader struct {
	addr     string
	attempts atomic.Int32
}

func startStubLeader(t *testing.T, failures ...error) *stubLeader {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	stub := &stubLeader{addr: listener.Addr().String()}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(stream); method == pb.Cluster_StatusPeers_FullMethodName {
			// The SDK asks for the list of cluster members on its own, so that call does not count as an attempt.
			return stream.SendMsg(&emptypb.Empty{})
		}
		if n := int(stub.attempts.Add(1)); n <= len(failures) && failures[n-1] != nil {
			return failures[n-1]
		}
		return stream.SendMsg(&emptypb.Empty{})
	}))
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return stub
}

// client returns an SDK client that gives up after two rounds of retries.
func (s *stubLeader) client(t *testing.T) *sdk.Client {
	t.Helper()
	c, err := sdk.New(sdk.Config{Addresses: []string{s.addr}, RetryCount: 2, RetryInterval: 10 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

// methodOf returns the full name of the method that takes a request.
func methodOf(t *testing.T, request proto.Message) string {
	t.Helper()
	for _, m := range allAPIMethods() {
		if m.Input() == request.ProtoReflect().Descriptor() {
			return fullName(m)
		}
	}
	t.Fatalf("no method takes a %T", request)
	return ""
}

func nameOf(request proto.Message) string {
	return strings.TrimSuffix(string(proto.MessageName(request).Name()), "Request")
}

func TestSDKAndFollowerAgreeOnWhichRequestsToRetry(t *testing.T) {
	_, follower := startPair(t)
	for _, c := range []struct {
		when     string
		request  proto.Message
		repeated bool
	}{
		{"by user", &pb.KillRequest{User: "ann"}, false},
		{"by handle", &pb.KillRequest{Handles: []uint32{1}}, false},
		{"by booking", &pb.KillRequest{Booking: "job"}, false},
		{"by ID and handle", &pb.KillRequest{LeaseIds: []uint64{1}, Handles: []uint32{1}}, false},
		{"by ID", &pb.KillRequest{LeaseIds: []uint64{1}, User: "ann"}, true},
		{"as a dry run", &pb.KillRequest{User: "ann", DryRun: true}, true},
		{"by handle", &pb.RevokeBorrowRequest{Handle: 1}, false},
		{"by ID", &pb.RevokeBorrowRequest{LeaseId: 1}, true},
		{"without a session", &pb.CheckoutRequest{Seq: 1}, false},
		{"without seq", &pb.CheckoutRequest{SessionId: "s"}, false},
		{"with seq", &pb.CheckoutRequest{SessionId: "s", Seq: 1}, true},
		{"without seq", &pb.BorrowRequest{SessionId: "s"}, false},
		{"with seq", &pb.BorrowRequest{SessionId: "s", Seq: 1}, true},
		{"of all leases", &pb.CheckinRequest{SessionId: "s"}, false},
		{"of all leases with seq", &pb.CheckinRequest{SessionId: "s", Seq: 1}, true},
		{"by ID", &pb.CheckinRequest{SessionId: "s", LeaseIds: []uint64{1}}, true},
		{"by reference", &pb.CheckinRequest{SessionId: "s", Refs: []*pb.LeaseRef{{Id: 1}}}, true},
		{"that closes the session", &pb.CheckinRequest{SessionId: "s", Close: true}, true},
		{"by the cluster", &pb.TokenCreateRequest{}, false},
		{"by the caller", &pb.TokenCreateRequest{TokenDigest: []byte{1}}, true},
		{"without a period", &pb.DebugLogAppendRequest{ImportId: 1, FromMs: 5, ToMs: 5}, false},
		{"with a period", &pb.DebugLogAppendRequest{ImportId: 1, FromMs: 5, ToMs: 6}, true},
		{"that changes keys", &pb.GossipKeysRequest{KeyIds: []string{"k"}}, false},
		{"that lists keys", &pb.GossipKeysRequest{}, true},
		{"", &pb.SignInFinishRequest{}, false},
		{"", &pb.LicenseRemoveRequest{}, false},
		{"", &pb.LicenseApplyRequest{}, true},
		{"", &pb.BookingCreateRequest{}, true},
		{"", &pb.VerifyRequest{}, true},
	} {
		t.Run(strings.TrimSpace(nameOf(c.request)+" "+c.when), func(t *testing.T) {
			method := methodOf(t, c.request)
			check := func(who string, leader *stubLeader, err error, unknown bool) {
				t.Helper()
				attempts := leader.attempts.Load()
				if c.repeated && (attempts != 2 || err != nil) {
					t.Errorf("%s made %d attempts and returned %v; want a successful retry", who, attempts, err)
				}
				if !c.repeated && (attempts != 1 || !unknown) {
					t.Errorf("%s made %d attempts and returned %v; want one attempt with an unknown outcome", who, attempts, err)
				}
			}

			leader := startStubLeader(t, errResponseLost)
			err := leader.client(t).Invoke(t.Context(), method, c.request, &emptypb.Empty{})
			check("the SDK", leader, err, sdk.ReasonOf(err) == sdk.UnknownOutcome)

			leader = startStubLeader(t, errResponseLost)
			follower.node.set(func() { follower.node.epoch.APIAddress = leader.addr })
			_, err = follower.forward(t.Context(), method, c.request, nil)
			check("the follower", leader, err, errors.Is(err, cluster.ErrUnknown))
		})
	}
}

func TestSDKDoesNotRetryAMethodThatItDoesNotKnow(t *testing.T) {
	leader := startStubLeader(t, errResponseLost)
	err := leader.client(t).Invoke(t.Context(), "/seatkeeper.v1.Seats/Future", &emptypb.Empty{}, &emptypb.Empty{})
	if attempts := leader.attempts.Load(); attempts != 1 || sdk.ReasonOf(err) != sdk.UnknownOutcome {
		t.Errorf("%d attempts, %v", attempts, err)
	}
}

func TestFailedReadRequestIsNeverReportedAsAnUnknownOutcome(t *testing.T) {
	for _, request := range []proto.Message{
		&pb.LeasesRequest{}, &pb.VerifyRequest{}, &pb.BorrowKeysRequest{}, &pb.ExamineRequest{}, &pb.ClockRequest{},
		&pb.SignInOptionsRequest{}, &pb.SignInStartRequest{}, &pb.GossipKeysRequest{},
		&pb.KillRequest{User: "ann", DryRun: true}, &pb.TrustedKeyAddRequest{DryRun: true},
	} {
		t.Run(nameOf(request), func(t *testing.T) {
			method := methodOf(t, request)
			c := startStubLeader(t, slices.Repeat([]error{errResponseLost}, 100)...).client(t)
			if err := c.Invoke(t.Context(), method, request, &emptypb.Empty{}); sdk.ReasonOf(err) != sdk.Unreachable {
				t.Errorf("the SDK returned %v", err)
			}

			node := startAPI(t, newFakeNode(t), nil)
			_, err := node.intercept(t.Context(), request, &grpc.UnaryServerInfo{FullMethod: method},
				func(context.Context, any) (any, error) { return nil, cluster.ErrUnknown })
			if status.Code(err) != codes.Unavailable {
				t.Errorf("the node returned %v", err)
			}
		})
	}
	t.Run("SnapshotSave", func(t *testing.T) {
		// The client's first request succeeds and tells it which node is the leader.
		c := startStubLeader(t, nil, errResponseLost).client(t)
		if err := c.SaveSnapshot(t.Context(), io.Discard); sdk.ReasonOf(err) != sdk.Unreachable {
			t.Errorf("the SDK returned %v", err)
		}
	})
}

func TestOutcomeStaysUnknownIfAResponseIsLostAndTheRetryIsRefused(t *testing.T) {
	refusal := status.Error(codes.InvalidArgument, "refused")
	for _, c := range []struct {
		request proto.Message
		want    lease.Reason
	}{
		{&pb.TokenRevokeRequest{}, sdk.UnknownOutcome},
		{&pb.SignOutRequest{}, sdk.UnknownOutcome},
		{&pb.MirrorUpdateRequest{}, sdk.UnknownOutcome},
		{&pb.PolicyApplyRequest{ExpectedVersion: new(uint64(1))}, sdk.UnknownOutcome},
		{&pb.PolicyApplyRequest{}, lease.Invalid},
		{&pb.ReplacePeerRequest{}, sdk.UnknownOutcome},
		{&pb.ReplacePeerRequest{Begun: true}, lease.Invalid},
	} {
		client := startStubLeader(t, errResponseLost, refusal).client(t)
		if err := client.Invoke(t.Context(), methodOf(t, c.request), c.request, &emptypb.Empty{}); sdk.ReasonOf(err) != c.want {
			t.Errorf("%s{%v}: %v, want %s", nameOf(c.request), c.request, err, c.want)
		}
	}
}
