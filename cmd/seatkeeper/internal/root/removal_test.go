package root_test

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// leaverCluster is a mock cluster in which a user has one access token, and what the response to Kill describes.
type leaverCluster struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedAccessServer
	has      *pb.KillResponse // nil means too many leases
	canceled chan struct{}
}

func startLeaverCluster(t *testing.T, has *pb.KillResponse) (*leaverCluster, map[string]string) {
	c := &leaverCluster{has: has, canceled: make(chan struct{}, 1)}
	s := grpc.NewServer()
	pb.RegisterClusterServer(s, c)
	pb.RegisterAccessServer(s, c)
	return c, map[string]string{"SEATKEEPER_ADDR": serveOnLoopback(t, s)}
}

func (c *leaverCluster) TokenRevoke(context.Context, *pb.TokenRevokeRequest) (*pb.TokenRevokeResponse, error) {
	return &pb.TokenRevokeResponse{Revoked: []*pb.AccessToken{{}}}, nil
}

func (c *leaverCluster) Kill(_ context.Context, r *pb.KillRequest) (*pb.KillResponse, error) {
	if c.has == nil {
		return nil, clitest.ProblemError(codes.InvalidArgument, "invalid", "more than 10000 leases match; narrow the selection")
	}
	if !r.DryRun && r.User == "ann" {
		c.canceled <- struct{}{}
	}
	return c.has, nil
}

func TestRemovalOfAUserWithoutLeasesEndsTheWaitsAndNamesTheBookings(t *testing.T) {
	t.Parallel()
	c, env := startLeaverCluster(t, &pb.KillResponse{CanceledWaits: 8, BookingNote: new("ann still has job-7")})
	for _, line := range []string{"token revoke --user ann", "kill --user ann"} {
		code, stdout, stderr := clitest.Run(t, env, strings.Fields(line)...)
		if text := stdout + stderr; code != 0 || !strings.Contains(text, "8 waiting requests") || !strings.Contains(text, "job-7") {
			t.Errorf("%s: exit code %d\n%s", line, code, text)
		}
	}
	if len(c.canceled) == 0 {
		t.Error("kill sent only a dry run")
	}
}

func TestRevokingAUsersTokensMentionsLeasesThatAreTooManyToList(t *testing.T) {
	t.Parallel()
	_, env := startLeaverCluster(t, nil)
	if code, _, stderr := clitest.Run(t, env, "token", "revoke", "--user", "ann"); code != 0 || !strings.Contains(stderr, "ann still holds") {
		t.Errorf("exit code %d\n%s", code, stderr)
	}
}
