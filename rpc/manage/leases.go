package manage

import (
	"context"
	"strconv"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func (h *clusterService) Leases(ctx context.Context, r *pb.LeasesRequest) (*pb.LeasesResponse, error) {
	filter, err := filterOf(r)
	if err != nil {
		return nil, err
	}
	filter.Keep = auth.CallerOf(ctx).OnlyOwn(filter.User)
	size, err := decode.PageSize(r.GetPageSize())
	if err != nil {
		return nil, err
	}
	if r.GetSort() != "" || r.GetSearch() != "" || r.GetTotals() || r.GetOffset() > 0 {
		return h.searchLeases(ctx, r, filter, size)
	}
	cursor, err := decode.Cursor(r.GetPageToken())
	if err != nil {
		return nil, err
	}
	var found []lease.Lease
	var next uint64
	st, err := h.s.cfg.Read(ctx, r.GetStale(), func(ld *lease.Ledger) { found, next = ld.Leases(filter, cursor, size) })
	if err != nil {
		return nil, err
	}
	answer := &pb.LeasesResponse{Leases: encode.LeaseEntries(found), RaftIndex: st.AppliedIndex, Term: st.AppliedTerm}
	if next != 0 {
		answer.NextPageToken = strconv.FormatUint(next, 36)
	}
	return answer, nil
}

// searchLeases serves a listing that has a search term, a sort order, totals or an offset. These listings have to scan
// every lease.
func (h *clusterService) searchLeases(ctx context.Context, r *pb.LeasesRequest, f lease.Filter, size int) (*pb.LeasesResponse, error) {
	st, err := h.s.cfg.Read(ctx, r.GetStale(), func(*lease.Ledger) {}) // later local reads are at least as current
	if err != nil {
		return nil, err
	}
	page, err := h.s.cfg.Reports.Leases(ctx, r, f, size)
	if err != nil {
		return nil, err
	}
	return &pb.LeasesResponse{Leases: encode.LeaseEntries(page.Leases), NextPageToken: page.Next, Totals: page.Totals, RaftIndex: st.AppliedIndex, Term: st.AppliedTerm}, nil
}

func filterOf(r *pb.LeasesRequest) (lease.Filter, error) {
	f := lease.Filter{Tenant: r.GetTenant(), Feature: r.GetFeature(), User: r.GetUser(), Host: r.GetHost(),
		ID: lease.ID(r.GetId()), Handle: lease.Handle(r.GetHandle()), Vendor: r.GetVendor(), IncludeDrawn: r.GetIncludeDrawn()}
	var err error
	if f.State, err = lease.ParseState(r.GetState()); err != nil {
		return f, apierror.Invalid(err.Error())
	}
	if r.GetSessionId() != "" {
		f.Session, err = decode.SessionID(r.GetSessionId())
	}
	return f, err
}

// Usage reads this node's local history. A local read is safe because usage records never change.
func (h *clusterService) Usage(ctx context.Context, r *pb.UsageRequest) (*pb.UsageResponse, error) {
	return h.s.cfg.Reports.Usage(ctx, r)
}
