package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
)

// Raft assumes that a node never forgets an entry or a vote. A node whose VM was reverted to a snapshot has forgotten
// both, and cannot tell. Every starting node therefore asks its peers for their positions. It gives up its vote in the
// highest term that they report, and supports only candidates that have the newest entry that they know to be committed.

// heldBackAfter is how many Raft timeouts a node that lacks a committed entry waits for a leader before it raises an
// alarm. After an ordinary restart, a leader appears well before that.
const heldBackAfter = 10

// PeerPosition is the position that another member reported.
type PeerPosition struct {
	ID string
	transport.Position
	Landmark fsm.Landmark `json:"-"`
}

// askPositions returns the positions of the members that respond in time.
//
// The query goes to the wildcard ID, because a starting node does not respond to queries for its own ID. It names no
// cluster, because the peer would otherwise conclude from the wildcard that it is no longer a member (see senderOf).
// Only a response with the member's ID counts. A node of another cluster has a different ID, and so has a recovered
// node, so the positions always refer to this node's log.
func askPositions(ctx context.Context, ask asker, self string, members []raft.Server, upTo uint64) []PeerPosition {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	positions := make([]PeerPosition, len(members))
	var asking sync.WaitGroup
	for i, s := range members {
		if string(s.ID) == self {
			continue
		}
		asking.Go(func() {
			a, err := ask.Ask(ctx, raft.Server{ID: transport.Anybody, Address: s.Address}, transport.Question{From: self, UpTo: upTo})
			if err == nil && a.ID == string(s.ID) && a.Position != nil {
				positions[i] = PeerPosition{a.ID, *a.Position, a.Landmark}
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(positions, func(p PeerPosition) bool { return p.ID == "" })
}

// revertGuard keeps this node from voting for a candidate that lacks an entry which a peer reported as committed.
type revertGuard struct {
	node         *Node
	stable       raft.StableStore             // set by heedPeers
	storedCommit uint64                       // last index that was known to be committed before the start
	required     atomic.Pointer[PeerPosition] // the newest committed entry that a peer reported; see electable
}

// Position returns this node's current term and the last entry that it knows to be committed.
func (n *Node) Position() transport.Position { return n.reverts.position() }

func (rg *revertGuard) position() transport.Position {
	n := rg.node
	committed := max(n.raftLog.CapCommit(n.raft.CommitIndex()), rg.storedCommit)
	return transport.Position{Committed: entryAt(n.raftLog, n.snapshots, committed), Term: n.raft.CurrentTerm()}
}

// storedPosition returns the position of a node whose Raft has not started yet.
func storedPosition(dir *storage.Dir) (transport.Position, error) {
	term, err := dir.Term()
	return transport.Position{Term: term, Committed: entryAt(dir.Log, dir.Snapshots, dir.Log.Applied.Load())}, err
}

// entryAt identifies the log entry at the given index. If the newest snapshot contains that entry or the log does not
// have it, entryAt returns the snapshot's last entry.
func entryAt(logs raft.LogStore, snaps raft.SnapshotStore, index uint64) transport.EntryID {
	var l raft.Log
	if snapshot := newestSnapshot(snaps); index <= snapshot.Index || logs.GetLog(index, &l) != nil {
		return transport.EntryID{Index: snapshot.Index, Term: snapshot.Term}
	}
	return transport.EntryID{Index: l.Index, Term: l.Term}
}

// heedPeers applies the positions that the peers reported at startup. It must be called before Raft starts.
func (rg *revertGuard) heedPeers(stable raft.StableStore, peers []PeerPosition) error {
	rg.stable = stable
	peers = rg.onThisSide(peers)
	if err := errors.Join(rg.loadRequired(), rg.require(peers)); err != nil {
		return fmt.Errorf("cannot keep track of the committed entries that this node lacks: %w", err)
	}
	var term uint64
	for _, p := range peers {
		term = max(term, p.Term)
	}
	return storage.AbstainUpTo(stable, term)
}

// onThisSide leaves out the peers on the other side of a fork, whose terms and entries mean nothing to this node.
func (rg *revertGuard) onThisSide(peers []PeerPosition) []PeerPosition {
	own := rg.node.forks.ancestry()
	return slices.DeleteFunc(peers, func(p PeerPosition) bool {
		return own.Contradicts(p.Landmark) || rg.node.forks.of(raft.ServerID(p.ID)).apart()
	})
}

// keyRequired is the key under which the stable store keeps revertGuard.required.
var keyRequired = []byte("RequiredEntry")

func (rg *revertGuard) loadRequired() error {
	text, err := rg.stable.Get(keyRequired)
	if err != nil && err.Error() != "not found" { // Raft also recognizes a missing key by this text
		return err
	}
	if len(text) == 0 {
		return nil
	}
	p := &PeerPosition{}
	rg.required.Store(p)
	return json.Unmarshal(text, p)
}

// require makes the newest committed entry among the positions a condition for this node's vote. The condition is stored,
// so that a restart does not give up the entry.
func (rg *revertGuard) require(peers []PeerPosition) error {
	before := rg.required.Load()
	for _, p := range peers {
		if old := rg.required.Load(); old == nil || old.Committed.Before(p.Committed) {
			rg.required.Store(&p)
		}
	}
	p := rg.required.Load()
	if p == before {
		return nil
	}
	text, _ := json.Marshal(p) // cannot fail for plain data
	return rg.stable.Set(keyRequired, text)
}

// electable reports whether a log that ends with the given entry has everything that the peers reported as committed.
// Unless a node was reverted, a candidate that fails this test could not have won anyway.
func (rg *revertGuard) electable(last transport.EntryID) bool {
	p := rg.required.Load()
	return p == nil || !last.Before(p.Committed)
}

// run returns once this node has a leader and the required entry. While there is no leader, it asks the peers
// again, because the one with the newest entries may start a little later. It raises an alarm if the wait is long.
func (rg *revertGuard) run(ctx context.Context, askPeers func(context.Context, uint64) []PeerPosition) {
	n := rg.node
	leaderSeen := time.Now()
	var commits commitWatch
	for {
		// Ask often before the first election can take place, and less often during a long outage.
		pause := min(max(n.cfg.HeartbeatTimeout/4, time.Since(leaderSeen)/4), heldBackAfter*n.cfg.HeartbeatTimeout)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		_, leader := n.raft.LeaderWithID()
		if leader == "" && !n.membership.knowsItIsRetired() { // a retired node does not wait for a leader
			peers := rg.onThisSide(askPeers(ctx, n.forks.ancestry().Last()))
			if err := rg.require(commits.observe(peers)); err != nil {
				n.log.Warn("cannot store which committed entry this node must wait for", "error", err)
			}
		} else {
			leaderSeen = time.Now()
		}
		last := entryAt(n.raftLog, n.snapshots, n.raft.LastIndex())
		var heldBack, unreachable error
		overdue := time.Since(leaderSeen) > heldBackAfter*n.cfg.HeartbeatTimeout && len(n.forks.membersApart()) == 0 // a fork has its own alarm
		if overdue {
			unreachable = commits.fault(n.raftAddress)
		}
		n.SetFault(FaultUnreachable, unreachable)
		if rg.electable(last) {
			if leader != "" {
				n.SetFault(FaultHeldBack, nil)
				return
			}
		} else if overdue && unreachable == nil {
			p := rg.required.Load()
			heldBack = fmt.Errorf("%s has committed entry %d of term %d, but this node's log ends with entry %d of term %d; start that node, or see docs/operate/disaster-recovery.md#reverted-vm-snapshots",
				p.ID, p.Committed.Index, p.Committed.Term, last.Index, last.Term)
		}
		n.SetFault(FaultHeldBack, heldBack)
	}
}
