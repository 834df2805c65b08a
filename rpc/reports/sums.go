package reports

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// maxSums limits the rows of a report of sums, and the names that any report keeps in memory.
const maxSums = 200_000

var errTooManySums = apierror.Invalid(fmt.Sprintf("the report would have more than %d rows; use a shorter time range, or specify a feature or a vendor", maxSums))

var groupings = map[string]hv1.Part{
	"": hv1.Part_PART_FEATURE, "feature": hv1.Part_PART_FEATURE, "version": hv1.Part_PART_VERSION, "user": hv1.Part_PART_USER, "host": hv1.Part_PART_HOST,
	"project": hv1.Part_PART_PROJECT, "group": hv1.Part_PART_GROUP, "host_group": hv1.Part_PART_HOST_GROUP,
}

// featureKey identifies one vendor's feature, or one version of it.
type featureKey struct{ tenant, vendor, feature, version string }

func keyOf(s *hv1.Series) featureKey { return featureKey{s.Tenant, s.Vendor, s.Feature, s.Version} }

func (k featureKey) compare(o featureKey) int {
	return cmp.Or(cmp.Compare(k.tenant, o.tenant), cmp.Compare(k.feature, o.feature), cmp.Compare(k.vendor, o.vendor), cmp.Compare(k.version, o.version))
}

// UsageSums implements pb.HistoryServer.
func (s *Service) UsageSums(ctx context.Context, req *pb.UsageSumsRequest) (*pb.UsageSumsResponse, error) {
	q, err := historyQuery(req)
	if err != nil {
		return nil, err
	}
	part, known := groupings[req.GetBy()]
	if !known {
		return nil, apierror.Invalid("by must be feature, version, user, host, project, group or host_group")
	}
	q.Parts = []hv1.Part{part}
	if req.GetAcrossFeatures() {
		q.Scope = history.EachTenant
	}
	answer := &pb.UsageSumsResponse{}
	sums := map[featureKey]map[string]*hv1.Total{}
	page := sumPage{sums: sums, limit: s.maxRows, paged: req.GetPaged(), first: req.GetPageToken()}
	err = s.read(ctx, &s.historySlots, req.GetTenant(), func(r reader) error {
		c, err := r.Summarize(q, func(p *history.Piece) error {
			for _, series := range p.Series[part] {
				if err := page.add(series); err != nil {
					return err
				}
			}
			return nil
		})
		answer.Coverage, answer.Truncated = r.coverage(c, q.To)
		return err
	})
	if err != nil {
		return nil, err
	}
	if page.next != "" {
		answer.NextPageToken = &page.next
	}
	page.mergeSpellings(history.RowsOf(part))
	for _, k := range slices.SortedFunc(maps.Keys(sums), featureKey.compare) {
		for _, key := range slices.Sorted(maps.Keys(sums[k])) {
			if t := sums[k][key]; t.Peak+t.Attempts > 0 {
				answer.Sums = append(answer.Sums, &pb.UsageSum{
					Tenant: k.tenant, Vendor: k.vendor, Feature: k.feature, Key: key, Checkouts: uint32(t.Checkouts), Peak: int32(t.Peak),
					SeatSeconds: seconds(t.Charged + t.Shared), ChargedSeconds: seconds(t.Charged), DrawnSeconds: seconds(t.Drawn),
					Denials: uint32(t.Denials), DeniedAttempts: uint32(t.Attempts),
				})
			}
		}
		delete(sums, k)
	}
	return answer, nil
}

// sumPage adds up the usage of as many whole tenants as fit in one response, in the order of their names.
type sumPage struct {
	sums        map[featureKey]map[string]*hv1.Total
	rows, limit int
	paged       bool
	// first and next are the first tenants of this page and of the next page. An empty name leaves that end open.
	first, next string
}

func (p *sumPage) add(series *hv1.Series) error {
	if series.Tenant < p.first || p.next != "" && series.Tenant >= p.next {
		return nil
	}
	totals := p.sums[keyOf(series)]
	if totals == nil {
		totals = map[string]*hv1.Total{}
		p.sums[keyOf(series)] = totals
	}
	for _, t := range series.Totals {
		if sum := totals[t.Key]; sum != nil {
			addTotal(sum, t)
			continue
		}
		totals[t.Key] = t
		p.rows++
	}
	for p.rows > p.limit {
		if err := p.halve(); err != nil {
			return err
		}
	}
	return nil
}

// halve leaves the second half of the tenants to the next page.
func (p *sumPage) halve() error {
	if !p.paged {
		return errTooManySums
	}
	var tenants []string
	for k := range p.sums {
		tenants = append(tenants, k.tenant)
	}
	slices.Sort(tenants)
	tenants = slices.Compact(tenants)
	if len(tenants) == 1 {
		return apierror.Invalid(fmt.Sprintf("tenant %s alone would have more than %d rows; use a shorter time range, or specify a feature or a vendor", tenants[0], p.limit))
	}
	p.next = tenants[len(tenants)/2]
	for k, totals := range p.sums {
		if k.tenant >= p.next {
			p.rows -= len(totals)
			delete(p.sums, k)
		}
	}
	return nil
}

// mergeSpellings adds up the totals that belong in one row.
func (p *sumPage) mergeSpellings(rows *names.Rows) {
	for k, totals := range p.sums {
		for key := range totals {
			rows.Add(k.tenant, key)
		}
	}

	for k, totals := range p.sums {
		for key, t := range totals {
			if label := rows.Label(k.tenant, key); label != key {
				t.Key = key
				t.Peak = history.PeakInRow(rows, k.tenant, t)
				addTotal(entry(totals, label), t)
				delete(totals, key)
			}
		}
	}
}

func addTotal(sum, t *hv1.Total) {
	sum.Checkouts += t.Checkouts
	sum.Charged += t.Charged
	sum.Shared += t.Shared
	sum.Drawn += t.Drawn
	sum.Attempts += t.Attempts
	sum.Denials += t.Denials
	sum.Shortages += t.Shortages
	sum.Peak = max(sum.Peak, t.Peak)
	sum.JointPeak = max(sum.JointPeak, t.JointPeak)
}
