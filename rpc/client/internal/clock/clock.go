package clock

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Now reads the machine's clock that counts the time in which it stood still: asleep,
// or paused by its hypervisor. It is safe for concurrent use.
func Now() lease.Instant { return theClock().Now() }

// theClock is made once, so that one process never mixes two clocks.
var theClock = sync.OnceValue(func() *stepClock { return &stepClock{read: twoClocks(), boot: bootTime()} })

const (
	// bootEvery is how long the monotonic clock is trusted before the kernel is asked again.
	bootEvery = 10 * time.Millisecond
	// leastStep is what counts as a step; less is the time between two readings.
	leastStep = time.Millisecond
)

// stepClock is the monotonic clock, and every step by which another one ran ahead of it. The
// monotonic clock stands still while the machine sleeps. The kernel's clock since boot (if
// there is one) counts that, but not the pause of a virtual machine; after one only the wall
// clock is set right. So the larger step of the two counts: this clock never stands still for
// good and never goes back, and a wall clock that is set forward by mistake ends a belief
// early, until the next heartbeat, and never late.
//
// Go reads the monotonic and the wall clock without a system call, the one since boot only by
// one, and a checkout looks at the time often: the kernel is asked when the first two have
// moved apart, and after bootEvery, should somebody have set the wall clock back by just as much
// as the machine slept.
type stepClock struct {
	read func() (mono, wall time.Duration)
	boot func() time.Duration // nil: the system has none
	last atomic.Pointer[clockReading]
}

// clockReading is what was true at mono: how far the other two clocks, and this one, were ahead
// of it.
type clockReading struct{ mono, wall, boot, ahead time.Duration }

func (c *stepClock) Now() lease.Instant {
	for {
		mono, wall := c.read()
		last := c.last.Load()
		if last != nil && mono < last.mono+bootEvery && near(wall-mono, last.wall) {
			return lease.Instant(mono + last.ahead)
		}
		next := &clockReading{mono: mono, wall: wall - mono}
		if c.boot != nil {
			next.boot = c.boot() - mono
		}
		if again, wall := c.read(); !near(again, mono) || !near(wall-again, next.wall) {
			continue // the process was stopped between two readings, or the machine was
		}
		next.ahead = next.boot
		if last != nil {
			next.ahead = last.ahead + max(step(last.wall, &next.wall), step(last.boot, &next.boot))
		}
		if c.last.CompareAndSwap(last, next) {
			return lease.Instant(mono + next.ahead)
		}
	}
}

// step is how far a clock was set forward. What is too little to tell stays to be counted
// when there is more of it.
func step(before time.Duration, now *time.Duration) time.Duration {
	if near(before, *now) {
		*now = before
	}
	return max(*now-before, 0)
}

func near(a, b time.Duration) bool { return (a - b).Abs() < leastStep }

// twoClocks reads the monotonic and the wall clock by one call, as time since now.
func twoClocks() func() (mono, wall time.Duration) {
	start := time.Now()
	wallStart := start.Round(0)
	return func() (mono, wall time.Duration) {
		now := time.Now()
		return now.Sub(start), now.Round(0).Sub(wallStart)
	}
}
