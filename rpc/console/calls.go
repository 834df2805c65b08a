package console

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// callsOf returns the API routes that the dashboard user is allowed to call. The list only controls which features the
// page shows. The API still authorizes every call.
func callsOf(who *pb.WhoAmIResponse) []string {
	allowed := []string{}
	for name, method := range wire.Methods {
		if method.Dashboard != "" && auth.MayCall(who, name) {
			allowed = append(allowed, method.Dashboard)
		}
	}
	slices.Sort(allowed)
	return allowed
}
