package operator_test

import (
	"context"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// upgradingCluster is a mock cluster at log version 7.
type upgradingCluster struct {
	pb.UnimplementedClusterServer

	// leader and follower are the highest log versions that the two nodes support, or 0 for an unreachable node.
	leader, follower uint32
}

func (f *upgradingCluster) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{Leader: "n1", LogVersion: 7, Nodes: []*pb.NodeStatus{
		{Id: "n1", Role: "leader", LogVersion: f.leader},
		{Id: "n2", Role: "follower", LogVersion: f.follower},
	}}, nil
}

func TestUnfinishedUpgradeAnnouncesThePointOfNoReturnOnStandardError(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name             string
		leader, follower uint32
		format           string
		warns            bool
	}{
		{"the leader is left", 7, 8, "table", true},
		{"an unreachable node is left", 8, 0, "table", true},
		{"no node is upgraded", 7, 7, "table", false},
		{"a node is down without an upgrade", 7, 0, "table", false},
		{"a script reads JSON", 7, 8, "json", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			s := grpc.NewServer()
			pb.RegisterClusterServer(s, &upgradingCluster{leader: c.leader, follower: c.follower})
			go func() { _ = s.Serve(l) }()
			t.Cleanup(s.Stop)
			code, stdout, stderr := clitest.Run(t, nil, "--addr", l.Addr().String(), "operator", "upgrade", "-o", c.format)
			if code != cli.ExitOK || strings.Contains(stdout, "downgrade") {
				t.Errorf("exit code %d, and on standard output:\n%s", code, stdout)
			}
			for _, words := range []string{"last node", "downgrade", "seatkeeper snapshot save "} {
				if strings.Contains(stderr, words) != c.warns {
					t.Errorf("standard error is %q, want %q in it: %v", stderr, words, c.warns)
				}
			}
		})
	}
}
