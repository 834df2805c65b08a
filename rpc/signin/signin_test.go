package signin

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/hashicorp/go-hclog"
	"golang.org/x/oauth2"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var rules = Rules{NameClaim: "name", RolesClaim: "realm.roles", Admins: []string{"it"}, Viewers: []string{"staff"}, Clients: []string{"engineers"},
	TenantClaim: "https://example.com/tenant", AllTenants: []string{"it"}}

func roles(names ...any) map[string]any { return map[string]any{"roles": names} }

// tokenNode is a mock leader that stores only access tokens.
type tokenNode struct {
	table *access.Table
	now   lease.Date
}

func (n *tokenNode) Access() (*access.Table, lease.Date) { return n.table, n.now }
func (n *tokenNode) Read(_ context.Context, fn func(*lease.Ledger)) (fsm.Status, error) {
	ledger := lease.NewLedger()
	ledger.Advance(0, n.now)
	fn(ledger)
	return fsm.Status{}, nil
}
func (n *tokenNode) Propose(_ context.Context, cmd lease.Command) (a cluster.Applied, err error) {
	n.now++
	a.Reply = &lease.Reply{}
	switch c := cmd.(type) {
	case fsm.CreateToken:
		n.table, a.Reply.Refusal = n.table.Create(c.Token, c.First, n.now)
	case fsm.RevokeToken:
		n.table, a.Reply.Refusal = n.table.Revoke(c.ID, n.now)
	}
	return a, nil
}

// testSSO is a sign-in service with a mock identity provider. The provider returns the authorization code as the ID token,
// so that a test can create invalid tokens. The end-to-end test in cmd/seatkeeper uses a real provider.
type testSSO struct {
	*Service
	t    *testing.T
	node *tokenNode
	key  *rsa.PrivateKey
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newTestSSO(t *testing.T) *testSSO {
	key := must(rsa.GenerateKey(rand.Reader, 2048))
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		self := "https://" + r.Host
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{
			"/.well-known/openid-configuration": claims{"issuer": self, "authorization_endpoint": self, "token_endpoint": self + "/token", "jwks_uri": self + "/keys", "userinfo_endpoint": self + "/info"},
			"/keys":                             jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: key.Public()}}},
			"/token":                            claims{"access_token": "a", "id_token": r.FormValue("code")},
			"/info":                             claims{"sub": "7", "realm": roles("staff")},
		}[r.URL.Path])
	}))
	t.Cleanup(server.Close)
	cfg := Config{Issuer: server.URL, ClientID: "seats", Roots: x509.NewCertPool(), ValidFor: time.Hour, Rules: rules}
	cfg.Roots.AddCert(server.Certificate())
	node, first := &tokenNode{}, access.Token{Role: access.Admin}
	auth.Mint(&first)
	must(node.Propose(t.Context(), fsm.CreateToken{Token: first, First: true}))
	return &testSSO{New(cfg, node, func(context.Context) auth.Caller { return auth.Caller{Token: &first} }, hclog.NewNullLogger()), t, node, key}
}

// signIn runs the sign-in flow as ann. The entries of the map "changed" override the default claims of her ID token, and a nil
// value removes a claim.
func (r *testSSO) signIn(changed claims) (*access.Token, error) {
	const page = "http://localhost/ui/"
	start := must(r.SignInStart(r.t.Context(), &pb.SignInStartRequest{RedirectUri: page}))
	asked := must(url.Parse(start.Url)).Query()
	if asked.Get("code_challenge") != oauth2.S256ChallengeFromVerifier(start.Verifier) || asked.Get("state") != start.State {
		r.t.Errorf("no PKCE or no state in %s", start.Url)
	}
	c := claims{"iss": r.provider.Issuer, "aud": "seats", "sub": "7", "exp": time.Now().Add(time.Hour).Unix(), "nonce": asked.Get("nonce"),
		"name": "ann", "realm": roles("staff"), rules.TenantClaim: "lab"}
	maps.Copy(c, changed)
	maps.DeleteFunc(c, func(_ string, v any) bool { return v == nil })
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: r.key}, nil))
	code := must(must(signer.Sign(must(json.Marshal(c)))).CompactSerialize())
	answer, err := r.SignInFinish(r.t.Context(), &pb.SignInFinishRequest{RedirectUri: page, Code: code, Verifier: start.Verifier})
	token, _ := r.node.table.Judge(answer.GetSecret(), r.node.now)
	return token, err
}

func TestIDTokenClaimsDetermineNameRoleAndTenant(t *testing.T) {
	r := newTestSSO(t)
	for want, changed := range map[string]claims{
		"ann viewer lab":           nil,
		"ann admin ":               {"realm": roles("staff", 5, "it")},
		"kim viewer lab":           {"name": "kim", "realm": nil}, // the roles come from the userinfo endpoint
		"a@example.com viewer lab": {"name": "line\nbreak", "email": "a@example.com", "email_verified": true},
		"7 viewer lab":             {"name": nil, "email": "boss@example.com"},
	} {
		if token, err := r.signIn(changed); err != nil || fmt.Sprintf("%s %s %s", token.User, token.Role, token.Tenant) != want {
			t.Errorf("%+v, %v; want %s", token, err, want)
		}
	}
}

func TestInvalidOrUnauthorizedIDTokenGetsNoAccessToken(t *testing.T) {
	r := newTestSSO(t)
	for _, changed := range []claims{
		{"iss": "other"}, {"aud": "other"}, {"azp": "other"}, {"exp": 1}, {"nonce": nonceOf("other")}, {"nonce": nil}, {"sub": nil},
		{"sub": "8", "realm": nil}, {"realm": roles("guests", "IT")}, {"realm": "it"},
		{rules.TenantClaim: nil}, {rules.TenantClaim: ""}, {rules.TenantClaim: []string{"lab", "acme"}},
	} {
		if _, err := r.signIn(changed); err == nil {
			t.Errorf("the sign-in succeeded with %v", changed)
		}
	}
	r.key = must(rsa.GenerateKey(rand.Reader, 2048))
	if _, err := r.signIn(nil); err == nil || len(r.node.table.List()) != 1 {
		t.Errorf("signed by another key: %v, tokens %v", err, r.node.table.List())
	}
}

func TestSignInRevokesExpiredAndExcessAccessTokens(t *testing.T) {
	r := newTestSSO(t)
	must(r.SignOut(t.Context(), nil)) // has no effect, because the admin's token does not come from a sign-in
	oldest := must(r.signIn(nil))
	for range maxPerPerson {
		must(r.signIn(nil))
	}
	if list := r.node.table.List(); len(list) != 1+maxPerPerson || slices.Contains(list, *oldest) {
		t.Errorf("%d tokens, or the oldest is among them", len(list))
	}
	r.node.now += lease.Date(time.Hour.Milliseconds())
	must(r.signIn(claims{"name": "kim"}))
	if got, want := len(r.node.table.List()), 2+maxPerPerson-maxRevocations; got != want {
		t.Errorf("%d tokens after all have expired, want %d", got, want)
	}
}

func TestSignInLimitsAVendorUserToTheVendorNamedInTheIDToken(t *testing.T) {
	r := newTestSSO(t)
	r.provider.Vendors = []string{"suppliers"}
	r.provider.VendorClaim = "company"
	if token, err := r.signIn(claims{"realm": roles("suppliers"), "company": "acme"}); err != nil || token.Vendor != "acme" || token.Tenant != "lab" {
		t.Errorf("a vendor's employee: %+v, %v", token, err)
	}
	for _, company := range []any{nil, "", []string{"acme", "zenith"}, "line\nbreak", lease.UnknownVendor} {
		if token, err := r.signIn(claims{"realm": roles("suppliers"), "company": company}); err == nil {
			t.Errorf("the company %v gives %+v", company, token)
		}
	}
	if token, err := r.signIn(claims{"company": "acme"}); err != nil || token.Vendor != "" {
		t.Errorf("a viewer: %+v, %v", token, err)
	}
}

func TestSignInRefusesAccountsOutsideTheAllowedGoogleWorkspaceDomains(t *testing.T) {
	r := newTestSSO(t)
	r.provider.HostedDomains = []string{"example.com", "example.org"}
	for domain, admitted := range map[any]bool{"example.com": true, "Example.ORG": true, nil: false, "": false, "example.net": false} {
		_, err := r.signIn(claims{"email": "ann@example.com", "email_verified": true, "realm": roles("it"), "hd": domain})
		if (err == nil) != admitted {
			t.Errorf("hd %v: %v", domain, err)
		}
	}
}

func TestOnlyListedDomainsAreRemovedFromTheNamesOfClients(t *testing.T) {
	listed := Rules{NameClaim: "name", RolesClaim: "role", Viewers: []string{"staff"}, Clients: []string{"engineers"}, LoginDomains: []string{"desk.example"}}
	for _, c := range []struct{ name, role, want string }{
		{"ann@desk.example", "engineers", "ann"},
		{"Ann@DESK.example", "engineers", "Ann"},
		{"ann", "engineers", "ann"},
		{"ann@guest.example", "engineers", "ann@guest.example"},
		{"ann@my.desk.example", "engineers", "ann@my.desk.example"},
		{"ann@des\u212a.example", "engineers", "ann@des\u212a.example"}, // the Kelvin sign
		{"ann@guest.example@desk.example", "engineers", "ann@guest.example@desk.example"},
		{"@desk.example", "engineers", "@desk.example"},
		{"ann@desk.example", "staff", "ann@desk.example"},
	} {
		if token, err := listed.mapClaims(claims{"name": c.name, "role": c.role}); err != nil || token.User != c.want {
			t.Errorf("%+v: %q, %v", c, token.User, err)
		}
	}
}

func TestSignedInClientAlwaysHasATenant(t *testing.T) {
	r := newTestSSO(t)
	r.provider.Vendors = []string{"suppliers"}
	r.provider.AllTenants = []string{"roaming"}
	claim := rules.TenantClaim
	for _, c := range []struct {
		tenantClaim string
		changed     claims
		want        string // empty if the sign-in is refused
	}{
		{claim, claims{"realm": roles("engineers")}, "ann client lab"},
		{"", claims{"realm": roles("engineers")}, "ann client default"},
		{claim, claims{"realm": roles("engineers", "roaming")}, "ann client lab"},
		{claim, claims{"realm": roles("engineers", "roaming"), claim: nil}, "ann client default"},
		{"", claims{"realm": roles("engineers", "staff")}, "ann viewer "},
		{"", claims{"realm": roles("engineers", "suppliers")}, ""}, // a vendor that is not named
		{claim, claims{"realm": roles("engineers"), claim: nil}, ""},
		{claim, claims{"realm": roles("engineers"), claim: "line\nbreak"}, ""},
		{claim, claims{"realm": roles("engineers", "roaming"), claim: []string{"lab", "acme"}}, ""},
	} {
		r.provider.TenantClaim = c.tenantClaim
		got := ""
		token, err := r.signIn(c.changed)
		if err == nil {
			got = fmt.Sprintf("%s %s %s", token.User, token.Role, token.Tenant)
		}
		if got != c.want {
			t.Errorf("tenant claim %q, claims %v: got %q (%v), want %q", c.tenantClaim, c.changed, got, err, c.want)
		}
	}
}

func TestClientGetsNoSubstituteForItsName(t *testing.T) {
	r := newTestSSO(t)
	for _, name := range []any{nil, "", "line\nbreak", strings.Repeat("n", maxName+1), []string{"ann", "bob"}} {
		token, err := r.signIn(claims{"realm": roles("engineers"), "name": name, "email": "a@example.com", "email_verified": true})
		if err == nil || !strings.Contains(err.Error(), "oidc.name_claim") {
			t.Errorf("the name %q gives %+v, %v", name, token, err)
		}
	}
}

func TestClientsCannotUseUpTheSignInsOfOtherRoles(t *testing.T) {
	r := newTestSSO(t)
	for i := range 4499 { // quicker than signing in
		x := access.Token{Role: access.Client, Tenant: "lab", User: fmt.Sprint(i), Description: access.SignInDescription, Expires: lease.Date(time.Hour.Milliseconds())}
		auth.Mint(&x)
		must(r.node.Propose(t.Context(), fsm.CreateToken{Token: x}))
	}
	must(r.signIn(claims{"realm": roles("engineers"), "name": "kim"}))
	if _, err := r.signIn(claims{"realm": roles("engineers"), "name": "lee"}); err == nil {
		t.Error("more than 4500 clients are signed in")
	}
	for range maxPerPerson {
		if _, err := r.signIn(claims{"realm": roles("it")}); err != nil {
			t.Fatalf("an admin cannot sign in: %v", err)
		}
	}
	r.node.now += lease.Date(time.Hour.Milliseconds())
	if _, err := r.signIn(claims{"realm": roles("engineers")}); err != nil {
		t.Errorf("a client cannot sign in after all sign-ins have expired: %v", err)
	}
}
