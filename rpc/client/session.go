package client

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/statefile"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// SessionConfig says on whose behalf a session runs and whether it is remembered.
type SessionConfig struct {
	// Principal decides policy and sharing; user and host default to this process's.
	Principal lease.Principal
	// InstanceID is a stable workload identity given by whoever deploys, or empty.
	InstanceID string

	// StateFile is where the session is remembered, so that the next run takes over
	// the seats of one that crashed; those that it does not ask for go back after lifespan
	// and grace. Application derives a path by StatePath. With neither nothing is remembered.
	StateFile, Application string
	// Remember keeps the session in a store of the caller's own, in place of StateFile: it is
	// called before each new identity is used and must return only when that is safe from a
	// power failure. It must not call the session. Resumed is what an earlier run
	// remembered; its zero value opens a new session.
	Remember func(SavedSession) error
	Resumed  SavedSession
	// FreshIfInUse opens a session that is not remembered when another process holds the
	// state file, or it cannot be written, instead of failing. When another run took over the
	// session, by a copy of that file, this one loses its leases and goes on with a new one.
	FreshIfInUse bool

	// BorrowFolder, if set, is where checkouts look for a borrowed seat before they ask the cluster,
	// unless a Booking is required. The package-level Checkout sets it to BorrowFolder().
	BorrowFolder string

	// Booking names the booking whose seats the session's checkouts use; by default that of EnvBooking,
	// which is optional. BookingOptional asks like anybody else when there is no such booking.
	Booking         string
	BookingOptional bool
	// OnQueued, if set, is told where a checkout stands in the queue, from 1, each time it
	// has asked: some times a minute.
	OnQueued func(position int)

	// Idle, if set, is asked before each heartbeat how long nobody has worked with the
	// program. Where a policy has an idle timeout, and the time is not below the vendor's
	// floor (15 minutes where the licence names none), the seats are taken back: they are
	// lost with the reason "timeout". It must answer at once.
	Idle func() time.Duration

	// OnStateChange, if set, is told of each change of a lease's state, in order, one
	// call at a time. Heartbeats do not wait for it.
	OnStateChange func(Change)
}

// Change is a lease turning from one state into another.
type Change struct {
	Lease    *Lease
	From, To State
	// Reason is why it was lost; empty otherwise.
	Reason lease.Reason
}

// Session is one process run of an application. It has one heartbeat for all its
// leases. It is safe for concurrent use.
type Session struct {
	c   *Client
	cfg SessionConfig

	ctx    context.Context // ends with Close, or when the session is fenced
	cancel context.CancelFunc
	wake   chan struct{} // makes the heartbeat look at its state again
	exited chan struct{} // closed when the heartbeat has stopped
	left   chan struct{} // closed when Close or Suspend has ended
	// calls holds one token: at most one numbered request is outstanding.
	calls chan struct{}
	// borrowing lets one checkout at a time search the borrowed seats, so that two get the same one.
	borrowing sync.Mutex

	mu    sync.Mutex
	state *statefile.File
	id    lease.SessionID
	// gen grows when a new id is minted, so that answers to the old one are dropped.
	gen              uint64
	secret           string
	cluster          string // that knows the id; empty: not known
	answered         bool   // some cluster has known the session: it is past its start
	incarnation, seq uint64
	stored           bool    // the id and the incarnation are remembered: they may be used
	opened           bool    // the cluster may know the session: heartbeats go out
	doubtUntil       Instant // see straggle
	resuming         bool    // the first answer shows what the run before held
	whole            bool    // the next heartbeat must name its leases (see needsWhole)
	heartbeat        time.Duration
	nextBeat         Instant
	wakesAt          Instant // when the heartbeat looks at its state again by itself
	failures         int     // heartbeats that failed in a row
	held             map[lease.ID]*holding
	borrowed         []*holding             // leases that stand for borrowed seats: no heartbeat names them
	returning        map[lease.ID]lease.Ref // to be given back, nobody's any more
	untidy           bool                   // some of them were there at the last heartbeat
	changes          []Change
	delivering       bool
	numbered         uint64 // numbered requests begun and ended so far
	waiting          int    // calls that want seats
	over             *Error // why the session takes no more calls
	fenced           bool   // it was over before it was closed: the cluster needs no word
}

// OpenSession starts a session. Without remembered state it asks nobody; with it, it
// stores the next incarnation and resumes the session of the crashed run, trying
// until ctx ends. Errors: ErrStateInUse, a state file that cannot be written, *Error.
func (c *Client) OpenSession(ctx context.Context, cfg SessionConfig) (*Session, error) {
	if c.ctx.Err() != nil {
		return nil, closedError("client")
	}
	if cfg.Booking == "" {
		cfg.Booking, cfg.BookingOptional = os.Getenv(EnvBooking), true
	}
	cfg.Principal = fillPrincipal(cfg.Principal)
	s := &Session{c: c, cfg: cfg, wake: make(chan struct{}, 1), exited: make(chan struct{}), left: make(chan struct{}), calls: make(chan struct{}, 1),
		held: map[lease.ID]*holding{}, returning: map[lease.ID]lease.Ref{}}
	s.ctx, s.cancel = context.WithCancel(c.ctx)
	err := s.mintOrResume(ctx)
	if err == nil {
		err = s.store()
	}
	if err == nil {
		err = c.enlist(s)
	}
	if err != nil {
		s.cancel()
		s.state.Release()
		return nil, err
	}
	go s.run()
	return s, nil
}

// enlist has Client.Close close the session too, unless that has begun.
func (c *Client) enlist(s *Session) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		return closedError("client")
	}
	c.sessions[s] = true
	return nil
}

// ID is the session's present id. It changes when the cluster no longer knows the old
// one.
func (s *Session) ID() lease.SessionID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.id
}

// Incarnation grows with each process run of the session, from 1.
func (s *Session) Incarnation() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.incarnation
}

// Leases shows what the session holds, also leases adopted from a run that crashed and
// not asked for since, which are kept from then on. Closing such a view returns the lease
// unless somebody who checked it out still has it open.
func (s *Session) Leases() []*Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]*Lease, 0, len(s.held))
	for _, h := range s.held {
		h.unasked = 0
		list = append(list, &Lease{s: s, h: h})
	}
	for _, h := range s.borrowed {
		list = append(list, &Lease{s: s, h: h})
	}
	sortLeases(list)
	return list
}

// Renew sends a heartbeat now, beside the regular ones.
func (s *Session) Renew(ctx context.Context) error {
	s.mu.Lock()
	over, opened := s.over, s.opened
	s.mu.Unlock()
	if over != nil {
		return over
	}
	if !opened {
		return nil // nothing to renew
	}
	ctx, cancel := s.within(ctx, 0)
	defer cancel()
	return s.beat(ctx)
}

// Suspend ends this run of the session without a word to the cluster: no lease is valid
// here any more, the seats stay charged until they expire, and the next run resumes the
// session by what was remembered of it.
func (s *Session) Suspend() {
	if s.stop() {
		s.calls <- struct{}{} // for good: nothing is remembered after this
		s.state.Release()
		s.gone()
	}
}

// gone tells whoever else closes the session, or the client, that nothing is left to be done.
func (s *Session) gone() {
	s.c.mu.Lock()
	delete(s.c.sessions, s)
	s.c.mu.Unlock()
	close(s.left)
}

// stop ends all that the session does here. It is false after the first time.
func (s *Session) stop() bool {
	s.mu.Lock()
	if s.over != nil && s.over.Reason == Closed {
		s.mu.Unlock()
		<-s.exited
		return false
	}
	s.fenced = s.over != nil
	s.over = closedError("session")
	for _, h := range s.held {
		h.end(lease.ReleasedClientExit.String())
	}
	for _, h := range slices.Clone(s.borrowed) {
		h.end(lease.ReleasedClientExit.String())
		s.leaveBorrowed(h)
	}
	clear(s.held)
	s.mu.Unlock()
	s.cancel() // also cuts short a call that waits for seats
	<-s.exited
	return true
}

// Close ends the session: from its first moment no lease is valid any more, then the
// heartbeat is stopped and all seats are returned, as long as ctx (or 30 s) allows. If
// the cluster cannot be reached it says so; the seats then come back by expiry, or to
// the next run by the state file. A second Close only waits for the first, which has the error.
func (s *Session) Close(ctx context.Context) error {
	if !s.stop() {
		select {
		case <-s.left:
		case <-ctx.Done():
		}
		return nil
	}
	defer s.gone()
	var err error
	if !s.fenced {
		err = s.closeAtCluster(ctx)
	}
	if err == nil {
		if err = s.state.Forget(); s.cfg.FreshIfInUse {
			err = nil // the next run finds a session that is over
		}
	}
	s.state.Release()
	return err
}

// closeAtCluster tells the cluster that the session is over.
func (s *Session) closeAtCluster(ctx context.Context) error {
	ctx, cancel := endingWith(ctx, s.c.ctx, s.c.cfg.CallTimeout)
	defer cancel()
	select {
	case s.calls <- struct{}{}:
	case <-ctx.Done():
		return &Error{Reason: Unreachable, Message: "another call of the session did not end", Cause: ctx.Err()}
	}
	defer func() { <-s.calls }()
	s.mu.Lock()
	opened := s.opened
	req := &pb.CheckinRequest{SessionId: s.id.String(), SessionSecret: s.secret, Incarnation: s.incarnation,
		Seq: s.seq + 1, Close: true, Tenant: s.c.cfg.Tenant}
	p := s.plan(0)
	s.mu.Unlock()
	if !opened {
		return nil
	}
	p.laps = s.c.cfg.RetryCount
	send := func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) error {
		_, err := s.c.seatsOver(cc).Checkin(ctx, req, opts...)
		return err
	}
	_, err := s.c.do(ctx, p, send)
	for reasonIs(err, lease.SessionUnknown) {
		if !s.awaitOpening(ctx) {
			return nil
		}
		_, err = s.c.do(ctx, p, send)
	}
	if err != nil {
		return fmt.Errorf("seats come back by expiry: %w", err)
	}
	return nil
}

// within makes a context that ends with the session, and so with the client. Without a
// deadline it has the time of a call, and wait more.
func (s *Session) within(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	return endingWith(ctx, s.ctx, s.c.cfg.CallTimeout+wait)
}

// plan is how requests of the session are tried: no node may eat more than a third of
// a heartbeat. The caller holds mu.
func (s *Session) plan(wait time.Duration) plan {
	p := plan{attempt: s.c.cfg.AttemptTimeout, pauseLimit: s.c.cfg.RetryInterval, cluster: s.cluster, inTurn: true}
	if s.heartbeat > 0 {
		p.attempt = max(min(p.attempt, s.heartbeat/3), minAttemptTimeout)
		p.pauseLimit = max(min(p.pauseLimit, s.heartbeat/3), initialBackoff)
	}
	p.attempt += wait
	return p
}

// knownTo ties the session to the cluster that has answered it. The caller holds mu.
func (s *Session) knownTo(cluster string) { s.cluster, s.answered = cmp.Or(cluster, s.cluster), true }

// lose ends every lease of the present id. The caller holds mu.
func (s *Session) lose(reason lease.Reason) {
	for _, h := range s.held {
		s.end(h, reason)
	}
	clear(s.held)
}

// restart drops the id gen (the cluster no longer knows it) and mints another. The
// caller holds mu.
func (s *Session) restart(gen uint64) {
	if gen == s.gen && s.over == nil {
		s.lose(lease.SessionUnknown)
		s.mint()
	}
}

// fence ends the session for good: a newer run owns it. (A refused token or secret does
// not: the leases then run out by the clock, unless an operator mends it.) While it is being
// resumed, and where the application wants it, this run gets a new one instead, and the
// error says that the old is unknown. The caller holds mu.
func (s *Session) fence(e *Error) *Error {
	if s.over != nil {
		return e
	}
	s.lose(e.Reason)
	if s.resuming || s.cfg.FreshIfInUse {
		s.mint()
		return &Error{Reason: lease.SessionUnknown, Message: e.Message}
	}
	for _, h := range slices.Clone(s.borrowed) {
		s.end(h, e.Reason)
		s.leaveBorrowed(h)
	}
	s.over = e
	s.cancel()
	return e
}
