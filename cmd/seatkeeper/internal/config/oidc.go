package config

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/pemfile"
	"github.com/seatkeeper/seatkeeper/internal/timetext"
	"github.com/seatkeeper/seatkeeper/rpc/signin"
)

// OIDC configures single sign-on to the dashboard with OpenID Connect. See signin.Config.
type OIDC struct {
	Issuer        string   `yaml:"issuer"`
	ClientID      string   `yaml:"client_id"`
	ClientSecret  string   `yaml:"client_secret" secret:"true"`
	CA            string   `yaml:"ca"`
	Scopes        []string `yaml:"scopes"`
	ValidFor      string   `yaml:"valid_for"`
	NameClaim     string   `yaml:"name_claim"`
	RolesClaim    string   `yaml:"roles_claim"`
	Admins        []string `yaml:"admins"`
	Operators     []string `yaml:"operators"`
	Managers      []string `yaml:"managers"`
	Viewers       []string `yaml:"viewers"`
	Vendors       []string `yaml:"vendors"`
	Clients       []string `yaml:"clients"`
	TenantClaim   string   `yaml:"tenant_claim"`
	AllTenants    []string `yaml:"all_tenants"`
	VendorClaim   string   `yaml:"vendor_claim"`
	HostedDomains []string `yaml:"hosted_domains"`
	LoginDomains  []string `yaml:"login_domains"`
}

// maxSignIn is the maximum of oidc.valid_for. The maximum limits how long a user keeps a role after the identity
// provider has revoked the role.
const maxSignIn = 30 * 24 * time.Hour

func defaultOIDC() OIDC {
	return OIDC{Scopes: []string{"profile", "email"}, ValidFor: "12h", NameClaim: "preferred_username", RolesClaim: "groups"}
}

func (o *OIDC) validate(tokensRequired bool, bad func(key, format string, args ...any)) {
	hasRoles := len(slices.Concat(o.Admins, o.Operators, o.Managers, o.Viewers, o.Vendors, o.Clients)) > 0
	if o.Issuer == "" && o.ClientID == "" && !hasRoles {
		return
	}
	if u, err := url.Parse(o.Issuer); err != nil || u.Host == "" || u.User != nil || u.Scheme != "https" && (u.Scheme != "http" || !IsLoopback(u.Hostname())) {
		bad("oidc.issuer", "must be the identity provider's https:// issuer URL, exactly as the provider reports it")
	}
	if !tokensRequired {
		bad("oidc.issuer", "needs acl.required: true together with insecure: true, because otherwise a cluster with no access tokens accepts unauthenticated requests")
	}
	if o.ClientID == "" {
		bad("oidc.client_id", "must be set to this cluster's client ID at the identity provider")
	}
	if _, err := durationIn(o.ValidFor, time.Minute, maxSignIn); err != nil {
		bad("oidc.valid_for", "%v", err)
	}
	if !hasRoles || o.RolesClaim == "" {
		bad("oidc.roles_claim", "no user could sign in: list values of this claim in oidc.admins, oidc.operators, oidc.managers, oidc.viewers, oidc.vendors or oidc.clients")
	}
	if len(o.AllTenants) > 0 && o.TenantClaim == "" {
		bad("oidc.all_tenants", "needs oidc.tenant_claim, because without it every user has access to all tenants")
	}
	if o.VendorClaim != "" && len(o.Vendors) == 0 {
		bad("oidc.vendor_claim", "needs oidc.vendors, because it applies only to users with the role vendor")
	}
	if o.VendorClaim == "" && len(o.Vendors) > 0 {
		bad("oidc.vendors", "needs oidc.vendor_claim, which binds each of these users to a vendor; list people who manage the licenses of all vendors in oidc.managers")
	}
	checkDomains := func(key string, domains []string) {
		for _, domain := range domains {
			if !strings.Contains(domain, ".") || strings.ContainsAny(domain, "@*/: ") {
				bad(key, "%q is not a domain name such as example.com", domain)
			}
		}
	}
	checkDomains("oidc.hosted_domains", o.HostedDomains)
	checkDomains("oidc.login_domains", o.LoginDomains)
	if len(o.LoginDomains) > 0 && len(o.Clients) == 0 {
		bad("oidc.login_domains", "needs oidc.clients, because it applies only to users with the role client")
	}
}

// Settings converts validated OIDC settings to a signin.Config, loading the CA file if one is configured.
func (o *OIDC) Settings() (signin.Config, error) {
	cfg := signin.Config{Issuer: o.Issuer, ClientID: o.ClientID, ClientSecret: o.ClientSecret, Scopes: o.Scopes, Rules: signin.Rules{
		NameClaim: o.NameClaim, RolesClaim: o.RolesClaim, TenantClaim: o.TenantClaim, AllTenants: o.AllTenants,
		Admins: o.Admins, Operators: o.Operators, Managers: o.Managers, Viewers: o.Viewers, Vendors: o.Vendors, Clients: o.Clients,
		VendorClaim: o.VendorClaim, HostedDomains: o.HostedDomains, LoginDomains: o.LoginDomains,
	}}
	cfg.ValidFor, _ = timetext.ParseDuration(o.ValidFor)
	if o.CA == "" {
		return cfg, nil
	}
	var err error
	cfg.Roots, err = pemfile.File{Setting: "oidc.ca", Path: o.CA}.Pool()
	return cfg, err
}
