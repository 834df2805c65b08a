//go:build linux

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// installUmbraLicense installs a license with seats of the feature "mesh" for a second tenant, "umbra".
func (s *testCluster) installUmbraLicense(t *testing.T, count int) {
	t.Helper()
	document := dev.SampleLicense("lic-umbra", s.Vendor.Name, []dev.SampleFeature{sampleFeature("mesh", count, longTTLProfile)}, time.Now().AddDate(0, 0, -1))
	umbra := strings.Replace(string(document), "tenant: "+lease.DefaultTenant, "tenant: umbra", 1)
	s.applyLicenseFile(t, s.signDocument(t, writeTempFile(t, "umbra.txt", umbra)))
}

// A tenant may have 60 requests in flight by default. Its 50 concurrent clients must therefore never be rejected as overloaded,
// even while another tenant occasionally checks out a seat.
func TestFiftyClientsOfOneTenantAreNeverThrottled(t *testing.T) {
	skipIfShort(t)
	const clients, each = 50, 60
	s := startCluster(t, withFeatures(sampleFeature("cad", 10, longTTLProfile)))
	s.installUmbraLicense(t, clients)
	leader := s.leader(t)
	var served atomic.Int64
	// This function repeatedly checks out one of a tenant's seats and checks it in again.
	asks := func(tenant, feature, user string, more func(n int) bool) error {
		c, err := cli.DialCluster(s.clientSettings(s.clientToken, leader), cli.CallTimeout)
		if err != nil {
			return err
		}
		defer c.Close()
		for n := 0; more(n); n++ {
			held, err := c.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Tenant: tenant, Feature: feature, User: user, Host: "ws1"})
			if err == nil {
				served.Add(1)
				session := held.GetSession()
				_, err = c.Seats.Checkin(t.Context(), &pb.CheckinRequest{SessionId: session.GetId(), SessionSecret: session.GetSecret()})
			}
			switch client.ReasonOf(err) {
			case "", client.NotLeader, client.Unreachable, client.UnknownOutcome: // a busy machine may change its leader
			default:
				return fmt.Errorf("%s of tenant %s: %w", user, tenant, err)
			}
		}
		return nil
	}
	var quiet, busy errgroup.Group
	over := make(chan struct{})
	quiet.Go(func() error {
		return asks(lease.DefaultTenant, "cad", "ann", func(int) bool {
			select {
			case <-over:
				return false
			case <-time.After(250 * time.Millisecond):
				return true
			}
		})
	})
	for i := range clients {
		busy.Go(func() error {
			return asks("umbra", "mesh", fmt.Sprint("user-", i), func(n int) bool { return n < each })
		})
	}
	err := busy.Wait()
	close(over)
	if err := errors.Join(err, quiet.Wait()); err != nil {
		t.Error(err)
	}
	if served.Load() < clients {
		t.Errorf("%d checkouts were served", served.Load())
	}
	// The SDK hides overload errors by retrying, but other clients do not, so check the server's counters too.
	tenants, err := s.conn.Tenants(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range tenants.GetTenants() {
		if n := x.GetTraffic().GetOverloaded(); n > 0 {
			t.Errorf("tenant %s was refused %d times", x.GetName(), n)
		}
	}
}

// Clients send requests for thousands of tenants that have no license, with a new name each time. No request of a real tenant may
// be rejected meanwhile, and the tenant commands must show the unknown tenants separately from the real ones.
func TestRequestsForUnknownTenantsDoNotBlockRealTenant(t *testing.T) {
	skipIfShort(t)
	s := startCluster(t, withFeatures(sampleFeature("cad", 100, longTTLProfile)))
	s.installUmbraLicense(t, 3)
	leader := s.leader(t)

	stop := s.startNormalClient(t)
	const askers, each = 48, 60
	var answered, turnedAway atomic.Int64
	var g errgroup.Group
	for i := range askers {
		g.Go(func() error {
			c, err := cli.DialCluster(s.clientSettings(s.clientToken, leader), cli.CallTimeout)
			if err != nil {
				return err
			}
			defer c.Close()
			for n := range each {
				_, err := c.Seats.Preview(t.Context(), &pb.PreviewRequest{Feature: "cad", Tenant: fmt.Sprintf("invented-%d-%d", i, n), User: fmt.Sprint("u", n)})
				if client.ReasonOf(err) == lease.Overloaded {
					turnedAway.Add(1)
					continue
				}
				id := fmt.Sprintf("%08x%08x%016x", i+1, n+1, 1)
				_, err = c.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", Tenant: fmt.Sprintf("invented-%d-%d", i, n), SessionId: id, SessionSecret: "s", Seq: 1})
				switch client.ReasonOf(err) {
				case lease.NoFeature:
					answered.Add(1)
				case lease.Overloaded, client.NotLeader, client.Unreachable, client.UnknownOutcome:
					turnedAway.Add(1)
				default:
					return fmt.Errorf("a checkout for an unknown tenant: %w", err)
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		t.Error(err)
	}
	cycles, slowest := stop()
	t.Logf("unknown tenants: %d served, %d rejected; the quiet client made %d rounds, the slowest took %s", answered.Load(), turnedAway.Load(), cycles, slowest)
	if answered.Load() == 0 || cycles == 0 {
		t.Error("nobody was served")
	}

	code, out, stderr := s.cli(t, "tenant", "list", "-o", "json")
	var list struct {
		Tenants []struct {
			Name  string
			Known bool
			Seats int
		}
		Strangers struct {
			Tenants, Sessions int
		}
	}
	if err := json.Unmarshal([]byte(out), &list); code != cli.ExitOK || err != nil {
		t.Fatalf("%d %s%s", code, out, stderr)
	}
	if len(list.Tenants) != 2 || list.Tenants[0].Name != lease.DefaultTenant || list.Tenants[1].Name != "umbra" || !list.Tenants[1].Known || list.Tenants[1].Seats != 3 {
		t.Errorf("tenants: %s", out)
	}
	if n := int(answered.Load()); list.Strangers.Tenants < n || list.Strangers.Sessions < n {
		t.Errorf("%d unknown tenants were served, but the list counts fewer: %s", n, out)
	}
	_, out, _ = s.cli(t, "tenant", "list")
	for _, want := range []string{"TENANT", "umbra", "unknown tenants: "} {
		if !strings.Contains(out, want) {
			t.Errorf("tenant list does not say %q:\n%s", want, out)
		}
	}
	if code, out, _ = s.cli(t, "tenant", "show", "umbra"); code != cli.ExitOK || !strings.Contains(out, "tenant umbra: 0 of 3 seats in use") || !strings.Contains(out, "lic-umbra") || !strings.Contains(out, " 8 for all unknown tenants together") {
		t.Errorf("tenant show: %d\n%s", code, out)
	}
	if code, _, stderr = s.cli(t, "tenant", "show", "nobody"); code != cli.ExitError1 || !strings.Contains(stderr, "seatkeeper tenant list") {
		t.Errorf("tenant show with an unknown tenant: %d %s", code, stderr)
	}
}
