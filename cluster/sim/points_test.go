package sim

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// crashPoints runs the simulation for a seed without a power failure, and lists the points at which power could fail. The list
// has one point for each possible outcome of each disk write of the leader (if leader is true) or of a follower.
func crashPoints(t *testing.T, seed uint64, leader bool) (list []CrashPoint) {
	var r *Report
	writes := 0
	synctest.Test(t, func(t *testing.T) { r, writes = RunPoint(CrashPoint{Seed: seed, Leader: leader}) })
	if len(r.Violations) > 0 || writes < 40 || r.Grants < 5 {
		t.Fatalf("script %d without a power failure: %d writes, %v", seed, writes, r)
	}
	for k := 1; k <= writes; k++ {
		for _, o := range outcomes {
			list = append(list, CrashPoint{Seed: seed, Leader: leader, Write: k, Outcome: o})
		}
	}
	return list
}

// A power failure during any write of any node must not violate an invariant, regardless of what that write leaves on the disk.
// Each seed yields a few hundred points at which power can fail, for the leader and for a follower.
func TestPowerFailureAtAnyWriteViolatesNoInvariant(t *testing.T) {
	wanted := *points
	if testing.Short() { // "make test-e2e" tests the full number of power failures
		wanted = min(wanted, 12)
	}
	var list []CrashPoint
	for seed := uint64(1); len(list) < wanted; seed++ {
		list = append(list, crashPoints(t, seed, true)...)
		list = append(list, crashPoints(t, seed, false)...)
	}
	all := len(list)
	if wanted < 500 { // test only a sample of the crash points, spread evenly over the whole simulation
		var some []CrashPoint
		for i := range wanted {
			some = append(some, list[i*all/wanted])
		}
		list = some
	}
	var mu sync.Mutex
	failed, bad := 0, 0
	start := time.Now()
	runParallel(len(list), func(i int) bool {
		var r *Report
		synctest.Test(t, func(t *testing.T) { r, _ = RunPoint(list[i]) })
		mu.Lock()
		defer mu.Unlock()
		failed += r.PowerFailures
		if len(r.Violations) > 0 {
			bad++
			t.Errorf("%v: %s (%s)", list[i], r.Violations[0], saveTrail(t, fmt.Sprintf("point-%d", i), r))
		}
		return bad < maxFailedRuns
	})
	t.Logf("%d points of %d, power failed at %d of them, in %v", len(list), all, failed, time.Since(start).Round(time.Second))
	if failed < len(list)*9/10 {
		t.Errorf("power failed at only %d of %d points", failed, len(list))
	}
}
