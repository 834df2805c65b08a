package client_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/client/clienttest"
)

// mustCheckoutCAD checks out a seat of "cad" and holds it until the test ends.
func mustCheckoutCAD(t *testing.T, options ...client.Option) *client.Lease {
	t.Helper()
	lic, err := client.Checkout(t.Context(), "cad", options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = lic.Close() })
	return lic
}

// wantCheckoutError checks that a checkout of "cad" fails with the given error, and returns the error's message.
func wantCheckoutError(t *testing.T, want error, options ...client.Option) string {
	t.Helper()
	lic, err := client.Checkout(t.Context(), "cad", options...)
	if err == nil {
		_ = lic.Close()
	}
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
	return err.(*client.Error).Message
}

func wantInUse(t *testing.T, c *clienttest.Cluster, want int) {
	t.Helper()
	if got := c.InUse("cad"); got != want {
		t.Errorf("%d seats are in use, want %d", got, want)
	}
}

func wantLost(t *testing.T, l *client.Lease, why lease.Reason) {
	t.Helper()
	if l.Valid() || l.Reason() != why {
		t.Errorf("the lease is %v (%s), want it lost by %s", l.State(), l.Reason(), why)
	}
}

// withoutKeys configures a client that has no vendor keys, and therefore trusts the cluster without verifying proofs.
func withoutKeys(c *clienttest.Cluster) client.Option {
	cfg := c.Config()
	cfg.VendorKeys = nil
	return client.Options(client.WithConfig(cfg), client.WithSession(c.SessionConfig()))
}

func TestCheckoutFailuresMatchTheirSentinelErrors(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		wantCheckoutError(t, client.ErrNoFeature, c.Option())
		c.License("cad", 1)
		c.Refuse(lease.Excluded)
		wantCheckoutError(t, client.ErrExcluded, c.Option())
		c.Refuse("")
		mustCheckoutCAD(t, c.Option())
		wantCheckoutError(t, client.ErrNoSeats, c.Option())
		wantCheckoutError(t, client.ErrInvalid, c.Option(), client.WithConfig(client.Config{Addresses: []string{"a:x"}}))
		wantCheckoutError(t, client.ErrInvalid, c.Option(), client.WithVendorKeys(""))
		wantCheckoutError(t, client.ErrInvalid, withoutKeys(c), client.WithConfig(client.Config{RequireBound: true}))
	})
}

func TestCheckoutAndCloseFailFastWithoutAServer(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		lic := mustCheckoutCAD(t, c.Option())
		c.Disconnect()
		began := time.Now()
		message := wantCheckoutError(t, client.ErrUnreachable, c.Option())
		if took := time.Since(began); took > 2*time.Second || message != "cannot connect to the license server at clienttest.invalid:7800 (connection refused)" {
			t.Errorf("after %v: %s", took, message)
		}
		began = time.Now()
		if err := lic.Close(); !errors.Is(err, client.ErrUnreachable) || time.Since(began) > 2*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestWaitingCheckoutAndOpenSessionSurviveAServerRestart(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		c.License("mesh", 1)
		restart := func() {
			c.Disconnect()
			time.AfterFunc(15*time.Second, c.Reconnect)
		}
		restart()
		lic := mustCheckoutCAD(t, c.Option(), client.WithWait(time.Minute))
		restart()
		if _, err := lic.Session().Checkout(t.Context(), client.Item{Feature: "mesh"}); err != nil || !lic.Valid() {
			t.Error(err, lic.Reason())
		}
	})
}

func TestExpiredLeaseCanBeCheckedOutAgainButARevokedLeaseCannot(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		lic := mustCheckoutCAD(t, c.Option())
		before := lic.Token()
		c.Disconnect()
		c.Advance(10 * time.Minute)
		wantLost(t, lic, "missed_heartbeat")
		wantInUse(t, c, 0)
		c.Reconnect()
		if err := lic.Retake(t.Context()); err != nil || !lic.Valid() || lic.Token() <= before {
			t.Errorf("%v, token %d after %d", err, lic.Token(), before)
		}
		wantInUse(t, c, 1)
		c.TakeBack("cad")
		if err := lic.Retake(t.Context()); client.ReasonOf(err) != "removed_by_admin" {
			t.Errorf("Retake after an operator revoked the lease: %v", err)
		}
	})
}

func TestOnlineAndBorrowedLeasesReportTheirLicense(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 4, "variant: pro", "expiry: 2099-12-31")
		c.Borrow("cad", time.Hour)
		c.Borrow("cad", time.Hour)
		want := client.License{ID: "test-cad", Customer: clienttest.Customer, Vendor: clienttest.Vendor, Variant: "pro", Expires: time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)}
		for i, way := range []client.Option{c.Option(), withoutKeys(c), c.Option(), withoutKeys(c)} {
			if lic := mustCheckoutCAD(t, way); lic.License() != want || (lic.Borrowed() != nil) != (i < 2) {
				t.Errorf("seat %d: %+v, borrowed: %v", i, lic.License(), lic.Borrowed() != nil)
			}
		}
	})
}

func TestCheckoutPrefersABorrowedSeatAndSendsNoRequest(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 2)
		c.Borrow("cad", time.Hour)
		_ = mustCheckoutCAD(t, c.Option()).Close()
		wantInUse(t, c, 1)
		mustCheckoutCAD(t, c.Option(), client.WithConfig(client.Config{Dial: func(context.Context, string) (net.Conn, error) {
			t.Error("the client dialed the cluster")
			return nil, net.ErrClosed
		}}))
	})
}

func TestLeaseIsLostWhenItsBorrowedSeatExpiresOrIsRevoked(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		c.Borrow("cad", 20*time.Minute)
		lic := mustCheckoutCAD(t, c.Option())
		c.Advance(time.Hour) // the session renews the borrowed seat during this time
		c.Disconnect()
		c.Advance(5 * time.Second) // Windows can make the last renewal wait for its file
		began, left := time.Now(), lic.Remaining()
		<-lic.Lost()
		if left < 5*time.Minute || time.Since(began) != left {
			t.Errorf("lost after %v with %v left", time.Since(began), left)
		}
		wantLost(t, lic, "expired")
		if message := wantCheckoutError(t, client.ErrUnreachable, c.Option()); !strings.Contains(message, "the borrowed seat of cad expired at") {
			t.Error(message)
		}
		c.Reconnect()
		c.Advance(time.Hour)
		c.Borrow("cad", time.Hour)
		if err := lic.Retake(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.TakeBack("cad")
		c.Advance(7 * time.Minute)
		wantLost(t, lic, "revoked")
	})
}

func TestABorrowedSeatIsFoundOfflineAfterACrash(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		c.Borrow("cad", time.Hour)
		c.Disconnect()
		mustCheckoutCAD(t, c.Option()).Session().Suspend()
		mustCheckoutCAD(t, c.Option())
	})
}

func TestCheckoutThatMixesBorrowedAndOnlineSeatsGetsAllOrNone(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		c.License("mesh", 1)
		c.Borrow("mesh", time.Hour)
		s := mustCheckoutCAD(t, c.Option()).Session()
		if _, err := s.Checkout(t.Context(), client.Item{Feature: "mesh"}, client.Item{Feature: "none"}); !errors.Is(err, client.ErrNoFeature) || len(s.Leases()) != 1 {
			t.Errorf("%v, with %d leases", err, len(s.Leases()))
		}
		for range 2 {
			got, err := s.Checkout(t.Context(), client.Item{Feature: "cad"}, client.Item{Feature: "mesh"})
			if err != nil || got[0].Borrowed() != nil || got[1].Borrowed() == nil {
				t.Fatal(got, err)
			}
		}
	})
}

func TestBorrowingABorrowedSeatExtendsItsBorrowPeriod(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		for _, term := range []time.Duration{time.Hour, 5 * time.Hour} {
			lic := mustCheckoutCAD(t, c.Option())
			seat, err := lic.Borrow(t.Context(), term, c.SessionConfig().BorrowFolder)
			_ = lic.Close()
			if err != nil || seat.Remaining() < term-time.Minute {
				t.Fatal(seat, err)
			}
			_ = seat.Close()
		}
	})
}

func TestCheckoutDetectsThatItsBorrowedSeatWasRevoked(t *testing.T) {
	clienttest.Run(t, func(t *testing.T, c *clienttest.Cluster) {
		c.License("cad", 1)
		c.Borrow("cad", time.Hour)
		_ = mustCheckoutCAD(t, c.Option()).Close()
		c.TakeBack("cad")
		c.Advance(10 * time.Minute)
		if message := wantCheckoutError(t, client.ErrNoSeats, c.Option()); !strings.Contains(message, "revoked") {
			t.Error(message)
		}
	})
}
