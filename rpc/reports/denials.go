package reports

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// maxCounted limits how many features, reasons and users the denial totals list, because clients can send any number of
// different names.
const maxCounted = 100

// Denials implements pb.HistoryServer.
func (s *Service) Denials(ctx context.Context, req *pb.DenialsRequest) (*pb.DenialsResponse, error) {
	p, err := newPage[*pb.Denial](req)
	if err != nil {
		return nil, err
	}
	p.Keep = auth.CallerOf(ctx).OnlyOwn(p.User)
	search, err := parseSearch(req.GetSearch())
	if err != nil {
		return nil, err
	}
	reason := lease.Reason(req.GetReason())
	if _, known := apierror.Forms[reason]; !known && !slices.Contains([]lease.Reason{"", decode.OtherReason, lease.StaleReport}, reason) {
		return nil, apierror.Invalid(fmt.Sprintf("unknown reason %.40q; use a reason code such as no_seats or excluded", req.GetReason()))
	}
	matches := func(d *hv1.Denial) bool {
		reasonMatches := req.GetReason() == "" || req.GetReason() == d.Reason
		wanted := reasonMatches && (!req.GetOnlyTrue() || history.Unmet(d))
		return wanted && search.matches(0, history.PrincipalOf(d.Holder), d.Pool.Feature)
	}
	slots := &s.pageSlots
	if req.GetTotals() {
		slots = &s.historySlots
	}
	answer := &pb.DenialsResponse{OldestFirst: p.OldestFirst}
	return answer, s.read(ctx, slots, req.GetTenant(), func(r reader) error {
		if err := r.Denials(p.Listing, func(d *hv1.Denial) bool { return !matches(d) || p.add(history.DenialKey(d), denialPB(d)) }); err != nil {
			return err
		}
		c, err := r.RecordCoverage(&p.Filter, p.From, p.To, history.Denials)
		if err != nil {
			return err
		}
		coverage, truncated := r.coverage(c, p.To)
		answer.Denials = p.oldestFirst()
		answer.NextPageToken = p.next
		answer.Coverage = coverage
		answer.Truncated = truncated || p.next != ""
		if req.GetTotals() {
			answer.Totals, err = denialTotals(r, p.Listing, matches)
			answer.Totals.Truncated = truncated
		}
		return err
	})
}

func denialTotals(r reader, l history.Listing, matches func(*hv1.Denial) bool) (*pb.DenialTotals, error) {
	features := denialCounts{}
	reasons := denialCounts{}
	users := denialCounts{}
	err := r.EachDenial(l, func(d *hv1.Denial) error {
		if matches(d) {
			features.add(denialKey{d.Pool.Tenant, d.Pool.Vendor, d.Pool.Feature}, d)
			reasons.add(denialKey{name: d.Reason}, d)
			users.add(denialKey{tenant: d.Pool.Tenant, name: d.Holder.User}, d)
		}
		return nil
	})
	if err == nil {
		err = r.EachCount(&l.Filter, l.From, l.To, func(d *hv1.Denial) {
			if matches(d) {
				features.of(denialKey{d.Pool.Tenant, d.Pool.Vendor, d.Pool.Feature}).Denials += uint32(d.Count)
				reasons.of(denialKey{name: d.Reason}).Denials += uint32(d.Count)
			}
		})
	}
	users.mergeUsers()

	totals := &pb.DenialTotals{Users: uint32(len(users)), ByFeature: features.largest(), ByReason: reasons.largest(), ByUser: users.largest()}
	for _, c := range reasons {
		totals.Denials += c.Denials
		totals.TrueDenials += c.TrueDenials
		totals.Retries += c.Retries
	}
	return totals, err
}

// denialKey identifies a feature, a reason or a user. A reason has no tenant, and only a feature has a vendor.
type denialKey struct{ tenant, vendor, name string }

type denialCounts map[denialKey]*pb.DenialCount

func (c denialCounts) of(key denialKey) *pb.DenialCount {
	if c[key] == nil && len(c) >= history.MaxKeys {
		key = denialKey{name: history.Other}
	}
	if c[key] == nil {
		c[key] = &pb.DenialCount{Key: key.name, Tenant: key.tenant, Vendor: key.vendor}
	}
	return c[key]
}

func (c denialCounts) add(key denialKey, d *hv1.Denial) {
	count := c.of(key)
	count.Denials++
	if history.Unmet(d) {
		count.TrueDenials++
	}
	if d.Retry {
		count.Retries++
	}
}

// mergeUsers adds up the spellings of each user.
func (c denialCounts) mergeUsers() {
	rows := names.NewRows(names.User)
	for key := range c {
		rows.Add(key.tenant, key.name)
	}

	for key, count := range c {
		row := c[denialKey{tenant: key.tenant, name: rows.Label(key.tenant, key.name)}]
		if row != count {
			row.Denials += count.Denials
			row.TrueDenials += count.TrueDenials
			row.Retries += count.Retries
			delete(c, key)
		}
	}
}

func (c denialCounts) largest() []*pb.DenialCount {
	list := slices.SortedFunc(maps.Values(c), func(a, b *pb.DenialCount) int {
		return cmp.Or(cmp.Compare(b.Denials, a.Denials), cmp.Compare(a.Key, b.Key), cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Vendor, b.Vendor))
	})
	return list[:min(len(list), maxCounted)]
}

func denialPB(d *hv1.Denial) *pb.Denial {
	p, h := d.Pool, d.Holder
	x := &pb.Denial{
		Time: formatDate(d.Date), Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version, Variant: p.Variant, Count: d.Count, PaidBy: p.PaidBy,
		User: h.User, Host: h.Host, Display: h.Display, Project: h.Project, Groups: h.Groups,
		SessionId: sessionText(d.Session), InstanceId: d.InstanceId, WaitMs: uint64(d.Wait),
		Reason: d.Reason, Final: d.Final, Flexnet: int32(lease.Reason(d.Reason).FlexNetNumber()), Served: formatDate(d.Served), Retry: d.Retry,
	}
	if d.Rule != "" {
		x.Rule = &d.Rule
	}
	return x
}
