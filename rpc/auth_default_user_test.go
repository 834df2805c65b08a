package rpc

import (
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/cluster"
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
	ann := "Bearer " + a.node.createToken(t, access.Token{Role: access.Client, User: "a.lee"})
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
	wantHolders(t, a.node, "a.lee", "a.lee", "ann", "ann")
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

func TestRuleWithoutADomainAdmitsAReportedLoginButNoGuest(t *testing.T) {
	const login = "ann@partner.example.com"
	p := newPKI(t)
	serve := p.serve(tls.RequireAndVerifyClientCert)
	node := startBorrowAPI(t).node
	a := startAPI(t, node, func(c *Config) { serve(c); c.BindUser = true })
	onlyAnn := lease.Rule{Kind: lease.RuleInclude, Who: lease.Subject{Type: lease.SubjectUser, Name: "ann"}}
	if _, err := node.Propose(t.Context(), lease.ApplyPolicy{Policy: lease.Policy{Rules: []lease.Rule{onlyAnn}}}); err != nil {
		t.Fatal(err)
	}
	peer := a.dialTLS(t, p.client(p.sign("n2", true))) // is not restricted to a user
	want := func(ctx context.Context, caller string, conn grpc.ClientConnInterface, admitted bool) {
		t.Helper()
		_, checkout := pb.NewSeatsClient(conn).Checkout(ctx, &pb.CheckoutRequest{Feature: "cad", User: login})
		_, borrow := pb.NewBorrowingClient(conn).Borrow(ctx, &pb.BorrowRequest{Feature: "van", User: login, Host: "ws", TermMs: 3_600_000})
		for _, err := range []error{checkout, borrow} {
			if admitted && err != nil || !admitted && !strings.Contains(fmt.Sprint(err), "include") {
				t.Errorf("%s: %v", caller, err)
			}
		}
	}
	want(t.Context(), "a reported login", peer, true)
	want(t.Context(), "a certificate", a.dialTLS(t, p.client(p.sign(login, false))), false)

	followerNode := newFakeNode(t)
	followerNode.id, followerNode.leading, followerNode.epoch = "n2-00000002", false, node.epoch
	followerNode.peers = []cluster.Peer{{ID: node.id, Name: "n1", APIAddress: a.addr, Voter: true, Leader: true}, {ID: followerNode.id, Name: "n2", Voter: true}}
	follower := startAPI(t, followerNode, func(c *Config) { serve(c); c.BindUser = true })
	forward := metadata.AppendToOutgoingContext(t.Context(), auth.ForwardKey, "1")
	want(forward, "a certificate at a follower", follower.dialTLS(t, p.client(p.sign(login, false))), false)

	node.createToken(t, access.Token{Role: access.Admin})
	want(withToken(t.Context(), node.createToken(t, access.Token{Role: access.Client, User: login})), "an access token", peer, false)
}
