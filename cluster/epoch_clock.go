package cluster

import (
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Clocks holds the two clocks that a node reads. They may differ from package time, which is used only for timers.
type Clocks struct {
	// Mono is a monotonic clock. Cluster time is derived from the differences between its readings.
	Mono func() time.Duration
	// Wall is the wall clock. It is used only for license dates.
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

// clock computes the cluster time that the leader proposes during one epoch:
//
//	c = base + (mono-anchor)·(1-ρ) - lost
//
// Here ρ is the allowed clock drift. The clock never advances faster than real time since the epoch's Lead entry,
// and never gets more than MaxStep ahead of the last committed time. Time beyond that limit is dropped permanently,
// because catching up later could expire a lease sooner than its holder expects.
//
// A clock is not safe for concurrent use. The proposer owns it.
type clock struct {
	base      lease.Time    // cluster time at the Lead entry
	anchor    time.Duration // monotonic reading taken after the Lead entry was applied
	lost      time.Duration // time dropped because of MaxStep; never decreases
	committed lease.Time    // latest cluster time known to be committed
	last      lease.Time    // latest value that stamp returned
}

// newClock starts the clock of an epoch. The caller must read mono after it has received base, so that the time in
// between is dropped instead of counted twice.
func newClock(base lease.Time, mono time.Duration) clock {
	return clock{base: base, anchor: mono, committed: base, last: base}
}

// read returns the cluster time at the monotonic reading mono. It drops any time that is more than MaxStep past the
// last commit.
func (c *clock) read(mono time.Duration) lease.Time {
	t := c.base.Add(lease.Shorten(max(mono-c.anchor, 0)) - c.lost)
	if limit := c.committed.Add(MaxStep); t > limit {
		c.lost += t.Sub(limit)
		t = limit
	}
	return t
}

// stamp returns the cluster time to propose at the monotonic reading mono.
func (c *clock) stamp(mono time.Duration) lease.Time {
	c.last = max(c.last, c.read(mono))
	return c.last
}

// commit records that an entry with cluster time t was seen to be committed at the monotonic reading mono. It reads
// the clock before it moves the limit, to drop the time during which the entry was stuck. Otherwise every entry
// stamped during one outage would advance cluster time by another MaxStep.
func (c *clock) commit(t lease.Time, mono time.Duration) {
	c.read(mono)
	c.committed = max(c.committed, t)
}
