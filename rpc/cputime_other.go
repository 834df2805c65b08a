//go:build !linux

package rpc

import "time"

// processCPUTime is implemented only on Linux, where servers are supported.
func processCPUTime() time.Duration { return 0 }
