package client

import (
	"context"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Queue returns the gRPC client for the wait queue and bookings. See [Client.Seats] for retries.
func (c *Client) Queue() pb.QueueClient { return pb.NewQueueClient(c) }

// wait counts a checkout as in progress until stopWaiting is called. While a checkout is in progress, heartbeats do not
// release unknown leases, because those leases may have been granted to the checkout.
func (s *Session) wait() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting++
}

func (s *Session) stopWaiting() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting--
}

// queueObserver is the context key of a function that gets the queue position of one checkout.
type queueObserver struct{}

// noteQueued handles a response that says that the checkout was queued. It saves the ID of the queue entry and passes
// the queue position to OnQueued.
func (s *Session) noteQueued(w *pendingCheckout, e *Error) {
	if e == nil || e.ticket == 0 {
		return
	}
	w.ticket = e.ticket
	if e.Position == 0 { // the request has failed, but its entry remains
		return
	}

	if w.onQueued != nil {
		w.onQueued(e.Position)
	}
	if s.cfg.OnQueued != nil {
		s.cfg.OnQueued(e.Position)
	}
}

// leaveQueue removes the queue entry of a failed checkout in the background. If the request fails, the entry is removed
// when its deadline passes or the session closes. If the cluster may have granted the checkout (doubt), a heartbeat follows
// and releases the seats.
func (s *Session) leaveQueue(ticket uint64, failure error, doubt bool) {
	if reasonIs(failure, Unauthenticated) {
		ticket = 0 // the heartbeat would be refused too, so this request must also release what has been granted
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	req := &pb.QueueLeaveRequest{SessionId: s.id.String(), SessionSecret: s.secret, Incarnation: s.incarnation, Ticket: ticket, Tenant: s.c.cfg.Tenant}
	p := s.leavingPlan(leavePolicy)
	if s.over != nil {
		return // closing the session removes the entry
	}

	go func() {
		_, _ = s.c.do(s.ctx, p, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) error {
			_, err := pb.NewQueueClient(cc).QueueLeave(ctx, req, opts...)
			return err
		})
		if doubt {
			s.resolveDoubt()
		}
	}()
}

func refusedOf(list []*pb.RefusedItem) (out []Refused) {
	for _, r := range list {
		out = append(out, Refused{
			Item: Item{Feature: r.Feature, Version: r.Version, Count: int(r.Count)},
			Err:  &Error{Reason: lease.Reason(r.Reason), Message: r.Message, Final: r.Final},
		})
	}
	return out
}
