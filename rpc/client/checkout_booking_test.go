package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// lossyQueueServer cancels a booking, but loses the response.
type lossyQueueServer struct {
	pb.UnimplementedQueueServer
	canceled atomic.Bool
}

func (q *lossyQueueServer) BookingCancel(context.Context, *pb.BookingCancelRequest) (*pb.BookingCancelResponse, error) {
	if !q.canceled.Swap(true) {
		return nil, status.Error(codes.Unavailable, "connection reset")
	}
	return nil, problem(codes.NotFound, lease.BookingUnknown, true, 0)
}

func TestCancelingABookingOfSeatsSucceedsEvenIfTheResponseIsLost(t *testing.T) {
	listener, server := bufconn.Listen(1<<16), grpc.NewServer()
	pb.RegisterQueueServer(server, &lossyQueueServer{})
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	c, err := New(Config{Addresses: []string{"a:1"}, Dial: func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	request := &pb.BookingCancelRequest{Id: "job-1"}
	if answer, err := c.Queue().BookingCancel(t.Context(), request); err != nil || answer.Booking.GetId() != "job-1" {
		t.Errorf("%v, %v", answer, err)
	}
	if _, err := c.Queue().BookingCancel(t.Context(), request); ReasonOf(err) != lease.BookingUnknown {
		t.Errorf("canceling it again: %v", err)
	}
}
