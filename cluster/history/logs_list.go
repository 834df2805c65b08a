package history

import (
	"context"

	"github.com/seatkeeper/seatkeeper/lease"
)

// ListedLog describes an import for a listing.
type ListedLog struct {
	Log
	// Imported is when the import was started.
	Imported lease.Date
	// Missing is true if this node lacks records of the import that it should have.
	Missing bool
	// DeletedUntil is the date before which retention has deleted records of the import's period, or 0.
	DeletedUntil lease.Date
}

// Logs lists the imports of a tenant, or of all tenants if the name is empty. They are sorted by ID.
func (s *Store) Logs(ctx context.Context, tenant string) (list []ListedLog, err error) {
	err = s.read(ctx, func(_ *database, r *Reader) error {
		floors, _ := s.floors(&r.state)
		for _, l := range r.logs.matching(&Filter{Tenant: tenant}) {
			x := ListedLog{Log: l, Imported: lease.Date(l.ID >> randomBits), Missing: len(r.missingOf(&l, floors)) > 0}
			if deleted := max(r.Deleted[Usage], r.Deleted[Denials]); deleted > l.From {
				x.DeletedUntil = min(deleted, l.To)
			}
			list = append(list, x)
		}
		return nil
	})
	return list, err
}

// missingOf returns the parts of a log for which the database lacks records that retention would have kept.
func (s *state) missingOf(l *Log, floors byStream[lease.Date]) (missing Ranges) {
	for _, stream := range streams {
		kept := Dates(max(floors[stream], s.Deleted[stream]), l.To)
		missing = missing.Union(s.logs.lackingOf(l, stream, kept))
	}
	return missing
}

func (s *state) missingOfAll(list logs, floors byStream[lease.Date]) (missing Ranges) {
	for i := range list {
		missing = missing.Union(s.missingOf(&list[i], floors))
	}
	return missing
}
