package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/client/clienttest"
)

// changeLog records each time that a lease enters or leaves the state Lost.
type changeLog struct {
	mu      sync.Mutex
	changes []string
}

func (log *changeLog) option() client.Option {
	return client.WithSession(client.SessionConfig{OnStateChange: func(c client.Change) {
		log.mu.Lock()
		defer log.mu.Unlock()
		switch {
		case c.Replaces != 0:
			log.changes = append(log.changes, "replaced")
		case c.Reacquiring:
			log.changes = append(log.changes, "reacquiring")
		case c.To == client.Lost:
			log.changes = append(log.changes, fmt.Sprint("stays lost: ", c.Reason))
		case c.From == client.Lost:
			log.changes = append(log.changes, "restored")
		}
	}})
}

func (log *changeLog) want(t *testing.T, want ...string) {
	t.Helper()
	log.mu.Lock()
	defer log.mu.Unlock()
	if !slices.Equal(log.changes, want) {
		t.Errorf("the changes are %q, want %q", log.changes, want)
	}
}

// goOffline disconnects the clients until the cluster has freed their seats.
func goOffline(t *testing.T, c *clienttest.Cluster) {
	t.Helper()
	c.Disconnect()
	c.Advance(10 * time.Minute)
	wantInUse(t, c, 0)
}

func wantReacquiring(t *testing.T, lic *client.Lease) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := lic.WaitValid(ctx)
	if !errors.Is(err, client.ErrReacquiring) || !errors.Is(err, context.DeadlineExceeded) || !lic.Reacquiring() || lic.Valid() {
		t.Fatalf("WaitValid returned %v; reacquiring=%t, valid=%t", err, lic.Reacquiring(), lic.Valid())
	}
}

func wantValidAgain(t *testing.T, lic *client.Lease) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := lic.WaitValid(ctx); err != nil || lic.Reacquiring() || lic.Err() != nil {
		t.Fatalf("WaitValid returned %v; reacquiring=%t", err, lic.Reacquiring())
	}
}

func wantStaysLost(t *testing.T, lic *client.Lease, words ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	e, _ := errors.AsType[*client.Error](lic.WaitValid(ctx))
	if e == nil || !e.Final || lic.Reacquiring() {
		t.Fatalf("WaitValid returned %v; reacquiring=%t", e, lic.Reacquiring())
	}
	for _, word := range words {
		if !strings.Contains(e.Error(), word) {
			t.Errorf("%q does not say %q", e, word)
		}
	}
}

func TestLostLeaseIsReacquiredAfterEachOutageWithoutLeakingSeats(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 5)
		var log changeLog
		lic := mustCheckoutCAD(t, c.Option(), client.WithReacquire(), log.option())
		for range 2 {
			before := lic.Token()
			goOffline(t, c)
			wantReacquiring(t, lic)
			c.Reconnect()
			wantValidAgain(t, lic)
			if lic.Token() <= before {
				t.Errorf("the fencing token is %d after %d", lic.Token(), before)
			}
			c.Advance(10 * time.Minute)
			wantInUse(t, c, 1)
		}
		log.want(t, "reacquiring", "replaced", "reacquiring", "replaced")
		_ = lic.Close()
		wantInUse(t, c, 0)
		wantStaysLost(t, lic, "closed")
	})
}

func TestLostSeatIsNotReacquiredByDefault(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		lic := mustCheckoutCAD(t, c.Option())
		goOffline(t, c)
		c.Reconnect()
		c.Advance(10 * time.Minute)
		wantStaysLost(t, lic, "session_unknown", "suspended or could not reach")
		wantInUse(t, c, 0)
	})
}

// loseSeatToAnother lets the current leases on the pool's only seat expire, and gives that seat to another program.
func loseSeatToAnother(t *testing.T, c *clienttest.Cluster) (other *client.Lease) {
	t.Helper()
	goOffline(t, c)
	c.Reconnect()
	return mustCheckoutCAD(t, c.Option())
}

func TestReacquireWaitsInTheQueueOfAFullPool(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		position := make(chan int, 1)
		lic := mustCheckoutCAD(t, c.Option(), client.WithReacquire(), client.WithSession(client.SessionConfig{OnQueued: func(n int) {
			select {
			case position <- n:
			default:
			}
		}}))
		other := loseSeatToAnother(t, c)
		wantReacquiring(t, lic)
		if len(position) == 0 {
			t.Error("the program is not in the queue")
		}
		_ = other.Close()
		wantValidAgain(t, lic)
		wantInUse(t, c, 1)
	})
}

func TestLeasesThatShareASeatAreReacquiredTogether(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		var log changeLog
		first := mustCheckoutCAD(t, c.Option(), client.WithReacquire(), log.option())
		more, err := first.Session().Checkout(t.Context(), client.Item{Feature: "cad"})
		if err != nil {
			t.Fatal(err)
		}
		other := loseSeatToAnother(t, c)
		wantReacquiring(t, more[0])
		_ = other.Close()
		wantValidAgain(t, first)
		wantValidAgain(t, more[0])
		_ = more[0].Close()
		c.Advance(10 * time.Minute)
		wantValidAgain(t, first)
		wantInUse(t, c, 1)
		log.want(t, "reacquiring", "replaced")
	})
}

func TestClosingALostLeaseStopsReacquiringAndLeavesTheQueue(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		c.License("mesh", 1)
		mesh, err := client.Checkout(t.Context(), "mesh", c.Option(), client.WithReacquire())
		if err != nil {
			t.Fatal(err)
		}
		defer mesh.Close()
		cad, err := mesh.Session().Checkout(t.Context(), client.Item{Feature: "cad"})
		if err != nil {
			t.Fatal(err)
		}
		other := loseSeatToAnother(t, c)
		wantReacquiring(t, cad[0])
		time.AfterFunc(time.Second, func() { _ = cad[0].Close() })
		wantStaysLost(t, cad[0], "closed")
		c.Advance(time.Second)
		_ = other.Close()
		wantInUse(t, c, 0)
		wantValidAgain(t, mesh)
	})
}

func TestRevokedSeatIsNotReacquired(t *testing.T) {
	for _, borrowed := range []bool{false, true} {
		clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
			c.License("cad", 2)
			if borrowed {
				c.Borrow("cad", time.Hour)
			}
			lic := mustCheckoutCAD(t, c.Option(), client.WithReacquire())
			before := lic.Token()
			c.TakeBack("cad")
			c.Advance(10 * time.Minute)
			wantStaysLost(t, lic, "an operator revoked")
			if lic.Token() != before {
				t.Error("the seat was checked out again")
			}
		})
	}
}

func TestReacquireReplacesAnExpiredBorrowedSeat(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		c.Borrow("cad", 20*time.Minute)
		lic := mustCheckoutCAD(t, c.Option(), client.WithReacquire())
		c.Disconnect()
		c.Advance(time.Hour)
		wantReacquiring(t, lic)
		c.Reconnect()
		wantValidAgain(t, lic)
		wantInUse(t, c, 1)
	})
}

func TestReacquiringALostSeatStopsAtANonRetryableDenial(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		var log changeLog
		lic := mustCheckoutCAD(t, c.Option(), client.WithReacquire(), log.option())
		goOffline(t, c)
		c.License("cad", 1, "expiry: 2000-01-01")
		c.Reconnect()
		wantStaysLost(t, lic, "cannot be checked out again", "its license has expired")
		c.Advance(time.Minute)
		log.want(t, "reacquiring", "stays lost: session_unknown")
	})
}

func TestLostLeaseErrorSaysWhetherTheLicenseExpiredOrItsSeatCountWasReduced(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		evening := time.Now().UTC().Truncate(24 * time.Hour).Add(46 * time.Hour)
		c.Advance(time.Until(evening)) // advancing the virtual clock is fast, because no client is running yet
		lastDay := evening.Format(time.DateOnly)
		terms := []string{"expiry: " + lastDay, "end-at-expiry: yes", "profile: lifespan 1h grace 1h"}
		c.License("cad", 2, terms...)
		kept, excess := mustCheckoutCAD(t, c.Option()), mustCheckoutCAD(t, c.Option())
		c.License("cad", 1, terms...)
		c.Advance(time.Hour)
		if !kept.Valid() {
			kept, excess = excess, kept
		}
		wantStaysLost(t, excess, "license_expired", "revoked, removed or reduced")
		c.Advance(2 * time.Hour)
		wantStaysLost(t, kept, "license_expired", "its license has expired")
	})
}

func TestLostSeatContinuesOfflineOnASeatThatWasBorrowedMeanwhile(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 2)
		var log changeLog
		lic := mustCheckoutCAD(t, c.Option(), client.WithReacquire(), log.option())
		c.Borrow("cad", 8*time.Hour)
		c.Disconnect()
		c.Advance(10 * time.Minute)
		if err := lic.Err(); err != nil || lic.Borrowed() == nil {
			t.Fatalf("the program does not use the borrowed seat: %v", err)
		}
		c.Reconnect()
		c.Advance(10 * time.Minute)
		wantInUse(t, c, 1)
		log.want(t, "reacquiring", "replaced")
	})
}

func TestSeatReturnsWithinAMinuteAfterItsDenialIsCorrected(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		var log changeLog
		lic := mustCheckoutCAD(t, c.Option(), client.WithReacquire(), log.option())
		goOffline(t, c)
		c.License("cad", 1, "expiry: 2000-01-01")
		c.Reconnect()
		c.Advance(10 * time.Minute)
		wantStaysLost(t, lic, "cannot be checked out again")
		c.License("cad", 1)
		c.Advance(time.Minute)
		wantValidAgain(t, lic)
		wantInUse(t, c, 1)
		log.want(t, "reacquiring", "stays lost: session_unknown", "replaced")
	})
}

func TestLostSeatSaysWhatItWaitsForNow(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		lic := mustCheckoutCAD(t, c.Option(), client.WithReacquire())
		goOffline(t, c)
		if message := lic.Err().Error(); !strings.Contains(message, "cannot connect to the license server at clienttest.invalid") {
			t.Errorf("while offline: %s", message)
		}
		c.Reconnect()
		mustCheckoutCAD(t, c.Option())
		c.Advance(time.Minute)
		if message := lic.Err().Error(); !strings.HasSuffix(message, "waiting for a free seat, at position 1 in the queue") {
			t.Errorf("while the pool is full: %s", message)
		}
	})
}
