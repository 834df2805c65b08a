//go:build !linux

package clock

import "time"

// bootTime is Linux's.
func bootTime() func() time.Duration { return nil }
