package reports

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
	"github.com/seatkeeper/seatkeeper/lease/usage"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// maxPrice limits the price of a seat, so that computed costs cannot overflow.
const maxPrice = 1e12

func (s *Service) Plan(_ context.Context, r *pb.PlanRequest) (*pb.PlanResponse, error) {
	if r.GetFeature() == "" {
		return nil, apierror.Invalid("feature is missing; specify the feature to plan")
	}
	if price := r.GetPrice(); math.IsNaN(price) || price < 0 || price > maxPrice {
		return nil, apierror.Invalid(fmt.Sprintf("price %v is out of range; give the price of one seat, from 0 to %.0f", price, maxPrice))
	}
	if target := r.GetTargetPercent(); !(0 <= target && target < 100) { // also rejects NaN
		return nil, apierror.Invalid(fmt.Sprintf("target_percent %v is out of range; give a percentage above 0 and below 100", target))
	}
	return s.plans.poll(r, s.makePlan)
}

func (s *Service) makePlan(ctx context.Context, r *pb.PlanRequest, progress func()) (*pb.PlanResponse, error) {
	in, coverage, truncated, err := s.planInput(ctx, r)
	if err != nil {
		return nil, err
	}
	in.Target = r.GetTargetPercent()
	result, err := plan.Make(ctx, in, progress)
	if err != nil {
		return nil, apierror.Invalid(err.Error())
	}
	answer := &pb.PlanResponse{
		Done: true, Replayed: uint32(len(result.Outcomes)), From: decode.FormatDate(result.From), To: decode.FormatDate(result.To),
		Requests: uint32(result.Requests), People: uint32(result.People), Licensed: int32(result.Licensed),
		Recommended: int32(result.Recommended), Recorded: outcomePB(result.Recorded), Notes: result.Notes, Truncated: truncated, Coverage: coverage,
		TargetPercent: result.Target, RecommendedHigh: int32(result.RecommendedHigh), RecommendedInteractive: int32(result.RecommendedInteractive),
		Retries: uint32(result.Retries), AmbiguousRetries: uint32(result.AmbiguousRetries), TrueDenials: uint32(result.TrueDenials), LowerBound: in.DenialsUnknown,
	}
	for _, o := range result.Outcomes {
		x := outcomePB(o)
		if price := r.GetPrice(); price > 0 {
			x.Cost = price * float64(o.Seats)
			x.CostChange = price * float64(o.Seats-result.Licensed)
		}
		answer.Outcomes = append(answer.Outcomes, x)
	}
	return answer, nil
}

func (s *Service) planInput(ctx context.Context, r *pb.PlanRequest) (in plan.Input, coverage *pb.Coverage, truncated bool, err error) {
	tenant := cmp.Or(r.GetTenant(), lease.DefaultTenant)
	span := &pb.UsageRequest{Tenant: tenant, Feature: r.GetFeature(), From: r.GetFrom(), To: r.GetTo()}
	q, err := historyQuery(span)
	if err != nil {
		return in, nil, false, err
	}
	s.node.ReadStale(func(b *lease.Ledger) {
		in.Pools = b.Pools(tenant)
		in.Policy = lease.SitePolicy(b.Policy(tenant))
	})
	if r.GetPolicy() != nil {
		trial, err := s.decodePolicy(span, r.GetPolicy())
		if err != nil {
			return in, nil, false, err
		}
		in.Trial = &trial
	}
	for _, n := range r.GetSeats() {
		in.Counts = append(in.Counts, int(n))
	}
	err = s.read(ctx, s.historySlots, func(r reader) error {
		in.Feature = q.Feature
		in.From = q.From
		in.To = min(cmp.Or(q.To, r.Now()), r.Now())
		add := func(l *hv1.Lease) bool {
			if l.Pool.Feature != q.Feature || lease.Date(l.Start) >= in.To {
				return true
			}
			return in.AddLease(&lease.UsageRecord{Lease: lease.ID(l.Id), Tenant: l.Pool.Tenant, Vendor: l.Pool.Vendor, Feature: l.Pool.Feature,
				Version: l.Pool.Version, Count: int(l.Count), Session: history.SessionOf(l.Session), Principal: countedAs(l.Holder),
				StartDate: lease.Date(l.Start), EndDate: lease.Date(l.Date), Reason: lease.Release(l.Reason),
				InstanceID: l.InstanceId, Wait: time.Duration(l.Wait) * time.Millisecond})
		}
		if err := r.LiveLeases(q.Filter, add); err != nil {
			return err
		}
		if err := r.Leases(history.Listing{Filter: q.Filter, From: q.From}, add); err != nil {
			return err
		}
		err := r.Attempts(history.Listing{Filter: q.Filter, From: q.From, To: q.To}, func(d *hv1.Denial) bool {
			return in.AddDenial(&usage.Denial{Date: lease.Date(d.Date), Tenant: d.Pool.Tenant, Vendor: d.Pool.Vendor, Feature: d.Pool.Feature,
				Version: d.Pool.Version, Count: int(d.Count), Session: history.SessionOf(d.Session), Principal: countedAs(d.Holder),
				Reason: lease.Reason(d.Reason), Final: d.Final, Queued: lease.Date(d.Queued), InstanceID: d.InstanceId, Wait: time.Duration(d.Wait) * time.Millisecond})
		})
		if err != nil {
			return err
		}
		c, err := r.RecordCoverage(&q.Filter, q.From, q.To, history.Usage, history.Denials)
		unknown := staleTime(c.External)
		for _, g := range c.Gaps {
			if !g.DenialsOnly {
				unknown = unknown.With(history.Dates(g.From, cmp.Or(g.To, in.To)))
			}
		}
		for _, x := range unknown {
			from, to := x.Span()
			in.Gaps = append(in.Gaps, plan.Gap{From: from, To: to})
		}
		in.DenialsUnknown = len(c.External) > 0
		coverage, truncated = r.coverage(c, q.To)
		return err
	})
	return in, coverage, truncated || in.Truncated(), err
}

// countedAs returns a client with its user and host spelled as the other reports count them.
func countedAs(h *hv1.Holder) lease.Principal {
	who := history.PrincipalOf(h)
	who.User, who.Host = history.NameKey(h, who.User), history.NameKey(h, who.Host)
	return who
}

func outcomePB(o plan.Outcome) *pb.PlanOutcome {
	return &pb.PlanOutcome{
		Seats: int32(o.Seats), Refused: uint32(o.Refused), RefusedPercent: o.RefusedPercent(),
		GaveUp: uint32(o.GaveUp), PeopleRefused: uint32(o.PeopleRefused), RefusedByPolicy: uint32(o.RefusedByPolicy),
		HoursWaited: o.HoursWaited, SeatHoursUnused: o.SeatHoursUnused, Peak: int32(o.Peak),
		UserDaysRefusedPercent: o.UserDaysRefusedPercent(), InteractiveRefusedPercent: o.InteractiveRefusedPercent(),
	}
}
