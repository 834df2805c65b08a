package client

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// maxPoll bounds how long one request waits for seats at a node, so that a dead path is
// noticed.
const maxPoll = 5 * time.Second

// QueueMargin is how much longer than the wait a place in the queue is kept: so the last
// request, which does not wait, finds it and ends it. A wait without seats is one denial.
const QueueMargin = 2 * time.Second

// straggle is how long the request that opens a session may still be on its way after its
// caller gave up: the next one may overtake it. Until then "session unknown" is not believed:
// under an id that was dropped it would take a seat that nobody knows of.
const (
	straggle      = 500 * time.Millisecond
	stragglePause = 50 * time.Millisecond
)

// Checkout takes seats for every item or for none. Asking again for what the session
// holds gives the same lease. No free seat is an *Error with lease.NoSeats at once.
func (s *Session) Checkout(ctx context.Context, items ...Item) ([]*Lease, error) {
	return s.CheckoutWait(ctx, 0, items...)
}

// CheckoutWait is Checkout that waits for seats up to wait, or until ctx ends. It has a
// place in the cluster's queue, which it keeps across changes of leader; when the time is
// over the error is lease.NoSeats. Other calls of the session do not wait for it.
func (s *Session) CheckoutWait(ctx context.Context, wait time.Duration, items ...Item) ([]*Lease, error) {
	leases, _, err := s.checkout(ctx, wait, false, items)
	return leases, err
}

// Refused is an item that a partial checkout did not get, and why.
type Refused struct {
	Item Item
	Err  *Error
}

// CheckoutPartial takes seats for the items that can be had now, and says why not for the
// others. It fails when there is none.
func (s *Session) CheckoutPartial(ctx context.Context, items ...Item) ([]*Lease, []Refused, error) {
	return s.checkout(ctx, 0, true, items)
}

// fromCluster asks until there are seats, a refusal that stands, or no time left.
func (s *Session) fromCluster(ctx context.Context, wait time.Duration, partial bool, items []Item) ([]*Lease, []Refused, error) {
	ctx, cancel := s.within(ctx, wait)
	defer cancel()
	w := &wish{items: items, partial: partial, booking: s.cfg.Booking}
	doubt := false // a try that nobody answered may have taken the seats
	defer func() {
		if w.asked {
			s.stopWaiting()
		}
		if doubt {
			s.showDoubt()
		}
	}()
	until := s.c.now().Add(wait)
	restarted := false
	for n := 0; ; n++ {
		left := max(until.Sub(s.c.now()), 0)
		leases, refused, err := s.checkoutOnce(ctx, left, w)
		e, _ := err.(*Error)
		s.noteQueued(w, e)
		doubt = e != nil && !endsDoubt(e.Reason) && (doubt || e.doubted)
		switch {
		case e == nil:
			return leases, refused, err
		case w.again:
			w.again = false
			continue
		case e.Reason == lease.BookingUnknown && s.cfg.BookingOptional && w.booking != "":
			w.booking = ""
			continue
		case len(w.passed) > 0 && (e.Reason == Unreachable || slices.Contains(maybeElsewhere, e.Reason)):
			return nil, nil, w.rejected // no other cluster has it
		case e.Reason == lease.SessionUnknown && s.awaitOpening(ctx):
			continue
		case e.Reason == lease.SessionUnknown && !restarted:
			restarted = true // a new session was minted: ask with that
			continue
		case e.Reason == lease.Invalid && s.returnStrays(ctx, items):
			continue // what was in the way has been given back
		case e.Reason == lease.Overloaded:
			restarted = false
			if s.c.pause(ctx, e.RetryAfter, n, s.c.cfg.RetryInterval) != nil {
				return nil, nil, s.cutShort(ctx, w, e.unsure(doubt))
			}
			continue
		case !waitable(e) || left == 0:
			s.leaveQueue(w.ticket)
			return nil, nil, e.unsure(doubt)
		}
		restarted = false
		if e.Reason == lease.InQueue {
			doubt = true // its place may be served at any time
			if s.stand(ctx, until, w) {
				n = -1
				continue
			}
		}
		left = max(until.Sub(s.c.now()), 0)
		if sleep(ctx, min(backoffWithHint(e.RetryAfter, n, s.c.cfg.RetryInterval, s.c.jitter()), left)) != nil {
			return nil, nil, s.cutShort(ctx, w, e)
		}
	}
}

// cutShort ends a checkout that still wanted to ask. If its context has ended, that is the
// cause of e, its last refusal.
func (s *Session) cutShort(ctx context.Context, w *wish, e *Error) error {
	s.leaveQueue(w.ticket)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over != nil {
		return s.over
	}
	told := *e
	told.Cause = ctx.Err()
	return &told
}

// stand waits at a node until the place in the queue has ended or the time is over. Others
// have the session's turn meanwhile, and may return a seat before the answer with it is here:
// so the request has no number, its answer is only a sign, and the caller asks again. False:
// no node let it wait.
func (s *Session) stand(ctx context.Context, until Instant, w *wish) bool {
	for {
		began := s.c.now()
		left := until.Sub(began)
		if left <= 0 {
			return true
		}
		s.mu.Lock()
		n := s.identity(min(left, maxPoll))
		s.mu.Unlock()
		n.plan.laps, n.plan.returnBusy = 1, true
		req := s.request(n, w, left)
		req.WaitMs = uint32(min(left, maxPoll).Milliseconds())
		_, err := s.c.do(ctx, n.plan, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) error {
			_, err := s.c.seatsOver(cc).Checkout(ctx, req, opts...)
			return err
		})
		e, _ := err.(*Error)
		s.noteQueued(w, e)
		switch {
		case e == nil:
			return true
		case e.Reason != lease.InQueue:
			return endsDoubt(e.Reason) && e.Reason != UnknownOutcome
		case s.c.now().Sub(began) < min(left, maxPoll)/2:
			return false
		}
	}
}

// awaitOpening waits a moment if the request that opens the session may still be on its way.
func (s *Session) awaitOpening(ctx context.Context) bool {
	s.mu.Lock()
	doubt := s.doubtUntil != 0
	if s.c.now() >= s.doubtUntil && s.over != nil {
		doubt = false // nobody mints another
	}
	s.mu.Unlock()
	return doubt && sleep(ctx, stragglePause) == nil
}

// returnStrays gives back what the cluster counts as the session's and nobody here holds: the seats
// of a checkout that was given up, of a check-in that did not get through, or of the run before.
// Whoever asks for another number of them is refused, and has nothing to check in. The caller
// counts in waiting. It is false when nothing was given back.
func (s *Session) returnStrays(ctx context.Context, items []Item) bool {
	s.mu.Lock()
	s.letGoUnasked(func(h *holding) bool {
		return slices.ContainsFunc(items, func(it Item) bool { return it.Feature == h.feature && max(1, it.Count) != h.count })
	})
	back := s.toReturn()
	s.mu.Unlock()
	if len(back) == 0 {
		select {
		case s.calls <- struct{}{}: // with no numbered request beside it, a heartbeat shows them
		case <-ctx.Done():
			return false
		}
		s.stopWaiting() // the refusal ended its place in the queue: no lease comes from there
		err := s.Renew(ctx)
		s.wait()
		<-s.calls
		if err != nil {
			return false
		}
		s.mu.Lock()
		back = s.toReturn()
		s.mu.Unlock()
	}
	return len(back) > 0 && s.giveAllBack(ctx, back) == nil
}

// endsDoubt says whether an answer for this reason also tells what became of the session's
// earlier requests. Who was turned away before the rules were asked knows nothing of them.
func endsDoubt(r lease.Reason) bool {
	switch r {
	case lease.Overloaded, Unreachable, NotLeader:
		return false
	}
	return true
}

// waitable says whether a seat may come free for this refusal.
func waitable(e *Error) bool {
	switch e.Reason {
	case lease.NoSeats, lease.SessionsExceeded, lease.MaxReached, lease.ReservedForOthers, lease.InQueue:
		return !e.Final
	}
	return false
}

// wish is what a checkout asks for, as often as it takes. From its first try on it counts as
// waiting: the seats of an answer that was lost are to be there for the next one.
type wish struct {
	items   []Item
	partial bool
	booking string
	asked   bool
	ticket  uint64 // of its place in the queue
	// rejected is why seats that it got were given back, again says that another try may do better,
	// and passed are the clusters that it leaves out then.
	rejected *Error
	again    bool
	passed   []string
}

// request asks for the wish; with time left it has a place in the queue, kept a little longer.
func (s *Session) request(n numbering, w *wish, left time.Duration) *pb.CheckoutRequest {
	if left > 0 {
		left = min(left+QueueMargin, lease.MaxWait)
	}
	p := s.cfg.Principal
	return &pb.CheckoutRequest{Items: wireItems(w.items), User: p.User, Host: p.Host, Display: p.Display,
		VendorDefined: p.VendorDefined, Project: p.Project, InstanceId: s.cfg.InstanceID, Tenant: s.c.cfg.Tenant,
		SessionId: n.id, SessionSecret: n.secret, Incarnation: n.incarnation, Seq: n.seq,
		QueueMs: uint32(left.Milliseconds()), Booking: w.booking, Partial: w.partial}
}

// checkoutOnce asks once, without waiting at the node. With time left a refusal that waits for
// seats is a place in the queue.
func (s *Session) checkoutOnce(ctx context.Context, left time.Duration, w *wish) ([]*Lease, []Refused, error) {
	n, err := s.enter(ctx)
	if err != nil {
		return nil, nil, err
	}
	if !w.asked { // before that nothing can have come of it
		w.asked = true
		s.wait()
	}
	req := s.request(n, w, left)
	n.plan.returnBusy = true
	n.plan.starting = n.plan.starting && left == 0
	n.plan.passed = w.passed
	challenge := s.c.examiner.Challenge()
	req.Nonce, req.KnownLicenses = challenge.Nonce, challenge.Known
	var resp *pb.CheckoutResponse
	a, err := s.c.do(ctx, n.plan, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) (err error) {
		resp, err = s.c.seatsOver(cc).Checkout(ctx, req, opts...)
		return err
	})
	var ev evidence
	if err == nil {
		if ev = s.c.examine(challenge, resp.Proof); ev.statement != nil {
			ev.seats, ev.err = s.c.examiner.Granted(ev.statement, n.id, w.items, resp.Leases)
		}
	}
	s.mu.Lock()
	if err = s.exit(n, a, err); err != nil {
		if e, ok := err.(*Error); ok && e.Reason == lease.Fenced {
			err = s.fence(e)
		}
		s.mu.Unlock()
		return nil, nil, err
	}
	if ev.err != nil {
		s.mu.Unlock()
		return nil, nil, s.reject(ctx, n.gen, w, resp, ev.err)
	}
	leases, late := s.grant(a.sent, w.items, resp, ev)
	s.nudgeFor(leases)
	s.mu.Unlock()
	if missing := len(w.items) - len(leases); missing > 0 && (!w.partial || len(leases) == 0 || len(resp.Refused) < missing) {
		for _, l := range leases {
			_ = l.CheckIn(ctx)
		}
		return nil, nil, &Error{Reason: lease.Fenced, Message: "a seat was taken back before the answer to the checkout arrived"}
	}
	if late {
		// The answer came after what it promised: a heartbeat says how things stand.
		_ = s.beat(ctx)
	}
	return leases, refusedOf(resp.Refused), nil
}

// grant takes in the answer to a checkout. late is true when a lease is not active by
// the time the answer is here. The caller holds mu.
func (s *Session) grant(sent Instant, items []Item, resp *pb.CheckoutResponse, ev evidence) (leases []*Lease, late bool) {
	now := s.c.now()
	s.setHeartbeat(resp.Session, resp.Leases, sent, false)
	for i, l := range resp.Leases {
		ref := refOf(l)
		h := s.held[ref.ID]
		if h == nil || h.ref != ref {
			h = s.hold(ref)
		}
		delete(s.returning, ref.ID) // it was asked for again
		if ev.asked {
			h.prove(sent, ev.statement, ev.seats[i])
		}
		h.confirm(sent, l)
		for _, it := range items {
			if it.Feature == h.feature && it.Version != "" {
				h.asked = it.Version
			}
		}
		h.claims++
		h.unasked = 0
		s.show(h, now)
		late = late || h.shown != Active
		leases = append(leases, &Lease{s: s, h: h, claimed: true})
	}
	s.paceByProofs(sent)
	return leases, late
}

// hold makes the record of a lease. The caller holds mu.
func (s *Session) hold(ref lease.Ref) *holding {
	h := &holding{ref: ref, fresh: true, lost: make(chan struct{})}
	close(h.lost) // until it is confirmed
	s.held[ref.ID] = h
	return h
}

// giveBack returns one lease that nobody here holds any more. If its fate stays
// unknown it remains on the list, and the heartbeat comes back to it.
func (s *Session) giveBack(ctx context.Context, id lease.ID) error {
	ctx, cancel := s.within(ctx, 0)
	defer cancel()
	n, err := s.enter(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	ref, still := s.returning[id]
	if !still || n.gen != s.gen {
		s.numbered++
		<-s.calls
		s.mu.Unlock()
		return nil // returned already, or checked out again
	}
	s.mu.Unlock()
	req := &pb.CheckinRequest{SessionId: n.id, SessionSecret: n.secret, Incarnation: n.incarnation, Seq: n.seq, Tenant: s.c.cfg.Tenant,
		Refs: []*pb.LeaseRef{{Id: uint64(ref.ID), FencingToken: uint64(ref.Token)}}}
	a, err := s.c.do(ctx, n.plan, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) error {
		_, err := s.c.seatsOver(cc).Checkin(ctx, req, opts...)
		return err
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	err = s.exit(n, a, err)
	switch ReasonOf(err) {
	case "", lease.Fenced, lease.SessionUnknown, lease.Invalid:
		delete(s.returning, id) // the cluster does not count it as ours any more
	}
	if reasonIs(err, lease.SessionUnknown) {
		return nil
	}
	return err
}

func (s *Session) giveAllBack(ctx context.Context, ids []lease.ID) error {
	for _, id := range ids {
		if err := s.giveBack(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// toReturn lists the leases still to be given back. The caller holds mu.
func (s *Session) toReturn() []lease.ID {
	ids := make([]lease.ID, 0, len(s.returning))
	for id := range s.returning {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}
