package clock

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Now returns the current time on a clock that keeps running while the machine is suspended or paused by its
// hypervisor. It is safe for concurrent use.
func Now() lease.Instant { return theClock().Now() }

// theClock is created once, so that all readings in a process are comparable.
var theClock = sync.OnceValue(func() *stepClock { return &stepClock{read: twoClocks(), boot: bootTime()} })

const (
	// bootEvery is how long Now relies on the monotonic clock before it reads the boot clock again.
	bootEvery = 10 * time.Millisecond
	// Two clocks must drift apart by at least leastStep before the difference counts as a clock jump. Smaller
	// differences come from reading the clocks at slightly different times.
	leastStep = time.Millisecond
)

// stepClock is a clock that follows the monotonic clock, and also jumps forward whenever the boot clock or the wall
// clock does. A stepClock never moves backward.
//
// The monotonic clock stops while the machine is suspended. The boot clock (CLOCK_BOOTTIME, where available) keeps
// running during suspend, but stops while a virtual machine is paused. A pause of a virtual machine shows only on the
// wall clock, after the wall clock has been corrected. If both the boot clock and the wall clock have jumped, stepClock
// adds the larger jump. If the wall clock is set forward by mistake, leases appear lost until the next heartbeat, but
// they never last too long.
//
// Reading the boot clock needs a system call, and a checkout reads the time often. stepClock therefore reads the boot
// clock only when the other two clocks have diverged, or after bootEvery. The periodic read detects a suspend even if
// the wall clock was set back by exactly the length of that suspend.
type stepClock struct {
	read func() (mono, wall time.Duration)
	boot func() time.Duration // nil if the system has no boot clock
	last atomic.Pointer[clockReading]
}

// clockReading records how far the wall clock, the boot clock and the stepClock were ahead of the monotonic clock at
// one instant.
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
			continue // the process or the machine was paused between the readings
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

// step returns how far a clock has jumped forward relative to the monotonic clock. A change smaller than leastStep is
// not recorded, so that small changes add up until they count as a jump.
func step(before time.Duration, now *time.Duration) time.Duration {
	if near(before, *now) {
		*now = before
	}
	return max(*now-before, 0)
}

func near(a, b time.Duration) bool { return (a - b).Abs() < leastStep }

// twoClocks returns a function that reads the monotonic clock and the wall clock together. Both readings are relative
// to the moment when twoClocks was called.
func twoClocks() func() (mono, wall time.Duration) {
	start := time.Now()
	wallStart := start.Round(0)
	return func() (mono, wall time.Duration) {
		now := time.Now()
		return now.Sub(start), now.Round(0).Sub(wallStart)
	}
}
