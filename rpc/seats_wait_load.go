package rpc

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file keeps waiters cheap. The leader responds to most of their requests without a command, and it asks them to return
// later if it is busy.

// attempt submits a waiting checkout once. It needs no command if the checkout would only keep waiting. Each attempt has a
// separate timeout, because the deadline of ctx covers the whole wait.
func (h *seatsService) attempt(ctx context.Context, x *waitingCheckout) (cluster.Applied, error) {
	cmd := x.cmd
	var r lease.Repetition
	var repeats bool
	var leeway lease.Leeway
	h.s.cfg.Node.ReadStale(func(ld *lease.Ledger) {
		if r, repeats = ld.Repetition(cmd); repeats {
			leeway, _ = ld.Leeway(cmd.Tenant, cmd.Session.ID, cmd.Items)
		}
	})

	if repeats && isSameDeadline(r.Reply.Place.Remaining, cmd.Wait) {
		if r.Needless && h.s.cfg.Node.Leading() {
			r.Reply.Session.Heartbeat = min(r.Reply.Session.Heartbeat, leeway.TTL/lease.HeartbeatFraction)
			return cluster.Applied{Reply: &r.Reply}, r.Reply.Refusal
		}
		cmd.Wait = max(cmd.Wait, r.Reply.Place.Remaining) // a shorter wait would make every node try all waiters of the feature again
	}
	ctx, cancel := context.WithTimeout(ctx, h.s.cfg.RequestTimeout)
	defer cancel()
	return h.s.replicate(ctx, cmd)
}

// isSameDeadline reports whether a queue entry lasts as long as a repeated request asks for, and hardly longer. The two
// differ by the delays of the requests, and because cluster time is slow and advances in steps.
func isSameDeadline(remaining, asked time.Duration) bool {
	// A wait beyond lease.MaxWait is cut to that limit in each request, so it counts down only within one poll. Each recorded
	// heartbeat extends its queue entry.
	if asked > lease.MaxWait-MaxWait {
		return remaining > asked/2
	}
	return asked <= remaining && remaining <= asked+min(asked/2, 2*time.Second+asked/100)
}

// pollStep is the interval at which polls end. Waking up costs a node more than responding does, so it wakes up once for several.
const pollStep = 100 * time.Millisecond

// endOfWait returns when a waiting request gets its response at the latest. A long poll ends up to one pollStep early, if its
// queue entry remains for the client's next request.
func endOfWait(now time.Time, wait, keep time.Duration) time.Time {
	end := now.Add(wait)
	if keep <= wait || wait < 50*pollStep {
		return end
	}
	return end.Add(-end.Sub(end.Truncate(pollStep))) // Truncate alone would drop the monotonic clock reading
}

// streamsPerConnection returns how many calls a connection can carry. A raised limits.waiting needs more of them, because all
// waiters can arrive through one follower.
func streamsPerConnection(waiters int) int {
	if waiters > MaxStreams*3/4 {
		return 2 * MaxStreams
	}
	return MaxStreams
}

// uncountedWaits is how many waiting requests of a connection do not count toward its limit on requests in flight. A follower's
// connection therefore has room for starts even if it carries all the waiters that it may, and still has streams for heartbeats.
func uncountedWaits(streams int) int { return streams / 4 }

// waitsPerConnection returns how many requests may wait on a connection that has the given limit on requests in flight. One
// tenant's share equals that limit, as long as a quarter of the streams remains for other requests.
func waitsPerConnection(inFlight, streams int) int {
	return min(inFlight*4/3, streams-uncountedWaits(streams))
}

// enterConnection adds a request to a connection's requests in flight, and returns how many of them count toward its limit.
func (s *Server) enterConnection(conn *listener.Peer) int64 {
	return conn.InFlight.Add(1) - min(conn.Waiting.Load(), int64(uncountedWaits(s.streams)))
}

func countWaiting(conn *listener.Peer, by int64) {
	if conn != nil {
		conn.Waiting.Add(by)
	}
}

// maxDeferral is the longest time for which a busy node sends a waiter away. A free seat can stay unused for that long.
const maxDeferral = 15 * time.Second

// deferWaiter refuses a repeated checkout that could only keep waiting, if the node is busy. It lets the checkout through
// if the client has a seat to collect, or might otherwise return after its queue entry has expired.
func (s *Server) deferWaiter(pass *admission.Pass, tenant string, req any) error {
	r, ok := req.(*pb.CheckoutRequest)
	if !ok || queueTimeOf(r) == 0 || r.GetSessionId() == "" || r.GetSeq() == 1 || !pass.Busy() {
		return nil
	}
	session, sessionErr := decode.SessionRef(r.GetSessionId(), r.GetSessionSecret(), r.GetIncarnation(), r.GetSeq())
	items, itemsErr := decode.Items(r, r.Count != nil)
	if sessionErr != nil || itemsErr != nil {
		return nil // the handler reports the error
	}

	var leeway lease.Leeway
	var waits bool
	s.cfg.Node.ReadStale(func(ld *lease.Ledger) { leeway, waits = ld.Leeway(tenant, session.ID, items) })
	after := min(maxDeferral, leeway.TTL/lease.HeartbeatFraction)
	latest := after * 3 / 2 // SDKs add up to half as jitter
	if !waits || leeway.Silent+latest >= leeway.TTL || 2*latest >= queueTimeOf(r) {
		return nil
	}
	return pass.Defer(after)
}
