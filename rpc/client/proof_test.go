package client_test

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/test/bufconn"

	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/client/clienttest"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// relay is a proxy between a client and its cluster that can modify requests and responses.
type relay struct {
	pb.UnimplementedSeatsServer
	to pb.SeatsClient

	mu         sync.Mutex
	proofCount int
	first      *pb.Proof
	// editRequest and editResponse may be nil. editResponse returns the signed license proof to send to the client.
	editRequest  func(*pb.CheckoutRequest)
	editResponse func([]*pb.Lease, *pb.Proof) *pb.Proof
	// heartbeat, if set, replaces the heartbeat interval in the cluster's responses.
	heartbeat time.Duration
}

func startRelay(t *testing.T, c *clienttest.Cluster) (*relay, client.Option) {
	behind, err := client.New(c.Config())
	if err != nil {
		t.Fatal(err)
	}
	r, server, listener := &relay{to: behind.Seats()}, grpc.NewServer(grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true})), bufconn.Listen(1<<16)
	pb.RegisterSeatsServer(server, r)
	go server.Serve(listener)
	t.Cleanup(func() { server.Stop(); _ = behind.Close(context.Background()) })
	return r, client.WithConfig(client.Config{Dial: func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }})
}

func (r *relay) setEditResponse(answer func([]*pb.Lease, *pb.Proof) *pb.Proof) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.editResponse = answer
}

func (r *relay) pass(leases []*pb.Lease, p *pb.Proof) *pb.Proof {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p != nil {
		r.proofCount++
	}
	if r.first = cmp.Or(r.first, p); r.editResponse == nil {
		return p
	}
	return r.editResponse(leases, p)
}

func (r *relay) Checkout(ctx context.Context, req *pb.CheckoutRequest) (*pb.CheckoutResponse, error) {
	if r.editRequest != nil {
		r.editRequest(req)
	}
	a, err := r.to.Checkout(ctx, req)
	if err == nil {
		a.Proof = r.pass(a.Leases, a.Proof)
		a.Session.HeartbeatMs = cmp.Or(uint32(r.heartbeat.Milliseconds()), a.Session.HeartbeatMs)
	}
	return a, err
}

func (r *relay) Renew(ctx context.Context, req *pb.RenewRequest) (*pb.RenewResponse, error) {
	a, err := r.to.Renew(ctx, req)
	if err == nil {
		a.Proof = r.pass(a.Leases, a.Proof)
		a.Session.HeartbeatMs = cmp.Or(uint32(r.heartbeat.Milliseconds()), a.Session.HeartbeatMs)
	}
	return a, err
}

func (r *relay) Checkin(ctx context.Context, req *pb.CheckinRequest) (*pb.CheckinResponse, error) {
	return r.to.Checkin(ctx, req)
}

func TestReplayedOrMissingLicenseProofIsRejectedAsNotGenuine(t *testing.T) {
	for name, instead := range map[string]func(*relay) *pb.Proof{
		"replayed": func(r *relay) *pb.Proof { return r.first },
		"missing":  func(*relay) *pb.Proof { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
				c.License("cad", 2)
				r, relayed := startRelay(t, c)
				running := mustCheckoutCAD(t, c.Option(), relayed)
				r.setEditResponse(func([]*pb.Lease, *pb.Proof) *pb.Proof { return instead(r) })
				wantCheckoutError(t, client.ErrNotGenuine, c.Option(), relayed)
				wantInUse(t, c, 1)
				c.Advance(66 * time.Minute)
				wantLost(t, running, client.NotGenuine)
				wantInUse(t, c, 0)
			})
		})
	}
}

func TestLicenseProofsAreRequestedHourlyAndOnlyIfTheClientHasVendorKeys(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 2)
		plain, relayed := startRelay(t, c)
		mustCheckoutCAD(t, withoutKeys(c), relayed)
		keyed, relayed := startRelay(t, c)
		lic := mustCheckoutCAD(t, c.Option(), relayed)
		c.License("cad", 1) // reducing the count does not revoke existing leases
		c.Advance(150 * time.Minute)
		if plain.proofCount != 0 || keyed.proofCount != 3 || !lic.Valid() {
			t.Errorf("%d proofs without keys, %d with; %s", plain.proofCount, keyed.proofCount, lic.Reason())
		}
	})
}

// The new license has the same ID and expiry as the old one, so only the lease's version and seat number show that it has moved.
func TestVerifiedLeaseShowsItsNewSeatNumberAfterItHasMoved(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 2, "version: 1")
		first := mustCheckoutCAD(t, c.Option())
		second := mustCheckoutCAD(t, c.Option())
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		c.License("cad", 1, "version: 2")
		if err := second.Session().Renew(t.Context()); err != nil {
			t.Fatal(err)
		}
		if !second.Valid() || !slices.Equal(second.Seats(), []int{1}) {
			t.Errorf("the lease is %s with the seats %v, want seat 1", second.State(), second.Seats())
		}
	})
}

func TestClientTrustsOnlyTheSignedDetailsOfALease(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		c.License("viewer", 1)
		r, relayed := startRelay(t, c)
		r.setEditResponse(func(leases []*pb.Lease, p *pb.Proof) *pb.Proof {
			for _, l := range leases {
				l.Feature, l.Count, l.Variant, l.RemainingMs = "cad", 9, "pro", math.MaxUint32
			}
			return p
		})
		lic := mustCheckoutCAD(t, c.Option(), relayed)
		c.Advance(time.Minute)
		if lic.Count() != 1 || lic.License().Variant != "" || lic.Remaining() > 75*time.Minute {
			t.Error(lic.Count(), lic.License(), lic.Remaining())
		}
		r.editRequest = func(req *pb.CheckoutRequest) { req.Items[0].Feature = "viewer" }
		wantCheckoutError(t, client.ErrNotGenuine, c.Option(), relayed)
	})
}

func TestLicenseProofIsVerifiedForASeatGrantedFromTheQueue(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		wait := client.WithWait(time.Minute)
		holdBriefly := func() {
			other := mustCheckoutCAD(t, withoutKeys(c))
			time.AfterFunc(10*time.Second, func() { _ = other.Close() })
		}
		c.Forge("cad", 1)
		holdBriefly()
		r, relayed := startRelay(t, c)
		// Remove the request's license requirements. Otherwise the cluster would reject the forged license without queuing.
		r.editRequest = func(req *pb.CheckoutRequest) { req.Items[0].Accept = nil }
		wantCheckoutError(t, client.ErrNotGenuine, c.Option(), relayed, wait)
		c.License("cad", 1)
		holdBriefly()
		mustCheckoutCAD(t, c.Option(), wait)
	})
}

func TestResumedSessionKeepsOnlyLeasesWithAValidLicenseProof(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.Forge("cad", 1)
		c.License("mesh", 1)
		crashed := mustCheckoutCAD(t, withoutKeys(c)).Session()
		mesh, err := crashed.Checkout(t.Context(), client.Item{Feature: "mesh"})
		if err != nil {
			t.Fatal(err)
		}
		crashed.Suspend()
		sdk, err := client.New(c.Config())
		if err != nil {
			t.Fatal(err)
		}
		defer sdk.Close(t.Context())
		s, err := sdk.OpenSession(t.Context(), c.SessionConfig())
		if err != nil {
			t.Fatal(err)
		}
		if got := s.Leases(); len(got) != 1 || got[0].Ref() != mesh[0].Ref() || !got[0].Valid() {
			t.Errorf("adopted %v, want mesh", got)
		}
		c.Advance(time.Second)
		wantInUse(t, c, 0)
		_, err = sdk.Borrow(t.Context(), client.BorrowConfig{Item: client.Item{Feature: "cad"}, For: time.Hour, Folder: t.TempDir()})
		if !errors.Is(err, client.ErrNotGenuine) {
			t.Errorf("borrowing it: %v", err)
		}
		wantInUse(t, c, 0)
	})
}

func TestRequireBoundRejectsALicenseNotBoundToTheCluster(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		insist := client.WithConfig(client.Config{RequireBound: true})
		c.License("cad", 2, "cluster: any")
		mustCheckoutCAD(t, c.Option())
		wantCheckoutError(t, client.ErrNotGenuine, c.Option(), insist)
		c.License("cad", 2)
		mustCheckoutCAD(t, c.Option(), insist)
	})
}

func TestBorrowedSeatIsRejectedIfItsLicenseProofFileIsMissingOrSwapped(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		folder := c.SessionConfig().BorrowFolder
		proofs := func() []string {
			names, _ := filepath.Glob(filepath.Join(folder, "*.proof"))
			return names
		}
		c.License("cad", 1)
		c.License("viewer", 1)
		c.Borrow("cad", time.Hour)
		ofCad := proofs()[0]
		c.Borrow("viewer", time.Hour)
		ofViewer := slices.DeleteFunc(proofs(), func(name string) bool { return name == ofCad })[0]
		c.Disconnect()
		if err := os.WriteFile(filepath.Join(folder, "jwks.json"), []byte("damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
		_ = mustCheckoutCAD(t, c.Option()).Close()
		if err := os.Remove(ofCad); err != nil {
			t.Fatal(err)
		}
		wantCheckoutError(t, client.ErrNotGenuine, c.Option())
		if err := os.Rename(ofViewer, ofCad); err != nil {
			t.Fatal(err)
		}
		wantCheckoutError(t, client.ErrNotGenuine, c.Option())
	})
}
