package clock

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// machine is a machine whose clocks a test moves.
type machine struct {
	awake  time.Duration // what the monotonic clock counts
	asleep time.Duration // what the clock since boot counts too
	set    time.Duration // by how much the wall clock was set, beside sleep
	asked  int           // how often the kernel was asked for the clock since boot
}

func (m *machine) read() (mono, wall time.Duration) { return m.awake, m.awake + m.asleep + m.set }

func (m *machine) boot() time.Duration { m.asked++; return time.Hour + m.awake + m.asleep }

func TestTheClockCountsWhatTheMachineStoodStill(t *testing.T) {
	type moves struct {
		name               string
		awake, asleep, set time.Duration // how far each moves
		want               time.Duration
	}
	for system, c := range map[string]struct {
		boot  bool
		steps []moves
	}{
		"with a clock since boot": {true, []moves{
			{"asleep, and the wall clock set back by as much", 0, time.Hour, -time.Hour, 0},
			{"which is seen a moment later", bootEvery, 0, 0, time.Hour + bootEvery},
		}},
		"without": {false, nil},
	} {
		t.Run(system, func(t *testing.T) {
			var m machine
			clock := &stepClock{read: m.read}
			if c.boot {
				clock.boot = m.boot
			}
			last := clock.Now()
			for _, s := range append([]moves{
				{"at work", time.Millisecond, 0, 0, time.Millisecond},
				{"asleep", 0, 8 * time.Hour, 0, 8 * time.Hour},
				{"at work again", time.Millisecond, 0, 0, time.Millisecond},
				{"a virtual machine was paused, and the wall clock is set right", time.Millisecond, 0, time.Hour, time.Hour + time.Millisecond},
				{"wall clock set back", time.Millisecond, 0, -time.Hour, time.Millisecond},
				{"wall clock set forward again", time.Millisecond, 0, time.Hour, time.Hour + time.Millisecond},
				{"wall clock corrected by less than a step", time.Millisecond, 0, leastStep * 3 / 5, time.Millisecond},
				{"and again: together they are one", time.Millisecond, 0, leastStep * 3 / 5, time.Millisecond + leastStep*6/5},
				{"long at work", time.Minute, 0, 0, time.Minute},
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

func TestTheClockSeldomAsksTheKernel(t *testing.T) {
	var m machine
	clock := &stepClock{read: m.read, boot: m.boot}
	const looks = 1000
	for range looks {
		clock.Now()
		m.awake += bootEvery / 100
	}
	if m.asked != looks/100 {
		t.Errorf("%d looks asked the kernel %d times, want one in a hundred", looks, m.asked)
	}
}

// Else a pause would count as a step, and the clock would run ahead a little more with each.
func TestTheClockReadsAgainWhenTheProcessWasStoppedBetweenTheReadings(t *testing.T) {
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
