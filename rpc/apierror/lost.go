package apierror

import (
	"fmt"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// LostSince checks the response to a retried checkout. If one of the leases has been lost since the first attempt,
// LostSince returns a refusal. Otherwise it returns nil.
func LostSince(r *pb.CheckoutResponse) *lease.Refusal {
	if len(r.GetLost()) == 0 {
		return nil
	}
	return &lease.Refusal{Reason: lease.Fenced, Final: true, Message: fmt.Sprintf(
		"lease %d was granted to this request but has since been lost; the session keeps its other leases; check out again with a higher seq", r.Lost[0].Id)}
}
