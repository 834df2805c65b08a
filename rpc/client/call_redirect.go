package client

import (
	"context"
)

// A follower redirects the client to the leader. Behind a load balancer, a tunnel or a firewall, the client cannot
// connect to the leader's own address. It then returns to the follower and asks it to forward the request.

// next returns the address for the next attempt, and whether to ask that node for forwarding. ok is false if the
// current round is over.
func (s *search) next(ctx context.Context) (addr string, forward, ok bool) {
	c := s.c
	// A heartbeat that has just reconnected leaves the move to the leader to the next heartbeat. That halves the
	// handshakes right after a failover.
	if follower := s.follower; follower != "" && !s.lap.Over {
		if s.reconnected || !c.routes.MayFollow(&s.lap, c.now()) || !c.links.connects(ctx, s.lap.Target) {
			s.follower = ""
			s.fellBack = follower
			return follower, true, true
		}
	}
	s.fellBack = ""
	stagger := connectStagger
	timeout := min(s.plan.attempt, c.cfg.AttemptTimeout)
	if s.plan.patience > 0 {
		stagger, timeout = s.plan.patience, s.plan.patience // connect to one node at a time
	}
	addr, ok = c.reach(ctx, &s.lap, stagger, timeout, c.maxLaps(s.plan.policy) == 0)
	if ok && s.plan.patience > 0 && !c.links.inUse(addr) {
		s.reconnected = true
		s.plan.attempt = max(s.plan.attempt, s.plan.patience)
	}
	return addr, c.cfg.Forward || c.routes.Forwards(addr, c.now()), ok
}

// redirected handles a node's response that it is not the leader, or a failure to reach the node.
func (s *search) redirected(ctx context.Context, addr string, forwarded bool, v verdict) {
	s.lap.Target = s.c.follow(ctx, v.cluster, v.leader, &s.asked)
	if v.leader != "" && !forwarded {
		s.follower = addr
		s.leader = v.leader
	}
}

// succeeded records that the node at addr served the request, and closes the connections to the other nodes.
func (s *search) succeeded(addr string) {
	c := s.c
	leader := ""
	c.established.Store(true)
	c.routes.Answered(addr)
	if s.fellBack == addr {
		leader, _, _ = HostPort(s.leader)
		c.routes.FellBack(addr, leader, c.now())
	}
	c.links.settle(addr, leader, func(other string) bool {
		cluster := c.routes.ClusterAt(other)
		return cluster != "" && cluster != c.routes.ClusterAt(addr)
	})
}
