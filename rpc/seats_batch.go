package rpc

import (
	"context"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// RenewBatch renews many sessions with one command.
func (h *seats) RenewBatch(ctx context.Context, r *pb.RenewBatchRequest) (*pb.RenewBatchResponse, error) {
	cmd, err := decode.RenewMany(r)
	if err != nil {
		return nil, err
	}
	applied, err := h.s.replicate(ctx, cmd)
	if err != nil {
		return nil, err
	}
	h.s.metrics.Renewed.Add(float64(len(cmd.Sessions)))
	return renewBatchPB(applied), nil
}

func renewBatchPB(a cluster.Applied) *pb.RenewBatchResponse {
	n := len(a.Reply.Renewed)
	x := pb.RenewBatchResponseFromVTPool()
	x.RaftIndex, x.Term = a.Index, a.Term
	x.Results = slices.Grow(x.Results, n)
	x.HeldSums = slices.Grow(x.HeldSums, n)
	x.RemainingMs = slices.Grow(x.RemainingMs, n)
	x.GraceMs = slices.Grow(x.GraceMs, n)
	for i := range a.Reply.Renewed {
		r := &a.Reply.Renewed[i]
		x.Results = append(x.Results, renewResult(r))
		x.HeldSums = append(x.HeldSums, r.HeldSum)
		x.RemainingMs = append(x.RemainingMs, encode.Millis(r.Remaining))
		x.GraceMs = append(x.GraceMs, encode.Millis(r.Grace))
	}
	return x
}

func renewResult(r *lease.Renewed) pb.RenewResult {
	switch {
	case r.Reason == "" && r.News:
		return pb.RenewResult_RENEW_RESULT_RENEWED_WITH_NEWS
	case r.Reason == "":
		return pb.RenewResult_RENEW_RESULT_RENEWED
	case r.Reason == lease.Forbidden:
		return pb.RenewResult_RENEW_RESULT_FORBIDDEN
	case r.Reason == lease.Fenced:
		return pb.RenewResult_RENEW_RESULT_FENCED
	}
	return pb.RenewResult_RENEW_RESULT_SESSION_UNKNOWN
}
