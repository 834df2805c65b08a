package rpc

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A checkout that waits has its place in the ledger's queue, which decides who gets what.
// Here a request only sleeps until its place ends, speaks up for its session meanwhile,
// as often as the ledger asks, and collects what was granted.

// queueOf is how long the place of a request is kept.
func queueOf(r *pb.CheckoutRequest) time.Duration {
	return min(max(time.Duration(r.GetQueueMs())*time.Millisecond, waitOf(r)), lease.MaxWait)
}

// checkoutOrWait proposes the command and, while it stands in the queue and time is left, waits
// there. keep is how long its place is kept, at least wait.
func (h *seats) checkoutOrWait(ctx context.Context, cmd lease.Checkout, wait, keep time.Duration) (cluster.Applied, error) {
	if keep <= 0 {
		return h.s.replicate(ctx, cmd)
	}
	now := time.Now()
	x := &sleeper{cmd: cmd, until: now.Add(wait), kept: now.Add(keep)}
	x.woken = h.s.watch.add(cmd.Session.ID) // before asking: no grant in between is missed
	defer h.s.watch.remove(cmd.Session.ID, x.woken)
	x.cmd.Wait = keep
	applied, err := h.askOnce(ctx, x)
	if wait <= 0 || !keepsWaiting(applied, err) {
		return applied, err
	}
	tenant := ticketOf(ctx).Tenant
	if !h.s.waiters.enter(tenant) {
		return applied, h.stillQueued(x, applied, tooManyWaiters())
	}
	defer h.s.waiters.leave(tenant)
	h.s.metrics.Waiting.Inc()
	defer h.s.metrics.Waiting.Dec()
	return h.await(ctx, x, applied, err)
}

// askOnce proposes the checkout of a request that waits, whose own deadline includes the whole wait.
func (h *seats) askOnce(ctx context.Context, x *sleeper) (cluster.Applied, error) {
	ctx, cancel := context.WithTimeout(ctx, h.s.cfg.RequestTimeout)
	defer cancel()
	return h.s.replicate(ctx, x.cmd)
}

// sleeper is a request that waits: until is when it answers, kept when its place ends.
type sleeper struct {
	cmd         lease.Checkout
	until, kept time.Time
	woken       chan struct{}
}

// await asks again when the place has ended, often enough to keep it, and a last time at
// the end. While it sleeps it holds no ticket, so that sleepers do not keep others out.
func (h *seats) await(ctx context.Context, x *sleeper, applied cluster.Applied, queued error) (cluster.Applied, error) {
	ticket := ticketOf(ctx)
	nap := napAfter(applied)
	for {
		ticket.Leave()
		if err := h.s.sleep(ctx, x.woken, nap, x.until); err != nil {
			return applied, h.stillQueued(x, applied, err)
		}
		if ctx.Err() != nil {
			h.abandon(x)
			return applied, queued
		}
		now := time.Now()
		last := !now.Before(x.until)
		x.cmd.Wait = max(0, x.kept.Sub(now))
		if last && !x.kept.After(x.until) {
			x.cmd.Wait = 0 // the place ends with the request
		}
		if ticket.Enter(ctx) != nil { // a crowd woke up with us
			if last {
				return applied, queued
			}
			nap = crowdPause + rand.N(crowdPause)
			continue
		}
		if err := h.s.auth.Recheck(ctx); err != nil {
			return applied, h.stillQueued(x, applied, err)
		}
		next, err := h.askOnce(ctx, x)
		if last || !keepsWaiting(next, err) {
			if moved := (*cluster.NotLeaderError)(nil); errors.As(err, &moved) && x.cmd.Ephemeral && isQueued(queued) {
				return applied, queued // a redirect would lose the session that has the place
			}
			if _, judged := err.(*lease.Refusal); err != nil && !judged {
				err = h.stillQueued(x, applied, err)
			}
			return next, err
		}
		applied, queued, nap = next, err, napAfter(next)
	}
}

// waitRoom has the places of requests that wait for seats. One tenant gets three quarters of them
// at most, so that it keeps nobody else from waiting.
type waitRoom struct {
	most int

	mu  sync.Mutex
	all int
	of  map[string]int
}

func tooManyWaiters() error {
	return apierror.Overloaded("too many requests wait for seats at this node already")
}

func newWaitRoom(most int) *waitRoom { return &waitRoom{most: most, of: map[string]int{}} }

func (w *waitRoom) enter(tenant string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.all >= w.most || w.of[tenant] >= (3*w.most+3)/4 {
		return false
	}
	w.all++
	w.of[tenant]++
	return true
}

func (w *waitRoom) leave(tenant string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.all--
	if w.of[tenant]--; w.of[tenant] == 0 {
		delete(w.of, tenant)
	}
}

// abandon gives up the place of a caller who went away and cannot come back, because it
// was never told its session. Others keep theirs until lifespan and grace are over.
func (h *seats) abandon(x *sleeper) {
	if x.cmd.Ephemeral {
		go h.closeSession(x)
	}
}

func (h *seats) closeSession(x *sleeper) {
	ctx, cancel := context.WithTimeout(context.Background(), h.s.cfg.RequestTimeout)
	defer cancel()
	_, _ = h.s.replicate(ctx, lease.CheckIn{Session: x.cmd.Session, Close: true, Reason: lease.ReleasedClientExit})
}

// stillQueued is the answer to a request whose last try came to nothing. An earlier one has
// a place in the queue, so a bare "not applied" would be wrong: who has a session is told
// the ticket, and the place of who was never told one ends.
func (h *seats) stillQueued(x *sleeper, applied cluster.Applied, err error) error {
	if x.cmd.Ephemeral {
		h.closeSession(x)
		return err
	}
	if applied.Reply.Place == nil {
		return err
	}
	return &apierror.PlacedError{Err: err, Ticket: applied.Reply.Place.Ticket}
}

// sleep waits until it is woken, for nap, or until the wait is over. It fails when the
// server stops.
func (s *Server) sleep(ctx context.Context, woken <-chan struct{}, nap time.Duration, until time.Time) error {
	timer := time.NewTimer(min(nap, time.Until(until)))
	defer timer.Stop()
	select {
	case <-woken:
	case <-timer.C:
	case <-ctx.Done():
	case <-s.stopping:
		return cluster.ErrStopped
	}
	return nil
}

func isQueued(err error) bool {
	r, ok := err.(*lease.Refusal)
	return ok && r.Reason == lease.InQueue
}

// keepsWaiting reports whether a request with time left waits after a response. A request that a cap holds
// up gets no queue entry before log version 5, or when such requests fill half of the waitlist. It waits
// anyway, and asks again.
func keepsWaiting(a cluster.Applied, err error) bool {
	r, ok := err.(*lease.Refusal)
	return ok && (r.Reason == lease.InQueue || r.Reason == lease.MaxReached && !r.Final && !a.Reply.Replayed)
}

// napAfter is the longest time for which a waiting request sleeps after a response.
func napAfter(a cluster.Applied) time.Duration {
	if a.Reply.Place == nil { // nothing will wake it
		return capPause + rand.N(capPause)
	}
	return a.Reply.Session.Heartbeat
}

// queuedAnswer adds to the refusal of a request that is queued where it stands, and the
// session with its secret.
func queuedAnswer(a cluster.Applied, secret string, err error) error {
	if !isQueued(err) || a.Reply.Place == nil {
		return err
	}
	session := sessionPB(a.Reply.Session)
	session.Secret = secret
	return &apierror.QueuedError{Refusal: err.(*lease.Refusal), Place: a.Reply.Place, Session: session}
}

// watch wakes requests whose place in the queue has ended. One goroutine reads the node's
// events for all, from a mark on, and only while somebody waits.
type watch struct {
	node Node

	mu      sync.Mutex
	waiting map[lease.SessionID][]chan struct{}
	idle    chan struct{} // closed when nobody waits; nil while nobody reads
}

func newWatch(node Node) *watch {
	return &watch{node: node, waiting: map[lease.SessionID][]chan struct{}{}}
}

// add gives a channel that is told when a place of the session ends.
func (w *watch) add(id lease.SessionID) chan struct{} {
	woken := make(chan struct{}, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiting[id] = append(w.waiting[id], woken)
	if w.idle == nil {
		w.idle = make(chan struct{})
		go w.read(w.node.Mark(), w.idle)
	}
	return woken
}

func (w *watch) remove(id lease.SessionID, woken chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	list := w.waiting[id]
	for i, c := range list {
		if c == woken {
			list = append(list[:i], list[i+1:]...)
			break
		}
	}
	if w.waiting[id] = list; len(list) == 0 {
		delete(w.waiting, id)
	}
	if len(w.waiting) == 0 && w.idle != nil {
		close(w.idle)
		w.idle = nil
	}
}

// read follows the events until nobody waits.
func (w *watch) read(at fsm.Mark, idle <-chan struct{}) {
	for {
		events, next, whole, more := w.node.DequeuedSince(at)
		at = next
		w.mu.Lock()
		for i := range events {
			if events[i].Kind == lease.Dequeued {
				wakeAll(w.waiting[events[i].Session])
			}
		}
		if !whole {
			for _, list := range w.waiting {
				wakeAll(list)
			}
		}
		w.mu.Unlock()
		select {
		case <-more:
		case <-idle:
			return
		}
	}
}

func wakeAll(list []chan struct{}) {
	for _, c := range list {
		select {
		case c <- struct{}{}:
		default: // it was told already
		}
	}
}
