//go:build !linux

package clock

import "time"

// bootTime returns nil, because the boot clock is used only on Linux.
func bootTime() func() time.Duration { return nil }
