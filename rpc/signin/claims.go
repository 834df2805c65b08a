package signin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
)

// Rules map a user's OpenID Connect claims to a name, role and tenant. The zero value denies everyone.
type Rules struct {
	NameClaim, RolesClaim string
	// Each list holds the values of RolesClaim that grant a role. If a user matches several lists, the user gets the
	// role of the first one.
	Admins, Operators, Viewers, Vendors []string
	// TenantClaim optionally names the OpenID Connect claim that holds a user's tenant. The user may then act only for
	// that tenant. A user is not restricted to one tenant if the user's RolesClaim has a value that is listed in
	// AllTenants.
	TenantClaim string
	AllTenants  []string
}

// maxName limits the length of a user name. The name and the access token's ID must fit together into a 128-byte field
// of the audit log.
const maxName = 100

// claims are the identity provider's statements about a user.
type claims map[string]any

// readClaims decodes claims. It drops an email address that the provider has not verified, because the user could have
// entered any address.
func readClaims(source interface{ Claims(any) error }) (c claims, err error) {
	err = source.Claims(&c)
	if verified := c["email_verified"]; verified != true && verified != "true" {
		delete(c, "email")
	}
	return c, err
}

// values returns the string values of a claim. A dot in the claim name selects a field of a nested object, unless a
// top-level claim has exactly that name.
func (c claims) values(name string) (texts []string) {
	value, found := c[name]
	if outer, inner, nested := strings.Cut(name, "."); !found && nested {
		object, _ := c[outer].(map[string]any)
		return claims(object).values(inner)
	}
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

func (r *Rules) lacksAny(c claims) bool {
	return slices.ContainsFunc([]string{r.NameClaim, r.RolesClaim, r.TenantClaim}, func(name string) bool { return name != "" && c.values(name) == nil })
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
	isIn := func(list []string) bool {
		return slices.ContainsFunc(c.values(r.RolesClaim), func(v string) bool { return slices.Contains(list, v) })
	}
	switch {
	case isIn(r.Admins):
		t.Role = access.Admin
	case isIn(r.Operators):
		t.Role = access.Operator
	case isIn(r.Viewers):
		t.Role = access.Viewer
	case isIn(r.Vendors):
		t.Role = access.Vendor
	default:
		return t, fmt.Errorf("%s has no role in this cluster according to the claim %s; ask an admin for access", t.User, r.RolesClaim)
	}
	if r.TenantClaim == "" || isIn(r.AllTenants) {
		return t, nil
	}
	tenants := c.values(r.TenantClaim)
	if len(tenants) != 1 {
		return t, fmt.Errorf("the claim %s lists %d tenants for %s, but must list exactly one; ask an admin to correct it", r.TenantClaim, len(tenants), t.User)
	}
	t.Tenant = tenants[0]
	return t, decode.CheckName("tenant", t.Tenant)
}
