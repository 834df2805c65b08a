package rpc

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// testOffice is a leader and a follower with sample data. The users ann and zoltan each have a lease, a queue entry, a released
// lease and a denial. A third user, zelda, waits in the queue of a third-party license server.
type testOffice struct {
	leader, follower *api
	// These are access tokens. ann is a client token that is scoped to the user ann, and shared is a client token for any
	// user.
	admin, ann, shared string
	// site writes the history of both nodes.
	site *simulated.Site
}

func startOffice(t *testing.T, change func(*Config)) *testOffice {
	node := newFakeNode(t)
	o := &testOffice{leader: startAPI(t, node, change)}
	o.leader.checkout(t, "mesh", "zoltan")
	o.leader.checkout(t, "cad", "ann")
	o.admin = node.createToken(t, access.Token{Role: access.Admin})
	for _, user := range []string{"zoltan", "ann"} {
		body := fmt.Sprintf(`{"feature":"mesh","user":%q,"queue_ms":60000}`, user)
		wantRefusal(t, o.leader.post(t, "/v1/checkout", body, "Authorization", "Bearer "+o.admin), 202, lease.InQueue)
	}
	mirrorPool(t, node, lease.ExternalWaiter{User: "zelda", Host: "ws9", Count: 1})
	o.ann = node.createToken(t, access.Token{Role: access.Client, User: "ann"})
	o.shared = node.createToken(t, access.Token{Role: access.Client})

	site := simulated.NewSite("c", time.Now().Add(-time.Hour))
	store := site.Open(history.Config{Dir: t.TempDir()})
	t.Cleanup(func() { site.Close(store) })
	o.site = site
	site.Install(testLicense())
	for _, user := range []string{"zoltan", "ann"} {
		c := site.Checkout("cad", 1, lease.Principal{User: user})
		site.Apply(c)
		site.ApplyAfter(time.Second, simulated.CheckIn(c))
		site.Apply(site.Checkout("cad", 99, lease.Principal{User: user}))
	}
	site.Pass(time.Second)

	behind := newFakeNode(t)
	behind.id = "n2-00000002"
	behind.leading = false
	behind.epoch, _ = node.Leader()
	behind.tokens, _ = node.Access()
	behind.history = store
	behind.peers = []cluster.Peer{{ID: node.id, Name: "n1", IP: "127.0.0.1", APIAddress: o.leader.addr, Voter: true, Leader: true},
		{ID: behind.id, Name: "n2", IP: "127.0.0.1", Voter: true}}
	o.follower = startAPI(t, behind, change)
	node.set(func() {
		node.history = store
		node.peers = behind.Peers()
	})
	return o
}

// mirrorPool adds the feature "fem", whose seats and queue are copied from a third-party license server.
func mirrorPool(t *testing.T, node *fakeNode, queue ...lease.ExternalWaiter) {
	t.Helper()
	claimed := applyTo(t, node, lease.ClaimMirror{Tenant: lease.DefaultTenant, Name: "old", Process: "a", StaleAfter: time.Minute})
	pool := lease.ExternalChange{ExternalKey: lease.ExternalKey{Vendor: "acme", Feature: "fem"}, ExternalFacts: lease.ExternalFacts{Total: 1, Queue: queue}}
	applyTo(t, node, lease.UpdateMirror{Tenant: lease.DefaultTenant, Name: "old", Claim: claimed.Claim, Complete: true, Pools: []lease.ExternalChange{pool}})
}

func applyTo(t *testing.T, node *fakeNode, cmd lease.Command) *lease.Reply {
	t.Helper()
	applied, err := node.Propose(t.Context(), cmd)
	if err != nil || applied.Reply.Refusal != nil {
		t.Fatal(err, applied.Reply.Refusal)
	}
	return applied.Reply
}

func (o *testOffice) setClientSettings(t *testing.T, showHolders bool, networks ...string) {
	t.Helper()
	list, err := auth.ParseNetworks(networks)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range []*api{o.leader, o.follower} {
		a.SetClientSettings(auth.ClientSettings{Networks: list, Proxies: a.cfg.Clients.Proxies, ShowHolders: showHolders})
	}
}

func (a *api) getAs(t *testing.T, token, path string) httpResponse {
	t.Helper()
	return a.call(t, http.MethodGet, path, "", "Authorization", "Bearer "+token)
}

func mentionsOtherUsers(text string) bool {
	return strings.Contains(text, "zoltan") || strings.Contains(text, "zelda")
}

func TestUserScopedTokenCannotReadRecordsOfOtherUsers(t *testing.T) {
	o := startOffice(t, nil)
	for _, a := range []*api{o.leader, o.follower} {
		for _, path := range []string{"/v1/leases", "/v1/queue", "/v1/denials", "/v1/usage"} {
			if got := a.getAs(t, o.admin, path); !mentionsOtherUsers(got.text) {
				t.Fatalf("%s has no records of other users: %s", path, got.text)
			}
			if got := a.getAs(t, o.ann, path); !strings.Contains(got.text, `"user":"ann"`) || mentionsOtherUsers(got.text) {
				t.Errorf("%s: %d %s", path, got.status, got.text)
			}
			wantRefusal(t, a.getAs(t, o.ann, path+"?user=zoltan"), 403, lease.Forbidden, `scoped to user "ann"`)
			wantRefusal(t, a.getAs(t, o.shared, path+"?user=ann"), 403, lease.Forbidden, "it needs the role", "viewer")
		}
	}
}

func TestFiltersDoNotRevealOtherUsersToAUserScopedToken(t *testing.T) {
	o := startOffice(t, nil)
	other := o.leader.getAs(t, o.admin, "/v1/leases?user=zoltan")
	for _, query := range []string{
		"leases?id=" + other.str(t, "leases", 0, "id"),
		fmt.Sprint("leases?handle=", dig(other.body, "leases", 0, "handle")),
		"leases?session_id=" + other.str(t, "leases", 0, "session_id"),
		"leases?search=zoltan&totals=true", "leases?feature=mesh&sort=user&include_drawn=true", "leases?feature=mesh&stale=true",
		"queue?feature=fem", "denials?search=zoltan&totals=true", "denials?totals=true", "usage?oldest_first=true&page_size=1", "status",
	} {
		if got := o.leader.getAs(t, o.admin, "/v1/"+query); !mentionsOtherUsers(got.text) {
			t.Errorf("%s selects no records of other users: %s", query, got.text)
		}
		if got := o.leader.getAs(t, o.ann, "/v1/"+query); got.status != 200 || mentionsOtherUsers(got.text) {
			t.Errorf("%s: %d %s", query, got.status, got.text)
		}
	}
	if got := o.leader.getAs(t, o.ann, "/ui/events?once=true"); !strings.Contains(got.text, "GET /v1/denials") || mentionsOtherUsers(got.text) {
		t.Errorf("the dashboard's stream: %d %s", got.status, got.text)
	}
}

// The test calls every unary API method, so that it also covers methods that are added later.
func TestNoMethodRevealsOtherUsersToAClient(t *testing.T) {
	o := startOffice(t, nil)
	o.setClientSettings(t, false, "127.0.0.1=default")
	for _, a := range []*api{o.leader, o.follower} {
		conn := a.dial(t)
		for _, m := range allAPIMethods() {
			if m.IsStreamingClient() || m.IsStreamingServer() {
				continue
			}
			for _, token := range []string{o.ann, o.shared, ""} {
				for _, user := range []string{"", "zoltan"} {
					ctx := metadata.AppendToOutgoingContext(t.Context(), auth.ForwardKey, "1")
					if token != "" {
						ctx = withToken(ctx, token)
					}
					req := newRequest(t, m).(proto.Message)
					if f := m.Input().Fields().ByName("user"); f != nil {
						req.ProtoReflect().Set(f, protoreflect.ValueOfString(user))
					}
					reply, _ := newReply(fullName(m))
					_ = conn.Invoke(ctx, fullName(m), req, reply) // a refusal leaves the reply empty
					if text := protojson.Format(reply); mentionsOtherUsers(text) {
						t.Errorf("%s for user %q: %s", m.Name(), user, text)
					}
				}
			}
		}
	}
}

func TestShowHoldersSettingLetsClientsSeeWhoHoldsSeats(t *testing.T) {
	o := startOffice(t, nil)
	o.setClientSettings(t, true, "127.0.0.1=default")
	for _, a := range []*api{o.leader, o.follower} {
		for _, header := range [][]string{{"Authorization", "Bearer " + o.ann}, {"Authorization", "Bearer " + o.shared}, nil} {
			held := a.call(t, "GET", "/v1/leases?user=zoltan", "", header...)
			if held.str(t, "leases", 0, "session_id") != "" || held.str(t, "leases", 0, "fencing_token") != "0" {
				t.Errorf("a client could pose as the holder: %s", held.text)
			}
			waiting := a.call(t, "GET", "/v1/queue", "", header...)
			if waiting.str(t, "places", 0, "user") != "zoltan" || waiting.str(t, "places", 0, "session_id") != "" || !strings.Contains(waiting.text, "zelda") {
				t.Errorf("the queue: %s", waiting.text)
			}
			for _, path := range []string{"/v1/denials", "/v1/usage", "/v1/denials?user=zoltan"} {
				if got := a.call(t, "GET", path, "", header...); got.status == 200 && mentionsOtherUsers(got.text) {
					t.Errorf("%s: %s", path, got.text)
				}
			}
		}
	}
	if own := o.leader.getAs(t, o.ann, "/v1/leases?user=ann"); own.str(t, "leases", 0, "session_id") == "" {
		t.Errorf("a user's own lease is incomplete: %s", own.text)
	}
	lab := o.leader.node.createToken(t, access.Token{Role: access.Client, Tenant: "lab"})
	if got := o.leader.getAs(t, lab, "/v1/leases"); got.status != 200 || mentionsOtherUsers(got.text) {
		t.Errorf("a client of another tenant: %d %s", got.status, got.text)
	}
}

func TestAlarmsShownToClientsOmitOtherUsersAndAdminCommands(t *testing.T) {
	all := []lease.Alarm{
		{Kind: lease.AlarmMirror, Text: "zelda has taken a seat"},
		{Kind: lease.AlarmBookingUnused, Text: "seats have been booked by zoltan-1"},
		{Kind: lease.AlarmCalendar, Text: "the clocks jumped; correct the clocks, or run seatkeeper operator confirm-date"},
	}
	got := auth.Caller{Token: &access.Token{Role: access.Client}}.Alarms(all)
	if len(got) != 1 || got[0].Text != "the clocks jumped" {
		t.Errorf("a client gets %v", got)
	}
	if got := (auth.Caller{Token: &access.Token{Role: access.Viewer}}).Alarms(all); len(got) != len(all) {
		t.Errorf("a viewer gets %v", got)
	}
}

func TestClientInATrustedNetworkCanUseSeatsWithoutAnAccessToken(t *testing.T) {
	o := startOffice(t, nil)
	const checkout = `{"feature":"cad","user":"bob"}`
	wantRefusal(t, o.leader.post(t, "/v1/checkout", checkout), 401, apierror.Unauthenticated)
	o.setClientSettings(t, false, "127.0.0.0/8=lab", "127.0.0.1=default")
	for _, a := range []*api{o.leader, o.follower} {
		got := a.post(t, "/v1/checkout", checkout, auth.ForwardKey, "1")
		session := fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, got.str(t, "session", "id"), got.str(t, "session", "secret"))
		for _, path := range []string{"/v1/renew", "/v1/checkin"} {
			if got := a.post(t, path, session, auth.ForwardKey, "1"); got.status != 200 {
				t.Errorf("%s: %d %s", path, got.status, got.text)
			}
		}
		if got := a.get(t, "/v1/status"); got.status != 200 || strings.Contains(got.text, "unreachable") {
			t.Errorf("the status: %d %s", got.status, got.text)
		}
		wrong := "Bearer " + access.Text([8]byte{77}, [32]byte{77})
		wantRefusal(t, a.post(t, "/v1/checkout", checkout, "Authorization", wrong), 401, apierror.Unauthenticated)
		wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"cad","tenant":"lab"}`), 403, lease.Forbidden, `your network are scoped to tenant "default"`)
		wantRefusal(t, a.post(t, "/v1/kill", `{"user":"ann"}`), 401, apierror.Unauthenticated, "the role operator, manager or admin")
		wantRefusal(t, a.get(t, "/v1/leases?user=ann"), 401, apierror.Unauthenticated)
		wantRefusal(t, a.get(t, "/ui/events?once=true"), 401, apierror.Unauthenticated)
	}
	pipe := o.leader.openPipeline(t)
	pipe.send(&pb.PipelineCall{Number: 1, Of: &pb.PipelineCall_Checkout{Checkout: &pb.CheckoutRequest{Feature: "cad", User: "bob"}}})
	if got := pipe.nextResponse(); got.GetCheckout() == nil {
		t.Errorf("a checkout on a pipeline: %v", got)
	}
}

func TestTrustedNetworkIsMatchedByTheRealClientAddressNotASpoofedOne(t *testing.T) {
	proxied := startOffice(t, trustLoopback)
	proxied.setClientSettings(t, false, "198.51.100.0/24=lab", "127.0.0.1=default")
	if got := proxied.leader.call(t, "GET", "/v1/whoami", "", auth.ForwardedForKey, "198.51.100.7"); got.str(t, "tenant") != "lab" {
		t.Errorf("behind a proxy: %s", got.text)
	}
	// The client's address maps to the tenant lab, which has no license, so the leader refuses the checkout with NoFeature.
	wantRefusal(t, proxied.follower.post(t, "/v1/checkout", `{"feature":"cad"}`, auth.ForwardedForKey, "198.51.100.7"), 404, lease.NoFeature)
	for _, a := range []*api{proxied.leader, proxied.follower} {
		for _, client := range []string{"203.0.113.1", "198.51.100.7, 203.0.113.1", ""} {
			wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"cad"}`, auth.ForwardedForKey, client), 401, apierror.Unauthenticated)
		}
	}

	direct := startOffice(t, nil)
	direct.setClientSettings(t, false, "198.51.100.0/24=default")
	direct.leader.node.set(func() { direct.leader.node.peers = nil })
	claimed := metadata.AppendToOutgoingContext(t.Context(), auth.ForwardedForKey, "198.51.100.7")
	hopped := metadata.AppendToOutgoingContext(t.Context(), auth.HopKey, "1", auth.CallerIPKey, "198.51.100.7", auth.CallerNameKey, "x")
	seats := pb.NewSeatsClient(direct.leader.dial(t))
	_, claimedErr := seats.Checkout(claimed, &pb.CheckoutRequest{Feature: "cad"})
	_, hoppedErr := seats.Checkout(hopped, &pb.CheckoutRequest{Feature: "cad"})
	if status.Code(claimedErr) != codes.Unauthenticated || status.Code(hoppedErr) != codes.Unauthenticated {
		t.Errorf("a caller that names its own address: %v, %v", claimedErr, hoppedErr)
	}
}

func TestClientInATrustedNetworkCanWaitForASeatWithoutAnAccessToken(t *testing.T) {
	o := startOffice(t, nil)
	o.setClientSettings(t, false, "127.0.0.1=default")
	o.leader.post(t, "/v1/checkout", `{"feature":"solver","count":5,"user":"carl"}`)
	// A checkout that waits for a seat is authenticated again before its last attempt, which must also work without a token.
	wantRefusal(t, o.leader.post(t, "/v1/checkout", `{"feature":"solver","user":"bob","wait_ms":20}`), 409, lease.NoSeats)
}

// A session that was opened before authentication was enabled needs no access token. It must still be able to renew if its
// address is in a client network that is assigned to another tenant.
func TestSessionThatPredatesAuthenticationCanRenewFromTheNetworkOfAnotherTenant(t *testing.T) {
	node := newFakeNode(t)
	networks, _ := auth.ParseNetworks([]string{"127.0.0.1=lab"})
	a := startAPI(t, node, func(c *Config) { c.Clients.Networks = networks })
	id, secret, _ := a.checkout(t, "cad", "ann")
	a.post(t, "/v1/acl/bootstrap", "{}")
	if got := a.post(t, "/v1/renew", fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, id, secret)); got.status != 200 {
		t.Errorf("%d %s", got.status, got.text)
	}
}
