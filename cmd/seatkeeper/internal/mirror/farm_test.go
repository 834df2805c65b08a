package mirror

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

var (
	farmJobs  = flag.Int("jobs", 150, "jobs to start in each run of the farm")
	farmSeeds = flag.Uint64("seeds", 2, "runs of the farm for each size and headroom")
	farmTable = flag.Bool("table", false, "also run the farm with other headrooms and without a mirror")
)

const meanCheckoutSeconds = 1200

// farm simulates a compute farm with three schedulers that always have jobs waiting, and people who use the third-party
// server directly. These people make a tenth of the checkouts, and retry every minute until they get a seat. A job checks
// out its seat 5 to 30 seconds after it starts. Each checkout lasts 10 to 30 minutes.
type farm struct {
	*site
	random                            *rand.Rand
	now                               int
	scheduled                         map[int][]func()
	next, starting                    [3]int
	started, foundNoSeat, seatSeconds int
}

func (f *farm) after(seconds int, do func()) {
	f.scheduled[f.now+seconds] = append(f.scheduled[f.now+seconds], do)
}

func (f *farm) use(who string, end func()) bool {
	ok := f.checkOutDirectly(who)
	if ok {
		f.after(meanCheckoutSeconds/2+f.random.IntN(meanCheckoutSeconds), func() { f.checkInDirectly(who); end() })
	}
	return ok
}

func (f *farm) bypass(who string) {
	if !f.use(who, func() {}) {
		f.after(60, func() { f.bypass(who) })
	}
}

func (f *farm) nextJob(scheduler int) (id, user string) {
	return fmt.Sprintf("job-%d-%d", scheduler, f.next[scheduler]), fmt.Sprint("batch", scheduler)
}

func (f *farm) startJob(scheduler int) {
	id, user := f.nextJob(scheduler)
	f.next[scheduler]++
	f.starting[scheduler]++
	f.after(5+f.random.IntN(26), func() {
		f.starting[scheduler]--
		f.started++
		if !f.use(user+" "+id, func() { f.cancel(id) }) {
			f.foundNoSeat++
			f.cancel(id)
		}
	})
}

// runFarm simulates a compute farm, and returns the percentage of jobs that found no seat and the mean number of seats in use. If
// mirrored is false, the schedulers do not use Seatkeeper. Each then polls the license server every 30 seconds, and subtracts the
// headroom (seats to leave free) and its own starting jobs from the free seats.
func runFarm(t *testing.T, mirrored bool, seats, headroom int) (percent, inUse float64) {
	started, inVain, seatSeconds, seconds := 0, 0, 0, 0
	for seed := range *farmSeeds {
		withSite(t, seats, func(t *testing.T, s *site) {
			f := &farm{site: s, random: rand.New(rand.NewPCG(seed, 0)), scheduled: map[int][]func(){}}
			if mirrored {
				s.start(func(c *settings) { c.headroomSeats = headroom })
			}
			for ; f.started < *farmJobs; f.now++ {
				if f.now > 10**farmJobs*meanCheckoutSeconds/seats {
					t.Fatalf("the farm made no more progress after %d jobs", f.started)
				}
				f.step(mirrored, seats, headroom)
			}
			started, inVain, seatSeconds, seconds = started+f.started, inVain+f.foundNoSeat, seatSeconds+f.seatSeconds, seconds+f.now
		})
	}
	return 100 * float64(inVain) / float64(started), float64(seatSeconds) / float64(seconds)
}

// step simulates one second.
func (f *farm) step(mirrored bool, seats, headroom int) {
	events := f.scheduled[f.now]
	delete(f.scheduled, f.now)
	for _, do := range events {
		do()
	}
	if f.random.IntN(10*meanCheckoutSeconds/seats) == 0 {
		f.bypass(fmt.Sprintf("person%d desk", f.now))
	}
	for k := range 3 {
		for mirrored && (len(events) > 0 || f.now%5 == 0) && f.book(f.nextJob(k)) {
			f.startJob(k)
		}
		for !mirrored && f.now%30 == 10*k && len(f.holders)+f.starting[k] < seats-headroom {
			f.startJob(k)
		}
	}
	f.seatSeconds += len(f.holders)
	pass(time.Second)
}

// The manual says that fewer than 2% of the jobs find no seat if Seatkeeper leaves one seat of the third-party server free.
func TestLeavingOneSeatFreeKeepsJobFailuresBelowTwoPercent(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: simulates several days")
	}
	for _, seats := range []int{5, 24, 50} {
		for headroom := range 3 {
			if headroom != 1 && !*farmTable {
				continue
			}
			failed, inUse := runFarm(t, true, seats, headroom)
			if t.Logf("%d seats, headroom %d: %.1f seats in use, %.2f%% of the jobs found no seat", seats, headroom, inUse, failed); headroom > 0 && failed >= 2 {
				t.Errorf("%d seats, headroom %d: %.2f%% of the jobs found no seat", seats, headroom, failed)
			}
			if *farmTable {
				failed, _ = runFarm(t, false, seats, headroom)
				t.Logf("    %.2f%% without a mirror", failed)
			}
		}
	}
}
