package signin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
)

// Rules map a user's OpenID Connect claims to a name, role and tenant. The zero value denies everyone.
type Rules struct {
	NameClaim, RolesClaim string
	// Each list holds the values of RolesClaim that grant a role. If a user matches several lists, the user gets the
	// role of the first one.
	Admins, Operators, Managers, Viewers, Vendors, Clients []string
	// TenantClaim optionally names the OpenID Connect claim that holds a user's tenant. The user may then act only for
	// that tenant. A user is not restricted to one tenant if the user's RolesClaim has a value that is listed in
	// AllTenants. A client always has a tenant.
	TenantClaim string
	AllTenants  []string
	// VendorClaim names the claim that holds the vendor of a user with the role vendor. The user may then act
	// only for that vendor.
	VendorClaim string
	// HostedDomains, unless empty, lists the Google Workspace domains whose accounts may sign in.
	HostedDomains []string
	// LoginDomains lists the domains that are removed from a client's name, so that it equals the login name.
	LoginDomains []string
}

// maxName limits the length of a user name. The name and the access token's ID must fit together into a 128-byte field
// of the audit log.
const maxName = 100

// maxValuesShown limits how many values of a claim an error message lists.
const maxValuesShown = 5

// droppedEmail is the key under which readClaims notes that it dropped an unverified email address.
const droppedEmail = "email (unverified)"

// claims are the identity provider's statements about a user.
type claims map[string]any

// readClaims decodes claims. It drops an email address that the provider has not verified, because the user could have
// entered any address.
func readClaims(source interface{ Claims(any) error }) (c claims, err error) {
	err = source.Claims(&c)
	if verified := c["email_verified"]; c["email"] != nil && verified != true && verified != "true" {
		c[droppedEmail] = true
		delete(c, "email")
	}
	return c, err
}

// lookup returns the value of a claim, or nil. A dot in the claim name selects a field of a nested object, unless a
// top-level claim has exactly that name.
func (c claims) lookup(name string) any {
	value, found := c[name]
	if outer, inner, nested := strings.Cut(name, "."); !found && nested {
		object, _ := c[outer].(map[string]any)
		return claims(object).lookup(inner)
	}
	return value
}

// values returns the string values of a claim.
func (c claims) values(name string) (texts []string) {
	value := c.lookup(name)
	list, isList := value.([]any)
	if !isList {
		list = []any{value}
	}
	for _, v := range list {
		if text, _ := v.(string); text != "" {
			texts = append(texts, text)
		}
	}
	return texts
}

// whyEmpty explains why a claim has no values. The setting is the config key that names the claim.
func (c claims) whyEmpty(name, setting string) string {
	// Entra ID replaces the groups of a user who has too many with one of these two markers.
	elsewhere, _ := c["_claim_names"].(map[string]any)
	switch {
	case name == "groups" && (elsewhere[name] != nil || c["hasgroups"] == true):
		return fmt.Sprintf("the identity provider left out the claim groups because the user is in too many groups (group overage); ask an admin to use app roles and set %s to roles", setting)
	case name == "email" && c[droppedEmail] == true:
		return fmt.Sprintf("the identity provider has not verified the email address (email_verified is not true); verify it, or ask an admin to set %s to another claim", setting)
	case c.lookup(name) == nil:
		return fmt.Sprintf("the identity provider did not send the claim %s; ask an admin to check your assignments at the provider, %s and oidc.scopes",
			name, setting)
	}
	return fmt.Sprintf("the claim %s is empty or contains no text; ask an admin to check your assignments at the provider and %s", name, setting)
}

// whyNoRole explains why the claims grant no role. It reveals only the user's own claims, and none of the values that
// would grant a role.
func (r *Rules) whyNoRole(c claims) string {
	values := c.values(r.RolesClaim)
	if values == nil {
		return c.whyEmpty(r.RolesClaim, "oidc.roles_claim")
	}
	var shown []string
	for _, v := range values[:min(len(values), maxValuesShown)] {
		shown = append(shown, fmt.Sprintf("%.*q", maxName, v))
	}
	list := strings.Join(shown, ", ")
	if more := len(values) - len(shown); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("no value of the claim %s (%s) is listed in oidc.admins, oidc.operators, oidc.managers, oidc.viewers, oidc.vendors or oidc.clients; ask an admin for access",
		r.RolesClaim, list)
}

func (r *Rules) lacksAny(c claims) bool {
	needed := []string{r.NameClaim, r.RolesClaim, r.TenantClaim}
	if slices.ContainsFunc(c.values(r.RolesClaim), func(v string) bool { return slices.Contains(r.Vendors, v) }) {
		needed = append(needed, r.VendorClaim)
	}
	return slices.ContainsFunc(needed, func(name string) bool { return name != "" && c.values(name) == nil })
}

// mapClaims returns an access token with the user, role and tenant that follow from the OpenID Connect claims. If
// access is denied, the error explains why.
func (r *Rules) mapClaims(c claims) (t access.Token, err error) {
	names := slices.Concat(c.values(r.NameClaim), c.values("email"), c.values("sub"))
	usable := slices.IndexFunc(names, func(name string) bool { return len(name) <= maxName && decode.CheckName("name", name) == nil })
	if usable < 0 {
		return t, fmt.Errorf("the identity provider sent no printable user name of at most %d bytes; ask an admin to check oidc.name_claim", maxName)
	}
	t.User = names[usable]
	if err := r.checkDomain(c, t.User); err != nil {
		return t, err
	}
	isIn := func(list []string) bool {
		return slices.ContainsFunc(c.values(r.RolesClaim), func(v string) bool { return slices.Contains(list, v) })
	}
	switch {
	case isIn(r.Admins):
		t.Role = access.Admin
	case isIn(r.Operators):
		t.Role = access.Operator
	case isIn(r.Managers):
		t.Role = access.Manager
	case isIn(r.Viewers):
		t.Role = access.Viewer
	case isIn(r.Vendors):
		t.Role = access.Vendor
	case isIn(r.Clients):
		return r.client(c, t.User, isIn(r.AllTenants))
	default:
		return t, fmt.Errorf("%s has no role in this cluster: %s", t.User, r.whyNoRole(c))
	}
	if t.Role == access.Vendor {
		if t.Vendor, err = c.only(r.VendorClaim, "vendor", t.User); err != nil {
			return t, err
		}
	}
	if r.TenantClaim != "" && !isIn(r.AllTenants) {
		t.Tenant, err = c.only(r.TenantClaim, "tenant", t.User)
	}
	return t, err
}

// client returns the access token of a user with the role client. The token can check out seats under the user's name, so
// an email address or a subject must not replace a missing name.
func (r *Rules) client(c claims, user string, tenantIsOptional bool) (t access.Token, err error) {
	if !slices.Equal(c.values(r.NameClaim), []string{user}) {
		return t, fmt.Errorf("%s has no login name: the claim %s must contain exactly one printable name of at most %d bytes; ask an admin to check oidc.name_claim",
			user, r.NameClaim, maxName)
	}
	login, domain, _ := strings.Cut(user, "@")
	if login != "" && names.IsLoginDomain(r.LoginDomains, domain) {
		user = login
	}
	t = access.Token{Role: access.Client, User: user, Tenant: lease.DefaultTenant}
	if r.TenantClaim == "" || tenantIsOptional && c.values(r.TenantClaim) == nil {
		return t, nil
	}
	t.Tenant, err = c.only(r.TenantClaim, "tenant", user)
	return t, err
}

// only returns the single value of the claim that names a user's tenant or vendor.
func (c claims) only(name, what, user string) (string, error) {
	values := c.values(name)
	if len(values) == 0 {
		return "", fmt.Errorf("%s has no %s: %s", user, what, c.whyEmpty(name, "oidc."+what+"_claim"))
	}
	if len(values) > 1 {
		return "", fmt.Errorf("the claim %s lists %d %ss for %s, but must list exactly one; ask an admin to correct it", name, len(values), what, user)
	}
	return values[0], decode.CheckName(what, values[0])
}

// checkDomain refuses an account that none of the hosted domains manages. A personal Google account can keep a verified
// company address after its owner has left, so the address proves nothing.
func (r *Rules) checkDomain(c claims, user string) error {
	domain, _ := c["hd"].(string)
	listed := func(allowed string) bool { return domain != "" && strings.EqualFold(allowed, domain) }
	if len(r.HostedDomains) == 0 || slices.ContainsFunc(r.HostedDomains, listed) {
		return nil
	}
	return fmt.Errorf("the account %s is not managed by a domain in oidc.hosted_domains; sign in with your organization's account", user)
}
