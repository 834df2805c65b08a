package rpc

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// allAPIMethods returns the descriptors of all API methods.
func allAPIMethods() (list []protoreflect.MethodDescriptor) {
	protoregistry.GlobalFiles.RangeFilesByPackage("seatkeeper.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			methods := f.Services().Get(i).Methods()
			for k := range methods.Len() {
				list = append(list, methods.Get(k))
			}
		}
		return true
	})
	return list
}

func fullName(m protoreflect.MethodDescriptor) string {
	return fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name())
}

func TestEveryAPIMethodDeclaresItsRetryRuleAndAllowedRoles(t *testing.T) {
	known := map[string]bool{}
	for _, m := range allAPIMethods() {
		name := fullName(m)
		known[name] = true
		if _, ok := wire.Methods[name]; !ok {
			t.Errorf("%s has no row in proto/wire/methods.go: add one with its class and its retry rule", name)
		}
		r, ok := auth.Rules[name]
		if !ok {
			t.Errorf("%s has no row in auth/roles.go: add one with the roles that may call it", name)
			continue
		}
		// The server compares a tenant-scoped token with the request's tenant field. A method without that field must therefore
		// be cluster-wide, be open to everyone, require a session secret, or be listed in tenantless.
		in := m.Input().Fields()
		bySecret := in.ByName("session_secret") != nil || in.ByName("session_secrets") != nil
		if in.ByName("tenant") == nil && !r.Wide && !r.Open && !bySecret && !tenantless[name] {
			t.Errorf("%s has no tenant: make its rule wide, or say in this test why it needs none", name)
		}
		if (r.Acts || r.Clients != 0) && in.ByName("user") == nil {
			t.Errorf("%s is limited to the caller's user, but its request has no user", name)
		}
	}
	if len(known) < 30 {
		t.Fatalf("only %d methods are found", len(known))
	}
	for name := range auth.Rules {
		if !known[name] && name != auth.MetricsMethod {
			t.Errorf("auth.Rules has a row for %s, which is not a method", name)
		}
	}
	for name := range wire.Methods {
		if !known[name] {
			t.Errorf("wire.Methods has a row for %s, which is not a method", name)
		}
	}
}

// tenantless lists the methods that need no tenant field, because they reveal no tenant data or determine the tenant
// themselves.
var tenantless = map[string]bool{
	pb.SignIn_SignOut_FullMethodName:              true, // affects only the caller's own token
	pb.Seats_Pipeline_FullMethodName:              true, // each call on the stream is authorized separately
	pb.Cluster_StatusLeader_FullMethodName:        true, // returns only node addresses
	pb.Cluster_StatusPeers_FullMethodName:         true, // returns only node addresses
	pb.Membership_ConnectionTarget_FullMethodName: true, // returns only node addresses and CA fingerprints
	pb.Cluster_LicenseApply_FullMethodName:        true, // checks the tenant in the license file
	pb.Cluster_LicenseCheck_FullMethodName:        true, // checks the tenant in the license file
	pb.Borrowing_BorrowKeys_FullMethodName:        true, // returns only public keys
	pb.Borrowing_RenewBorrow_FullMethodName:       true, // presents a signed borrow token
	pb.Borrowing_ReturnBorrow_FullMethodName:      true, // presents a signed borrow token
	pb.Access_WhoAmI_FullMethodName:               true, // describes only the caller
}

// createToken adds an access token directly to the node's table and returns the token's text.
func (n *fakeNode) createToken(t testing.TB, x access.Token) string {
	t.Helper()
	n.mu.Lock()
	first := !n.tokens.Enforced()
	number := byte(len(n.tokens.List()) + 1)
	n.mu.Unlock()
	text := access.Text([access.IDBytes]byte{number}, [access.SecretBytes]byte{number})
	x.ID, x.Digest, _ = access.Parse(text)
	if applied, err := n.Propose(t.Context(), fsm.CreateToken{Token: x, First: first}); err != nil || applied.Reply.Refusal != nil {
		t.Fatal(err, applied.Reply.Refusal)
	}
	return text
}

func withToken(ctx context.Context, text string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+text)
}

func TestEachRoleCanCallExactlyTheAPIMethodsThatItIsGranted(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	tokens := map[access.Role]string{access.Admin: node.createToken(t, access.Token{Role: access.Admin})}
	for _, role := range []access.Role{access.Viewer, access.Operator, access.Vendor, access.Client, access.Mirror, access.Scheduler, access.Manager} {
		tokens[role] = node.createToken(t, access.Token{Role: role})
	}
	conn := a.dial(t)
	for _, m := range allAPIMethods() {
		name := fullName(m)
		if m.IsStreamingClient() || m.IsStreamingServer() || auth.Rules[name].Open {
			continue
		}
		for role, text := range tokens {
			reply, err := newReply(name)
			if err != nil {
				t.Fatal(err)
			}
			err = conn.Invoke(withToken(t.Context(), text), name, newRequest(t, m), reply)
			refused := status.Code(err) == codes.PermissionDenied && strings.Contains(status.Convert(err).Message(), "an access token with the role")
			if refused == auth.Rules[name].Allows(role) || status.Code(err) == codes.Unauthenticated {
				t.Errorf("%s as %s: %v, want it allowed: %v", name, role, err, auth.Rules[name].Allows(role))
			}
		}
		for what, ctx := range map[string]context.Context{
			"no token":      t.Context(),
			"unknown token": withToken(t.Context(), access.Text([8]byte{77}, [32]byte{77})),
			"garbage":       withToken(t.Context(), "x"),
			"two tokens":    withToken(withToken(t.Context(), tokens[access.Admin]), tokens[access.Admin]),
		} {
			reply, _ := newReply(name)
			if err := conn.Invoke(ctx, name, newRequest(t, m), reply); status.Code(err) != codes.Unauthenticated {
				t.Errorf("%s with %s: %v, want unauthenticated", name, what, err)
			}
		}
	}
}

func newRequest(t *testing.T, m protoreflect.MethodDescriptor) any {
	t.Helper()
	x, err := protoregistry.GlobalTypes.FindMessageByName(m.Input().FullName())
	if err != nil {
		t.Fatal(err)
	}
	return x.New().Interface()
}

func TestStreamingCallsAreAuthorized(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	admin := node.createToken(t, access.Token{Role: access.Admin})
	viewer := node.createToken(t, access.Token{Role: access.Viewer})
	client := node.createToken(t, access.Token{Role: access.Client, User: "ann"})
	conn := a.dial(t)
	for _, m := range allAPIMethods() {
		if !m.IsStreamingClient() && !m.IsStreamingServer() {
			continue
		}
		refused := viewer
		if fullName(m) == pb.Operator_HistorySave_FullMethodName { // viewers may read the history
			refused = client
		}
		for text, want := range map[string]codes.Code{"": codes.Unauthenticated, refused: codes.PermissionDenied} {
			ctx := t.Context()
			if text != "" {
				ctx = withToken(ctx, text)
			}
			stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, fullName(m))
			if err == nil {
				_ = stream.SendMsg(newRequest(t, m))
				_ = stream.CloseSend()
				reply, _ := newReply(fullName(m))
				err = stream.RecvMsg(reply)
			}
			if status.Code(err) != want {
				t.Errorf("%s: %v, want %v", fullName(m), err, want)
			}
		}
	}

	// Each call on a pipeline is authorized when it is made. The check covers the call's user, and notices if the token was
	// revoked after the stream was opened.
	stream, err := pb.NewSeatsClient(conn).Pipeline(withToken(t.Context(), client))
	if err != nil {
		t.Fatal(err)
	}
	ask := func(user string) *pb.PipelineAnswer {
		t.Helper()
		call := &pb.PipelineCall{Of: &pb.PipelineCall_Checkout{Checkout: &pb.CheckoutRequest{Feature: "cad", User: user}}}
		if err := stream.Send(&pb.PipelineRequest{Calls: []*pb.PipelineCall{call}}); err != nil {
			t.Fatal(err)
		}
		r, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		return r.Answers[0]
	}
	if x := ask("bob"); x.GetProblem().GetReason() != string(lease.Forbidden) {
		t.Errorf("a checkout for another user: %v", x)
	}
	if x := ask(""); x.GetCheckout() == nil {
		t.Errorf("a checkout for the token's user: %v", x)
	}
	id, _, _ := access.Parse(client)
	if r := a.call(t, "POST", "/v1/tokens/revoke", fmt.Sprintf(`{"id":%q}`, id), "Authorization", "Bearer "+admin); r.status != http.StatusOK {
		t.Fatal(r.text)
	}
	if x := ask(""); x.GetProblem().GetReason() != string(apierror.Unauthenticated) {
		t.Errorf("with a revoked token: %v", x)
	}
}

func TestJSONRoutesEnforceAccessTokens(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	if r := a.call(t, "GET", "/v1/leases", ""); r.status != http.StatusOK {
		t.Fatalf("a cluster without authentication requires a token: %s", r.text)
	}
	boot := a.call(t, "POST", "/v1/acl/bootstrap", "{}")
	admin := "Bearer " + boot.str(t, "secret")
	before := node.commands()
	if again := a.call(t, "POST", "/v1/acl/bootstrap", "{}"); again.status != http.StatusForbidden || node.commands() != before {
		t.Errorf("a second bootstrap: %d %s, %d log entries", again.status, again.text, node.commands()-before)
	}
	made := a.call(t, "POST", "/v1/tokens", `{"role":"client","tenant":"default","user":"ann","expires_in_s":60}`, "Authorization", admin)
	client := "Bearer " + made.str(t, "secret")
	for _, c := range []struct {
		method, path, body, token string
		status                    int
		want                      string
	}{
		{"GET", "/v1/status", "", "", 401, "this cluster requires an access token"},
		{"GET", "/v1/status", "", "Basic eDp5", 401, "not of the form"},
		{"GET", "/v1/status", "", client, 200, ""},
		{"GET", "/metrics", "", "", 401, "this cluster requires an access token"},
		{"GET", "/metrics", "", client, 403, "the role client"},
		{"GET", "/metrics", "", admin, 200, ""},
		{"GET", "/v1/snapshot", "", client, 403, "the role client"},
		{"GET", "/livez", "", "", 200, ""},
		{"GET", "/readyz", "", "", 200, ""},
		{"GET", "/v1/sys/health", "", "", 200, ""},
		{"GET", "/v1/policy", "", client, 403, "the role client may not make this call; it needs the role viewer, operator, manager or admin"},
		{"POST", "/v1/checkout", `{"feature":"cad"}`, client, 200, `"`},
		{"POST", "/v1/checkout", `{"feature":"cad","user":"ann"}`, client, 200, ""},
		{"POST", "/v1/checkout", `{"feature":"cad","user":"bob"}`, client, 403, `scoped to user \"ann\", so you cannot act for \"bob\"`},
		{"POST", "/v1/preview", `{"feature":"cad","user":"bob"}`, client, 403, `credentials are scoped to user`},
		{"POST", "/v1/checkout", `{"feature":"cad","tenant":"other"}`, client, 403, `credentials are scoped to tenant \"default\"`},
		{"GET", "/v1/tokens", "", client, 403, "the role client"},
		{"GET", "/v1/tokens", "", admin, 200, `"user":"ann"`},
		{"GET", "/v1/whoami", "", client, 200, `"tenant":"default"`},
	} {
		var header []string
		if c.token != "" {
			header = []string{"Authorization", c.token}
		}
		r := a.call(t, c.method, c.path, c.body, header...)
		if r.status != c.status || !strings.Contains(r.text, c.want) {
			t.Errorf("%s %s %s: %d %s, want %d with %q", c.method, c.path, c.body, r.status, r.text, c.status, c.want)
		}
		if r.status == 401 && r.header.Get("WWW-Authenticate") == "" {
			t.Errorf("%s %s: 401 without WWW-Authenticate", c.method, c.path)
		}
	}
	// The token expires after 60 seconds.
	node.set(func() { node.ledger.Advance(lease.Time(node.index), fakeDay+61_000) })
	if r := a.call(t, "GET", "/v1/status", "", "Authorization", client); r.status != 401 || !strings.Contains(r.text, "has expired") {
		t.Errorf("after the token expired: %d %s", r.status, r.text)
	}
	// All checkouts were made for the token's user.
	for _, cmd := range node.proposed {
		if c, ok := cmd.(lease.Checkout); ok && c.Principal.User != "ann" {
			t.Errorf("a checkout for %q", c.Principal.User)
		}
	}
}

func TestTenantScopedAdminIsLimitedToItsTenant(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	node.createToken(t, access.Token{Role: access.Admin})
	boss := "Bearer " + node.createToken(t, access.Token{Role: access.Admin, Tenant: "acme"})
	for _, c := range []struct {
		method, path, body string
		want               int
	}{
		{"GET", "/v1/leases?tenant=default", "", 403},
		{"GET", "/v1/leases", "", 200},
		{"POST", "/v1/kill", `{"tenant":"default","user":"ann"}`, 403},
		{"POST", "/v1/requeue", `{"tenant":"default","user":"ann"}`, 403},
		{"GET", "/v1/usage?tenant=default", "", 403},
		{"GET", "/v1/tokens", "", 403},
		{"POST", "/v1/operator/transfer-leader", `{}`, 403},
		{"GET", "/v1/snapshot", "", 403},
		{"GET", "/metrics", "", 403},
	} {
		if r := a.call(t, c.method, c.path, c.body, "Authorization", boss); r.status != c.want {
			t.Errorf("%s %s: %d %s, want %d", c.method, c.path, r.status, r.text, c.want)
		}
	}
	// A request that names no tenant uses the token's tenant instead of the default tenant.
	r := a.call(t, "POST", "/v1/checkout", `{"feature":"cad"}`, "Authorization", boss)
	if r.status != http.StatusNotFound {
		t.Errorf("a seat of the default tenant: %d %s", r.status, r.text)
	}
}

func TestNodeThatRequiresTokensRefusesCallsUntilTheFirstTokenIsCreated(t *testing.T) {
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.TokensRequired = true })
	if r := a.call(t, "GET", "/v1/status", ""); r.status != http.StatusUnauthorized || !strings.Contains(r.text, "seatkeeper acl bootstrap") {
		t.Errorf("%d %s", r.status, r.text)
	}
	boot := a.call(t, "POST", "/v1/acl/bootstrap", "{}")
	if r := a.call(t, "GET", "/v1/status", "", "Authorization", "Bearer "+boot.str(t, "secret")); r.status != http.StatusOK {
		t.Errorf("%d %s", r.status, r.text)
	}
}

func TestFollowerRedirectsAnUnknownTokenToTheLeader(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	node.createToken(t, access.Token{Role: access.Admin})
	node.set(func() { node.leading, node.epoch.Node, node.epoch.APIAddress = false, "n2-00000002", "192.0.2.1:7800" })
	fresh := access.Text([8]byte{9}, [32]byte{9})
	if r := a.call(t, "GET", "/v1/status", "", "Authorization", "Bearer "+fresh, "X-Seatkeeper-Forward", "0"); r.status != http.StatusTemporaryRedirect {
		t.Errorf("%d %s", r.status, r.text)
	}
	node.set(func() { node.known = false })
	if r := a.call(t, "GET", "/v1/status", "", "Authorization", "Bearer "+fresh); r.status != http.StatusServiceUnavailable {
		t.Errorf("without a leader: %d %s", r.status, r.text)
	}
}

// A client may use the cluster's first token immediately after it was created, on a follower that has not replicated any
// token yet.
func TestFollowerRedirectsAuthenticatedCallsUntilItHasReplicatedAnAccessToken(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.TokensRequired = true })
	node.set(func() { node.leading, node.epoch.Node, node.epoch.APIAddress = false, "n2-00000002", "192.0.2.1:7800" })
	first := access.Text([8]byte{9}, [32]byte{9})
	if r := a.call(t, "GET", "/v1/status", "", "Authorization", "Bearer "+first, "X-Seatkeeper-Forward", "0"); r.status != http.StatusTemporaryRedirect {
		t.Errorf("%d %s", r.status, r.text)
	}
	if r := a.call(t, "GET", "/v1/status", ""); r.status != http.StatusUnauthorized {
		t.Errorf("without a token: %d %s", r.status, r.text)
	}
}

// A node that is new, or that has restarted without a quorum, cannot know whether the cluster has any tokens.
func TestLeaderlessNodeDoesNotAdviseCreatingTheFirstAccessToken(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.TokensRequired = true })
	node.set(func() { node.leading, node.known = false, false })
	for _, headers := range [][]string{nil, {"Authorization", "Bearer " + access.Text([8]byte{9}, [32]byte{9})}} {
		if r := a.call(t, "GET", "/v1/status", "", headers...); r.status != http.StatusServiceUnavailable || strings.Contains(r.text, "bootstrap") {
			t.Errorf("with %q: %d %s", headers, r.status, r.text)
		}
	}
}

func TestClientCanCheckOutOnlyForTheUserNamedInItsCertificate(t *testing.T) {
	p := newPKI(t)
	serve := p.serve(tls.RequireAndVerifyClientCert)
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { serve(c); c.BindUser = true })
	ann := pb.NewSeatsClient(a.dialTLS(t, p.client(p.sign("ann", false))))
	if _, err := ann.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "bob"}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("for another user: %v", err)
	}
	if _, err := ann.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad"}); err != nil {
		t.Errorf("for herself: %v", err)
	}
	// A node's certificate is not restricted to a user, because a node forwards only calls that it has already authorized.
	peer := pb.NewSeatsClient(a.dialTLS(t, p.client(p.sign("n2", true))))
	if _, err := peer.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "bob"}); err != nil {
		t.Errorf("forwarded by a node: %v", err)
	}
	node.createToken(t, access.Token{Role: access.Admin})
	bobs := node.createToken(t, access.Token{Role: access.Client, User: "bob"})
	if _, err := ann.Checkout(withToken(t.Context(), bobs), &pb.CheckoutRequest{Feature: "cad"}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("with the token of another user: %v", err)
	}
}

// If the caller asks for forwarding, a follower passes a token that it does not know to the leader.
func TestLeaderValidatesATokenThatAFollowerDoesNotKnow(t *testing.T) {
	leader, follower := startPair(t)
	known := leader.node.createToken(t, access.Token{Role: access.Admin})
	follower.node.mu.Lock()
	follower.node.tokens, _ = (*access.Table)(nil).Create(unrelatedToken(), true, 0)
	follower.node.mu.Unlock()
	for _, c := range []struct {
		what, text string
		headers    []string
		want       int
	}{
		{"a token that the leader knows", known, []string{"X-Seatkeeper-Forward", "1"}, http.StatusOK},
		{"a token that no node knows", access.Text([8]byte{77}, [32]byte{77}), []string{"X-Seatkeeper-Forward", "1"}, http.StatusUnauthorized},
		{"garbage", "letmein", []string{"X-Seatkeeper-Forward", "1"}, http.StatusUnauthorized},
		{"garbage, without forwarding", "letmein", []string{"X-Seatkeeper-Forward", "0"}, http.StatusUnauthorized},
		{"a token that the leader knows, without forwarding", known, []string{"X-Seatkeeper-Forward", "0"}, http.StatusTemporaryRedirect},
	} {
		got := follower.call(t, http.MethodGet, "/v1/leases", "", append([]string{"Authorization", "Bearer " + c.text}, c.headers...)...)
		if got.status != c.want {
			t.Errorf("%s: %d %s, want %d", c.what, got.status, got.text, c.want)
		}
	}
}

func unrelatedToken() access.Token {
	x := access.Token{Role: access.Admin}
	x.ID, x.Digest, _ = access.Parse(access.Text([8]byte{99}, [32]byte{99}))
	return x
}
