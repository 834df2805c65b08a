package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Chunk is the unit in which history is copied between nodes and to and from backups.
type Chunk = hv1.Chunk

// ErrBadChunk is returned for a chunk that cannot be part of this cluster's history.
var ErrBadChunk = errors.New("cannot import the usage history")

// Inventory says which parts of a cluster's history a node has.
type Inventory struct {
	Cluster string `json:"cluster"`
	// Started is when the cluster started, or 0 if that is unknown.
	Started lease.Date `json:"started"`
	// Rewinds is how often the dates were corrected. Histories that differ in it cannot be compared.
	Rewinds uint32 `json:"rewinds,omitempty"`
	// Usage, Denials and Changes are the ranges for which the node has the records.
	Usage   Ranges `json:"usage"`
	Denials Ranges `json:"denials"`
	Changes Ranges `json:"changes,omitempty"`
	// Counted is the start of the last quarter of an hour that has a count of denials.
	Counted lease.Date `json:"counted,omitempty"`
	// Summaries lists the days that have a summary, each with its measure of lacking records (lower is better).
	Summaries map[lease.Date]int64 `json:"summaries"`
	// Nameless is the date before which the summaries have no names of users or hosts.
	Nameless lease.Date `json:"-"`
	// Logs lists the imports of debug logs, and Removed lists their tombstones.
	Logs    logs `json:"logs,omitempty"`
	Removed logs `json:"removed,omitempty"`

	// The node keeps no records and no summaries before these dates.
	floors       byStream[lease.Date]
	summaryFloor lease.Date
}

// Of returns the ranges of a stream.
func (i *Inventory) Of(stream hv1.Stream) Ranges {
	return byStream[Ranges]{Usage: i.Usage, Denials: i.Denials, Changes: i.Changes}[stream]
}

// Selection is a part of the history within one day: either a range of one stream, or the day's summary.
type Selection struct {
	Stream  hv1.Stream `json:"stream,omitempty"`
	Range   Range      `json:"range,omitzero"`
	Summary lease.Date `json:"summary,omitempty"`
	// Log is set if the range is one of an imported debug log. Continues is true if the receiver has the range before it.
	Log       int64 `json:"log,omitempty"`
	Continues bool  `json:"continues,omitempty"`
	// Improves is true if the summary would only replace a less complete one.
	Improves bool `json:"-"`
}

// IsCompletedBy reports whether a chunk is the last one of a complete export of the part.
func (s Selection) IsCompletedBy(c *Chunk) bool {
	return len(c.Summaries) > 0 || c.Completes != nil && rangeOf(c.Completes) == s.Range
}

// SpanOf returns the earliest and the latest date of some parts.
func SpanOf(parts []Selection) (from, to lease.Date) {
	from = everything.Through.Date
	for _, part := range parts {
		start, end := part.Range.Span()
		if part.Summary != 0 {
			start, end = part.Summary, part.Summary+Day
		}
		from, to = min(from, start), max(to, end)
	}
	return from, to
}

// Keeps reports whether the retention settings currently allow the store to keep any of a part.
func (s *Store) Keeps(part Selection) (keeps bool) {
	_ = s.use(func(d *database) error {
		records, summaries := s.floors(d.state.Load())
		keeps = part.Summary != 0 && part.Summary >= summaries || part.Summary == 0 && part.Range.Through.Date >= records[part.Stream]
		return nil
	})
	return keeps
}

// Revision returns a nonzero number that changes whenever the store gains or misses anything other than the records of
// new log entries.
func (s *Store) Revision() uint32 { return s.revision.Load()<<1 | 1 }

// Beyond returns the parts of this inventory that another lacks: first the summaries, and then the records from the newest
// to the oldest. The cluster's own records after the position upTo are left out, and so are the summaries of days that
// are not over by then.
func (i *Inventory) Beyond(other *Inventory, upTo Position) (parts []Selection) {
	for _, day := range slices.Backward(slices.Sorted(maps.Keys(i.Summaries))) {
		if lacking, found := other.Summaries[day]; day >= other.summaryFloor && isOver(day, upTo) && (!found || i.Summaries[day] < lacking) {
			parts = append(parts, Selection{Summary: day, Improves: found})
		}
	}
	summaries := len(parts)
	for _, stream := range allStreams {
		for _, have := range i.Of(stream).Within(Range{Before(max(other.floors[stream], 1)), upTo}) {
			for _, lacking := range other.Of(stream).Lacking(have) {
				for _, r := range lacking.byDay() {
					parts = append(parts, Selection{Stream: stream, Range: r})
				}
			}
		}
	}
	parts = append(parts, i.logsBeyond(other)...)
	slices.SortStableFunc(parts[summaries:], func(a, b Selection) int { return b.Range.Through.Compare(a.Range.Through) })
	return parts
}

// isOver reports whether a day has ended by a position. Only such a day can have a summary.
func isOver(day lease.Date, at Position) bool { return day+Day <= at.edge() }

func (s *scanner) inventory(cluster string) (Inventory, error) {
	days, err := s.summarized(0)
	return Inventory{Cluster: cluster, Started: s.Started, Rewinds: s.Rewinds, Usage: s.Covered[Usage], Denials: s.Covered[Denials], Summaries: days,
		Changes: s.Covered[Changes], Counted: s.Counted, Nameless: s.Nameless, Logs: s.logs, Removed: s.removed}, err
}

// scanNow runs a function in a read transaction that includes all observed entries.
func (s *Store) scanNow(ctx context.Context, fn func(cluster string, sc *scanner) error) error {
	if err := s.flush(ctx, false); err != nil {
		return err
	}
	return s.use(func(d *database) error {
		return d.scan(ctx, func(sc *scanner) error { return fn(d.cluster, sc) })
	})
}

// Inventory lists the ranges of records and the daily summaries in the store.
func (s *Store) Inventory(ctx context.Context) (i Inventory, err error) {
	err = s.scanNow(ctx, func(cluster string, sc *scanner) error { i, err = sc.inventory(cluster); return err })
	return i, err
}

// Wanted returns the parts of another node's inventory that this store lacks and would keep. It leaves out the entries
// that this node has not applied yet, because it will record those itself.
func (s *Store) Wanted(ctx context.Context, offered Inventory) (wanted []Selection, err error) {
	applied := s.applied()
	err = s.scanNow(ctx, func(cluster string, sc *scanner) error {
		own, err := sc.inventory(cluster)
		if err != nil || cluster != offered.Cluster || own.Rewinds != offered.Rewinds {
			return err
		}
		own.floors, own.summaryFloor = s.floors(&sc.state)
		wanted = offered.Beyond(&own, applied)
		return nil
	})
	return wanted, err
}

// WantedNow is like Wanted, but postpones the denials of the current quarter of an hour if it has counts. Counts can be compared
// only once their quarter is over.
func (s *Store) WantedNow(ctx context.Context, offered Inventory) ([]Selection, error) {
	if now := s.applied().Date; offered.Counted+Quarter > now {
		offered.Denials = offered.Denials.Within(Dates(0, quarterOf(now)))
	}
	return s.Wanted(ctx, offered)
}

// Export passes a part of the history to send, in chunks. Ranges that the store lacks are skipped. The same records always
// give the same chunks.
func (s *Store) Export(ctx context.Context, sel Selection, send func(*Chunk) error) error {
	return s.scanNow(ctx, func(cluster string, sc *scanner) error { return sc.export(cluster, sel, send) })
}

// chunker collects records and sends them in chunks of at most batchRows.
type chunker struct {
	*Chunk
	empty func() *Chunk
	rows  int
	send  func(*Chunk) error
}

func (s *scanner) newChunker(cluster string, stream hv1.Stream, send func(*Chunk) error) *chunker {
	empty := func() *Chunk {
		return &Chunk{ClusterId: cluster, Stream: stream, Started: int64(s.Started), SampleUntil: int64(s.SampleUntil),
			Migrated: int64(s.Migrated), UsageDeleted: int64(s.Deleted[Usage]), DenialsDeleted: int64(s.Deleted[Denials])}
	}
	return &chunker{Chunk: empty(), empty: empty, send: send}
}

func (c *chunker) added() error {
	c.rows++
	if c.rows < batchRows {
		return nil
	}
	return c.flush()
}

func (c *chunker) flush() error {
	full := c.Chunk
	c.Chunk = c.empty()
	c.rows = 0
	c.Log = full.Log
	return c.send(full)
}

func (s *scanner) export(cluster string, sel Selection, send func(*Chunk) error) error {
	c := s.newChunker(cluster, sel.Stream, send)
	if sel.Summary != 0 {
		for _, part := range append([]hv1.Part{hv1.Part_PART_UNSPECIFIED}, allParts...) {
			summary, err := s.summary(sel.Summary, part)
			if err != nil || summary == nil {
				return err
			}
			c.Summaries = append(c.Summaries, summary)
		}
		return c.flush()
	}
	wholeLog := sel.Log != 0 && sel.Stream == 0
	if !slices.Contains(allStreams[:], sel.Stream) && !wholeLog {
		return fmt.Errorf("unknown stream %d", sel.Stream)
	}
	if sel.Log != 0 {
		return s.exportLog(c, sel)
	}
	for _, r := range s.Covered[sel.Stream].Within(sel.Range) {
		if err := s.exportRange(c, inRange(r).and("+log_index >= 0")); err != nil {
			return err
		}
		if sel.Stream == Denials {
			if err := s.exportTotals(c, r); err != nil {
				return err
			}
		}
		c.Completes = r.message()
		if err := c.flush(); err != nil {
			return err
		}
	}
	return nil
}

func (s *scanner) exportRange(c *chunker, w where) error {
	if c.Stream == Changes {
		return s.changes(w, false, func(x *Change) error { c.Changes = append(c.Changes, x); return c.added() })
	}
	if c.Stream == Denials {
		return s.denials(w, false, func(d *hv1.Denial) error { c.Denials = append(c.Denials, d); return c.added() })
	}
	if err := s.outages(w, func(o *hv1.Outage) error { c.Outages = append(c.Outages, o); return c.added() }); err != nil {
		return err
	}
	if err := s.pollings(w, func(x *hv1.Polling) error { c.Pollings = append(c.Pollings, x); return c.added() }); err != nil {
		return err
	}
	if err := s.capacities(w, func(x *hv1.Capacity) error { c.Capacities = append(c.Capacities, x); return c.added() }); err != nil {
		return err
	}
	return s.leases(leaseColumns, w, false, func(l *hv1.Lease) error { c.Leases = append(c.Leases, l); return c.added() })
}

// ExportLive passes records of the live leases of a view to send. A backup needs them, because the use of those leases
// since midnight is not recorded yet. They must be imported before the usage records that end at the view's position.
func ExportLive(v View, send func(*Chunk) error) error {
	var convert converter
	c := (&scanner{}).newChunker(v.Cluster, Usage, send)
	at := v.Position()
	for e := range v.Ledger.LiveLeases {
		if e.StartDate >= at.Date {
			continue
		}
		event := *e
		c.Leases = append(c.Leases, convert.lease(&hv1.Lease{}, &event, at, cut, v.Ledger.AllPolicies()))
		if err := c.added(); err != nil {
			return err
		}
	}
	c.Outages = []*hv1.Outage{{Date: int64(at.Date), Index: at.Index, End: int64(at.Date)}}
	return c.flush()
}

// Import adds the chunks of one export to a store.
type Import struct {
	store *Store
	db    *database
	err   error
}

// NewImport begins an import.
func (s *Store) NewImport() *Import { return &Import{store: s} }

// Add stores the records of a chunk that the store lacks and would keep, so importing the same history again changes
// nothing. Chunks must be added in the order of their export. After an error, all further calls fail.
func (in *Import) Add(ctx context.Context, c *Chunk) error {
	s := in.store
	if in.err == nil && in.db == nil {
		in.err = s.flush(ctx, false) // the entry that restored a backup may have changed the cluster ID
	}
	if in.err == nil {
		in.err = errors.Join(ctx.Err(), CheckChunk(c))
	}
	if in.err != nil {
		return in.err
	}
	in.err = s.use(func(d *database) error {
		switch {
		case d.cluster != c.ClusterId:
			return fmt.Errorf("%w: it belongs to cluster %.40s, but this is cluster %s", ErrBadChunk, c.ClusterId, d.cluster)
		case in.db != nil && in.db != d: // the earlier chunks were lost with a damaged database
			return ErrUnavailable
		}
		in.db = d
		if err := s.checkSpace(d); err != nil {
			return err
		}
		return d.update(func(u *update) error {
			u.noteSource(c)
			if len(c.Summaries) > 0 && lease.Date(c.Summaries[0].Day) < s.nameFloor(&u.state) { // expireNames may not have run yet
				removeNames(c.Summaries)
			}
			floors, summaryFloor := s.floors(&u.state)
			return u.addChunk(c, floors[c.Stream], summaryFloor, s.applied())
		})
	})
	if c.Completes != nil || c.Summaries != nil {
		s.revision.Add(1)
	}
	return in.err
}

// checkSpace returns an error if the disk has no room for records other than those of new log entries.
func (s *Store) checkSpace(d *database) error {
	if s.cfg.Headroom != nil && s.cfg.Headroom() < 0 {
		if used, _, err := d.size(); err != nil || used > d.state.Load().SummaryBytes+smallBytes {
			return cmp.Or(err, errNoSpace)
		}
	}
	return nil
}

// latestDate is later than any date that the ledger accepts.
const latestDate = 253402300800000 // the year 10000

// CheckChunk refuses a chunk that would make reports fail.
func CheckChunk(c *Chunk) error {
	validDate := func(dates ...int64) bool {
		return !slices.ContainsFunc(dates, func(d int64) bool { return d < 0 || d > latestDate })
	}
	badPolling := func(p *hv1.Polling) bool {
		return p.Source == nil || !validDate(p.Date) || p.State < notPolled || p.State > stale
	}
	badLease := func(l *hv1.Lease) bool {
		return l.Pool == nil || l.Holder == nil || l.Count < 1 || l.Drawn < 0 || !validDate(l.Date, l.Start, l.DeductedUntil) ||
			l.Deducted < 0 || l.Deducted > l.Count || l.DeductedDrawn < 0 || l.DeductedDrawn > l.Drawn
	}
	badDenial := func(d *hv1.Denial) bool { return d.Pool == nil || d.Holder == nil || !validDate(d.Date) }
	badCapacity := func(x *hv1.Capacity) bool { return x.Pool == nil || !validDate(x.Date) }
	var fitsStream bool
	switch c.Stream {
	case Usage:
		fitsStream = c.Denials == nil
	case Denials:
		fitsStream = len(c.Leases)+len(c.Capacities)+len(c.Outages)+len(c.Pollings) == 0
	case Changes:
		fitsStream = c.Log == nil && len(c.Leases)+len(c.Denials)+len(c.Capacities)+len(c.Outages)+len(c.Pollings) == 0
	case 0:
		fitsStream = (c.Completes == nil || c.Log != nil) && len(c.Leases)+len(c.Denials) == 0
	}
	validDates := validDate(c.Started, c.SampleUntil, c.Migrated, c.Completes.GetAfterDate(), c.Completes.GetThroughDate())
	ok := validDates && fitsStream && validLog(c) && (c.Stream == Changes || c.Changes == nil) &&
		!slices.ContainsFunc(c.Changes, func(x *Change) bool { return !validDate(x.Date) }) &&
		!slices.ContainsFunc(c.Pollings, badPolling) &&
		!slices.ContainsFunc(c.Leases, badLease) &&
		!slices.ContainsFunc(c.Denials, badDenial) &&
		!slices.ContainsFunc(c.Capacities, badCapacity)
	for i, s := range c.Summaries {
		ok = ok && len(c.Summaries) == len(allParts)+1 && int(s.Part) == i && s.Day == c.Summaries[0].Day
		ok = ok && s.Day > 0 && validDate(s.Day) && lease.Date(s.Day)%Day == 0
		ok = ok && !slices.ContainsFunc(s.Pollings, badPolling) && !slices.ContainsFunc(s.Pools, badPoolUse)
		for _, x := range s.Series {
			l := x.GetTimeline()
			for _, list := range [][]int64{l.GetPeaks(), l.GetCharged(), l.GetGranted(), l.GetRefused(), l.GetRefusedSeats(), l.GetUnmet(), l.GetDenials()} {
				ok = ok && (len(list) == 0 || len(list) == int(Day/Quarter))
			}
			ok = ok && len(l.GetLevels()) == len(l.GetLevelTimes()) && len(l.GetGrantLevels()) == len(l.GetGrantCounts()) &&
				(l != nil) == (s.Part == hv1.Part_PART_TIMELINE)
		}
	}
	if !ok {
		return fmt.Errorf("%w: a record is malformed", ErrBadChunk)
	}
	return nil
}

// noteSource adopts what a chunk says about the history as a whole.
func (u *update) noteSource(c *Chunk) {
	u.noteStart(lease.Date(c.Started))
	u.SampleUntil = max(u.SampleUntil, lease.Date(c.SampleUntil))
	u.Migrated = max(u.Migrated, lease.Date(c.Migrated))
	if len(c.Summaries) > 0 { // the records of this day will not follow if the source has deleted them
		end := lease.Date(c.Summaries[0].Day) + Day
		u.Deleted[Usage] = max(u.Deleted[Usage], min(end, lease.Date(c.UsageDeleted)))
		u.Deleted[Denials] = max(u.Deleted[Denials], min(end, lease.Date(c.DenialsDeleted)))
	}
}

// addChunk stores the contents of a chunk, except for records and summaries before their floors. The coverage does not
// extend beyond the position upTo, because the node must still record the entries after it.
func (u *update) addChunk(c *Chunk, floor, summaryFloor lease.Date, upTo Position) error {
	future := upTo.Date + Day // a backup can have dates that were later set back
	if len(c.Summaries) > 0 {
		if day := lease.Date(c.Summaries[0].Day); day >= summaryFloor && isOver(day, upTo) {
			if err := u.addSummary(c.Summaries); err != nil {
				return err
			}
		}
	}
	if c.Log != nil {
		return u.addLogChunk(c, floor)
	}
	if c.Stream == hv1.Stream_STREAM_UNSPECIFIED {
		return nil
	}
	have := u.Covered[c.Stream].With(Dates(0, floor)).With(Range{Before(future), everything.Through})
	if err := errors.Join(addLacking(have, c.Leases, u.addFetchedLease), addLacking(have, c.Denials, u.addDenial), addLacking(have, c.Changes, u.addChange),
		addLacking(have, c.Capacities, u.addCapacity), addLacking(have, c.Outages, u.addOutage), addLacking(have, c.Pollings, u.addPolling)); err != nil {
		return err
	}
	if c.Completes != nil {
		u.Covered[c.Stream] = u.Covered[c.Stream].With(rangeOf(c.Completes).within(Range{Before(floor), upTo}))
		return u.importTotals(c, floor)
	}
	return nil
}

type record interface {
	GetDate() int64
	GetIndex() int64
}

func addLacking[R record](have Ranges, records []R, add func(R) error) error {
	for _, r := range records {
		if !have.contains(Position{lease.Date(r.GetDate()), r.GetIndex()}) {
			if err := add(r); err != nil {
				return err
			}
		}
	}
	return nil
}
