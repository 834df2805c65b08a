package cluster

import (
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Clocks holds the two clocks that a node reads. The clocks may differ from the system time, which the node uses only
// for timers.
type Clocks struct {
	// Mono is a monotonic clock. Cluster time is derived from the differences between its readings.
	Mono func() time.Duration
	// Wall is the wall clock. The wall clock is used only for license dates.
	Wall func() time.Time
}

// leaderClock returns the clock reading from which cluster time is derived.
func (c Clocks) leaderClock() time.Duration {
	return c.Mono()
}

func systemClocks() Clocks {
	start := time.Now()
	return Clocks{Mono: func() time.Duration { return time.Since(start) }, Wall: time.Now}
}

// clock computes the cluster time that the leader proposes during one period of
// leadership:
//
//	c = base + (mono-anchor)·(1-ρ) - lost
//
// Here ρ is the allowed clock drift. Cluster time never advances faster than real time, measured from the leader's
// first entry. Cluster time also never gets more than MaxStep ahead of the last committed time. Any time beyond MaxStep
// is dropped permanently, because catching up later could expire a lease sooner than its holder expects.
//
// The clock type is not safe for concurrent use. Only the proposer uses the
// clock.
type clock struct {
	base      lease.Time    // cluster time at the Lead entry
	anchor    time.Duration // monotonic reading taken after the Lead entry was applied
	lost      time.Duration // time dropped because of MaxStep; never decreases
	committed lease.Time    // latest cluster time known to be committed
	last      lease.Time    // latest value that stamp returned
}

// newClock starts the cluster clock of a new leader. The caller must read the monotonic clock after it has received the
// base time. In the opposite order, the time between the two steps would be counted twice.
func newClock(base lease.Time, mono time.Duration) clock {
	return clock{base: base, anchor: mono, committed: base, last: base}
}

// read returns the cluster time for a reading of the monotonic clock. It drops any time that is more
// than MaxStep past the last commit.
func (c *clock) read(mono time.Duration) lease.Time {
	t := c.base.Add(lease.Shorten(max(mono-c.anchor, 0)) - c.lost)
	if limit := c.committed.Add(MaxStep); t > limit {
		c.lost += t.Sub(limit)
		t = limit
	}
	return t
}

// stamp returns the cluster time to propose for a reading of the monotonic
// clock.
func (c *clock) stamp(mono time.Duration) lease.Time {
	c.last = max(c.last, c.read(mono))
	return c.last
}

// commit records that an entry was committed. t is the entry's cluster time, and mono is the monotonic clock reading at
// which the commit was seen. commit reads the clock before it updates the committed time, so that a long wait for the
// commit advances cluster time by at most MaxStep. Without that read, every entry proposed during the same outage would
// advance cluster time by another MaxStep.
func (c *clock) commit(t lease.Time, mono time.Duration) {
	c.read(mono)
	c.committed = max(c.committed, t)
}
