package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
)

// discovery publishes this node through gossip, bootstraps the cluster, and tracks the addresses of the other nodes.
type discovery struct {
	node           *Node
	apiAddresses   atomic.Pointer[map[string]string] // by ID; see Peer.LastAPIAddress
	savedAddresses map[string]string                 // the API addresses in the data directory; only publishSelf changes it
	founders       string                            // digest of the bootstrap configuration; only publishSelf uses it
	foundersWarned string                            // last bootstrap warning; only publishSelf uses it
}

// publishSelf keeps this node's gossip metadata up to date, and bootstraps the cluster once the expected nodes are
// present. It runs on every node until shutdown.
func (d *discovery) publishSelf(ctx context.Context) {
	n := d.node
	ticker := time.NewTicker(memberInterval)
	defer ticker.Stop()
	var published Member
	addresses := map[string]string{}
	maps.Copy(addresses, storage.ReadGossipAddresses(n.cfg.DataDir))
	for {
		self := n.self()
		if why := outdated(self, askRecovered(ctx, n.asker, self, n.gossip.Members())...); why != "" {
			n.invalidateAndExit(why)
			return
		}
		if !self.Founded && n.cfg.BootstrapExpect > 0 {
			self.Founders = d.founders
			if self.Founders == "" {
				founders, trouble := chooseFounders(n.gossip.Members(), n.cfg.BootstrapExpect)
				d.warnBootstrapBlocked(trouble)
				self.Founders = foundersDigest(founders)
				d.founders = self.Founders // must never change once set, or two clusters could bootstrap
			}
		}
		if self != published {
			if err := n.gossip.Publish(self); err != nil {
				n.log.Warn("failed to publish this node's gossip metadata", "error", err)
			} else {
				published = self
			}
		}
		if !self.Founded && self.Founders != "" {
			d.bootstrapCluster()
		}
		d.rememberAPIAddresses()
		d.rememberGossipAddresses(addresses)
		select {
		case <-ticker.C:
		case <-n.space.changes():
		case <-n.gossip.Changed():
			n.membership.wakeLeader()
		case <-ctx.Done():
			return
		}
	}
}

// chooseFounders returns the nodes that should bootstrap the cluster. It returns nil if too few nodes are present or if
// one already belongs to a cluster. Every node picks the nodes with the lowest server IDs, so that all nodes choose the
// same set. The second result is a warning if two nodes share a name, which usually means that a config file was
// copied.
func chooseFounders(members []Member, expect int) (founders []Member, trouble string) {
	var can []Member
	for _, m := range members {
		if m.Founded {
			return nil, ""
		}
		if m.Expect == expect {
			can = append(can, m)
		}
	}
	slices.SortFunc(can, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	called := map[string]Member{}
	for _, m := range can {
		if other, taken := called[m.Name]; taken {
			return nil, fmt.Sprintf("cannot bootstrap the cluster: two nodes are named %s, at %s and %s; change name in the config file of one of them and restart it",
				m.Name, other.RaftAddress, m.RaftAddress)
		}
		called[m.Name] = m
	}
	if len(can) < expect {
		return nil, ""
	}
	return can[:expect], ""
}

// warnBootstrapBlocked logs why the cluster cannot bootstrap, unless the reason is the same as last time.
func (d *discovery) warnBootstrapBlocked(trouble string) {
	if trouble != "" && trouble != d.foundersWarned {
		d.node.log.Warn(trouble)
	}
	d.foundersWarned = trouble
}

func foundersDigest(founders []Member) string {
	if len(founders) == 0 {
		return ""
	}
	h := sha256.New()
	for _, m := range founders {
		h.Write([]byte(m.ID + "\n" + m.RaftAddress + "\n"))
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// bootstrapCluster bootstraps Raft once all initial members have published the same list of members. A running node
// never changes the list that it published, so it cannot help to bootstrap two different clusters.
func (d *discovery) bootstrapCluster() {
	n := d.node
	founders, trouble := chooseFounders(n.gossip.Members(), n.cfg.BootstrapExpect)
	if foundersDigest(founders) != d.founders {
		if len(founders) > 0 {
			trouble = "cannot bootstrap the cluster: the set of nodes changed during bootstrap; restart all nodes that are waiting to bootstrap"
		}
		d.warnBootstrapBlocked(trouble)
		return
	}
	var cfg raft.Configuration
	mine := false
	for _, m := range founders {
		if m.ID == n.id {
			mine = true
		} else if m.Founders != d.founders {
			return
		}
		cfg.Servers = append(cfg.Servers, serverOf(m))
	}
	if !mine {
		return
	}
	n.log.Info("bootstrapping the cluster", "servers", len(cfg.Servers))
	err := n.raft.BootstrapCluster(cfg).Error()
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) { // ErrCantBootstrap means that another node bootstrapped first
		n.log.Warn("failed to bootstrap the cluster", "error", err)
	}
}

// followMoves keeps gossip and the Raft transport up to date with the members' addresses. It runs on every node.
func (d *discovery) followMoves(ctx context.Context) {
	n := d.node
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

// loadAPIAddresses reads the saved API addresses. It must be called before the node starts.
func (d *discovery) loadAPIAddresses() {
	var saved map[string]string
	if dir := d.node.cfg.DataDir; dir != "" {
		saved = storage.ReadAPIAddresses(dir)
	}
	d.apiAddresses.Store(&saved)
	d.savedAddresses = saved
}

// lastAPIAddress returns the last known API address of a server, or "".
func (d *discovery) lastAPIAddress(id string) string { return (*d.apiAddresses.Load())[id] }

// rememberAPIAddresses keeps the API addresses of members and of nodes that may become members. It saves only those of
// members, because commands on this host send their access token to the saved addresses.
func (d *discovery) rememberAPIAddresses() {
	n := d.node
	servers := n.servers()
	now := map[string]string{}
	for id := range servers {
		now[id] = d.lastAPIAddress(id)
	}
	for _, m := range n.gossiped() {
		now[m.ID] = m.APIAddress
	}
	d.apiAddresses.Store(&now)
	members := map[string]string{}
	for id := range servers {
		members[id] = now[id]
	}
	if n.cfg.DataDir == "" || maps.Equal(d.savedAddresses, members) {
		return
	}
	d.savedAddresses = members
	if err := storage.WriteAPIAddresses(n.cfg.DataDir, members); err != nil {
		n.log.Warn("failed to save the members' API addresses in the data directory", "error", err)
	}
}

// gossipAddresses returns the known gossip addresses of the members by server ID. Gossip knows only IP addresses, so a
// member that advertises a host name for Raft gets that name, which survives a change of address.
func (d *discovery) gossipAddresses() map[string]string {
	n := d.node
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
func (n *Node) GossipAddresses() []string {
	return slices.Sorted(maps.Values(n.discovery.gossipAddresses()))
}

// rememberGossipAddresses saves the addresses that are not in saved yet, and adds them to it. The config lists only the
// nodes that existed when this node was set up.
func (d *discovery) rememberGossipAddresses(saved map[string]string) {
	n := d.node
	if n.cfg.DataDir == "" {
		return
	}
	before := maps.Clone(saved)
	maps.Copy(saved, d.gossipAddresses())
	if maps.Equal(before, saved) {
		return
	}
	if err := storage.WriteGossipAddresses(n.cfg.DataDir, saved); err != nil {
		n.log.Warn("failed to save the members' gossip addresses in the data directory", "error", err)
	}
}

// joinAddresses returns the configured gossip addresses, and the saved ones of the other members. If a node with the
// voters setting is the only member, as after a recovery, it also looks for the former members, which may not know its address.
func joinAddresses(cfg Config, self string, members []raft.Server) []string {
	list := slices.Clone(cfg.Join)
	for id, address := range storage.ReadGossipAddresses(cfg.DataDir) {
		mayBeMember := hasServer(members, id) || cfg.Voters > 0 && len(members) == 1
		if id != self && mayBeMember {
			list = append(list, address)
		}
	}
	return list
}
