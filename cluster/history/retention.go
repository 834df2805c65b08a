package history

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	// smallBytes is an amount of history that is too small to matter for the disk.
	smallBytes = 16 << 20
	// A deletion takes minBatch records, and one more for each largeRow bytes of excess, so that it frees little more than
	// it must.
	minBatch = 200
	largeRow = 1 << 10
	// squeezedFor is how long the alarm about deleted records lasts.
	squeezedFor = 48 * time.Hour
)

var recordTables = byStream[string]{Usage: "leases", Denials: "denials", Changes: "changes"}

// sizes has the bytes of each kind of data. Usage includes Summaries.
type sizes struct{ Usage, Denials, Summaries int64 }

func (s *state) sizes(used int64) sizes {
	return sizes{used - s.DenialBytes - s.ChangeBytes, s.DenialBytes, s.SummaryBytes}
}

// limits returns how much space the history may take. Migrated history can be larger than its old files were, because it has
// summaries. It may keep that size until new records have displaced it, so that an upgrade deletes nothing.
func (s *Store) limits(st *state) sizes {
	usage := s.mib[Usage].Load() << 20
	l := sizes{usage, s.mib[Denials].Load() << 20, usage / 2}
	if list, had := st.Covered[Usage], st.AfterMigration; len(list) > 0 && list[0].After.Date < st.Migrated {
		const slack = 16 // leaves room for the first new records
		l = sizes{max(l.Usage, had.Usage+had.Usage/slack), max(l.Denials, had.Denials+had.Denials/slack), max(l.Summaries, had.Summaries+had.Summaries/slack)}
	}
	return l
}

// ageFloor returns the date before which records are older than the given number of days. Migrated records count as
// written at the migration, so that an upgrade deletes nothing.
func (s *Store) ageFloor(st *state, days int) lease.Date {
	floor := s.daysAgo(days)
	if floor <= st.Migrated {
		return 0
	}
	return floor
}

// daysAgo returns the start of an earlier day. A recent jump of the calendar makes no record older, and the node's own clock
// must agree that a record is old.
func (s *Store) daysAgo(days int) lease.Date {
	s.mu.Lock()
	now := s.observer.settled
	s.mu.Unlock()
	return DayOf(min(now, lease.DateOf(s.cfg.Wall()))) - lease.Date(days)*Day
}

// recordFloor returns the date before which records are too old.
func (s *Store) recordFloor(st *state) lease.Date {
	return max(s.ageFloor(st, s.cfg.RecordDays), s.nameFloor(st))
}

// floors returns the dates before which the store does not keep records and summaries, for their age or for a size limit.
func (s *Store) floors(st *state) (records byStream[lease.Date], summaries lease.Date) {
	aged := s.recordFloor(st)
	summaries = s.ageFloor(st, s.cfg.SummaryDays)
	s.mu.Lock()
	defer s.mu.Unlock()
	summaries = max(summaries, s.summaryFloor)
	for _, stream := range streams {
		records[stream] = max(aged, s.floor[stream], summaries)
	}
	records[Changes] = aged // they are limited as they are written, so that no flood can delete any
	return records, summaries
}

func (s *Store) clearFloors() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.floor = byStream[lease.Date]{}
	s.summaryFloor = 0
}

// enforceRetention deletes the records that are too old, and then the oldest records until the database fits its limits.
func (s *Store) enforceRetention(ctx context.Context) error {
	m := &s.maintainer
	if s.cfg.Wall().Sub(m.squeezed) > squeezedFor {
		s.report(func(st *Status) { st.Squeezed = nil })
	}
	var used, file int64
	measure := func() error {
		return s.maintain(func(d *database) (err error) { used, file, err = d.size(); return err })
	}
	if err := measure(); err != nil {
		return err
	}
	for ctx.Err() == nil && !m.migrating {
		deleted, err := s.deleteSome(ctx, used)
		if err == nil {
			err = measure()
		}
		if err != nil {
			return err
		}
		if !deleted {
			break
		}
	}
	diskIsShort := s.cfg.Headroom != nil && s.cfg.Headroom() < 0
	if limits := s.limits(m.db.state.Load()); diskIsShort || file > min(limits.Usage+limits.Denials, used+used/4+smallBytes) {
		if err := errors.Join(s.maintain((*database).shrink), measure()); err != nil {
			return err
		}
	}
	st := m.db.state.Load()
	floors, _ := s.floors(st)
	missing := slices.DeleteFunc(st.lacking(Usage, Range{Before(max(floors[Usage], st.Deleted[Usage])), lastCovered(st)}), func(r Range) bool { return Ranges{r}.Length() == 0 })
	s.report(func(status *Status) {
		status.Bytes = file
		status.Missing = missing
		status.OpenEnded = st.Started == 0
	})
	return ctx.Err()
}

func lastCovered(st *state) Position {
	if list := st.Covered[Usage]; len(list) > 0 {
		return list[len(list)-1].Through
	}
	return Position{}
}

// deleteSome deletes one batch of records or summaries, if any must go. The argument is the bytes that the database uses.
func (s *Store) deleteSome(ctx context.Context, used int64) (deleted bool, err error) {
	m := &s.maintainer
	st := m.db.state.Load()
	floors, summaryFloor := s.floors(st)
	size := st.sizes(used)
	limits := s.limits(st)
	oldest := func(stream hv1.Stream) lease.Date {
		if list := st.held(stream); len(list) > 0 {
			return list[0].After.edge()
		}
		return everything.Through.Date
	}
	for _, stream := range allStreams {
		if oldest(stream) < floors[stream] {
			_, err := s.deleteOldest(ctx, stream, batchRows, floors[stream])
			return true, err
		}
	}
	var first lease.Date
	if err := s.maintain(func(d *database) error {
		return d.scan(ctx, func(sc *scanner) error {
			day, err := sc.number("SELECT min(day) FROM summaries")
			first = lease.Date(day)
			return err
		})
	}); err != nil {
		return false, err
	}
	if tooLarge := size.Summaries > limits.Summaries; first != 0 && (first < summaryFloor || tooLarge) {
		if first >= summaryFloor {
			s.squeeze(s.budget(Usage), "daily summaries", first+Day, &s.summaryFloor)
		}
		return true, s.maintain(func(d *database) error {
			return d.update(func(u *update) error {
				u.Deleted[Usage] = max(u.Deleted[Usage], first+Day)
				return errors.Join(u.deleteSummaries(0, first+Day), u.forgetLogs(first+Day))
			})
		})
	}
	excess := byStream[int64]{Usage: size.Usage - limits.Usage, Denials: size.Denials - limits.Denials}
	for _, stream := range [...]hv1.Stream{Denials, Usage} {
		if excess[stream] <= 0 {
			continue
		}
		switch before, err := s.deleteOldest(ctx, stream, min(excess[stream]/largeRow+minBatch, batchRows), 0); {
		case err != nil:
			return false, err
		case before != 0:
			s.squeeze(s.budget(stream), recordTables[stream], before, &s.floor[stream])
			return true, nil
		}
	}
	return false, nil
}

// budget is the setting that limits the size of a stream.
type budget struct {
	key string
	mib int
}

func (b budget) String() string { return fmt.Sprintf("%s (%d)", b.key, b.mib) }

func (s *Store) budget(stream hv1.Stream) budget {
	if stream == Denials {
		return budget{"history.denials_mib", int(s.mib[Denials].Load())}
	}
	return budget{"history.usage_mib", int(s.mib[Usage].Load())}
}

// squeeze raises the alarm about deleted records, and raises one of the store's floors so that they are not fetched again.
func (s *Store) squeeze(limit budget, what string, before lease.Date, floor *lease.Date) {
	s.maintainer.squeezed = s.cfg.Wall()
	s.report(func(st *Status) {
		*floor = max(*floor, before)
		st.Squeezed = fmt.Errorf("%s was too small, so the %s from before %s were deleted early", limit, what, before.Time().Format("2006-01-02 15:04 UTC"))
	})
}
