package history

import (
	"context"
	"errors"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A removed import is kept as a tombstone, so that its records are never fetched or restored again. Reports ignore its records
// from then on, and Maintain deletes them.

// findAny is like logs.find, but also finds the tombstones.
func (s *state) findAny(id int64) Log {
	if l := s.removed.find(id); l.ID != 0 {
		return l
	}
	return s.logs.find(id)
}

// mergeLog adds what the ledger or another node knows about an import, apart from its records.
func (u *update) mergeLog(known Log) (changed bool, err error) {
	l := u.findAny(known.ID)
	if l.ID == 0 {
		return true, u.putLog(known)
	}
	if known.To <= l.To && (l.Removed || !known.Removed) {
		return false, nil
	}
	l.To = max(l.To, known.To)
	l.Removed = l.Removed || known.Removed
	return true, u.putLog(l)
}

// removedScore is the part of lackingFor that concerns removed imports. Each counts for more than its records ever did, so a
// summary without the import replaces one with it, unless the new summary would lack other records.
func (s *state) removedScore(day lease.Date) (score int64) {
	// The margin outweighs any records that have expired on the day before.
	const margin = int64(Day)
	for _, l := range s.removed.overlapping(day-verdictWindow, day+Day+verdictWindow) {
		score -= int64(len(streams))*weightOfLog(Ranges{l.period()}, day) + margin
	}
	return score
}

// purgeRemoved deletes the records of removed imports, one day at a time.
func (s *Store) purgeRemoved(ctx context.Context) error {
	for ctx.Err() == nil {
		left := s.maintainer.db.state.Load().removed.where((*Log).hasRecords)
		if len(left) == 0 {
			return nil
		}
		err := s.maintain(func(d *database) error {
			return d.update(func(u *update) error { return u.purgeDay(left[0].ID) })
		})
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// purgeDay deletes the oldest day of a removed import's records.
func (u *update) purgeDay(id int64) error {
	l := u.removed.find(id)
	day := DayOf(l.Held[Usage].Union(l.Held[Denials])[0].After.edge())
	w := inRange(Dates(day, day+Day)).and("log_index = ?", -id)
	freed, err := u.number("SELECT total(? + 2 * octet_length(reason)) | 0 FROM denials WHERE "+w.text, append([]any{int64(rowBytes)}, w.args...)...)
	if err != nil {
		return err
	}
	u.DenialBytes -= freed
	for _, stream := range streams {
		l.Held[stream] = l.Held[stream].Within(Range{Before(day + Day), everything.Through})
		if err := u.run("DELETE FROM "+recordTables[stream]+" WHERE "+w.text, w.args...); err != nil {
			return err
		}
	}
	return errors.Join(u.clearVerdicts(day, day+Day), u.putLog(l))
}
