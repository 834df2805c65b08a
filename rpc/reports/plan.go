package reports

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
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

func (s *Service) makePlan(ctx context.Context, req *pb.PlanRequest, progress func()) (*pb.PlanResponse, error) {
	tenant := cmp.Or(req.GetTenant(), lease.DefaultTenant)
	v, err := s.newSurvey(tenant, req)
	if err != nil {
		return nil, err
	}
	v.target = cmp.Or(req.GetTargetPercent(), plan.DefaultTarget)
	if req.GetPolicy() != nil {
		trial, err := decode.Policy(&pb.UsageRequest{Tenant: tenant}, req.GetPolicy())
		if err != nil {
			return nil, err
		}
		v.trial = indexPolicy(&trial)
	}
	x := &planning{survey: v, answer: &pb.PlanResponse{Done: true, TargetPercent: v.target}}
	for _, n := range req.GetSeats() {
		x.in.Counts = append(x.in.Counts, int(n))
	}
	if err := s.read(ctx, &s.historySlots, tenant, x.read); err != nil {
		return nil, err
	}
	answer := x.answer
	answer.Truncated = answer.Truncated || x.in.Truncated()
	result, err := plan.Make(ctx, x.in, progress)
	if err != nil {
		return nil, apierror.Invalid(err.Error())
	}
	answer.Replayed = uint32(len(result.Outcomes))
	answer.From = encode.Date(result.From)
	answer.To = encode.Date(result.To)
	answer.Requests = uint32(result.Requests)
	answer.People = uint32(result.People)
	answer.Licensed = int32(result.Licensed)
	answer.Recorded = outcomePB(result.Recorded)
	answer.Retries = uint32(result.Retries)
	answer.AmbiguousRetries = uint32(result.AmbiguousRetries)
	answer.TrueDenials = uint32(result.TrueDenials)
	answer.Notes = append(answer.Notes, result.Notes...)
	for _, o := range result.Outcomes {
		outcome := outcomePB(o)
		if price := req.GetPrice(); price > 0 {
			outcome.Cost = price * float64(o.Seats)
			outcome.CostChange = price * float64(o.Seats-result.Licensed)
		}
		answer.Outcomes = append(answer.Outcomes, outcome)
	}
	return answer, nil
}

// planning gathers the recommendation and the records of a plan.
type planning struct {
	*survey
	answer *pb.PlanResponse
	in     plan.Input
	days   []planDay
	// replayed has the feature on each selected server.
	replayed []*featureUse
}

// planDay is the demand in one piece of the history.
type planDay struct {
	to       lease.Date
	requests int64
	seats    int
}

func (x *planning) read(r reader) error {
	rows, c, err := x.run(r, x.addDay)
	if err != nil {
		return err
	}
	if err := x.recommend(rows); err != nil {
		return err
	}
	q := x.query
	q.Feature = x.feature
	x.in.Feature = x.feature
	x.in.From = q.From
	x.in.To = x.endOfReplay(min(cmp.Or(q.To, r.Now()), r.Now()))
	if err := x.readRecords(r, q.Filter); err != nil {
		return err
	}
	external, err := r.externalGapsOf(c, featureKey{q.Tenant, q.Vendor, q.Feature, ""}) // the survey of a product reads all features
	if err != nil {
		return err
	}
	recorded, err := r.RecordCoverage(&q.Filter, q.From, q.To, history.Usage, history.Denials)
	recorded.External = external
	unknown := staleTime(recorded.External).Union(x.exclusions.periods)
	for _, g := range recorded.Gaps {
		if !g.DenialsOnly {
			unknown = unknown.With(history.Dates(g.From, cmp.Or(g.To, x.in.To)))
		}
	}
	for _, gap := range unknown {
		from, to := gap.Span()
		x.in.Gaps = append(x.in.Gaps, plan.Gap{From: from, To: to})
	}
	x.answer.Coverage, x.answer.Truncated = r.coverage(recorded, q.To)
	return err
}

func (x *planning) addDay(p *history.Piece) error {
	var need plan.Need
	for _, u := range p.Pools {
		if u.OfServer && u.Pool.Feature == x.feature {
			need.Add(history.NeedOf(u))
		}
	}
	x.days = append(x.days, planDay{p.To(), need.Likely.Sum().Total() / plan.Weight, need.Likely.Seats(x.target)})
	return nil
}

// endOfReplay returns the end of the records to replay. A replay keeps the most recent ones, so if not all of them fit, it
// ends soon after the busiest day.
func (x *planning) endOfReplay(to lease.Date) lease.Date {
	var total int64
	busiest := 0
	for i, day := range x.days {
		total += day.requests
		if day.seats >= x.days[busiest].seats {
			busiest = i
		}
	}
	if total <= plan.MaxRecords {
		return to
	}
	x.in.Shortened = true
	var since int64
	for i, day := range x.days {
		since += day.requests
		if i < busiest {
			since = min(since, plan.MaxRecords/4) // this leaves room for days after the busiest one
		} else if since >= plan.MaxRecords/2 {
			return day.to
		}
	}
	return to
}

// recommend adds up the recommendations of the feature's pools.
func (x *planning) recommend(rows []*row) error {
	a := x.answer
	sum := plan.Recommendation{Target: x.target}
	var pools []*row
	for _, row := range rows {
		for _, p := range row.pools() {
			if p.Feature == x.feature && !slices.Contains(pools, p) {
				pools = append(pools, p)
			}
		}
		if row.feature == nil && (len(row.parts) > 1 || row.Feature != x.feature) && row.Recommended != nil {
			a.Notes = append(a.Notes, fmt.Sprintf("%s is bought as a part of %s. The renewal report recommends %s of %s for %s.",
				x.feature, row.Feature, seatsText(row), row.Feature, row.label()))
		}
	}
	if len(pools) == 0 {
		return x.refuseName(rows)
	}
	var each []string
	a.ObservedDays = pools[0].ObservedDays
	for _, p := range pools {
		need := p.named.addTo(p.need)
		sum.Seats += need.Seats
		sum.Low += need.Low
		sum.High += need.High
		each = append(each, fmt.Sprintf("%d for %s", need.Seats, p.label()))
		if !slices.Contains(x.replayed, p.feature) {
			x.replayed = append(x.replayed, p.feature)
		}
	}
	for _, row := range slices.Concat(pools, rows) {
		a.ObservedDays = min(a.ObservedDays, row.ObservedDays)
		a.NoRecommendation = cmp.Or(a.NoRecommendation, row.withheld)
		a.LowerBound = a.LowerBound || row.LowerBound
		row.addRemarks()
		for _, text := range row.Warnings {
			if !slices.Contains(a.Warnings, text) {
				a.Warnings = append(a.Warnings, text)
			}
		}
	}
	if len(pools) == 1 {
		sum.Interactive, sum.Overall = pools[0].need.Interactive, pools[0].need.Overall
	} else {
		a.Notes = append(a.Notes, fmt.Sprintf("The recommended count is the sum for %d separate pools: %s. The table shows what would happen if they were merged. "+
			"To plan one of them, choose its vendor or server.", len(pools), strings.Join(each, ", ")))
	}
	a.Notes = append(a.Notes, x.exclusions.describe()...)
	a.Recommended = int32(sum.Seats)
	a.RecommendedLow = int32(sum.Low)
	a.RecommendedHigh = int32(sum.High)
	a.RecommendedInteractive = int32(sum.Interactive)
	x.in.Recommendation = sum
	x.in.DenialsUnknown = a.LowerBound
	x.in.Rules = x.rulesOf(x.replayed...)
	for _, row := range rows {
		if row.product != nil && !slices.ContainsFunc(x.replayed, func(f *featureUse) bool { return len(f.licensed) > 0 }) {
			x.in.Pools[0].Total += int(row.Seats)
		}
	}
	return nil
}

// refuseName returns the error for a name that is not that of a feature.
func (x *planning) refuseName(rows []*row) error {
	if len(rows) > 0 {
		return apierror.Invalid(fmt.Sprintf("%s is a package or product and is not checked out directly: plan one of its features, such as %s, "+
			"or see its row in the renewal report", x.feature, rows[0].Features[0]))
	}
	where := ""
	if x.query.Vendor+x.server != "" {
		where = " of this vendor and server"
	}
	return apierror.Invalid(fmt.Sprintf("no license has the feature %.40q%s, and the period has no use of it: run seatkeeper status to list the features", x.feature, where))
}

// label names a pool among those of the same feature.
func (x *row) label() string {
	return strings.Join(slices.DeleteFunc([]string{x.Vendor, x.Server, x.Version, x.Variant}, func(s string) bool { return s == "" }), " ")
}

func seatsText(x *row) string {
	if x.GetRecommendedLow() < x.GetRecommendedHigh() {
		return fmt.Sprintf("%d to %d seats", x.GetRecommendedLow(), x.GetRecommendedHigh())
	}
	if x.GetRecommended() == 1 {
		return "1 seat"
	}
	return fmt.Sprintf("%d seats", x.GetRecommended())
}

func (x *planning) readRecords(r reader, f history.Filter) error {
	in := &x.in
	selected := func(p *hv1.Pool, h *hv1.Holder, start, end int64) bool {
		// As in the recommendation, a lease that outlasts an excluded period still takes up seats.
		excluded := x.exclusions.has(lease.Date(start)) && x.exclusions.has(lease.Date(end))
		if p.Feature != x.feature || !f.MatchesHolder(h) || excluded {
			return false
		}
		return p.Vendor == "" || slices.Contains(x.replayed, x.find(p))
	}
	add := func(l *hv1.Lease) bool {
		return !selected(r.Locate(l.Index, l.Pool), l.Holder, l.Start, l.Date) || lease.Date(l.Start) >= in.To || in.AddLease(new(history.UsageOf(l)))
	}
	if err := r.LiveLeases(f, add); err != nil {
		return err
	}
	if err := r.Leases(history.Listing{Filter: f, From: in.From}, add); err != nil {
		return err
	}
	addDenial := func(d *hv1.Denial) bool {
		return d.Elsewhere || !selected(r.Locate(d.Index, d.Pool), d.Holder, d.Date, d.Date) || in.AddDenial(new(history.DenialOf(d)))
	}
	period := history.Listing{Filter: f, From: in.From, To: in.To}
	if err := r.Denials(period, addDenial); err != nil {
		return err
	}
	return r.Attempts(period, func(d *hv1.Denial) bool { return d.Queued == 0 || addDenial(d) })
}

func outcomePB(o plan.Outcome) *pb.PlanOutcome {
	return &pb.PlanOutcome{
		Seats: int32(o.Seats), Refused: uint32(o.Refused), RefusedPercent: o.RefusedPercent(),
		GaveUp: uint32(o.GaveUp), PeopleRefused: uint32(o.PeopleRefused), RefusedByPolicy: uint32(o.RefusedByPolicy),
		HoursWaited: o.HoursWaited, SeatHoursUnused: o.SeatHoursUnused, Peak: int32(o.Peak),
		UserDaysRefusedPercent: o.UserDaysRefusedPercent(), InteractiveRefusedPercent: o.InteractiveRefusedPercent(),
	}
}
