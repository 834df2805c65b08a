package manage

import (
	"context"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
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
