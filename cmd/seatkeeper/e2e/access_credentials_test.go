//go:build linux

package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// connectWithNewToken creates an access token with the given "token create" flags, and returns a connection that uses it.
func (s *testCluster) connectWithNewToken(t *testing.T, flags ...string) *cli.Conn {
	t.Helper()
	return s.connectWithToken(t, s.newToken(t, flags...))
}

func (s *testCluster) connectWithToken(t *testing.T, token string) *cli.Conn {
	t.Helper()
	c := s.dial(t, token)
	t.Cleanup(c.Close)
	return c
}

// wantReason checks that err has one of the reasons.
func wantReason(t *testing.T, what string, err error, reasons ...lease.Reason) {
	t.Helper()
	got := client.ReasonOf(err)
	for _, want := range reasons {
		if got == want {
			return
		}
	}
	t.Errorf("%s: got %v (%s), want one of %v", what, err, got, reasons)
}

// Requests with stolen, guessed, forged or replayed credentials must not change the leases and licenses of legitimate users. All
// subtests share one cluster.
func TestStolenForgedOrReplayedCredentialsChangeNothing(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	lendable := unsharedFeature("laptop", 2, longTTLProfile)
	lendable.Borrow = "24h"
	s := startCluster(t, withFeatures(unsharedFeature("cad", 5, longTTLProfile), unsharedFeature("solver", 2, longTTLProfile), lendable))

	t.Run("a session is hijacked", func(t *testing.T) { testSessionHijack(t, s) })
	t.Run("requests are replayed", func(t *testing.T) { testRequestReplay(t, s) })
	t.Run("a borrow token is replayed", func(t *testing.T) { testBorrowTokenReplay(t, s) })
	t.Run("the wrong tenant", func(t *testing.T) { testWrongTenant(t, s) })
	t.Run("the wrong role", func(t *testing.T) { testWrongRole(t, s) })
	t.Run("an access token is guessed", func(t *testing.T) { testGuessedTokens(t, s) })
	t.Run("a license is forged", func(t *testing.T) { testForgedLicenses(t, s) })
}

// testSessionHijack checks that session and lease IDs are useless without the session secret. The IDs are not secret, because
// operators can list them.
func testSessionHijack(t *testing.T, s *testCluster) {
	ann, eve := s.connectWithNewToken(t, "--role", "client", "--user", "ann"), s.connectWithNewToken(t, "--role", "client", "--user", "eve")
	mine, err := ann.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", Host: "ws1"})
	if err != nil {
		t.Fatal(err)
	}
	hers, err := eve.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", Host: "ws2"})
	if err != nil {
		t.Fatal(err)
	}
	id, held := mine.Session.Id, mine.Leases[0]
	for what, secret := range map[string]string{"no secret": "", "another session's secret": hers.Session.Secret,
		"a changed secret": strings.Map(func(r rune) rune { return 'a' }, mine.Session.Secret)} {
		bad := []lease.Reason{lease.Forbidden, lease.Invalid}
		_, err := eve.Seats.Renew(t.Context(), &pb.RenewRequest{SessionId: id, SessionSecret: secret})
		wantReason(t, "renew with "+what, err, bad...)
		_, err = eve.Seats.Checkin(t.Context(), &pb.CheckinRequest{SessionId: id, SessionSecret: secret, Seq: 9})
		wantReason(t, "check-in with "+what, err, bad...)
		if secret != "" {
			_, err = eve.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", SessionId: id, SessionSecret: secret, Seq: 10})
			wantReason(t, "checkout with "+what, err, bad...)
		}
	}
	// Eve cannot check in another user's lease from her own session.
	_, err = eve.Seats.Checkin(t.Context(), &pb.CheckinRequest{SessionId: hers.Session.Id, SessionSecret: hers.Session.Secret, Seq: 2, Refs: []*pb.LeaseRef{leaseRefOf(held)}})
	wantReason(t, "check-in of another user's lease", err, lease.Fenced)
	_, err = eve.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "ann"})
	wantReason(t, "checkout in another user's name", err, lease.Forbidden)
	if v, err := ann.Seats.Verify(t.Context(), &pb.VerifyRequest{LeaseId: held.Id, FencingToken: held.FencingToken}); err != nil || !v.Valid {
		t.Errorf("ann's lease: %v %v", v, err)
	}
	for c, x := range map[*cli.Conn]*pb.CheckoutResponse{ann: mine, eve: hers} {
		if _, err := c.Seats.Checkin(t.Context(), &pb.CheckinRequest{SessionId: x.Session.Id, SessionSecret: x.Session.Secret, Seq: 20}); err != nil {
			t.Fatal(err)
		}
	}
}

// testRequestReplay repeats complete requests, including their session secret and access token, as an eavesdropper could without
// TLS. Recorded TLS traffic needs no test, because each connection has its own keys and early data is not accepted.
func testRequestReplay(t *testing.T, s *testCluster) {
	ann := s.connectWithNewToken(t, "--role", "client", "--user", "ann")
	minted, err := seats.OpenSession((&cli.App{}), seats.SessionFlags{})
	if err != nil {
		t.Fatal(err)
	}
	take := func(seq uint64) *pb.CheckoutRequest {
		return &pb.CheckoutRequest{Feature: "solver", SessionId: minted.ID, SessionSecret: minted.Secret, Seq: seq}
	}
	back := &pb.CheckinRequest{SessionId: minted.ID, SessionSecret: minted.Secret, Seq: 2}
	first, err := ann.Seats.Checkout(t.Context(), take(1))
	if err != nil {
		t.Fatal(err)
	}
	for range 5 {
		again, err := ann.Seats.Checkout(t.Context(), take(1))
		if err != nil || again.Leases[0].Id != first.Leases[0].Id || again.Leases[0].FencingToken != first.Leases[0].FencingToken {
			t.Fatalf("the same checkout again: %v %v", again, err)
		}
	}
	if n := s.inUse(t, "solver"); n != 1 {
		t.Errorf("after a checkout sent six times %d seats are in use", n)
	}
	if _, err := ann.Seats.Checkin(t.Context(), back); err != nil {
		t.Fatal(err)
	}
	_, err = ann.Seats.Checkout(t.Context(), take(1))
	wantReason(t, "an old checkout", err, lease.StaleRequest)
	if n := s.inUse(t, "solver"); n != 0 {
		t.Errorf("an old checkout took %d seats", n)
	}
	if _, err := ann.Seats.Checkout(t.Context(), take(3)); err != nil {
		t.Fatal(err)
	}
	_, err = ann.Seats.Checkin(t.Context(), back)
	wantReason(t, "an old check-in", err, lease.StaleRequest)
	if n := s.inUse(t, "solver"); n != 1 {
		t.Errorf("after an old check-in %d seats are in use, want 1", n)
	}
	eve := s.connectWithNewToken(t, "--role", "client", "--user", "eve")
	stolen := take(4)
	stolen.User = "ann"
	_, err = eve.Seats.Checkout(t.Context(), stolen)
	wantReason(t, "ann's request with eve's access token", err, lease.Forbidden)
	back.Seq = 5
	if _, err := ann.Seats.Checkin(t.Context(), back); err != nil {
		t.Fatal(err)
	}
}

// testBorrowTokenReplay checks that a returned borrow token cannot be used again, and does not affect other users' seats.
func testBorrowTokenReplay(t *testing.T, s *testCluster) {
	ann, bob := s.connectWithNewToken(t, "--role", "client", "--user", "ann"), s.connectWithNewToken(t, "--role", "client", "--user", "bob")
	lend := func(c *cli.Conn, host string) *pb.BorrowResponse {
		t.Helper()
		x, err := pb.NewBorrowingClient(c.Client).Borrow(t.Context(), &pb.BorrowRequest{Feature: "laptop", Host: host, TermMs: uint64(time.Hour.Milliseconds())})
		if err != nil {
			t.Fatal(err)
		}
		return x
	}
	old := lend(ann, "ws1")
	borrowing := pb.NewBorrowingClient(ann.Client)
	if _, err := borrowing.ReturnBorrow(t.Context(), &pb.ReturnBorrowRequest{Token: old.Token}); err != nil {
		t.Fatal(err)
	}
	next, another := lend(bob, "ws2"), lend(bob, "ws3")
	for range 2 {
		if x, err := borrowing.ReturnBorrow(t.Context(), &pb.ReturnBorrowRequest{Token: old.Token}); err == nil && x.GetReleased() != nil {
			t.Errorf("a borrow token that was already returned releases %v", x)
		}
		if x, err := borrowing.RenewBorrow(t.Context(), &pb.RenewBorrowRequest{Token: old.Token}); err == nil {
			t.Errorf("a borrow token that was already returned is renewed: %v", x)
		}
	}
	head, _, _ := strings.Cut(next.Token, ".")
	_, rest, _ := strings.Cut(old.Token, ".")
	if x, err := borrowing.ReturnBorrow(t.Context(), &pb.ReturnBorrowRequest{Token: head + "." + rest + "A"}); err == nil {
		t.Errorf("a token that was spliced from two others is accepted: %v", x)
	}
	if n := s.inUse(t, "laptop"); n != 2 {
		t.Errorf("%d seats are borrowed, want bob's two", n)
	}
	for _, x := range []*pb.BorrowResponse{next, another} {
		if _, err := pb.NewBorrowingClient(bob.Client).ReturnBorrow(t.Context(), &pb.ReturnBorrowRequest{Token: x.Token}); err != nil {
			t.Error(err)
		}
	}
}

func testWrongTenant(t *testing.T, s *testCluster) {
	ann := s.connectWithNewToken(t, "--role", "client", "--user", "ann")
	other, boss := s.connectWithNewToken(t, "--role", "client", "--only-tenant", "other"), s.connectWithNewToken(t, "--role", "operator", "--only-tenant", "other")
	mine, err := ann.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", Host: "ws1"})
	if err != nil {
		t.Fatal(err)
	}
	held := mine.Leases[0]
	_, err = other.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", Tenant: "default"})
	wantReason(t, "checkout of another tenant", err, lease.Forbidden)
	_, err = other.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad"})
	wantReason(t, "checkout where nothing is licensed", err, lease.NoFeature)
	_, err = boss.Cluster.Leases(t.Context(), &pb.LeasesRequest{Tenant: "default"})
	wantReason(t, "leases of another tenant", err, lease.Forbidden)
	if list, err := boss.Cluster.Leases(t.Context(), &pb.LeasesRequest{}); err != nil || len(list.Leases) != 0 {
		t.Errorf("leases: %v %v", list, err)
	}
	_, err = boss.Cluster.Kill(t.Context(), &pb.KillRequest{Tenant: "default", LeaseIds: []uint64{held.Id}})
	wantReason(t, "kill in another tenant", err, lease.Forbidden)
	if x, err := boss.Cluster.Kill(t.Context(), &pb.KillRequest{LeaseIds: []uint64{held.Id}}); err == nil && len(x.Killed) > 0 {
		t.Errorf("another tenant's operator killed %v", x.Killed)
	}
	_, err = boss.Cluster.TransferLeadership(t.Context(), &pb.TransferLeadershipRequest{})
	wantReason(t, "a tenant's operator moves the leader", err, lease.Forbidden)
	if v, err := ann.Seats.Verify(t.Context(), &pb.VerifyRequest{LeaseId: held.Id, FencingToken: held.FencingToken}); err != nil || !v.Valid {
		t.Errorf("ann's lease: %v %v", v, err)
	}
}

func testWrongRole(t *testing.T, s *testCluster) {
	ann, viewer, vendor := s.connectWithNewToken(t, "--role", "client"), s.connectWithNewToken(t, "--role", "viewer"), s.connectWithNewToken(t, "--role", "vendor", "--all-vendors")
	_, err := ann.Cluster.Kill(t.Context(), &pb.KillRequest{User: "ann"})
	wantReason(t, "a client kills", err, lease.Forbidden)
	_, err = viewer.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad"})
	wantReason(t, "a viewer checks out", err, lease.Forbidden)
	_, err = vendor.Client.Access().TokenCreate(t.Context(), &pb.TokenCreateRequest{Role: "admin"})
	wantReason(t, "a vendor creates a token", err, lease.Forbidden)
	_, err = ann.Cluster.LicenseRemove(t.Context(), &pb.LicenseRemoveRequest{Id: "sample-1"})
	wantReason(t, "a client removes a license", err, lease.Forbidden)
	_, err = pb.NewPoliciesClient(viewer.Client).PolicyApply(t.Context(), &pb.PolicyApplyRequest{Policy: &pb.Policy{}})
	wantReason(t, "a viewer changes the policy", err, lease.Forbidden)
}

func testGuessedTokens(t *testing.T, s *testCluster) {
	id := strings.Split(s.adminToken, "_")[1]
	guesses := map[string]string{
		"an admin's id, another secret": "skt_" + id + "_" + strings.Repeat("0", 64),
		"an admin's id alone":           id,
		"garbage":                       "Bearer",
		"an unknown token":              "skt_0123456789abcdef_" + strings.Repeat("1", 64),
	}
	for what, text := range guesses {
		_, err := s.connectWithToken(t, text).Cluster.Leases(t.Context(), &pb.LeasesRequest{})
		wantReason(t, what, err, "unauthenticated")
		if err != nil && strings.Contains(err.Error(), text) && len(text) > 16 {
			t.Errorf("%s: the refusal shows what was sent: %v", what, err)
		}
	}
	_, err := s.connectWithToken(t, "").Cluster.Leases(t.Context(), &pb.LeasesRequest{})
	wantReason(t, "no token", err, "unauthenticated")
}

func testForgedLicenses(t *testing.T, s *testCluster) {
	before := s.status(t).Pools
	features := "feature: cad\nversion: 1.0\ncount: 5\nexpiry: never\nserial: F-1\n"
	good := s.signFeatures(t, "L-forged", features)
	text, err := os.ReadFile(good)
	if err != nil {
		t.Fatal(err)
	}
	write := func(name string, text []byte) string {
		t.Helper()
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	bound := write("bound.txt", []byte("seatkeeper-license/1\nlicense: L-bound\nvendor: "+s.Vendor.Name+"\ntenant: default\ncluster: another-one\nissued: 2026-01-01\n\n"+features))
	files := map[string]string{
		"more seats than were signed":           write("more.lic", bytes.Replace(text, []byte("count: 5"), []byte("count: 500"), 1)),
		"another tenant than was signed":        write("tenant.lic", bytes.Replace(text, []byte("tenant: default"), []byte("tenant: mine"), 1)),
		"no signature":                          write("none.lic", text[:bytes.LastIndex(bytes.TrimSpace(text), []byte("\n"))+1]),
		"a vendor that nobody trusts":           s.signWithUnknownKey(t, write("doc.txt", []byte("seatkeeper-license/1\nlicense: L-x\nvendor: evil\ntenant: default\ncluster: any\nissued: 2026-01-01\n\n"+features)), "evil"),
		"an unknown key with the vendor's name": s.signWithUnknownKey(t, write("doc.txt", []byte("seatkeeper-license/1\nlicense: L-x\nvendor: "+s.Vendor.Name+"\ntenant: default\ncluster: any\nissued: 2026-01-01\n\n"+features)), s.Vendor.Name),
		"signed for another cluster":            s.signDocument(t, bound),
	}
	for what, file := range files {
		code, _, stderr := s.cli(t, "license", "apply", file)
		if code == 0 || strings.Count(stderr, "\n") != 1 {
			t.Errorf("%s: exit code %d, %q", what, code, stderr)
		}
	}
	after := s.status(t).Pools
	if len(after) != len(before) || after[0].Total != before[0].Total || after[0].Feature != before[0].Feature {
		t.Errorf("the pools were %v and are %v", before, after)
	}
}

// signWithUnknownKey signs a license with a new key that the cluster does not trust.
func (s *testCluster) signWithUnknownKey(t *testing.T, document, vendor string) string {
	t.Helper()
	key, out := filepath.Join(t.TempDir(), "key"), document+".lic"
	if code, _, stderr := s.cli(t, "license", "keygen", vendor, "--out", key); code != 0 {
		t.Fatal(stderr)
	}
	if code, _, stderr := s.cli(t, "license", "sign", document, "--key", key+".signer.key", "--out", out); code != 0 {
		t.Fatal(stderr)
	}
	return out
}
