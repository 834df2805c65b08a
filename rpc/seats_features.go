package rpc

import (
	"context"
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// maxListedFeatures limits the features in a preview that names none.
const maxListedFeatures = 10_000

// listsFeatures reports whether a preview asks for all features. A version or a count means that the feature was forgotten.
func listsFeatures(r *pb.PreviewRequest) bool {
	return r.GetFeature() == "" && r.GetVersion() == "" && r.Count == nil && len(r.GetItems()) == 0
}

// previewFeatures previews a separate checkout of one seat for each feature that the tenant has. It holds the state machine's
// lock for no more features at a time than one checkout can have.
func (h *seatsService) previewFeatures(ctx context.Context, cmd lease.Checkout, wanted *pb.Accept) (*pb.PreviewResponse, error) {
	accept, err := decode.Accept(wanted)
	if err != nil {
		return nil, err
	}
	var names []string
	st, err := h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) { names = ld.OfferedFeatures(cmd.Tenant, accept) })
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) > maxListedFeatures {
		return nil, apierror.Invalid(fmt.Sprintf("there are %d features, but a preview can list at most %d; specify the features or a vendor", len(names), maxListedFeatures))
	}
	var items []lease.PreviewItem
	for batch := range slices.Chunk(names, lease.MaxItems) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		h.s.cfg.Node.ReadStale(func(ld *lease.Ledger) {
			for _, name := range batch {
				cmd.Items = []lease.Item{{Feature: name, Count: 1, Accept: accept}}
				previewed, _ := ld.Preview(cmd)
				items = append(items, previewed...)
			}
		})
	}
	h.refuseWithoutRoom(cmd.Tenant, items)
	return &pb.PreviewResponse{Items: encode.Preview(items), RaftIndex: st.AppliedIndex, Term: st.AppliedTerm}, nil
}
