package cluster

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// replayed describes a log that replayStored has applied.
type replayed struct {
	snapshot    uint64 // index of the snapshot, or 0
	index, term uint64 // of the last entry
	at          time.Time
	members     []raft.Server
}

// replayStored restores the newest snapshot and applies all log entries after it, whether or not they are committed.
func replayStored(logs raft.LogStore, snaps raft.SnapshotStore, machine *fsm.FSM) (r replayed, err error) {
	defer func() {
		if x := recover(); x != nil {
			err = fmt.Errorf("cannot replay the log: %v", x)
		}
	}()
	list, err := snaps.List()
	if err != nil {
		return r, err
	}
	if len(list) > 0 {
		meta, state, err := snaps.Open(list[0].ID)
		if err != nil {
			return r, err
		}
		if err := machine.Restore(state); err != nil {
			return r, err
		}
		r = replayed{snapshot: meta.Index, index: meta.Index, term: meta.Term, members: meta.Configuration.Servers}
	}
	last, err := logs.LastIndex()
	if err != nil {
		return r, err
	}
	for i := r.snapshot + 1; i <= last; i++ {
		var l raft.Log
		if err := logs.GetLog(i, &l); err != nil {
			return r, fmt.Errorf("entry %d: %w", i, err)
		}
		switch l.Type {
		case raft.LogCommand:
			machine.Apply(&l)
		case raft.LogConfiguration:
			r.members = raft.DecodeConfiguration(l.Data).Servers
		}
		r.index = l.Index
		r.term = l.Term
		r.at = l.AppendedAt
	}
	return r, nil
}
