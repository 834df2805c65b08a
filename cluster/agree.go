package cluster

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Nodes that apply the same log reach the same state, unless there is a bug or a memory or disk fault. To detect
// divergence, every node regularly compares a digest (hash) of its state with the digests of the other members. A node
// exits if a quorum agrees on a state digest that differs from the node's. A new leader starts to serve only when a
// quorum has the same state digest as the leader. The leader stops serving if a member reports a different digest and
// the leader's digest no longer has a quorum.

const (
	// compareInterval is how often a node compares digests. Nodes compare the state as it was one interval ago, so that
	// all healthy members have had time to reach that state. If Raft's heartbeat timeout is longer than
	// compareInterval, the heartbeat timeout is used as the interval.
	compareInterval = 500 * time.Millisecond
	// digestRetryDelay is how long a new leader waits before it asks a member for its digest again. The delay gives
	// the member time to learn the commit index.
	digestRetryDelay = DefaultCommitTimeout
	// latestIndex requests the digest as of the last applied entry.
	latestIndex = math.MaxUint64
)

// verdict is the result of comparing this node's state digest with those of the other members.
type verdict struct {
	voters  int
	with    int      // number of voters with the same digest, including this node
	against int      // size of the largest group of voters that share a different digest
	differ  []string // members with a different digest
}

// quorumAgrees reports whether a quorum has this node's digest. quorumDisagrees reports whether a quorum agrees on a
// digest that differs from this node's.
func (v verdict) quorumAgrees() bool    { return v.with > v.voters/2 }
func (v verdict) quorumDisagrees() bool { return v.against > v.voters/2 }

// undecided reports whether the digests differ and none of them has a quorum.
func (v verdict) undecided() bool {
	return len(v.differ) > 0 && !v.quorumAgrees() && !v.quorumDisagrees()
}

// compareLedgers compares this node's state digest with the digests that the other members reported. The argument named
// own returns this node's digest at a given log index.
func compareLedgers(servers []raft.Server, self string, own func(upTo uint64) fsm.Digest, reports []report) (v verdict) {
	votes := map[string]int{}
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			votes[string(s.ID)] = 1
		}
	}
	v.voters = len(votes)
	v.with = votes[self]
	rivals := map[fsm.Digest]int{}
	for _, r := range reports {
		theirs, known := r.Digest()
		if r.ID == self || r.err != nil || r.apart || !known {
			continue
		}
		switch mine := own(theirs.Index); {
		case mine == theirs:
			v.with += votes[r.ID]
		case mine.Index == theirs.Index:
			v.differ = append(v.differ, r.ID)
			rivals[theirs] += votes[r.ID]
			v.against = max(v.against, rivals[theirs])
		} // otherwise the two nodes are too far apart in the log to be compared
	}
	return v
}

// divergence detects members whose state differs from this node's.
type divergence struct {
	node        *Node
	dispute     atomic.Pointer[dispute] // nil until the first comparison
	lastReports atomic.Pointer[[]report]
}

// reports returns the members' responses to the last comparison. The caller must not modify them.
func (dv *divergence) reports() []report {
	if reports := dv.lastReports.Load(); reports != nil {
		return *reports
	}
	return nil
}

func (dv *divergence) compareLedgers(reports []report) verdict {
	n := dv.node
	return compareLedgers(n.configuration().Servers, n.id, n.fsm.Digest, reports)
}

// dispute describes state divergence between nodes.
type dispute struct {
	members   []string // members whose digest differed from this node's when they last responded
	undecided bool     // no digest has a quorum
}

// disputed returns the current divergence. The result is empty if all members agree.
func (dv *divergence) disputed() dispute {
	if d := dv.dispute.Load(); d != nil {
		return *d
	}
	return dispute{}
}

func (d dispute) alarms() (out []lease.Alarm) {
	for _, id := range d.members {
		out = append(out, nodeAlarm(AlarmLedger, id, "its replicated state differs from this node's; the node that disagrees with the quorum exits and must be rebuilt (see docs/operate/troubleshooting.md)"))
	}
	if d.undecided {
		out = append(out, lease.Alarm{Kind: AlarmLedger,
			Text: "the cluster is unavailable because its nodes have different replicated states and no quorum agrees on one; start the nodes that are down"})
	}
	return out
}

func (n *Node) compareEvery() time.Duration { return max(compareInterval, n.cfg.HeartbeatTimeout) }

// run compares this node's state digest with those of the other members until ctx is done.
func (dv *divergence) run(ctx context.Context) {
	n := dv.node
	differ := map[string]bool{} // divergent members exit, so remember them until they are removed
	for quorumDisagrees := false; ; {
		upTo := max(n.fsm.Digest(latestIndex).Index, n.forks.ancestry().Last())
		select {
		case <-time.After(n.compareEvery()):
		case <-ctx.Done():
			return
		}
		e := n.current.Load()
		reports := n.askMembers(ctx, upTo)
		dv.lastReports.Store(&reports)
		n.faults.recordReports(reports)
		v := dv.compareLedgers(reports)
		for _, r := range reports {
			if r.err == nil {
				delete(differ, r.ID)
			}
		}
		for _, id := range v.differ {
			differ[id] = true
		}
		maps.DeleteFunc(differ, func(id string, _ bool) bool { return !n.isMember(id) })
		dv.publishDispute(dispute{slices.Sorted(maps.Keys(differ)), v.undecided()})

		// Exit only after two comparisons in a row have failed, so that the other nodes have time to see the divergence
		// and raise an alarm.
		if quorumDisagrees && v.quorumDisagrees() {
			n.invalidateAndExit(fmt.Sprintf("this node's replicated state has diverged: %d of %d voters agree on a different state at log entry %d (if other nodes were reverted to VM snapshots, this node has the changes that they lost; see docs/operate/disaster-recovery.md)",
				v.against, v.voters, upTo))
			return
		}
		quorumDisagrees = v.quorumDisagrees()
		if e != nil && len(v.differ) > 0 && !v.quorumAgrees() {
			n.restartEpoch(e)
		}
	}
}

// publishDispute updates the divergence alarms and metric, and logs each new alarm.
func (dv *divergence) publishDispute(d dispute) {
	known := dv.disputed().alarms()
	dv.dispute.Store(&d)
	dv.node.metrics.differing.Set(float64(len(d.members)))
	for _, alarm := range d.alarms() {
		if !slices.Contains(known, alarm) {
			dv.node.log.Error(alarm.Text)
		}
	}
}

// pollDigests repeatedly asks every other member for its digest until ctx is done.
func (dv *divergence) pollDigests(ctx context.Context) <-chan report {
	n := dv.node
	answers := make(chan report)
	for _, s := range n.configuration().Servers {
		if string(s.ID) == n.id || n.asker == nil {
			continue
		}
		n.waiters.Go(func() {
			for {
				r := n.askServer(ctx, s, latestIndex)
				select {
				case answers <- r:
				case <-ctx.Done():
					return
				}
				select {
				case <-time.After(digestRetryDelay):
				case <-ctx.Done():
					return
				}
			}
		})
	}
	return answers
}

// awaitMajority waits until a quorum agrees with this node's digest. It returns false if ctx is done first.
func (dv *divergence) awaitMajority(ctx context.Context, answers <-chan report) bool {
	reports := map[string]report{}
	late := time.After(compareInterval)
	for dv.node.asker != nil && !dv.compareLedgers(slices.Collect(maps.Values(reports))).quorumAgrees() {
		select {
		case r := <-answers:
			reports[r.ID] = r
		case <-late:
			dv.node.log.Warn("elected leader but not serving yet: waiting for a quorum to confirm this node's replicated state")
		case <-ctx.Done():
			return false
		}
	}
	return true
}
