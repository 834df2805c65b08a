package history

import (
	"context"
	"fmt"
)

// SummarizeAfter begins to read the history, calls a function, and then summarizes yesterday from what it has read.
func (s *Store) SummarizeAfter(ctx context.Context, meanwhile func()) error {
	return s.read(ctx, func(d *database, r *Reader) error {
		meanwhile()
		return r.summarizeDay(d, DayOf(r.at.Date)-Day, true)
	})
}

// SetSecureDelete decides whether SQLite overwrites what it deletes.
func (s *Store) SetSecureDelete(on bool) error {
	return s.use(func(d *database) error {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.writer.run(fmt.Sprintf("PRAGMA secure_delete = %t; SELECT 1", on))
	})
}
