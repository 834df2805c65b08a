package history

import (
	"maps"
	"math"
	"slices"
	"time"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/names"
	"github.com/seatkeeper/seatkeeper/lease/plan"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

const (
	// maxLookBack limits how long before a period a refused request can still count as taking up seats in it.
	maxLookBack = 7 * Day
	// If a period has at least manyShortages true denials, it looks back far enough to see about sampleLeases leases.
	manyShortages = 3
	sampleLeases  = 400
	// recordsPerSlice is how many records of a day are modeled at once. It leaves a plan.Input room for earlier records.
	recordsPerSlice = plan.MaxRecords / 3
)

// finishPools returns the use of each pool in a finished tally, with the seats that its requests needed.
func (r *Reader) finishPools(all *servers, rules func(*hv1.Pool) *plan.Rules) (list []*hv1.PoolUse, err error) {
	t := all.tally
	needs := groupNeeds{}
	count := lease.Date(min(1+all.records/recordsPerSlice, int(Day/Quarter)))
	for i := range count {
		edge := func(i lease.Date) lease.Date { return t.from() + (t.to()-t.from())*i/count }
		x := &needReader{Reader: r, servers: all, from: edge(i), to: edge(i + 1), inputs: map[*server]*plan.Input{},
			passedOn: map[servedRequest][]*server{}, overflows: map[overflow]bool{}}
		if err := x.read(); err != nil {
			return nil, err
		}
		for s, in := range x.inputs {
			if rules != nil {
				if own := rules(s.source); own != nil {
					in.Rules = *own
					if len(s.licensed) == 1 {
						in.Rules = own.Only(lease.Edition{Version: s.licensed[0].version, Variant: s.licensed[0].variant})
					}
				}
			}
			if err := x.measure(s, in, needs); err != nil {
				return nil, err
			}
			delete(x.inputs, s)
		}
	}
	for g, need := range needs {
		g.use.Needs = encodeNeed(*need)
		g.use.DeniedHolders = need.DeniedHolders
		if !maps.Equal(need.Shared, need.Likely) {
			g.use.NeedsIfShared = encodeCurve(need.Shared)
		}
	}
	for _, s := range all.all {
		list = append(list, s.finish()...)
	}
	return list, nil
}

// needReader reads the records from which the needs of a period's requests follow.
type needReader struct {
	*Reader
	servers  *servers
	from, to lease.Date
	inputs   map[*server]*plan.Input
	// passedOn has the servers that denied a request before another one served it.
	passedOn  map[servedRequest][]*server
	overflows map[overflow]bool
	users     names.Stream
}

type servedRequest struct {
	tenant, feature, user string
	served                int64
}

// overflow says that one server has served requests that another had denied.
type overflow struct{ from, to *server }

// lookBack returns the date from which records matter for a period. Had earlier requests been served, they might still hold
// their seats.
func (x *needReader) lookBack(s *server) lease.Date {
	leases := lease.Date(max(s.leases, 1))
	back := 3 * s.leased / leases // few leases are longer
	// The length of a denied request is drawn from the leases. On a day with many denials, those tend to be unusually long.
	if s.shortages >= manyShortages && leases < sampleLeases {
		back = max(back, Day*(sampleLeases/leases))
	}
	return max(min(x.from-back, s.firstWait)-verdictWindow, x.from-maxLookBack, 1)
}

func (x *needReader) read() error {
	first := x.from
	last := max(min(x.to+verdictWindow, x.Now()), x.to)
	for _, s := range x.servers.all {
		if len(s.groups) > 0 {
			x.inputs[s] = &plan.Input{Feature: s.source.Feature, From: max(x.from-verdictWindow, 1), To: last}
			first = min(first, x.lookBack(s))
		}
	}
	if err := x.readAttempts(first, last); err != nil {
		return err
	}
	return x.readLeases(first, last)
}

// eachInput visits the inputs of a record's seats and of their payment.
func (x *needReader) eachInput(p *hv1.Pool, h *hv1.Holder, count, drawn int32, visit func(s *server, u poolUse, count int)) {
	if !x.servers.tally.filter.MatchesHolder(h) {
		return
	}
	for _, u := range usesOf(p, drawn, false) {
		if u.payment {
			count = drawn
		}
		if s := x.servers.find(u); x.inputs[s] != nil {
			visit(s, u, int(count))
		}
	}
}

// readAttempts adds the denials and waits. The input of a feature that has any looks back further.
func (x *needReader) readAttempts(first, last lease.Date) error {
	add := func(d *hv1.Denial) error {
		x.eachInput(x.Locate(d.Index, d.Pool), d.Holder, d.Count, d.Drawn, func(s *server, u poolUse, count int) {
			in := x.inputs[s]
			key := servedRequest{s.source.Tenant, s.source.Feature, x.users.User(s.source.Tenant, d.Holder.User), d.Served}
			if d.Elsewhere && x.from <= lease.Date(d.Served) && len(x.passedOn) < maxCached && !slices.Contains(x.passedOn[key], s) {
				x.passedOn[key] = append(x.passedOn[key], s)
			}
			if d.Capped || d.Elsewhere || lease.Date(d.Date) < x.lookBack(s) {
				return
			}
			in.From = x.lookBack(s)
			record := DenialOf(d)
			record.Count = count
			if u.payment {
				record.Version, record.Variant = "", ""
			}
			in.AddDenial(&record)
		})
		return nil
	}
	f := x.servers.tally.filter
	for day := DayOf(first); day < last; day += Day {
		if err := x.eachDenial(max(day, first), min(day+Day, last), f, true, add); err != nil {
			return err
		}
	}
	return x.countedDenials(inRange(x.dates(first, last)).and("queued != 0").ofPools(f, true), true, add)
}

// readLeases adds the leases. Their spans arrive from the newest to the oldest, so a lease is complete at its grant.
func (x *needReader) readLeases(first, last lease.Date) error {
	type leaseKey struct {
		log, start int64
		id         uint64
	}
	incomplete := map[leaseKey]span{}
	for day := DayOf(last - 1); day >= DayOf(first); day -= Day {
		q, wanted := x.queryOf(day)
		if !wanted {
			continue
		}
		err := x.spans(q, func(s span) error {
			key := leaseKey{min(s.Index, 0), s.Start, s.Id}
			if later, found := incomplete[key]; found && later.Count == s.Count {
				later.from = s.from
				s = later
			} else if found { // a booking has shrunk, or a lease has outlived its booking
				x.addLease(later)
			}
			incomplete[key] = s
			if s.from == lease.Date(s.Start) {
				delete(incomplete, key)
				x.addLease(s)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	for _, s := range incomplete {
		x.addLease(s)
	}
	return nil
}

// queryOf returns the query for the leases of a day that any input needs.
func (x *needReader) queryOf(day lease.Date) (q spanQuery, wanted bool) {
	f := *x.servers.tally.filter
	f.features = []string{}
	q = spanQuery{day: day, from: math.MaxInt64, columns: leaseColumns, live: func(*hv1.Lease) bool { return true }}
	for _, in := range x.inputs {
		if in.From < day+Day && day < in.To {
			f.features = append(f.features, in.Feature)
			q.from = min(q.from, in.From)
			q.to = max(q.to, in.To)
		}
	}
	q.recent, q.features = f.recent, f.features
	q.where = func(w where) where { return w.ofPools(&f, true) }
	return q, len(f.features) > 0
}

func (x *needReader) addLease(l span) {
	x.eachInput(x.Locate(l.Index, l.Pool), l.Holder, l.Count, l.Drawn, func(s *server, u poolUse, count int) {
		in := x.inputs[s]
		if l.until < in.From || l.from >= in.To {
			return
		}
		record := UsageOf(l.Lease)
		record.Count = count
		record.Version, record.Variant = s.editionOf(u).version, s.editionOf(u).variant
		if u.payment {
			record.Charge = l.SharedPayment
		}
		// A debug log or a gap can hide the beginning or the end of a lease.
		if l.from > in.From {
			record.StartDate = l.from
		}
		record.EndDate = l.until
		if record.Reason == 0 && (l.Ending == ended || l.until < in.To) {
			record.Reason = lease.ReleasedNormal
		}
		for _, from := range x.passedOn[servedRequest{s.source.Tenant, s.source.Feature, x.users.User(s.source.Tenant, l.Holder.User), l.Start}] {
			if from != s && lease.Date(l.Start) < x.to {
				x.overflows[overflow{from, s}] = true
			}
		}
		if l.Index < 0 && l.SharedSeat == 0 {
			in.AddLeaseWithoutRule(&record)
		} else {
			in.AddLease(&record)
		}
	})
}

// measure adds the needs of a server's requests to those of its groups.
func (x *needReader) measure(s *server, in *plan.Input, needs groupNeeds) error {
	shared, deniedHolders := in.WithSharedSeats(x.from, x.to)
	model, err := plan.NewModel(in)
	var sharedModel *plan.Model
	if err == nil && shared != nil {
		sharedModel, err = plan.NewModel(shared)
	}
	if err != nil {
		return err
	}
	for key, g := range s.groups {
		sel := plan.Selection{From: x.from, To: x.to}
		if key.level != ofServer {
			sel.Keep = func(version, variant string, served bool) bool {
				return slices.Contains(s.keys(edition{version, variant}, !served), key)
			}
		}
		need, err := model.Need(x.ctx, sel)
		if err != nil {
			return err
		}
		if sharedModel != nil {
			ifShared, err := sharedModel.Need(x.ctx, sel)
			if err != nil {
				return err
			}
			need.Shared = ifShared.Likely
		}
		need.DeniedHolders = deniedHolders
		needs.add(g, need)
		if key.level == ofServer {
			x.countForNextServers(s, need.Likely.Sum(), needs)
		}
	}
	return nil
}

// countForNextServers adds a server's requests to the servers that take its overflow, as requests that need none of their
// seats. The target then applies to the search path as a whole, and not to the few requests that reach its end.
func (x *needReader) countForNextServers(s *server, requests plan.Requests, needs groupNeeds) {
	none := plan.Curve{0: requests}
	for o := range x.overflows {
		if o.from == s {
			needs.add(o.to.groups[groupKey{level: ofServer}], plan.Need{Likely: none, Low: none, High: none, Shared: none})
		}
	}
}

type groupNeeds map[*group]*plan.Need

func (needs groupNeeds) add(g *group, need plan.Need) {
	if needs[g] == nil {
		needs[g] = &plan.Need{}
	}
	needs[g].Add(need)
}

// UsageOf converts a lease record for the model of demand.
func UsageOf(l *hv1.Lease) lease.UsageRecord {
	p := l.Pool
	return lease.UsageRecord{Lease: lease.ID(l.Id), Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version, Variant: p.Variant,
		Count: int(l.Count), Session: SessionOf(l.Session), Principal: PrincipalOf(l.Holder), StartDate: lease.Date(l.Start), EndDate: lease.Date(l.Date),
		Reason: lease.Release(l.Reason), Charge: l.SharedSeat, InstanceID: l.InstanceId, Wait: time.Duration(l.Wait) * time.Millisecond}
}

// DenialOf converts the record of a denial or a wait for the model of demand.
func DenialOf(d *hv1.Denial) usage.Denial {
	p := d.Pool
	return usage.Denial{Date: lease.Date(d.Date), Tenant: p.Tenant, Vendor: p.Vendor, Feature: p.Feature, Version: p.Version, Variant: p.Variant,
		Count: int(d.Count), Session: SessionOf(d.Session), Principal: PrincipalOf(d.Holder), Reason: lease.Reason(d.Reason), Final: d.Final,
		Retry: d.Retry, Served: lease.Date(d.Served), Queued: lease.Date(d.Queued), InstanceID: d.InstanceId, Wait: time.Duration(d.Wait) * time.Millisecond}
}

func encodeNeed(need plan.Need) (list []*hv1.Needs) {
	curves := []plan.Curve{need.Likely, need.Low, need.High}
	if maps.Equal(need.Likely, need.Low) && maps.Equal(need.Likely, need.High) {
		curves = curves[:min(1, len(need.Likely))]
	}
	for _, c := range curves {
		list = append(list, encodeCurve(c))
	}
	return list
}

func encodeCurve(c plan.Curve) *hv1.Needs {
	encoded := &hv1.Needs{}
	for _, seats := range slices.Sorted(maps.Keys(c)) {
		encoded.Seats = append(encoded.Seats, int64(seats))
		encoded.Interactive = append(encoded.Interactive, c[seats].Interactive)
		encoded.Batch = append(encoded.Batch, c[seats].Batch)
	}
	return encoded
}

func decodeCurve(encoded *hv1.Needs) plan.Curve {
	c := make(plan.Curve, len(encoded.Seats))
	for i, seats := range encoded.Seats {
		c.Add(int(seats), plan.Requests{Interactive: encoded.Interactive[i], Batch: encoded.Batch[i]})
	}
	return c
}

// NeedOf returns the needs of a pool's requests.
func NeedOf(u *hv1.PoolUse) plan.Need {
	if len(u.Needs) == 0 {
		return plan.Need{DeniedHolders: u.DeniedHolders}
	}
	likely := decodeCurve(u.Needs[0])
	need := plan.Need{Likely: likely, Low: likely, High: likely, Shared: likely, DeniedHolders: u.DeniedHolders}
	if len(u.Needs) == 3 {
		need.Low = decodeCurve(u.Needs[1])
		need.High = decodeCurve(u.Needs[2])
	}
	if u.NeedsIfShared != nil {
		need.Shared = decodeCurve(u.NeedsIfShared)
	}
	return need
}
