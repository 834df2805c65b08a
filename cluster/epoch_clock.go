package cluster

import (
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Clocks are the two clocks a node reads. They may disagree with package time, which
// only drives timers.
type Clocks struct {
	// Mono never goes back; only differences are used, to propose cluster time.
	Mono func() time.Duration
	// Wall is the calendar, for licence dates only.
	Wall func() time.Time
}

// leaderClock is the reading that cluster time is proposed from.
func (c Clocks) leaderClock() time.Duration {
	return c.Mono()
}

func systemClocks() Clocks {
	start := time.Now()
	return Clocks{Mono: func() time.Duration { return time.Since(start) }, Wall: time.Now}
}

// clock proposes cluster time during one epoch:
//
//	c = base + (mono-anchor)·(1-ρ) - lost
//
// It never runs ahead of real time since the epoch's Lead entry, and never more
// than MaxStep ahead of what is committed. What is cut off there is lost
// permanently: making it up later would let a lease end sooner than its holder counts on.
//
// It is a plain value without a lock; the proposer owns it.
type clock struct {
	base      lease.Time    // T at the Lead entry
	anchor    time.Duration // monotonic reading taken after Lead's reply
	lost      time.Duration // time this leader has forgotten; only grows
	committed lease.Time    // the last T known to be committed
	last      lease.Time    // the last stamp given
}

// newClock starts the clock of an epoch. mono must be read after the reply that
// carried base: time between the two is then lost, never counted twice.
func newClock(base lease.Time, mono time.Duration) clock {
	return clock{base: base, anchor: mono, committed: base, last: base}
}

// read returns cluster time at the monotonic reading mono, and forgets what is beyond
// MaxStep.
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

// commit notes that an entry of this epoch with time t was found committed at mono.
// It reads the clock first: what passed while that entry hung must be forgotten
// before the limit moves on, or entries stamped during one outage would each add a
// MaxStep to its cost.
func (c *clock) commit(t lease.Time, mono time.Duration) {
	c.read(mono)
	c.committed = max(c.committed, t)
}
