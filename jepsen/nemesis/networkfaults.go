//go:build linux

package nemesis

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/network"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

// rules holds a fault's rule for each network link.
type rules map[network.Link]network.Rule

func (r rules) both(a, b string, rule network.Rule) {
	r[network.Link{From: a, To: b}] = rule
	r[network.Link{From: b, To: a}] = rule
}

var cut = network.Rule{Cut: true}

// apply returns a fault that applies the given packet rules to the network. The fault counts as effective if any packet
// is dropped, delayed or duplicated.
func (a *attempt) apply(r rules) *active {
	return &active{
		make: func(context.Context) error { a.Cluster.Switch.Apply(a.name, r); return nil },
		end: func(context.Context) (bool, string, error) {
			c := a.Cluster.Switch.Remove(a.name)
			return c.Touched() > 0, fmt.Sprintf("%d packets blocked, %d lost, %d delayed and %d duplicated on %d links",
				c.Cut, c.Lost, c.Delayed, c.Duplicated, len(r)), nil
		},
	}
}

// on records which nodes a fault targets and which nodes the fault makes unavailable.
func (x *active) on(nodes, down []*node.Node) *active {
	x.nodes, x.down = nodes, down
	return x
}

// withoutQuorum marks a fault during which the cluster is not required to serve clients.
func (x *active) withoutQuorum() *active {
	x.noMajority = true
	return x
}

func (a *attempt) shuffled() []*node.Node {
	list := slices.Clone(a.Cluster.Nodes)
	a.rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

// split cuts every network link between two groups of nodes.
func (r rules) split(left, right []*node.Node) {
	for _, x := range left {
		for _, y := range right {
			r.both(x.Name, y.Name, cut)
		}
	}
}

// isolate cuts one node off from the others.
func (a *attempt) isolate(x *node.Node) (*active, error) {
	if x == nil {
		return nil, errNotNow
	}
	r := rules{}
	for _, y := range a.Cluster.Nodes {
		if y != x {
			r.both(x.Name, y.Name, cut)
		}
	}
	one := []*node.Node{x}
	return a.apply(r).on(one, one), nil
}

func (a *attempt) anyFree() *node.Node {
	if len(a.free) == 0 {
		return nil
	}
	return a.free[a.rng.IntN(len(a.free))]
}

// leader returns the leader, unless another fault is using it. Otherwise the result is any node that no fault is using.
func (a *attempt) leader() *node.Node {
	if l := a.Probe.LeaderNode(); l != nil && slices.Contains(a.free, l) {
		return l
	}
	return a.anyFree()
}

// leaderOrAny picks the leader half of the time, and otherwise any node that no fault is using.
func (a *attempt) leaderOrAny() *node.Node {
	if a.rng.IntN(2) == 0 {
		return a.leader()
	}
	return a.anyFree()
}

const netFor = 5 * time.Second

func networkFamilies() []Family {
	return []Family{
		{Name: "partition-one", For: netFor, begin: func(_ context.Context, a *attempt) (*active, error) { return a.isolate(a.anyFree()) }},
		{Name: "partition-leader", For: netFor, begin: func(_ context.Context, a *attempt) (*active, error) { return a.isolate(a.leader()) }},
		{Name: "partition-halves", For: netFor, begin: partitionHalves},
		{Name: "partition-ring", For: netFor, begin: partitionRing},
		{Name: "partition-bridge", For: netFor, begin: partitionBridge},
		{Name: "partition-one-way", For: netFor, begin: partitionOneWay},
		{Name: "client-cut", For: netFor, begin: clientCut},
		{Name: "client-delay", For: netFor, begin: clientDelay},
		{Name: "half-open", For: 2 * time.Second, begin: halfOpen},
		{Name: "delay", For: netFor, begin: func(_ context.Context, a *attempt) (*active, error) {
			rule := network.Rule{Delay: time.Duration(10+a.rng.IntN(60)) * time.Millisecond, Jitter: time.Duration(5+a.rng.IntN(40)) * time.Millisecond}
			return a.apply(a.everywhere(rule)).withoutQuorum(), nil
		}},
		{Name: "loss", For: netFor, begin: func(_ context.Context, a *attempt) (*active, error) {
			rule := network.Rule{Loss: 0.05 + 0.1*a.rng.Float64(), Duplicate: 0.05}
			return a.apply(a.everywhere(rule)).withoutQuorum(), nil
		}},
		{Name: "retry-storm", For: time.Second, begin: retryStorm},
		{Name: "slow-link", For: time.Second, Alone: true, begin: slowLink},
	}
}

// everywhere applies a rule to every link between nodes. A fault on every link can delay elections indefinitely, so the
// cluster is not required to serve clients.
func (a *attempt) everywhere(rule network.Rule) rules {
	r := rules{}
	for i, x := range a.Cluster.Nodes {
		for _, y := range a.Cluster.Nodes[i+1:] {
			r.both(x.Name, y.Name, rule)
		}
	}
	return r
}

func partitionHalves(_ context.Context, a *attempt) (*active, error) {
	list := a.shuffled()
	minority := list[:(len(list)-1)/2]
	if len(minority) == 0 {
		return nil, errNotNow
	}
	r := rules{}
	r.split(minority, list[len(minority):])
	return a.apply(r).on(minority, minority), nil
}

// partitionRing partitions the network so that every node can reach a quorum, but each node reaches a different one. In
// a three-node cluster, the fault cuts the link between two of the nodes.
func partitionRing(_ context.Context, a *attempt) (*active, error) {
	if len(a.Cluster.Nodes) < 3 {
		return nil, errNotNow
	}
	r := rules{}
	ring(r, a.shuffled())
	return a.apply(r).withoutQuorum(), nil
}

// ring arranges the nodes in a ring and cuts the links between nodes that are not neighbors.
func ring(r rules, list []*node.Node) {
	n := len(list)
	sees := n / 2 // number of neighbors that a node needs for a quorum
	for i, x := range list {
		for d := 1; d < n; d++ {
			far := min(d, n-d) > (sees+1)/2
			if n == 3 {
				far = i+d == n-1 && i == 0
			}
			if far {
				r.both(x.Name, list[(i+d)%n].Name, cut)
			}
		}
	}
}

// partitionBridge splits the cluster into two halves, which can both still reach one bridge node.
func partitionBridge(_ context.Context, a *attempt) (*active, error) {
	list := a.shuffled()
	if len(list) < 3 {
		return nil, errNotNow
	}
	half := (len(list) - 1) / 2
	r := rules{}
	r.split(list[:half], list[half:len(list)-1])
	return a.apply(r).withoutQuorum(), nil
}

// partitionOneWay drops either all packets from one node to its peers, or all packets from its peers to it.
func partitionOneWay(_ context.Context, a *attempt) (*active, error) {
	x := a.leaderOrAny()
	if x == nil {
		return nil, errNotNow
	}
	r, out := rules{}, a.rng.IntN(2) == 0
	for _, y := range a.Cluster.Nodes {
		switch {
		case y == x:
		case out:
			r[network.Link{From: x.Name, To: y.Name}] = cut
		default:
			r[network.Link{From: y.Name, To: x.Name}] = cut
		}
	}
	one := []*node.Node{x}
	return a.apply(r).on(one, one).withoutQuorum(), nil
}

// clientCut cuts one client group off from all nodes.
func clientCut(_ context.Context, a *attempt) (*active, error) {
	g := a.Clients[a.rng.IntN(len(a.Clients))]
	r := rules{}
	for _, x := range a.Cluster.Nodes {
		r.both(g.Name, x.Name, cut)
	}
	f := a.apply(r)
	f.cutOff = a.Workers.Places[g.Name]
	return f, nil
}

// clientDelay delays the responses to one client group, sometimes beyond the clients' timeout.
func clientDelay(_ context.Context, a *attempt) (*active, error) {
	g := a.Clients[a.rng.IntN(len(a.Clients))]
	r := rules{}
	for _, x := range a.Cluster.Nodes {
		r[network.Link{From: x.Name, To: g.Name}] = network.Rule{Delay: time.Duration(200+a.rng.IntN(800)) * time.Millisecond}
	}
	f := a.apply(r)
	f.cutOff = a.Workers.Places[g.Name]
	return f, nil
}

// retryStorm briefly cuts off all clients, and then makes them all reconnect at once.
func retryStorm(_ context.Context, a *attempt) (*active, error) {
	r := rules{}
	var all []string
	for _, g := range a.Clients {
		for _, x := range a.Cluster.Nodes {
			r.both(g.Name, x.Name, cut)
		}
		all = append(all, a.Workers.Places[g.Name]...)
	}
	f := a.apply(r)
	off := f.end
	f.cutOff = all
	f.end = func(ctx context.Context) (bool, string, error) {
		bit, proof, err := off(ctx)
		a.Workers.Control.Storm()
		workload.Sleep(ctx, time.Second)
		return bit, proof + fmt.Sprintf("; %d clients reconnected at once", len(all)), err
	}
	return f, nil
}

// halfOpen leaves a half-open connection on a server. The fault cuts the network link in both directions, closes the
// client's socket, restores the link and connects again.
func halfOpen(_ context.Context, a *attempt) (*active, error) {
	x := a.anyFree()
	if x == nil {
		return nil, errNotNow
	}
	request := fmt.Sprintf("GET /livez HTTP/1.1\r\nHost: %s\r\n\r\n", x.API())
	r := rules{}
	r.both(a.Spare.Name, x.Name, cut)
	f := a.apply(r)
	put, off := f.make, f.end
	f.make = func(ctx context.Context) error {
		first, err := a.Spare.Namespace.DialContext(ctx, "tcp", x.API())
		if err != nil {
			return err
		}
		_, _ = first.Write([]byte(request)) // make sure that the server accepts the connection
		workload.Sleep(ctx, 200*time.Millisecond)
		err = put(ctx)
		abandon(first)
		return err
	}
	f.end = func(ctx context.Context) (bool, string, error) {
		_, proof, _ := off(ctx)
		again, err := a.Spare.Namespace.DialContext(ctx, "tcp", x.API())
		if err != nil {
			return false, proof, err
		}
		defer again.Close()
		_, _ = again.Write([]byte(request))
		workload.Sleep(ctx, 200*time.Millisecond)
		open, err := established(x, a.Spare.Addr)
		return open >= 2, proof + fmt.Sprintf("; %s has %d established connections to a client that has only one", x.Name, open), err
	}
	return f, nil
}
