package rpc

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// managedSite is a leader and a follower that forwards calls to it.
type managedSite struct {
	t                *testing.T
	leader, follower *api
	conn             grpc.ClientConnInterface
	admin            string
}

// onLeaderAndFollower runs a test twice, with its calls going to each node.
func onLeaderAndFollower(t *testing.T, test func(*testing.T, *managedSite)) {
	for _, through := range []string{"leader", "follower"} {
		t.Run(through, func(t *testing.T) {
			s := &managedSite{t: t}
			s.leader, s.follower = startPair(t)
			s.conn = s.leader.dial(t)
			if through == "follower" {
				s.conn = s.follower.dial(t)
			}
			s.admin = s.token(access.Token{Role: access.Admin})
			test(t, s)
		})
	}
}

// token creates an access token that both nodes know.
func (s *managedSite) token(x access.Token) string {
	text := s.leader.node.createToken(s.t, x)
	table, _ := s.leader.node.Access()
	s.follower.node.mu.Lock()
	defer s.follower.node.mu.Unlock()
	s.follower.node.tokens = table
	return text
}

func (s *managedSite) as(token string) context.Context {
	return metadata.AppendToOutgoingContext(withToken(s.t.Context(), token), auth.ForwardKey, "1")
}

func (s *managedSite) listedIDs(token string) (ids []string) {
	list, err := pb.NewAccessClient(s.conn).TokenList(s.as(token), &pb.TokenListRequest{})
	if err != nil {
		s.t.Fatal(err)
	}
	for _, x := range list.Tokens {
		ids = append(ids, x.Id)
	}
	return ids
}

func idOf(token string) string {
	id, _, _ := access.Parse(token)
	return id
}

// The expected rights follow from the responses to the other roles: those of operator and vendor within one tenant,
// without mirroring and importing, and with the calls about access tokens and the record of changes.
func TestManagerCanCallWhatATenantsOperatorOrVendorCanExceptForReportingUsage(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		operator := s.token(access.Token{Role: access.Operator, Tenant: "lab"})
		vendor := s.token(access.Token{Role: access.Vendor, Tenant: "lab"})
		managers := []string{s.token(access.Token{Role: access.Manager, Tenant: "lab"}), s.token(access.Token{Role: access.Manager})}
		for _, m := range allAPIMethods() {
			name := fullName(m)
			allowed := func(token string) bool {
				reply, _ := newReply(name)
				stream, err := s.conn.NewStream(s.as(token), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, name)
				if err != nil {
					t.Fatal(err)
				}
				_ = stream.SendMsg(newRequest(t, m)) // a refusal arrives as the response
				_ = stream.CloseSend()
				refusal := status.Convert(stream.RecvMsg(reply))
				return refusal.Code() != codes.PermissionDenied || !strings.Contains(refusal.Message(), "may not make")
			}
			service, method := string(m.Parent().Name()), string(m.Name())
			reportsUsage := (service == "Mirrors" || service == "DebugLogs") && !strings.HasSuffix(method, "List")
			want := (allowed(operator) || allowed(vendor)) && !reportsUsage || service == "Access" || method == "Changes"
			for i, manager := range managers {
				if got := allowed(manager); got != want {
					t.Errorf("%s as manager %d: allowed is %v, want %v", name, i, got, want)
				}
			}
		}
		for _, manager := range managers {
			if got := s.leader.call(t, "GET", "/metrics", "", "Authorization", "Bearer "+manager); got.status != 403 {
				t.Errorf("/metrics: %d", got.status)
			}
		}
	})
}

func TestManagerCreatesListsAndRevokesOnlyTheTokensBelowIt(t *testing.T) {
	roles := []access.Role{access.Client, access.Viewer, access.Scheduler, access.Manager, access.Operator, access.Vendor, access.Mirror, access.Admin, access.Join}
	for callerTenant, managed := range map[string]string{
		"lab": "client@lab viewer@lab scheduler@lab",
		"":    "client@lab viewer@lab scheduler@lab manager@lab client@shop viewer@shop scheduler@shop manager@shop",
	} {
		onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
			caller := s.token(access.Token{Role: access.Manager, Tenant: callerTenant})
			api := pb.NewAccessClient(s.conn)
			targets := map[string]string{}
			for _, role := range roles {
				for _, tenant := range []string{"", "lab", "shop"} {
					if role != access.Join {
						targets[fmt.Sprint(role, "@", tenant)] = s.token(access.Token{Role: role, Tenant: tenant})
					}
				}
			}
			targets["join@"] = s.token(access.Token{Role: access.Join, Expires: 1 << 50})
			listed := s.listedIDs(caller)
			for target, token := range targets {
				want := slices.Contains(strings.Fields(managed), target)
				role, tenant, _ := strings.Cut(target, "@")
				made, err := api.TokenCreate(s.as(caller), &pb.TokenCreateRequest{Role: role, Tenant: tenant})
				if err == nil && !slices.Contains(strings.Fields(managed), made.Token.Role+"@"+made.Token.Tenant) || err != nil && want {
					t.Errorf("manager of %q creates %s: %v, %v", callerTenant, target, made, err)
				}
				if slices.Contains(listed, idOf(token)) != want {
					t.Errorf("manager of %q lists %s: want %v", callerTenant, target, want)
				}
				_, err = api.TokenRevoke(s.as(caller), &pb.TokenRevokeRequest{Id: idOf(token)})
				if gone := !slices.Contains(s.listedIDs(s.admin), idOf(token)); gone != want || (err == nil) != want {
					t.Errorf("manager of %q revokes %s: %v, gone is %v", callerTenant, target, err, gone)
				}
			}
		})
	}
}

func TestTenantsAdminStillCannotManageAccessTokens(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		ctx, api := s.as(s.token(access.Token{Role: access.Admin, Tenant: "lab"})), pb.NewAccessClient(s.conn)
		_, created := api.TokenCreate(ctx, &pb.TokenCreateRequest{Role: "client"})
		_, listed := api.TokenList(ctx, &pb.TokenListRequest{})
		_, revoked := api.TokenRevoke(ctx, &pb.TokenRevokeRequest{User: "ann"})
		for _, err := range []error{created, listed, revoked} {
			if status.Code(err) != codes.PermissionDenied {
				t.Errorf("got %v, want a refusal", err)
			}
		}
		if _, err := api.TokenCreate(s.as(s.admin), &pb.TokenCreateRequest{Role: "manager", User: "ann"}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("a manager with a user: %v", err)
		}
	})
}

func TestConcurrentManagersCannotExceedTheQuotaOfATenant(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		s.leader.SetClientSettings(auth.ClientSettings{TokensPerTenant: 4})
		shop, api := s.token(access.Token{Role: access.Manager}), pb.NewAccessClient(s.conn)
		before := len(s.listedIDs(s.admin))
		var calls sync.WaitGroup
		for range 10 {
			calls.Go(func() { _, _ = api.TokenCreate(s.as(shop), &pb.TokenCreateRequest{Role: "client", Tenant: "lab"}) })
		}
		calls.Wait()
		if made := len(s.listedIDs(s.admin)) - before; made != 4 {
			t.Errorf("%d access tokens were created, want 4", made)
		}
		_, otherTenant := api.TokenCreate(s.as(shop), &pb.TokenCreateRequest{Role: "client", Tenant: "other"})
		_, byAdmin := api.TokenCreate(s.as(s.admin), &pb.TokenCreateRequest{Role: "client", Tenant: "lab"})
		_, disguised := api.TokenCreate(s.as(shop), &pb.TokenCreateRequest{Role: "client", Tenant: "other", Description: access.SignInDescription})
		if otherTenant != nil || byAdmin != nil || disguised == nil {
			t.Errorf("for another tenant: %v; by an admin: %v; disguised as a sign-in: %v", otherTenant, byAdmin, disguised)
		}
	})
}

func TestConnectionStringOfANewTokenNamesTheCluster(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		status, _ := pb.NewClusterClient(s.conn).Status(s.as(s.admin), &pb.StatusRequest{})
		made, err := pb.NewAccessClient(s.conn).TokenCreate(s.as(s.admin), &pb.TokenCreateRequest{Role: "client"})
		if parsed, _ := connection.Parse(made.GetConnectionString()); parsed.Cluster == "" || parsed.Cluster != status.GetClusterId() {
			t.Errorf("the string names the cluster %q, want %q: %v", parsed.Cluster, status.GetClusterId(), err)
		}
	})
}

func TestRemovingAUserRevokesWhatTheCallerMayAndCountsTheRest(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		manager, api := s.token(access.Token{Role: access.Manager, Tenant: "lab"}), pb.NewAccessClient(s.conn)
		made, err := api.TokenCreate(s.as(manager), &pb.TokenCreateRequest{Role: "client", User: "ann"})
		if parsed, _ := connection.Parse(made.GetConnectionString()); err != nil || parsed.Token != made.Secret || parsed.Tenant != "lab" {
			t.Fatalf("%v, %v", made, err)
		}
		s.token(access.Token{Role: access.Operator, Tenant: "lab", User: "ann"})
		s.token(access.Token{Role: access.Client, User: "ann"})
		kept := []string{s.token(access.Token{Role: access.Client, Tenant: "shop", User: "ann"}), s.token(access.Token{Role: access.Client, Tenant: "lab", User: "bob"})}
		if who, err := api.WhoAmI(s.as(made.ConnectionString), &pb.WhoAmIRequest{}); who.GetUser() != "ann" {
			t.Errorf("the connection string does not sign its user in: %v, %v", who, err)
		}

		first, err := api.TokenRevoke(s.as(manager), &pb.TokenRevokeRequest{User: "ann"})
		if len(first.GetRevoked()) != 1 || first.Remaining != 2 {
			t.Errorf("the manager's result: %v, %v", first, err)
		}
		second, err := api.TokenRevoke(s.as(s.admin), &pb.TokenRevokeRequest{User: "ann", Tenant: "lab"})
		if len(second.GetRevoked()) != 2 || second.Remaining != 0 {
			t.Errorf("the admin's result: %v, %v", second, err)
		}
		for _, token := range kept {
			if !slices.Contains(s.listedIDs(s.admin), idOf(token)) {
				t.Error("the access token of another tenant or user was revoked")
			}
		}
	})
}

func TestCreatingATokenDropsThoseThatHaveExpired(t *testing.T) {
	const day = lease.Date(24 * time.Hour / time.Millisecond)
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		s.leader.SetClientSettings(auth.ClientSettings{TokensPerTenant: 2})
		shop, api := s.token(access.Token{Role: access.Manager}), pb.NewAccessClient(s.conn)
		expired := func(tenant string, ago lease.Date) string {
			x := access.Token{Role: access.Client, Tenant: tenant}
			auth.Mint(&x)
			s.leader.node.set(func() {
				x.Expires = s.leader.node.ledger.Calendar() - ago
				s.leader.node.tokens, _ = s.leader.node.tokens.Create(x, false, 0)
			})
			return x.ID
		}
		longAgo, recently := expired("other", 8*day), expired("lab", day)
		for _, want := range []map[string]bool{{longAgo: false, recently: true}, {recently: false}} { // the second token needs the place
			if _, err := api.TokenCreate(s.as(shop), &pb.TokenCreateRequest{Role: "client", Tenant: "lab"}); err != nil {
				t.Fatal(err)
			}
			for id, kept := range want {
				if listed := s.listedIDs(s.admin); slices.Contains(listed, id) != kept {
					t.Errorf("token %s must be kept: %v, but the list is %v", id, kept, listed)
				}
			}
		}
	})
}

func TestRevokingAllTokensOfATenantLeavesTheOthers(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		shop, api := s.token(access.Token{Role: access.Manager}), pb.NewAccessClient(s.conn)
		customer := s.token(access.Token{Role: access.Manager, Tenant: "lab"})
		s.token(access.Token{Role: access.Client, Tenant: "lab", User: "ann"})
		s.token(access.Token{Role: access.Operator, Tenant: "lab"})
		s.token(access.Token{Role: access.Client, Tenant: "other"})
		s.token(access.Token{Role: access.Client})
		_, withoutTenant := api.TokenRevoke(s.as(shop), &pb.TokenRevokeRequest{All: true})
		_, ofAnother := api.TokenRevoke(s.as(customer), &pb.TokenRevokeRequest{All: true, Tenant: "other"})
		got, err := api.TokenRevoke(s.as(shop), &pb.TokenRevokeRequest{All: true, Tenant: "lab"})
		if withoutTenant == nil || ofAnother == nil || err != nil || len(got.Revoked) != 2 || got.Remaining != 1 {
			t.Fatalf("without a tenant: %v; for another tenant: %v; result: %v, %v", withoutTenant, ofAnother, got, err)
		}
		list, err := api.TokenList(s.as(s.admin), &pb.TokenListRequest{Tenant: "lab", IncludeUnscoped: true, Newest: 1})
		if len(list.GetTokens()) != 1 || list.Omitted != 3 {
			t.Errorf("want one of the operator's token and the three without a tenant, got %v, %v", list, err)
		}
	})
}

func TestTokenListCountsTheUsersWhoseTokensWithoutATenantItHides(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		manager := s.token(access.Token{Role: access.Manager, Tenant: "lab"})
		shop := s.token(access.Token{Role: access.Manager})
		_, now := s.leader.node.Access()
		for _, x := range []access.Token{
			{Role: access.Client, User: "ann"},
			{Role: access.Viewer, User: "ann"},
			{Role: access.Client, User: "bob", Expires: now + 3_600_000},
			{Role: access.Client},
			{Role: access.Client, User: "kim", Tenant: "lab"},
			{Role: access.Operator, User: "lee", Tenant: "lab"},
			{Role: access.Client, User: "max", Tenant: "other"},
		} {
			s.token(x)
		}
		s.leader.node.mu.Lock()
		expired := access.Token{ID: "00000000000000ee", Digest: access.Digest{1}, Role: access.Client, User: "zoe", Expires: now - 1}
		s.leader.node.tokens, _ = s.leader.node.tokens.Create(expired, false, now-2)
		s.leader.node.mu.Unlock()
		if !slices.Contains(s.listedIDs(s.admin), expired.ID) {
			t.Fatal("the expired token was not stored")
		}
		for token, want := range map[string]uint32{manager: 2, shop: 2, s.admin: 0} {
			for _, r := range []*pb.TokenListRequest{{}, {Tenant: "lab"}, {Tenant: "lab", IncludeUnscoped: true, Newest: 1}} {
				if list, err := pb.NewAccessClient(s.conn).TokenList(s.as(token), r); err != nil || list.UsersWithoutTenant != want {
					t.Errorf("token %s, request {%v}: %d users, want %d (%v)", idOf(token), r, list.GetUsersWithoutTenant(), want, err)
				}
			}
		}
	})
}

func TestConnectionStringHasThePublicAddressAndNeedsTLSWithTheSystemCAs(t *testing.T) {
	onLeaderAndFollower(t, func(t *testing.T, s *managedSite) {
		s.leader.SetClientSettings(auth.ClientSettings{PublicAddresses: []string{"licenses.example:443"}, SystemCA: true})
		made, err := pb.NewAccessClient(s.conn).TokenCreate(s.as(s.admin), &pb.TokenCreateRequest{Role: "manager", Tenant: "lab"})
		if parsed, _ := connection.Parse(made.GetConnectionString()); parsed.Pinned() || !slices.Equal(parsed.Addresses, []string{"https://licenses.example:443"}) {
			t.Errorf("%+v, %v", parsed, err)
		}
	})
}
