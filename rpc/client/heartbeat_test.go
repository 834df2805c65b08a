package client

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestHeartbeatEveryThirdOfTheTTLKeepsLeasesActive(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		a, b := mustCheckout(t, s, "cad"), mustCheckout(t, s, "mesh")
		start := time.Now()
		for time.Since(start) < 20*time.Minute {
			time.Sleep(7 * time.Second)
			wantState(t, a, Active)
			wantState(t, b, Active)
		}
		// The preceding loop ran for 1200 s. One heartbeat every 32 to 40 s renews both of the session's leases.
		if n := f.count("renew"); n < 30 || n > 38 {
			t.Errorf("%d heartbeats in 20 minutes, want 30 to 38", n)
		}
	})
}

func TestJitterOnlyShortensTheHeartbeatInterval(t *testing.T) {
	for _, c := range []struct {
		random float64
		want   time.Duration
	}{{0, 40 * time.Second}, {0.5, 36 * time.Second}, {0.999999999, 32 * time.Second}} {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "a:1")
			cfg := f.config("a:1")
			cfg.Jitter = func() float64 { return c.random }
			_, s := f.open(t, cfg, SessionConfig{})
			mustCheckout(t, s, "cad")
			time.Sleep(c.want - time.Millisecond)
			synctest.Wait()
			if n := f.count("renew"); n != 0 {
				t.Errorf("random %v: heartbeat before %v", c.random, c.want)
			}
			time.Sleep(2 * time.Millisecond)
			synctest.Wait()
			if n := f.count("renew"); n != 1 {
				t.Errorf("random %v: %d heartbeats at %v, want 1", c.random, n, c.want)
			}
		})
	}
}

func TestConfiguredHeartbeatIntervalIsRaisedToTheMinimum(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		cfg := f.config("a:1")
		cfg.CheckInterval, cfg.Jitter = time.Second, func() float64 { return 0 }
		_, s := f.open(t, cfg, SessionConfig{})
		mustCheckout(t, s, "cad")
		time.Sleep(61 * time.Second)
		if n := f.count("renew"); n != 6 {
			t.Errorf("%d heartbeats in a minute, want 6: every 10 s", n)
		}
	})
}

func TestFrequentCheckoutsDoNotPostponeTheHeartbeat(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		for range 20 {
			mustCheckout(t, s, "cad")
			time.Sleep(10 * time.Second)
		}
		if n := f.count("renew"); n < 4 {
			t.Errorf("%d heartbeats in 200 s, want at least 4", n)
		}
	})
}

func TestLeaseDeadlineIsMeasuredFromWhenTheRequestWasSent(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.ttl, f.grace = 30*time.Second, 10*time.Second
		cfg := f.config("a:1")
		cfg.AttemptTimeout = time.Minute
		_, s := f.open(t, cfg, SessionConfig{})
		f.after = func(string, any) error {
			time.Sleep(5 * time.Second) // delays the response
			return nil
		}
		sent := time.Now()
		l := mustCheckout(t, s, "cad")
		f.set(func() { f.nodes["a:1"].blackhole, f.leader = true, "" })
		time.Sleep(time.Until(sent.Add(29939 * time.Millisecond)))
		wantState(t, l, Active)
		time.Sleep(2 * time.Millisecond) // moves past the client's deadline, which is 60 ms before the 30 s TTL ends
		wantState(t, l, Expiring)
		time.Sleep(time.Until(sent.Add(39919 * time.Millisecond)))
		wantState(t, l, Expiring)
		lost := l.Lost()
		if isClosed(lost) || !l.Valid() {
			t.Error("the lease was lost during its grace period")
		}
		time.Sleep(2 * time.Millisecond)
		wantState(t, l, Lost)
		if !isClosed(lost) || l.Valid() || l.Reason() != "missed_heartbeat" {
			t.Errorf("after grace: valid %v, reason %q", l.Valid(), l.Reason())
		}
	})
}

func TestExpiredLeaseSignalsItsLossOnAChannelWithoutBeingPolled(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		var changes atomic.Int32
		_, s := f.open(t, f.config("a:1"), SessionConfig{OnStateChange: func(c Change) {
			if want := []State{Expiring, Lost}[changes.Add(1)-1]; c.To != want {
				t.Errorf("change to %v, want %v", c.To, want)
			}
		}})
		l := mustCheckout(t, s, "cad")
		lost := l.Lost()
		f.set(func() { f.leader = "" })
		start := time.Now()
		<-lost
		if d := time.Since(start); d < 179*time.Second || d > 180*time.Second {
			t.Errorf("lost after %v, want just under 180 s", d)
		}
		synctest.Wait()
		if changes.Load() != 2 {
			t.Errorf("%d changes, want expiring and lost", changes.Load())
		}
	})
}

func TestLeaseLostInAnOutageRecoversIfTheClusterStillHoldsIt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		token := l.Token()
		f.set(func() { f.leader = "" })
		<-l.Lost()
		// Simulate an outage of the whole cluster. The cluster does not count downtime against TTLs, so it has expired no
		// lease.
		f.set(func() {
			f.leader = "a:1"
			for _, s := range f.sessions {
				s.renewed = time.Now()
			}
		})
		time.Sleep(DefaultRetryInterval + 5*time.Second)
		wantState(t, l, Active)
		if l.Token() != token || isClosed(l.Lost()) || l.Reason() != "" {
			t.Error("the lease was not fully restored")
		}
	})
}

// Timers stop while the machine is suspended. After the machine wakes up, the program's first check of the lease must notice
// that the lease's deadline has passed.
func TestLeaseRecoversWithOneHeartbeatAfterASuspendOrClockJump(t *testing.T) {
	for _, jump := range []time.Duration{3 * time.Minute, 24 * time.Hour} {
		t.Run(jump.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "a:1")
				clock := &bubbleClock{start: time.Now()}
				cfg := f.config("a:1")
				cfg.Clock = clock.now
				_, s := f.open(t, cfg, SessionConfig{})
				l := mustCheckout(t, s, "cad")
				token := l.Token()
				clock.suspend(jump) // only the client's clock jumps
				if l.Valid() {
					t.Error("the lease is valid although another client may have the seat")
				}
				synctest.Wait()
				wantState(t, l, Active)
				if n := f.count("renew"); n != 1 || l.Token() != token {
					t.Errorf("%d heartbeats, token %d, want one and %d", n, l.Token(), token)
				}
			})
		})
	}
}

func TestClientSendsAHeartbeatSoonAfterTheMachineWakesFromSuspend(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		clock := &bubbleClock{start: time.Now()}
		cfg := f.config("a:1")
		cfg.Clock = clock.now
		_, s := f.open(t, cfg, SessionConfig{})
		mustCheckout(t, s, "cad")
		time.Sleep(time.Second)
		clock.suspend(time.Minute)
		time.Sleep(6 * time.Second)
		synctest.Wait()
		if f.count("renew") == 0 {
			t.Error("no heartbeat within 6 s of waking up")
		}
	})
}

func TestRevokedLeaseIsLostAtTheNextHeartbeat(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		f.set(f.revokeAll)
		<-l.Lost()
		if l.Reason() != "removed_by_admin" || l.Valid() {
			t.Errorf("reason %q, valid %v", l.Reason(), l.Valid())
		}
		if n := f.count("renew"); n != 1 {
			t.Errorf("%d heartbeats, want 1", n)
		}
	})
}

func TestSessionThatTheClusterForgotLosesItsLeasesAndGetsANewID(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		l, id := mustCheckout(t, s, "cad"), s.ID()
		f.set(func() { clear(f.sessions) })
		<-l.Lost()
		if l.Reason() != lease.SessionUnknown || s.ID() == id {
			t.Errorf("reason %q, id changed: %v", l.Reason(), s.ID() != id)
		}
		if again := mustCheckout(t, s, "cad"); !again.Valid() {
			t.Error("the new session gets no seat")
		}
	})
}

func TestCheckoutOnAnUnknownSessionRetriesWithANewOne(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		old := mustCheckout(t, s, "cad")
		f.set(func() { clear(f.sessions) })
		if !mustCheckout(t, s, "mesh").Valid() || old.Valid() {
			t.Error("want the new lease valid and the old one lost")
		}
	})
}

func TestClientIsLockedOutWhenANewerProcessResumesItsSession(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		f.set(func() { f.sessions[s.ID().String()].incarnation = 9 })
		<-l.Lost()
		if l.Reason() != lease.Fenced {
			t.Errorf("reason %q", l.Reason())
		}
		if _, err := s.Checkout(t.Context(), Item{Feature: "cad"}); ReasonOf(err) != lease.Fenced {
			t.Errorf("checkout by a fenced session: %v", err)
		}
		if err := s.Close(t.Context()); err != nil || f.seatsInUse() != 1 {
			t.Errorf("closing a fenced session: %v, %d seats in use; it must not release its successor's seat", err, f.seatsInUse())
		}
	})
}

func TestHeartbeatsContinueAfterTheAccessTokenIsRejected(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		f.set(func() {
			f.before = func(string, any) error { return problem(codes.PermissionDenied, lease.Forbidden, true, 0) }
		})
		time.Sleep(70 * time.Second)
		wantState(t, l, Active)
		if n := f.count("renew"); n > 60 {
			t.Errorf("%d heartbeats while refused", n)
		}
		f.set(func() { f.before = nil })
		time.Sleep(80 * time.Second)
		wantState(t, l, Active)
	})
}

func TestFailedHeartbeatIsRetriedWellBeforeTheDeadline(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		var failing atomic.Int32
		f.set(func() {
			f.before = func(method string, _ any) error {
				if failing.Add(1) <= 3 {
					return problem(codes.Unavailable, UnknownOutcome, false, 0)
				}
				return nil
			}
		})
		time.Sleep(60 * time.Second)
		if failing.Load() < 4 {
			t.Errorf("%d tries within half the TTL, want 3 failures and a success", failing.Load())
		}
		time.Sleep(61 * time.Second)
		wantState(t, l, Active)
	})
}

func TestLeaseOfAnAbandonedCheckoutIsCheckedIn(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		keep := mustCheckout(t, s, "mesh")
		var applied atomic.Bool
		f.set(func() {
			f.after = func(method string, _ any) error {
				if method == "checkout" {
					applied.Store(f.seatsInUse() == 2)
					time.Sleep(time.Minute) // the response never arrives in time
				}
				return nil
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.Checkout(ctx, Item{Feature: "cad", Count: 1}); ReasonOf(err) != UnknownOutcome {
			t.Errorf("abandoned checkout: %v", err)
		}
		if !applied.Load() {
			t.Fatal("the request was not applied: the test tests nothing")
		}
		time.Sleep(5 * time.Second)
		if f.seatsInUse() != 1 || !keep.Valid() {
			t.Errorf("%d seats in use, want the abandoned one back and the other kept", f.seatsInUse())
		}
	})
}

func TestLeaseIsRenewedImmediatelyIfItArrivesWithItsTTLAlreadyElapsed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		f.after = func(method string, req any) error {
			if r, ok := req.(*pb.CheckoutRequest); ok && r.Seq == 1 {
				f.set(func() {
					f.after = nil
					for _, x := range f.sessions {
						x.renewed = x.renewed.Add(-f.ttl - f.grace/2)
					}
				})
				return problem(codes.Unavailable, UnknownOutcome, false, 0)
			}
			return nil
		}
		l := mustCheckout(t, s, "cad")
		wantState(t, l, Active)
		if f.count("renew") != 1 {
			t.Errorf("%d renewals, want one at once", f.count("renew"))
		}
	})
}

// The TTL in this test is only one to three seconds, so the lease would expire if a heartbeat waited for a hanging call.
func TestHangingCallsDoNotDelayTheHeartbeat(t *testing.T) {
	stays := func(t *testing.T, l *Lease) {
		t.Helper()
		for range 300 {
			time.Sleep(100 * time.Millisecond)
			if got := l.State(); got != Active {
				t.Fatalf("the lease is %v", got)
			}
		}
	}
	t.Run("a checkout hangs while a check-in is pending", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "a:1")
			f.ttl, f.grace = 3*time.Second, 2*time.Second
			_, s := f.open(t, f.config("a:1"), SessionConfig{})
			kept, back := mustCheckout(t, s, "cad"), mustCheckout(t, s, "mesh")
			f.before = func(_ string, req any) error {
				if _, ok := req.(*pb.CheckoutRequest); ok {
					time.Sleep(5 * time.Second)
				}
				return nil
			}
			go func() { _, _ = s.Checkout(t.Context(), Item{Feature: "render", Count: 2}) }()
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			if back.CheckIn(ctx) == nil {
				t.Fatal("the check-in did not wait for the hanging checkout")
			}
			stays(t, kept)
		})
	})
	t.Run("a node does not respond to the request for the member list", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "a:1", "b:1")
			f.ttl, f.grace = time.Second, time.Second
			f.nodes["a:1"].blackhole, f.leader = true, "b:1"
			_, s := f.open(t, f.config("a:1", "b:1"), SessionConfig{})
			stays(t, mustCheckout(t, s, "cad"))
		})
	})
}
