package signin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
)

// Rules say what the claims of a person come to. The zero value lets nobody in.
type Rules struct {
	NameClaim, RolesClaim string
	// The values of RolesClaim that give each role. Of several the first in this order counts.
	Admins, Operators, Viewers, Vendors []string
	// TenantClaim, if set, names the one tenant that a person acts for, unless RolesClaim has a
	// value of AllTenants.
	TenantClaim string
	AllTenants  []string
}

// maxName leaves space for the token's id where the name stands in records of 128 bytes.
const maxName = 100

// claims are what a provider says of a person.
type claims map[string]any

// readClaims drops an address that the provider has not verified: its user may have typed any.
func readClaims(source interface{ Claims(any) error }) (c claims, err error) {
	err = source.Claims(&c)
	if verified := c["email_verified"]; verified != true && verified != "true" {
		delete(c, "email")
	}
	return c, err
}

// values are the texts of a claim. Dots lead into objects, unless a claim has them in its name.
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

// judge returns the user, role and tenant of a person, or says why there are none.
func (r *Rules) judge(c claims) (t access.Token, err error) {
	names := slices.Concat(c.values(r.NameClaim), c.values("email"), c.values("sub"))
	usable := slices.IndexFunc(names, func(name string) bool { return len(name) <= maxName && decode.CheckName("name", name) == nil })
	if usable < 0 {
		return t, fmt.Errorf("the provider gives no printable name of at most %d bytes: ask an admin to check oidc.name_claim", maxName)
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
		return t, fmt.Errorf("%s has no role here by the claim %s: ask an admin for access", t.User, r.RolesClaim)
	}
	if r.TenantClaim == "" || isIn(r.AllTenants) {
		return t, nil
	}
	tenants := c.values(r.TenantClaim)
	if len(tenants) != 1 {
		return t, fmt.Errorf("the claim %s names %d tenants for %s: ask an admin to make it exactly one", r.TenantClaim, len(tenants), t.User)
	}
	t.Tenant = tenants[0]
	return t, decode.CheckName("tenant", t.Tenant)
}
