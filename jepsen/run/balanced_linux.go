package run

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"github.com/seatkeeper/seatkeeper/jepsen/balancer"
	"github.com/seatkeeper/seatkeeper/jepsen/nemesis"
	"github.com/seatkeeper/seatkeeper/jepsen/network"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

// Parameters of the load balancer scenario.
const (
	// balancerGroup is the network namespace of the load balancer.
	balancerGroup = "lb"
	// keptPool is the feature of the steady holders.
	keptPool = "desk"
	// connectionLimit is each node's limits.connections. The scenario has as many steady holders as all nodes
	// together have connections, so the other clients always take the nodes beyond their limit.
	connectionLimit = 24
	// balancedPace multiplies the workers' rate, so that this short run has enough operations in every pool.
	balancedPace = 3
)

// BalancedFaults returns the faults for a run with Config.Balanced.
func BalancedFaults() []nemesis.Family { return nemesis.Balanced(lifespan/3, maxTerm) }

func (w *world) steadyHolders() int { return w.cfg.Nodes * connectionLimit }

func (w *world) balancerAddress() string {
	return netip.AddrPortFrom(w.cluster.Group(balancerGroup).Addr, node.APIPort).String()
}

// startBalancer starts the load balancer, and blocks all packets between the clients and the nodes. It returns a
// function that stops the load balancer.
func (w *world) startBalancer(ctx context.Context) (stop func() error, err error) {
	for _, g := range w.cluster.Groups[:3] {
		for _, n := range w.cluster.Nodes {
			w.cluster.Switch.Block(network.Link{From: g.Name, To: n.Name}, network.Link{From: n.Name, To: g.Name})
		}
	}
	ns := w.cluster.Group(balancerGroup).Namespace
	var l net.Listener
	if err := ns.Do(func() (err error) { l, err = net.Listen("tcp4", w.balancerAddress()); return err }); err != nil {
		return nil, fmt.Errorf("start the load balancer: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	served := make(chan error, 1)
	go func() { served <- balancer.Serve(ctx, l, w.cluster.Addresses(), ns.DialContext) }()
	return func() error { cancel(); return <-served }, nil
}

// behindBalancer changes the plain workload, so that its clients know only the load balancer. It adds the steady
// holders.
func (w *world) behindBalancer(cfg *workload.Config) {
	// A client cannot choose the node that responds, so the address has no node name.
	cfg.Addresses, cfg.Names = []string{w.balancerAddress()}, []string{""}
	cfg.Kept, cfg.Steady, cfg.Surge = keptPool, w.steadyHolders(), 0
	cfg.Rate *= balancedPace
	for i := range cfg.Places {
		cfg.Places[i].Defaults = true
	}
}
