package reports

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Defaults and limits of concurrency reports.
const (
	defaultStep = 15 * time.Minute
	maxStep     = 365 * 24 * time.Hour
	// maxPoints limits the size of a response. The limit is enough for one day of data on 300 features, in five-minute
	// steps.
	maxPoints = 100_000
)

var errTooManyPoints = apierror.Invalid(fmt.Sprintf(
	"the report is too large: it exceeds the limit of %d points; use longer steps or a shorter time range, or specify a feature", maxPoints))

// Concurrency implements pb.HistoryServer.
func (s *Service) Concurrency(ctx context.Context, req *pb.ConcurrencyRequest) (*pb.ConcurrencyResponse, error) {
	q, err := historyQuery(req)
	if err != nil {
		return nil, err
	}
	if q.From == 0 {
		return nil, apierror.Invalid("from is missing; specify the start of the time range")
	}
	next, zone, err := stepOf(req)
	if err != nil {
		return nil, err
	}
	answer := &pb.ConcurrencyResponse{}
	return answer, s.read(ctx, &s.historySlots, req.GetTenant(), func(r reader) error {
		q.Parts = []hv1.Part{hv1.Part_PART_TIMELINE}
		q.Steps = next.edges(q.From, cmp.Or(q.To, max(r.Now(), q.From+1)), zone, maxPoints)
		if q.Steps == nil {
			return errTooManyPoints
		}
		chart := &chart{edges: q.Steps, known: make([]int64, len(q.Steps)-1), lines: map[featureKey]*line{}, byVersion: req.GetByVersion(), unused: q.Feature != ""}
		c, err := r.Summarize(q, chart.add)
		answer.Coverage, answer.Truncated = r.coverage(c, q.To)
		for k, l := range chart.lines {
			gaps, gapsErr := r.externalGapsOf(c, k)
			l.stale = staleTime(gaps)
			logged, loggedErr := r.LoggedTime(k.tenant, k.vendor, k.feature)
			l.unobserved = chart.unobserved(l, logged)
			err = cmp.Or(err, gapsErr, loggedErr)
		}
		answer.Points = chart.points()
		return err
	})
}

// stepOf returns the function that finds the start of the next step.
func stepOf(req *pb.ConcurrencyRequest) (calendarUnit, *time.Location, error) {
	zone, err := loadZone(req.GetZone())
	unit, known := calendarUnits[req.GetUnit()]
	switch {
	case err != nil:
		return nil, nil, err
	case req.GetUnit() != "" && !known:
		return nil, nil, apierror.Invalid(fmt.Sprintf("unknown unit %.40q; use day, week or month", req.GetUnit()))
	case known && req.GetStepMs() != 0:
		return nil, nil, apierror.Invalid("unit and step_ms cannot be combined; specify one of them")
	case known:
		return unit, zone, nil
	case req.GetZone() != "":
		return nil, nil, apierror.Invalid("zone applies only to a calendar unit; specify unit, or omit zone")
	}
	step := cmp.Or(time.Duration(min(req.GetStepMs(), uint64(maxStep.Milliseconds())))*time.Millisecond, defaultStep)
	return func(t time.Time) time.Time { return t.Add(step) }, zone, nil
}

// chart adds up the pieces of a concurrency report.
type chart struct {
	edges     []lease.Date
	known     []int64        // the milliseconds of each step that have data
	covered   history.Ranges // the time of the pieces
	unserved  history.Ranges // the time in which the cluster did not serve, so that only debug logs have data
	lines     map[featureKey]*line
	drawn     int // the number of lines that have steps
	byVersion bool
	unused    bool // also list the features that are licensed but were not used
}

type line struct {
	steps    []step // nil until the feature is used
	capacity capacityHistory
	stale    history.Ranges // when a mirror had no current report about the feature
	// unobserved is the time without data about this feature, even if other features have some.
	unobserved history.Ranges
}

type step struct{ peak, charged, denials int64 }

// stepAt returns the step that contains a date, or -1.
func (c *chart) stepAt(date lease.Date) int {
	if i := sort.Search(len(c.edges), func(i int) bool { return c.edges[i] > date }); i < len(c.edges) {
		return i - 1
	}
	return -1
}

// unobserved returns the time in which neither the cluster nor a debug log saw the use of a feature. A feature of a third-party
// server is seen by the cluster only while a mirror reports its seats.
func (c *chart) unobserved(l *line, logged history.Ranges) (unknown history.Ranges) {
	unseen := c.unserved
	if len(logged) > 0 {
		var mirrored history.Ranges
		for _, p := range l.capacity {
			mirrored = mirrored.With(history.Dates(p.from, p.to))
		}
		for _, r := range mirrored.Lacking(history.Dates(c.edges[0], c.edges[len(c.edges)-1])) {
			unseen = unseen.With(r)
		}
	}
	for _, r := range unseen {
		unknown = append(unknown, logged.Lacking(r)...)
	}
	return unknown
}

// knownOf returns how many milliseconds of a step have data about a feature.
func (c *chart) knownOf(l *line, i int) int64 {
	if len(l.unobserved) == 0 {
		return c.known[i]
	}
	var known int64
	for _, r := range c.covered.Within(history.Dates(c.edges[i], c.edges[i+1])) {
		for _, observed := range l.unobserved.Lacking(r) {
			from, to := observed.Span()
			known += int64(to - from)
		}
	}
	if known == 0 && l.steps[i] != (step{}) { // an old history can have use without capacities
		return c.known[i]
	}
	return min(known, c.known[i])
}

func (c *chart) add(p *history.Piece) error {
	c.covered = c.covered.With(history.Dates(p.From(), p.To()))
	for _, g := range p.Gaps {
		if g.Reason == history.NotStarted || g.Reason == history.Outage {
			c.unserved = c.unserved.With(history.Dates(g.From, g.To))
		}
	}
	to := make([]int, len(p.Edges)-1) // the chart's step for each step of the piece
	for i := range to {
		to[i] = c.stepAt(max(p.Edges[i], min(c.edges[0], p.Edges[i+1]-1)))
		if to[i] >= 0 {
			c.known[to[i]] += p.Known(p.Edges[i], p.Edges[i+1])
		}
	}
	for _, s := range p.Series[hv1.Part_PART_TIMELINE] {
		if (s.Version != "") != c.byVersion {
			continue
		}
		l := c.lines[keyOf(s)]
		t := s.Timeline
		if l == nil {
			l = &line{}
			c.lines[keyOf(s)] = l
		}
		l.capacity.add(t.Capacity, p.To())
		for i, n := range to {
			if n < 0 {
				continue
			}
			if l.steps == nil && !c.unused && at(t.Peaks, i)+at(t.Denials, i) == 0 {
				continue
			}
			if l.steps == nil {
				c.drawn++
				if c.drawn*len(c.known) > maxPoints {
					return errTooManyPoints
				}
				l.steps = make([]step, len(c.known))
			}
			x := &l.steps[n]
			x.peak = max(x.peak, at(t.Peaks, i))
			x.charged += at(t.Charged, i)
			x.denials += at(t.Denials, i)
		}
	}
	return nil
}

func (c *chart) points() (points []*pb.ConcurrencyPoint) {
	for _, k := range slices.SortedFunc(maps.Keys(c.lines), featureKey.compare) {
		l := c.lines[k]
		for i, x := range l.steps {
			known := c.knownOf(l, i)
			p := &pb.ConcurrencyPoint{Tenant: k.tenant, Vendor: k.vendor, Feature: k.feature, Version: k.version, Start: encode.Date(c.edges[i]),
				Peak: int32(x.peak), Mean: float64(x.charged) / float64(max(known, 1)), Denials: uint32(x.denials), NoData: known == 0}
			if x.peak == 0 && l.stale != nil && len(l.stale.Lacking(history.Dates(c.edges[i], c.edges[i+1]))) == 0 {
				p.NoData = true
			}
			if seats, known := l.capacity.highest(c.edges[i], c.edges[i+1]); known {
				p.Capacity = new(int32(seats))
			}
			points = append(points, p)
		}
	}
	return points
}

// capacityHistory lists the periods in which a number of licensed seats was recorded, oldest first.
type capacityHistory []capacityPeriod

type capacityPeriod struct {
	from, to lease.Date
	seats    int64
}

// add appends the capacity of a piece that ends at the given date.
func (h *capacityHistory) add(steps []*hv1.Step, end lease.Date) {
	for i, s := range steps {
		p := capacityPeriod{lease.Date(s.Date), end, s.Seats}
		if i+1 < len(steps) {
			p.to = lease.Date(steps[i+1].Date)
		}
		if n := len(*h); n > 0 && (*h)[n-1].to == p.from && (*h)[n-1].seats == p.seats {
			(*h)[n-1].to = p.to
		} else {
			*h = append(*h, p)
		}
	}
}

// highest returns the highest number of seats in a period. The result is unknown if the feature was uncounted.
func (h capacityHistory) highest(from, to lease.Date) (seats int64, known bool) {
	for _, p := range h[sort.Search(len(h), func(i int) bool { return h[i].to > from }):] {
		if p.from >= to {
			break
		}
		if p.seats == lease.Unlimited {
			return 0, false
		}
		seats = max(seats, p.seats)
		known = true
	}
	return seats, known
}
