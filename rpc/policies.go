package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/policyfile"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// policyService implements the Policies service. A policy controls who may use a tenant's seats, and how many.
type policyService struct {
	pb.UnimplementedPoliciesServer
	s *Server
}

func (h *policyService) PolicyGet(ctx context.Context, r *pb.PolicyGetRequest) (*pb.PolicyGetResponse, error) {
	tenant, err := decode.Tenant(r)
	if err != nil {
		return nil, err
	}
	var p lease.Policy
	st, err := h.s.cfg.Node.Read(ctx, func(b *lease.Ledger) { p = b.Policy(tenant) })
	if err != nil {
		return nil, err
	}
	p = lease.SitePolicy(p)
	answer := &pb.PolicyGetResponse{Policy: policyPB(p), RaftIndex: st.AppliedIndex, Term: st.AppliedTerm}
	if r.GetWithText() {
		text, err := policyfile.Write(p)
		if err != nil {
			return nil, err
		}
		answer.Text = new(cmp.Or(p.Text, string(text)))
	}
	return answer, nil
}

func (h *policyService) PolicyApply(ctx context.Context, r *pb.PolicyApplyRequest) (*pb.PolicyApplyResponse, error) {
	p, err := policyOf(r, r.GetPolicy())
	if err != nil {
		return nil, err
	}
	cmd := lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion, By: h.s.author(ctx)}
	if r.ExpectedVersion != nil {
		cmd.Expected = r.GetExpectedVersion()
	}
	var view *lease.View
	var previous lease.Policy
	status, err := h.s.cfg.Node.Read(ctx, func(b *lease.Ledger) {
		view = fsm.Freeze(b)
		previous = b.Policy(p.Tenant)
	})
	if err != nil {
		return nil, err
	}
	if refusal := view.CheckPolicySize(&p); refusal != nil {
		return nil, refusal
	}
	var lost error
	cmd.Policy.Text, lost = commentsOf(r.Text, p, previous, status.LogVersion)
	if errors.Is(lost, policyfile.ErrOtherPolicy) {
		return nil, apierror.Invalid("text and policy describe different policies; send the policy that /v1/policy/check returns for the text")
	}
	applied, stored, err := h.editHiddenRules(ctx, p.Tenant, func(old lease.Policy) (lease.ApplyPolicy, error) { return keepHiddenRules(old, cmd) })
	if errors.Is(err, errNoHiddenRules) {
		if applied, err = h.s.replicate(ctx, cmd); err == nil {
			stored = lease.Policy{Version: applied.Reply.PolicyVersion}
		}
	}
	if err != nil {
		return nil, err
	}
	answer := &pb.PolicyApplyResponse{
		Version: lease.SitePolicy(stored).Version, Unchanged: applied.Reply.PolicySame,
		RaftIndex: applied.Index, Term: applied.Term,
	}
	if lost != nil {
		answer.CommentsLost = lost.Error()
	}
	h.s.cfg.Node.ReadStale(func(b *lease.Ledger) { view = fsm.Freeze(b) }) // this node has just applied the policy
	for _, f := range view.ExplainPolicy(p) {
		if f.Severity == lease.FindingWarning {
			answer.Warnings = append(answer.Warnings, findingPB(f))
		}
	}
	return answer, nil
}

// commentsOf returns the text to store with a policy. An error says why comments are lost, which does not prevent the change.
func commentsOf(sent *string, p, previous lease.Policy, logVersion uint32) (text string, lost error) {
	switch {
	case sent != nil:
		text, lost = policyfile.CommentedText(*sent, p)
	case previous.Text != "" && policyfile.Same(p, previous):
		text = previous.Text
	case previous.Text != "":
		lost = errors.New("the new policy was not sent as YAML text")
	}
	if text != "" && logVersion < fsm.PolicyTextVersion {
		return "", fmt.Errorf("the cluster has not reached log version %d", fsm.PolicyTextVersion)
	}
	return text, lost
}

func (h *policyService) PolicyCheck(ctx context.Context, r *pb.PolicyCheckRequest) (*pb.PolicyCheckResponse, error) {
	if r.Text != nil {
		return h.checkText(ctx, r)
	}
	p, err := policyOf(r, r.GetPolicy())
	if err != nil {
		return nil, err
	}
	var stored lease.Policy
	var view *lease.View
	st, err := h.s.cfg.Node.Read(ctx, func(b *lease.Ledger) {
		stored = b.Policy(p.Tenant)
		view = fsm.Freeze(b)
	})
	if err != nil {
		return nil, err
	}
	answer := &pb.PolicyCheckResponse{Version: lease.SitePolicy(stored).Version, RaftIndex: st.AppliedIndex, Term: st.AppliedTerm}
	for _, f := range view.ExplainPolicy(p) {
		answer.Findings = append(answer.Findings, findingPB(f))
	}
	return answer, nil
}

// checkText checks a policy written in YAML, and adds a line number to each error or warning.
func (h *policyService) checkText(ctx context.Context, r *pb.PolicyCheckRequest) (*pb.PolicyCheckResponse, error) {
	if r.Policy != nil {
		return nil, apierror.Invalid("send policy or text, not both")
	}
	src, wrong := policyfile.ReadUntrusted(r.GetText())
	if wrong != nil {
		f := &pb.PolicyFinding{Group: -1, Rule: -1, Severity: string(lease.FindingError), Means: wrong.Message, Line: new(int32(max(1, wrong.Row)))}
		return &pb.PolicyCheckResponse{Findings: []*pb.PolicyFinding{f}}, nil
	}
	policy := policyPB(src.Policy)
	answer, err := h.PolicyCheck(ctx, &pb.PolicyCheckRequest{Policy: policy, Tenant: r.GetTenant()})
	if err != nil {
		return nil, err
	}
	answer.Policy = policy
	for _, f := range answer.Findings {
		f.Line = new(int32(src.PlaceOf(int(f.Rule), int(f.Group)).Line))
	}
	return answer, nil
}

// policyOf decodes the policy of a request. The tenant is taken from the request. If the request names no tenant, it is
// taken from the policy.
func policyOf(r interface{ GetTenant() string }, x *pb.Policy) (p lease.Policy, err error) {
	if x == nil {
		return p, apierror.Invalid("policy is missing")
	}
	named := r.GetTenant()
	if named != "" && x.GetTenant() != "" && named != x.GetTenant() {
		return p, apierror.Invalid("the policy and the request name different tenants")
	}
	if named == "" {
		p.Tenant, err = decode.Tenant(x)
	} else {
		p.Tenant, err = decode.Tenant(r)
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
			Time: duration(rule.GetTimeMs()), Grace: duration(rule.GetGraceMs()),
		})
	}
	return p, nil
}

// duration converts milliseconds to a duration. Values that would overflow become the maximum duration.
func duration(ms uint64) time.Duration {
	if ms > math.MaxInt64/uint64(time.Millisecond) {
		return math.MaxInt64
	}
	return time.Duration(ms) * time.Millisecond
}

func policyPB(p lease.Policy) *pb.Policy {
	x := &pb.Policy{Tenant: p.Tenant, Version: p.Version, IgnoreCase: p.FoldCase, IgnoreCaseOf: p.FoldCaseOf}
	for _, g := range p.Groups {
		x.Groups = append(x.Groups, &pb.PolicyGroup{Name: g.Name, Hosts: g.Hosts, Members: g.Members, Priority: int32(g.Priority), Vendor: g.Vendor})
	}
	for _, r := range p.Rules {
		x.Rules = append(x.Rules, &pb.PolicyRule{
			Kind: r.Kind.String(), Feature: r.Feature, WhoType: r.Who.Type.String(), Who: r.Who.Name, Seats: int32(r.Seats),
			TimeMs: uint64(r.Time.Milliseconds()), GraceMs: uint64(r.Grace.Milliseconds()), Vendor: r.Vendor, Per: r.Per.String(),
		})
	}
	return x
}

func findingPB(f lease.Finding) *pb.PolicyFinding {
	return &pb.PolicyFinding{Group: int32(f.Group), Rule: int32(f.Rule), Severity: string(f.Severity), Means: f.Means, Now: f.Now}
}

func reservedPB(list []lease.Reservation) []*pb.PoolReservation {
	var out []*pb.PoolReservation
	for _, x := range list {
		out = append(out, &pb.PoolReservation{WhoType: x.For.Type.String(), Who: x.For.Name, Seats: int32(x.Seats), Of: int32(x.Of)})
	}
	return out
}
