package debuglog

import (
	"bufio"
	"compress/gzip"
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var (
	days   = flag.Int("days", 12, "days of the generated debug log")
	perDay = flag.Int("per-day", 150, "requests a day in the generated debug log")
)

// expectedUsage is the actual usage of one feature of the simulated server, which an import of its log must reproduce.
type expectedUsage struct {
	seats, inUse                           int
	peak, checkouts, attempts, trueDenials int
	seatSeconds                            int64
}

// generateLog writes the debug log of a simulated server to rotated files, and compresses every second file. A denied user
// retries four times, and then gives up for two hours.
func generateLog(dir string, from, to time.Time, perDay int) (paths []string, features []*expectedUsage) {
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 5 {
		features = append(features, &expectedUsage{seats: 3 + perDay*(i+1)/150})
	}
	type request struct {
		feature, user, count, tries int
		holds                       bool
	}
	var out *bufio.Writer
	closeFile := func() {}
	due, busy := map[int64][]*request{}, map[[2]int]bool{}
	lastDenial := map[int]int64{} // by user
	for now := from; now.Before(to); now = now.Add(time.Second) {
		elapsed, unix := int(now.Sub(from).Seconds()), now.Unix()
		write := func(daemon, format string, args ...any) {
			fmt.Fprintf(out, "%2d:%02d:%02d (%s) %s\n", now.Hour(), now.Minute(), now.Second(), daemon, fmt.Sprintf(format, args...))
		}
		if elapsed%(5*86400+777) == 0 {
			closeFile()
			paths = append(paths, filepath.Join(dir, fmt.Sprint("lmgrd.log.", len(paths))))
			f := must(os.Create(paths[len(paths)-1]))
			var w io.WriteCloser = f
			if len(paths)%2 == 0 {
				w = gzip.NewWriter(f)
			}
			out = bufio.NewWriter(w)
			closeFile = func() { out.Flush(); w.Close(); f.Close() }
		}
		if elapsed%(6*3600) == 0 {
			write("lmgrd", "TIMESTAMP %s", now.Format("1/2/2006"))
		} else if elapsed%1200 == 0 {
			write("acme", "TCP_NODELAY NOT enabled")
		}
		if elapsed%(9*86400) == 7*86400+11*3600 {
			write("lmgrd", "acme exited with status 0 (signal 9)")
			write("lmgrd", "REStarted acme (internet tcp_port 40001 pid 7)")
			for _, list := range due {
				for _, r := range list {
					if r.holds {
						features[r.feature].inUse, r.holds, r.tries = features[r.feature].inUse-r.count, false, 0
					}
				}
			}
		}
		rate := float64(perDay) / 86400 * (1 - 0.8*math.Cos(2*math.Pi*float64(elapsed%86400)/86400))
		for ; rate > 0; rate-- {
			if r := (&request{tries: 5}); random.Float64() < rate {
				r.feature, r.user, r.count = random.IntN(len(features)), random.IntN(perDay/3), 1+random.IntN(5)/4*2
				if key := [2]int{r.feature, r.user}; !busy[key] {
					busy[key], due[unix] = true, append(due[unix], r)
				}
			}
		}
		for _, r := range due[unix] {
			f, who := features[r.feature], fmt.Sprintf(`"f%d" u%d@ws%d  `, r.feature, r.user, r.user)
			if r.count > 1 {
				who += fmt.Sprintf("(%d licenses) ", r.count)
			}
			wait := int64(0)
			switch {
			case r.holds:
				write("acme", "IN: %s", who)
				f.inUse, r.holds, r.tries, wait = f.inUse-r.count, false, 0, 1
			case r.tries == 0:
				delete(busy, [2]int{r.feature, r.user})
			case unix-lastDenial[r.user] < 5:
				wait = 5 // a grant right after a denial would look like a program that falls back to another feature
			case f.inUse+r.count <= f.seats:
				write("acme", "OUT: %s", who)
				f.inUse, f.checkouts, r.holds, wait = f.inUse+r.count, f.checkouts+1, true, 1+int64(random.ExpFloat64()*2*3600)
				if f.peak = max(f.peak, f.inUse); random.IntN(perDay*5) == 0 {
					wait = 8 * 86400 // the seat is held for 8 days, which is longer than one log file covers
				}
			default:
				write("acme", "DENIED: %s(Licensed number of users already reached. (-4,342))", who)
				lastDenial[r.user] = unix
				if f.attempts, r.tries, wait = f.attempts+1, r.tries-1, 30; r.tries == 0 {
					f.trueDenials, wait = f.trueDenials+1, 2*3600
				}
			}
			if wait > 0 {
				due[unix+wait] = append(due[unix+wait], r)
			}
		}
		delete(due, unix)
		for _, f := range features {
			f.seatSeconds += int64(f.inUse)
		}
	}
	fmt.Fprintf(out, "%s (lmgrd) TIMESTAMP %s\n", to.Format(time.TimeOnly), to.Format("1/2/2006"))
	for _, list := range due { // users who are still retrying when the log ends count as denied
		for _, r := range list {
			if !r.holds && r.tries > 0 {
				features[r.feature].trueDenials++
			}
		}
	}
	closeFile()
	return paths, features
}

func liveHeap() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// The simulated period includes the end of daylight saving time. For a whole year, run the test with -days 365 -per-day 2000 -v.
func TestImportOfAGeneratedLogMatchesTheSimulatedUsage(t *testing.T) {
	zone := must(time.LoadLocation("America/Chicago"))
	end := time.Date(2025, 11, 5, 15, 0, 0, 0, zone)
	s := newSite(t, end.Add(time.Hour))
	paths, features := generateLog(s.dir, time.Date(2025, 11, 5-*days, 0, 0, 0, 0, zone), end, *perDay)
	slices.Reverse(paths)
	for round := range 2 {
		var heap uint64
		var sampled int64
		began, sent := time.Now(), s.records.Load()
		summary, err := s.tryImport(Options{Zone: zone, Progress: func(done, total int64) {
			if done-sampled > total/20 {
				heap, sampled = max(heap, liveHeap()), done
			}
		}}, paths...)
		s.check(err)
		t.Logf("import %d: %d lines in %d files took %v; the live heap of client and node reached %d KiB", round+1, summary.Lines, len(paths), time.Since(began), heap>>10)
		if sent = s.records.Load() - sent; (sent > 0) != (round == 0) || summary.NotUnderstood+summary.Moved+summary.Vendors[0].UnmatchedIn > 0 {
			t.Errorf("import %d sent %d records: %+v", round+1, sent, summary)
		}
		sums := must(s.reports.UsageSums(t.Context(), &pb.UsageSumsRequest{})).Sums
		pools := must(s.reports.Renewal(t.Context(), &pb.RenewalRequest{From: "2020-01-01T00:00:00Z"})).Pools
		for i, f := range features {
			x, p := sums[i], pools[i]
			s.want(fmt.Sprint(f.peak, f.checkouts, f.attempts, f.trueDenials, f.peak, f.trueDenials), x.Peak, x.Checkouts, x.DeniedAttempts, x.Denials, p.Peak, p.Denials)
			// The import spaces log lines with the same timestamp a millisecond apart, so allow a small error for each checkout.
			if math.Abs(p.SeatHours*3600-float64(f.seatSeconds)) > 1+0.002*float64(f.checkouts) {
				t.Errorf("f%d has %.3f seat seconds, want %d", i, p.SeatHours*3600, f.seatSeconds)
			}
		}
		if features[0].trueDenials == 0 {
			t.Error("the generated log contains no true denials")
		}
		s.maintain()
	}
}
