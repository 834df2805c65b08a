//go:build linux

package e2e

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// These constants define the workload of the leader kill test. There are enough seats for all clients that keep a seat, and for
// most of the clients that repeatedly check out and in.
const (
	workloadHolders  = 10
	workloadRenewers = 10
	workloadChurners = 30
	workloadSeats    = 40
	workloadInterval = 20 * time.Millisecond // the time between two operations of one client
)

// workloadProfile gives leases a TTL and grace period that outlast even the slowest leader election on a busy machine. Other
// tests cover outages that last longer than a lease.
var workloadProfile = lease.Profile{Lifespan: 6 * time.Second, Grace: 24 * time.Second}

// allowedDenials are the only errors that a client may see during a leader failover. Both mean that no seat is free for that
// client. The SDK must handle leader changes, unknown outcomes and overload by itself.
var allowedDenials = map[lease.Reason]bool{lease.NoSeats: true, lease.ReservedForOthers: true}

// A workload is a group of concurrent clients that detects whether a seat is granted twice. Each client records its seat numbers
// after a checkout, and removes them before it checks in.
type workload struct {
	t           *testing.T
	s           *testCluster
	stop        chan struct{}
	operations  atomic.Int64 // successful checkouts, check-ins and renewals
	mu          sync.Mutex
	seatHolders map[int]string
	held        map[string]*client.Lease
	denied      int
}

// startWorkload starts clients that hold, renew, or repeatedly check out and in, until end is called.
func (s *testCluster) startWorkload(t *testing.T, clients int) (c *workload, end func()) {
	t.Helper()
	c = &workload{t: t, s: s, stop: make(chan struct{}), seatHolders: map[int]string{}, held: map[string]*client.Lease{}}
	var wg sync.WaitGroup
	for i := range clients {
		user := fmt.Sprintf("user%d", i)
		_, session := s.newSDKSession(t, user, nil, client.SessionConfig{})
		wg.Go(func() {
			switch i % 3 {
			case 0:
				c.keepHolding(user, session)
			case 1:
				c.keepRenewing(user, session)
			default:
				c.checkOutAndIn(user, session, i)
			}
		})
	}
	return c, sync.OnceFunc(func() { close(c.stop); wg.Wait() })
}

// waitForOperations waits until the clients have completed the given number of additional operations.
func (c *workload) waitForOperations(t *testing.T, more int64) {
	t.Helper()
	goal := c.operations.Load() + more
	eventually(t, fmt.Sprintf("%d more operations", more), func() error {
		if n := c.operations.Load(); n < goal {
			return fmt.Errorf("%d to go", goal-n)
		}
		return nil
	})
}

func (c *workload) recordCheckout(user string, l *client.Lease) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, seat := range l.Seats() {
		if other := c.seatHolders[seat]; other != "" {
			c.t.Errorf("seat %d is held by %s and by %s", seat, other, user)
		}
		c.seatHolders[seat] = user
	}
	c.held[user] = l
	c.operations.Add(1)
}

func (c *workload) recordCheckin(user string, l *client.Lease) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, seat := range l.Seats() {
		delete(c.seatHolders, seat)
	}
	delete(c.held, user)
}

// failed reports whether err is not nil. It fails the test unless the error is one of the allowedDenials.
func (c *workload) failed(user, what string, err error) bool {
	if err == nil {
		return false
	}
	if !allowedDenials[client.ReasonOf(err)] {
		c.t.Errorf("%s: %s: %v", user, what, err)
	}
	c.mu.Lock()
	c.denied++
	c.mu.Unlock()
	return true
}

// tryCheckout checks out seats and records them. It returns nil if the checkout is denied.
func (c *workload) tryCheckout(user string, s *client.Session, count int) *client.Lease {
	leases, err := s.Checkout(c.t.Context(), client.Item{Feature: "crowd", Count: count})
	if c.failed(user, "checkout", err) {
		return nil
	}
	if !leases[0].Valid() || len(leases[0].Seats()) != count {
		c.t.Errorf("%s asked for %d seats and got %v, %s", user, count, leases[0].Seats(), leases[0].State())
	}
	c.recordCheckout(user, leases[0])
	return leases[0]
}

// repeatUntilStopped calls act every workloadInterval until the test stops the workload.
func (c *workload) repeatUntilStopped(act func()) {
	pace := time.NewTicker(workloadInterval)
	defer pace.Stop()
	for {
		select {
		case <-c.stop:
			return
		case <-pace.C:
			act()
		}
	}
}

func (c *workload) keepHolding(user string, s *client.Session) {
	if l := c.tryCheckout(user, s, 1); l != nil {
		c.repeatUntilStopped(func() {
			if !l.Valid() {
				c.t.Errorf("%s lost its seat: %s", user, l.Reason())
			}
		})
	}
}

func (c *workload) keepRenewing(user string, s *client.Session) {
	if l := c.tryCheckout(user, s, 1); l != nil {
		ref := l.Ref()
		c.repeatUntilStopped(func() {
			if c.failed(user, "renew", s.Renew(c.t.Context())) {
				return
			}
			c.operations.Add(1)
			if !l.Valid() || l.Ref() != ref {
				c.t.Errorf("%s renewed and holds %v (%s), want %v", user, l.Ref(), l.Reason(), ref)
			}
		})
	}
}

// checkOutAndIn repeatedly checks out one or two seats and checks them in. A client that holds seats when the workload stops
// keeps them.
func (c *workload) checkOutAndIn(user string, s *client.Session, n int) {
	var l *client.Lease
	c.repeatUntilStopped(func() {
		if l == nil {
			l = c.tryCheckout(user, s, 1+n%2)
			return
		}
		if !l.Valid() {
			c.t.Errorf("%s lost its seat: %s", user, l.Reason())
		}
		c.recordCheckin(user, l)
		if !c.failed(user, "checkin", l.CheckIn(c.t.Context())) {
			c.operations.Add(1)
		}
		l = nil
	})
}

// checkSeatsInUse checks that the cluster has exactly the leases that the clients hold.
func (c *workload) checkSeatsInUse(t *testing.T) {
	t.Helper()
	believed, refs := 0, map[lease.Ref]string{}
	for user, l := range c.held {
		if !l.Valid() {
			t.Errorf("%s lost its seat: %s", user, l.Reason())
		}
		believed += l.Count()
		refs[l.Ref()] = user
	}
	if got := c.s.inUse(t, "crowd"); int(got) != believed {
		t.Errorf("the cluster has %d seats in use, but the clients hold %d", got, believed)
	}
	for _, l := range c.s.leases(t, "crowd") {
		ref := lease.Ref{ID: lease.ID(l.Id), Token: lease.Token(l.FencingToken)}
		if refs[ref] != l.User {
			t.Errorf("the cluster lists lease %v for %s, but the client that holds it is %q", ref, l.User, refs[ref])
		}
		delete(refs, ref)
	}
	for ref, user := range refs {
		t.Errorf("%s holds lease %v, which the cluster does not list", user, ref)
	}
}
