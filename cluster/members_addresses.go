package cluster

import (
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
)

// gossipAddresses returns the known gossip addresses of the members by server ID. Gossip knows only IP addresses, so a
// member that advertises a host name for Raft gets that name, which survives a change of address.
func (n *Node) gossipAddresses() map[string]string {
	byID := map[string]string{}
	if n.gossip == nil {
		return byID
	}
	servers := n.servers()
	for id, address := range n.gossip.Expected() {
		_, port, err := net.SplitHostPort(address)
		name, _, _ := net.SplitHostPort(string(servers[id].Address))
		if err != nil || name == "" {
			continue
		}
		if _, err := netip.ParseAddr(name); err != nil {
			address = net.JoinHostPort(name, port)
		}
		byID[id] = address
	}
	return byID
}

// GossipAddresses returns the known gossip addresses of the members.
func (n *Node) GossipAddresses() []string { return slices.Sorted(maps.Values(n.gossipAddresses())) }

// rememberGossipAddresses saves the addresses that are not in saved yet, and adds them to it. The config of a node that
// was set up with a join token lists only the nodes that existed at that time.
func (n *Node) rememberGossipAddresses(saved map[string]string) {
	if n.cfg.Voters == 0 || n.cfg.DataDir == "" {
		return
	}
	before := maps.Clone(saved)
	maps.Copy(saved, n.gossipAddresses())
	if maps.Equal(before, saved) {
		return
	}
	if err := storage.WriteGossipAddresses(n.cfg.DataDir, saved); err != nil {
		n.log.Warn("failed to save the members' gossip addresses in the data directory", "error", err)
	}
}

// joinAddresses returns the configured gossip addresses, and the saved ones of the other members. A node that is the
// only member, as after a recovery, also looks for the former members, which may not know its address.
func joinAddresses(cfg Config, self string, members []raft.Server) []string {
	list := slices.Clone(cfg.Join)
	for id, address := range storage.ReadGossipAddresses(cfg.DataDir) {
		mayBeMember := hasServer(members, id) || len(members) == 1
		if cfg.Voters > 0 && id != self && mayBeMember {
			list = append(list, address)
		}
	}
	return list
}
