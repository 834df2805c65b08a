package console

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// pageCalls maps each role-restricted route that the dashboard uses to its gRPC method.
var pageCalls = map[string]string{
	"GET /v1/leases":            pb.Cluster_Leases_FullMethodName,
	"POST /v1/kill":             pb.Cluster_Kill_FullMethodName,
	"GET /v1/licenses":          pb.Cluster_LicenseList_FullMethodName,
	"POST /v1/licenses":         pb.Cluster_LicenseApply_FullMethodName,
	"GET /v1/queue":             pb.Queue_QueueList_FullMethodName,
	"GET /v1/bookings":          pb.Queue_BookingList_FullMethodName,
	"DELETE /v1/bookings":       pb.Queue_BookingCancel_FullMethodName,
	"GET /v1/denials":           pb.History_Denials_FullMethodName,
	"GET /v1/usage/sums":        pb.History_UsageSums_FullMethodName,
	"GET /v1/usage/concurrency": pb.History_Concurrency_FullMethodName,
	"GET /v1/usage/heatmap":     pb.History_Heatmap_FullMethodName,
	"GET /v1/usage":             pb.Cluster_Usage_FullMethodName,
	"GET /v1/usage/renewal":     pb.History_Renewal_FullMethodName,
	"POST /v1/prices":           pb.Prices_PriceSet_FullMethodName,
	"POST /v1/preview":          pb.Seats_Preview_FullMethodName,
	"POST /v1/plan":             pb.History_Plan_FullMethodName,
	"GET /v1/policy":            pb.Policies_PolicyGet_FullMethodName,
	"POST /v1/policy":           pb.Policies_PolicyApply_FullMethodName,
	"GET /v1/notes":             pb.Notes_NoteList_FullMethodName,
	"POST /v1/notes":            pb.Notes_NoteSet_FullMethodName,
	"GET /v1/tenants":           pb.Tenants_TenantList_FullMethodName,
	"GET /v1/tokens":            pb.Access_TokenList_FullMethodName,
}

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
	for call, method := range pageCalls {
		if !who.Enforced || auth.Rules[method].Authorize(token) == nil {
			allowed = append(allowed, call)
		}
	}
	slices.Sort(allowed)
	return allowed
}
