package client

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestShortJobUsesOnlyItsFirstNodeAndOpensNoStream(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "leader:1", "follower:1")
		f.forwarding = true
		f.streams.offered = true
		c, s := f.open(t, f.config("follower:1", "leader:1"), SessionConfig{})
		mustCheckout(t, s, "cad")
		mustCheckout(t, s, "mesh")
		if err := c.Close(t.Context()); err != nil || f.seatsInUse() != 0 {
			t.Fatalf("%d seats are in use: %v", f.seatsInUse(), err)
		}
		if f.nodes["leader:1"].dials != 0 || f.streams.tried != 0 {
			t.Errorf("the job opened %d connections to the leader and %d streams", f.nodes["leader:1"].dials, f.streams.tried)
		}
	})
}

func TestProgramMovesToTheLeaderAtItsFirstHeartbeat(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "leader:1", "follower:1")
		f.forwarding = true
		c, s := f.open(t, f.config("follower:1"), SessionConfig{})
		mustCheckout(t, s, "cad")
		time.Sleep(f.ttl)
		mustCheckout(t, s, "mesh")
		f.set(func() {
			if f.forwards != 1 || !c.links.inUse("leader:1") || c.links.inUse("follower:1") {
				t.Errorf("%d calls were forwarded; connected to the leader: %t", f.forwards, c.links.inUse("leader:1"))
			}
		})
	})
}

func TestBusyClientMovesToTheLeaderBeforeItsFirstHeartbeat(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "leader:1", "follower:1")
		f.forwarding = true
		_, s := f.open(t, f.config("follower:1"), SessionConfig{})
		for range 100 {
			_ = mustCheckout(t, s, "cad").Close()
		}
		if f.forwards == 0 || f.forwards > forwardedCalls {
			t.Errorf("%d calls were forwarded", f.forwards)
		}
	})
}

func TestCheckoutTakesOneSeatIfTheForwardingFollowerDies(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "leader:1", "follower:1")
		f.forwarding = true
		f.after = func(string, any) error {
			f.set(func() {
				f.after = nil
				f.nodes["follower:1"].down = true
			})
			return status.Error(codes.Unavailable, "error reading from server: EOF")
		}
		_, s := f.open(t, f.config("follower:1", "leader:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		time.Sleep(10 * time.Minute)
		if !l.Valid() || f.seatsInUse() != 1 {
			t.Errorf("%d seats are in use: %v", f.seatsInUse(), l.Err())
		}
	})
}

func TestFirstCheckoutGivesUpEarlyOnlyIfNoNodeAcceptsAndTheProgramSetNoLimit(t *testing.T) {
	const slowLookup = 7 * time.Second
	for name, test := range map[string]struct {
		change         func(*fakeCluster, *Config)
		wait, deadline time.Duration
		want           time.Duration
	}{
		"no network":      {want: silenceTimeout},
		"a node accepts":  {change: func(f *fakeCluster, _ *Config) { f.nodes["b:1"].blackhole, f.nodes["b:1"].mute = false, true }, want: DefaultCallTimeout},
		"call timeout":    {change: func(_ *fakeCluster, c *Config) { c.CallTimeout = 20 * time.Second }, want: 20 * time.Second},
		"retries":         {change: func(_ *fakeCluster, c *Config) { c.RetryCount = 100 }, want: DefaultCallTimeout},
		"wait":            {wait: time.Minute, want: DefaultCallTimeout + time.Minute},
		"caller's limits": {deadline: 25 * time.Second, want: 25 * time.Second},
		"slow DNS": {want: silenceTimeout + slowLookup, change: func(_ *fakeCluster, c *Config) {
			c.resolve = func(context.Context, string) ([]netip.Addr, error) {
				time.Sleep(slowLookup)
				return nil, nil
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "a:1", "b:1")
				f.nodes["a:1"].blackhole = true
				f.nodes["b:1"].blackhole = true
				cfg := f.config("a:1", "b:1")
				if test.change != nil {
					test.change(f, &cfg)
				}
				_, s := f.open(t, cfg, SessionConfig{})
				ctx := t.Context()
				if test.deadline > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, test.deadline)
					defer cancel()
				}
				start := time.Now()
				_, err := s.CheckoutWait(ctx, test.wait, Item{Feature: "cad"})
				if took := time.Since(start); (took-test.want).Abs() > time.Second || !errors.Is(err, context.DeadlineExceeded) || !reasonIs(err, Unreachable) {
					t.Fatalf("after %v: %v", took, err)
				}
				advice := "new connection string"
				if name == "a node accepts" {
					advice = "may be busy"
				}
				for _, word := range []string{"a:1", "does not respond", "VPN", advice} {
					if !strings.Contains(err.Error(), word) {
						t.Errorf("%q does not say %q", err, word)
					}
				}
			})
		})
	}
}
