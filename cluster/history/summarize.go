package history

import (
	"errors"
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
)

// Query selects the usage that a report adds up. A bound of 0 leaves that end of the period open.
type Query struct {
	Filter
	From, To lease.Date
	Parts    []hv1.Part
	Scope    Scope
	// Cuts lists dates in ascending order that no piece may span, such as the starts of months.
	Cuts []lease.Date
	// Steps lists the edges of the steps of a report that needs only timelines, in ascending order. No step of a piece
	// spans one of these edges, but a piece may extend beyond the period. Without Steps, a piece has 15-minute steps.
	Steps []lease.Date
	// Stored makes every piece a whole stored summary, even that of an unfinished day.
	Stored bool
	// Pools adds the use of each pool to the pieces. Rules, if set, returns the rules for the requests of a feature on one
	// server, or nil if they do not change its need.
	Pools bool
	Rules func(*hv1.Pool) *plan.Rules

	lastDays recentLeases
}

// Piece is the usage of a period within one UTC day.
type Piece struct {
	// Edges are the edges of the timelines' steps, including the start and the end of the piece.
	Edges  []lease.Date
	Series map[hv1.Part][]*hv1.Series
	Pools  []*hv1.PoolUse
	// Excepted lists the pools in which the query's ExceptUsers have records.
	Excepted []*hv1.Pool
	// WithoutRules lists the pools whose need ignores the query's Rules, because the day's records are gone.
	WithoutRules []*hv1.Pool
	// Kept is true if the piece had to compute needs under the query's Rules, and the next report will find them.
	Kept   bool
	Gaps   []Gap
	logged Ranges
	window *window
}

// From returns the start of the piece.
func (p *Piece) From() lease.Date { return p.Edges[0] }

// To returns the end of the piece.
func (p *Piece) To() lease.Date { return p.Edges[len(p.Edges)-1] }

// Known returns how many milliseconds between two dates of the piece have data.
func (p *Piece) Known(from, to lease.Date) int64 {
	if p.window == nil {
		p.window = newWindow(p.Edges, p.Gaps, p.logged)
	}
	return p.window.time(from, to)
}

// mergesNames reports whether the piece counts some users, hosts or other names as Other.
func (p *Piece) mergesNames() bool {
	for _, list := range p.Series {
		for _, s := range list {
			if slices.ContainsFunc(s.Totals, func(t *hv1.Total) bool { return t.Key == Other }) {
				return true
			}
		}
	}
	return false
}

// maxStepValues limits the values in all timelines of a piece whose steps the caller chose.
const maxStepValues = 2_000_000

// ErrTooManySteps is returned if the timelines of one day would take too much memory.
var ErrTooManySteps = errors.New("too many steps")

// Summarize visits the pieces of a period, oldest first. It reads a day's stored summary where it can, and otherwise the
// day's records. Its memory therefore does not depend on the length of the period. The pieces can spell a name in
// several ways, which RowsOf merges.
func (r *Reader) Summarize(q Query, visit func(*Piece) error) (Coverage, error) {
	if err := r.findHolders(&q.Filter, q.From); err != nil {
		return Coverage{}, err
	}

	to := r.end(q.To)
	c, err := r.coverage(&q.Filter, q.From, to, true)
	if err != nil {
		return c, err
	}
	oldest := DayOf(min(r.oldestRecord(Usage), r.oldestRecord(Denials)))
	switch day, err := r.number("SELECT min(day) FROM summaries"); {
	case err != nil:
		return c, err
	case day != 0:
		oldest = min(oldest, lease.Date(day))
	}
	if q.From < oldest {
		gaps, err := r.recordGaps(&q.Filter, q.From, min(oldest, to), Usage)
		if err != nil {
			return c, err
		}
		c.Add(append(gaps, r.logGaps(&q.Filter, q.From, min(oldest, to), Usage)...)...)
	}
	// A summary does not say whether it had all records of the logs.
	c.Add(slices.DeleteFunc(r.logGaps(&q.Filter, q.From, to, Usage, Denials), func(g Gap) bool { return g.Reason != Missing })...)
	for from := max(q.From, oldest, r.Start(&q.Filter)); from < to; {
		until := min(DayOf(from)+Day, to)
		if i, _ := slices.BinarySearch(q.Cuts, from+1); i < len(q.Cuts) {
			until = min(until, q.Cuts[i])
		}
		p, err := r.piece(&q, from, until, &c)
		if err != nil {
			return c, err
		}
		if p != nil {
			for _, g := range p.Gaps {
				g.From, g.To = max(g.From, from), min(g.To, until)
				if g.From < g.To && g.Reason != NotStarted {
					c.Add(g)
				}
			}
			c.NamesMerged = c.NamesMerged || p.mergesNames()
			if p.lacksNames() {
				c.NamesFrom = p.To()
			}
			if err := visit(p); err != nil {
				return c, err
			}
		}
		from = until
	}
	gaps, err := r.gapAfter(to)
	c.Add(gaps...)
	c.sortGaps()
	return c, err
}

// gapAfter returns the gap later on the same day that hides some of the use before a date, if there is one. A lease is
// recorded when it ends or at midnight, so the leases that ended in such a gap are missing altogether.
func (r *Reader) gapAfter(date lease.Date) ([]Gap, error) {
	if date%Day == 0 || !r.Covered[Usage].contains(Before(date)) {
		return nil, nil
	}
	for _, gap := range r.lacking(Usage, r.dates(date, DayOf(date)+Day)) {
		if from, to := gap.Span(); from < to {
			backedUp, err := r.number("SELECT 1 FROM outages WHERE date = ? AND until = date", gap.After.Date)
			if err != nil || backedUp != 0 {
				return nil, err
			}
			return []Gap{{From: from, To: to, Reason: Missing}}, nil
		}
	}
	return nil, nil
}

// piece returns the usage of a period within one day. It returns nil if the day has been rounded to another period.
func (r *Reader) piece(q *Query, from, to lease.Date, c *Coverage) (*Piece, error) {
	day := DayOf(from)
	head, err := r.summary(day, hv1.Part_PART_UNSPECIFIED)
	if err != nil {
		return nil, err
	}
	if day < r.oldestRecord(Denials) { // the counts have been deleted
		for _, s := range head.GetSeries() {
			if err := r.addOmissions(c, &q.Filter, []Omission{{s.Tenant, s.Vendor, s.Feature, Dates(from, to)}}); err != nil {
				return nil, err
			}
		}
	}
	if head == nil || q.selectsHolders() {
		return r.pieceOfRecords(q, from, to)
	}
	if q.Stored {
		p, _, err := r.pieceOfSummary(q, head)
		return p, err
	}
	edges := q.edges(from, to)
	start := r.Start(&q.Filter)
	whole := from <= max(day, start) && to == day+Day
	aligned := !slices.ContainsFunc(edges, func(e lease.Date) bool { return e%Quarter != 0 && e != start })
	hasRecords := r.lacking(Usage, Dates(day, day+Day)).Length() <= missingUsage(head) && len(r.logs.lacking(Usage, Dates(day, day+Day))) == 0
	current := head.Lacking <= r.lackingFor(day, r.Now())
	summaryServes := current && aligned && (whole || q.Steps != nil)
	if hasRecords && !summaryServes {
		return r.pieceOfRecords(q, from, to)
	}
	p, exact, err := r.pieceOfSummary(q, head)
	if rounded := !aligned || q.Steps == nil && !whole; rounded && exact && day >= max(r.Deleted[Usage], r.expired) {
		exact = false // the records have not expired, so they are missing
	}
	switch noon := day + Day/2; {
	case err != nil:
		return nil, err
	case !exact:
		return r.pieceOfRecords(q, from, to)
	case q.Steps != nil:
		c.Rounded = c.Rounded || !aligned
	case !whole:
		c.Rounded = true
		if from > max(noon, start) || to <= max(noon, start) {
			return nil, nil
		}
	}
	if q.Pools {
		return r.withPools(q, p, head, hasRecords)
	}
	return p, nil
}

// edges returns the edges of the steps of a period.
func (q *Query) edges(from, to lease.Date) []lease.Date {
	edges := []lease.Date{from}
	if q.Steps != nil {
		first, _ := slices.BinarySearch(q.Steps, from+1)
		end, _ := slices.BinarySearch(q.Steps, to)
		return append(append(edges, q.Steps[first:end]...), to)
	}
	for e := from - from%Quarter + Quarter; e < to; e += Quarter {
		edges = append(edges, e)
	}
	return append(edges, to)
}

func missingUsage(head *hv1.Summary) (total lease.Date) {
	for _, g := range head.Gaps {
		if g.Stream == Usage {
			total += lease.Date(g.To - g.From)
		}
	}
	return total
}

// The records around a day matter only for the verdicts on its denials, so its own records weigh more.
const weightOfDay = 1000

// lackingFor measures how many records that matter for a day's summary are lacking. The records of debug logs lower the
// measure, so a summary is computed again when its day gains such records. The measure is also lower than in releases
// that made their summaries by other rules, so that those are computed again.
func (s *state) lackingFor(day, now lease.Date) int64 {
	score := s.unrecorded(day, now) - 3
	for i := range s.logs {
		for _, held := range s.logs[i].Held {
			score -= weightOfLog(held, day)
		}
	}
	return score + s.removedScore(day)
}

// weightOfLog is how much one stream's records of a log matter for a day's summary.
func weightOfLog(held Ranges, day lease.Date) int64 {
	return int64(weightOfDay*held.Within(Dates(day, day+Day)).Length() + held.Within(Dates(day-verdictWindow, day+Day+verdictWindow)).Length())
}

// unrecorded is the part of lackingFor that concerns the cluster's own records.
func (s *state) unrecorded(day, now lease.Date) (score int64) {
	end := day + Day
	for _, stream := range streams {
		around := Dates(day-verdictWindow, end+verdictWindow)
		if stream == Usage { // a grant is recorded when its lease ends, which can be at any time of the next day
			around.Through = later(around.Through, earlier(Before(end+Day), Before(now-1)))
		}
		within, near := s.lacking(stream, Dates(day, end)), s.lacking(stream, around)
		score += weightOfDay*(int64(within.Length())+int64(len(within))) + int64(near.Length())
	}
	return score
}

// pieceOfSummary reads a stored summary. The result is not exact if it would have to add up the peaks of several series.
func (r *Reader) pieceOfSummary(q *Query, head *hv1.Summary) (p *Piece, exact bool, err error) {
	day := lease.Date(head.Day)
	p = &Piece{Edges: (&Query{}).edges(day, day+Day), Series: map[hv1.Part][]*hv1.Series{}, Gaps: r.beforeStart(day),
		logged: r.logs.overlapping(day, day+Day).matching(&q.Filter).periods()}
	for _, g := range head.Gaps {
		gap := Gap{From: lease.Date(g.From), To: lease.Date(g.To), Reason: Missing, DenialsOnly: g.Stream == Denials}
		if g.Stream == hv1.Stream_STREAM_UNSPECIFIED {
			gap.Reason = Outage
		}
		p.Gaps = append(p.Gaps, gap)
	}
	scope := q.Scope
	exact = true
	if q.Vendor+q.Feature != "" {
		scope = EachFeature
	}
	for _, part := range q.Parts {
		list, err := r.series(day, part, func(s *hv1.Series) bool {
			inScope := scopeOf(s) == scope && (scope == q.Scope || s.Version == "")
			return inScope && q.matchesFeature(s.Tenant, s.Vendor, s.Feature)
		})
		if err != nil {
			return nil, false, err
		}
		if scope != q.Scope {
			exact = exact && len(list) <= 1 && q.Feature != ""
			if len(list) == 0 && exact { // a feature without a license has denials, but no timeline
				matching, err := r.series(day, hv1.Part_PART_FEATURE, func(s *hv1.Series) bool { return q.matchesFeature(s.Tenant, s.Vendor, s.Feature) })
				if err != nil {
					return nil, false, err
				}
				exact = len(matching) == 0
			}
			for _, s := range list {
				s.Vendor = ""
				s.Feature = ""
			}
		}
		p.Series[part] = list
	}
	return p, exact, nil
}

func (r *Reader) beforeStart(from lease.Date) []Gap {
	if from >= r.Started {
		return nil
	}
	return []Gap{{From: from, To: r.Started, Reason: NotStarted}}
}

func (r *Reader) pieceOfRecords(q *Query, from, to lease.Date) (*Piece, error) {
	t, p, err := r.tallyUsage(q, from, to, []Scope{q.Scope})
	if err != nil {
		return nil, err
	}
	if err := r.eachDenial(from, to, &q.Filter, true, func(d *hv1.Denial) error { t.addDenial(d); return nil }); err != nil {
		return nil, err
	}
	p.Series = t.finish()
	p.Gaps = append(p.Gaps, r.logGaps(&q.Filter, from, to, Usage, Denials)...)
	if q.Pools {
		p.Pools, err = r.finishPools(t.servers, q.Rules)
		p.Excepted = t.servers.excepted()
	}
	return p, err
}

// tallyUsage adds up everything in a period within one day, except the stored denials.
func (r *Reader) tallyUsage(q *Query, from, to lease.Date, scopes []Scope) (*tally, *Piece, error) {
	gaps, err := r.recordGaps(&q.Filter, from, to, Usage, Denials)
	if err != nil {
		return nil, nil, err
	}
	p := &Piece{Edges: q.edges(from, to), Gaps: append(r.beforeStart(from), gaps...)}
	day := DayOf(from)
	f := &q.Filter
	p.window = newWindow(p.Edges, p.Gaps, r.logs.overlapping(from, to).matching(f).held(Usage))
	t := newTally(p.window, f, q.Parts, scopes)
	if q.Pools {
		t.servers = &servers{tally: t, reader: r, ofFeature: map[[2]string][]*server{}, ofPool: map[poolUse]*server{}}
	}
	if q.Pools || slices.Contains(q.Parts, hv1.Part_PART_TIMELINE) {
		var capacities []*hv1.Capacity
		collect := func(c *hv1.Capacity) error {
			capacities = append(capacities, c)
			return nil
		}
		if err := r.capacities(inRange(r.dates(day, to)).ofPools(f, false), collect); err != nil {
			return nil, nil, err
		}
		t.addCapacities(capacities)
		waits := inRange(r.dates(from, to)).and("queued != 0").ofPools(f, true).ofHolders(f, "0")
		if err := r.countedDenials(waits, false, func(d *hv1.Denial) error { t.addDenial(d); return nil }); err != nil {
			return nil, nil, err
		}
	}
	if err := r.EachCount(f, from, to, t.addCount); err != nil {
		return nil, nil, err
	}
	return t, p, r.spans(spanQuery{
		day: day, from: from, to: to, columns: usageColumns, unserved: p.window.unserved, recent: f.recent, features: f.features,
		// The part of a shared seat that falls to a holder depends on the other holders, so those are read too.
		where: func(w where) where { return w.ofPools(f, true).ofHolders(f, "shared_seat OR shared_payment") },
		live: func(l *hv1.Lease) bool {
			p := l.Pool
			return f.matchesFeature(p.Tenant, p.Vendor, p.Feature) || f.matchesFeature(p.Tenant, p.Vendor, p.PaidBy)
		},
	}, func(s span) error {
		t.addSpan(s)
		if q.Steps != nil && t.allocated > maxStepValues {
			return ErrTooManySteps
		}
		return nil
	})
}

// allParts lists the parts of a stored summary, apart from the one that has the gaps.
var allParts = []hv1.Part{hv1.Part_PART_TIMELINE, hv1.Part_PART_FEATURE, hv1.Part_PART_VERSION, hv1.Part_PART_USER, hv1.Part_PART_HOST,
	hv1.Part_PART_PROJECT, hv1.Part_PART_GROUP, hv1.Part_PART_HOST_GROUP}

// summarizeDay computes and stores the summary of a day. If final is true, it also stores the verdicts on the day's denials,
// which reports then no longer compute.
func (r *Reader) summarizeDay(d *database, day lease.Date, final bool) error {
	t, p, err := r.tallyUsage(&Query{Parts: allParts, Pools: true}, day, day+Day, []Scope{EachFeature, EachTenant, AllTenants})
	if err != nil {
		return err
	}
	var decided []*hv1.Denial
	store := func(u *update) error {
		if u.Rewinds != r.view.Ledger.Header().Rewind.Count { // the calendar was set back, so the day has other records now
			return ErrUnavailable
		}
		if u.lackingFor(day, r.Now()) < r.lackingFor(day, r.Now()) { // records have arrived that can change the verdicts
			decided = nil
		}
		for _, x := range decided {
			x.Decided = true
			if err := u.run("UPDATE denials SET decided = ?, retry = ?, served = ? WHERE (date, log_index, event) = (?, ?, ?)",
				decidedColumn(x), x.Retry, x.Served, x.Date, x.Index, x.Event); err != nil {
				return err
			}
		}
		decided = decided[:0]
		return nil
	}
	err = r.decide(day, day+Day, r.attemptsOf(day, day+Day, &Filter{}, false), func(x *hv1.Denial) error {
		t.addDenial(x)
		if !final {
			return nil
		}
		decided = append(decided, x)
		if len(decided) < batchRows {
			return nil
		}
		return d.update(store)
	})
	if err != nil {
		return err
	}
	head := &hv1.Summary{Day: int64(day), Lacking: r.lackingFor(day, r.Now()), HasPools: true}
	if err := r.pollings(inRange(r.dates(day, day+Day)), func(x *hv1.Polling) error { head.Pollings = append(head.Pollings, x); return nil }); err != nil {
		return err
	}
	omissions, err := r.omissions(day, day+Day)
	if err != nil {
		return err
	}
	for _, o := range omissions {
		head.Series = append(head.Series, &hv1.Series{Tenant: o.Tenant, Vendor: o.Vendor, Feature: o.Feature})
	}
	for _, g := range p.Gaps {
		gap := &hv1.Gap{From: int64(g.From), To: int64(g.To), Stream: Usage}
		switch {
		case g.Reason == NotStarted:
			continue
		case g.Reason == Outage:
			gap.Stream = hv1.Stream_STREAM_UNSPECIFIED
		case g.DenialsOnly:
			gap.Stream = Denials
		}
		head.Gaps = append(head.Gaps, gap)
	}
	parts := []*hv1.Summary{head}
	series := t.finish()
	for _, part := range allParts {
		parts = append(parts, &hv1.Summary{Day: head.Day, Part: part, Lacking: head.Lacking, Series: series[part]})
	}
	if parts[hv1.Part_PART_FEATURE].Pools, err = r.finishPools(t.servers, nil); err != nil {
		return err
	}
	return d.update(func(u *update) error { return errors.Join(store(u), u.addSummary(parts)) })
}
