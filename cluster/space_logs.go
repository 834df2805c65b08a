package cluster

import (
	"math"
	"path/filepath"
)

// The audit log and the debug log stop when free space falls to logMargin times the low-space threshold, plus
// logReserve. The margin exceeds copyMargin, so that one tenant's requests cannot keep the usage history from being fetched.
// The rest is for the Raft log, which can grow by 512 MiB if its entries are large. That much fits above the threshold
// on a disk of 8 GB. On a small disk, the reserve lets the Raft log reach its next snapshot.
const (
	logMargin  = 1.8
	logReserve = 16 << 20
)

// logHeadroom returns how many more bytes the log at a path may take. A log stops only if both its own disk and the data
// directory's disk are short of space, because a log on another disk cannot harm the node. Comparing device numbers
// would not do, since file systems can share a pool of space.
func logHeadroom(cfg *Config, low LowSpace, path string) int64 {
	free, total, err := cfg.DiskSpace(cfg.DataDir)
	if err != nil || total == 0 {
		return math.MaxInt64
	}
	headroom := low.above(logMargin, free, total)
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if free, total, err = cfg.DiskSpace(filepath.Dir(path)); err == nil {
		headroom = max(headroom, low.above(logMargin, free, total))
	}
	return headroom - logReserve
}
