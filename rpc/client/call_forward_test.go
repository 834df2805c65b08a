package client

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestClientThatAsksNodesToForwardCallsUsesOnlyItsConfiguredAddress(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "node-1.inside:7800", "node-2.inside:7800")
		n := f.addNode(t, "balancer:7800")
		// Making the load balancer the fake leader simulates a load balancer whose nodes forward each call to the leader.
		f.leader, f.streams.offered = "balancer:7800", true
		cfg := f.config("balancer:7800")
		cfg.Forward = true
		_, s := f.open(t, cfg, SessionConfig{})
		for _, feature := range []string{"cad", "mesh"} {
			mustCheckout(t, s, feature)
		}
		// Wait long enough for heartbeats, and for the member list request that the client would send without Config.Forward.
		time.Sleep(5 * time.Minute)
		for name, node := range f.nodes {
			if node != n && node.dials > 0 {
				t.Errorf("%s was dialed", name)
			}
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		if calls := strings.Join(f.calls, " "); strings.Contains(calls, "peers") || !strings.Contains(calls, "renew") || f.streams.tried > 0 {
			t.Errorf("calls: %s; %d streams", calls, f.streams.tried)
		}
		if f.forwards == 0 || f.forwards != len(f.calls) {
			t.Errorf("%d of %d calls ask to be forwarded", f.forwards, len(f.calls))
		}
	})
}

func TestClientThatAsksNodesToForwardCallsDoesNotFollowRedirects(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "node-1.inside:7800")
		f.addNode(t, "balancer:7800")
		f.peers = []string{"node-1.inside:7800", "balancer:7800"}
		cfg := f.config("balancer:7800")
		cfg.Forward, cfg.CallTimeout = true, 3*time.Second
		_, s := f.open(t, cfg, SessionConfig{})
		if _, err := s.Checkout(t.Context(), Item{Feature: "cad"}); !reasonIs(err, NotLeader) && !reasonIs(err, lease.Reason(Unreachable)) {
			t.Errorf("a node that cannot forward: %v", err)
		}
		if f.nodes["node-1.inside:7800"].dials > 0 {
			t.Error("the client dialed the leader's address")
		}
	})
}

// A TCP load balancer keeps routing a connection to the same node, even if that node is cut off from the leader.
func TestAConnectionThatKeepsReportingNoLeaderIsReplaced(t *testing.T) {
	for outage, wantDials := range map[time.Duration]int{800 * time.Millisecond: 1, time.Hour: 2} {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "node-1:7800")
			cutOff, dials := false, 0
			f.before = func(string, any) (err error) {
				f.set(func() {
					if cutOff && dials == 1 {
						err = problem(codes.Unavailable, NotLeader, false, 0)
					}
				})
				return err
			}
			cfg := f.config("balancer:7800")
			cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if address != "balancer:7800" {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				f.set(func() { dials++ })
				return f.dial(ctx, "node-1:7800")
			}
			_, s := f.open(t, cfg, SessionConfig{})
			mustCheckout(t, s, "cad")
			time.Sleep(2 * pipelineAfter)
			f.set(func() { cutOff = true })
			defer time.AfterFunc(outage, func() { f.set(func() { cutOff = false }) }).Stop()
			mustCheckout(t, s, "mesh")
			if f.set(func() {}); dials != wantDials {
				t.Errorf("without a leader for %v: %d connections, want %d", outage, dials, wantDials)
			}
		})
	}
}

// The client avoids an address for a while after a timeout, unless it cannot connect to any other cluster member.
func TestTheOnlyReachableAddressIsRetriedSoonAfterATimeout(t *testing.T) {
	for _, firewall := range []string{"drops", "rejects"} {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "node-1:7800")
			stall := false
			f.before = func(string, any) error {
				var stalls bool
				if f.set(func() { stalls, stall = stall, false }); stalls {
					time.Sleep(DefaultAttemptTimeout + time.Millisecond)
				}
				return nil
			}
			cfg := f.config("balancer:7800")
			cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if address == "balancer:7800" {
					return f.dial(ctx, "node-1:7800")
				}
				if firewall == "drops" {
					<-ctx.Done()
				}
				return nil, net.ErrClosed
			}
			c, s := f.open(t, cfg, SessionConfig{})
			mustCheckout(t, s, "cad")
			time.Sleep(2 * pipelineAfter)
			c.routes.Learn(c.routes.ClusterAt("balancer:7800"), []string{"node-1:7800", "node-2:7800"})
			f.set(func() { stall = true })
			began := time.Now()
			mustCheckout(t, s, "mesh")
			if pause := time.Since(began) - DefaultAttemptTimeout; pause < 0 || pause > time.Second {
				t.Errorf("a firewall that %s packets: the retry came %v after the timeout", firewall, pause)
			}
		})
	}
}

// After a failover, all clients reconnect at once, which makes handshakes slow. A client must wait for its one handshake
// instead of adding load by dialing other nodes.
func TestClientDialsOnlyOneNodeAtATimeWhenReconnectingAfterAFailover(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "node-1:7800", "node-2:7800", "node-3:7800")
		cfg := f.config("node-1:7800", "node-2:7800", "node-3:7800")
		var first net.Conn
		reconnects := 0
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := f.dial(ctx, address)
			f.set(func() {
				if first == nil {
					first = conn
				} else if err == nil {
					reconnects++
					conn = &slowToStart{Conn: conn, ready: time.Now().Add(2 * DefaultAttemptTimeout)}
				}
			})
			return conn, err
		}
		_, s := f.open(t, cfg, SessionConfig{})
		l := mustCheckout(t, s, "cad")
		time.Sleep(time.Second)
		f.set(func() { f.nodes["node-1:7800"].down, f.leader = true, "node-2:7800"; first.Close() })
		time.Sleep(f.ttl + f.grace)
		wantState(t, l, Active)
		if f.set(func() {}); reconnects != 1 {
			t.Errorf("%d new connections, want 1", reconnects)
		}
	})
}
