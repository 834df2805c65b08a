package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
)

// maxBehind is how many entries a server may lag when ReplacePeer promotes it. A lag of this size is normal under load,
// and the server applies the missing entries in milliseconds.
const maxBehind = 64

// Replacement reports the progress of ReplacePeer.
type Replacement struct {
	Old, New string // server IDs
	Done     bool
	Step     string // human-readable description of the step just taken or being waited for
}

// AddPeer adds a server as a non-voter and returns its ID. The ref argument is the server ID or name
// of a node known to gossip. For a node that gossip cannot see, ref must be the server ID and address
// must be its Raft address. The server is promoted once it has caught up, if the cluster has too few
// voters. Adding an existing member has no effect.
func (n *Node) AddPeer(ctx context.Context, ref, address string) (id string, err error) {
	return n.membership.addPeer(ctx, ref, address)
}

func (ms *membership) addPeer(ctx context.Context, ref, address string) (id string, err error) {
	n := ms.node
	if n.current.Load() == nil {
		return "", n.notLeader()
	}
	servers := n.servers()
	if _, known := servers[ref]; known {
		return ref, nil
	}
	m, err := ms.findLiveNode(ref, "")
	switch {
	case err == nil && address != "" && address != m.RaftAddress:
		return "", fmt.Errorf("%s advertises the Raft address %s, not %s: omit the address", m.ID, m.RaftAddress, address)
	case err == nil:
	case address == "":
		return "", err
	default:
		if _, _, ok := storage.SplitID(ref); !ok {
			return "", fmt.Errorf("%.80q is not a valid server ID: use the NAME-INCARNATION that the node logs at startup", ref)
		}
		if _, err := checkAddr("Raft address", address); err != nil {
			return "", err
		}
		m = Member{ID: ref, RaftAddress: address}
	}
	if _, known := servers[m.ID]; known {
		return m.ID, nil
	}
	if why := ms.whyCannotJoin(m, servers); why != "" {
		return "", errors.New(why)
	}
	change := memberChange{"adding member as a non-voter at the operator's request", false, m}
	if len(ms.withoutTooOld(ctx, []memberChange{change})) == 0 {
		return "", fmt.Errorf("cannot add %s: it is not responding or does not support the cluster's log version; install the version that the cluster runs and start the node", m.ID)
	}
	if err := ms.changeMember(ctx, change); err != nil {
		return "", fmt.Errorf("adding %s: %w", m.ID, err)
	}
	ms.wakeLeader()
	return m.ID, nil
}

// findLiveNode finds a live node in gossip by server ID or name. The server whose ID equals exclude is ignored, because
// an old server and its replacement may have the same name.
func (ms *membership) findLiveNode(ref, exclude string) (found Member, err error) {
	for _, m := range ms.node.gossiped() {
		switch {
		case m.ID == exclude:
		case m.ID == ref:
			return m, nil
		case m.Name == ref && found.ID != "":
			err = fmt.Errorf("more than one running node is named %.80q: specify the node by its server ID", ref)
		case m.Name == ref:
			found = m
		}
	}
	if found.ID == "" {
		err = fmt.Errorf("no running node has the name or ID %.80q: start it with an empty data directory and with join set to the existing members, then wait until it logs that it is ready", ref)
	}
	return found, err
}

// ReplacePeer replaces a dead member with a new server. Each call performs one step. Until the result is Done, call
// ReplacePeer again with the returned IDs and with begun set to true. Keep calling ReplacePeer even if the outcome of a
// step is unknown. If the leader changes during a replacement, the new leader can continue it.
//
// Every step preserves the quorum. The new server joins as a non-voter and is promoted when it has caught up. Only then
// is the old server removed. The old server is removed first only if both have the same address, as when a node is
// rebuilt with an empty data directory.
func (n *Node) ReplacePeer(ctx context.Context, old, next string, begun bool) (Replacement, error) {
	return n.membership.replacePeer(ctx, old, next, begun)
}

func (ms *membership) replacePeer(ctx context.Context, old, next string, begun bool) (Replacement, error) {
	n := ms.node
	if n.current.Load() == nil {
		return Replacement{}, n.notLeader()
	}
	gone, m, err := ms.oldAndNew(old, next, begun)
	if err != nil && !begun { // the old node may have just stopped, or the new one just started
		select {
		case <-time.After(contactLimit):
			gone, m, err = ms.oldAndNew(old, next, begun)
		case <-ctx.Done():
		}
	}
	if err != nil {
		return Replacement{}, err
	}
	servers := n.servers()
	r := Replacement{Old: gone, New: m.ID}
	if !begun { // only resolve the IDs, so that the caller can safely repeat the later steps
		r.Step = fmt.Sprintf("replacing %s with %s", gone, m.ID)
		return r, nil
	}
	s, member := servers[m.ID]
	_, there := servers[gone]
	switch {
	case there && n.aliveInGossip(gone):
		r.Step = fmt.Sprintf("%s is not responding; waiting for gossip to mark it as failed", gone)
		return r, nil
	case !member:
		return r, ms.addSuccessor(ctx, &r, m, servers)
	case s.Suffrage != raft.Voter:
		return r, ms.promoteSuccessor(ctx, &r, s)
	case there:
		r.Step = fmt.Sprintf("removed %s from the cluster", gone)
		return r, ms.removePeer(ctx, gone)
	}
	r.Done = true
	r.Step = fmt.Sprintf("%s has replaced %s as a voter", m.ID, gone)
	return r, nil
}

func (ms *membership) oldAndNew(old, next string, begun bool) (gone string, m Member, err error) {
	if gone, err = ms.deadMember(old, begun); err == nil {
		m, err = ms.findLiveNode(next, gone)
	}
	return gone, m, err
}

// deadMember resolves the member to be replaced by ID or name, and returns an error if it is still responding. Once the
// replacement has begun, the member may already have been removed, which is not an error.
func (ms *membership) deadMember(ref string, begun bool) (string, error) {
	n := ms.node
	var dead, alive []string
	for _, p := range n.Peers() {
		switch {
		case p.ID != ref && p.Name != ref:
		case n.inContact(p.ID):
			alive = append(alive, p.ID)
		default:
			dead = append(dead, p.ID)
		}
	}
	switch {
	case len(dead) == 1:
		return dead[0], nil
	case len(dead) > 1:
		return "", fmt.Errorf("more than one dead member is named %.80q: specify the one to replace by its server ID", ref)
	case len(alive) > 0 && alive[0] == n.id:
		return "", fmt.Errorf("cannot replace %s: it is the leader, and only a dead member can be replaced", n.id)
	case len(alive) > 0:
		return "", fmt.Errorf("cannot replace %s: it is still running; stop it first", alive[0])
	case !begun:
		return "", fmt.Errorf("no member is called %.80q: run seatkeeper operator raft list-peers to list the members", ref)
	}
	return ref, nil
}

// addSuccessor adds the new server as a non-voter. If the old server has the same address,
// addSuccessor removes the old server instead, and a later call adds the new server.
func (ms *membership) addSuccessor(ctx context.Context, r *Replacement, m Member, servers map[string]raft.Server) error {
	if old, there := servers[r.Old]; there && string(old.Address) == m.RaftAddress {
		r.Step = fmt.Sprintf("removed %s from the cluster so that %s can join at the same address", r.Old, m.ID)
		return ms.removePeer(ctx, r.Old)
	}
	r.Step = fmt.Sprintf("added %s as a non-voter", m.ID)
	_, err := ms.addPeer(ctx, m.ID, "")
	return err
}

// promoteSuccessor makes the new server a voter if it has caught up.
func (ms *membership) promoteSuccessor(ctx context.Context, r *Replacement, s raft.Server) error {
	n := ms.node
	have := n.acks.Index(s.ID, n.raft.CurrentTerm())
	all := n.raft.LastIndex()
	if !n.inContact(r.New) || have+maxBehind < all {
		r.Step = fmt.Sprintf("%s is catching up (at log entry %d of %d)", r.New, have, all)
		return nil
	}
	if err := ms.electorate().checkNewVoter(r.New); err != nil {
		return err
	}
	r.Step = fmt.Sprintf("%s has caught up and is now a voter", r.New)
	m := Member{ID: r.New, RaftAddress: string(s.Address)}
	if err := ms.changeMember(ctx, memberChange{"promoting caught-up member to voter to replace " + r.Old, true, m}); err != nil {
		return fmt.Errorf("promoting %s to voter: %w", r.New, err)
	}
	return nil
}

func (n *Node) aliveInGossip(id string) bool {
	return slices.ContainsFunc(n.gossiped(), func(m Member) bool { return m.ID == id })
}

// RemovePeer removes the dead member with the given server ID. It refuses to remove this node or a live node, which
// would simply join again. All other errors are the same as those of Propose.
func (n *Node) RemovePeer(ctx context.Context, id string) error {
	return n.membership.removePeer(ctx, id)
}

func (ms *membership) removePeer(ctx context.Context, id string) error {
	n := ms.node
	if n.raft.State() != raft.Leader {
		return n.notLeader()
	}
	switch {
	case !n.isMember(id):
		return fmt.Errorf("no member has the server ID %.80q", id)
	case id == n.id:
		return fmt.Errorf("cannot remove %s: it is the leader; transfer leadership first", id)
	case n.aliveInGossip(id):
		return fmt.Errorf("cannot remove %s: it is still running; stop it first", id)
	}
	if err := ms.electorate().checkRemoval(id); err != nil {
		return err
	}
	return ms.removeServer(ctx, id)
}

// removeServer removes a server from the Raft configuration without any checks.
func (ms *membership) removeServer(ctx context.Context, id string) error {
	n := ms.node
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	if err := n.awaitChange(ctx, n.raft.RemoveServer(raft.ServerID(id), 0, memberTimeout)); err != nil {
		return fmt.Errorf("removing %s: %w", id, err)
	}
	n.log.Info("member removed", "id", id)
	ms.wakeLeader()
	return nil
}

// electorate maps each voter's ID to whether it is in contact with this leader.
type electorate map[string]bool

// live returns the number of voters that are in contact.
func (e electorate) live() (live int) {
	for _, answers := range e {
		if answers {
			live++
		}
	}
	return live
}

// checkRemoval returns an error if removing the given server would leave too few reachable voters for
// a quorum.
func (e electorate) checkRemoval(id string) error {
	answers, votes := e[id]
	if !votes {
		return nil
	}
	live := e.live()
	if answers {
		live--
	}
	if left := len(e) - 1; live < majority(left) {
		return fmt.Errorf("cannot remove %s: only %d of the remaining %d voters would be reachable, and a quorum needs %d; start the nodes that are down first",
			id, live, left, majority(left))
	}
	return nil
}

// checkNewVoter returns an error if promoting the given server would leave too few reachable voters
// for a quorum.
func (e electorate) checkNewVoter(id string) error {
	if all, live := len(e)+1, e.live()+1; live < majority(all) {
		return fmt.Errorf("cannot promote %s to voter: only %d of %d voters would be reachable, and a quorum needs %d; start the nodes that are down first",
			id, live, all, majority(all))
	}
	return nil
}

func (ms *membership) electorate() electorate {
	voters := make(electorate)
	for _, s := range ms.node.configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters[string(s.ID)] = ms.node.inContact(string(s.ID))
		}
	}
	return voters
}
