package mirror_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/mirror"
)

var (
	farmJobs = flag.Int("jobs", 400, "jobs to start in each run of the farm")
	farmSeed = flag.Uint64("seed", 1, "seed of the farm")
)

const farmSeats, meanUse = 50, 1200 // seconds

// farm is three schedulers that always have jobs, and people who ask the foreign server directly for
// a tenth of its uses, each minute until they have a seat. A job fetches its seat 5 to 30 s after its
// start; a use lasts 10 to 30 minutes.
type farm struct {
	*site
	random                               *rand.Rand
	now                                  int
	agenda                               map[int][]func()
	next, starting                       [3]int
	started, inVain, people, seatSeconds int
}

func (f *farm) in(seconds int, do func()) {
	f.agenda[f.now+seconds] = append(f.agenda[f.now+seconds], do)
}

func (f *farm) use(who string, end func()) bool {
	ok := f.take(who)
	if ok {
		f.in(meanUse/2+f.random.IntN(meanUse), func() { f.leave(who); end() })
	}
	return ok
}

func (f *farm) bypass(who string) {
	if f.use(who, func() {}) {
		f.people++
	} else {
		f.in(60, func() { f.bypass(who) })
	}
}

func (f *farm) nextJob(scheduler int) (id, user string) {
	return fmt.Sprintf("job-%d-%d", scheduler, f.next[scheduler]), fmt.Sprint("batch", scheduler)
}

func (f *farm) startJob(scheduler int) {
	id, user := f.nextJob(scheduler)
	f.next[scheduler]++
	f.starting[scheduler]++
	f.in(5+f.random.IntN(26), func() {
		f.starting[scheduler]--
		f.started++
		if !f.use(user+" "+id, func() { f.cancel(id) }) {
			f.inVain++
			f.cancel(id)
		}
	})
}

// runFarm returns the percentage of jobs that found no seat. A scheduler that polls does so every 30 s,
// and allows for the headroom and for its own jobs that are starting.
func runFarm(t *testing.T, mirrored bool, headroom int) (percent float64) {
	bubble(t, farmSeats, func(t *testing.T, s *site) {
		f := &farm{site: s, random: rand.New(rand.NewPCG(*farmSeed, 0)), agenda: map[int][]func(){}}
		if mirrored {
			s.start(func(c *mirror.Config) { c.Headroom = headroom })
		}
		for ; f.started < *farmJobs; f.now++ {
			if f.now > *farmJobs*meanUse/10 {
				t.Fatalf("the farm stands still after %d jobs", f.started)
			}
			for _, do := range f.agenda[f.now] {
				do()
			}
			if f.random.IntN(10*meanUse/farmSeats) == 0 {
				f.bypass(fmt.Sprintf("person%d desk", f.now))
			}
			for k := range 3 {
				for mirrored && f.book(f.nextJob(k)) {
					f.startJob(k)
				}
				for !mirrored && f.now%30 == 10*k && len(s.holders)+f.starting[k] < farmSeats-farmSeats*headroom/100 {
					f.startJob(k)
				}
			}
			f.seatSeconds += len(s.holders)
			pass(time.Second)
		}
		percent = 100 * float64(f.inVain) / float64(f.started)
		t.Logf("seed %d, mirror %v, headroom %d %%: %d of %d jobs in vain (%.2f %%), %d uses by people, %.1f seats in use",
			*farmSeed, mirrored, headroom, f.inVain, f.started, percent, f.people, float64(f.seatSeconds)/float64(f.now))
	})
	return percent
}

func TestFewJobsStartInVain(t *testing.T) {
	if testing.Short() {
		t.Skip("hours of virtual time")
	}
	for _, headroom := range []int{0, 2, 4} {
		polling, mirrored := runFarm(t, false, headroom), runFarm(t, true, headroom)
		if mirrored >= polling || headroom == 4 && mirrored > 1 {
			t.Errorf("headroom %d %%: %.2f %% in vain, with polling %.2f %%", headroom, mirrored, polling)
		}
	}
}
