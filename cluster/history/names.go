package history

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// ExpiredName stands for all users, or all hosts, of a day whose names have expired.
const ExpiredName = "(expired)"

// nameFloor returns the date before which the store keeps no names. It does not fall if the setting is raised or removed.
func (s *Store) nameFloor(st *state) lease.Date {
	if s.cfg.NameDays == 0 {
		return st.Nameless
	}
	return max(st.Nameless, s.daysAgo(s.cfg.NameDays))
}

// expireNames removes the names from the summaries that are too old to have them, one day in each transaction.
func (s *Store) expireNames(ctx context.Context) error {
	st := &s.maintainer.db.state
	floor := s.nameFloor(st.Load())
	if st.Load().Nameless >= floor {
		return nil
	}
	for st.Load().Nameless < floor {
		if err := ctx.Err(); err != nil {
			return err
		}
		err := s.maintain(func(d *database) error {
			return d.update(func(u *update) error { return u.expireNextDay(floor) })
		})
		if err != nil {
			return err
		}
	}
	if err := s.maintain((*database).checkpoint); err != nil { // until then, only the write-ahead log has the changes
		return err
	}
	s.cfg.Logger.Info("removed the expired names from the usage history", "before", floor.Time().Format(time.DateOnly))
	return nil
}

// expireNextDay removes the names from the oldest summary before the floor, and advances state.Nameless.
func (u *update) expireNextDay(floor lease.Date) error {
	const query = "SELECT data FROM summaries WHERE day = (SELECT min(day) FROM summaries WHERE day >= ? AND day < ?) ORDER BY part"
	var parts []*hv1.Summary
	err := u.each(query, []any{u.Nameless, floor}, func(r row) error {
		part := &hv1.Summary{}
		parts = append(parts, part)
		u.SummaryBytes -= int64(len(r.bytes(0)))
		if err := part.UnmarshalVT(r.bytes(0)); err != nil {
			return fmt.Errorf("%w: %w", errDamaged, err)
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case len(parts) == 0:
		u.Nameless = floor
		return nil
	case len(parts) != len(allParts)+1:
		return fmt.Errorf("%w: a summary lacks some of its parts", errDamaged)
	}

	// The rows stay in their places. Next to newer rows, they would keep pages alive that can have old copies of those.
	removeNames(parts)
	for _, part := range parts {
		data, err := part.MarshalVTStrict()
		if err != nil {
			return err
		}
		if err := u.run("UPDATE summaries SET data = ? WHERE day = ? AND part = ?", data, part.Day, int64(part.Part)); err != nil {
			return err
		}
		u.SummaryBytes += int64(len(data))
	}
	u.Nameless = lease.Date(parts[0].Day) + Day
	return nil
}

// removeNames replaces the totals of the users and hosts in a day's summary with that of their feature, so that they still add up.
func removeNames(parts []*hv1.Summary) {
	features := parts[hv1.Part_PART_FEATURE]
	var nameless []*hv1.Series
	for _, series := range features.Series {
		series = proto.CloneOf(series)
		for _, total := range series.Totals {
			total.Key = ExpiredName
		}
		nameless = append(nameless, series)
	}
	parts[hv1.Part_PART_USER].Series = nameless
	parts[hv1.Part_PART_HOST].Series = nameless

	for _, u := range features.Pools {
		if len(u.Users)+len(u.Shortages) > 0 {
			u.Users = []string{ExpiredName}
			u.Shortages = nil
		}
	}
}

// lacksNames reports whether the piece counts some users or hosts as ExpiredName.
func (p *Piece) lacksNames() bool {
	inSeries := func(s *hv1.Series) bool { return len(s.Totals) == 1 && s.Totals[0].Key == ExpiredName }
	return slices.ContainsFunc(p.Series[hv1.Part_PART_USER], inSeries) || slices.ContainsFunc(p.Series[hv1.Part_PART_HOST], inSeries) ||
		slices.ContainsFunc(p.Pools, LacksNames)
}

// LacksNames reports whether the names of a pool's users have expired.
func LacksNames(u *hv1.PoolUse) bool { return len(u.Users) == 1 && u.Users[0] == ExpiredName }
