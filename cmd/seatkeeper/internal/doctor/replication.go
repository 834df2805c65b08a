package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// memberOf returns what a node reports about the member with the given ID, or nil.
func memberOf(w *pb.ExamineResponse, id string) *pb.RaftMember {
	members := w.GetRaftState().GetMembers()
	if at := slices.IndexFunc(members, func(m *pb.RaftMember) bool { return m.Id == id }); at >= 0 {
		return members[at]
	}
	return nil
}

func stalledFor(m *pb.RaftMember) time.Duration {
	return time.Duration(m.GetStalledMs()) * time.Millisecond
}

func isStalled(m *pb.RaftMember) bool { return stalledFor(m) >= cluster.StallLimit }

// checkReplication reports running members whose log does not advance. It uses the leader's measurements, so it also
// covers members that doctor cannot reach. checkQuorum reports the members that are down.
func (d *Doctor) checkReplication() {
	leader, names := d.leading(), d.namesByID()
	for _, m := range leader.GetRaftState().GetMembers() {
		if !isStalled(m) || m.Health != "alive" && d.node(m.Id) == nil {
			continue
		}
		what := fmt.Sprintf("%s has not advanced for %s: it has log entry %d of %d", names[m.Id], stalledFor(m).Round(time.Second), m.MatchIndex, leader.RaftState.LastLogIndex)
		if m.Voter {
			what += ", so it cannot help to commit entries"
		}
		d.warn("lag/stalled", names[m.Id], what, "check the node's disk and the network path from the leader to its Raft port (see docs/operate/troubleshooting.md)")
	}
}

// checkTieBreakers lists the tie-breakers, and warns if one of them is the leader.
func (d *Doctor) checkTieBreakers() {
	leader, names := d.leading(), d.namesByID()
	var marked []string
	unmarked := 0
	for _, m := range leader.GetRaftState().GetMembers() {
		if m.TieBreaker {
			marked = append(marked, names[m.Id])
		} else if m.Voter {
			unmarked++
		}
	}
	switch {
	case len(marked) == 0:
	case unmarked == 0:
		d.warn("raft/tie-breaker", "", "all voters are tie-breakers, so the setting has no effect", "remove raft.tie_breaker from the nodes that should lead, and restart them one at a time")
	case memberOf(leader, leader.Id).GetTieBreaker():
		d.warn("raft/tie-breaker", leader.Name, leader.Name+" is a tie-breaker, but it is the leader",
			"wait a few seconds; it transfers leadership when a voter that is not a tie-breaker is healthy, has caught up and has free disk space")
	default:
		d.ok("raft/tie-breaker", "", "marked as a tie-breaker: %s", strings.Join(marked, ", "))
	}
}
