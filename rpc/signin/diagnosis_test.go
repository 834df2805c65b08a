package signin

import (
	"strings"
	"testing"
)

func TestADeniedSignInNamesItsCause(t *testing.T) {
	r := newTestSSO(t)
	overage := claims{"_claim_names": claims{"groups": "src1"}, "_claim_sources": claims{"src1": claims{"endpoint": r.provider.Issuer + "/groups"}}}
	for _, c := range []struct {
		rolesClaim string
		changed    claims
		want       string
	}{
		{"groups", overage, "too many groups"},
		{"groups", claims{"hasgroups": true}, "too many groups"},
		{"groups", nil, "did not send the claim groups"},
		{"roles", overage, "did not send the claim roles"},
		{"groups", claims{"groups": []any{}}, "the claim groups is empty"},
		{"email", claims{"email": "it"}, "has not verified"},
		{"email", nil, "did not send the claim email"},
		{"groups", claims{"groups": []any{"IT", "guests"}}, `("IT", "guests") is listed in oidc.admins`},
		{"groups", claims{"groups": strings.Fields(strings.Repeat("guests ", 1000))}, "and 995 more"},
		{"groups", claims{"groups": "staff", rules.TenantClaim: nil}, "did not send the claim " + rules.TenantClaim},
	} {
		r.provider.RolesClaim = c.rolesClaim
		if _, err := r.signIn(c.changed); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s in %.100v: %v, want %q", c.rolesClaim, c.changed, err, c.want)
		}
	}
}
