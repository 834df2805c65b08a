package reports

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/big"
	"math/bits"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	renewalPeriod = 365 * history.Day
	// A period with less data than fewDays is too short for a reliable recommendation.
	fewDays       = 28
	millisPerHour = 3600_000.0
)

// Renewal implements pb.HistoryServer.
func (s *Service) Renewal(ctx context.Context, req *pb.RenewalRequest) (*pb.RenewalResponse, error) {
	q, err := historyQuery(&pb.UsageRequest{Tenant: req.GetTenant(), Vendor: req.GetVendor(), Feature: req.GetFeature(), From: req.GetFrom(), To: req.GetTo()})
	if err != nil {
		return nil, err
	}
	zone, err := loadZone(req.GetZone())
	if err != nil {
		return nil, err
	}
	if by := req.GetCostBy(); !slices.Contains([]string{"", "group", "host_group", "project", "user"}, by) {
		return nil, apierror.Invalid("cost_by must be group, host_group, project or user")
	}
	if s.AwaitPrices != nil {
		s.AwaitPrices(ctx, q.Tenant)
	}
	report := &renewal{features: map[featureKey]*featureUse{}, named: map[featureKey]featureKey{}, users: map[string]int{},
		prices: &prices{node: s.node, known: map[featureKey]*int64{}}}
	s.node.ReadStale(func(b *lease.Ledger) {
		for _, c := range b.Capacities(q.Tenant) {
			vendorUnknown := c.Mirrored && c.Vendor == lease.UnknownVendor
			vendorMatches := q.Vendor == "" || q.Vendor == c.Vendor || vendorUnknown
			if vendorMatches && (q.Feature == "" || q.Feature == c.Feature) {
				f := report.feature(featureKey{c.Tenant, c.Vendor, c.Feature, ""})
				f.licensed = append(f.licensed, c)
				if c.Mirrored {
					report.named[featureKey{c.Tenant, lease.UnknownVendor, c.Feature, ""}] = featureKey{c.Tenant, c.Vendor, c.Feature, ""}
				}
			}
		}
	})
	answer := &pb.RenewalResponse{}
	return answer, s.read(ctx, s.historySlots, func(r reader) error {
		to := min(cmp.Or(q.To, r.Now()), r.Now())
		q.From = min(max(cmp.Or(q.From, to-renewalPeriod), 1), to)
		if r.Start(&q.Filter) < to {
			q.From = max(q.From, r.Start(&q.Filter))
		}
		q.Parts = []hv1.Part{hv1.Part_PART_TIMELINE, hv1.Part_PART_VERSION, hv1.Part_PART_USER}
		if req.GetCostBy() != "" {
			q.Cuts = calendarUnits["month"].edges(q.From, to, zone, maxMonths)
			if q.Cuts == nil {
				return apierror.Invalid(fmt.Sprintf("costs can be computed for at most %d months; use a shorter time range", maxMonths))
			}
			report.costs = newCostReport(report, groupings[req.GetCostBy()], q.Cuts, zone)
			q.Parts = slices.Compact(append(q.Parts, report.costs.by))
		}
		c, err := r.Summarize(q, report.add)
		if err == nil && report.costs != nil {
			answer.Costs, err = report.costs.finish()
		}
		report.missing = missingUsage(c)
		for k, f := range report.features {
			if k.vendor == lease.UnknownVendor && q.Vendor != "" && q.Vendor != k.vendor { // no log says that it is this vendor's
				delete(report.features, k)
			}
			gaps, gapsErr := r.externalGapsOf(c, k)
			f.lowerBound = len(gaps) > 0
			err = cmp.Or(err, gapsErr)
			f.barelyObserved = f.mirroredSeats() != 0 && r.Observed(history.Filter{Tenant: k.tenant, Vendor: k.vendor}, gaps, q.From, to) < history.Day
		}
		answer.From = decode.FormatDate(q.From)
		answer.To = decode.FormatDate(to)
		answer.Pools = report.pools()
		answer.Coverage, answer.Truncated = r.coverage(c, q.To)
		answer.Notes = report.notes(answer)
		return err
	})
}

// renewal adds up the pieces of a renewal report.
type renewal struct {
	features map[featureKey]*featureUse
	// named has the key under which the use of a mirrored feature counts if its vendor was unknown at the time.
	named   map[featureKey]featureKey
	users   map[string]int // numbers the users
	known   int64          // the milliseconds that have data
	missing int64          // the milliseconds for which this node lacks the records
	prices  *prices
	costs   *costReport // nil unless costs were requested
	// unknownCapacity is true if a feature was used while its number of seats was not recorded.
	// assumedCapacity is true if the current seats of a mirrored pool were used instead.
	unknownCapacity, assumedCapacity bool
}

// featureUse is the use of one vendor's feature.
type featureUse struct {
	licensed []lease.Capacity // by version
	all      poolUse
	versions map[string]*poolUse
	totals   map[string]*hv1.Total // by the licensed version of a lease, or the requested version of a denial
	users    big.Int               // a bit for each user's number
	// lowerBound is true if a third-party license server may have denied requests that have no record.
	lowerBound bool
	// barelyObserved is true for a mirrored feature with less than a day of data. It may well be busy at other times.
	barelyObserved bool
}

func (r *renewal) feature(k featureKey) *featureUse {
	k.version = ""
	if r.features[k] == nil {
		r.features[k] = &featureUse{versions: map[string]*poolUse{}, totals: map[string]*hv1.Total{}}
	}
	return r.features[k]
}

// usedFeature returns the feature that a series belongs to. A mirror's report may not name the vendor of a pool that a debug
// log or a later report names, and the feature then gets one row under that name.
func (r *renewal) usedFeature(s *hv1.Series) *featureUse {
	k := r.keyOf(s)
	unnamed := featureKey{s.Tenant, lease.UnknownVendor, s.Feature, ""}
	if f := r.features[unnamed]; r.features[k] == nil && f != nil && f.mirroredSeats() != 0 {
		delete(r.features, unnamed)
		r.features[k] = f
		r.named[unnamed] = k
	}
	return r.feature(k)
}

// keyOf returns the key of the feature that a series belongs to.
func (r *renewal) keyOf(s *hv1.Series) featureKey {
	k := featureKey{s.Tenant, s.Vendor, s.Feature, ""}
	if r.features[k] != nil {
		return k
	}
	return cmp.Or(r.named[k], k)
}

// mirroredSeats returns the current seats of the feature if it is mirrored, and otherwise 0.
func (f *featureUse) mirroredSeats() (seats int) {
	for _, c := range f.licensed {
		if c.Mirrored {
			seats = lease.AddSeats(seats, c.Seats)
		}
	}
	return seats
}

// unversioned reports whether the feature has use without a version, as in a debug log.
func (f *featureUse) unversioned() bool { return f.totals[""].GetPeak() > 0 }

func (f *featureUse) version(name string) *poolUse {
	if f.versions[name] == nil {
		f.versions[name] = &poolUse{}
	}
	return f.versions[name]
}

func (r *renewal) add(p *history.Piece) error {
	r.known += p.Known(p.From(), p.To())
	for _, s := range p.Series[hv1.Part_PART_TIMELINE] {
		f := r.usedFeature(s)
		use := &f.all
		if s.Version != "" {
			use = f.version(s.Version)
		}
		if seats := f.mirroredSeats(); seats != 0 && s.Version == "" {
			r.assumedCapacity = assumeCapacity(s.Timeline, p.From(), int64(seats)) || r.assumedCapacity
		}
		use.add(p, s.Timeline)
		r.unknownCapacity = r.unknownCapacity || s.Timeline.Peaks != nil && s.Timeline.Capacity == nil
	}
	for _, s := range p.Series[hv1.Part_PART_VERSION] {
		if f := r.features[r.keyOf(s)]; f != nil { // otherwise the feature was only requested, and never licensed
			for _, t := range s.Totals {
				if sum := f.totals[t.Key]; sum != nil {
					addTotal(sum, t)
				} else if t.Peak+t.Shortages > 0 && len(f.totals) < maxVersions {
					f.totals[t.Key] = t
				}
			}
		}
	}
	for _, s := range p.Series[hv1.Part_PART_USER] {
		f := r.features[r.keyOf(s)]
		for _, t := range s.Totals {
			if f == nil || t.Peak == 0 {
				continue
			}
			n, found := r.users[t.Key]
			if !found && len(r.users) < maxSums {
				n = len(r.users)
				r.users[t.Key] = len(r.users)
			}
			if f.users.Bit(n) == 0 {
				f.users.SetBit(&f.users, n, 1)
			}
		}
	}
	if r.costs == nil {
		return nil
	}
	return r.costs.add(p)
}

// maxVersions limits the versions of a feature that a report tells apart, because clients can request any version.
const maxVersions = 10_000

func missingUsage(c history.Coverage) (millis int64) {
	for _, g := range c.Gaps {
		if g.Reason == history.Missing && !g.DenialsOnly {
			millis += int64(g.To - g.From)
		}
	}
	return millis
}

// canRecommend is false if only a small remainder of the period has data, because used features would look unused.
func (r *renewal) canRecommend() bool {
	return r.known > min(r.missing, int64(fewDays*history.Day))
}

func (r *renewal) pools() (rows []*pb.RenewalPool) {
	for _, k := range slices.SortedFunc(maps.Keys(r.features), func(a, b featureKey) int {
		return cmp.Or(cmp.Compare(a.tenant, b.tenant), cmp.Compare(strings.ToLower(a.feature), strings.ToLower(b.feature)), a.compare(b))
	}) {
		rows = append(rows, r.rowsOf(k, r.features[k])...)
	}
	return rows
}

// rowsOf returns the rows of a feature. A renewal often raises the version, so a feature with one licensed version gets a
// single row that includes the use of all versions.
func (r *renewal) rowsOf(k featureKey, f *featureUse) (rows []*pb.RenewalPool) {
	pools := f.pools()
	users := 0
	for _, word := range f.users.Bits() {
		users += bits.OnesCount(uint(word))
	}
	shortfall := f.all.recommended()
	for _, c := range pools {
		use := &f.all
		if len(pools) > 1 {
			use = f.version(c.Version)
		}
		row := &pb.RenewalPool{Tenant: k.tenant, Vendor: k.vendor, Feature: k.feature, Version: c.Version, Seats: int32(max(c.Seats, 0)),
			Uncounted: c.Seats == lease.Unlimited, Expiry: decode.FormatDate(c.Expiry), PaidBy: c.PaidBy,
			SeatsUnknown: len(f.licensed) == 0 && f.unversioned(), LowerBound: f.lowerBound}
		row.ExpiryUnknown = c.ExpiryUnknown || row.SeatsUnknown
		use.describe(row)
		if use.peak > 0 {
			row.Users = uint32(users)
		}
		if row.SeatsUnknown {
			row.HoursAtCapacity = nil
		}
		if c.PaidBy == "" && r.canRecommend() && !f.barelyObserved {
			row.Recommended = new(int32(use.recommended()))
			shortfall -= int64(*row.Recommended)
		}
		rows = append(rows, row)
	}
	if len(rows) == 0 {
		return nil
	}
	// Refused requests are known only for the feature as a whole. The newest version can serve all of them.
	if newest := rows[len(rows)-1]; shortfall > 0 && newest.Recommended != nil && f.all.refused {
		*newest.Recommended += int32(shortfall)
	}
	for version, t := range f.totals {
		rowFor(rows, func(x *pb.RenewalPool) bool { return x.Version == version }).Checkouts += uint32(t.Checkouts)
		rowFor(rows, func(x *pb.RenewalPool) bool { return x.Seats > 0 && lease.CompareVersions(version, x.Version) <= 0 }).Denials += uint32(t.Shortages)
	}
	for _, row := range rows {
		r.prices.describe(row)
	}
	return rows
}

// rowFor returns the first row that fits, or else the last one.
func rowFor(rows []*pb.RenewalPool, fits func(*pb.RenewalPool) bool) *pb.RenewalPool {
	if i := slices.IndexFunc(rows, fits); i >= 0 {
		return rows[i]
	}
	return rows[len(rows)-1]
}

// pools returns the versions that get a row, in ascending order.
func (f *featureUse) pools() []lease.Capacity {
	all := slices.Clone(f.licensed)
	for version, use := range f.versions {
		if use.peak > 0 && !slices.ContainsFunc(f.licensed, func(c lease.Capacity) bool { return c.Version == version }) {
			all = append(all, lease.Capacity{Version: version})
		}
	}
	slices.SortFunc(all, func(a, b lease.Capacity) int {
		return cmp.Or(lease.CompareVersions(a.Version, b.Version), cmp.Compare(a.Version, b.Version))
	})
	switch valid := slices.DeleteFunc(slices.Clone(all), func(c lease.Capacity) bool { return c.Seats == 0 }); {
	case len(all) == 0 && f.unversioned():
		return []lease.Capacity{{}}
	case len(valid) == 0:
		return all[max(len(all)-1, 0):]
	case len(valid) == 1:
		return valid
	case f.unversioned(): // the use cannot be divided among the versions
		sum := valid[0]
		for _, c := range valid[1:] {
			sum.Add(c)
		}
		sum.Version = ""
		return []lease.Capacity{sum}
	}
	return slices.DeleteFunc(all, func(c lease.Capacity) bool { return c.Seats == 0 && f.version(c.Version).peak == 0 })
}

func (r *renewal) notes(answer *pb.RenewalResponse) (notes []string) {
	if days := float64(r.known) / float64(history.Day); r.known == 0 {
		notes = append(notes, "The period has no usage data, so no seats are recommended.")
	} else if !r.canRecommend() {
		notes = append(notes, "Most of the period has no usage data, so no seats are recommended. Choose a period that has data.")
	} else if days < fewDays {
		notes = append(notes, "The period has less than four weeks of usage data, which is too little to base a renewal on.")
	}
	if r.canRecommend() && slices.ContainsFunc(slices.Collect(maps.Values(r.features)), func(f *featureUse) bool { return f.barelyObserved }) {
		notes = append(notes, "No seats are recommended for mirrored pools that have less than a day of usage data in the period.")
	}
	if slices.ContainsFunc(answer.Pools, func(p *pb.RenewalPool) bool { return !p.Uncounted && p.Seats > 0 && p.GetRecommended() > p.Seats }) {
		notes = append(notes, "Where more seats are recommended than are licensed, the number is an estimate from the refused requests. Check it with a capacity plan.")
	}
	if slices.ContainsFunc(answer.Pools, (*pb.RenewalPool).GetLowerBound) {
		notes = append(notes, "The denials and recommended seats of mirrored pools are lower bounds, because no debug log covers a part of the period.")
	}
	if r.assumedCapacity {
		notes = append(notes, "A debug log does not state the number of seats. For the time before a pool was mirrored, the report assumes its current number.")
	}
	if r.unknownCapacity {
		notes = append(notes, "The number of licensed seats was not recorded for a part of the period. Hours at capacity leave that part out.")
	}
	if r.costs != nil && !slices.ContainsFunc(answer.Pools, func(p *pb.RenewalPool) bool { return p.Price != nil }) {
		notes = append(notes, "No pool in this report has a price, so there are no costs to divide.")
	}
	return notes
}
