package rpc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	sdk "github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// startPair starts a leader, and a follower that knows the leader's address.
func startPair(t *testing.T) (leader, follower *api) {
	t.Helper()
	leader = startAPI(t, newFakeNode(t), nil)
	node := newFakeNode(t)
	node.id, node.leading = "n2-00000002", false
	node.epoch = leader.node.epoch
	peers := []cluster.Peer{
		{ID: leader.node.id, Name: "n1", APIAddress: leader.addr, Voter: true, Leader: true},
		{ID: node.id, Name: "n2", Voter: true},
	}
	node.peers = peers
	follower = startAPI(t, node, nil)
	leader.node.set(func() { leader.node.peers = follower.node.peers })
	return leader, follower
}

func TestFollowerRedirectsJSONRequestsToTheLeaderWithHTTP307(t *testing.T) {
	leader, follower := startPair(t)
	for _, c := range []struct{ method, path, body string }{
		{http.MethodPost, "/v1/checkout", `{"feature":"cad","user":"ann"}`},
		{http.MethodGet, "/v1/status", ""},
		{http.MethodGet, "/v1/leases?feature=cad&page_size=5", ""},
		{http.MethodPost, "/v1/kill", `{"user":"nobody"}`},
		{http.MethodPost, "/v1/operator/transfer-leader", `{}`},
	} {
		got := follower.call(t, c.method, c.path, c.body, "X-Seatkeeper-Forward", "0")
		wantRefusal(t, got, http.StatusTemporaryRedirect, apierror.NotLeader, leader.addr)
		if to := got.header.Get("Location"); to != "http://"+leader.addr+c.path {
			t.Errorf("Location %q", to)
		}
		if name := got.header.Get("X-Seatkeeper-Leader"); name != leader.node.id {
			t.Errorf("X-Seatkeeper-Leader %q", name)
		}
		follow := noRedirect(t)
		follow.CheckRedirect = nil // follows redirects, like curl -L
		if got := callWith(t, follow, c.method, "http://"+follower.addr+c.path, c.body); got.status != 200 {
			t.Errorf("%s followed: %d %s", c.path, got.status, got.text)
		}
	}
}

func TestFollowerForwardsRequestsIfTheClientMightIgnoreARedirect(t *testing.T) {
	_, follower := startPair(t)
	for agent, want := range map[string]int{
		"Python-urllib/3.11": 200, "python-requests/2.32": 200, "Java-http-client/17": 200, "node": 200, "": 200,
		"curl/8.5.0": 307, "Go-http-client/1.1": 307,
	} {
		if got := follower.post(t, "/v1/checkout", `{"feature":"cad","user":"ann","host":"ws1"}`, "User-Agent", agent); got.status != want {
			t.Errorf("POST by %q: %d %s, want %d", agent, got.status, got.text, want)
		}
		if got := follower.call(t, http.MethodGet, "/v1/leases", "", "User-Agent", agent); got.status != 200 {
			t.Errorf("GET by %q: %d %s", agent, got.status, got.text)
		}
	}
}

func TestFollowerNamesTheLeaderInGRPCErrorDetails(t *testing.T) {
	leader, follower := startPair(t)
	_, err := pb.NewSeatsClient(follower.dial(t)).Checkout(context.Background(), &pb.CheckoutRequest{Feature: "cad"})
	if status.Code(err) != codes.Unavailable {
		t.Fatal(err)
	}
	problem, to := apierror.Details(status.Convert(err))
	if to.GetLeaderAddress() != leader.addr || to.GetEpoch() != 2 || to.GetLeader() != leader.node.id {
		t.Errorf("NotLeader %v", to)
	}
	if problem.GetReason() != string(apierror.NotLeader) {
		t.Errorf("Problem %v", problem)
	}
}

func TestNodeWithoutALeaderResponds503WithRetryAfter(t *testing.T) {
	_, follower := startPair(t)
	follower.node.set(func() { follower.node.known = false })
	got := follower.post(t, "/v1/checkout", `{"feature":"cad"}`)
	wantRefusal(t, got, http.StatusServiceUnavailable, apierror.NotLeader)
	if got.header.Get("Retry-After") != "1" || got.header.Get("Location") != "" {
		t.Errorf("headers %v", got.header)
	}
	got = follower.post(t, "/v1/checkout", `{"feature":"cad"}`, "X-Seatkeeper-Forward", "1")
	wantRefusal(t, got, http.StatusServiceUnavailable, apierror.NotLeader)
}

func TestFollowerServesStaleReads(t *testing.T) {
	leader, follower := startPair(t)
	for _, path := range []string{"/v1/status?stale", "/v1/status?stale=true", "/v1/leases?stale=true", "/v1/status/leader", "/v1/status/peers"} {
		if got := follower.get(t, path); got.status != 200 {
			t.Errorf("%s: %d %s", path, got.status, got.text)
		}
	}
	if got := follower.get(t, "/v1/status/leader"); got.str(t, "address") != leader.addr {
		t.Error(got.text)
	}
}

func TestFollowerForwardsARequestWithTheForwardHeader(t *testing.T) {
	leader, follower := startPair(t)
	got := follower.post(t, "/v1/checkout", `{"feature":"cad","user":"ann"}`, "X-Seatkeeper-Forward", "1")
	if got.status != 200 || got.str(t, "leases", 0, "feature") != "cad" {
		t.Fatal(got.status, got.text)
	}
	if n := leader.node.commands(); n != 2 {
		t.Errorf("the leader executed %d commands, want the license and the checkout", n)
	}
	got = follower.post(t, "/v1/checkout", `{"feature":"nope"}`, "X-Seatkeeper-Forward", "1")
	wantRefusal(t, got, 404, lease.NoFeature)

	ctx := metadata.AppendToOutgoingContext(context.Background(), auth.ForwardKey, "1")
	answer, err := pb.NewSeatsClient(follower.dial(t)).Checkout(ctx, &pb.CheckoutRequest{Feature: "cad"})
	if err != nil || len(answer.GetLeases()) != 1 {
		t.Error(answer, err)
	}
}

// The response in this test is larger than gRPC's default limit of 4 MiB.
func TestLargeResponseArrivesCompressedWithAndWithoutForwarding(t *testing.T) {
	leader, follower := startPair(t)
	const files, lines = 13, lease.MaxEntitlements
	for i := range files {
		l := testLicense()
		l.ID, l.Entitlements = fmt.Sprint("large-", i), make([]lease.Entitlement, lines)
		for j := range l.Entitlements {
			l.Entitlements[j] = lease.Entitlement{Feature: fmt.Sprintf("%0*d", lease.MaxNameLen, i*lines+j), Version: "2026.0", Count: 1,
				Serial: fmt.Sprintf("%d-%d", i, j), Profile: lease.DefaultProfile}
		}
		if a, err := leader.node.Propose(t.Context(), lease.InstallLicense{License: l}); err != nil || a.Reply.Refusal != nil {
			t.Fatal(err, a.Reply.Refusal)
		}
	}
	for _, forward := range []bool{false, true} {
		var tap *recordingConn
		c, err := sdk.New(sdk.Config{Addresses: []string{follower.addr}, Forward: forward, AttemptTimeout: time.Minute, Dial: func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
			tap = &recordingConn{Conn: conn}
			return tap, err
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close(t.Context())
		list, err := c.Cluster().LicenseList(t.Context(), &pb.LicenseListRequest{})
		if err != nil {
			t.Errorf("forwarded %v: %v", forward, err)
			continue
		}
		if size := proto.Size(list); size < 4<<20 || len(list.GetLicenses()) != files+1 {
			t.Errorf("forwarded %v: %d licenses in %d bytes", forward, len(list.GetLicenses()), size)
		}
		tap.mu.Lock()
		if got := tap.in.Len(); got > 1<<20 { // uncompressed, the response would time out on a slow link
			t.Errorf("forwarded %v: %d bytes came over the wire", forward, got)
		}
		tap.mu.Unlock()
	}
}

func TestLargeResponseToAnImportArrivesCompressed(t *testing.T) {
	node := newFakeNode(t)
	node.ledger.LogVersion = lease.LatestLogVersion
	a := startAPI(t, node, nil)
	var tap *recordingConn
	c, err := sdk.New(sdk.Config{Addresses: []string{a.addr}, AttemptTimeout: time.Minute, Dial: func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
		tap = &recordingConn{Conn: conn}
		return tap, err
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	request := &pb.ProductSetRequest{DryRun: true}
	for i := range 2000 {
		name := fmt.Sprintf("%060d", i)
		request.Products = append(request.Products, &pb.Product{Vendor: "acme", Name: name, Features: []string{name}})
	}

	response, err := pb.NewPricesClient(c).ProductSet(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	tap.mu.Lock()
	defer tap.mu.Unlock()
	if size := proto.Size(response); tap.in.Len() > size/4 {
		t.Errorf("%d bytes came over the wire for a response of %d", tap.in.Len(), size)
	}
}

// Policy rules on IP addresses and the audit log must see the original caller instead of the forwarding node. Only another node
// may state who the original caller is.
func TestForwardedCallIsAttributedToTheOriginalCaller(t *testing.T) {
	leader, follower := startPair(t)
	killedBy := func(kill func() error) string {
		leader.checkout(t, "cad", "eve")
		if err := kill(); err != nil {
			t.Fatal(err)
		}
		leader.node.mu.Lock()
		defer leader.node.mu.Unlock()
		return leader.node.proposed[len(leader.node.proposed)-1].(lease.Kill).By
	}
	said := metadata.AppendToOutgoingContext(t.Context(), auth.HopKey, "1", auth.CallerIPKey, "192.0.2.1", auth.CallerNameKey, "cert:boss")
	say := func() error {
		_, err := pb.NewClusterClient(leader.dial(t)).Kill(said, &pb.KillRequest{User: "eve"})
		return err
	}
	const direct = "anonymous@127.0.0.1"
	if by := killedBy(say); by != direct {
		t.Errorf("a caller that is not a node could pose as %s", by)
	}
	leader.node.set(func() {
		leader.node.peers = append(leader.node.peers, cluster.Peer{ID: follower.node.id, IP: "127.0.0.1"})
	})
	if by := killedBy(say); by != "cert:boss" {
		t.Errorf("a call from another node is attributed to %s", by)
	}
	forwarded := func() error {
		if got := follower.post(t, "/v1/kill", `{"user":"eve"}`, "X-Seatkeeper-Forward", "1"); got.status != 200 {
			return errors.New(got.text)
		}
		return nil
	}
	if by := killedBy(forwarded); by != direct {
		t.Errorf("a forwarded call is attributed to %s", by)
	}
}

func TestForwardedRequestIsNotForwardedASecondTime(t *testing.T) {
	first, second := startPair(t)
	// Each of the two nodes believes that the other node is the leader.
	first.node.set(func() {
		first.node.leading = false
		first.node.epoch.Node, first.node.epoch.APIAddress = second.node.id, second.addr
	})
	got := second.post(t, "/v1/checkout", `{"feature":"cad"}`, "X-Seatkeeper-Forward", "1")
	if got.status != http.StatusServiceUnavailable || got.body["reason"] != string(apierror.NotLeader) {
		t.Fatal(got.status, got.text)
	}
	if n := requestsTo(t, second, "Checkout"); n != 1 {
		t.Errorf("the call was forwarded back: the node that was called once counted %d calls", n)
	}
	ctx := metadata.AppendToOutgoingContext(context.Background(), auth.ForwardKey, "1", auth.HopKey, "1")
	before := requestsTo(t, first, "Checkout")
	_, err := pb.NewSeatsClient(second.dial(t)).Checkout(ctx, &pb.CheckoutRequest{Feature: "cad"})
	if status.Code(err) != codes.Unavailable || requestsTo(t, first, "Checkout") != before {
		t.Error("a call was forwarded a second time:", err)
	}
}

func TestRequestForwardedToADeadLeaderIsReportedAsNotApplied(t *testing.T) {
	_, follower := startPair(t)
	follower.node.set(func() { follower.node.epoch.APIAddress = "127.0.0.1:1" })
	got := follower.post(t, "/v1/checkout", `{"feature":"cad"}`, "X-Seatkeeper-Forward", "1")
	wantRefusal(t, got, http.StatusServiceUnavailable, apierror.NotLeader, "not applied")
}

func TestStatusListsAllNodesEvenIfOneHangs(t *testing.T) {
	leader, follower := startPair(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	hangs := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		<-s.Context().Done()
		return s.Context().Err()
	}))
	go func() { _ = hangs.Serve(silent) }()
	defer hangs.Stop()
	leader.node.set(func() {
		leader.node.peers = append(leader.node.peers,
			cluster.Peer{ID: "n3-00000003", Name: "n3", APIAddress: silent.Addr().String(), Voter: true},
			cluster.Peer{ID: "n4-00000004", Name: "n4"})
	})
	want := map[string]string{leader.node.id: "leader", follower.node.id: "follower",
		"n3-00000003": "unreachable", "n4-00000004": "unreachable"}
	var got httpResponse
	// Poll, because on a busy machine the status query can time out for the healthy follower as well as for the hung node.
	eventually(t, fmt.Sprint("the nodes are ", want), func() bool {
		got = leader.get(t, "/v1/status")
		roles := map[string]string{}
		for i := range got.body["nodes"].([]any) {
			roles[got.str(t, "nodes", i, "id")] = got.str(t, "nodes", i, "role")
		}
		return maps.Equal(roles, want)
	})
	if len(got.str(t, "nodes", 1, "state_hash")) != 64 {
		t.Error("the follower's hash is missing:", got.text)
	}
}

func TestStatusDoesNotWaitForANodeThatIsDown(t *testing.T) {
	a := startAPI(t, newFakeNode(t), func(c *Config) { c.StatusWait = time.Hour })
	a.node.set(func() {
		a.node.peers = []cluster.Peer{{ID: "n2-00000002", Name: "n2", APIAddress: "127.0.0.1:1", Voter: true}}
	})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	got, err := pb.NewClusterClient(a.dial(t)).Status(ctx, &pb.StatusRequest{})
	if err != nil || got.Nodes[0].Role != "unreachable" {
		t.Error(got, err)
	}
}

func TestLeadershipTransferValidatesTheTargetNode(t *testing.T) {
	leader, follower := startPair(t)
	post := func(body string) httpResponse { return leader.post(t, "/v1/operator/transfer-leader", body) }
	wantRefusal(t, post(`{"to":"n9"}`), 400, lease.Invalid, "n9")
	wantRefusal(t, post(`{"to":"n1"}`), 400, lease.Invalid, "already")
	if got := post(`{"to":"n2"}`); got.status != 200 || got.str(t, "leader") != follower.node.id {
		t.Error(got.status, got.text)
	}
	if leader.node.transferredTo != "to "+follower.node.id {
		t.Error(leader.node.transferredTo)
	}
}

func TestTransferToANodeThatCannotLeadIsRefusedAsTemporaryAndSaysWhy(t *testing.T) {
	leader, follower := startPair(t)
	leader.node.set(func() { leader.node.fail = &cluster.CannotLeadError{Name: "n2", Why: "it does not respond"} })
	got := leader.post(t, "/v1/operator/transfer-leader", `{"to":"n2"}`)
	wantRefusal(t, got, 503, apierror.NotLeader, "it does not respond; try again later")

	ctx := metadata.AppendToOutgoingContext(t.Context(), "x-seatkeeper-forward", "1")
	_, err := pb.NewClusterClient(follower.dial(t)).TransferLeadership(ctx, &pb.TransferLeadershipRequest{To: "n2"})
	if problem, _ := apierror.Details(status.Convert(err)); problem.GetDetail() != "cannot_lead" {
		t.Errorf("through a follower: %v", err)
	}
}

func TestRemovePeerAcceptsOnlyNodesThatAreDown(t *testing.T) {
	leader, follower := startPair(t)
	post := func(body string) httpResponse { return leader.post(t, "/v1/operator/remove-peer", body) }
	gone := []cluster.Peer{{ID: "n3-1", Name: "n3", Health: "failed"}, {ID: "n4-1", Name: "n4", Health: "failed"}, {ID: "n4-2", Name: "n4", Health: "unknown"}}
	leader.node.set(func() {
		for i := range leader.node.peers {
			leader.node.peers[i].Health = "alive"
		}
		leader.node.peers = append(leader.node.peers, gone...)
	})
	wantRefusal(t, post(`{}`), 400, lease.Invalid, "missing")
	wantRefusal(t, post(`{"id":"n9"}`), 400, lease.Invalid, "n9")
	wantRefusal(t, post(`{"id":"n1"}`), 400, lease.Invalid, "is the leader")
	wantRefusal(t, post(`{"id":"n2"}`), 400, lease.Invalid, "alive")
	wantRefusal(t, post(`{"id":"n4"}`), 400, lease.Invalid, "two members")
	for _, id := range []string{"n3", "n4-2"} {
		if got := post(fmt.Sprintf(`{"id":%q}`, id)); got.status != 200 || !strings.HasPrefix(leader.node.removed, id) {
			t.Error(got.status, got.text, leader.node.removed)
		}
	}
	if got := follower.post(t, "/v1/operator/remove-peer", `{"id":"n3"}`); got.status != 307 {
		t.Error("on a follower:", got.status, got.text)
	}
}
