package client_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/client/clienttest"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestClientCapsTheTTLAtTheMaximumInTheSignedLicense(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1, "profile: lifespan 2m grace 2m", "max-lease-time: 4m")
		r, relayed := startRelay(t, c)
		r.setEditResponse(func(leases []*pb.Lease, p *pb.Proof) *pb.Proof {
			for _, l := range leases {
				l.RemainingMs, l.GraceMs = 86_400_000, 86_400_000
			}
			return p
		})
		r.heartbeat = 8 * time.Hour
		lic := mustCheckoutCAD(t, c.Option(), relayed)
		for range 20 {
			if left := lic.Remaining(); left > 4*time.Minute || lic.State() != client.Active {
				t.Fatalf("%v with %v left, want active for at most 4m", lic.State(), left)
			}
			c.Advance(time.Minute)
		}
		c.Disconnect()
		c.Advance(4 * time.Minute)
		if lic.Valid() {
			t.Error("valid 4 minutes after the last heartbeat")
		}
	})
}

func TestLicenseProofIsRequestedHourlyEvenIfHeartbeatsAreLessFrequent(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1, "profile: lifespan 24h grace 24h")
		r, relayed := startRelay(t, c)
		mustCheckoutCAD(t, c.Option(), relayed)
		c.Advance(3*time.Hour + time.Minute)
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.proofCount != 4 {
			t.Errorf("%d proofs, want one at the checkout and one in each of 3 hours", r.proofCount)
		}
	})
}
