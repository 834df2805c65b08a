package reports

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// maxSums limits the rows of a report of sums, and the names that any report keeps in memory.
const maxSums = 200_000

var errTooManySums = apierror.Invalid(fmt.Sprintf("the report would have more than %d rows; use a shorter time range, or specify a feature", maxSums))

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
	rows := 0
	err = s.read(ctx, s.historySlots, func(r reader) error {
		c, err := r.Summarize(q, func(p *history.Piece) error {
			for _, series := range p.Series[part] {
				totals := sums[keyOf(series)]
				if totals == nil {
					totals = map[string]*hv1.Total{}
					sums[keyOf(series)] = totals
				}
				for _, t := range series.Totals {
					if sum := totals[t.Key]; sum != nil {
						addTotal(sum, t)
						continue
					}
					totals[t.Key] = t
					rows++
					if rows > maxSums {
						return errTooManySums
					}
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

func addTotal(sum, t *hv1.Total) {
	sum.Checkouts += t.Checkouts
	sum.Charged += t.Charged
	sum.Shared += t.Shared
	sum.Drawn += t.Drawn
	sum.Attempts += t.Attempts
	sum.Denials += t.Denials
	sum.Shortages += t.Shortages
	sum.Peak = max(sum.Peak, t.Peak)
}
