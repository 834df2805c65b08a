package history

import "context"

// SummarizeAfter begins to read the history, calls a function, and then summarizes yesterday from what it has read.
func (s *Store) SummarizeAfter(ctx context.Context, meanwhile func()) error {
	return s.read(ctx, func(d *database, r *Reader) error {
		meanwhile()
		return r.summarizeDay(d, DayOf(r.at.Date)-Day, true)
	})
}
