package manage

import (
	"context"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// TokensByTenant counts the unexpired access tokens that are scoped to each tenant.
func TokensByTenant(table *access.Table, today lease.Date) map[string]int {
	n := map[string]int{}
	for _, x := range table.List() {
		if x.Tenant != "" && !x.Expired(today) {
			n[x.Tenant]++
		}
	}
	return n
}

// tenantsService implements the Tenants service.
type tenantsService struct {
	pb.UnimplementedTenantsServer
	s *Services
}

func (h *tenantsService) TenantList(ctx context.Context, r *pb.TenantListRequest) (*pb.TenantListResponse, error) {
	if err := decode.CheckNames("tenant", r.GetTenant(), "after", r.GetAfter()); err != nil {
		return nil, err
	}
	tokens := TokensByTenant(h.s.cfg.Node.Access())
	var also []string
	if r.GetTenant() != "" {
		also = append(also, r.GetTenant())
	}
	for name := range tokens {
		also = append(also, name)
	}
	var list []lease.TenantStatus
	var others lease.UnknownTenants
	st, err := h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) { list, others = ld.Tenants(also) })
	if err != nil {
		return nil, err
	}
	answer := &pb.TenantListResponse{RaftIndex: st.AppliedIndex, Limits: h.s.cfg.Admission.LimitsOf(r.GetTenant())}
	limit := decode.MaxPage
	if n := int(r.GetLimit()); n > 0 {
		limit = min(n, decode.MaxPage)
	}
	for i := range list {
		t := &list[i]
		if r.GetTenant() != "" && t.Name != r.GetTenant() || t.Name <= r.GetAfter() {
			continue
		}
		if len(answer.Tenants) == limit {
			answer.Next = answer.Tenants[limit-1].Name
			break
		}
		answer.Tenants = append(answer.Tenants, tenantPB(t, tokens[t.Name], h.s.cfg.Admission.Traffic(t.Name)))
	}
	if r.GetTenant() == "" {
		answer.Strangers = &pb.StrangersUse{Tenants: uint32(others.Tenants), Sessions: uint32(others.Sessions),
			SessionsUnleased: uint32(others.Unleased), Traffic: h.s.cfg.Admission.Traffic(admission.UnknownTenants)}
	}
	return answer, nil
}

func tenantPB(t *lease.TenantStatus, tokens int, traffic *pb.TenantTraffic) *pb.TenantUse {
	return &pb.TenantUse{
		Name: t.Name, Known: t.Pools > 0 || tokens > 0 || t.Name == lease.DefaultTenant,
		Licenses: uint32(t.Licences), Pools: uint32(t.Pools), Uncounted: t.Uncounted,
		Seats: uint32(t.Seats), InUse: uint32(t.InUse), Reserved: uint32(t.Reserved), Queued: uint32(t.Queued),
		Leases: uint32(t.Leases), Sessions: uint32(t.Sessions), SessionsUnleased: uint32(t.Unleased),
		Tokens: uint32(tokens), Policy: t.Policy, Traffic: traffic,
	}
}
