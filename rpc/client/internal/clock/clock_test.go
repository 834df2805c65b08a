package clock

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// machine simulates the clocks of a machine, which the test advances.
type machine struct {
	awake  time.Duration // time spent running, which all clocks count
	asleep time.Duration // time spent suspended, which the monotonic clock does not count
	set    time.Duration // the sum of all adjustments to the wall clock
	asked  int           // how often the boot clock was read
}

func (m *machine) read() (mono, wall time.Duration) { return m.awake, m.awake + m.asleep + m.set }

func (m *machine) boot() time.Duration { m.asked++; return time.Hour + m.awake + m.asleep }

func TestClockIncludesTimeSpentSuspendedOrPaused(t *testing.T) {
	type moves struct {
		name               string
		awake, asleep, set time.Duration // the time spent running, the time spent suspended, and the wall clock adjustment
		want               time.Duration
	}
	for system, c := range map[string]struct {
		boot  bool
		steps []moves
	}{
		"with a boot clock": {true, []moves{
			{"suspended, and the wall clock set back by the same time", 0, time.Hour, -time.Hour, 0},
			{"the next read of the boot clock detects that suspend", bootEvery, 0, 0, time.Hour + bootEvery},
		}},
		"without a boot clock": {false, nil},
	} {
		t.Run(system, func(t *testing.T) {
			var m machine
			clock := &stepClock{read: m.read}
			if c.boot {
				clock.boot = m.boot
			}
			last := clock.Now()
			for _, s := range append([]moves{
				{"running", time.Millisecond, 0, 0, time.Millisecond},
				{"suspended", 0, 8 * time.Hour, 0, 8 * time.Hour},
				{"running again", time.Millisecond, 0, 0, time.Millisecond},
				{"a virtual machine was paused, and the wall clock is corrected", time.Millisecond, 0, time.Hour, time.Hour + time.Millisecond},
				{"wall clock set back", time.Millisecond, 0, -time.Hour, time.Millisecond},
				{"wall clock set forward again", time.Millisecond, 0, time.Hour, time.Hour + time.Millisecond},
				{"wall clock corrected by less than a step", time.Millisecond, 0, leastStep * 3 / 5, time.Millisecond},
				{"a second small correction adds up to a step", time.Millisecond, 0, leastStep * 3 / 5, time.Millisecond + leastStep*6/5},
				{"running for a long time", time.Minute, 0, 0, time.Minute},
			}, c.steps...) {
				m.awake, m.asleep, m.set = m.awake+s.awake, m.asleep+s.asleep, m.set+s.set
				now := clock.Now()
				if moved := now.Sub(last); moved != s.want {
					t.Errorf("%s: moved %v, want %v", s.name, moved, s.want)
				}
				last = now
			}
		})
	}
}

func TestClockReadsTheSystemUptimeOnlyOccasionally(t *testing.T) {
	var m machine
	clock := &stepClock{read: m.read, boot: m.boot}
	const looks = 1000
	for range looks {
		clock.Now()
		m.awake += bootEvery / 100
	}
	if m.asked != looks/100 {
		t.Errorf("%d calls of Now read the boot clock %d times, want one in a hundred", looks, m.asked)
	}
}

// Clock reads several system clocks in turn, and reads them again if the process was paused in between. Otherwise it would
// mistake each such pause for a clock jump, and run further ahead every time.
func TestClockRetriesIfTheProcessIsPausedBetweenReadings(t *testing.T) {
	for _, at := range []string{"wall and monotonic clock", "these and the clock since boot"} {
		t.Run(at, func(t *testing.T) {
			var awake, pause time.Duration
			stop := func(here string) {
				if at == here {
					awake += pause
					pause = 0
				}
			}
			c := &stepClock{
				read: func() (mono, wall time.Duration) {
					wall = awake
					stop("wall and monotonic clock")
					return awake, wall
				},
				boot: func() time.Duration { stop("these and the clock since boot"); return awake },
			}
			for range 10 {
				pause = bootEvery / 2
				if now := c.Now(); now != lease.Instant(awake) {
					t.Errorf("the clock shows %v after %v", time.Duration(now), awake)
				}
				awake += bootEvery
			}
		})
	}
}

func TestSystemClockMovesForward(t *testing.T) {
	last := Now()
	for range 1000 {
		now := Now()
		if now < last {
			t.Fatal("went back")
		}
		last = now
	}
}

func BenchmarkSystemClock(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		Now()
	}
}
