package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Thresholds for a healthy member.
const (
	// contactLimit is how long a healthy member may go without responding. The leader contacts each member every 100 to
	// 200 ms by default, so a member that is silent for one second has missed at least five messages.
	contactLimit = time.Second
	// maxTrail is how many entries a healthy member may lag behind. Under full load a few hundred entries are in
	// transit, and a thousand can be replayed within 100 ms.
	maxTrail = 1024
	// StallLimit is how long replication to a healthy member may make no progress. When a member comes back, Raft can
	// wait for ten seconds before it sends entries again.
	StallLimit = 15 * time.Second
)

// Autopilot is the leader's view of cluster health. The leader takes no action based on this view, so a dead voter
// remains a member until the operator removes it.
type Autopilot struct {
	// Healthy is true if every member is healthy.
	Healthy bool
	// FailureTolerance is how many more voters can fail without losing quorum.
	FailureTolerance int
	Leader           string
	Voters           []string
	Servers          []ServerHealth // in the order of the Raft configuration
	// Waiting lists the nodes that cannot join, and the non-voters.
	Waiting []WaitingServer
}

// ServerHealth is one member as the leader sees it.
type ServerHealth struct {
	Peer
	// Contact is true if the member has responded to this leader. LastContact is the time since its last response.
	Contact     bool
	LastContact time.Duration
	// LastTerm and LastIndex show how far the member's log is known to match the leader's.
	LastTerm, LastIndex uint64
	Healthy             bool
	// StableSince is when Healthy last changed, or when this leader took over.
	StableSince time.Time
}

// WaitingServer is a node that cannot join or is not yet a voter. Why gives the reason and the remedy.
type WaitingServer struct{ ID, Name, Address, Why string }

// stability remembers when each member's health last changed.
type stability struct {
	mu    sync.Mutex
	since map[string]stable
}

type stable struct {
	healthy bool
	since   time.Time
}

func (s *stability) update(id string, healthy bool, now time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.since == nil {
		s.since = make(map[string]stable)
	}
	was, known := s.since[id]
	if !known || was.healthy != healthy {
		was = stable{healthy, now}
		s.since[id] = was
	}
	return was.since
}

func (s *stability) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = nil
}

// Autopilot returns the health of the cluster. On a node that is not the leader, it returns a *NotLeaderError.
func (n *Node) Autopilot() (Autopilot, error) { return n.membership.autopilot() }

func (ms *membership) autopilot() (Autopilot, error) {
	n := ms.node
	e := n.current.Load()
	if e == nil {
		return Autopilot{}, n.notLeader()
	}
	a := Autopilot{Healthy: true, Leader: n.id}
	var voters, good int
	now := time.Now()
	for _, p := range n.Peers() {
		h := ms.healthOf(p, e.Term, now)
		h.StableSince = ms.stability.update(p.ID, h.Healthy, now)
		a.Healthy = a.Healthy && h.Healthy
		a.Servers = append(a.Servers, h)
		if p.Voter {
			a.Voters = append(a.Voters, p.ID)
			voters++
			if h.Healthy {
				good++
			}
		}
	}
	a.FailureTolerance = max(0, good-majority(voters))
	for _, w := range ms.waitingNodes(n.gossiped(), n.servers()) {
		a.Waiting = append(a.Waiting, WaitingServer{w.ID, w.Name, w.RaftAddress, w.Why})
	}
	a.Waiting = append(a.Waiting, ms.refusedNodes()...)
	for _, h := range a.Servers {
		if !h.Voter {
			a.Waiting = append(a.Waiting, WaitingServer{h.ID, h.Name, h.Address, "node " + h.ID + " is not a voter: " + ms.whyNoVote(h, a)})
		}
	}
	return a, nil
}

// refusedNodes returns the nodes that cannot join because they are too old or unreachable; see withoutTooOld.
func (ms *membership) refusedNodes() (list []WaitingServer) {
	refused := ms.refusedJoins.Load()
	if refused == nil {
		return nil
	}
	for _, m := range ms.node.gossiped() {
		if at := slices.IndexFunc(*refused, func(a lease.Alarm) bool { return a.Subject == m.ID }); at >= 0 {
			list = append(list, WaitingServer{m.ID, m.Name, m.RaftAddress, (*refused)[at].Text})
		}
	}
	return list
}

// whyNoVote explains why a member is not a voter. If the text suggests a fix, the fix comes after the first "; ",
// because the doctor command splits the text there.
func (ms *membership) whyNoVote(h ServerHealth, a Autopilot) string {
	n := ms.node
	want := ms.wantedVoters(n.gossiped())
	isPartner := func(s ServerHealth) bool { return !s.Voter && s.Healthy && s.ID != h.ID }
	switch {
	case !n.inContact(h.ID):
		return fmt.Sprintf("it is not responding at %s; start it, open that port, or remove it (seatkeeper operator raft remove-peer %s)", h.Address, h.ID)
	case ms.promotesInPairs(want) && len(a.Servers) < 3:
		return needsThirdNode
	case ms.promotesInPairs(want) && h.Healthy && !slices.ContainsFunc(a.Servers, isPartner):
		return "it gets its vote together with a third node, and no other node is ready; start or add another node"
	case len(a.Voters) < want:
		return fmt.Sprintf("it is catching up (at log entry %d of %d) and will then be promoted", h.LastIndex, n.raft.LastIndex())
	}
	hasVotersSetting := slices.ContainsFunc(n.gossiped(), func(m Member) bool { return m.ID == h.ID && m.Voters > 0 })
	return ms.whySpare(h.Peer, a, want, hasVotersSetting)
}

const needsThirdNode = "a cluster with two voters would stop if either failed; add a third node, and both become voters"

// whySpare explains why a node does not vote in a cluster that has all its voters.
func (ms *membership) whySpare(p Peer, a Autopilot, want int, hasVotersSetting bool) string {
	dead := slices.IndexFunc(a.Servers, func(s ServerHealth) bool { return s.Voter && !ms.node.inContact(s.ID) })
	switch {
	case dead >= 0 && a.Servers[dead].Name != p.Name: // retiring a member also bans its name
		return fmt.Sprintf("the unresponsive member %s still counts as a voter; if that member is permanently lost, retire it (seatkeeper operator raft retire-peer %[1]s)", a.Servers[dead].ID)
	case dead >= 0:
		return fmt.Sprintf("the unresponsive member %s still counts as a voter; if that member is permanently lost, replace it (seatkeeper operator raft replace-peer %[1]s %s)",
			a.Servers[dead].ID, cmp.Or(p.ID, p.Name))
	case hasVotersSetting:
		return fmt.Sprintf("it is a spare, because the cluster has its %d voters; to promote it, retire a voter (seatkeeper operator raft retire-peer NODE), or raise voters in its configuration and restart it", want)
	default:
		return fmt.Sprintf("it is a spare, because no member's bootstrap_expect is above %d; to promote it, retire a voter (seatkeeper operator raft retire-peer NODE), or set its bootstrap_expect to the desired number of voters and restart it", want)
	}
}

// WhyNewNodeWaits explains why a node that is about to join with a join token will not become a voter by itself. It
// returns "" if the node will, or if this node is not the leader.
func (n *Node) WhyNewNodeWaits(name string) string {
	ms := &n.membership
	a, err := ms.autopilot()
	switch want := n.VotersForNewNode(); {
	case err != nil:
		return ""
	case len(a.Servers) >= want:
		return ms.whySpare(Peer{Name: name}, a, want, true)
	case ms.promotesInPairs(want) && len(a.Servers) < 2:
		return needsThirdNode
	}
	return ""
}

// healthOf evaluates a member's health from its responses to this leader and, if available, its gossip status.
func (ms *membership) healthOf(p Peer, term uint64, now time.Time) ServerHealth {
	n := ms.node
	last := n.raft.LastIndex()
	if p.ID == n.id {
		p.Leader = true
		return ServerHealth{Peer: p, Contact: true, LastTerm: term, LastIndex: last, Healthy: true}
	}
	p.Leader = false
	h := ServerHealth{Peer: p}
	if ack := n.acks.Last(raft.ServerID(p.ID)); !ack.At.IsZero() {
		h.Contact = true
		h.LastContact = now.Sub(ack.At)
		h.LastTerm, h.LastIndex = ack.Term, ack.Index
	}
	h.Healthy = h.Contact && h.LastContact <= contactLimit && h.LastTerm == term && h.LastIndex+maxTrail >= last &&
		n.acks.Replicating(raft.ServerID(p.ID)) && n.acks.Stalled(raft.ServerID(p.ID), term, last) < StallLimit &&
		(p.Health == "alive" || p.Health == "unknown") && !slices.Contains(n.divergence.disputed().members, p.ID)
	return h
}

// updateHealthMetrics updates the health metrics and each member's StableSince time.
func (ms *membership) updateHealthMetrics() {
	n := ms.node
	a, err := ms.autopilot()
	if err != nil {
		return
	}
	healthy := 0.0
	if a.Healthy {
		healthy = 1
	}
	n.metrics.healthy.Set(healthy)
	n.metrics.tolerance.Set(float64(a.FailureTolerance))
	n.metrics.voters.Set(float64(len(a.Voters)))
}

// inContact reports whether a server has responded to this leader within contactLimit.
func (n *Node) inContact(id string) bool {
	ack := n.acks.Last(raft.ServerID(id))
	if id == n.id {
		return true
	}
	return !ack.At.IsZero() && ack.Term == n.raft.CurrentTerm() && time.Since(ack.At) <= contactLimit
}
