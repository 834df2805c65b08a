package manage

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// widestZone is the largest difference between UTC and a local time.
const widestZone = 14 * time.Hour

// ConfirmDate implements pb.ClusterServer.
func (h *clusterService) ConfirmDate(ctx context.Context, r *pb.ConfirmDateRequest) (*pb.ConfirmDateResponse, error) {
	day, err := time.Parse(time.DateOnly, r.GetDate())
	if err != nil {
		return nil, apierror.Invalid(fmt.Sprintf("%.40q is not a date; give today's date in the form 2026-12-28", r.GetDate()))
	}
	if _, err := h.s.cfg.Read(ctx, false, func(*lease.Ledger) {}); err != nil { // only the leader compares the clocks
		return nil, err
	}
	now := h.s.cfg.Node.Date()
	if noon := day.Add(12 * time.Hour); now.Sub(noon).Abs() > 12*time.Hour+widestZone {
		return nil, apierror.Invalid(fmt.Sprintf("nothing was changed, because the nodes' clocks show %s and not %s; correct the clocks first",
			now.UTC().Format(time.DateOnly), r.GetDate()))
	}
	applied, err := h.s.cfg.Replicate(ctx, lease.ConfirmDate{Date: lease.DateOf(now), By: auth.CallerOf(ctx).Name})
	if err != nil {
		return nil, err
	}
	_, calendar := h.s.cfg.Node.Access()
	return &pb.ConfirmDateResponse{Calendar: encode.Date(calendar), RaftIndex: applied.Index, Term: applied.Term}, nil
}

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
