//go:build !linux

package cluster

import "time"

// suspended returns 0, because only Linux reports how long the machine has been suspended.
func suspended() time.Duration { return 0 }
