package records

import (
	"errors"
	"time"
)

const (
	// Free space is measured before any write that ends more than measureBytes or measureInterval after the last
	// measurement. A log therefore cannot overrun its limit, however fast it grows.
	measureBytes    = 64 << 10
	measureInterval = time.Second
	// resumeBytes is the extra headroom that a stopped log needs to resume, so that its alarm does not flap.
	resumeBytes = 8 << 20
)

var errLowSpace = errors.New("the disk is short of space, and the rest is reserved for the data directory")

// spaceGuard stops a log before it takes the space that the node needs for its work.
type spaceGuard struct {
	path       string
	headroom   func(path string) int64 // see Config.LogHeadroom
	stopped    bool
	unmeasured int // bytes admitted since the last measurement
	measuredAt time.Time
}

// admits reports whether the log may grow by size bytes.
func (g *spaceGuard) admits(size int) bool {
	g.unmeasured += size
	recent := g.unmeasured < measureBytes && time.Since(g.measuredAt) < measureInterval
	if g.headroom == nil || recent && !g.stopped {
		return true
	}
	if g.stopped {
		size += resumeBytes
	}
	g.stopped = g.headroom(g.path) < int64(size)
	g.unmeasured = 0
	g.measuredAt = time.Now()
	return !g.stopped
}
