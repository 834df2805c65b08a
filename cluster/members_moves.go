package cluster

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// followMoves keeps gossip and the Raft transport up to date with the members' addresses. It runs on every node.
func (n *Node) followMoves(ctx context.Context) {
	ticker := time.NewTicker(memberInterval)
	defer ticker.Stop()
	for {
		servers := n.configuration().Servers
		var ids []string
		for _, s := range servers {
			ids = append(ids, string(s.ID))
		}
		n.gossip.Expect(ids)
		bounded, cancel := context.WithTimeout(ctx, n.askBound())
		n.locator.FollowMoves(bounded, servers, n.gossiped())
		cancel()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// located returns the members, each with the address that this node uses to connect to it.
func (n *Node) located() []raft.Server {
	servers := slices.Clone(n.configuration().Servers)
	if n.locator != nil {
		for i, s := range servers {
			servers[i] = n.locator.Locate(s)
		}
	}
	return servers
}

// advertised returns the members with the addresses that they advertise. Unconfirmed addresses are included, so that
// diagnostics can report an address that does not work.
func (n *Node) advertised() []raft.Server {
	servers := n.located()
	members := n.gossiped()
	for i, s := range servers {
		if at := slices.IndexFunc(members, func(m Member) bool { return m.ID == string(s.ID) }); at >= 0 {
			servers[i].Address = serverOf(members[at]).Address
		}
	}
	return servers
}

// addressChanges returns a configuration change for each member, including the leader, that is confirmed to have a new
// address.
func (n *Node) addressChanges() (changes []memberChange) {
	servers := n.configuration().Servers
	for _, s := range servers {
		to := string(n.locator.MovedTo(s))
		// Raft does not allow two servers at one address, so two servers that swapped addresses would block each other.
		// While another member still has the address, add a leading zero to the port number. Raft treats the result as
		// a different address.
		for slices.ContainsFunc(servers, func(o raft.Server) bool { return o.ID != s.ID && string(o.Address) == to }) {
			host, port, _ := net.SplitHostPort(to)
			to = net.JoinHostPort(host, "0"+port)
		}
		if to != "" && to != string(s.Address) {
			changes = append(changes, memberChange{"updating member address", s.Suffrage == raft.Voter, Member{ID: string(s.ID), RaftAddress: to}})
		}
	}
	return changes
}
