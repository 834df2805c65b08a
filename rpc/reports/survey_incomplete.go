package reports

import (
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A server denies a request for lack of seats only while seats are in use. This file finds the days on which a debug log
// shows such a denial and no checkout, and the time around them for which the log is therefore no evidence.

// manyContradictions is the number of days from which such denials show a demand that the remaining days may lack.
const manyContradictions = 3

// load is what the days of a feature show about the completeness of its log.
type load struct {
	// busy has the days with a checkout, and those on which the report leaves out some records.
	busy    history.Ranges
	denials []idleDenial
	peak    int // of the pieces so far
}

// idleDenial is a day with a denial for lack of seats, but without a checkout. Seats may seem to be in use, because a log that
// hides checkouts also hides their check-ins.
type idleDenial struct {
	day         history.Range
	inUse       int
	earlierPeak int  // up to and including the day
	need        int  // enough for the smallest request beside the seats in use
	reserves    bool // need includes the seats that the policy reserves
}

// noteLoad records a piece of the history. It must also see the pieces that the report leaves out.
func (s *survey) noteLoad(p *history.Piece) {
	day := history.Dates(p.From(), p.To())
	markBusy := func(pool *hv1.Pool) {
		l := &s.find(pool).load
		l.busy = l.busy.With(day)
	}
	for _, pool := range p.Excepted {
		markBusy(pool)
	}

	excluded := s.exclusions.has((p.From() + p.To()) / 2)
	for _, u := range p.Pools {
		if !u.OfServer || u.Total.GetPeak()+u.Total.GetCheckouts()+u.Total.GetShortages() == 0 {
			continue
		}
		l, inUse := &s.find(u.Pool).load, int(u.Total.GetPeak())
		l.peak = max(l.peak, inUse)
		switch {
		case u.Total.GetCheckouts() > 0:
			markBusy(u.Pool)
		case u.Total.GetShortages() > 0 && !excluded:
			if needs := slices.Sorted(maps.Keys(history.NeedOf(u).Likely)); len(needs) > 0 {
				reserves := s.find(u.Pool).rules != nil && !slices.Contains(p.WithoutRules, u.Pool)
				l.denials = append(l.denials, idleDenial{day, inUse, l.peak, needs[0], reserves})
			}
		}
	}
}

// contradictions returns the days on which a pool denied a request that it would have granted if its log were complete.
func (s *survey) contradictions(x *row) (days []history.Range) {
	f := x.feature
	if len(f.load.denials) == 0 {
		return nil
	}
	byPolicy := s.reservedByPolicy(x)
	reserved := max(byPolicy, s.reservedOnServer(x))
	for _, d := range f.load.denials {
		if d.reserves {
			d.need -= byPolicy
		}
		// The need can be below the seats in use, because its model also gives seats to earlier denied requests.
		wanted := max(d.need, d.inUse+1)
		if wanted <= x.certainSeats(d, reserved)-reserved && len(f.load.busy.Within(d.day)) == 0 {
			days = append(days, d.day)
		}
	}
	return days
}

// certainSeats returns how many seats each pool of a row had at least on the day of a denial. A log does not say which pool
// denied a request, so the smallest one counts.
func (x *row) certainSeats(d idleDenial, reserved int) int {
	from, to := d.day.Span()
	if seats, recorded := x.feature.smallestRecordedPool(from, to); recorded {
		return seats
	}

	seats, entered := x.enteredSeats(from, to)
	switch {
	case x.SeatsUnknown && entered:
		return seats
	case x.SeatsUnknown && d.inUse == 0:
		return max(d.earlierPeak, 1)
	case x.SeatsUnknown: // those in use may have been all seats of a version
		return 0
	case !entered: // today's seats may have been bought later, unless the log has already shown them
		seats = max(d.earlierPeak, reserved+1)
	}

	today := 0
	for _, c := range x.feature.licensed {
		today = fewerSeats(today, c.Seats)
	}
	return min(seats, today)
}

// smallestRecordedPool returns the fewest seats that the history has for a pool of the feature between two dates.
func (f *featureUse) smallestRecordedPool(from, to lease.Date) (seats int, recorded bool) {
	for _, use := range f.pools {
		for _, p := range use.capacity {
			if p.from < to && from < p.to {
				seats, recorded = fewerSeats(seats, int(p.seats)), true
			}
		}
	}
	return seats, recorded
}

// fewerSeats returns the smaller of two pools. It ignores an empty or uncounted one, which is never full.
func fewerSeats(smallest, seats int) int {
	if seats > 0 && (smallest == 0 || seats < smallest) {
		return seats
	}
	return smallest
}

// enteredSeats returns the seats that the products of a pool had both at the start and at the end of a day.
func (x *row) enteredSeats(from, to lease.Date) (seats int, entered bool) {
	for _, tier := range x.tiers {
		p := tier.product
		if first, known := p.SeatsBefore(from + 1); known && p.OwnedBefore(from+1) {
			last, _ := p.SeatsBefore(to)
			seats, entered = seats+min(first, last), true
		}
	}
	return seats, entered
}

// incompleteTime returns the part of the logged time that denials contradict, and says so in the pool's row.
func (s *survey) incompleteTime(x *row, r reader, logged history.Ranges) (incomplete history.Ranges, err error) {
	own := s.contradictions(x)
	count, hidden := 0, false
	for _, idle := range logged.Without(x.feature.load.busy) {
		days := within(own, idle)
		silent, err := s.silentTime(x, r, idle)
		if err != nil {
			return nil, err
		}
		hidden = hidden || len(silent) > 0
		if len(days) > 0 && len(x.feature.load.busy) > 0 {
			// The seats that the log lacks may have been taken at any time since the last use. They were free for the next one.
			idle.Through = days[len(days)-1].Through
		}
		if len(days) > 0 {
			silent = silent.Union(logged.Within(idle))
		}
		if silent.Length() >= history.MinSilence {
			count += len(days)
		}
		incomplete = incomplete.Union(silent)
	}
	if incomplete.Length() < history.MinSilence {
		return incomplete, nil
	}

	from, _ := incomplete[0].Span()
	_, to := incomplete[len(incomplete)-1].Span()
	say := x.remark
	if hidden || count >= manyContradictions {
		say = x.warn
	}
	say("%g days from %s to %s do not count, because the debug log of %s shows no checkouts although requests were denied for lack of seats. "+
		"Check its options file for NOLOG IN, NOLOG OUT, and reservations that the policy lacks. To remove this warning, exclude that period.",
		inDays(incomplete.Length()), dayText(from), dayText(to-1), x.Vendor)
	return incomplete, nil
}

// silentTime returns the long parts of a pool's idle time in which its daemon logged no use of any feature, although denials
// show that it had some. NOLOG hides the checkouts of all features, including those without a denial.
func (s *survey) silentTime(x *row, r reader, idle history.Range) (silent history.Ranges, err error) {
	if !isLong(idle) {
		return nil, nil
	}
	d, err := s.daemonOf(x, r)
	if err != nil {
		return nil, err
	}
	for _, quiet := range d.busy.Lacking(idle) {
		if isLong(quiet) && len(within(d.contradictions, quiet)) > 0 {
			silent = silent.With(quiet)
		}
	}
	return silent, nil
}

func isLong(period history.Range) bool { return history.Ranges{period}.Length() >= history.MinSilence }

// within returns the days that touch a period.
func within(days []history.Range, period history.Range) []history.Range {
	return slices.DeleteFunc(slices.Clone(days), func(day history.Range) bool { return len(history.Ranges{day}.Within(period)) == 0 })
}

// daemon adds up the features of one vendor on one server.
type daemon struct {
	busy           history.Ranges
	contradictions []history.Range
}

type daemonKey struct{ tenant, vendor, server string }

// daemonOf returns the daemon of a pool. A report about one feature must read the vendor's other features for that.
func (s *survey) daemonOf(x *row, r reader) (*daemon, error) {
	key := daemonKey{x.Tenant, x.Vendor, x.Server}
	if d := s.daemons[key]; d != nil {
		return d, nil
	}
	if s.daemons == nil {
		s.daemons = map[daemonKey]*daemon{}
	}
	whole := s
	if s.query.Feature != "" {
		var err error
		if whole, err = s.ofVendor(x.Vendor); err != nil {
			return nil, err
		}
		if _, _, err = whole.run(r, func(*history.Piece) error { return nil }); err != nil {
			return nil, err
		}
	}

	d := entry(s.daemons, key)
	for _, p := range whole.all {
		sameServer := p.Server == x.Server || history.SameServer(p.Server, x.Server)
		if p.feature != nil && p.Tenant == x.Tenant && p.Vendor == x.Vendor && sameServer {
			d.busy = d.busy.Union(p.feature.load.busy)
			d.contradictions = append(d.contradictions, whole.contradictions(p)...)
		}
	}
	return d, nil
}

// vendorRequest is a request without its feature, for one vendor.
type vendorRequest struct {
	surveyRequest
	vendor string
}

func (vendorRequest) GetFeature() string  { return "" }
func (r vendorRequest) GetVendor() string { return r.vendor }

// ofVendor returns a survey of the same period for all features of a vendor.
func (s *survey) ofVendor(vendor string) (*survey, error) {
	whole, err := s.service.newSurvey(s.query.Tenant, vendorRequest{s.request, vendor})
	if err == nil {
		whole.query.From, whole.query.To = s.query.From, s.query.To
		whole.query.Rules = nil // the needs under reservations can take minutes
	}
	return whole, err
}
