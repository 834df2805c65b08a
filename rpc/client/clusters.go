package client

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// clusterKey in a request asks the node to name its cluster, under the same key in the header
// of its answer.
const clusterKey = "x-seatkeeper-cluster"

// mayMeetSeveral says whether the addresses can be those of more than one cluster.
func (c *Client) mayMeetSeveral() bool { return len(c.routes.Configured) > 1 }

func askForCluster(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, clusterKey, "1")
}

func clusterIn(header metadata.MD) string {
	if ids := header[clusterKey]; len(ids) == 1 {
		return ids[0]
	}
	return ""
}

// aboutSeats says whether a method is one for which clusters are asked in turn. An operator's
// request must not go on to another cluster than the one that refused it.
func aboutSeats(method string) bool {
	switch method {
	case pb.Seats_Checkout_FullMethodName, pb.Seats_Renew_FullMethodName, pb.Seats_Checkin_FullMethodName, pb.Seats_Verify_FullMethodName,
		pb.Borrowing_Borrow_FullMethodName, pb.Borrowing_RenewBorrow_FullMethodName, pb.Borrowing_ReturnBorrow_FullMethodName:
		return true
	}
	return false
}

// maybeElsewhere are the refusals that another vendor's cluster may give, those first that say most.
var maybeElsewhere = []lease.Reason{lease.BookingUnknown, lease.LicenseExpired, lease.NotStarted, lease.BadVersion, lease.Forbidden,
	lease.NoFeature, lease.SessionUnknown, Unauthenticated}

// passOver says whether the search goes on without the cluster that gave this verdict.
func (s *search) passOver(v verdict) bool {
	if !s.plan.inTurn || s.plan.cluster != "" || v.cluster == "" || v.kind == done {
		return false
	}
	if slices.Contains(s.lap.Passed, v.cluster) {
		return true
	}
	rank := slices.Index(maybeElsewhere, v.err.Reason)
	if rank < 0 {
		return false
	}
	if s.refusal == nil || rank < slices.Index(maybeElsewhere, s.refusal.Reason) {
		s.refusal = v.err
	}
	s.answer.unknownToOne = s.answer.unknownToOne || v.err.Reason == lease.SessionUnknown
	s.lap.Passed = append(s.lap.Passed, v.cluster)
	return true
}

// allPassed says whether every cluster that ever answered was passed over.
func (s *search) allPassed() bool {
	return len(s.lap.Passed) > 0 && !s.c.routes.KnowsOthers(s.lap.Passed)
}

// refusalOfAll also names the addresses that never answered: they may be another cluster's.
func (s *search) refusalOfAll() *Error {
	unheard := slices.DeleteFunc(s.tried, func(addr string) bool { return s.c.routes.ClusterAt(addr) != "" })
	if len(unheard) > 0 {
		s.refusal.Message += " (no answer from " + strings.Join(unheard, ", ") + ")"
	}
	return s.refusal
}
