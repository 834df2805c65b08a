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

// leaveQueue removes the queue entry of an abandoned checkout in the background. If the request fails, the entry is
// removed when its deadline passes or the session closes. If the cluster grants the abandoned checkout in the meantime,
// a heartbeat releases the seats.
func (s *Session) leaveQueue(ticket uint64) {
	s.mu.Lock()
	req := &pb.QueueLeaveRequest{SessionId: s.id.String(), SessionSecret: s.secret, Incarnation: s.incarnation, Ticket: ticket, Tenant: s.c.cfg.Tenant}
	over := s.over != nil
	p := s.plan(leavePolicy)
	s.mu.Unlock()
	if ticket == 0 || over {
		return // there is no entry, or closing the session removes it
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.c.cfg.CallTimeout)
	go func() {
		defer cancel()
		_, _ = s.c.do(ctx, p, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) error {
			_, err := pb.NewQueueClient(cc).QueueLeave(ctx, req, opts...)
			return err
		})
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
