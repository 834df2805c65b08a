package bench

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// proberPause is the delay between a failed attempt and trying the next node.
	proberPause = 2 * time.Millisecond
	// proberBound is the timeout of one attempt. The timeout can be short, because a dead node or a follower fails the
	// request immediately.
	proberBound = 250 * time.Millisecond
)

// prober is a gRPC client that tries the nodes in turn until a request succeeds. A prober keeps its session when a
// request fails. If the outcome of a request is unknown, the prober retries with the same sequence number, as every
// client must. Retrying with a new sequence number would leak a seat for each response that is lost in a crash.
type prober struct {
	h    *holder
	at   int // index of the node to try next
	held []*pb.LeaseRef
	// pending is set while the outcome of the latest request is unknown.
	pending bool
}

func (w *Wire) newProber(i, clients int) *prober {
	return &prober{h: w.newHolder(i, clients, w.target.Feature), at: i}
}

// work checks a seat out and in repeatedly until ctx is done.
func (p *prober) work(ctx context.Context, first *firstAck) {
	for ctx.Err() == nil {
		sent := time.Now()
		taking := len(p.held) == 0
		err := p.try(ctx)
		switch {
		case err != nil:
			if taking {
				first.failed(err)
			}
			load.Sleep(ctx, proberPause)
		case taking:
			first.acked(sent)
		}
	}
}

// try sends one request to one node. The request is a check-in if the prober holds a lease, and a checkout otherwise.
// After an error, the caller should try again.
func (p *prober) try(ctx context.Context) error {
	nodes := p.h.w.target.Addresses
	cc, err := p.h.w.to(nodes[p.at%len(nodes)], 0)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(p.h.w.target.signed(ctx), proberBound)
	defer cancel()
	h, seats := p.h, pb.NewSeatsClient(cc)
	if !p.pending {
		h.seq, p.pending = h.seq+1, true
	}
	if len(p.held) > 0 {
		_, err = seats.Checkin(ctx, &pb.CheckinRequest{SessionId: h.id, SessionSecret: h.secret, Incarnation: h.incarnation, Seq: h.seq,
			Refs: p.held, Tenant: h.tenant})
	} else {
		var answer *pb.CheckoutResponse
		answer, err = seats.Checkout(ctx, &pb.CheckoutRequest{Items: h.items, User: h.user, Host: "bench",
			SessionId: h.id, SessionSecret: h.secret, Incarnation: h.incarnation, Seq: h.seq, Tenant: h.tenant})
		if err == nil {
			p.pending = false
			for _, l := range answer.Leases {
				p.held = append(p.held, &pb.LeaseRef{Id: l.Id, FencingToken: l.FencingToken})
			}
			if len(p.held) == 0 { // an earlier attempt was granted, and its lease has since expired
				return &load.Reasoned{Reason: "lost", Err: errors.New("the seat was reclaimed before the client learned of the grant")}
			}
			return nil
		}
	}
	return p.handleResult(err)
}

// handleResult updates the prober's state after a check-in or a failed checkout.
func (p *prober) handleResult(err error) error {
	if err == nil {
		p.pending, p.held = false, nil
		return nil
	}
	r := reasonOf(err)
	switch {
	case r.Reason == notLeader, r.Reason == unknownOutcome, r.Reason == "":
	case r.Reason == overloaded: // the request was not applied, so its sequence number can be reused
	case isTransport(r):
	case r.Reason == sessionUnknown || r.Reason == staleRequest:
		p.h.newSession()
		p.pending, p.held = false, nil
	default: // the server would repeat this denial for the same sequence number, so use a new number
		p.pending, p.held = false, nil
	}
	p.at++
	return r
}

// isTransport reports whether a request failed without a response from a server, so that its outcome is unknown.
func isTransport(r *load.Reasoned) bool { return strings.HasPrefix(r.Reason, transportReason) }
