package rpc

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A proxy may ask a follower to forward its clients' calls to the leader. The follower then refuses a Pipeline stream with
// Unimplemented, which makes every SDK switch to unary calls.
func TestFollowerRefusesToForwardAPipelineStreamToTheLeader(t *testing.T) {
	_, follower := startPair(t)
	cc, err := grpc.NewClient(follower.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer cc.Close()
	for forward, want := range map[string]codes.Code{"0": codes.Unavailable, "1": codes.Unimplemented} {
		stream, err := pb.NewSeatsClient(cc).Pipeline(metadata.AppendToOutgoingContext(t.Context(), auth.ForwardKey, forward))
		if err == nil {
			_, err = stream.Recv()
		}
		if status.Code(err) != want {
			t.Errorf("with %s=%s: %v, want %v", auth.ForwardKey, forward, err, want)
		}
	}
}
