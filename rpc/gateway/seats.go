package gateway

import (
	"context"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// seatsClient makes the JSON API refuse a retried checkout if its leases have been lost in the meantime. Status 200
// therefore always means that the caller has its seats. The gRPC API succeeds instead and lists the lost leases. A
// refusal would be harmful there, because the Go SDK drops all seats of a session when a checkout fails with
// "fenced".
type seatsClient struct{ pb.SeatsClient }

func (c seatsClient) Checkout(ctx context.Context, r *pb.CheckoutRequest, opts ...grpc.CallOption) (*pb.CheckoutResponse, error) {
	answer, err := c.SeatsClient.Checkout(ctx, r, opts...)
	if refusal := apierror.LostSince(answer); refusal != nil {
		return nil, apierror.Refused(refusal).Err()
	}
	return answer, err
}
