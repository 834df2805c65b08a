package gateway

import (
	"context"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// seatsClient refuses a repeated checkout whose leases have been lost, so that status 200 always means that the caller
// has its seats. The gRPC response lists the lost leases instead, because released Go SDKs drop all seats of their
// session when a checkout is refused with "fenced".
type seatsClient struct{ pb.SeatsClient }

func (c seatsClient) Checkout(ctx context.Context, r *pb.CheckoutRequest, opts ...grpc.CallOption) (*pb.CheckoutResponse, error) {
	answer, err := c.SeatsClient.Checkout(ctx, r, opts...)
	if refusal := apierror.LostSince(answer); refusal != nil {
		return nil, apierror.Refused(refusal).Err()
	}
	return answer, err
}
