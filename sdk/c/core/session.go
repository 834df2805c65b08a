package main

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// closeTimeout matches the timeout of Lease.Close, so that an exiting program is not delayed for long.
const closeTimeout = 2 * time.Second

// A session wraps a Go SDK client that has exactly one SDK session.
type session struct {
	id     handle
	client *client.Client
	config client.SessionConfig
	ctx    context.Context // canceled when the session starts closing
	cancel context.CancelFunc
	// The opened channel holds the SDK's session, or nil before the first checkout. The SDK's session is opened at the
	// first checkout, because opening may use the network and must be cancelable. The channel serves as a lock. Unlike
	// a mutex, a channel lets a canceled checkout stop waiting.
	opened chan *client.Session
	// The borrowing mutex allows only one seat to be borrowed at a time.
	borrowing sync.Mutex
	// The lastActivity field is the client.Instant of the last report of activity, or 0 if there was none.
	lastActivity atomic.Int64

	mu      sync.Mutex
	seats   map[*seat]bool
	changed chan struct{} // closed and replaced whenever a seat's state may have changed
}

func openSession(set settings) (handle, error) {
	c, err := client.New(set.client)
	if err != nil {
		return 0, err
	}
	s := &session{id: newHandle(), client: c, config: set.session, opened: make(chan *client.Session, 1),
		seats: map[*seat]bool{}, changed: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.config.OnStateChange = func(client.Change) { s.announce() }
	s.config.Idle = s.idle
	s.opened <- nil
	sessions.add(s.id, s)
	return s.id, nil
}

func (s *session) reportActivity() { s.lastActivity.Store(int64(client.SystemClock())) }

// The idle method returns the time since the last report of activity. A program that has made no report is never idle.
func (s *session) idle() time.Duration {
	last := client.Instant(s.lastActivity.Load())
	if last == 0 {
		return 0
	}
	return client.SystemClock().Sub(last)
}

func (s *session) announce() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *session) nextChange() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

func (s *session) allSeats() []*seat {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.seats))
}

// The request method creates a pending seat and starts its checkout in the background.
func (s *session) request(feature string, count int, wait time.Duration) (handle, error) {
	item, err := client.ParseItem(feature)
	switch {
	case err != nil:
		return 0, err
	case !utf8.ValidString(feature):
		return 0, invalid("feature %.60q is not valid UTF-8", feature)
	case count < 1:
		return 0, invalid("count %d is invalid: it must be at least 1", count)
	case wait < 0:
		return 0, invalid("the wait time must not be negative")
	}
	item.Count = count

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return 0, errSessionClosed
	}
	asked := &seat{session: s, answered: make(chan struct{})}
	asked.id, asked.slot = deadlines.allocate()
	asked.ctx, asked.cancel = context.WithCancel(s.ctx)
	s.seats[asked] = true
	seats.add(asked.id, asked)
	go func() {
		asked.answer(s.checkout(asked.ctx, item, wait))
		s.announce()
	}()
	return asked.id, nil
}

func (s *session) checkout(ctx context.Context, item client.Item, wait time.Duration) (*client.Lease, error) {
	sdk, err := s.openOnce(ctx)
	if err != nil {
		return nil, err
	}
	leases, err := sdk.CheckoutWait(ctx, wait, item)
	if err != nil {
		return nil, err
	}
	if len(leases) != 1 {
		return nil, &client.Error{Reason: client.UnknownOutcome, Message: "the server did not return exactly one lease for the feature"}
	}
	return leases[0], nil
}

func (s *session) openOnce(ctx context.Context) (sdk *client.Session, err error) {
	select {
	case sdk = <-s.opened:
	case <-ctx.Done():
		return nil, errSeatClosed
	}
	if sdk == nil {
		sdk, err = s.client.OpenSession(ctx, s.config)
	}
	s.opened <- sdk
	return sdk, err
}

// The forget method invalidates a seat's handle. The caller must have canceled the seat's context.
func (s *session) forget(closed *seat, awaitCallback bool) {
	if awaitCallback {
		closed.awaitCallback()
	}
	seats.remove(closed.id)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.seats, closed)
}

func (s *session) close(awaitCallback bool) error {
	s.mu.Lock()
	for closing := range s.seats {
		closing.slot.release()
	}
	s.cancel()
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	err := s.client.Close(ctx)
	for _, closed := range s.allSeats() {
		s.forget(closed, awaitCallback)
	}
	sessions.remove(s.id)
	return err
}

func closeAll() {
	var closing sync.WaitGroup
	for s := range sessions.all {
		closing.Go(func() { _ = s.close(false) }) // if this fails, the leases expire
	}
	closing.Wait()
}
