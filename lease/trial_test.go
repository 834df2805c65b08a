package lease_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// crowdedLedger has ten features with end-at-expiry whose seats are all in use, and a license that halves them.
func crowdedLedger(t testing.TB, leases, waiters int) (*lease.Ledger, lease.InstallLicense) {
	order := func(seats int) lease.InstallLicense {
		lines := features("f", 10)
		for i := range lines {
			lines[i].Count, lines[i].EndAtExpiry = seats/len(lines), true
		}
		return lease.InstallLicense{License: license("order", lines...), Replace: true}
	}
	ld := ledgerAtStartDate()
	full := order(leases)
	apply(t, ld, full)
	for i := range leases + waiters {
		c := request("default", i, fmt.Sprint("user", i%8000), seatOf(full.License.Entitlements[i%10].Feature))
		c.Wait = time.Hour
		if r := ld.Apply(uint64(10+i), c).Refusal; (r != nil) != (i >= leases) || r != nil && r.Reason != lease.InQueue {
			t.Fatalf("request %d: %v", i, r)
		}
		ld.TakeEvents()
	}
	return ld, order(leases / 2)
}

// Each entry that a preview applies serves the queue, so their number must not grow with the programs that end.
func TestPreviewDoesNotServeTheQueueAfterEachProgram(t *testing.T) {
	ld, smaller := crowdedLedger(t, 2000, 100)
	const first = 10_000
	lost := 0
	ld.TryChange(first, "default", smaller, func(lease.Outcome, *lease.Event) { lost++ })
	if entries := ld.LastIndex() - first; lost != 1000 || entries > 50 {
		t.Errorf("the preview reports %d programs, and has applied %d entries", lost, entries)
	}
}

// BenchmarkPreviewOfASmallerLicense halves the seats of 100,000 leases, for which 9,000 more requests wait.
func BenchmarkPreviewOfASmallerLicense(b *testing.B) {
	for range b.N {
		b.StopTimer()
		ld, smaller := crowdedLedger(b, 100_000, 9000)
		b.StartTimer()
		view := ld.Freeze()
		view.InstallWarnings(&smaller.License)
		view.Changes(&smaller.License)
		lost := 0
		ld.TryChange(1<<20, "default", smaller, func(lease.Outcome, *lease.Event) { lost++ })
		if lost != 50_000 {
			b.Fatalf("%d programs lose their seats", lost)
		}
	}
}
