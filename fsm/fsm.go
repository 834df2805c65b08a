package fsm

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// Epoch is one period of leadership, identified by the index of the leader's
// first entry (the Lead entry).
type Epoch struct {
	Index, Term      uint64
	Node, APIAddress string
}

// Outcome is the result of one log entry. Apply returns an Outcome value, not a pointer, as its response to Raft.
type Outcome struct {
	Index, Term uint64
	Now         lease.Time
	// Stale is set if the entry was ignored because it was proposed in an earlier period of leadership or a different
	// Raft term.
	Stale   bool
	Epoch   Epoch         // the current period of leadership after the entry
	Replies []lease.Reply // one per command
	// Steps has one element per command, which is the number of events that the entry had produced by the end of that
	// command. Steps is filled in only if Options.Observe is set.
	Steps []int
	// StateHash is the hash chain over all entries that had an effect, including this one.
	StateHash [32]byte
	ClusterID string // after the entry; empty if the entry is stale
}

// Status describes the current state of the FSM.
type Status struct {
	ClusterID string
	Epoch     Epoch
	// AppliedIndex and AppliedTerm identify the last log entry that had an effect. Raft's internal entries and ignored
	// entries from a former leader do not count.
	AppliedIndex, AppliedTerm uint64
	// StateHash is equal on all nodes that have the same AppliedIndex.
	StateHash [32]byte
	Now       lease.Time
	Calendar  lease.Date
	// LogVersion determines which commands the log may contain. Every node in the cluster has confirmed that it
	// supports this version.
	LogVersion uint32
	// Recoveries counts how often the cluster was recovered after quorum loss or rebuilt from a backup. Lineage is a
	// unique ID for the most recent recovery or rebuild. Data from before a recovery or rebuild is treated as
	// belonging to a different cluster.
	Recoveries uint64
	Lineage    string
	// Retired lists the servers that may not join the cluster.
	Retired Retired
}

// Options configures an FSM. The zero value is valid.
type Options struct {
	// Fatal is called when an entry or snapshot is corrupt or unsupported. The callback should not return, because the
	// node's state would diverge if the node continued. If Fatal is nil, the FSM panics.
	Fatal func(error)
	// Observe is an optional callback that runs after every log entry, with the FSM's lock held. The simulator uses
	// Observe to check invariants. The callback must not retain any part of the decoded entry, whose memory is reused
	// for the next entry. The callback may retain the events.
	Observe func(l *raft.Log, e *logv1.Entry, o Outcome, ld *lease.Ledger, events []lease.Event)
	// Step is an optional callback that runs after each command of a log entry, with the FSM's lock held. Step lets
	// tests check the effect of a single command before the next command changes the state. The callback must not
	// retain any part of the decoded command.
	Step func(l *raft.Log, pb *logv1.Command, r lease.Reply, ld *lease.Ledger, events []lease.Event)
	// If Named is true, each RenewAt command is converted to a RenewMany before it is passed to Observe and Step. The
	// callbacks then see session IDs instead of row numbers.
	Named bool
	// Restored is an optional callback that runs after a snapshot has replaced the state, with the FSM's lock held.
	Restored func(s Status, ld *lease.Ledger)
	// Persisting is an optional callback that runs before a snapshot is written, without the FSM's lock. Once the
	// snapshot is stored, a restart no longer replays the log entries that the snapshot covers.
	Persisting func(s Status)
	// Understands is the highest log version that this state machine supports, or 0 for LatestVersion. Tests set a
	// lower version to simulate older nodes.
	Understands uint32
}

// FSM is the replicated state machine. It is safe for concurrent use.
type FSM struct {
	opts Options

	mu       sync.RWMutex
	status   Status // Now, Calendar and LogVersion are read from the ledger instead
	ledger   *lease.Ledger
	version  atomic.Uint32 // copy of the ledger's log version, for reading without the lock
	events   ring
	ancestry Ancestry
	stage    stage // chunks of a backup that is being restored
	tokens   atomic.Pointer[access.Table]
	today    atomic.Int64  // copy of the ledger's calendar date, for access token expiry
	replaced []lease.Event // events collected so far for the current entry, including those from before a restore
	reported int           // how many of the collected events have been passed to Step
	unsaved  LogSize

	published published

	// These buffers are reused for each entry.
	many       renewBuffers // holds at most lease.MaxRenewMany sessions
	hashBuffer []byte       // at most maxHashBuffer bytes
}

// New returns an empty state machine.
func New(opts Options) *FSM {
	if opts.Fatal == nil {
		opts.Fatal = func(err error) { panic(err) }
	}
	if opts.Understands == 0 {
		opts.Understands = LatestVersion
	}
	f := &FSM{opts: opts, ledger: lease.NewLedger(), events: newRing()}
	f.setVersion(FirstVersion)
	f.publish(startingAt(Digest{})) // the hash of the empty log
	return f
}

// Apply applies one log entry. Raft calls it in log order.
func (f *FSM) Apply(l *raft.Log) any {
	e := logv1.EntryFromVTPool()
	defer e.ReturnToVTPool()
	if err := decode(l.Data, e); err != nil {
		f.opts.Fatal(fmt.Errorf("log index %d: %w", l.Index, err))
		return Outcome{Index: l.Index, Term: l.Term, Stale: true}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unsaved.Entries++
	f.unsaved.Bytes += int64(len(l.Data))
	named := f.named(e)
	f.ancestry.extend(l, e, f.ledger.Now(), f.ledger.Grants)
	o := f.applyEntry(l, e, named)
	f.publish(func(d *digests) { d.add(Digest{l.Index, o.StateHash}) })
	if f.opts.Observe != nil {
		e.Commands = named
		f.opts.Observe(l, e, o, f.ledger, f.events.last)
	}
	return o
}

// applyEntry applies a log entry. The last argument holds the entry's commands as they should be passed to the
// Options.Step callback.
func (f *FSM) applyEntry(l *raft.Log, e *logv1.Entry, named []*logv1.Command) Outcome {
	o := Outcome{Index: l.Index, Term: l.Term}
	f.events.last = nil
	switch {
	case e.Lead != nil:
		f.beginEpoch(l, e)
	case e.Epoch != f.status.Epoch.Index, l.Term != f.status.Epoch.Term:
		o.Stale = true
		o.Now = f.ledger.Now()
		o.Epoch = f.status.Epoch
		o.StateHash = f.status.StateHash
		return o
	default:
		// Use the leader's timestamp, so that every replica and every replay sees the same time.
		f.ledger.Advance(lease.Time(e.Stamp), lease.Date(e.Calendar))
		o.Replies = make([]lease.Reply, len(e.Commands))
		for i, pb := range e.Commands {
			cmd := commandIn(&f.many, pb)
			if cmd == nil {
				f.opts.Fatal(fmt.Errorf("log index %d contains a command that this build does not support: run the Seatkeeper version that wrote it, or a later one", l.Index))
				continue
			}
			o.Replies[i] = f.applyCommand(l, cmd)
			if f.opts.Observe != nil {
				o.Steps = append(o.Steps, len(f.replaced)+f.ledger.Happened())
			}
			if f.opts.Step != nil {
				f.reportStep(l, named[i], o.Replies[i])
			}
		}
		events := f.ledger.TakeEvents()
		if len(f.replaced) > 0 {
			events = append(f.replaced, events...)
		}
		f.events.add(events)
		f.replaced = nil
		f.reported = 0
	}
	f.status.AppliedIndex, f.status.AppliedTerm = l.Index, l.Term
	o.Now = f.ledger.Now()
	o.Epoch = f.status.Epoch
	o.ClusterID = f.status.ClusterID
	f.extendHash(l, o.Replies, f.events.last)
	o.StateHash = f.status.StateHash
	f.today.Store(int64(f.ledger.Calendar()))
	return o
}

// applyCommand handles the commands for restores, log versions, access tokens and retired nodes, and passes all other
// commands to the ledger.
func (f *FSM) applyCommand(l *raft.Log, cmd lease.Command) lease.Reply {
	switch c := cmd.(type) {
	case RestorePart:
		return lease.Reply{Refusal: f.stage.add(c)}
	case Restore:
		return lease.Reply{Refusal: f.restore(l, c)}
	case RaiseVersion:
		f.raise(l, c)
		return lease.Reply{}
	case CreateToken:
		return f.createToken(l.Index, c)
	case JoinNode:
		return lease.Reply{Refusal: f.tokens.Load().AllowsJoin(c.TokenID, f.ledger.Calendar())}
	case RetireNode:
		return lease.Reply{Refusal: f.retireNode(c)}
	case RevokeToken:
		return f.revokeToken(c.ID)
	}
	if isNext(cmd) {
		return lease.Reply{}
	}
	return f.ledger.Apply(l.Index, cmd)
}

// named prepares an entry's commands for the Observe and Step callbacks; see Options.Named. The method must run before
// the entry is applied, because the entry may close a session whose ID is needed. Only the callbacks see the converted
// commands, and the ledger always gets the original ones.
func (f *FSM) named(e *logv1.Entry) []*logv1.Command {
	if !f.opts.Named || !slices.ContainsFunc(e.Commands, func(pb *logv1.Command) bool { return pb.GetRenewAt() != nil }) {
		return e.Commands
	}
	named := slices.Clone(e.Commands)
	for i, pb := range named {
		if at, ok := fromCommand(pb).(lease.RenewAt); ok {
			named[i], _ = toCommand(f.ledger.Named(at)) // cannot fail for a RenewMany
		}
	}
	return named
}

// Located makes a command as small as possible before the leader proposes it. A RenewMany becomes a RenewAt if all of
// its sessions are in the ledger. Any other command is returned unchanged.
func (f *FSM) Located(cmd lease.Command) lease.Command {
	many, ok := cmd.(lease.RenewMany)
	if !ok {
		return cmd
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	if at, ok := f.ledger.Locate(many); ok {
		return at
	}
	return cmd
}

// RenewsWithin reports whether a command is a heartbeat for a lease whose TTL ends within the given time.
func (f *FSM) RenewsWithin(cmd lease.Command, d time.Duration) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.ledger.RenewsWithin(cmd, d)
}

func (f *FSM) reportStep(l *raft.Log, pb *logv1.Command, r lease.Reply) {
	f.replaced = append(f.replaced, f.ledger.TakeEvents()...)
	f.opts.Step(l, pb, r, f.ledger, f.replaced[f.reported:])
	f.reported = len(f.replaced)
}

// beginEpoch records that a new leader has taken over. Cluster time does not advance, because the new leader continues
// from the last committed time.
func (f *FSM) beginEpoch(l *raft.Log, e *logv1.Entry) {
	f.status.Epoch = Epoch{Index: l.Index, Term: l.Term, Node: e.Lead.Node, APIAddress: e.Lead.ApiAddress}
	if f.status.ClusterID == "" {
		f.status.ClusterID = e.Lead.ClusterId
	}
	f.stage = stage{} // discard any restore that the previous leader had started
	f.ledger.Advance(f.ledger.Now(), lease.Date(e.Calendar))
}

// Read calls the given function with the current ledger, while holding the read lock. The function must not modify or
// retain the ledger.
func (f *FSM) Read(fn func(ld *lease.Ledger)) Status {
	f.mu.RLock()
	defer f.mu.RUnlock()
	fn(f.ledger)
	return f.statusLocked()
}

// The "freezing" mutex serializes calls of Ledger.Freeze, because several readers can hold the FSM's read lock at once.
var freezing sync.Mutex

// Freeze returns a read-only snapshot of the ledger, and is meant to be called inside a Read callback. Freeze is a
// constant-time operation. The caller can compute a report from the snapshot after Read returns, without delaying log
// entries.
func Freeze(ld *lease.Ledger) *lease.View {
	freezing.Lock()
	defer freezing.Unlock()
	return ld.Freeze()
}

func (f *FSM) statusLocked() Status {
	s := f.status
	s.Now = f.ledger.Now()
	s.Calendar = f.ledger.Calendar()
	s.LogVersion = f.ledger.LogVersion
	return s
}

// Due returns commands that remove expired records, such as leases and sessions, for the leader to propose. The number
// of commands is at most the given limit. Due also updates outdated entries in the expiry index, which does not affect
// any response. Due releases the lock periodically so that log entries can be applied in the meantime.
func (f *FSM) Due(limit int) []lease.Command {
	for {
		f.mu.Lock()
		due, done := f.ledger.DueStep(limit)
		f.mu.Unlock()
		if done {
			return due
		}
	}
}

// LogSize is the number and the total size of some log entries.
type LogSize struct {
	Entries uint64
	Bytes   int64
}

// Unsaved measures the entries applied since the last snapshot was taken or restored. A restart would have to replay them.
func (f *FSM) Unsaved() LogSize {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.unsaved
}

// Snapshot takes a read-only copy of the current state. Raft can write the copy to disk while the node continues to
// apply log entries.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unsaved = LogSize{}
	return &snapshot{status: f.statusLocked(), view: f.ledger.Freeze(), stage: f.stage, ancestry: f.ancestry, tokens: f.tokens.Load(), persisting: f.opts.Persisting}, nil
}

// Restore replaces the state with a snapshot. If the snapshot cannot be read, the old state is unchanged. If the
// snapshot has an unsupported log version, Restore stops the process, because Raft would otherwise resend the snapshot
// forever.
func (f *FSM) Restore(r io.ReadCloser) error {
	defer r.Close()
	s, err := readSnapshot(r, f.opts.Understands)
	if newer := (*NewerError)(nil); errors.As(err, &newer) {
		f.opts.Fatal(err)
	}
	if err != nil {
		return fmt.Errorf("cannot restore the snapshot: %w", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unsaved = LogSize{}
	f.status = s.status
	f.ledger = s.ledger
	f.stage = s.stage
	f.ancestry = s.ancestry
	f.setVersion(s.status.LogVersion)
	f.tokens.Store(s.tokens)
	f.today.Store(int64(s.ledger.Calendar()))
	f.events.gap()
	f.publish(startingAt(Digest{s.status.AppliedIndex, s.status.StateHash}))
	if f.opts.Restored != nil {
		f.opts.Restored(f.statusLocked(), s.ledger)
	}
	return nil
}
