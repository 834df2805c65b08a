package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/lease"
)

// License dates depend on the nodes' wall clocks, and any one clock may be wrong by years. The leader therefore asks
// all voters for the time and uses the median. It raises an alarm for each clock that is far from the median.

const (
	// dateInterval is how often the leader compares the clocks. A quartz clock drifts by less than a millisecond
	// between two comparisons.
	dateInterval = 10 * time.Second
	// dateTolerance is how far two clocks may differ and still count as agreeing. The tolerance is negligible for
	// license dates, but much longer than a query takes.
	dateTolerance = time.Minute
)

// dates holds the result of the leader's last clock comparison.
type dates struct {
	off   atomic.Int64             // nanoseconds to add to this node's wall clock
	wrong atomic.Pointer[[]string] // alarms about wrong clocks
}

// date returns the wall-clock time to put in proposals. On the leader, the result is the local clock, adjusted to match
// the median of the voters' clocks.
func (n *Node) date() time.Time { return n.clocks.Wall().Add(time.Duration(n.dates.off.Load())) }

// watchDates compares the voters' clocks while this node is the leader. The state machine does not immediately accept a
// large jump in the date, such as after all nodes were off for a weekend. If a quorum of clocks agrees on the new date,
// watchDates confirms the jump.
func (n *Node) watchDates(ctx context.Context) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	var compared *epoch
	var next time.Duration
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		e := n.current.Load()
		now := n.clocks.Mono()
		if e == nil || n.asker == nil {
			n.dates.off.Store(0)
			n.dates.wrong.Store(nil)
			continue
		}
		held := false
		n.fsm.Read(func(b *lease.Ledger) { held = b.HeldSince != 0 })
		if e == compared && now < next && !held {
			continue
		}
		compared = e
		next = now + dateInterval
		c := compareClocks(n.askClocks(ctx))
		n.dates.off.Store(int64(c.middle))
		n.dates.wrong.Store(&c.wrong)
		if held && c.agreed {
			agree := lease.Tick{Agreed: lease.DateOf(n.date())}
			if err := e.proposer.submitOwn(ctx, []lease.Command{agree}); err != nil {
				n.log.Warn("failed to commit the date that the nodes' clocks agree on; will retry", "error", err)
			}
		}
	}
}

// ahead records how far a voter's clock is ahead of this node's clock.
type ahead struct {
	id    string
	by    time.Duration
	known bool
}

func (n *Node) askClocks(ctx context.Context) []ahead {
	var list []ahead
	for _, s := range n.configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		before := n.clocks.Wall()
		r := n.askServer(ctx, s, 0)
		middle := before.Add(n.clocks.Wall().Sub(before) / 2)
		list = append(list, ahead{string(s.ID), time.UnixMilli(r.Wall).Sub(middle), r.err == nil && r.Wall != 0})
	}
	return list
}

type comparison struct {
	middle time.Duration // how far the median clock is ahead of this node's
	agreed bool          // a quorum of voters is within dateTolerance of the median
	wrong  []string      // alarms
}

// compareClocks finds the median clock. With an even number of clocks, the median is the earlier of the two middle
// clocks, so that no license expires early. If fewer than a quorum of voters responded, the local clock is used.
func compareClocks(list []ahead) (c comparison) {
	var known []time.Duration
	for _, a := range list {
		if a.known {
			known = append(known, a.by)
		}
	}
	if 2*len(known) <= len(list) {
		return c
	}
	slices.Sort(known)
	c.middle = known[(len(known)-1)/2]
	near := 0
	for _, a := range list {
		if !a.known {
			continue
		}
		if off := (a.by - c.middle).Round(time.Second); off.Abs() > dateTolerance {
			c.wrong = append(c.wrong, fmt.Sprintf("node %s: its clock differs from the other nodes' by %s; synchronize it with NTP", a.id, off))
		} else {
			near++
		}
	}
	c.agreed = 2*near > len(list)
	if !c.agreed {
		c.wrong = []string{"the nodes' clocks disagree on the date and time; synchronize them with NTP"}
	}
	return c
}
