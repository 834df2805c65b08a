//go:build linux

package e2e

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

func TestKillingTheForwardingFollowerNeitherDoublesNorLosesASeat(t *testing.T) {
	t.Parallel()
	const programs = 30
	s := startCluster(t, withFeatures(unsharedFeature("cad", 2*programs, longTTLProfile)))
	follower, leader := s.follower(t), s.leader(t)
	cfg := s.sdkConfig(follower, leader)
	// Until the follower is killed, it is the only node that accepts connections.
	killed := make(chan struct{})
	cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		if address != follower.API {
			<-killed
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	leases := make(chan *client.Lease, programs)
	var all sync.WaitGroup
	for i := range programs {
		session, err := newSDKClient(t, cfg).OpenSession(t.Context(), client.SessionConfig{Principal: lease.Principal{User: fmt.Sprint("user-", i)}})
		if err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			got, err := session.Checkout(t.Context(), client.Item{Feature: "cad"})
			if err != nil {
				t.Error(err)
				got = []*client.Lease{nil}
			}
			leases <- got[0]
		})
	}
	first := <-leases // the other checkouts are in flight
	follower.Kill()
	close(killed)
	all.Wait()
	if t.Failed() {
		return
	}
	leases <- first
	close(leases)
	for l := range leases {
		if err := l.Session().Renew(t.Context()); err != nil || !l.Valid() {
			t.Errorf("the heartbeat returned %v, and the lease %v", err, l.Err())
		}
	}
	if n := s.inUse(t, "cad"); n != programs {
		t.Errorf("%d programs use %d seats", programs, n)
	}
}

func TestRunGetsItsSeatBackWithAReplacedConnectionString(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(briefSeat))
	w := newConnectingUser(t)
	leaked := w.connectTo(s)
	run := start(t, environment(w.env), "run", "cad", "--", "sh", "-c", "echo up; sleep 600")
	run.line()
	s.mustSucceed(t, "token", "revoke", leaked)
	run.waitForStderr("lost the seat of cad")
	s.waitInUse(t, "cad", 0)
	w.connectTo(s)
	run.waitForStderr("checked out a seat of cad again")
}

func TestRunDoesNotTerminateItsCommandIfASeatWasBorrowedMeanwhile(t *testing.T) {
	t.Parallel()
	draw := borrowableFeature("draw")
	draw.Profile = briefSeat.Profile
	s := startCluster(t, withNodes(1), withFeatures(draw))
	w := newConnectingUser(t)
	w.connectTo(s)
	run := start(t, environment(w.env), "run", "draw", "--on-lost", "term", "--", "sh", "-c", "echo up; sleep 600")
	run.line()
	w.expect(0, "borrow draw --for 1h")
	s.killAll()
	run.waitForStderr("continuing with a seat of draw that is borrowed until")
}
