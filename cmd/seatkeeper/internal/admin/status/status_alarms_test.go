package status_test

import (
	"context"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// expiringServer has seats that have expired, seats that expire soon, and seats that expire later.
type expiringServer struct{ pb.UnimplementedClusterServer }

func (expiringServer) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	ends := []*pb.PoolEnd{{Seats: 1, At: "2026-02-01T00:00:00Z"}, {Seats: 2, At: "2026-03-14T00:00:00Z"}, {Seats: 3, At: "2026-05-01T00:00:00Z"}}
	return &pb.StatusResponse{Leader: "n1", Calendar: "2026-03-01T00:00:00Z", Pools: []*pb.PoolStatus{{Feature: "cad", Ends: ends}}}, nil
}
