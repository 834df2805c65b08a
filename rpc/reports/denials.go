package reports

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster/records"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// maxCounted limits how many features, reasons and users the denial totals list, because clients can send any number of
// different names.
const maxCounted = 100

func (s *Service) Denials(ctx context.Context, r *pb.DenialsRequest) (*pb.DenialsResponse, error) {
	q, err := historyQuery(r)
	if err != nil {
		return nil, err
	}
	search, err := parseSearch(r.GetSearch())
	if err != nil {
		return nil, err
	}
	if _, known := apierror.Forms[lease.Reason(r.GetReason())]; !known && r.GetReason() != "" {
		return nil, apierror.Invalid(fmt.Sprintf("unknown reason %.40q; use a reason code such as no_seats or excluded", r.GetReason()))
	}
	q.Accept = func(d *usage.Denial) bool {
		return (r.GetReason() == "" || r.GetReason() == string(d.Reason)) && (!r.GetOnlyTrue() || d.Served == 0) &&
			search.matches(0, d.Principal, d.Feature)
	}
	paged, err := onePage(q, r.GetPageSize(), r.GetPageToken())
	if err != nil {
		return nil, err
	}
	current, err := s.current()
	if err != nil {
		return nil, err
	}
	if err := s.historySlots.take(ctx); err != nil {
		return nil, err
	}
	defer s.historySlots.release()
	page := s.node.Denials(paged)
	answer := &pb.DenialsResponse{NextPageToken: pageToken(page.Next)}
	answer.Truncated = !page.Complete || !current || answer.NextPageToken != ""
	for i := range page.Records {
		answer.Denials = append(answer.Denials, denialPB(&page.Records[i]))
	}
	if r.GetTotals() {
		answer.Totals = s.denialTotals(q)
		answer.Totals.Truncated = answer.Totals.Truncated || !current
	}
	return answer, nil
}

// eachDenial runs the callback for each matching denial, without collecting the denials in memory.
func (s *Service) eachDenial(q records.Query, visit func(*usage.Denial)) (complete bool) {
	accept := q.Accept
	q.Accept = func(d *usage.Denial) bool {
		if accept == nil || accept(d) {
			visit(d)
		}
		return false
	}
	return s.node.Denials(q).Complete
}

func isTrueDenial(d *usage.Denial) bool { return d.Served == 0 }

func (s *Service) denialTotals(q records.Query) *pb.DenialTotals {
	features, reasons, users := denialCounts{}, denialCounts{}, denialCounts{}
	complete := s.eachDenial(q, func(d *usage.Denial) {
		features.add(d.Feature, d)
		reasons.add(string(d.Reason), d)
		users.add(d.Principal.User, d)
	})
	totals := &pb.DenialTotals{Users: uint32(len(users)), Truncated: !complete,
		ByFeature: features.largest(), ByReason: reasons.largest(), ByUser: users.largest()}
	for _, c := range reasons {
		totals.Denials += c.Denials
		totals.TrueDenials += c.TrueDenials
	}
	return totals
}

type denialCounts map[string]*pb.DenialCount

func (c denialCounts) add(key string, d *usage.Denial) {
	if c[key] == nil {
		c[key] = &pb.DenialCount{Key: key}
	}
	c[key].Denials++
	if isTrueDenial(d) {
		c[key].TrueDenials++
	}
}

func (c denialCounts) largest() []*pb.DenialCount {
	list := slices.SortedFunc(maps.Values(c), func(a, b *pb.DenialCount) int {
		return cmp.Or(cmp.Compare(b.Denials, a.Denials), cmp.Compare(a.Key, b.Key))
	})
	return list[:min(len(list), maxCounted)]
}

func denialPB(d *usage.Denial) *pb.Denial {
	return &pb.Denial{
		Time: decode.FormatDate(d.Date), Feature: d.Feature, Version: d.Version, Count: int32(d.Count), User: d.Principal.User, Host: d.Principal.Host,
		Display: d.Principal.Display, Project: d.Principal.Project, SessionId: d.Session.String(), Reason: string(d.Reason), Final: d.Final,
		Served: decode.FormatDate(d.Served), Tenant: d.Tenant, Vendor: d.Vendor, Flexnet: int32(d.Reason.FlexNetNumber()),
	}
}
