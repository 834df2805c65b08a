package console

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// identity holds the fields of the /v1/whoami response that determine a viewer's permissions.
type identity struct {
	Role, Tenant, Vendor string
	Enforced             bool
}

// calls returns the API routes that the dashboard user is allowed to call. The list only controls which features the
// page shows. The API still authorizes every call.
func (who identity) calls() []string {
	role, _ := access.ParseRole(who.Role)
	token := &access.Token{Role: role, Tenant: who.Tenant, Vendor: who.Vendor}
	allowed := []string{}
	for name, method := range wire.Methods {
		if method.Dashboard == "" {
			continue
		}
		if !who.Enforced || auth.Rules[name].Authorize(token) == nil {
			allowed = append(allowed, method.Dashboard)
		}
	}
	slices.Sort(allowed)
	return allowed
}
