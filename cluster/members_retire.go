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
	"github.com/seatkeeper/seatkeeper/internal/sleep"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	// contactPoll is how often the leader checks for new responses from the members before it retires one of them.
	contactPoll = 10 * time.Millisecond
	// maxProgramWait limits how long a retirement waits for running programs. The SDKs refresh their member list that often.
	maxProgramWait = 5 * time.Minute
	// heartbeatSlack is the time for a heartbeat's redirect, and for the request for the member list that follows it.
	heartbeatSlack = 3 * time.Second
	// promotionWait limits how long a retirement waits for the promotion of a spare after a voter was removed.
	promotionWait = 3 * memberInterval
)

// Retirement is a request to retire a node.
type Retirement struct {
	Node           string // a server ID or a name
	DiscardHistory bool   // retire the node even if it has the last copy of some usage history
	Wait           bool   // do not retire a running node while programs may know no other
	By             string // the requester, for the audit log
}

// ErrHistoryNotCopied means that the leader's retirement must be repeated later.
var ErrHistoryNotCopied = errors.New("no other node has fetched all of the leader's usage history")

// ProgramsUnawareError means that a retirement must be repeated later, because running programs may know only that node.
type ProgramsUnawareError struct{ Left time.Duration }

func (e *ProgramsUnawareError) Error() string {
	return "running programs learn of the remaining nodes with their next heartbeat"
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
	responding, err := ms.askMembers(ctx)
	if err != nil {
		return "", err
	}

	spare := ms.spareFor(id, responding)
	if err := ms.checkQuorumWithout(id, spare.ID, responding); err != nil {
		return "", err
	}
	recorded := n.fsm.Status().Retired.Has(id)
	if !recorded && n.isMember(id) {
		if err := ms.checkReadyToLeave(ctx, id, r, responding); err != nil {
			return "", err
		}
	}

	if spare.ID != "" && responding[id] {
		if err := ms.changeMember(ctx, memberChange{"promoting spare to voter to replace " + id, true, spare}); err != nil {
			return "", fmt.Errorf("promoting %s to voter: %w", spare.ID, err)
		}
	}
	if id == n.id {
		if err := n.TransferLeadership(ctx, ""); err != nil {
			return "", err
		}
		return "", &NotLeaderError{}
	}

	if !recorded {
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

	// The spare for a voter that is down is promoted by manageMembers. Let the caller see the result.
	if spare.ID != "" {
		pollFor(ctx, promotionWait, func() bool { return len(ms.electorate()) >= n.WantedVoters() || ms.electorate()[spare.ID] })
	}
	return id, nil
}

// pollFor waits until a condition holds, the time is up or ctx is done.
func pollFor(ctx context.Context, limit time.Duration, holds func() bool) {
	for end := time.Now().Add(limit); !holds() && time.Now().Before(end); {
		if sleep.For(ctx, contactPoll) != nil {
			return
		}
	}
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

// askMembers returns which members respond. Only new responses count, so that a member that has just failed is not relied
// on, and a new leader does not take a running member for one that is down.
func (ms *membership) askMembers(ctx context.Context) (responding map[string]bool, err error) {
	n := ms.node
	mark := n.acks.Mark()
	term := n.raft.CurrentTerm()
	responding = map[string]bool{}
	pollFor(ctx, contactLimit, func() bool {
		all := true
		for id := range n.servers() {
			responding[id] = id == n.id || n.acks.AnsweredSince(raft.ServerID(id), term, mark)
			all = all && responding[id]
		}
		return all
	})

	if !n.Leading() {
		return nil, n.notLeader()
	}
	return responding, ctx.Err()
}

// spareFor returns a healthy non-voter that is to take over the vote of a member. The ID is empty if there is none, or if
// the other voters are enough.
func (ms *membership) spareFor(id string, responding map[string]bool) Member {
	n := ms.node
	a, _ := ms.autopilot() // empty if leadership was just lost
	if !slices.Contains(a.Voters, id) || len(a.Voters) > n.WantedVoters() {
		return Member{}
	}
	for _, s := range a.Servers {
		if !s.Voter && s.Healthy && responding[s.ID] && !n.fsm.Status().Retired.Has(s.ID) {
			return Member{ID: s.ID, RaftAddress: string(n.servers()[s.ID].Address)}
		}
	}
	return Member{}
}

// checkQuorumWithout returns an error unless the other voters would form a quorum. The spare, which may be empty, is one of
// them if it gets its vote before the member leaves.
func (ms *membership) checkQuorumWithout(id, spare string, responding map[string]bool) error {
	voters := ms.electorate()
	for voter := range voters {
		voters[voter] = responding[voter]
	}
	if spare != "" && responding[id] {
		voters[spare] = true
	}

	if id == ms.node.id && len(voters) == 1 {
		return fmt.Errorf("cannot retire %s: it is the only voter; join another node first, and wait until seatkeeper operator autopilot state shows it as healthy", id)
	}
	return voters.checkRemoval(id)
}

// checkReadyToLeave returns an error if usage history or running programs still depend on a member.
func (ms *membership) checkReadyToLeave(ctx context.Context, id string, r Retirement, responding map[string]bool) error {
	n := ms.node
	switch {
	case r.DiscardHistory:
	case id != n.id:
		if err := n.CheckHistoryKept(ctx, id); err != nil {
			return err
		}
	case r.Wait || !n.otherVoters():
		if !ms.anotherHasHistory(ctx, responding) {
			return fmt.Errorf("cannot retire %s yet: %w; try again in a few minutes, or add --discard-history", id, ErrHistoryNotCopied)
		}
	}

	if !r.Wait || !responding[id] || id == n.id { // a leader's successor does the waiting
		return nil
	}
	return ms.checkProgramsKnowLeader()
}

// anotherHasHistory reports whether another member has all of this node's usage history. A successor that has joined a
// moment ago could not tell what it lacks.
func (ms *membership) anotherHasHistory(ctx context.Context, responding map[string]bool) bool {
	n := ms.node
	for id, responds := range responding {
		if id == n.id || !responds {
			continue
		}
		if parts, err := n.HistoryPending(ctx, id); err == nil && parts == 0 {
			return true
		}
	}
	return false
}

// checkProgramsKnowLeader returns a *ProgramsUnawareError until every running program has had to send this leader a
// heartbeat. An SDK that is redirected to an unknown leader fetches the member list, and has done so in every release.
func (ms *membership) checkProgramsKnowLeader() error {
	n := ms.node
	e := n.current.Load()
	if e == nil {
		return n.notLeader()
	}

	var view *lease.View
	n.ReadStale(func(ld *lease.Ledger) { view = fsm.Freeze(ld) })
	longest := view.LongestHeartbeat()
	left := min(longest+heartbeatSlack, maxProgramWait) - time.Since(e.began)
	if longest == 0 || left <= 0 {
		return nil
	}
	return &ProgramsUnawareError{left}
}

func (ms *membership) recordRetirement(ctx context.Context, id string, r Retirement) error {
	n := ms.node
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
