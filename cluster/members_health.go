package cluster

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// When a member counts as healthy.
const (
	// contactLimit: a leader sends to each member every 20 to 40 ms, so one that has not
	// answered for a second has missed some thirty messages and several elections.
	contactLimit = time.Second
	// maxTrail is how many entries a healthy member may be behind: under full load some
	// hundred are on their way, and a thousand are replayed within a tenth of a second.
	maxTrail = 1024
)

// Autopilot is the health of the cluster as its leader sees it. It only informs: a dead voter stays a
// member until the operator removes it.
type Autopilot struct {
	// Healthy says that every member is.
	Healthy bool
	// FailureTolerance is how many more voters may be lost before nobody can lead.
	FailureTolerance int
	Leader           string
	Voters           []string
	Servers          []ServerHealth // in raft's order
	// Waiting are nodes that would join and cannot, and members without a vote.
	Waiting []WaitingServer
}

// ServerHealth is one member as the leader sees it.
type ServerHealth struct {
	Peer
	// Contact says whether it has answered this leader, and LastContact how long ago.
	Contact     bool
	LastContact time.Duration
	// LastTerm and LastIndex are how far its log is known to agree with the leader's.
	LastTerm, LastIndex uint64
	Healthy             bool
	// StableSince is when Healthy last changed, or when this leader began to lead.
	StableSince time.Time
}

// WaitingServer is a node that cannot join or has no vote, and why, with what to do.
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

// reset forgets what the leader of one epoch has seen.
func (s *stability) reset() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = nil
}

// Autopilot returns the health of the cluster. Elsewhere than on the leader:
// *NotLeaderError.
func (n *Node) Autopilot() (Autopilot, error) {
	e := n.current.Load()
	if e == nil {
		return Autopilot{}, n.notLeader()
	}
	a := Autopilot{Healthy: true, Leader: n.id}
	voters, good, now := 0, 0, time.Now()
	for _, p := range n.Peers() {
		h := n.healthOf(p, e.Term, now)
		h.StableSince = n.stability.update(p.ID, h.Healthy, now)
		a.Healthy = a.Healthy && h.Healthy
		a.Servers = append(a.Servers, h)
		if p.Voter {
			a.Voters = append(a.Voters, p.ID)
			if voters++; h.Healthy {
				good++
			}
		}
	}
	a.FailureTolerance = max(0, good-majority(voters))
	for _, w := range n.waitingNodes(n.gossiped(), n.servers()) {
		a.Waiting = append(a.Waiting, WaitingServer{w.ID, w.Name, w.RaftAddress, w.Why})
	}
	a.Waiting = append(a.Waiting, n.refusedForVersion()...)
	for _, h := range a.Servers {
		if !h.Voter {
			a.Waiting = append(a.Waiting, WaitingServer{h.ID, h.Name, h.Address, "node " + h.ID + " has no vote: " + n.whyNoVote(h, a)})
		}
	}
	return a, nil
}

// refusedForVersion lists the nodes that withoutTooOld keeps out.
func (n *Node) refusedForVersion() (list []WaitingServer) {
	refused := n.tooOld.Load()
	if refused == nil {
		return nil
	}
	for _, m := range n.gossiped() {
		if at := slices.IndexFunc(*refused, func(why string) bool { return strings.HasPrefix(why, "node "+m.ID+" ") }); at >= 0 {
			list = append(list, WaitingServer{m.ID, m.Name, m.RaftAddress, (*refused)[at]})
		}
	}
	return list
}

// whyNoVote says what keeps a member from its vote, and what to do.
func (n *Node) whyNoVote(h ServerHealth, a Autopilot) string {
	dead := slices.IndexFunc(a.Servers, func(s ServerHealth) bool { return s.Voter && !n.inContact(s.ID) })
	switch want := n.wantedVoters(n.gossiped()); {
	case !n.inContact(h.ID):
		return fmt.Sprintf("it does not answer at %s; start it or open that port, or remove it (seatkeeper operator raft remove-peer %s)", h.Address, h.ID)
	case len(a.Voters) < want:
		return fmt.Sprintf("it catches up, with %d of %d entries so far, and votes then", h.LastIndex, n.raft.LastIndex())
	case dead >= 0:
		return fmt.Sprintf("%s keeps its own and does not answer; if that is lost, replace it (seatkeeper operator raft replace-peer %[1]s %s)", a.Servers[dead].ID, h.ID)
	default:
		return fmt.Sprintf("it is a spare, because no member's bootstrap_expect is above %d; for more voters, set it to their number on this node and restart it", want)
	}
}

// healthOf judges one member by what it answered to this leader, and by gossip where
// there is any.
func (n *Node) healthOf(p Peer, term uint64, now time.Time) ServerHealth {
	last := n.raft.LastIndex()
	if p.ID == n.id {
		p.Leader = true
		return ServerHealth{Peer: p, Contact: true, LastTerm: term, LastIndex: last, Healthy: true}
	}
	p.Leader = false
	h := ServerHealth{Peer: p}
	if ack := n.acks.Last(raft.ServerID(p.ID)); !ack.At.IsZero() {
		h.Contact, h.LastContact = true, now.Sub(ack.At)
		h.LastTerm, h.LastIndex = ack.Term, ack.Index
	}
	h.Healthy = h.Contact && h.LastContact <= contactLimit && h.LastTerm == term && h.LastIndex+maxTrail >= last &&
		(p.Health == "alive" || p.Health == "unknown") && !slices.Contains(n.disputed().members, p.ID)
	return h
}

// updateHealthMetrics keeps metrics and stability up to date.
func (n *Node) updateHealthMetrics() {
	a, err := n.Autopilot()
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

// inContact reports whether a server has answered this leader just now.
func (n *Node) inContact(id string) bool {
	ack := n.acks.Last(raft.ServerID(id))
	return id == n.id || !ack.At.IsZero() && ack.Term == n.raft.CurrentTerm() && time.Since(ack.At) <= contactLimit
}
