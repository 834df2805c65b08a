package reports

import (
	"cmp"
	"context"
	"fmt"
	"math"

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
	in, complete, err := s.planInput(r)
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
		Recommended: int32(result.Recommended), Recorded: outcomePB(result.Recorded, result.Requests), Notes: result.Notes, Truncated: !complete,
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

func (s *Service) planInput(r *pb.PlanRequest) (in plan.Input, complete bool, err error) {
	tenant := cmp.Or(r.GetTenant(), lease.DefaultTenant)
	span := &pb.UsageRequest{Tenant: tenant, Feature: r.GetFeature(), From: r.GetFrom(), To: r.GetTo()}
	q, err := historyQuery(span)
	if err != nil {
		return in, false, err
	}
	s.node.ReadStale(func(b *lease.Book) { in.Pools, in.Policy = b.Pools(tenant), mirrors.SitePolicy(b.Policy(tenant)) })
	if r.GetPolicy() != nil {
		trial, err := s.decodePolicy(span, r.GetPolicy())
		if err != nil {
			return in, false, err
		}
		in.Trial = &trial
	}
	for _, n := range r.GetSeats() {
		in.Counts = append(in.Counts, int(n))
	}
	used, now, complete, err := s.records(q)
	if err != nil {
		return in, false, err
	}
	q.Waits, q.Limit = true, max(maxRecords-len(used), 1)
	denied := s.node.Denials(q)
	if denied.Next != (usage.DenialID{}) {
		return in, false, errTooManyRecords
	}
	in.Feature, in.Usage, in.Denials = q.Feature, used, denied.Records
	in.From, in.To = q.From, now+1
	if q.To != 0 {
		in.To = min(in.To, q.To)
	}
	return in, complete && denied.Complete, nil
}

func outcomePB(o plan.Outcome, requests int) *pb.PlanOutcome {
	return &pb.PlanOutcome{
		Seats: int32(o.Seats), Refused: uint32(o.Refused), RefusedPercent: 100 * float64(o.Refused) / float64(requests),
		GaveUp: uint32(o.GaveUp), PeopleRefused: uint32(o.PeopleRefused), RefusedByPolicy: uint32(o.RefusedByPolicy),
		HoursWaited: o.HoursWaited, SeatHoursUnused: o.SeatHoursUnused, Peak: int32(o.Peak),
	}
}
