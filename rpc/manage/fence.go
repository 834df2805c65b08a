package manage

import (
	"cmp"
	"context"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// LiftFence implements pb.ClusterServer. If the caller's access token is scoped to a tenant, authentication has already
// put that tenant into the request.
func (h *clusterService) LiftFence(ctx context.Context, r *pb.LiftFenceRequest) (*pb.LiftFenceResponse, error) {
	if err := decode.CheckNames("tenant", r.GetTenant(), "feature", r.GetFeature()); err != nil {
		return nil, err
	}
	if !r.GetAcceptDoubleUse() {
		return nil, apierror.Invalid("no fence was lifted: programs may still hold seats that the cluster has forgotten, so a seat could be in use twice; set accept_double_use to lift it anyway")
	}
	cmd := lease.LiftFence{Tenant: r.GetTenant(), Feature: r.GetFeature(), By: auth.CallerOf(ctx).Name}
	if cmd.Feature != "" {
		cmd.Tenant = cmp.Or(cmd.Tenant, lease.DefaultTenant)
	}
	applied, err := h.s.cfg.Replicate(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return &pb.LiftFenceResponse{Tenant: cmd.Tenant, RaftIndex: applied.Index, Term: applied.Term}, nil
}
