package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Replay selects which log entries ReplayLog prints.
type Replay struct {
	// From and To are the first and the last index to write. A zero value leaves that end of the range open.
	From, To uint64
	// Tail includes the entries at the end of the log that are not known to have been applied. These entries are marked
	// as uncertain in the output, because they may never have been committed.
	Tail bool
}

// ReplayLog replays the log of a stopped node. The output has one line of JSON for each entry that the node is known to
// have applied. Each line includes the results of the entry. The initial state comes first, as {"snapshot": …}.
// ReplayLog fails if the data directory is in use or corrupt.
func ReplayLog(dir string, r Replay, w io.Writer) (err error) {
	if _, err := os.Stat(filepath.Join(dir, logFile)); err != nil {
		return fmt.Errorf("%s is not a node's data directory: %w", dir, err)
	}
	d := &Dir{path: dir}
	defer d.Close()
	if d.lock, err = lockDir(dir); err != nil {
		return err
	}
	if err := d.openReadOnly("node"); err != nil {
		return err
	}
	p := &replayer{Replay: r, log: d.Log, snaps: d.Snapshots, applied: d.Log.Applied.Load(), out: json.NewEncoder(w), w: w}
	return p.run()
}

type replayer struct {
	Replay
	log     *Log
	snaps   *Snapshots
	applied uint64
	w       io.Writer
	out     *json.Encoder
	err     error // error from writing the output
}

func (p *replayer) run() (err error) {
	defer func() {
		if x := recover(); x != nil {
			err = fmt.Errorf("cannot replay the log: %v", x)
		}
	}()
	machine := fsm.New(fsm.Options{Observe: p.observe, Restored: p.restored, Named: true})
	next, last, err := p.restore(machine)
	if err != nil {
		return err
	}
	if !p.Tail {
		last = min(last, p.applied)
	}
	if p.To > 0 {
		last = min(last, p.To)
	}
	for ; next <= last && p.err == nil; next++ {
		var l raft.Log
		if err := p.log.GetLog(next, &l); err != nil {
			return fmt.Errorf("entry %d: %w", next, err)
		}
		if l.Type == raft.LogCommand {
			machine.Apply(&l)
		}
	}
	return p.err
}

// restore loads the oldest snapshot whose following entries are all still in the log. It returns the first index to
// apply and the last index in the log.
func (p *replayer) restore(machine *fsm.FSM) (next, last uint64, err error) {
	first, last, err := p.log.ends()
	if err != nil {
		return 0, 0, err
	}
	for i := first; i <= last && i > 0; i++ { // entries covered by a snapshot may be missing
		if err := p.log.GetLog(i, new(raft.Log)); errors.Is(err, raft.ErrLogNotFound) {
			first = i + 1
		}
	}
	if first == 1 {
		return 1, last, nil
	}
	list, err := p.snaps.files.List()
	if err != nil {
		return 0, 0, err
	}
	for i := len(list) - 1; i >= 0; i-- {
		if first > list[i].Index+1 && i > 0 {
			continue
		}
		meta, state, err := p.snaps.Open(list[i].ID)
		if err != nil {
			return 0, 0, err
		}
		return meta.Index + 1, last, machine.Restore(state)
	}
	return 1, last, nil
}

func (p *replayer) observe(l *raft.Log, e *logv1.Entry, o fsm.Outcome, ld *lease.Ledger, events []lease.Event) {
	if l.Index < p.From || p.err != nil {
		return
	}
	a := fsm.Audit(l, e, o, ld, events)
	a.Uncertain = l.Index > p.applied
	p.err = p.out.Encode(a)
}

func (p *replayer) restored(s fsm.Status, ld *lease.Ledger) {
	if p.From <= s.AppliedIndex+1 {
		_, p.err = p.w.Write(append(fsm.AuditState(s, ld), '\n'))
	}
}
