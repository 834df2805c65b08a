package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
)

// contactPoll is how often the leader checks for new responses from the voters before it retires one of them.
const contactPoll = 10 * time.Millisecond

// Retirement is a request to retire a node.
type Retirement struct {
	Node           string // a server ID or a name
	DiscardHistory bool   // retire the node even if it has the last copy of some usage history
	By             string // the requester, for the audit log
}

// RetirePeer removes a node, even if it is running, and keeps it from joining again. It returns the node's server ID.
// If this node is the one to retire, it transfers leadership and returns a *NotLeaderError. The call is safe to repeat.
func (n *Node) RetirePeer(ctx context.Context, r Retirement) (id string, err error) {
	return n.membership.retirePeer(ctx, r)
}

func (ms *membership) retirePeer(ctx context.Context, r Retirement) (id string, err error) {
	n := ms.node
	if !n.Leading() {
		return "", n.notLeader()
	}
	if id, err = ms.nodeToRetire(r.Node); err != nil {
		return "", err
	}
	if err := ms.checkQuorumWithout(ctx, id); err != nil {
		return "", err
	}
	if id == n.id {
		if err := n.TransferLeadership(ctx, ""); err != nil {
			return "", err
		}
		return "", &NotLeaderError{}
	}
	if !n.fsm.Status().Retired.Has(id) {
		if err := ms.recordRetirement(ctx, id, r); err != nil {
			return "", err
		}
	}
	if n.isMember(id) {
		if err := ms.removeServer(ctx, id); err != nil {
			return "", err
		}
	}
	if n.locator != nil {
		n.locator.CloseRejected()
	}
	return id, nil
}

// nodeToRetire resolves a name or server ID. The node need not be a member, because a removed node can come back.
func (ms *membership) nodeToRetire(ref string) (string, error) {
	n := ms.node
	retired := n.fsm.Status().Retired
	var members, others []string
	for id := range n.servers() {
		members = append(members, id)
	}
	for _, m := range n.gossiped() {
		others = append(others, m.ID)
	}
	others = append(others, retired.IDs()...)
	if slices.Contains(members, ref) || slices.Contains(others, ref) {
		return ref, nil
	}
	found := withName(members, ref)
	if len(found) == 0 {
		found = withName(others, ref)
	}
	name, _, isID := storage.SplitID(ref)
	switch namesakes := withName(members, name); {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return "", fmt.Errorf("more than one node is named %.80q: specify one of %s", ref, strings.Join(found, ", "))
	case isID && len(namesakes) > 0: // a mistyped ID must not look like a success
		return "", fmt.Errorf("no known node has the ID %.80q: the member with that name is %s", ref, namesakes[0])
	case isID:
		return ref, nil
	}
	return "", fmt.Errorf("no member is called %.80q: run seatkeeper operator raft list-peers to list the members", ref)
}

// withName returns the distinct server IDs that belong to nodes with the given name.
func withName(ids []string, name string) (found []string) {
	for _, id := range ids {
		if own, _, _ := storage.SplitID(id); own == name {
			found = append(found, id)
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// checkQuorumWithout returns an error unless the other voters would form a quorum. Only new responses count, so that a
// voter that has just failed is not relied on.
func (ms *membership) checkQuorumWithout(ctx context.Context, id string) error {
	n := ms.node
	if id == n.id && !n.otherVoters() {
		return fmt.Errorf("cannot retire %s: it is the only voter; add other nodes first", id)
	}
	mark := n.acks.Mark()
	term := n.raft.CurrentTerm()
	timeout := time.After(contactLimit)
	for {
		voters := ms.electorate()
		for voter := range voters {
			voters[voter] = voter == n.id || n.acks.AnsweredSince(raft.ServerID(voter), term, mark)
		}
		err := voters.checkRemoval(id)
		if err == nil {
			return nil
		}
		select {
		case <-time.After(contactPoll):
		case <-timeout:
			if !n.Leading() {
				return n.notLeader()
			}
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (ms *membership) recordRetirement(ctx context.Context, id string, r Retirement) error {
	n := ms.node
	if !r.DiscardHistory && n.isMember(id) {
		if err := n.CheckHistoryKept(ctx, id); err != nil {
			return err
		}
	}
	applied, err := n.Propose(ctx, fsm.RetireNode{ID: id, By: r.By})
	if err != nil {
		return err
	}
	if refusal := applied.Reply.Refusal; refusal != nil {
		return errors.New(refusal.Message)
	}
	n.log.Warn("node retired", "id", id, "by", r.By)
	return nil
}

// LockedOut reports whether a server is not a member, and cannot become one because it or its name is retired.
func (n *Node) LockedOut(id string) bool {
	return !n.isMember(id) && len(n.membership.retiredAs(id)) > 0
}

// retiredAs returns the retired server IDs that have the same name as the given one. The name counts because a host gets
// a new ID when its data directory is emptied.
func (ms *membership) retiredAs(id string) []string {
	name, _, _ := storage.SplitID(id)
	return ms.node.fsm.Status().Retired.Named(name)
}

// keyRetired is the key under which the stable store keeps the member that reported this node as retired.
var keyRetired = []byte("RetiredAccordingTo")

// enforceRetirements runs on every node until shutdown. It closes the connections that are no longer allowed, and keeps
// the alarm FaultRetired up to date. The alarm is stored, because no member responds after the CA has been rotated.
func (ms *membership) enforceRetirements(ctx context.Context, stable raft.StableStore) {
	n := ms.node
	stored, _ := stable.Get(keyRetired) // the key is missing unless the node was retired
	witness := string(stored)
	ms.reportRetired(witness)
	ticker := time.NewTicker(memberInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		n.locator.CloseRejected()
		if n.Leading() {
			ms.finishRetirements(ctx)
		}
		now, known := ms.askWhetherRetired(ctx)
		if !known || (now == "") == (witness == "") {
			continue
		}
		witness = now
		ms.reportRetired(witness)
		if err := stable.Set(keyRetired, []byte(witness)); err != nil {
			n.log.Warn("failed to store whether this node is retired", "error", err)
		}
	}
}

// finishRetirements removes the retired members. There are any only if a retirement was interrupted.
func (ms *membership) finishRetirements(ctx context.Context) {
	n := ms.node
	for _, id := range n.fsm.Status().Retired.IDs() {
		if !n.isMember(id) {
			continue
		}
		if _, err := ms.retirePeer(ctx, Retirement{Node: id}); err != nil {
			n.log.Warn("a retired node is still a member; will retry", "id", id, "error", err)
		}
	}
}

// askWhetherRetired returns a member that reports this node as locked out, or "". That the node is not locked out is known
// only once it is a member and has a leader. The query has the same form as that of askPositions, and for the same reasons.
func (ms *membership) askWhetherRetired(ctx context.Context) (witness string, known bool) {
	n := ms.node
	if _, leader := n.raft.LeaderWithID(); leader != "" {
		return "", n.isMember(n.id)
	}
	addresses := map[raft.ServerAddress]bool{}
	for _, s := range n.located() {
		addresses[s.Address] = true
	}
	for _, m := range n.gossiped() {
		addresses[serverOf(m).Address] = true
	}
	delete(addresses, raft.ServerAddress(n.raftAddress))
	ctx, cancel := context.WithTimeout(ctx, n.askBound())
	defer cancel()
	answers := make(chan transport.Answer, len(addresses))
	var asking sync.WaitGroup
	for address := range addresses {
		asking.Go(func() {
			a, _ := n.asker.Ask(ctx, raft.Server{ID: transport.Anybody, Address: address}, transport.Question{From: n.id})
			answers <- a
		})
	}
	asking.Wait()
	close(answers)
	own := n.Origin().ClusterID
	for a := range answers {
		if a.AskerRetired && (own == "" || a.ClusterID == own) {
			return a.ID, true
		}
	}
	return "", false
}

// reportRetired raises the alarm FaultRetired, or clears it if no member is given.
func (ms *membership) reportRetired(witness string) {
	n := ms.node
	if witness == "" {
		n.SetFault(FaultRetired, nil)
		return
	}
	n.SetFault(FaultRetired, fmt.Errorf("reported by %s; stop this node, or run seatkeeper operator raft admit-peer %s on the cluster", witness, n.cfg.Name))
	n.locator.CloseOutgoing()
}

// knowsItIsRetired reports whether this node has learned that it is locked out.
func (ms *membership) knowsItIsRetired() bool { return ms.node.faults.ofSelf()[FaultRetired] != "" }
