package history

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Reader reads the history and the live leases as of one log entry. It is not safe for concurrent use.
type Reader struct {
	*scanner
	view     View
	at       Position
	wall     lease.Date
	convert  converter
	expired  lease.Date                // the records before this date are past their retention
	mask     *mask                     // of the day that was read last
	mirrored map[polled]bool           // the features that are or were mirrored; nil until needed
	located  map[loggedPool]*hv1.Pool  // see Locate
	winning  map[int64]Ranges          // see Logged
	silent   map[Source]silence        // see silenceOf
	activity map[lease.Date][]activity // see activityOn
	// handoverOf caches the handovers by the ID of their log.
	handoverOf map[int64]*handover
	needs      *needCache
}

// Read runs a function on the history as of now. The Reader is valid until the function returns, and stops with an error
// when ctx is canceled.
func (s *Store) Read(ctx context.Context, fn func(*Reader) error) error {
	err := s.read(ctx, func(_ *database, r *Reader) error { return fn(r) })
	if isSQLiteError(err) && !isDamage(err) {
		s.cfg.Logger.Error("failed to read the usage history database", "error", err)
		return fmt.Errorf("%w: %w", ErrReadFailed, err)
	}
	return err
}

func (s *Store) read(ctx context.Context, fn func(*database, *Reader) error) error {
	view := s.cfg.View() // first, so that every lease is either in the view or in the database
	if err := s.flush(ctx, false); err != nil {
		return err
	}
	err := s.use(func(d *database) error {
		if d.cluster != view.Cluster {
			return ErrUnavailable
		}
		return d.scan(ctx, func(sc *scanner) error {
			at := view.Position()
			return fn(d, &Reader{scanner: sc, view: view, at: at, wall: lease.DateOf(s.cfg.Wall()),
				expired: s.recordFloor(&sc.state), handoverOf: map[int64]*handover{}, needs: &d.needs})
		})
	})
	if isDamage(err) {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return err
}

// Now returns the date at which the history ends, which is just after the newest log entry.
func (r *Reader) Now() lease.Date { return r.at.Date + 1 }

// maxLag is how old the newest log entry of a node may be by its own clock. The leader writes an entry every second, so
// the margin is for clocks that disagree.
const maxLag = 5 * 60 * 1000

// Stale reports whether this node has evidently not caught up with the cluster.
func (r *Reader) Stale() bool {
	return r.wall-r.at.Date > maxLag && r.view.Ledger.Header().HeldSince == 0
}

// Start returns when the history of a filter begins: when the cluster started, or earlier if a debug log covers that time.
// It returns 0 if the start is unknown.
func (r *Reader) Start(f *Filter) lease.Date { return r.startWith(r.logs.matching(f).periods()) }

func (r *Reader) startWith(logged Ranges) lease.Date {
	if len(logged) > 0 {
		return min(r.Started, logged[0].After.edge())
	}
	return r.Started
}

// dates returns the range of a period, without the entries that were applied after the view.
func (r *Reader) dates(from, to lease.Date) Range {
	return Range{Before(from), earlier(Before(to), r.at)}
}

// end returns the end of a period whose end may be open (0) or in the future.
func (r *Reader) end(to lease.Date) lease.Date { return min(cmp.Or(to, r.Now()), r.Now()) }

// oldestRecord returns the date at which a stream's records begin.
func (r *Reader) oldestRecord(stream hv1.Stream) lease.Date {
	if list := r.held(stream); len(list) > 0 {
		return list[0].After.edge()
	}
	return r.Now()
}

// GapReason says why a period has no data.
type GapReason string

// The reasons for a gap. Only the first two make a report incomplete.
const (
	Missing    GapReason = "missing"
	Expired    GapReason = "expired"
	Outage     GapReason = "outage"
	NotStarted GapReason = "not_started"
	// NotLogged is a period before the cluster started that follows a debug log.
	NotLogged GapReason = "not_logged"
)

// Gap is a period without data. From is 0 if the period has no known start.
type Gap struct {
	From, To lease.Date
	Reason   GapReason
	// DenialsOnly is true if the usage of the period is complete.
	DenialsOnly bool
}

// Coverage says how well the history covers the period of a report.
type Coverage struct {
	Gaps     []Gap // sorted
	External []ExternalGap
	// Omissions are not among the Gaps, because each concerns only some features of a report.
	Omissions []Omission
	// Polled has the external gaps that there would be without any debug log.
	Polled []ExternalGap
	// Rounded is true if a whole day had to stand for a part of it.
	Rounded bool
	// NamesMerged is true if a day had more than MaxKeys names, and some of the report's names were counted as Other.
	NamesMerged bool
	// NamesFrom is the end of the last day on which the report's users or hosts were counted as ExpiredName, or 0.
	NamesFrom lease.Date
	// SampleUntil is when the sample data ends, if the period includes any.
	SampleUntil lease.Date
}

// Complete reports whether no records are lacking.
func (c Coverage) Complete() bool {
	return len(c.Omissions) == 0 && !slices.ContainsFunc(c.Gaps, func(g Gap) bool { return g.Reason == Missing || g.Reason == Expired })
}

// Add includes more gaps, and joins those that touch.
func (c *Coverage) Add(gaps ...Gap) {
	for _, g := range gaps {
		i := len(c.Gaps) - 1
		for i >= 0 && c.Gaps[i].To >= g.From && (c.Gaps[i].Reason != g.Reason || c.Gaps[i].DenialsOnly != g.DenialsOnly) {
			i--
		}
		if i >= 0 && c.Gaps[i].To >= g.From && c.Gaps[i].From <= g.To {
			c.Gaps[i].From, c.Gaps[i].To = min(c.Gaps[i].From, g.From), max(c.Gaps[i].To, g.To)
		} else {
			c.Gaps = append(c.Gaps, g)
		}
	}
}

// coverage returns the Coverage of a period without the gaps in the cluster's own records.
func (r *Reader) coverage(f *Filter, from, to lease.Date, ofDenials bool) (c Coverage, err error) {
	logged, err := r.loggedFor(f)
	if err != nil {
		return c, err
	}
	forgotten := r.forgottenLogs(f).periods().Without(logged)
	for _, x := range forgotten.Within(Dates(from, max(from, min(to, r.Started)))) {
		g := Gap{Reason: Expired}
		g.From, g.To = x.Span()
		c.Gaps = append(c.Gaps, g)
	}
	logged = logged.Union(forgotten)
	start := r.startWith(logged)
	if from != 0 && from < start {
		c.Add(Gap{From: from, To: min(to, start), Reason: NotStarted})
	}
	for _, x := range logged.Lacking(Dates(max(from, start), min(to, r.Started))) {
		g := Gap{Reason: NotLogged}
		g.From, g.To = x.Span()
		c.Add(g)
	}
	if from < r.SampleUntil {
		c.SampleUntil = r.SampleUntil
	}
	if ofDenials {
		omissions, err := r.omissions(from, to)
		if err := cmp.Or(err, r.addOmissions(&c, f, omissions)); err != nil {
			return c, err
		}
	}
	err = r.addExternalGaps(&c, f, from, to)
	return c, err
}

// Merge adds the limitations of another query for the same period and filter.
func (c *Coverage) Merge(other Coverage) {
	c.Rounded = c.Rounded || other.Rounded
	c.NamesMerged = c.NamesMerged || other.NamesMerged
	c.NamesFrom = max(c.NamesFrom, other.NamesFrom)
	c.Gaps = append(c.Gaps, other.Gaps...)
	c.Omissions = append(c.Omissions, other.Omissions...)
	c.sortGaps()
}

// sortGaps restores the order of the gaps, and joins those that touch.
func (c *Coverage) sortGaps() {
	gaps := c.Gaps
	slices.SortStableFunc(gaps, func(a, b Gap) int { return cmp.Compare(a.From, b.From) })
	c.Gaps = nil
	c.Add(gaps...)
}

// RecordCoverage returns the coverage of the individual records of the given streams.
func (r *Reader) RecordCoverage(f *Filter, from, to lease.Date, of ...hv1.Stream) (Coverage, error) {
	to = r.end(to)
	c, err := r.coverage(f, from, to, slices.Contains(of, Denials))
	if err != nil {
		return c, err
	}
	gaps, err := r.recordGaps(f, from, to, of...)
	c.Gaps = slices.Concat(c.Gaps, gaps, r.logGaps(f, from, to, of...))
	c.sortGaps()
	return c, err
}

// logGaps returns the parts of a period for which the records of a debug log are lacking.
func (r *Reader) logGaps(f *Filter, from, to lease.Date, of ...hv1.Stream) (gaps []Gap) {
	var reported Ranges
	for _, stream := range of {
		// The two streams of the newest records arrive one after the other.
		lacking := r.logs.matching(f).lacking(stream, Dates(from, min(to, r.Now()-logLag)))
		for _, x := range lacking.Without(reported) {
			from, to := x.Span()
			denialsOnly := len(of) > 1 && stream == Denials
			expired := min(max(r.Deleted[stream], r.expired, from), to)
			gaps = append(gaps, Gap{from, expired, Expired, denialsOnly}, Gap{expired, to, Missing, denialsOnly})
		}
		reported = reported.Union(lacking)
	}
	return slices.DeleteFunc(gaps, func(g Gap) bool { return g.From == g.To })
}

// recordGaps returns the outages in a period, and the parts for which the cluster's own records are lacking.
func (r *Reader) recordGaps(f *Filter, from, to lease.Date, of ...hv1.Stream) (gaps []Gap, err error) {
	var reported Ranges
	if own := r.Covered[Usage]; r.Started == 0 && len(own) > 0 { // a log from before the first record may predate the cluster
		reported = r.logs.matching(f).periods().Within(Range{everything.After, own[0].After})
	}
	for _, stream := range of {
		for _, lacking := range r.lacking(stream, r.dates(from, to)) {
			for _, x := range reported.Lacking(lacking) {
				g := Gap{Reason: Missing, DenialsOnly: len(of) > 1 && stream == Denials}
				g.From, g.To = x.Span()
				if g.From == g.To {
					continue
				}
				expired := r.Deleted[stream]
				if g.From != 0 || g.To <= r.expired { // a period of unknown start may not reach back to the age limit
					expired = max(expired, r.expired)
				}
				if own := r.Covered[stream]; g.From < expired && (len(own) == 0 || g.From < own[0].After.edge()) {
					gaps = append(gaps, Gap{g.From, min(g.To, expired), Expired, g.DenialsOnly})
					g.From = expired
					if g.From >= g.To {
						continue
					}
				}
				gaps = append(gaps, g)
			}
			reported = reported.With(lacking)
		}
	}
	err = r.outages(inRange(r.dates(DayOf(from), to)), func(o *hv1.Outage) error {
		if g := (Gap{From: max(from, lease.Date(o.Date)), To: min(to, lease.Date(o.End)), Reason: Outage}); g.From < g.To {
			gaps = append(gaps, g)
		}
		return nil
	})
	slices.SortStableFunc(gaps, func(a, b Gap) int { return cmp.Compare(a.From, b.From) })
	return gaps, err
}
