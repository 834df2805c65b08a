package reports

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
	_ "time/tzdata" // the container image has no time zone files

	"github.com/seatkeeper/seatkeeper/cluster/records"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Defaults and limits of concurrency reports.
const (
	defaultStep = 15 * time.Minute
	// maxPoints limits the size of a response. The limit is enough for one day of data on 300 features, in five-minute
	// steps.
	maxPoints = 100_000
)

// Usage lists the records of leases that have ended.
func (s *Service) Usage(r *pb.UsageRequest) (*pb.UsageResponse, error) {
	current, err := s.current()
	if err != nil {
		return nil, err
	}
	q, err := historyQuery(r)
	if err != nil {
		return nil, err
	}
	q.Version, q.ByEnd = r.GetVersion(), true
	if q, err = onePage(q, r.GetPageSize(), r.GetPageToken()); err != nil {
		return nil, err
	}
	page := s.node.Usage(q)
	token := pageToken(page.Next)
	return &pb.UsageResponse{Records: usagePB(page.Records), Truncated: !page.Complete || !current || token != "", NextPageToken: token}, nil
}

func usagePB(rs []lease.UsageRecord) []*pb.UsageRecord {
	out := make([]*pb.UsageRecord, len(rs))
	for i, r := range rs {
		out[i] = &pb.UsageRecord{LeaseId: uint64(r.Lease), Feature: r.Feature, Version: r.Version, Count: int32(r.Count),
			User: r.Principal.User, Host: r.Principal.Host, SessionId: r.Session.String(), Start: decode.FormatDate(r.StartDate),
			End: decode.FormatDate(r.EndDate), Reason: r.Reason.String(), Tenant: r.Tenant,
			Project: r.Principal.Project, Display: r.Principal.Display, Vendor: r.Vendor,
			DurationMs: uint64(max(r.End.Sub(r.Start).Milliseconds(), 0))}
	}
	return out
}

// records returns the usage records that match the query, including those of active leases. It also returns the current
// date.
func (s *Service) records(q records.Query) (records []lease.UsageRecord, now lease.Calendar, complete bool, err error) {
	current, err := s.current()
	if err != nil {
		return nil, 0, false, err
	}
	// Read the active leases before the history. In this order, a lease that ends between the two reads appears twice
	// instead of being missed, and the duplicate is removed below.
	var view *lease.Frozen
	st := s.node.ReadStale(func(b *lease.Book) { view = fsm.Freeze(b) })
	live := view.LiveUsage(q.Tenant)
	q.Limit = maxRecords
	page := s.node.Usage(q)
	if page.Next != (usage.DenialID{}) {
		return nil, 0, false, errTooManyRecords
	}
	stillActive := make(map[lease.ID]bool, len(live))
	for i := range live {
		stillActive[live[i].Lease] = true
	}
	for i := range page.Records {
		delete(stillActive, page.Records[i].Lease)
	}
	records = page.Records
	for _, r := range live {
		p := r.Principal
		if stillActive[r.Lease] && (q.Feature == "" || q.Feature == r.Feature) && (q.User == "" || q.User == p.User) &&
			(q.Host == "" || q.Host == p.Host) && (q.Project == "" || q.Project == p.Project) {
			records = append(records, r)
		}
	}
	return records, st.Calendar, page.Complete && current, nil
}

func (s *Service) UsageSums(ctx context.Context, r *pb.UsageSumsRequest) (*pb.UsageSumsResponse, error) {
	q, err := historyQuery(r)
	if err != nil {
		return nil, err
	}
	by, err := s.grouping(r.GetBy())
	if err != nil {
		return nil, err
	}
	if err := s.historySlots.take(ctx); err != nil {
		return nil, err
	}
	defer s.historySlots.release()
	list, _, complete, err := s.records(q)
	if err != nil {
		return nil, err
	}
	if r.GetAcrossFeatures() {
		for i := range list {
			list[i].Feature = ""
		}
	}
	answer := &pb.UsageSumsResponse{}
	rows := map[rowKey]*pb.UsageSum{}
	row := func(k rowKey) *pb.UsageSum {
		if rows[k] == nil {
			rows[k] = &pb.UsageSum{Tenant: k.tenant, Feature: k.feature, Key: k.key}
			answer.Sums = append(answer.Sums, rows[k])
		}
		return rows[k]
	}
	for _, sum := range by.sum(list, q.From, q.To) {
		x := row(rowKey{sum.Tenant, sum.Feature, sum.Key})
		x.Checkouts, x.Peak = uint32(sum.Checkouts), int32(sum.Peak)
		x.SeatSeconds, x.ChargedSeconds = float64(sum.SeatMillis)/1000, float64(sum.ChargedMillis)/1000
	}
	used := len(answer.Sums)
	q.Accept = isTrueDenial
	allDenials := s.eachDenial(q, func(d *usage.Denial) {
		if r.GetAcrossFeatures() {
			d.Feature = ""
		}
		for _, key := range by.keysOf(d) {
			row(rowKey{d.Tenant, d.Feature, key}).Denials++
		}
	})
	slices.Reverse(answer.Sums[used:]) // rows that have only denials were added newest first
	answer.Truncated = !complete || !allDenials
	return answer, nil
}

type rowKey struct{ tenant, feature, key string }

// grouping defines how usage is summed, either by the policy's groups or by a field of the records.
type grouping struct {
	groups *lease.UsageGroups
	field  usage.By
}

var groupingFields = map[string]usage.By{"": usage.ByFeature, "feature": usage.ByFeature, "version": usage.ByVersion,
	"user": usage.ByUser, "host": usage.ByHost, "project": usage.ByProject}

func (s *Service) grouping(by string) (g grouping, err error) {
	if by == "group" || by == "host_group" {
		var view *lease.Frozen
		s.node.ReadStale(func(b *lease.Book) { view = fsm.Freeze(b) })
		g.groups = view.UsageGroups(by == "host_group")
		return g, nil
	}
	field, known := groupingFields[by]
	if !known {
		return g, apierror.Invalid("by must be feature, version, user, host, project, group or host_group")
	}
	return grouping{field: field}, nil
}

func (g grouping) sum(list []lease.UsageRecord, from, to lease.Calendar) []usage.Sum {
	if g.groups != nil {
		return usage.SumByGroup(list, g.groups, from, to)
	}
	return usage.SumBy(list, g.field, from, to)
}

func (g grouping) keysOf(d *usage.Denial) []string {
	switch {
	case g.groups != nil:
		return g.groups.Of(d.Tenant, d.Principal)
	case g.field == usage.ByVersion:
		return []string{d.Version}
	}
	return []string{g.field.Key(d.Principal)}
}

func (s *Service) Concurrency(ctx context.Context, r *pb.ConcurrencyRequest) (*pb.ConcurrencyResponse, error) {
	q, err := historyQuery(r)
	if err != nil {
		return nil, err
	}
	if q.From == 0 {
		return nil, apierror.Invalid("from is missing; specify the start of the time range")
	}
	step := defaultStep
	if ms := r.GetStepMs(); ms > 0 {
		step = time.Duration(min(ms, uint64(365*24*time.Hour/time.Millisecond))) * time.Millisecond
	}
	if err := s.historySlots.take(ctx); err != nil {
		return nil, err
	}
	defer s.historySlots.release()
	records, now, complete, err := s.records(q)
	if err != nil {
		return nil, err
	}
	to := q.To
	if to == 0 {
		to = max(now, q.From) + 1
	}
	by, features := usage.ByFeature, map[rowKey]bool{}
	for i := range records {
		k := rowKey{tenant: records[i].Tenant, feature: records[i].Feature}
		if r.GetByVersion() {
			by, k.key = usage.ByVersion, records[i].Version
		}
		features[k] = true
	}
	if steps := int64(to-q.From) / max(step.Milliseconds(), 1); steps > maxPoints/int64(max(1, len(features))) {
		return nil, apierror.Invalid(fmt.Sprintf("the report is too large: %d steps of %v for each of %d series exceed the limit of %d points; use longer steps or a shorter time range, or specify a feature", steps, step, len(features), maxPoints))
	}
	answer := &pb.ConcurrencyResponse{Truncated: !complete}
	for _, p := range usage.ConcurrencyBy(records, by, q.From, to, step) {
		answer.Points = append(answer.Points, &pb.ConcurrencyPoint{Tenant: p.Tenant, Feature: p.Feature, Version: p.Key, Start: decode.FormatDate(p.Start), Peak: int32(p.Peak), Mean: p.Mean})
	}
	return answer, nil
}

func (s *Service) Heatmap(ctx context.Context, r *pb.HeatmapRequest) (*pb.HeatmapResponse, error) {
	q, err := historyQuery(r)
	if err != nil {
		return nil, err
	}
	zone, err := time.LoadLocation(r.GetZone())
	if err != nil || zone == time.Local {
		return nil, apierror.Invalid(fmt.Sprintf("unknown time zone %.40q; use a name such as Europe/Berlin or UTC", r.GetZone()))
	}
	if err := s.historySlots.take(ctx); err != nil {
		return nil, err
	}
	defer s.historySlots.release()
	list, now, complete, err := s.records(q)
	if err != nil {
		return nil, err
	}
	for i := range list {
		list[i].Tenant, list[i].Feature = "", "" // compute one peak over all tenants and features
	}
	week := usage.FoldWeek(list, q.From, min(cmp.Or(q.To, now), now), zone)
	answer := &pb.HeatmapResponse{}
	for i, hour := range week {
		answer.Cells = append(answer.Cells, &pb.HeatmapCell{Weekday: uint32(i/24 + 1), Hour: uint32(i % 24), Mean: hour.Mean, Peak: int32(hour.Peak)})
	}
	q.Accept = isTrueDenial
	allDenials := s.eachDenial(q, func(d *usage.Denial) { answer.Cells[usage.HourOfWeek(d.Date.Time().In(zone))].Denials++ })
	answer.Truncated = !complete || !allDenials
	return answer, nil
}
