package gate

import (
	"context"
	"slices"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// readPools finds out which features have only seats for named users, which cannot be booked. It keeps the pools only if some
// are named, so that other sites do not read them again.
func (g *gate) readPools(ctx context.Context) error {
	status, err := g.cluster.Status(ctx, &pb.StatusRequest{Tenant: g.tenant})
	if err != nil {
		return err
	}
	g.pools = nil
	g.poolsRead = time.Now()
	if slices.ContainsFunc(status.Pools, func(p *pb.PoolStatus) bool { return p.Terms.GetNamedUsers() }) {
		g.pools = status.Pools
	}
	return nil
}

// needsNoBooking reports whether all features of a workload have only seats for named users.
func (g *gate) needsNoBooking(w *workload) bool {
	if g.pools == nil {
		return false
	}
	items, invalid := g.items(w)
	return invalid == nil && len(items) == 0
}
