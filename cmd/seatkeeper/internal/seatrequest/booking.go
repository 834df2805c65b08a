package seatrequest

import (
	"context"
	"errors"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/internal/sleep"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// BookingQueueTTL is how long a booking stays in the wait queue after the last request for it. The TTL gives the
// waiting command enough time to find a new leader. If the waiting command is killed, its queue entry can block other
// clients until the TTL expires.
const BookingQueueTTL = 20 * time.Second

// CheckBookingTimes validates the values of --for and --wait.
func CheckBookingTimes(span, wait time.Duration) error {
	if span < lease.MinBooking || span > lease.MaxBooking {
		return cli.Usagef("--for %s is out of range: a booking lasts %s to %s", span, lease.MinBooking, lease.MaxBooking)
	}
	_, err := WaitMillis(wait)
	return err
}

// DialForBooking returns a connection whose request timeout allows HoldBooking to wait for the given time.
func DialForBooking(a *cli.App, wait time.Duration) (*cli.Conn, error) {
	return a.Dial(min(wait, WaitPoll))
}

// HoldBooking creates or extends a booking, and waits up to the given time for its seats. It returns the client's error.
func HoldBooking(ctx context.Context, a *cli.App, c *cli.Conn, req *pb.BookingHoldRequest, span, wait time.Duration) (*pb.BookingHoldResponse, error) {
	req.Tenant, req.ForMs = a.Cfg.Client.Tenant, uint64(span.Milliseconds())
	until := time.Now().Add(wait)
	if wait > 0 {
		req.QueueMs = uint32(BookingQueueTTL.Milliseconds())
	}
	answer, err := c.Client.Queue().BookingHold(ctx, req)
	if reason := client.ReasonOf(err); wait > 0 && (reason == lease.InQueue || reason == lease.Overloaded) {
		return awaitBooking(ctx, a, c, req, until, err)
	}
	return answer, err
}

// awaitBooking retries a denied booking, even during an outage, until the seats are booked or the deadline passes. The
// booking is removed from the wait queue when the deadline passes or a signal interrupts the command.
func awaitBooking(ctx context.Context, a *cli.App, c *cli.Conn, req *pb.BookingHoldRequest, until time.Time, refusal error) (answer *pb.BookingHoldResponse, err error) {
	report, queued := QueuePrinter(a), false
	var e *client.Error
	for err = refusal; errors.As(err, &e) && !e.Final && req.QueueMs > 0 && ctx.Err() == nil; {
		if e.Reason == lease.InQueue {
			queued = true
			report(e.Position)
		} else {
			sleep.For(ctx, min(retryPause, time.Until(until)))
		}
		left := max(0, time.Until(until))
		req.WaitMs = uint32(min(left, WaitPoll).Milliseconds())
		if left <= WaitPoll {
			req.QueueMs = 0
		}
		answer, err = c.Client.Queue().BookingHold(ctx, req)
	}
	if err != nil && ctx.Err() != nil && queued {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), ReturnTimeout)
		defer cancel()
		_, _ = c.Client.Queue().BookingCancel(ctx, &pb.BookingCancelRequest{Id: req.Id, Tenant: req.Tenant}) // if this fails, the queue entry expires
	}
	return answer, err
}
