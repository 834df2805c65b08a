package cluster

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// If nodes are reverted while no node with the newer entries is reachable, they elect a leader that lacks committed
// entries. A node that still has those entries must follow that leader, but it first saves a copy of them.

const (
	// copiesInterval is how often a node checks whether the operator has removed the copies of overwritten entries.
	copiesInterval = time.Second
	overwriteCause = "the leader lacks log entries that this node has committed, probably because other nodes were reverted to VM snapshots"
)

// inspectEntries checks whether a request would overwrite committed entries, before Raft handles it.
func (n *Node) inspectEntries(gate *transport.Gate, req *raft.AppendEntriesRequest) error {
	if n.abandoned {
		return ErrStopped
	}
	last := n.raft.LastIndex()
	if !slices.ContainsFunc(req.Entries, func(l *raft.Log) bool { return l.Index <= last && !n.hasEntry(l) }) {
		return nil
	}
	if !gate.Drain() {
		return ErrStopped
	}
	own := n.Position()
	snapshot := newestSnapshot(n.snapshots)
	if req.Term < own.Term {
		return nil // Raft rejects the request
	}
	from, sameTerm := n.firstOverwritten(req, own.Committed, snapshot.Index)
	if from == 0 {
		return nil
	}
	saved, err := n.saveOverwritten(from, own.Committed.Index)
	switch {
	case err != nil:
		n.fail(fmt.Sprintf("%s; the entries cannot be copied: %v", overwriteCause, err))
	case from <= snapshot.Index:
		n.invalidateAndExit(fmt.Sprintf("%s; this node's hardware is not at fault, but its snapshot contains those entries, so it cannot follow the leader (the entries still in its log are saved in %s)",
			overwriteCause, saved))
	case sameTerm || from <= n.raft.AppliedIndex():
		// Raft cannot undo an applied entry, and it replaces an entry only with one of a different term.
		n.raftLog.RefuseWrites()
		n.forgetCommitsAfter(from - 1)
		if err := n.raftLog.DeleteRange(from, n.raft.LastIndex()); err != nil {
			n.log.Error("cannot delete the overwritten entries", "error", err)
		}
		n.fail(fmt.Sprintf("%s; the entries are saved in %s; start this node again to rejoin the cluster", overwriteCause, saved))
	default:
		n.forgetCommitsAfter(from - 1)
		return nil
	}
	n.abandoned = true
	return ErrStopped
}

// hasEntry reports whether the log has an entry with the same index, term and content.
func (n *Node) hasEntry(l *raft.Log) bool {
	var own raft.Log
	return n.raftLog.GetLog(l.Index, &own) == nil && own.Term == l.Term && own.Type == l.Type && bytes.Equal(own.Data, l.Data)
}

// firstOverwritten returns the index of the first entry in the request that contradicts this node's committed history,
// or 0. The result sameTerm is true if both entries have the same term, which means that the term had two leaders.
func (n *Node) firstOverwritten(req *raft.AppendEntriesRequest, committed transport.EntryID, snapshot uint64) (index uint64, sameTerm bool) {
	for i, l := range req.Entries {
		if n.hasEntry(l) {
			continue
		}
		var own raft.Log
		sameTerm = n.raftLog.GetLog(l.Index, &own) == nil && own.Term == l.Term
		switch {
		case sameTerm:
			return l.Index, true
		case l.Index > committed.Index:
			return 0, false
		case l.Index <= snapshot:
			// The log may have uncommitted leftovers below a snapshot that the node received, so a difference proves
			// nothing there. A term above that of a later committed entry does.
			if l.Term > committed.Term {
				return l.Index, false
			}
		case i == 0 && entryAt(n.raftLog, n.snapshots, req.PrevLogEntry).Term != req.PrevLogTerm:
			return 0, false // the logs differ earlier, so Raft rejects the request and the leader sends older entries
		default:
			return l.Index, false
		}
	}
	return 0, false
}

// saveOverwritten copies the log from the given index to a file, raises the alarm and returns the file's path.
func (n *Node) saveOverwritten(from, committed uint64) (path string, err error) {
	if n.cfg.DataDir == "" {
		return "", nil
	}
	path, err = storage.SaveOverwritten(n.cfg.DataDir, n.raftLog, from, committed)
	n.reportCopies()
	return path, err
}

// forgetCommitsAfter records that the entries after the index are no longer part of the committed history.
func (n *Node) forgetCommitsAfter(index uint64) {
	n.storedCommit.Store(min(index, n.storedCommit.Load()))
	if n.storedLog != nil {
		n.storedLog.ForgetAppliedAfter(index)
	}
}

// reportCopies keeps an alarm raised for as long as the data directory contains copies of overwritten entries.
func (n *Node) reportCopies() {
	var err error
	if copies := storage.OverwrittenCopies(n.cfg.DataDir); len(copies) > 0 {
		err = fmt.Errorf("saved in %s", strings.Join(copies, ", "))
	}
	n.SetFault(FaultOverwritten, err)
}

// watchCopies clears the alarm when the operator has removed the copies.
func (n *Node) watchCopies(ctx context.Context) {
	for {
		select {
		case <-time.After(copiesInterval):
		case <-ctx.Done():
			return
		}
		if own := n.faults.ofSelf(); own[FaultOverwritten] != "" {
			n.reportCopies()
		}
	}
}
