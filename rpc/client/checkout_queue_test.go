package client

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The cluster may have granted the entry meanwhile. No heartbeat can release those seats, but a request without a ticket does.
func TestWaiterWhoseAccessTokenIsRefusedAlsoGivesUpItsOffers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		queued, _ := status.New(codes.ResourceExhausted, "queued").WithDetails(&pb.Problem{Reason: string(lease.InQueue), Ticket: 7, Position: 1})
		var tickets []uint64
		f.before = func(_ string, req any) error {
			if leave, ok := req.(*pb.QueueLeaveRequest); ok {
				f.set(func() { tickets = append(tickets, leave.Ticket) })
				return nil
			}
			if checkout, ok := req.(*pb.CheckoutRequest); ok && checkout.Seq == 1 {
				return queued.Err()
			}
			return problem(codes.Unauthenticated, Unauthenticated, true, 0)
		}
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		if _, err := s.CheckoutWait(t.Context(), time.Hour, Item{Feature: "cad"}); !reasonIs(err, Unauthenticated) {
			t.Fatal(err)
		}

		time.Sleep(time.Second)
		f.set(func() {
			if !slices.Equal(tickets, []uint64{0}) {
				t.Errorf("the program left the queue with the tickets %v, want one request without a ticket", tickets)
			}
		})
	})
}
