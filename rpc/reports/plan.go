package reports

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
	"github.com/seatkeeper/seatkeeper/lease/usage"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/mirrors"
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
	return s.plans.poll(r, s.makePlan)
}

func (s *Service) makePlan(ctx context.Context, r *pb.PlanRequest, progress func()) (*pb.PlanResponse, error) {
	in, coverage, truncated, err := s.planInput(ctx, r)
	if err != nil {
		return nil, err
	}
	result, err := plan.Make(ctx, in, progress)
	if err != nil {
		return nil, apierror.Invalid(err.Error())
	}
	answer := &pb.PlanResponse{
		Done: true, Replayed: uint32(len(result.Outcomes)), From: decode.FormatDate(result.From), To: decode.FormatDate(result.To),
		Requests: uint32(result.Requests), People: uint32(result.People), Licensed: int32(result.Licensed),
		Recommended: int32(result.Recommended), Recorded: outcomePB(result.Recorded, result.Requests), Notes: result.Notes, Truncated: truncated, Coverage: coverage,
	}
	for _, o := range result.Outcomes {
		x := outcomePB(o, result.Requests)
		if price := r.GetPrice(); price > 0 {
			x.Cost, x.CostChange = price*float64(o.Seats), price*float64(o.Seats-result.Licensed)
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
	s.node.ReadStale(func(b *lease.Book) { in.Pools, in.Policy = b.Pools(tenant), mirrors.SitePolicy(b.Policy(tenant)) })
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
	const maxRecords = 1_000_000
	err = s.read(ctx, s.historySlots, func(r reader) error {
		in.Feature, in.From, in.To = q.Feature, q.From, min(cmp.Or(q.To, r.Now()), r.Now())
		add := func(l *hv1.Lease) bool {
			if l.Pool.Feature == q.Feature && lease.Calendar(l.Start) < in.To {
				in.Usage = append(in.Usage, lease.UsageRecord{Lease: lease.ID(l.Id), Tenant: l.Pool.Tenant, Vendor: l.Pool.Vendor, Feature: l.Pool.Feature,
					Version: l.Pool.Version, Count: int(l.Count), Session: history.SessionOf(l.Session), Principal: history.PrincipalOf(l.Holder),
					StartDate: lease.Calendar(l.Start), EndDate: lease.Calendar(l.Date), Reason: lease.Release(l.Reason),
					InstanceID: l.InstanceId, Wait: time.Duration(l.Wait) * time.Millisecond})
			}
			return len(in.Usage) < maxRecords
		}
		r.LiveLeases(q.Filter, add)
		if err := r.Leases(history.Listing{Filter: q.Filter, From: q.From}, add); err != nil {
			return err
		}
		err := r.Attempts(history.Listing{Filter: q.Filter, From: q.From, To: q.To}, func(d *hv1.Denial) bool {
			in.Denials = append(in.Denials, usage.Denial{Date: lease.Calendar(d.Date), Tenant: d.Pool.Tenant, Vendor: d.Pool.Vendor, Feature: d.Pool.Feature,
				Version: d.Pool.Version, Count: int(d.Count), Session: history.SessionOf(d.Session), Principal: history.PrincipalOf(d.Holder),
				Reason: lease.Reason(d.Reason), Final: d.Final, Queued: lease.Calendar(d.Queued), InstanceID: d.InstanceId, Wait: time.Duration(d.Wait) * time.Millisecond})
			return len(in.Denials) < maxRecords
		})
		if err != nil {
			return err
		}
		slices.Reverse(in.Usage)
		slices.Reverse(in.Denials)
		c, err := r.RecordCoverage(q.From, q.To, history.Usage, history.Denials)
		coverage, truncated = r.coverage(c, q.To)
		return err
	})
	return in, coverage, truncated, err
}

func outcomePB(o plan.Outcome, requests int) *pb.PlanOutcome {
	return &pb.PlanOutcome{
		Seats: int32(o.Seats), Refused: uint32(o.Refused), RefusedPercent: 100 * float64(o.Refused) / float64(requests),
		GaveUp: uint32(o.GaveUp), PeopleRefused: uint32(o.PeopleRefused), RefusedByPolicy: uint32(o.RefusedByPolicy),
		HoursWaited: o.HoursWaited, SeatHoursUnused: o.SeatHoursUnused, Peak: int32(o.Peak),
	}
}
