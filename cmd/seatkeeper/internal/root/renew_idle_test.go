package root_test

import (
	"context"
	"slices"
	"testing"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// reclaimingCluster is a mock cluster whose heartbeats report one idle lease and one killed lease as lost.
type reclaimingCluster struct {
	pb.UnimplementedSeatsServer
	checkIns chan *pb.CheckinRequest
}

func (reclaimingCluster) Renew(context.Context, *pb.RenewRequest) (*pb.RenewResponse, error) {
	return &pb.RenewResponse{Lost: []*pb.LostLease{{Id: 7, Reason: "timeout"}, {Id: 8, Reason: "removed_by_admin"}}}, nil
}

func (c reclaimingCluster) Checkin(_ context.Context, r *pb.CheckinRequest) (*pb.CheckinResponse, error) {
	c.checkIns <- r
	return &pb.CheckinResponse{}, nil
}

func TestRenewConfirmsTheLossOfAnIdleSeat(t *testing.T) {
	t.Parallel()
	c := reclaimingCluster{checkIns: make(chan *pb.CheckinRequest, 1)}
	s := grpc.NewServer()
	pb.RegisterSeatsServer(s, c)
	env := map[string]string{"SEATKEEPER_ADDR": serveOnLoopback(t, s), "SEATKEEPER_SESSION_SECRET": "secret"}

	code, _, stderr := clitest.Run(t, env, "renew", "--session", "0123456789abcdef0123456789abcdef", "--idle", "20m")
	if code != 1 || len(c.checkIns) != 1 {
		t.Fatalf("exit code %d after %d check-ins: %s", code, len(c.checkIns), stderr)
	}
	if r := <-c.checkIns; r.Close || !slices.Equal(r.LeaseIds, []uint64{7}) {
		t.Errorf("the check-in is %v, want only lease 7", r)
	}
}
