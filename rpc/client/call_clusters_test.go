package client

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// twoClusters starts two fake clusters. Cluster a has two nodes and the feature "cad". Cluster b has one node and the
// feature "mesh".
func twoClusters(t *testing.T, addrs ...string) (a, b *fakeCluster, cfg Config) {
	a, b = newFake(t, "a:1", "a:2"), newFake(t, "b:1")
	for feature, f := range map[string]*fakeCluster{"cad": a, "mesh": b} {
		f.id = "of-" + feature
		f.before = func(_ string, req any) error {
			if r, ok := req.(*pb.CheckoutRequest); ok && r.Items[0].Feature != feature {
				return problem(codes.NotFound, lease.NoFeature, true, 0)
			}
			return nil
		}
	}
	cfg = a.config(addrs...)
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		if addr == "b:1" {
			return b.dial(ctx, addr)
		}
		return a.dial(ctx, addr)
	}
	return a, b, cfg
}

func TestLeaseSurvivesASessionUnknownErrorFromAnotherCluster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b, cfg := twoClusters(t, "a:1", "b:1")
		_, s := a.open(t, cfg, SessionConfig{})
		l := mustCheckout(t, s, "cad")
		a.set(func() { a.leader = "" })
		time.Sleep(a.ttl)
		wantState(t, l, Expiring)
		a.set(func() { a.leader = "a:2" })
		time.Sleep(beatBudget)
		wantState(t, l, Active)
		if n := b.count("renew"); n != 1 {
			t.Errorf("the other cluster got %d heartbeats, want only the one that identified it", n)
		}
	})
}

func TestCheckoutUsesSeatsBookedForItsJobOnlyOnTheClusterThatHasThem(t *testing.T) {
	t.Setenv(EnvBooking, "job")
	bubble(t, func(t *testing.T) {
		a, b, cfg := twoClusters(t, "a:1", "b:1")
		var named string
		onlyMesh := b.before
		a.before = func(_ string, req any) error {
			if r, ok := req.(*pb.CheckoutRequest); ok && r.Booking != "" {
				return problem(codes.NotFound, lease.BookingUnknown, true, 0)
			}
			return nil
		}
		b.before = func(addr string, req any) error {
			if r, ok := req.(*pb.CheckoutRequest); ok {
				named = r.Booking
			}
			return onlyMesh(addr, req)
		}
		_, s := a.open(t, cfg, SessionConfig{})
		mustCheckout(t, s, "mesh")
		if named != "job" {
			t.Errorf("the cluster that has the booking was asked for %q", named)
		}
		_, s = a.open(t, cfg, SessionConfig{})
		mustCheckout(t, s, "cad")
	})
}

func TestCheckoutTriesEachClusterUntilOneHasTheFeature(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b, cfg := twoClusters(t, "b:1", "a:2", "down:1")
		cfg.BatchHeartbeats = true
		c, s := a.open(t, cfg, SessionConfig{})
		_, err := s.Checkout(t.Context(), Item{Feature: "none"})
		if !errors.Is(err, ErrNoFeature) || !strings.Contains(err.Error(), "no response from down:1") {
			t.Errorf("a feature that neither cluster has: %v", err)
		}
		a.set(func() { a.leader = "" })
		time.AfterFunc(5*time.Second, func() { a.set(func() { a.leader = "a:1" }) })
		leases := []*Lease{mustCheckout(t, s, "cad")}
		for _, feature := range []string{"mesh", "cad", "mesh"} {
			s, err := c.OpenSession(t.Context(), SessionConfig{})
			if err != nil {
				t.Fatal(err)
			}
			leases = append(leases, mustCheckout(t, s, feature))
		}
		time.Sleep(10 * a.ttl)
		for _, l := range leases {
			wantState(t, l, Active)
		}
		if a.seatsInUse() != 2 || b.seatsInUse() != 2 {
			t.Errorf("%d and %d seats, want two of each", a.seatsInUse(), b.seatsInUse())
		}
	})
}

func TestASessionIsResumedAtTheClusterThatKnowsIt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, _, cfg := twoClusters(t, "b:1", "a:1")
		state := SessionConfig{StateFile: filepath.Join(t.TempDir(), "state")}
		_, s := a.open(t, cfg, state)
		first := mustCheckout(t, s, "cad").Ref()
		s.Suspend()
		_, s = a.open(t, cfg, state)
		if again := mustCheckout(t, s, "cad").Ref(); again != first {
			t.Errorf("got %v, want %v", again, first)
		}
	})
}

func TestLeaseIsLostWhenItsClusterIsBootstrappedAgain(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, _, cfg := twoClusters(t, "a:1", "a:2")
		_, s := a.open(t, cfg, SessionConfig{})
		l := mustCheckout(t, s, "cad")
		synctest.Wait()
		a.set(func() { a.id = "new"; clear(a.sessions) })
		time.Sleep(a.ttl / 2)
		if l.Reason() != lease.SessionUnknown {
			t.Errorf("the reason is %q", l.Reason())
		}
		mustCheckout(t, s, "cad")
	})
}

func TestOversizedResponseFailsTheCallWithoutRetries(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		c, _ := f.open(t, f.config("a:1"), SessionConfig{})
		f.peers = []string{strings.Repeat("x", 5<<20)}
		if _, err := c.Cluster().StatusPeers(t.Context(), &pb.StatusPeersRequest{}); err != nil {
			t.Errorf("5 MiB: %v", err)
		}
		_, err := c.Cluster().StatusPeers(t.Context(), &pb.StatusPeersRequest{}, grpc.MaxCallRecvMsgSize(1<<20))
		if e, ok := err.(*Error); !ok || !e.Final || e.Reason != lease.Invalid || f.count("peers") != 2 {
			t.Errorf("%v after %d calls", err, f.count("peers"))
		}
	})
}

func TestCheckoutOptionsAreMerged(t *testing.T) {
	var o checkoutOptions
	Options(WithApplication("cad"), WithVendorKeys("key"), WithSession(SessionConfig{Booking: "job"}), WithConfig(Config{Tenant: "x"}))(&o)
	if o.session.Application != "cad" || !o.session.FreshIfInUse || o.session.Booking != "job" || len(o.config.VendorKeys) != 1 || o.config.Tenant != "x" {
		t.Errorf("got %+v", o)
	}
}
