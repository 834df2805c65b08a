package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// Limits of membership work.
const (
	// memberInterval is how often members are looked at without an event; gossip is a
	// hint, so a missed event must not matter for long.
	memberInterval = time.Second
	// memberTimeout bounds one configuration change: an entry and an election fit.
	memberTimeout = 5 * time.Second
)

// Member is what a node says of itself by gossip. That is a hint: it makes a leader add members,
// and never remove one.
type Member = transport.Member

func memberOf(cfg Config, id string, o storage.Origin) Member {
	return Member{ID: id, Name: cfg.Name, APIAddress: cfg.APIAddress, Expect: cfg.BootstrapExpect,
		Founded: o.Founded, ClusterID: o.ClusterID, Recoveries: o.Recoveries, Lineage: o.Lineage}
}

// self describes this node as it is now.
func (n *Node) self() Member {
	m := memberOf(n.cfg, n.id, n.origin())
	disk := fullness(n.disk.Load())
	m.RaftAddress, m.DiskLow, m.DiskFull = n.raftAddress, disk != hasSpace, disk == full
	m.Founded = m.Founded || len(n.configuration().Servers) > 0
	return m
}

func serverOf(m Member) raft.Server {
	return raft.Server{ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.RaftAddress)}
}

func hasServer(servers []raft.Server, id string) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == id })
}

func (n *Node) isMember(id string) bool { return hasServer(n.configuration().Servers, id) }

func majority(voters int) int { return voters/2 + 1 }

// servers are the members by id.
func (n *Node) servers() map[string]raft.Server {
	byID := make(map[string]raft.Server)
	for _, s := range n.configuration().Servers {
		byID[string(s.ID)] = s
	}
	return byID
}

// gossiped are the live members that gossip knows, in the order of their ids.
func (n *Node) gossiped() []Member {
	if n.gossip == nil {
		return nil
	}
	return n.gossip.Members()
}

// configuration returns raft's latest configuration; it does not block.
func (n *Node) configuration() raft.Configuration {
	return n.raft.GetConfiguration().Configuration()
}

// wakeLeader passes a membership event on to the epoch, if there is one.
func (n *Node) wakeLeader() {
	select {
	case n.membersChanged <- struct{}{}:
	default:
	}
}

// manageMembers is a leader's duty: add members it learns of as non-voters, follow
// changes of address, and promote a non-voter that has caught up while voters are
// missing.
func (n *Node) manageMembers(ctx context.Context, e *epoch) {
	if n.gossip == nil {
		return
	}
	ticker := time.NewTicker(memberInterval)
	defer ticker.Stop()
	var goal uint64 // the commit index one round ago; a member that has reached it keeps up
	for {
		members := n.gossiped()
		for _, c := range n.withoutTooOld(ctx, n.membershipChanges(e.Term, members, goal)) {
			if n.changeMember(ctx, c) != nil {
				break
			}
		}
		goal = n.raft.CommitIndex()
		n.updateHealthMetrics()
		select {
		case <-ticker.C:
		case <-n.membersChanged:
			goal = 0 // only a full interval shows who keeps up
		case <-ctx.Done():
			return
		}
	}
}

// memberChange is one step of membership: add as non-voter, new address, or promotion.
type memberChange struct {
	why   string
	voter bool
	m     Member
}

// membershipChanges decides what to change; it changes nothing.
func (n *Node) membershipChanges(term uint64, members []Member, goal uint64) (changes []memberChange) {
	servers := make(map[string]raft.Server)
	voters := 0
	for _, s := range n.configuration().Servers {
		servers[string(s.ID)] = s
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	n.updateJoinAlarms(members, servers)
	want := n.wantedVoters(members)
	changes = n.addressChanges()
	for _, m := range members {
		s, known := servers[m.ID]
		switch {
		case m.ID == n.id || m.ID == "" || m.RaftAddress == "":
		case !known && n.whyCannotJoin(m, servers) != "":
		case !known:
			changes = append(changes, memberChange{"joins as non-voter", false, m})
		case n.locator.MovedTo(s) != "": // its address first
		case s.Suffrage != raft.Voter && voters < want && goal > 0 && n.acks.Index(s.ID, term) >= goal:
			voters++
			m.RaftAddress = string(s.Address) // what gossip says is not confirmed
			changes = append(changes, memberChange{"has caught up: becomes voter", true, m})
		}
	}
	return append(changes, n.promotionsWithoutGossip(term, members, want-voters, goal)...)
}

// wantedVoters is the highest bootstrap_expect among the members, so a cluster grows without a
// restart of its old nodes.
func (n *Node) wantedVoters(members []Member) int {
	want := n.cfg.BootstrapExpect
	for _, m := range members {
		if n.isMember(m.ID) {
			want = max(want, min(m.Expect, MaxBootstrapExpect))
		}
	}
	return want
}

// promotionsWithoutGossip gives a vote to non-voters that gossip does not know of (an operator
// has added them, or gossip's port is blocked) and that keep up nevertheless.
func (n *Node) promotionsWithoutGossip(term uint64, members []Member, missing int, goal uint64) (changes []memberChange) {
	for _, s := range n.configuration().Servers {
		report := slices.ContainsFunc(members, func(m Member) bool { return m.ID == string(s.ID) })
		if report || s.Suffrage == raft.Voter || missing <= 0 || goal == 0 || n.acks.Index(s.ID, term) < goal {
			continue
		}
		missing--
		changes = append(changes, memberChange{"has caught up: becomes voter", true, Member{ID: string(s.ID), RaftAddress: string(s.Address)}})
	}
	return changes
}

// whyCannotJoin says why a node that gossip knows of cannot become a member; "" if it can.
func (n *Node) whyCannotJoin(m Member, servers map[string]raft.Server) string {
	clusterID := n.fsm.Status().ClusterID
	switch {
	case m.ClusterID != "" && m.ClusterID != clusterID:
		return fmt.Sprintf("node %s is of another cluster (%s): not added; take it out of this one's gossip: correct join on all nodes, then seatkeeper operator gossip rotate-key", m.ID, m.ClusterID)
	case m.Founded && m.ClusterID == "":
		return fmt.Sprintf("node %s is of a cluster whose id it does not know: not added", m.ID)
	case m.Founded && m.Lineage != n.fsm.Status().Lineage:
		return fmt.Sprintf("node %s has data from before this cluster was recovered or restored, or of another recovery: not added; stop it, move its data directory away and start it with an empty one", m.ID)
	}
	// Most likely the node has lost its data directory, and the other id is its old one. Raft takes no
	// two servers of one address, and only the operator can know that the old one will not return.
	for id, s := range servers {
		if id != m.ID && string(s.Address) == m.RaftAddress {
			return fmt.Sprintf("node %s waits to join at the address of %s: if that has lost its data directory, replace it (seatkeeper operator raft replace-peer %s %s) or remove it (seatkeeper operator raft remove-peer %s)",
				m.ID, id, id, m.ID, id)
		}
	}
	return ""
}

// waitingNode is a node that would join and cannot.
type waitingNode struct {
	Member
	Why string
}

// waitingNodes lists the nodes that gossip knows of and that cannot become members, in the
// order of members.
func (n *Node) waitingNodes(members []Member, servers map[string]raft.Server) (list []waitingNode) {
	for _, m := range members {
		if _, known := servers[m.ID]; known || m.ID == n.id || m.ID == "" || m.RaftAddress == "" {
			continue
		}
		if why := n.whyCannotJoin(m, servers); why != "" {
			list = append(list, waitingNode{m, why})
		}
	}
	return list
}

// updateJoinAlarms raises an alarm for each node that would join and cannot, and logs each
// once.
func (n *Node) updateJoinAlarms(members []Member, servers map[string]raft.Server) {
	var waiting []string
	for _, w := range n.waitingNodes(members, servers) {
		waiting = append(waiting, w.Why)
	}
	if old := n.joinAlarms.Swap(&waiting); len(waiting) > 0 && (old == nil || !slices.Equal(*old, waiting)) {
		for _, w := range waiting {
			n.log.Warn(w)
		}
	}
}

// changeMember proposes one change; its errors are those of awaitChange.
func (n *Node) changeMember(ctx context.Context, c memberChange) error {
	n.log.Info("member "+c.why, "id", c.m.ID, "raft", c.m.RaftAddress)
	id, addr := raft.ServerID(c.m.ID), raft.ServerAddress(c.m.RaftAddress)
	var future raft.IndexFuture
	if c.voter {
		future = n.raft.AddVoter(id, addr, 0, memberTimeout)
	} else {
		future = n.raft.AddNonvoter(id, addr, 0, memberTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	err := n.awaitChange(ctx, future)
	if err != nil {
		n.log.Warn("membership change not confirmed", "id", c.m.ID, "error", err)
	}
	return err
}

// Peer is one member of the raft group.
type Peer struct {
	ID, Name, Address, APIAddress string
	// LastAPIAddress is known also while the member is down, when APIAddress is empty.
	LastAPIAddress string
	// IP is where gossip finds it; "": nowhere, or it is this node.
	IP            string
	Voter, Leader bool
	// Health is gossip's opinion ("alive", "left", "failed", "unknown"): a hint only.
	Health string
}

// Peers merges raft's configuration with what gossip knows, in raft's order.
func (n *Node) Peers() []Peer {
	known := make(map[string]Member)
	for _, m := range n.gossiped() {
		known[m.ID] = m
	}
	_, leader := n.raft.LeaderWithID()
	var peers []Peer
	for _, s := range n.located() {
		p := Peer{ID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter, Leader: s.ID == leader, Health: "unknown"}
		p.Name, _, _ = storage.SplitID(p.ID)
		m, alive := known[p.ID]
		switch {
		case p.ID == n.id:
			p.APIAddress, p.Health = n.cfg.APIAddress, "alive"
		case alive:
			p.APIAddress, p.IP, p.Health = m.APIAddress, m.IP, "alive"
		case n.gossip != nil:
			p.Health = "failed"
			if n.gossip.HasLeft(p.ID) {
				p.Health = "left"
			}
		}
		p.LastAPIAddress = cmp.Or(p.APIAddress, (*n.apiAddresses.Load())[p.ID])
		peers = append(peers, p)
	}
	return peers
}

// rememberAPIAddresses keeps the addresses of members and of nodes that may become members.
func (n *Node) rememberAPIAddresses() {
	was, now := *n.apiAddresses.Load(), map[string]string{}
	for id := range n.servers() {
		now[id] = was[id]
	}
	for _, m := range n.gossiped() {
		now[m.ID] = m.APIAddress
	}
	if n.apiAddresses.Store(&now); n.cfg.DataDir != "" && !maps.Equal(was, now) {
		if err := storage.WriteAPIAddresses(n.cfg.DataDir, now); err != nil {
			n.log.Warn("the members' API addresses are not kept in the data directory", "error", err)
		}
	}
}
