package manage

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// mirrorPage is about how many pools and checkouts one page of MirrorPools has.
const mirrorPage = 4000

// mirrorService implements the Mirrors service.
type mirrorService struct {
	pb.UnimplementedMirrorsServer
	s *Services
}

func (h *mirrorService) MirrorList(ctx context.Context, r *pb.MirrorListRequest) (*pb.MirrorListResponse, error) {
	if _, err := decode.Tenant(r); err != nil {
		return nil, err
	}
	response := &pb.MirrorListResponse{}
	_, err := h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) { response.Mirrors = mirrorMessages(ld, r.GetTenant()) })
	if err != nil {
		return nil, err
	}
	return response, nil
}

func mirrorMessages(ld *lease.Ledger, tenant string) (list []*pb.MirrorStatus) {
	for _, m := range ld.Mirrors(tenant) {
		servers, pools := ld.MirroredServers(m.Tenant, m.Name)
		list = append(list, &pb.MirrorStatus{
			Tenant:      m.Tenant,
			Name:        m.Name,
			Running:     m.Running,
			Overdue:     m.Overdue,
			ReportAgeMs: encode.AgeMillis(m.ReportAge),
			Stale:       m.Stale,
			NoReport:    m.NoReport,
			Pools:       uint32(pools),
			Servers:     servers,
		})
	}
	return list
}

func (h *mirrorService) MirrorClaim(ctx context.Context, r *pb.MirrorClaimRequest) (*pb.MirrorClaimResponse, error) {
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	cmd := lease.ClaimMirror{Tenant: tenant, Name: r.GetName(), Process: r.GetProcess(), StaleAfter: decode.Duration(uint64(r.GetStaleAfterMs())),
		AnyHost: r.GetAnyHost(), HasReport: r.GetHasReport(), By: auth.CallerOf(ctx).Name}
	if refusal := cmd.Check(); refusal != nil {
		return nil, refusal
	}
	applied, err := h.s.cfg.Replicate(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return &pb.MirrorClaimResponse{Claim: applied.Reply.Claim}, nil
}

// mirrorOf returns the tenant of a request that names a mirror.
func mirrorOf(r interface{ GetTenant() string }, name string) (tenant string, err error) {
	if err := lease.CheckMirrorName(name); err != nil {
		return "", apierror.Invalid("mirror: " + err.Error())
	}
	return decode.Tenant(r)
}

func (h *mirrorService) MirrorPools(ctx context.Context, r *pb.MirrorPoolsRequest) (*pb.MirrorPoolsResponse, error) {
	tenant, err := mirrorOf(r, r.GetName())
	if err != nil {
		return nil, err
	}
	cursor, err := decode.Cursor(r.GetPageToken())
	if err != nil {
		return nil, err
	}
	var page []lease.ExternalPoolState
	var next uint32
	if _, err := h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) { page, next = ld.ExternalPools(tenant, r.GetName(), uint32(cursor), mirrorPage) }); err != nil {
		return nil, err
	}
	response := &pb.MirrorPoolsResponse{}
	if next != 0 {
		response.NextPageToken = strconv.FormatUint(uint64(next), 36)
	}
	for i := range page {
		p := &page[i]
		response.Pools = append(response.Pools, &pb.StoredPool{Key: encode.ExternalKey(p.ExternalKey), Facts: encode.ExternalFacts(&p.ExternalFacts),
			Listed: p.Listed, MissingMs: encode.AgeMillis(p.Missing), Checkouts: p.Checkouts})
	}
	return response, nil
}

func (h *mirrorService) MirrorUpdate(ctx context.Context, r *pb.MirrorUpdateRequest) (*pb.MirrorUpdateResponse, error) {
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	if proto.Size(r) > wire.MaxMirrorUpdate {
		return nil, apierror.Invalid(fmt.Sprintf("an update can have at most %d KiB; send the changes in several requests", wire.MaxMirrorUpdate>>10))
	}
	cmd := lease.UpdateMirror{Tenant: tenant, Name: r.GetName(), Claim: r.GetClaim(), Revision: r.GetRevision(),
		Complete: r.GetComplete(), ReportAge: decode.Duration(uint64(r.GetReportAgeMs())), Resign: r.GetResign()}
	for _, key := range slices.Sorted(maps.Keys(r.GetProblems())) {
		cmd.Problems = append(cmd.Problems, lease.MirrorProblem{Key: key, Text: r.GetProblems()[key]})
	}
	for i, x := range r.GetPools() {
		change, err := decode.ExternalChange(x)
		if err != nil {
			return nil, apierror.Invalid(fmt.Sprintf("pools[%d]: %v", i, err))
		}
		cmd.Pools = append(cmd.Pools, change)
	}
	if refusal := cmd.Check(); refusal != nil {
		return nil, refusal
	}
	if _, err := h.s.cfg.Replicate(ctx, cmd); err != nil {
		return nil, err
	}
	return &pb.MirrorUpdateResponse{}, nil
}

func (h *mirrorService) MirrorRemove(ctx context.Context, r *pb.MirrorRemoveRequest) (*pb.MirrorRemoveResponse, error) {
	tenant, err := mirrorOf(r, r.GetName())
	if err != nil {
		return nil, err
	}
	var before []lease.MirrorStatus
	if _, err := h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) { before = ld.Mirrors(tenant) }); err != nil {
		return nil, err
	}
	if _, err := h.s.cfg.Replicate(ctx, lease.RemoveMirror{Tenant: tenant, Name: r.GetName(), By: auth.CallerOf(ctx).Name}); err != nil {
		return nil, err
	}
	response := &pb.MirrorRemoveResponse{}
	for _, m := range before {
		response.Mirrors = append(response.Mirrors, m.Name)
	}
	return response, nil
}
