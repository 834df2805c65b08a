package history_test

import (
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
)

// resourcesUsed returns the CPU time of the process, and the bytes that it has written.
func resourcesUsed(b *testing.B) (cpu time.Duration, written int64) {
	var usage syscall.Rusage
	var read int64
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	if _, err := fmt.Sscanf(string(must(os.ReadFile("/proc/self/io"))), "rchar: %d\nwchar: %d", &read, &written); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), written
}

// BenchmarkOverwriting records, summarizes and deletes one day with 20,000 checkouts by 2,000 people in each iteration.
func BenchmarkOverwriting(b *testing.B) {
	const checkouts, people, keptDays = 20_000, 2_000, 2
	for _, overwrite := range []bool{false, true} {
		b.Run(fmt.Sprint("secure_delete=", overwrite), func(b *testing.B) {
			site := simulated.NewSite("c1", monday)
			store := site.Open(history.Config{Dir: b.TempDir(), Retention: history.Retention{NameDays: keptDays}})
			defer site.Close(store)
			installLicense(site)
			store.Persist()
			if err := store.SetSecureDelete(overwrite); err != nil {
				b.Fatal(err)
			}
			oneDay := func() {
				for i := range checkouts {
					c := site.Checkout("cad", 1, lease.Principal{User: fmt.Sprint("user", i%people), Host: fmt.Sprint("desk", i%people)})
					site.Apply(c)
					site.ApplyAfter(day/checkouts, simulated.CheckIn(c))
					if i%1000 == 0 {
						store.Persist()
					}
				}
				if err := store.Maintain(b.Context()); err != nil {
					b.Fatal(err)
				}
			}
			for range keptDays + 1 {
				oneDay()
			}

			cpuBefore, writtenBefore := resourcesUsed(b)
			for b.Loop() {
				oneDay()
			}
			cpu, written := resourcesUsed(b)
			b.ReportMetric((cpu-cpuBefore).Seconds()/float64(b.N), "cpu-s/day")
			b.ReportMetric(float64(written-writtenBefore)/float64(b.N)/(1<<20), "MiB/day")
			b.ReportMetric(0, "ns/op")
		})
	}
}
