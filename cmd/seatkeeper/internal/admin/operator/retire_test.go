package operator_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// waitingCluster is a mock cluster that asks for two waits before it retires a node, if the request allows that.
type waitingCluster struct {
	pb.UnimplementedMembershipServer
	pb.UnimplementedAccessServer
	waits atomic.Int32
}

func (f *waitingCluster) RetirePeer(_ context.Context, r *pb.RetirePeerRequest) (*pb.RetirePeerResponse, error) {
	if r.Wait && f.waits.Add(1) <= 2 {
		return &pb.RetirePeerResponse{WaitMs: 1, WaitReason: "programs are slow"}, nil
	}
	return &pb.RetirePeerResponse{Id: "n3-1", FailureTolerance: new(uint32(0))}, nil
}

func (f *waitingCluster) TokenList(context.Context, *pb.TokenListRequest) (*pb.TokenListResponse, error) {
	return &pb.TokenListResponse{}, nil
}

func TestRetirePeerWaitsUnlessAFlagSaysOtherwise(t *testing.T) {
	t.Parallel()
	const waiting = "waiting 1s before retiring n3, because programs are slow\n"
	for _, c := range []struct{ flags, stdout, stderr string }{
		{"", "failure tolerance is now 0.", waiting},
		{"-o json", `"failure_tolerance": 0`, waiting},
		{"--no-wait", "n3-1 is retired", ""},
		{"--untrusted", "remembered members", ""},
	} {
		t.Run(c.flags, func(t *testing.T) {
			t.Parallel()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			f := &waitingCluster{}
			s := grpc.NewServer()
			pb.RegisterMembershipServer(s, f)
			pb.RegisterAccessServer(s, f)
			go func() { _ = s.Serve(l) }()
			t.Cleanup(s.Stop)

			code, stdout, stderr := clitest.Run(t, nil, strings.Fields("operator raft retire-peer n3 --addr "+l.Addr().String()+" "+c.flags)...)
			if code != cli.ExitOK || !strings.Contains(stdout, c.stdout) || stderr != c.stderr {
				t.Errorf("exit code %d: %s%s", code, stdout, stderr)
			}
		})
	}
}
