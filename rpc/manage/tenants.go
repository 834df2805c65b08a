package manage

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// tenantsService implements the Tenants service.
type tenantsService struct {
	pb.UnimplementedTenantsServer
	s *Services
}

func (h *tenantsService) TenantList(ctx context.Context, r *pb.TenantListRequest) (*pb.TenantListResponse, error) {
	if err := decode.CheckNames("tenant", r.GetTenant(), "after", r.GetAfter(), "search", r.GetSearch()); err != nil {
		return nil, err
	}
	page := tenantPage{after: r.GetAfter(), search: strings.ToLower(r.GetSearch()), limit: decode.MaxPage}
	if n := int(r.GetLimit()); n > 0 {
		page.limit = min(n, decode.MaxPage)
	}
	table, today := h.s.cfg.Node.Access()
	hasTokens := func(name string) bool { return countTokens(table, name, today) > 0 }
	all := r.GetTenant() == ""
	if all {
		page.add(table.Tenants(page.after), hasTokens)
	} else {
		page.add(slices.Values([]string{r.GetTenant()}), nil)
	}
	var list []lease.TenantStatus
	var others lease.UnknownTenants
	st, err := h.s.cfg.Node.Read(ctx, func(ld *lease.Ledger) {
		if all {
			page.add(slices.Values(ld.TenantNames()), nil)
			others = ld.UnknownTenants(hasTokens)
		}
		list = make([]lease.TenantStatus, min(len(page.names), page.limit))
		for i := range list {
			list[i] = ld.TenantStatus(page.names[i])
		}
	})
	if err != nil {
		return nil, err
	}
	answer := &pb.TenantListResponse{RaftIndex: st.AppliedIndex, Limits: h.s.cfg.Admission.LimitsOf(r.GetTenant())}
	for _, t := range list {
		answer.Tenants = append(answer.Tenants, tenantPB(&t, countTokens(table, t.Name, today), h.s.cfg.Admission.Traffic(t.Name)))
	}
	if len(page.names) > page.limit {
		answer.Next = page.names[page.limit-1]
	}
	if all {
		answer.Strangers = &pb.StrangersUse{Tenants: uint32(others.Tenants), Sessions: uint32(others.Sessions),
			SessionsUnleased: uint32(others.Unleased), Traffic: h.s.cfg.Admission.Traffic(admission.UnknownTenants)}
	}
	return answer, nil
}

// tenantPage collects the names on one page of the tenant list.
type tenantPage struct {
	after, search string
	limit         int
	names         []string // sorted; there are more than limit if another page follows
}

// add merges the first matching names of a sorted sequence into the page. A nil filter accepts every name.
func (p *tenantPage) add(sorted iter.Seq[string], filter func(name string) bool) {
	enough := len(p.names) + p.limit + 1
	for name := range sorted {
		if name > p.after && strings.Contains(strings.ToLower(name), p.search) && (filter == nil || filter(name)) {
			p.names = append(p.names, name)
		}
		if len(p.names) == enough {
			break
		}
	}
	slices.Sort(p.names)
	p.names = slices.Compact(p.names)
}

// countTokens counts the unexpired access tokens that are scoped to a tenant.
func countTokens(table *access.Table, tenant string, today lease.Date) (n int) {
	for t := range table.OfTenant(tenant) {
		if !t.Expired(today) {
			n++
		}
	}
	return n
}

func tenantPB(t *lease.TenantStatus, tokens int, traffic *pb.TenantTraffic) *pb.TenantUse {
	return &pb.TenantUse{
		Name: t.Name, Known: t.Pools > 0 || tokens > 0 || t.Name == lease.DefaultTenant,
		Licenses: uint32(t.Licenses), Pools: uint32(t.Pools), Uncounted: t.Uncounted,
		Seats: uint32(t.Seats), InUse: uint32(t.InUse), Reserved: uint32(t.Reserved), Queued: uint32(t.Queued),
		Leases: uint32(t.Leases), Sessions: uint32(t.Sessions), SessionsUnleased: uint32(t.Unleased),
		Tokens: uint32(tokens), Policy: t.Policy, Traffic: traffic,
	}
}
