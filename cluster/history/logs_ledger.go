package history

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// The ledger remembers the period of each import, and whether it was removed. Every node copies those facts into its database.
// An import whose records are lost is then a gap like any other.

// LedgerEntry returns what the ledger should remember about an import.
func (l *Log) LedgerEntry() lease.LogImport {
	return lease.LogImport{ID: l.ID, Tenant: l.Tenant, Vendor: l.Vendor, Mirror: l.Mirror, Server: l.Server, Host: l.Host,
		From: l.From, To: l.To, Removed: l.Removed}
}

// sameImports reports whether two results of Ledger.LogImports are the same slice.
func sameImports(a, b []*lease.LogImport) bool {
	return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0])
}

// followLedger copies the ledger's imports into the database, if they have changed. Only the writer goroutine may call it.
func (s *Store) followLedger(d *database, imports []*lease.LogImport) error {
	if sameImports(d.ledgerImports, imports) {
		return nil
	}
	var changed bool
	err := d.update(func(u *update) (err error) {
		changed, err = u.mergeLedger(imports)
		return err
	})
	if err != nil {
		return err
	}
	d.ledgerImports = imports
	if changed {
		s.revision.Add(1)
	}
	return nil
}

func (u *update) mergeLedger(imports []*lease.LogImport) (changed bool, err error) {
	for _, x := range imports {
		if x.To <= u.Deleted[Usage] && u.findAny(x.ID).ID == 0 {
			continue // retention has deleted the import
		}
		source := Source{Tenant: x.Tenant, Vendor: x.Vendor, Mirror: x.Mirror, Server: x.Server, Host: x.Host}
		merged, err := u.mergeLog(Log{ID: x.ID, Source: source, From: x.From, To: x.To, Removed: x.Removed})
		if err != nil {
			return false, err
		}
		changed = changed || merged
	}
	return changed, nil
}

// forgottenLogs returns the imports from before the cluster's start that retention has deleted, including their summaries.
func (r *Reader) forgottenLogs(f *Filter) (list logs) {
	for _, x := range r.view.Ledger.LogImports() {
		if !x.Removed && x.From < r.Started && x.To <= r.Deleted[Usage] && r.findAny(x.ID).ID == 0 {
			list = append(list, Log{ID: x.ID, Source: Source{Tenant: x.Tenant, Vendor: x.Vendor}, From: x.From, To: x.To})
		}
	}
	return list.matching(f)
}

// RecordLogs passes commands to propose that tell the ledger about the imported periods that it does not know yet. It first
// writes their records to disk. An empty tenant means all tenants.
func (s *Store) RecordLogs(ctx context.Context, tenant string, propose func(lease.Command) error) error {
	var unknown []lease.LogImport
	err := s.read(ctx, func(_ *database, r *Reader) error {
		ends := map[int64]lease.Date{}
		for _, x := range r.view.Ledger.LogImports() {
			ends[x.ID] = x.To
		}
		for _, l := range r.logs.matching(&Filter{Tenant: tenant}) {
			if l.hasRecords() && l.To > ends[l.ID] {
				unknown = append(unknown, l.LedgerEntry())
			}
		}
		return nil
	})
	if err != nil || len(unknown) == 0 {
		return err
	}
	if err := s.flush(ctx, true); err != nil {
		return err
	}
	for batch := range slices.Chunk(unknown, lease.MaxLogImportChanges) {
		if err := propose(lease.RecordLogImports{Imports: batch}); err != nil {
			return err
		}
	}
	return nil
}

// LostLogs returns an error that describes the imported periods whose records this node lacks, or nil if there are none.
func (s *Store) LostLogs() error {
	var lost Ranges
	_ = s.use(func(d *database) error { // an unavailable database is reported as a write error
		st := d.state.Load()
		floors, _ := s.floors(st)
		lost = st.missingOfAll(st.logs, floors)
		return nil
	})
	if len(lost) == 0 {
		return nil
	}
	from, to := Range{lost[0].After, lost[len(lost)-1].Through}.Span()
	return fmt.Errorf("records of imported debug logs are missing between %s and %s UTC; "+
		"run \"seatkeeper usage imports list\" for each tenant, and import those logs again or remove their imports",
		from.Time().Format(time.DateTime), to.Time().Format(time.DateTime))
}
