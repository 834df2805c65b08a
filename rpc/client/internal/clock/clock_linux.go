package clock

import (
	"time"

	"golang.org/x/sys/unix"
)

// bootTime returns a function that reads CLOCK_BOOTTIME, or nil if that clock is unavailable, as in some
// sandboxes.
func bootTime() func() time.Duration {
	var ts unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) != nil {
		return nil
	}
	return func() time.Duration {
		var ts unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts) // cannot fail, because the call above succeeded
		return time.Duration(ts.Nano())
	}
}
