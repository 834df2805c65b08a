package rpc

import (
	"crypto/tls"
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func wantHolders(t *testing.T, node *fakeNode, want ...string) {
	t.Helper()
	var users []string
	node.ReadStale(func(ld *lease.Ledger) {
		leases, _ := ld.Leases(lease.Filter{}, 0, 10)
		for _, l := range leases {
			users = append(users, l.Principal.User)
		}
	})
	if !slices.Equal(users, want) {
		t.Errorf("the holders are %q, want %q", users, want)
	}
}

func TestDefaultUserYieldsOnlyToTheUserOfTheAccessToken(t *testing.T) {
	a := startBorrowAPI(t)
	a.node.createToken(t, access.Token{Role: access.Admin})
	ann := "Bearer " + a.node.createToken(t, access.Token{Role: access.Client, User: "Ann"})
	shared := "Bearer " + a.node.createToken(t, access.Token{Role: access.Client})
	for _, token := range []string{ann, shared} {
		for _, call := range [][2]string{
			{"/v1/checkout", `{"feature":"cad","user":"ann","user_is_default":true}`},
			{"/v1/borrow", `{"feature":"van","user":"ann","user_is_default":true,"host":"ws1","term_ms":"3600000"}`},
		} {
			if got := a.post(t, call[0], call[1], "Authorization", token); got.status != 200 {
				t.Errorf("%s: %d %s", call[0], got.status, got.text)
			}
		}
	}
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"cad","user":"ann"}`, "Authorization", ann), 403, lease.Forbidden)
	wantHolders(t, a.node, "Ann", "Ann", "ann", "ann")
}

func TestDefaultUserYieldsToTheUserOfTheClientCertificate(t *testing.T) {
	p := newPKI(t)
	serve := p.serve(tls.RequireAndVerifyClientCert)
	a := startAPI(t, newFakeNode(t), func(c *Config) { serve(c); c.BindUser = true })
	seats := pb.NewSeatsClient(a.dialTLS(t, p.client(p.sign("Ann", false))))
	if _, err := seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "ann", UserIsDefault: true}); err != nil {
		t.Fatal(err)
	}
	wantHolders(t, a.node, "Ann")
}

// A follower binds a request to the client's certificate, and the leader then binds it to the access token.
func TestLeaderDoesNotReplaceTheUserThatAFollowerHasBound(t *testing.T) {
	req := &pb.CheckoutRequest{User: "login", UserIsDefault: true}
	rule := auth.Rules[pb.Seats_Checkout_FullMethodName]
	if err := (auth.Caller{User: "ann"}).Bind(rule, req); err != nil {
		t.Fatal(err)
	}
	if err := (auth.Caller{User: "bob"}).Bind(rule, req); err == nil {
		t.Errorf("a certificate and a token of different users were accepted for %s", req.User)
	}
}
