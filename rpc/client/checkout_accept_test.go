package client_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/client/clienttest"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func licenseEdition(c *clienttest.Cluster, variant string) {
	c.License("cad", 1, "license: "+variant, "serial: "+variant, "variant: "+variant)
}

func TestLostLeaseIsCheckedOutAgainWithTheRequestedLicenseVariant(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		licenseEdition(c, "basic")
		licenseEdition(c, "pro")
		c.Borrow("cad", time.Hour) // borrows a seat of the variant "basic", which a checkout of "pro" must not use
		lic := mustCheckoutCAD(t, c.Option(), client.WithVariant("pro"))
		c.License("cad", 5, "license: basic", "serial: basic", "variant: basic")
		c.Disconnect()
		c.Advance(10 * time.Minute)
		c.Reconnect()
		if err := lic.Retake(t.Context()); err != nil || lic.License().Variant != "pro" || lic.Borrowed() != nil {
			t.Errorf("%v: %+v", err, lic.License())
		}
	})
}

func TestProofRevealsThatAServerHasGrantedAnotherVariant(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		licenseEdition(c, "basic")
		r, relayed := startRelay(t, c)
		r.editRequest = func(req *pb.CheckoutRequest) { req.Items[0].Accept = nil }
		r.setEditResponse(func(leases []*pb.Lease, p *pb.Proof) *pb.Proof {
			for _, l := range leases { // a heartbeat response may list no leases
				l.Variant = "pro"
			}
			return p
		})
		wantCheckoutError(t, client.ErrNotGenuine, c.Option(), relayed, client.WithVariant("pro"))
		wantInUse(t, c, 0)
	})
}

func TestExplicitHeartbeatPicksUpTheTermsOfARenewedLicense(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1, "expiry: 2101-06-30", "#@attribute: CORES=8")
		lic := mustCheckoutCAD(t, c.Option())
		c.License("cad", 1, "expiry: 2102-06-30", "version: 9999.5", "#@attribute: CORES=16")
		if err := lic.Session().Renew(t.Context()); err != nil || lic.License().Expires.Year() != 2102 || lic.License().Attributes.Get("cores") != "16" {
			t.Errorf("%v: %+v", err, lic.License())
		}
	})
}

func TestLicenseCanRequireLeasesToEndWhenItExpires(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1, "expiry: "+time.Now().UTC().Format(time.DateOnly), "end-at-expiry: yes")
		lic := mustCheckoutCAD(t, c.Option())
		if c.Advance(time.Until(lic.License().Expires) - time.Minute); !lic.Valid() {
			t.Fatal("lost before the expiry:", lic.Reason())
		}
		c.Advance(2 * time.Minute)
		wantLost(t, lic, "license_expired")
		if err := lic.Retake(t.Context()); client.ReasonOf(err) != "license_expired" {
			t.Error(err)
		}
	})
}

func TestBorrowedSeatIsSkippedIfItsLicenseLacksTheRequiredClusterBinding(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1, "license: trial", "serial: trial", "cluster: any")
		c.Borrow("cad", time.Hour)
		c.License("cad", 1)
		session := mustCheckoutCAD(t, withoutKeys(c)).Session() // a client without vendor keys verifies no license signatures
		if err := session.Leases()[0].Borrowed().Close(); err != nil {
			t.Fatal(err)
		}
		leases, err := session.Checkout(t.Context(), client.Item{Feature: "cad", Accept: client.Accept{Bound: true}})
		if err != nil || leases[0].Borrowed() != nil {
			t.Errorf("%v: %v", err, leases)
		}
	})
}

func TestCrashedSessionIsResumedOnlyByTheSameJob(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1, "share: vendor max 8")
		job := func(id string) client.Option {
			return client.WithSession(client.SessionConfig{Principal: lease.Principal{VendorDefined: id}})
		}
		crashed := mustCheckoutCAD(t, c.Option(), job("A"))
		crashed.Session().Suspend()
		again := mustCheckoutCAD(t, c.Option(), job("A"))
		if again.Ref() != crashed.Ref() {
			t.Error("the same job did not get its seat back")
		}
		again.Session().Suspend()
		mustCheckoutCAD(t, c.Option(), job("B"))
		mustCheckoutCAD(t, c.Option(), job("B"))
	})
}
