package status_test

import (
	"context"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// expiringServer has seats that have expired, seats that expire soon, and seats that expire later.
type expiringServer struct{ pb.UnimplementedClusterServer }

func (expiringServer) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	ends := []*pb.PoolEnd{{Seats: 1, At: "2026-02-01T00:00:00Z"}, {Seats: 2, At: "2026-03-14T00:00:00Z"}, {Seats: 3, At: "2026-05-01T00:00:00Z"}}
	return &pb.StatusResponse{Leader: "n1", Calendar: "2026-03-01T00:00:00Z", Pools: []*pb.PoolStatus{{Feature: "cad", Ends: ends}}}, nil
}

func TestStatusFindsTheAlarmsOfAServerThatSendsNoList(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterClusterServer(server, expiringServer{})
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()

	code, stdout, stderr := clitest.Run(t, nil, "status", "--addr", listener.Addr().String())
	if code != 0 || strings.Count(stdout, "alarm: ") != 2 || !strings.Contains(stdout, "within 13 days (last valid day 2026-03-13): 2 of 2 seats of cad") {
		t.Errorf("exit code %d:\n%s%s", code, stdout, stderr)
	}
}
