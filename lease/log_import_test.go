package lease_test

import (
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func logImport(id int64, to lease.Date, removed bool) lease.LogImport {
	return lease.LogImport{ID: id, Tenant: "lab", Vendor: "acme", From: 1, To: to, Removed: removed}
}

func recordImports(t *testing.T, ld *lease.Ledger, imports ...lease.LogImport) {
	t.Helper()
	if refusal := ld.Apply(1, lease.RecordLogImports{Imports: imports}).Refusal; refusal != nil {
		t.Fatal(refusal)
	}
}

func wantImports(t *testing.T, got []*lease.LogImport, want ...lease.LogImport) {
	t.Helper()
	if !slices.EqualFunc(got, want, func(a *lease.LogImport, b lease.LogImport) bool { return *a == b }) {
		t.Errorf("the ledger has %d imports, but not %+v", len(got), want)
	}
}

func TestImportOfADebugLogKeepsItsLatestEndDateAndStaysRemovedOnceRemoved(t *testing.T) {
	ld := lease.NewLedger()
	recordImports(t, ld, logImport(1, 10, false), logImport(2, 10, false))
	before := ld.Freeze()
	recordImports(t, ld, logImport(1, 5, true))
	recordImports(t, ld, logImport(2, 20, false), logImport(1, 7, false))
	wantImports(t, ld.LogImports(), logImport(2, 20, false), logImport(1, 10, true))
	wantImports(t, before.LogImports(), logImport(1, 10, false), logImport(2, 10, false))
}

func TestRestoreKeepsTheCurrentListOfImportedDebugLogs(t *testing.T) {
	current := lease.NewLedger()
	recordImports(t, current, logImport(1, 10, true), logImport(2, 10, false))
	for known, want := range map[bool][]lease.LogImport{
		true:  {logImport(1, 10, true), logImport(2, 10, false)},
		false: {logImport(1, 10, false)},
	} {
		backup := lease.NewLedger()
		recordImports(t, backup, logImport(1, 10, false))
		backup.Resume(current, known)
		wantImports(t, backup.LogImports(), want...)
	}
}

func TestFullListOfImportedDebugLogsDropsTheLeastRecentlyChangedEntry(t *testing.T) {
	ld := lease.NewLedger()
	var all []lease.LogImport
	for id := range int64(lease.MaxLogImports) {
		all = append(all, logImport(id+1, 10, false))
	}
	if ld.Apply(1, lease.RecordLogImports{Imports: all[:lease.MaxLogImportChanges+1]}).Refusal == nil {
		t.Error("an oversized command was accepted")
	}
	for batch := range slices.Chunk(all, lease.MaxLogImportChanges) {
		recordImports(t, ld, batch...)
	}
	changes := []lease.LogImport{logImport(1, 10, true), logImport(lease.MaxLogImports+1, 10, false)}
	recordImports(t, ld, changes...)
	wantImports(t, ld.LogImports(), slices.Concat(all[2:], changes)...)
}
