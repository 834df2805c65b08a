package server

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"
)

func TestHeapGrowsByHalfOfTheLiveDataPlusABoundedAllowance(t *testing.T) {
	for _, live := range []uint64{0, 8 << 20, 100 << 20, 5 << 30} {
		for _, allocated := range []uint64{0, 200 << 10, 2 << 20, 1 << 40} {
			basis := max(live, minLive)
			growth := basis * uint64(gcPercent(live, allocated, 0)) / 100
			most := basis/2 + min(10*allocated, 64<<20)
			if growth > most || growth < basis/2 || growth < most-basis/10 {
				t.Errorf("with %d live bytes and %d bytes a second, the heap may grow by %d, want about %d", live, allocated, growth, most)
			}
		}
	}
}

func TestReservedMemoryIsSubtractedFromTheGrowthOfTheHeap(t *testing.T) {
	const live, busy = 100 << 20, 1 << 40 // a percent is then 1 MiB
	for reservedMiB, want := range map[uint64]int{0: 114, 40: 74, 88: 26, 500: 26} {
		if got := gcPercent(live, busy, reservedMiB<<20); got != want {
			t.Errorf("with %d MiB reserved, GOGC is %d, want %d", reservedMiB, got, want)
		}
	}
}

func nothingReserved() int { return 0 }

func currentGCPercent() uint64 {
	s := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}

func TestCollectorFollowsTheAllocationRate(t *testing.T) {
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetGCPercent(debug.SetGCPercent(2 * basePercent))
	ctx, cancel := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	go func() {
		paceCollector(ctx, nothingReserved)
		close(stopped)
	}()
	defer func() {
		cancel()
		<-stopped
	}()
	await := func(what string, allocate int, reached func(percent uint64) bool) {
		for deadline := time.Now().Add(time.Minute); !reached(currentGCPercent()); time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("GOGC of %s process stays at %d", what, currentGCPercent())
			}
			runtime.KeepAlive(make([]byte, allocate))
		}
	}
	nearBase := func(percent uint64) bool { return percent < basePercent+10 } // the polling allocates a little
	await("an idle", 0, nearBase)
	await("a busy", 1<<20, func(percent uint64) bool { return percent > 2*basePercent })
	await("an idle", 0, nearBase)
}

func TestGOGCAndGOMEMLIMITReplaceThePacing(t *testing.T) {
	const chosen = 123
	defer debug.SetGCPercent(debug.SetGCPercent(chosen))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for name, value := range map[string]string{"GOGC": "123", "GOMEMLIMIT": "1GiB"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, value)
			paceCollector(ctx, nothingReserved)
			if got := currentGCPercent(); got != chosen {
				t.Errorf("GOGC became %d", got)
			}
		})
	}
}
