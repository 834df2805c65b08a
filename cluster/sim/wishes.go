package sim

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
)

// This file contains the client actions that Config.Ruled adds.

// token is a borrow token. The holder of a borrow token uses the seats offline, without a session, until the token
// expires by the holder's clock. The holder is not told about revocations.
type token struct {
	c       *client
	ref     lease.Ref
	feature string
	seats   []int
	belief  lease.Belief
}

// ruledAction performs one of the client actions that Config.Ruled adds, chosen
// at random.
func (c *client) ruledAction(ctx context.Context, s *session) {
	switch p := c.intn(100); {
	case p < 40:
		c.queueUp(ctx, s)
	case p < 55:
		c.partialCheckout(ctx, s)
	case p < 72:
		c.job(ctx, s)
	case p < 88:
		c.borrow(ctx, s)
	case p < 94:
		c.returnEarly(ctx)
	default:
		c.borrowLonger(ctx)
	}
}

func (c *client) items(n int) (list []lease.Item) {
	for len(list) < n {
		if it := ruledFeatures[c.intn(len(ruledFeatures))]; !slices.Contains(list, it) {
			list = append(list, it)
		}
	}
	return list
}

// numberedCheckout returns a checkout of items with the session's next sequence number.
func (c *client) numberedCheckout(s *session, items []lease.Item) lease.Checkout {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	s.seq++
	return lease.Checkout{
		Tenant: lease.DefaultTenant, Principal: c.principal(s.id), Items: items, Session: s.ref(s.seq),
	}
}

// asked sends a checkout and records its result. The second result is false if the outcome is unknown.
func (c *client) asked(ctx context.Context, s *session, cmd lease.Checkout) (refusal *lease.Refusal, answered bool) {
	var sent lease.Instant
	a, err := c.call(ctx, func() lease.Command {
		c.w.mu.Lock()
		defer c.w.mu.Unlock()
		sent = c.now()
		return cmd
	})
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	switch {
	case err != nil || cmd.Session.Incarnation != s.incarnation:
		s.inSync = false
		return nil, false
	case a.Reply.Refusal != nil:
		c.refused(s, a.Reply.Refusal)
		return a.Reply.Refusal, true
	}
	for _, l := range a.Reply.Leases {
		c.confirm(s, l, sent)
	}
	return nil, true
}

// queueUp waits in the queue as the SDK does. The client repeats its request with the same sequence number until it
// gets its seats or times out. Sometimes the client abandons its queue entry without canceling it.
func (c *client) queueUp(ctx context.Context, s *session) {
	cmd := c.numberedCheckout(s, c.items(1+c.intn(2)))
	until := time.Now().Add(time.Second + c.upTo(longestWait))
	for {
		cmd.Wait = max(time.Until(until), time.Millisecond)
		refusal, answered := c.asked(ctx, s, cmd)
		deniedForNow := answered && refusal != nil && !refusal.Final
		if !deniedForNow || c.gone(s) || c.chance(5) {
			return
		}
		if refusal.Reason == lease.SessionUnknown || refusal.Reason == lease.Overloaded {
			return
		}
		if !c.pause(ctx, time.Second+c.upTo(2*time.Second)) {
			return
		}
		if time.Now().After(until) {
			break
		}
	}
	if c.chance(50) {
		c.w.mu.Lock()
		leave := lease.Leave{Session: s.ref(0)}
		c.w.mu.Unlock()
		c.call(ctx, func() lease.Command { return leave })
		return
	}
	cmd.Wait = 0 // make one last attempt without waiting
	c.asked(ctx, s, cmd)
}

// partialCheckout requests several features and accepts whichever are available.
func (c *client) partialCheckout(ctx context.Context, s *session) {
	cmd := c.numberedCheckout(s, c.items(2+c.intn(2)))
	cmd.Partial = true
	c.asked(ctx, s, cmd)
}

// job simulates a scheduler. The scheduler makes a booking and starts the job a little later. The job then checks out
// the booked seats, possibly after the booking has expired.
func (c *client) job(ctx context.Context, s *session) {
	it := c.items(1)
	book := lease.MakeBooking{
		ID:    fmt.Sprintf("job-%s-%d", c.name, c.intn(1<<30)),
		Items: it,
		For:   5*time.Second + c.upTo(longestBooked-5*time.Second),
		By:    "scheduler",
	}
	if c.chance(70) {
		book.Only = lease.Principal{User: c.user}
	}
	if !c.book(ctx, book) || !c.pause(ctx, c.upTo(8*time.Second)) {
		return
	}
	cmd := c.numberedCheckout(s, it)
	cmd.Booking = book.ID
	c.asked(ctx, s, cmd)
}

// book requests a booking and reports whether it was granted. Half of the booking requests are willing to wait in the
// queue. The client repeats these until it gets the seats or gives up.
func (c *client) book(ctx context.Context, book lease.MakeBooking) bool {
	var cmd lease.Command = book
	if c.chance(50) {
		cmd = lease.HoldBooking{MakeBooking: book, Wait: longestWait / 4}
	}
	for until := time.Now().Add(longestWait); time.Now().Before(until); {
		a, err := c.call(ctx, func() lease.Command { return cmd })
		if err != nil || a.Reply.Place == nil {
			return err == nil && a.Reply.Refusal == nil
		}
		if !c.pause(ctx, time.Second+c.upTo(2*time.Second)) {
			break
		}
	}
	return false
}

// borrow borrows a seat of the feature "field" for a random period.
func (c *client) borrow(ctx context.Context, s *session) {
	x := c.numberedCheckout(s, []lease.Item{{Feature: "field", Count: 1}})
	cmd := lease.Borrow{Tenant: x.Tenant, Session: x.Session, Principal: x.Principal, Item: x.Items[0], For: 2*time.Second + c.upTo(longestBorrow-2*time.Second)}
	var sent lease.Instant
	a, err := c.call(ctx, func() lease.Command {
		c.w.mu.Lock()
		defer c.w.mu.Unlock()
		sent = c.now()
		return cmd
	})
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	switch {
	case err != nil || cmd.Session.Incarnation != s.incarnation:
		s.inSync = false
		return // the client got no borrow token, so the seat is freed when the borrow expires
	case a.Reply.Refusal != nil:
		c.refused(s, a.Reply.Refusal)
	case a.Reply.Lent == nil || len(a.Reply.Leases) == 0:
		return // a replayed response for a lease that has since ended
	default:
		l := a.Reply.Leases[0]
		if _, under := s.returning[l.ID]; under || s.returned[l.ID] || s.closing {
			return // the lease is being released
		}
		was := lease.Belief{}
		if h := s.held[l.ID]; h != nil {
			was = h.belief
			delete(s.held, l.ID)
		}
		c.w.take(c, &was, l, sent)
	}
}

// ownToken returns one of the client's unexpired borrow tokens at random, or nil if it has none.
func (c *client) ownToken() *token {
	n := c.intn(1 << 20)
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	var own []*token
	for _, t := range c.w.tokens {
		if t.c == c && t.belief.State(c.now()) != lease.Gone {
			own = append(own, t)
		}
	}
	if len(own) == 0 {
		return nil
	}
	return own[n%len(own)]
}

// returnEarly stops using a borrow token and then returns it. The token may be from an earlier session.
func (c *client) returnEarly(ctx context.Context) {
	t := c.ownToken()
	if t == nil {
		return
	}
	c.w.mu.Lock()
	t.belief.End()
	c.w.mu.Unlock()
	c.call(ctx, func() lease.Command { return lease.ReturnEarly{Ref: t.ref} })
}

func (c *client) borrowLonger(ctx context.Context) {
	t := c.ownToken()
	if t == nil {
		return
	}
	var sent lease.Instant
	d := time.Second + c.upTo(longestBorrow-time.Second)
	a, err := c.call(ctx, func() lease.Command {
		c.w.mu.Lock()
		defer c.w.mu.Unlock()
		sent = c.now()
		return lease.RenewBorrow{Ref: t.ref, For: d}
	})
	if err == nil && a.Reply.Refusal == nil && len(a.Reply.Leases) > 0 {
		c.w.mu.Lock()
		defer c.w.mu.Unlock()
		t.belief.Confirm(sent, a.Reply.Leases[0].Remaining, 0)
		c.w.checkTokenExclusive(t)
	}
}

// renewBatched sends a batched heartbeat (RenewMany), as an agent does for its clients. The response to a batched
// heartbeat does not list leases, so the client can only extend the leases that its last full heartbeat returned. The
// client extends its leases only if the checksum in the response matches the set of leases that it holds. The checksum
// does not include seats that are being borrowed.
func (c *client) renewBatched(ctx context.Context, s *session) (every time.Duration, ok bool) {
	if !c.w.cfg.Ruled || !c.chance(40) {
		return 0, false
	}
	c.w.mu.Lock()
	ref := s.ref(0)
	sent := c.now()
	may := s.inSync && len(s.held) > 0
	c.w.mu.Unlock()
	if !may {
		return 0, false
	}
	stranger := lease.SessionID{0xbb, byte(c.n)}
	cmd := lease.RenewMany{Sessions: []lease.Heartbeat{{ID: stranger}, {ID: ref.ID, Digest: ref.Digest, Incarnation: ref.Incarnation}}}
	if c.chance(2) { // if all sessions exist, the leader proposes a RenewAt instead
		cmd.Sessions = cmd.Sessions[1:]
	}
	a, err := c.call(ctx, func() lease.Command { return cmd })
	if err != nil || len(a.Reply.Renewed) != len(cmd.Sessions) {
		return 0, false
	}
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	r := a.Reply.Renewed[len(cmd.Sessions)-1]
	uneventful := ref.Incarnation == s.incarnation && r.Reason == "" && !r.News
	if !uneventful || !s.inSync || r.HeldSum != lease.SumRefs(s.heldRefs) {
		s.inSync = false
		return 0, false // fall back to a full heartbeat
	}
	for _, id := range slices.Sorted(maps.Keys(s.held)) {
		h := s.held[id]
		if h.since > sent || h.belief.State(c.now()) == lease.Gone {
			continue // the request predates the lease, or the lease was already lost
		}
		h.belief.Confirm(sent, r.Remaining, r.Grace)
		c.w.checkExclusive(c, h)
	}
	return r.Heartbeat, true
}

// heldRefs yields the leases that the session believes it holds.
func (s *session) heldRefs(yield func(lease.Ref) bool) {
	for _, h := range s.held {
		if !yield(h.Ref) {
			return
		}
	}
}

// take creates or extends the borrow token for a borrowed lease. The caller must hold the world's lock.
func (w *world) take(c *client, was *lease.Belief, l lease.Lease, sent lease.Instant) {
	for _, t := range w.tokens {
		if t.ref == l.Ref && t.c == c {
			t.belief.Confirm(sent, l.Remaining, 0)
			w.checkTokenExclusive(t)
			return
		}
	}
	t := &token{c: c, ref: l.Ref, feature: l.Feature, seats: l.Seats, belief: *was}
	t.belief.Confirm(sent, l.Remaining, 0)
	w.tokens = append(w.tokens, t)
	w.checkTokenExclusive(t)
}

// hasToken reports whether any client has a borrow token for the lease, even an expired one.
func (w *world) hasToken(r lease.Ref) bool {
	return slices.ContainsFunc(w.tokens, func(t *token) bool { return t.ref == r })
}

// tokenInUse reports whether a borrow token is in use. A borrow token is in use if its holder is awake and considers it
// valid, unless an operator has revoked it with immediate effect.
func (w *world) tokenInUse(t *token) bool {
	return !w.killed[t.ref.ID] && time.Until(t.c.asleepUntil) <= 0 && t.belief.State(t.c.now()) != lease.Gone
}

// checkTokenExclusive checks invariant L2 for a borrow token: no other holder is using its seats.
func (w *world) checkTokenExclusive(t *token) {
	if !w.tokenInUse(t) {
		return
	}
	for _, o := range w.clients {
		if o.session == nil || time.Until(o.asleepUntil) > 0 {
			continue
		}
		for _, id := range slices.Sorted(maps.Keys(o.session.held)) {
			h := o.session.held[id]
			conflicts := h.Ref != t.ref && h.Feature == t.feature && overlap(h.Seats, t.seats)
			if conflicts && !w.killed[id] && h.belief.State(o.now()) != lease.Gone {
				w.fail("L2", "%s (borrow token of lease %d) and %s (lease %d) both believe that they hold seat %v of %s",
					t.c.name, t.ref.ID, o.name, id, h.Seats, t.feature)
			}
		}
	}
	for _, u := range w.tokens {
		conflicts := u != t && u.ref != t.ref && u.feature == t.feature && overlap(u.seats, t.seats)
		if conflicts && w.tokenInUse(u) {
			w.fail("L2", "%s and %s both have valid borrow tokens for seat %v of %s: leases %d and %d", t.c.name, u.c.name, t.seats, t.feature, t.ref.ID, u.ref.ID)
		}
	}
}

// checkAgainstTokens checks that no seat of a held lease is also being used by an offline borrower.
func (w *world) checkAgainstTokens(c *client, h *holding) {
	for _, t := range w.tokens {
		if t.ref != h.Ref && t.feature == h.Feature && overlap(t.seats, h.Seats) && w.tokenInUse(t) {
			w.fail("L2", "%s (lease %d, token %d) believes that it holds seat %v of %s, which %s has borrowed (lease %d, token %d)",
				c.name, h.ID, h.Token, h.Seats, h.Feature, t.c.name, t.ref.ID, t.ref.Token)
		}
	}
}

var restoreByOperator = cluster.RestoreOptions{By: "operator"}

// backup returns a backup from node n, or nil if that fails.
func (w *world) backup(ctx context.Context, n *cluster.Node) []byte {
	b, err := n.Backup(ctx)
	if err != nil {
		return nil
	}
	var buf bytes.Buffer
	if _, err := b.WriteTo(&buf); err != nil {
		return nil
	}
	return buf.Bytes()
}
