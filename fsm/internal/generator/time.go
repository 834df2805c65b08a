package generator

import (
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Launch is the correct date at cluster time 0.
var Launch = lease.DateOf(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))

// DateAt returns the correct date at a cluster time.
func DateAt(t lease.Time) lease.Date { return Launch + lease.Date(t/1e6) }

// A Clock is the cluster time and the wall clock of a leader.
type Clock struct {
	Now lease.Time
	// Error is how far the wall clock is ahead.
	Error time.Duration
}

// Wait lets time pass. The state machine does not notice until the next log entry.
func (c *Clock) Wait(d time.Duration) { c.Now = c.Now.Add(d) }

// Date returns what the wall clock shows.
func (c *Clock) Date() lease.Date { return DateAt(c.Now.Add(c.Error)) }

func (g *Generator) passTime() {
	d := g.r.Seconds(1, 15)
	if g.r.OneIn(6) {
		d = g.r.Seconds(15, 90)
	}
	if g.sometimes(ChangingTerms, 20) {
		d = proptest.Pick(g.r, 5*time.Minute, 2*time.Hour, 25*time.Hour, 70*time.Hour)
	}
	if g.busy {
		d /= 4
	}
	g.cluster.Clock().Wait(d)
	if !g.sometimes(LateExpiry, 2) {
		g.cluster.ExpireAll()
	}
}

// expireSome proposes some of the expiries that are due, in one entry.
func (g *Generator) expireSome() {
	g.propose(g.cluster.State().Due(g.r.Between(1, 40))...)
}

func (g *Generator) tick() {
	var cmd lease.Tick
	if g.r.OneIn(2) {
		cmd.Agreed = g.cluster.Clock().Date()
	}
	g.propose(cmd)
}

func (g *Generator) shiftClock() {
	g.cluster.Clock().Error += proptest.Pick(g.r, time.Minute, 20*time.Minute, -30*time.Minute, 26*time.Hour, 80*time.Hour, -50*time.Hour)
}

func (g *Generator) disputeDate() {
	g.propose(lease.DisputeDate{Date: g.cluster.Clock().Date()})
}

// confirmDate confirms the date of the clocks, which an administrator has usually corrected first.
func (g *Generator) confirmDate() {
	if !g.r.OneIn(3) {
		g.cluster.Clock().Error = 0
	}
	g.propose(lease.ConfirmDate{Date: g.cluster.Clock().Date(), By: "root"})
}
