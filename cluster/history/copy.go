package history

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

//go:embed views.sql
var views string

// Copy builds a database for SQL tools from exported history. It has the tables of a node's database, and the views and
// tables of views.sql.
type Copy struct{ db *database }

// NewCopy begins a copy in an empty file.
func NewCopy(path string) (*Copy, error) {
	d, err := openDatabase("", path)
	return &Copy{d}, err
}

// Add stores a chunk.
func (c *Copy) Add(chunk *Chunk) error {
	if err := CheckChunk(chunk); err != nil {
		return err
	}
	return c.db.update(func(u *update) error {
		u.noteSource(chunk)
		return u.addChunk(chunk, 0, 0, everything.Through)
	})
}

// Close closes the file.
func (c *Copy) Close() error { return c.db.writer.close() }

// Finish summarizes the newest days and creates the views. It returns the coverage of the period from a date to the end
// of the history.
func (c *Copy) Finish(ctx context.Context, from lease.Date) (coverage Coverage, err error) {
	d := c.db
	read := func(fn func(*Reader) error) error {
		return d.scan(ctx, func(sc *scanner) error {
			return fn(&Reader{scanner: sc, view: View{Ledger: lease.NewLedger().Freeze()}, at: lastCovered(&sc.state), handoverOf: map[int64]*handover{}})
		})
	}
	if err := read(func(r *Reader) error {
		for day := DayOf(r.oldestRecord(Usage)); day <= r.at.Date && r.at.Date > 0; day += Day {
			// The verdicts are missing from the newest days, and from days with gaps.
			undecided, err := r.number("SELECT 1 FROM denials WHERE date >= ? AND date < ? AND queued = 0 AND "+isUndecided, day, day+Day)
			head, headErr := r.summary(day, 0)
			err = cmp.Or(err, headErr)
			outdated := func() bool { return head == nil || undecided != 0 || r.lackingFor(day, r.Now()) < head.Lacking }
			if err == nil && outdated() {
				err = r.summarizeDay(d, day, true)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}); err != nil {
		return coverage, err
	}
	if err := d.update(createViews); err != nil {
		return coverage, err
	}
	var handovers []*handover
	if err := read(func(r *Reader) (err error) {
		if handovers, err = r.handovers(0, r.Now()); err != nil {
			return err
		}
		rows, err := r.readCopyRows(from)
		if err != nil {
			return err
		}
		if err := d.update(rows.store); err != nil {
			return err
		}
		coverage, err = r.Summarize(Query{From: from, Parts: allParts, Stored: true}, func(p *Piece) error {
			return d.update(func(u *update) error { return u.expand(p, rows) })
		})
		return err
	}); err != nil {
		return coverage, err
	}
	gaps := coverage.AllGaps()
	coverage.Omissions = nil // a copy has no period, so a timer that makes one would fail until the counts expire
	if err := d.update(func(u *update) (err error) {
		for _, g := range gaps {
			err = errors.Join(err, u.run("INSERT INTO gaps VALUES (?,?,?,?)", timeText(g.From), timeText(g.To), string(g.Reason), g.DenialsOnly))
		}
		for _, g := range coverage.External {
			err = errors.Join(err, u.run("INSERT INTO external_gaps VALUES (?,?,?,?,?,?,?)", timeText(g.From), timeText(g.To), g.Tenant,
				g.Vendor, orNull(g.Feature), g.Server, g.Stale))
		}
		return errors.Join(err, u.deleteReplaced(handovers), u.run("DROP TABLE summaries; DROP TABLE changes"))
	}); err != nil {
		return coverage, err
	}
	// A file without a write-ahead log can be read from a read-only directory.
	return coverage, errors.Join(d.shrink(), d.writer.run("PRAGMA journal_mode = DELETE"))
}

// deleteReplaced deletes the records that reports leave out, because a debug log has replaced them.
func (u *update) deleteReplaced(handovers []*handover) (err error) {
	remove := func(table string, w where) {
		err = errors.Join(err, u.run("DELETE FROM "+table+" WHERE "+w.text, w.args...))
	}
	var mirrored []int64
	pools := map[int64]polled{}
	err = u.each("SELECT id, tenant, vendor, mirror, server, feature FROM pools WHERE mirror != ''", nil, func(r row) error {
		mirrored = append(mirrored, r.int(0))
		pools[r.int(0)] = polled{Source{Tenant: r.text(1), Vendor: r.text(2), Mirror: r.text(3), Server: r.text(4)}, r.text(5)}
		return nil
	})
	for _, l := range u.logs {
		for _, r := range u.logs.winning(l.ID).Lacking(Dates(DayOf(l.From), DayOf(l.To)+Day)) {
			remove("leases", inRange(r).and("log_index = ?", -l.ID))
			remove("denials", inRange(r).and("log_index = ?", -l.ID))
		}
		for day := DayOf(l.From); day < l.To && len(mirrored) > 0; day += Day {
			recorded, failed := featuresLoggedOn(day, u.each)
			err = errors.Join(err, failed)
			ids, _ := json.Marshal(slices.DeleteFunc(slices.Clone(mirrored), func(id int64) bool { return !recorded.replaces(&l, pools[id]) })) // cannot fail for numbers
			remove("leases", inRange(l.period().within(Dates(day, day+Day))).and("pool IN (SELECT value FROM json_each(?))", string(ids)))
		}
	}
	for _, h := range handovers {
		for id := range h.ended {
			remove("leases", inRange(Dates(h.at, h.at+logLag)).and("log_index >= 0 AND id = ?", int64(id)))
		}
	}
	return err
}

func createViews(u *update) error {
	if err := u.run(views); err != nil {
		return err
	}
	const lastReason = 255
	for n := int64(1); n <= lastReason; n++ {
		if name := lease.Release(n).String(); !strings.HasSuffix(name, fmt.Sprint(n)) {
			if err := u.run("INSERT INTO end_reasons VALUES (?,?)", n, name); err != nil {
				return err
			}
		}
	}
	return nil
}

func timeText(date lease.Date) any {
	if date == 0 {
		return nil
	}
	return date.Time().Format(time.RFC3339)
}

// addDailyUsage adds the total of one spelling to its row.
const addDailyUsage = `INSERT INTO daily_usage VALUES (?,?,?,?,?,?,?,?,?,?,?) ON CONFLICT DO UPDATE SET
	checkouts = checkouts + excluded.checkouts, seat_hours = seat_hours + excluded.seat_hours, peak = max(peak, excluded.peak),
	true_denials = true_denials + excluded.true_denials, denied_attempts = denied_attempts + excluded.denied_attempts`

// expand stores the summary of a day as rows.
func (u *update) expand(p *Piece, rows copyRows) error {
	day := p.From().Time().Format(time.DateOnly)
	hours := func(millis int64) float64 { return float64(millis) / float64(hour) }
	for _, part := range allParts {
		groupedBy := partName(part)
		for _, s := range p.Series[part] {
			for _, t := range s.Totals {
				if err := u.run(addDailyUsage, groupedBy, day, s.Tenant, s.Vendor, s.Feature, rows[part].Label(s.Tenant, t.Key),
					t.Checkouts, hours(t.Charged), PeakInRow(rows[part], s.Tenant, t), t.Denials, t.Attempts); err != nil {
					return err
				}
			}
			l := s.Timeline
			if l == nil || s.Version != "" {
				continue
			}
			if len(l.Capacity) > 0 {
				if err := u.run("INSERT INTO daily_capacity VALUES (?,?,?,?,?,?)", day, s.Tenant, s.Vendor, s.Feature, licensedBefore(l, p.To()),
					hours(l.Full)); err != nil {
					return err
				}
			}
			for i, peak := range l.Peaks {
				if peak == 0 {
					continue
				}
				var mean float64
				if l.Charged != nil {
					mean = float64(l.Charged[i]) / float64(max(p.Known(p.Edges[i], p.Edges[i+1]), 1))
				}
				if err := u.run("INSERT INTO concurrency VALUES (?,?,?,?,?,?,?)", timeText(p.Edges[i]), s.Tenant, s.Vendor, s.Feature, peak, mean,
					licensedBefore(l, p.Edges[i+1])); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// licensedBefore returns the licensed seats just before a date, or nil if they are unknown or unlimited.
func licensedBefore(l *hv1.Timeline, date lease.Date) (seats any) {
	for _, step := range l.Capacity {
		if lease.Date(step.Date) >= date {
			break
		}
		seats = step.Seats
		if step.Seats == lease.Unlimited {
			seats = nil
		}
	}
	return seats
}
