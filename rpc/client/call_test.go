package client

import (
	"context"
	"errors"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

func TestCheckoutRetriedAfterALostResponseReusesItsSequenceNumber(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1")
		_, s := f.open(t, f.config("a:1", "b:1"), SessionConfig{})
		var seqs []uint64
		f.after = func(_ string, req any) error {
			r, ok := req.(*pb.CheckoutRequest)
			if !ok {
				return nil
			}
			seqs = append(seqs, r.Seq)
			if len(seqs) < 3 {
				return status.Error(codes.Unavailable, "connection reset")
			}
			return nil
		}
		mustCheckout(t, s, "cad")
		if f.seatsInUse() != 1 || !slices.Equal(seqs, []uint64{1, 1, 1}) {
			t.Errorf("%d seats, seqs %v; want 1 seat by seq 1 three times", f.seatsInUse(), seqs)
		}
		mustCheckout(t, s, "mesh")
		if seqs[3] != 2 {
			t.Errorf("the next request has seq %d, want 2", seqs[3])
		}
	})
}

func TestDeniedCheckoutReturnsItsReasonWithoutRetrying(t *testing.T) {
	cases := []struct {
		name  string
		err   error
		want  lease.Reason
		final bool
	}{
		{"no seats", problem(codes.Aborted, lease.NoSeats, false, 0), lease.NoSeats, false},
		{"no feature", problem(codes.NotFound, lease.NoFeature, true, 0), lease.NoFeature, true},
		{"gRPC status without details", status.Error(codes.Unauthenticated, "who are you"), Unauthenticated, true},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "a:1")
				f.before = func(string, any) error { return c.err }
				_, s := f.open(t, f.config("a:1"), SessionConfig{})
				start := time.Now()
				_, err := s.Checkout(t.Context(), Item{Feature: "cad", Count: 1})
				var e *Error
				if !errors.As(err, &e) || e.Reason != c.want || e.Final != c.final {
					t.Errorf("got %v", err)
				}
				if f.count("checkout") != 1 || time.Since(start) > time.Second {
					t.Errorf("%d tries in %v, want one", f.count("checkout"), time.Since(start))
				}
			})
		})
	}
}

func TestOversizedRequestIsRejectedWithoutBeingSent(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		c, _ := f.open(t, f.config("a:1"), SessionConfig{})
		asked := false
		f.before = func(string, any) error { asked = true; return nil }
		_, err := c.Cluster().LicenseApply(t.Context(), &pb.LicenseApplyRequest{File: make([]byte, maxRequest)})
		if e := (*Error)(nil); !errors.As(err, &e) || e.Reason != lease.Invalid || !e.Final || asked {
			t.Errorf("error %v, sent: %v", err, asked)
		}
	})
}

func TestDeniedCheckoutSucceedsOnceASeatIsFree(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.total = 0
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		for range 3 {
			if _, err := s.Checkout(t.Context(), Item{Feature: "cad", Count: 1}); ReasonOf(err) != lease.NoSeats {
				t.Fatalf("full: %v", err)
			}
		}
		f.set(func() { f.total = 1 })
		mustCheckout(t, s, "cad")
	})
}

func TestSessionThatNeverHeldALeaseIsReopenedWithTheSameID(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.total = 0
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		_, _ = s.Checkout(t.Context(), Item{Feature: "cad", Count: 1})
		id := s.ID()
		f.set(func() { f.total = 1; clear(f.sessions) })
		mustCheckout(t, s, "cad")
		if s.ID() != id {
			t.Error("the session changed its ID although it never held a lease")
		}
	})
}

func TestCheckoutWaitGetsAFreedSeatOrTimesOut(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.total = 0
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		time.AfterFunc(20*time.Second, func() { f.set(func() { f.total = 1 }) })
		start := time.Now()
		leases, err := s.CheckoutWait(t.Context(), time.Minute, Item{Feature: "cad", Count: 1})
		if err != nil || !leases[0].Valid() {
			t.Fatal(err)
		}
		if d := time.Since(start); d < 20*time.Second || d > 20*time.Second+DefaultRetryInterval {
			t.Errorf("got it after %v", d)
		}
		f.set(func() { f.total = 1 })
		start = time.Now()
		if _, err := s.CheckoutWait(t.Context(), 30*time.Second, Item{Feature: "mesh", Count: 1}); ReasonOf(err) != lease.NoSeats {
			t.Errorf("nothing free: %v", err)
		}
		if d := time.Since(start); d < 30*time.Second || d > 31*time.Second {
			t.Errorf("gave up after %v, want 30 s", d)
		}
	})
}

func TestRetryAfterIsHonoredWithJitter(t *testing.T) {
	for _, c := range []struct {
		random   float64
		min, max time.Duration
	}{{0, 3 * time.Second, 3100 * time.Millisecond}, {0.99, 4400 * time.Millisecond, 4600 * time.Millisecond}} {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "a:1")
			var refusals atomic.Int32
			f.before = func(string, any) error {
				if refusals.Add(1) == 1 {
					return problem(codes.ResourceExhausted, lease.Overloaded, false, 3*time.Second)
				}
				return nil
			}
			cfg := f.config("a:1")
			cfg.Jitter = func() float64 { return c.random }
			_, s := f.open(t, cfg, SessionConfig{})
			start := time.Now()
			mustCheckout(t, s, "cad")
			if d := time.Since(start); d < c.min || d > c.max {
				t.Errorf("random %v: retried after %v, want %v to %v", c.random, d, c.min, c.max)
			}
		})
	}
}

func TestCallFailsImmediatelyIfRetryAfterExceedsItsDeadline(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.before = func(string, any) error {
			return problem(codes.ResourceExhausted, lease.Overloaded, false, 20*time.Second)
		}
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		start := time.Now()
		_, err := s.Checkout(ctx, Item{Feature: "cad", Count: 1})
		if ReasonOf(err) != lease.Overloaded || time.Since(start) > time.Second {
			t.Errorf("%v after %v", err, time.Since(start))
		}
	})
}

// loseGrantThenOverload makes the cluster grant the first checkout but lose the response. It then rejects the given
// number of checkouts as overloaded, without processing them.
func (f *fakeCluster) loseGrantThenOverload(refusals int) (tries *int) {
	tries = new(int)
	f.before = func(method string, _ any) error {
		if method != "checkout" {
			return nil
		}
		if *tries++; *tries > 1 && *tries <= 1+refusals {
			return problem(codes.ResourceExhausted, lease.Overloaded, false, time.Second)
		}
		return nil
	}
	f.after = func(method string, _ any) error {
		if method == "checkout" && *tries == 1 {
			return status.Error(codes.Unavailable, "connection reset")
		}
		return nil
	}
	return tries
}

// A checkout is granted, but its response is lost. Before the retry, a heartbeat response lists the new lease. The client must
// not check that lease in as unwanted, because another client could then take the seat.
func TestClientKeepsAGrantedLeaseWhileItRetriesTheCheckout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.loseGrantThenOverload(2)
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		if n := f.count("checkin"); n != 0 || f.count("renew") == 0 || !l.Valid() {
			t.Errorf("%d check-ins and %d heartbeats during the checkout", n, f.count("renew"))
		}
	})
}

// The reason "overloaded" tells the caller that no seat was taken. The client cannot promise that if the response to an
// earlier attempt was lost.
func TestOverloadAfterALostResponseIsReportedAsUnknownOutcome(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		tries := f.loseGrantThenOverload(100)
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := s.Checkout(ctx, Item{Feature: "cad", Count: 1})
		var e *Error
		if !errors.As(err, &e) || e.Reason != UnknownOutcome || e.RetryAfter != time.Second || *tries < 3 {
			t.Errorf("%v after %d tries, want an unknown outcome", err, *tries)
		}
		time.Sleep(time.Minute)
		if f.seatsInUse() != 0 {
			t.Error("the lease from the lost response was never checked in")
		}
	})
}

func TestRetryDelayIsRandomUpToALimitThatGrowsExponentially(t *testing.T) {
	for n, bound := range map[int]time.Duration{0: 100 * time.Millisecond, 1: 200 * time.Millisecond, 5: 3200 * time.Millisecond, 6: 5 * time.Second, 1000: 5 * time.Second} {
		if got := fullJitter(n, 5*time.Second, 0); got != 0 {
			t.Errorf("try %d, random 0: %v", n, got)
		}
		if got := fullJitter(n, 5*time.Second, 0.5); got != bound/2 {
			t.Errorf("try %d, random 0.5: %v, want %v", n, got, bound/2)
		}
	}
	if got := backoffWithHint(time.Hour, 0, time.Second, 0); got != time.Minute {
		t.Errorf("backoff for a retry hint of one hour: %v", got)
	}
}

func TestRedirectIsFollowedToANodeFromTheMemberList(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1", "c:1")
		f.leader = "c:1"
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		start := time.Now()
		mustCheckout(t, s, "cad")
		if f.count("peers") != 1 || f.nodes["b:1"].dials != 0 || time.Since(start) > 50*time.Millisecond {
			t.Errorf("%d member lists, %d dials of b, %v", f.count("peers"), f.nodes["b:1"].dials, time.Since(start))
		}
	})
}

func TestRedirectToAnUnknownAddressIsNotFollowed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1")
		evil := f.addNode(t, "evil:1")
		f.leaderHint, f.leader = "evil:1", "evil:1"
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err := s.Checkout(ctx, Item{Feature: "cad", Count: 1})
		if ReasonOf(err) != Unreachable || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
		if evil.dials != 0 {
			t.Error("the client dialed an address that is not a member, which would expose its access token")
		}
	})
}

func TestLeaseStaysActiveWhileEveryNodeIsReplaced(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1", "c:1")
		_, s := f.open(t, f.config("a:1", "b:1", "c:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		machines := []string{"a:1", "b:1", "c:1", "d:1", "e:1", "f:1", "g:1"}
		for i, fresh := range machines[3:] {
			f.addNode(t, fresh)
			old := f.nodes[machines[i]]
			f.set(func() { old.down, f.peers, f.leader = true, machines[i+1:i+4], fresh })
			old.srv.Stop()
			time.Sleep(10 * time.Minute)
			wantState(t, l, Active)
		}
	})
}

func TestLeaseStaysActiveAcrossLeaderChanges(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1", "c:1")
		_, s := f.open(t, f.config("a:1", "b:1", "c:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		for i := range 30 {
			f.set(func() { f.leader = []string{"b:1", "c:1", "a:1"}[i%3] })
			time.Sleep(50 * time.Second)
			wantState(t, l, Active)
		}
	})
}

func TestClientWithOneAddressSurvivesTheLossOfThatNode(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		time.Sleep(time.Second)
		f.set(func() { f.nodes["a:1"].down, f.leader = true, "b:1" })
		f.nodes["a:1"].srv.Stop()
		time.Sleep(10 * time.Minute)
		wantState(t, l, Active)
	})
}

func TestUnresponsiveFirstAddressDelaysTheClientByOnlyOneAttemptTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1", "c:1")
		f.nodes["a:1"].blackhole, f.leader = true, "c:1"
		_, s := f.open(t, f.config("a:1", "b:1", "c:1"), SessionConfig{})
		start := time.Now()
		l := mustCheckout(t, s, "cad")
		if d := time.Since(start); d > DefaultAttemptTimeout+100*time.Millisecond {
			t.Errorf("took %v", d)
		}
		start = time.Now()
		f.set(func() { f.leader = "b:1" })
		mustCheckout(t, s, "mesh")
		if d := time.Since(start); d > 100*time.Millisecond {
			t.Errorf("the black hole was tried again: %v", d)
		}
		time.Sleep(10 * time.Minute)
		wantState(t, l, Active)
	})
}

// Commands such as "seatkeeper status" and lmstat wait only a few seconds. If the first node accepts the request and
// then hangs, there must still be time to try another node, or they would report that there is no leader.
func TestStatusWithAShortDeadlineFailsOverFromAHangingNode(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1")
		f.before = func(string, any) error {
			f.set(func() { f.before, f.leader = nil, "b:1" })
			time.Sleep(time.Minute)
			return nil
		}
		c, err := New(f.config("a:1", "b:1"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close(t.Context())
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := c.Cluster().Status(ctx, &pb.StatusRequest{}); err != nil {
			t.Error(err)
		}
	})
}

// Hanging nodes drop connection attempts, or accept them and never respond. The client must reach the leader without waiting
// for each hanging node to time out, even if the leader is slow to accept the connection.
func TestHangingNodesBarelyDelayConnectingToTheLeader(t *testing.T) {
	const late = 600 * time.Millisecond
	for name, test := range map[string]struct {
		known []string
		late  time.Duration // how long node d takes to accept a connection
		most  time.Duration
	}{
		"all known":        {[]string{"a:1", "b:1", "c:1", "d:1"}, 0, 2 * connectStagger},
		"leader not known": {[]string{"a:1", "b:1", "c:1"}, 0, 2 * connectStagger},
		"leader far away":  {[]string{"a:1", "b:1", "d:1"}, late, 2*connectStagger + late},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "a:1", "b:1", "c:1", "d:1")
				f.nodes["a:1"].blackhole, f.nodes["b:1"].mute, f.nodes["d:1"].acceptDelay = true, true, test.late
				f.leader = "d:1"
				c, s := f.open(t, f.config(test.known...), SessionConfig{})
				start := time.Now()
				if _, err := c.Cluster().Status(t.Context(), &pb.StatusRequest{}); err != nil {
					t.Error(err)
				}
				mustCheckout(t, s, "cad")
				if d := time.Since(start); d > test.most {
					t.Errorf("took %v", d)
				}
			})
		})
	}
}

// While nodes hang, a program with many sessions must not accumulate an extra goroutine for each call and node.
func TestCallsWaitingForHangingNodesDoNotAccumulateGoroutines(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const calls = 200
		f := newFake(t, "a:1", "b:1", "c:1")
		for _, n := range f.nodes {
			n.blackhole = true
		}
		c, _ := f.open(t, f.config("a:1", "b:1", "c:1"), SessionConfig{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		before := runtime.NumGoroutine()
		for range calls {
			go func() { _, _ = c.Cluster().Status(ctx, &pb.StatusRequest{}) }()
		}
		time.Sleep(3 * connectStagger) // by now the client is dialing all three nodes
		synctest.Wait()
		if n := runtime.NumGoroutine() - before - calls; n > calls/4 {
			t.Errorf("%d goroutines in addition to the %d callers", n, calls)
		}
	})
}

func TestBlackHoledFormerLeaderIsTriedOnlyOnceDuringAnElection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1", "c:1")
		f.nodes["a:1"].blackhole, f.leader = true, "c:1"
		cfg := f.config("a:1", "b:1", "c:1")
		cfg.Jitter = func() float64 { return 0.1 }
		_, s := f.open(t, cfg, SessionConfig{})
		mustCheckout(t, s, "cad")
		time.Sleep(10 * time.Second)                         // waits until the client stops skipping the unresponsive node a
		f.set(func() { f.leader, f.leaderHint = "", "a:1" }) // the followers still report a as the leader
		start := time.Now()
		time.AfterFunc(DefaultAttemptTimeout+time.Second/2, func() { f.set(func() { f.leader = "b:1" }) })
		mustCheckout(t, s, "mesh")
		// The client should try the unresponsive node "a" once, and skip that node when it retries.
		if d := time.Since(start); d > DefaultAttemptTimeout+time.Second {
			t.Errorf("took %v: the dead node was tried in every round", d)
		}
	})
}

// The client avoids an unreachable node for a while, but for a shorter time if other nodes report it as the leader.
func TestUnresponsiveNodeIsRetriedSoonIfReportedAsLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1", "c:1")
		f.nodes["a:1"].blackhole, f.leader = true, "a:1"
		cfg := f.config("a:1", "b:1", "c:1")
		cfg.Jitter = func() float64 { return 0.1 }
		_, s := f.open(t, cfg, SessionConfig{})
		start := time.Now()
		time.AfterFunc(DefaultAttemptTimeout, func() { f.set(func() { f.nodes["a:1"].blackhole = false }) })
		mustCheckout(t, s, "cad")
		if d := time.Since(start); d > DefaultAttemptTimeout+route.NamedRest+time.Second/2 {
			t.Errorf("took %v", d)
		}
	})
}

func TestUnresponsiveConnectionIsReplaced(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		mustCheckout(t, s, "cad")
		time.Sleep(time.Second) // lets the client fetch the member list
		var hang atomic.Bool
		hang.Store(true)
		f.set(func() {
			f.before = func(string, any) error {
				if hang.Swap(false) {
					time.Sleep(time.Hour) // simulates a network that drops the request
				}
				return nil
			}
		})
		start := time.Now()
		mustCheckout(t, s, "mesh")
		if d := time.Since(start); d > 3*time.Second || f.nodes["a:1"].dials != 2 {
			t.Errorf("%v and %d connections, want a second one after 2 s", d, f.nodes["a:1"].dials)
		}
	})
}

func TestCallToAnUnreachableClusterFailsAfterTheCallTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1")
		f.nodes["a:1"].down, f.nodes["b:1"].mute = true, true
		_, s := f.open(t, f.config("a:1", "b:1"), SessionConfig{})
		start := time.Now()
		_, err := s.Checkout(context.Background(), Item{Feature: "cad", Count: 1})
		if ReasonOf(err) != Unreachable || time.Since(start) != DefaultCallTimeout {
			t.Errorf("%v after %v", err, time.Since(start))
		}
		if !strings.Contains(err.Error(), "refused") && !strings.Contains(err.Error(), "deadline") {
			t.Errorf("no cause in %q", err)
		}
	})
}

func TestErrorListsEveryHangingNode(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1")
		f.nodes["a:1"].mute, f.nodes["b:1"].blackhole = true, true
		_, s := f.open(t, f.config("a:1", "b:1"), SessionConfig{})
		_, err := s.Checkout(t.Context(), Item{Feature: "cad"})
		if text := err.Error(); !strings.Contains(text, "a:1") || !strings.Contains(text, "b:1") || strings.Count(text, "deadline") != 1 {
			t.Error(err)
		}
	})
}

func TestErrorAfterQuorumLossMentionsTheMissingLeader(t *testing.T) {
	for _, left := range []string{"a:1", "b:1", "c:1"} {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "a:1", "b:1", "c:1")
			for addr, n := range f.nodes {
				n.down = addr != left
			}
			f.leader = ""
			_, s := f.open(t, f.config("a:1", "b:1", "c:1"), SessionConfig{})
			_, err := s.Checkout(t.Context(), Item{Feature: "cad", Count: 1})
			if ReasonOf(err) != Unreachable || !strings.Contains(err.Error(), "leader") {
				t.Errorf("only %s is left, and there is no leader: %v", left, err)
			}
		})
	}
}

func TestRetryCountLimitsTheNumberOfAttempts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.leader = ""
		cfg := f.config("a:1")
		cfg.RetryCount = 5
		c, s := f.open(t, cfg, SessionConfig{})
		if _, err := s.Checkout(t.Context(), Item{Feature: "cad", Count: 1}); ReasonOf(err) != Unreachable || f.count("checkout") != 5 {
			t.Errorf("%v after %d tries", err, f.count("checkout"))
		}
		if _, err := c.Status(t.Context(), false); ReasonOf(err) != Unreachable || f.count("status") != 5 {
			t.Errorf("%v after %d tries", err, f.count("status"))
		}
	})
}

func TestAdminCallsReachTheLeaderAndNonIdempotentOnesAreNotRetried(t *testing.T) {
	for name, call := range map[string]func(ctx context.Context, c pb.ClusterClient) error{
		"transfer": func(ctx context.Context, c pb.ClusterClient) error {
			_, err := c.TransferLeadership(ctx, &pb.TransferLeadershipRequest{})
			return err
		},
		// If this call were retried, the next leader would respond that the member does not exist.
		"remove": func(ctx context.Context, c pb.ClusterClient) error {
			_, err := c.RemovePeer(ctx, &pb.RemovePeerRequest{Id: "n3"})
			return err
		},
	} {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "a:1", "b:1")
			f.leader = "b:1"
			c, _ := f.open(t, f.config("a:1"), SessionConfig{})
			if st, err := c.Status(t.Context(), false); err != nil || st.Leader != "b:1" {
				t.Fatalf("status: %v, %v", st, err)
			}
			f.after = func(string, any) error { return status.Error(codes.Unavailable, "reset") }
			if err := call(t.Context(), c.Cluster()); ReasonOf(err) != UnknownOutcome || f.count(name) != 1 {
				t.Errorf("%s: %v after %d tries", name, err, f.count(name))
			}
		})
	}
}

// A node may be slow because it has many handshakes to serve. If clients started a new handshake after every timeout, that node
// would never recover.
func TestClientEventuallyLetsASlowConnectionHandshakeFinish(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "node-1:7800")
		cfg := f.config("node-1:7800")
		dials := 0
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			f.set(func() { dials++ })
			conn, err := f.dial(ctx, address)
			return &slowToStart{Conn: conn, ready: time.Now().Add(3 * DefaultAttemptTimeout)}, err
		}
		_, s := f.open(t, cfg, SessionConfig{})
		mustCheckout(t, s, "cad")
		if f.set(func() {}); dials > 3 {
			t.Errorf("%d connections", dials)
		}
	})
}

// slowToStart is a connection whose reads block until the time in its field ready.
type slowToStart struct {
	net.Conn
	ready time.Time
}

func (c *slowToStart) Read(p []byte) (int, error) {
	time.Sleep(time.Until(c.ready))
	return c.Conn.Read(p)
}

// slowLink is a connection that sends 32 KiB per second.
type slowLink struct{ net.Conn }

func (c slowLink) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / (32 << 10))
	return c.Conn.Write(p)
}

func TestLongAdministrativeRequestSucceedsWithinTheCallTimeout(t *testing.T) {
	for name, c := range map[string]struct {
		bytes    int
		response time.Duration
	}{
		"a long upload that must not be repeated": {bytes: 256 << 10},
		"a long download":                         {response: 8 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "a:1")
				cfg := f.config("a:1")
				cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					conn, err := f.dial(ctx, address)
					return slowLink{conn}, err
				}
				client, _ := f.open(t, cfg, SessionConfig{})
				f.after = func(string, any) error {
					time.Sleep(c.response)
					return nil
				}
				var err error
				if c.bytes > 0 {
					_, err = client.Cluster().RemovePeer(t.Context(), &pb.RemovePeerRequest{Id: strings.Repeat("n", c.bytes)})
				} else {
					_, err = client.Cluster().Leases(t.Context(), &pb.LeasesRequest{})
				}
				if err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// The node at a:1 has lost its data, and is repaired after a while.
func TestCallGivesUpEarlyOnlyIfItsOnlyNodeHasLostItsData(t *testing.T) {
	for name, c := range map[string]struct {
		addresses []string
		own       string // the node's own address
		givesUp   bool
	}{
		"its own address":          {[]string{"a:1"}, "a:1", true},
		"behind a load balancer":   {[]string{"a:1"}, "node:1", false},
		"with a node that is down": {[]string{"a:1", "down:1"}, "a:1", false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				lost, _ := status.New(codes.Unavailable, "lost").WithDetails(
					&pb.Problem{Reason: string(NotLeader), Detail: new(wire.DetailDataLost)}, &pb.NotLeader{LostAddress: c.own})
				f := newFake(t, "a:1")
				repaired := time.Now().Add(time.Minute)
				f.before = func(string, any) error {
					if time.Now().Before(repaired) {
						return lost.Err()
					}
					return nil
				}
				client, _ := f.open(t, f.config(c.addresses...), SessionConfig{})
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()

				_, err := client.Cluster().Leases(ctx, &pb.LeasesRequest{})
				if e, failed := errors.AsType[*Error](err); failed != c.givesUp || failed && e.Detail != wire.DetailDataLost {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}
