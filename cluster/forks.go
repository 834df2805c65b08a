package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
)

// If nodes are reverted while no node with the newer entries is reachable, they continue the log differently, so that it
// forks. Raft would let either side overwrite the other, depending on their terms. Nodes on different sides of a fork
// therefore exchange no Raft messages. To Raft, that is a partition: the side that has a quorum keeps serving, and the other
// side keeps its data. No node has to decide which side is right.

var errForked = errors.New("the two nodes have committed different log entries")

// forks records whether each other member is on the same side of all forks as this node. It implements
// transport.Guard.
type forks struct {
	node *Node
	// stored is the ancestry of the log at startup. The state machine reaches it only when there is a leader.
	stored fsm.Ancestry

	mu      sync.Mutex
	members map[raft.ServerID]relation
	// newestGrant is lease.Ledger.NewestGrant for this node's whole log. It is set when the node is left out.
	newestGrant uint64
}

// relation is what a node knows about the log of another member.
type relation struct {
	agreed time.Time // when the logs were last known to agree; zero after a failed request
	forked bool      // the last comparison of landmarks showed a fork
	// conflict is the index of a committed entry that one of the two nodes has tried to overwrite on the other, or 0.
	conflict    uint64
	newestGrant uint64 // as reported by the member
}

func (r relation) apart() bool { return r.forked || r.conflict != 0 }

func (f *forks) of(id raft.ServerID) relation {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.members[id]
}

func (f *forks) update(id raft.ServerID, change func(*relation)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.members[id]
	change(&r)
	if f.members == nil {
		f.members = map[raft.ServerID]relation{}
	}
	f.members[id] = r
}

func (f *forks) setNewestGrant(grant uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.newestGrant = grant
}

// describe adds what a member needs to know about forks to the response to its query.
func (f *forks) describe(a *transport.Answer, to raft.ServerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	a.Conflict = f.members[to].conflict
	a.NewestGrant = f.newestGrant
}

// ReadAncestry returns the ancestry of a stored log, up to the last entry that the node had applied.
func ReadAncestry(logs raft.LogStore, snaps raft.SnapshotStore, applied uint64) (a fsm.Ancestry, err error) {
	snapshot := newestSnapshot(snaps)
	if snapshot.Index > 0 {
		_, state, err := snaps.Open(snapshot.ID)
		if err != nil {
			return a, err
		}
		defer state.Close()
		if a, err = fsm.ReadAncestry(state); err != nil {
			return a, err
		}
	}
	for i := snapshot.Index + 1; i <= applied; i++ {
		var l raft.Log
		if logs.GetLog(i, &l) != nil || a.Follow(&l) != nil {
			break // the entry is reported when it is applied
		}
	}
	return a, nil
}

// ancestry returns the ancestry of all entries that this node knows to be committed.
func (f *forks) ancestry() fsm.Ancestry {
	if applied := f.node.fsm.Ancestry(); applied.Last() >= f.stored.Last() {
		return applied
	}
	return f.stored
}

// compareLogs records what a member's response shows about its log. The landmark must have been requested at an index that
// this node has. A build that sends no landmark counts as agreeing.
func (f *forks) compareLogs(id raft.ServerID, a transport.Answer) {
	forked := f.ancestry().Contradicts(a.Landmark)
	f.update(id, func(r *relation) {
		r.forked = forked
		r.conflict = cmp.Or(r.conflict, a.Conflict)
		r.newestGrant = a.NewestGrant
		r.agreed = time.Now()
	})
}

// BeforeRequest compares the logs, unless the two nodes have been in contact since the last comparison. The regular
// queries between members keep that comparison current, so an election does not wait for it.
func (f *forks) BeforeRequest(ctx context.Context, to raft.Server) error {
	n := f.node
	r := f.of(to.ID)
	last := f.ancestry().Last()
	if last > 0 && n.asker != nil && !r.apart() && time.Since(r.agreed) > 2*(n.compareEvery()+n.askBound()) {
		report := n.askServer(ctx, to, last)
		if report.err != nil {
			return report.err
		}
		r = f.of(to.ID)
	}
	if r.apart() {
		return errForked
	}
	return nil
}

// AfterRequest records whether the two nodes are still in contact.
func (f *forks) AfterRequest(to raft.ServerID, err error) {
	f.update(to, func(r *relation) {
		if err != nil {
			r.agreed = time.Time{}
		} else if !r.agreed.IsZero() {
			r.agreed = time.Now()
		}
	})
}

// Inspect refuses all requests from the other side of a fork. It also refuses entries that would overwrite committed
// ones, because landmarks miss a fork if the sender was resumed from a memory snapshot.
func (f *forks) Inspect(from raft.ServerID, request any, drain func() bool) error {
	if f.of(from).apart() {
		return errForked
	}
	req, appends := request.(*raft.AppendEntriesRequest)
	last := f.node.raft.LastIndex()
	if !appends || !slices.ContainsFunc(req.Entries, func(l *raft.Log) bool { return l.Index <= last && !f.hasEntry(l) }) {
		return nil
	}
	if !drain() {
		return ErrStopped
	}
	own := f.node.Position()
	if req.Term < own.Term {
		return nil // Raft rejects the request
	}
	index := f.firstOverwritten(req, own.Committed)
	if index == 0 {
		return nil
	}
	f.update(from, func(r *relation) { r.conflict = index })
	return fmt.Errorf("%w at index %d", errForked, index)
}

// hasEntry reports whether the log has an entry with the same index, term and content.
func (f *forks) hasEntry(l *raft.Log) bool {
	var own raft.Log
	return f.node.raftLog.GetLog(l.Index, &own) == nil && own.Term == l.Term && own.Type == l.Type && bytes.Equal(own.Data, l.Data)
}

// firstOverwritten returns the index of the first entry in the request that contradicts this node's committed entries, or 0.
func (f *forks) firstOverwritten(req *raft.AppendEntriesRequest, committed transport.EntryID) uint64 {
	n := f.node
	snapshot := newestSnapshot(n.snapshots).Index
	for i, l := range req.Entries {
		if f.hasEntry(l) {
			continue
		}
		var own raft.Log
		switch {
		case n.raftLog.GetLog(l.Index, &own) == nil && own.Term == l.Term:
			return l.Index // the term had two leaders, and Raft would consider their entries equal
		case l.Index > committed.Index:
			return 0
		case l.Index <= snapshot:
			// The log may have uncommitted leftovers below a snapshot that the node received, so a difference proves
			// nothing there. A term above that of a later committed entry does.
			if l.Term > committed.Term {
				return l.Index
			}
		case i == 0 && entryAt(n.raftLog, n.snapshots, req.PrevLogEntry).Term != req.PrevLogTerm:
			return 0 // the logs differ earlier, so Raft rejects the request and the leader sends older entries
		default:
			return l.Index
		}
	}
	return 0
}
