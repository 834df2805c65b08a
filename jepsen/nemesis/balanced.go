//go:build linux

package nemesis

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/node"
)

// Balanced returns the faults of the load balancer scenario, in order. A quorum stays reachable during each of them.
// heartbeat is the interval between a holder's heartbeats, and term is how long a lease lasts without one.
//
// The partition and the pause outlast a lease, so that a holder cannot keep its seat by waiting for them to end. The
// partition comes first, while every node still has holders that have never had to reconnect.
func Balanced(heartbeat, term time.Duration) []Family {
	const beats = 3
	outlast := term + time.Second
	handover := Family{Name: "transfer", For: time.Second, begin: transfer}
	kill := Family{Name: "kill-leader", For: 2 * time.Second, begin: func(_ context.Context, a *attempt) (*active, error) { return a.kill(a.Probe.LeaderNode()) }}
	return []Family{
		{Name: "connection-limit", For: beats * heartbeat, begin: func(_ context.Context, a *attempt) (*active, error) { return a.connectionLimit(beats), nil }},
		{Name: "partition-follower", For: outlast, begin: func(_ context.Context, a *attempt) (*active, error) { return a.isolate(a.follower()) }},
		handover,
		{Name: "pause-leader", For: outlast, begin: func(_ context.Context, a *attempt) (*active, error) {
			return a.suspend(a.Probe.LeaderNode(), (*node.Node).Pause, (*node.Node).Resume)
		}},
		kill,
		handover,
		kill,
	}
}

// follower returns a free node other than the leader, or nil if there is none or the leader is unknown.
func (a *attempt) follower() *node.Node {
	leader := a.Probe.LeaderNode()
	for _, x := range a.shuffled() {
		if leader != nil && x != leader && slices.Contains(a.free, x) {
			return x
		}
	}
	return nil
}

// connectionLimit injects nothing, because the limit is part of the nodes' configuration. It lasts for the given
// number of heartbeats, and takes effect if some steady holders reconnect for each of them while others stay connected.
func (a *attempt) connectionLimit(beats int64) *active {
	var before map[string]int64
	return &active{
		make: func(context.Context) error { before = a.Workers.Connections(); return nil },
		end: func(context.Context) (bool, string, error) {
			always, never := 0, 0
			for name, n := range a.Workers.Connections() {
				switch opened := n - before[name]; {
				case opened >= beats:
					always++
				case opened == 0:
					never++
				}
			}
			return always > 0 && never > 0, fmt.Sprintf("of %d holders, %d reconnected for each heartbeat and %d stayed connected", len(before), always, never), nil
		},
	}
}
