package history

import (
	"context"
	"errors"
	"fmt"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// deleteOldest deletes one batch of a stream's oldest records, after it has summarized their days. The current day
// has no summary yet, so it stays. If limit is not 0, deleteOldest deletes nothing at or after that date. The result is the
// date before which the stream now has no records, or 0 if there was nothing to delete.
func (s *Store) deleteOldest(ctx context.Context, stream hv1.Stream, rows int64, limit lease.Date) (before lease.Date, err error) {
	table := recordTables[stream]
	today := DayOf(s.applied().Date)
	err = s.maintain(func(d *database) error {
		return d.scan(ctx, func(sc *scanner) error {
			date, err := sc.number("SELECT max(date) + 1 FROM (SELECT date FROM "+table+" WHERE date < ? ORDER BY date LIMIT ?)", today, rows)
			before = lease.Date(date)
			return err
		})
	})
	if limit != 0 && (before == 0 || before > limit) {
		before = limit
	}
	if err != nil || before == 0 {
		return 0, err
	}
	if err := s.summarize(ctx, before); err != nil {
		return 0, err
	}
	return before, s.maintain(func(d *database) error {
		err := d.update(func(u *update) error { return u.deleteBefore(stream, before) })
		if err != nil || before != limit {
			return err
		}
		names := byStream[string]{Usage: "holders", Denials: "holders", Changes: "changes"}[stream]
		return d.update(func(u *update) error { return u.rewrite(names) })
	})
}

// maxRewritten limits the rows that rewrite copies, because the records of new log entries wait for it.
const maxRewritten = 200_000

// rewrite moves a table that has names to new pages. When SQLite rearranges rows it can leave copies in the unused part of a page,
// which secure_delete overwrites only when the whole page is freed.
//
// A deleted name can still remain in the node's files in these cases:
//   - The daily totals are not rewritten, and neither is a table with more than maxRewritten rows.
//   - The write-ahead log has copies of recent changes until the node reuses that space or is stopped normally. A running report
//     delays the overwriting, so names that are deleted during a report also stay in the main database file for a while.
//   - If an earlier release wrote to the database, fragments of the data that it moved or deleted can remain.
func (u *update) rewrite(table string) error {
	tooMany, err := u.number("SELECT 1 FROM "+table+" LIMIT 1 OFFSET ?", int64(maxRewritten))
	if err != nil || tooMany != 0 {
		return err
	}
	return u.run(fmt.Sprintf("CREATE TABLE kept AS SELECT * FROM %[1]s; DELETE FROM %[1]s; INSERT INTO %[1]s SELECT * FROM kept; DROP TABLE kept", table))
}

func (u *update) deleteBefore(stream hv1.Stream, date lease.Date) error {
	u.Covered[stream] = u.Covered[stream].Within(Range{Before(date), everything.Through})
	u.Deleted[stream] = max(u.Deleted[stream], date)
	if stream == Changes {
		return u.deleteChanges(where{"date < ?", []any{date}})
	}
	if err := u.trimLogs(stream, date); err != nil {
		return err
	}
	clear(u.stored)
	if date == DayOf(date) { // a holder is kept for up to maxAhead after its last record, but its names must go with that day
		unused := "UPDATE holders SET used_until = ?2 WHERE stream = ?1 AND used_until > ?2 AND used_until <= ?3 " +
			"AND id NOT IN (SELECT holder FROM " + recordTables[stream] + " WHERE date >= ?2 AND date < ?3)"
		if err := u.run(unused, int64(stream), date, date+maxAhead); err != nil {
			return err
		}
	}
	labelsBefore := date
	if stream == Denials {
		freed, err := u.number(`SELECT (SELECT total(? + 2 * (octet_length(reason) + ifnull(octet_length(instance_id), 0))) FROM denials WHERE date < ?2)
			+ (SELECT total(2 * octet_length(rule)) FROM denial_rules WHERE date < ?2)
			+ (SELECT total(size) FROM pools WHERE stream = ?3 AND used_until <= ?2)
			+ (SELECT total(size) FROM holders WHERE stream = ?3 AND used_until <= ?2) | 0`, int64(rowBytes), date, int64(stream))
		if err != nil {
			return err
		}
		u.DenialBytes -= freed
		if err := u.run("DELETE FROM denial_rules WHERE date < ?", date); err != nil {
			return err
		}
	} else {
		labelsBefore = DayOf(date) // the rest of the day needs the capacities from its start
		if err := errors.Join(u.run("DELETE FROM capacities WHERE date < ?", labelsBefore), u.run("DELETE FROM pollings WHERE date < ?", labelsBefore),
			u.run("DELETE FROM outages WHERE until < ?", date), u.run("DELETE FROM booked_leases WHERE date < ?", date)); err != nil {
			return err
		}
	}
	return errors.Join(
		u.run("DELETE FROM "+recordTables[stream]+" WHERE date < ?", date),
		u.run("DELETE FROM pools WHERE stream = ? AND used_until <= ?", int64(stream), labelsBefore),
		u.run("DELETE FROM pool_variants WHERE id NOT IN (SELECT id FROM pools)"),
		u.run("DELETE FROM holders WHERE stream = ? AND used_until <= ?", int64(stream), date))
}
