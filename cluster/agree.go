package cluster

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// Equal logs make equal ledgers, unless a rule, a memory or a disk is broken. So every node keeps
// comparing its ledger's digest with the others'. A node that a majority contradicts ends. A leader
// serves only once a majority agrees with it, and stops when a member differs and no majority agrees
// any more.

const (
	// compareInterval is how often a node compares, and how old the compared entry is: members that
	// keep up have applied it by then. Raft's timeout takes its place where that is longer.
	compareInterval = 500 * time.Millisecond
	// askAgain is the pause before a new leader asks a member again. The member learns meanwhile what
	// is committed.
	askAgain = DefaultCommitTimeout
	// wholeLog asks for the digest after the last applied entry.
	wholeLog = math.MaxUint64
)

// verdict is the result of comparing this node's ledger with the others'.
type verdict struct {
	voters  int
	with    int      // voters with the same ledger, this node among them
	against int      // the most voters that agree on another ledger
	differ  []string // members with another ledger
}

// upheld says that a majority agrees with this node, and refuted that one agrees on something else.
func (v verdict) upheld() bool  { return v.with > v.voters/2 }
func (v verdict) refuted() bool { return v.against > v.voters/2 }

// undecided reports that ledgers differ and none has a majority.
func (v verdict) undecided() bool { return len(v.differ) > 0 && !v.upheld() && !v.refuted() }

// compareLedgers compares the members' digests with those of the node self, which own returns. A build
// too old to send a digest counts as agreeing, or no cluster could be upgraded.
func compareLedgers(servers []raft.Server, self string, own func(upTo uint64) fsm.Digest, reports []report) (v verdict) {
	votes := map[string]int{}
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			votes[string(s.ID)] = 1
		}
	}
	v.voters, v.with = len(votes), votes[self]
	rivals := map[fsm.Digest]int{}
	for _, r := range reports {
		if r.ID == self || r.err != nil {
			continue
		}
		theirs, known := r.Digest()
		switch mine := own(theirs.Index); {
		case !known, mine == theirs:
			v.with += votes[r.ID]
		case mine.Index == theirs.Index:
			v.differ = append(v.differ, r.ID)
			rivals[theirs] += votes[r.ID]
			v.against = max(v.against, rivals[theirs])
		} // else they are too far apart in the log to compare
	}
	return v
}

func (n *Node) compareLedgers(reports []report) verdict {
	return compareLedgers(n.configuration().Servers, n.id, n.fsm.Digest, reports)
}

// dispute describes ledgers that differ.
type dispute struct {
	members   []string // that differ from this node, or did when they were last heard
	undecided bool     // no majority agrees on one
}

// disputed returns the current dispute, which is empty if all agree.
func (n *Node) disputed() dispute {
	if d := n.dispute.Load(); d != nil {
		return *d
	}
	return dispute{}
}

func (d dispute) alarms() (out []string) {
	for _, id := range d.members {
		out = append(out, fmt.Sprintf("node %s: its ledger differs from this node's; the one that a majority contradicts ends: rebuild it", id))
	}
	if d.undecided {
		out = append(out, "the ledgers of the nodes differ and no majority agrees on one: nobody serves until it does; bring back the nodes that are away")
	}
	return out
}

// watchLedgers compares this node with the others until ctx ends.
func (n *Node) watchLedgers(ctx context.Context) {
	differ := map[string]bool{} // such members end, so they are remembered until they are removed
	for refuted := false; ; {
		upTo := n.fsm.Digest(wholeLog).Index
		select {
		case <-time.After(max(compareInterval, n.cfg.HeartbeatTimeout)):
		case <-ctx.Done():
			return
		}
		e := n.current.Load()
		reports := n.askMembers(ctx, upTo)
		n.faults.hear(reports)
		v := n.compareLedgers(reports)
		for _, r := range reports {
			if r.err == nil {
				delete(differ, r.ID)
			}
		}
		for _, id := range v.differ {
			differ[id] = true
		}
		maps.DeleteFunc(differ, func(id string, _ bool) bool { return !n.isMember(id) })
		n.publishDispute(dispute{slices.Sorted(maps.Keys(differ)), v.undecided()})

		// One round later, so that the others have seen it too and name this node.
		if refuted && v.refuted() {
			n.retire(fmt.Sprintf("the ledger of this node is wrong: of %d voters %d agree on another one (entry %d)", v.voters, v.against, upTo))
			return
		}
		refuted = v.refuted()
		if e != nil && len(v.differ) > 0 && !v.upheld() {
			n.restartEpoch(e)
		}
	}
}

// publishDispute shows a dispute, and logs what is new about it.
func (n *Node) publishDispute(d dispute) {
	known := n.disputed().alarms()
	n.dispute.Store(&d)
	n.metrics.differing.Set(float64(len(d.members)))
	for _, alarm := range d.alarms() {
		if !slices.Contains(known, alarm) {
			n.log.Error(alarm)
		}
	}
}

// pollDigests keeps asking every other member for its digest until ctx ends.
func (n *Node) pollDigests(ctx context.Context) <-chan report {
	answers := make(chan report)
	for _, s := range n.configuration().Servers {
		if string(s.ID) == n.id || n.asker == nil {
			continue
		}
		n.waiters.Go(func() {
			for {
				r := n.askServer(ctx, s, wholeLog)
				select {
				case answers <- r:
				case <-ctx.Done():
					return
				}
				select {
				case <-time.After(askAgain):
				case <-ctx.Done():
					return
				}
			}
		})
	}
	return answers
}

// awaitMajority waits until a majority agrees with this node, and says whether one did before ctx ended.
func (n *Node) awaitMajority(ctx context.Context, answers <-chan report) bool {
	reports := map[string]report{}
	late := time.After(compareInterval)
	for n.asker != nil && !n.compareLedgers(slices.Collect(maps.Values(reports))).upheld() {
		select {
		case r := <-answers:
			reports[r.ID] = r
		case <-late:
			n.log.Warn("this node leads and does not serve yet: no majority has said that it made the same of the log")
		case <-ctx.Done():
			return false
		}
	}
	return true
}
