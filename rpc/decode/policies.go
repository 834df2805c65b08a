package decode

import (
	"fmt"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Policy decodes the policy of a request. The tenant is taken from the request. If the request names no tenant, it is
// taken from the policy.
func Policy(r interface{ GetTenant() string }, x *pb.Policy) (p lease.Policy, err error) {
	if x == nil {
		return p, apierror.Invalid("policy is missing")
	}
	named := r.GetTenant()
	if named != "" && x.GetTenant() != "" && named != x.GetTenant() {
		return p, apierror.Invalid("the policy and the request name different tenants")
	}
	if named == "" {
		p.Tenant, err = Tenant(x)
	} else {
		p.Tenant, err = Tenant(r)
	}
	if err != nil {
		return p, err
	}
	p.FoldCase = x.GetIgnoreCase()
	p.FoldCaseOf = x.GetIgnoreCaseOf()
	for _, g := range x.GetGroups() {
		p.Groups = append(p.Groups, lease.PolicyGroup{
			Name:     g.GetName(),
			Hosts:    g.GetHosts(),
			Members:  g.GetMembers(),
			Priority: int(g.GetPriority()),
			Vendor:   g.GetVendor(),
		})
	}
	for i, rule := range x.GetRules() {
		kind, ok := lease.RuleKindOf(rule.GetKind())
		if !ok {
			return p, apierror.Invalid(fmt.Sprintf("rules[%d]: unknown rule kind %.40q", i, rule.GetKind()))
		}
		var who lease.Subject
		if rule.GetWhoType() != "" || rule.GetWho() != "" {
			if who.Type, ok = lease.SubjectTypeOf(rule.GetWhoType()); !ok {
				return p, apierror.Invalid(fmt.Sprintf("rules[%d]: invalid who_type %.40q; use user, host, display, internet, project, group or host_group",
					i, rule.GetWhoType()))
			}
			who.Name = rule.GetWho()
		}
		per, ok := lease.SubjectTypeOf(rule.GetPer())
		if !ok && rule.GetPer() != "" {
			return p, apierror.Invalid(fmt.Sprintf("rules[%d]: invalid per %.40q; use user or host", i, rule.GetPer()))
		}
		p.Rules = append(p.Rules, lease.Rule{
			Kind: kind, Feature: rule.GetFeature(), Who: who, Seats: int(rule.GetSeats()), Vendor: rule.GetVendor(), Per: per,
			Time: Duration(rule.GetTimeMs()), Grace: Duration(rule.GetGraceMs()),
		})
	}
	return p, nil
}
