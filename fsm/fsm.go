package fsm

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// Epoch is one leadership, named by the index of its Lead entry.
type Epoch struct {
	Index, Term      uint64
	Node, APIAddress string
}

// Outcome is what one log entry came to; Apply returns it by value as the raft response.
type Outcome struct {
	Index, Term uint64
	Now         lease.Time
	// Stale: the entry was of another epoch or term and changed nothing.
	Stale   bool
	Epoch   Epoch         // the current epoch after the entry
	Replies []lease.Reply // one per command
	// Steps is how many of the entry's events there were after each command, if somebody
	// observes.
	Steps []int
	// StateHash is the chain over all entries that had an effect, this one included.
	StateHash [32]byte
}

// Status is what the FSM knows of itself.
type Status struct {
	ClusterID string
	Epoch     Epoch
	// AppliedIndex and AppliedTerm are of the last entry that had an effect; entries of a
	// deposed leader and raft's own entries do not count.
	AppliedIndex, AppliedTerm uint64
	// StateHash is equal on all nodes that stand at one AppliedIndex.
	StateHash [32]byte
	Now       lease.Time
	Calendar  lease.Calendar
	// LogVersion is what the log may hold; every member has said that it understands it.
	LogVersion uint32
	// Recoveries is how often the cluster was recovered from the loss of its majority, or
	// taken over by a new one from a backup, and Lineage names the last time. What was written
	// before is of another cluster.
	Recoveries uint64
	Lineage    string
}

// Options of an FSM; the zero value serves.
type Options struct {
	// Fatal is called when an entry or snapshot cannot be trusted. It should not return:
	// a node that goes on would be another replica. The default panics.
	Fatal func(error)
	// Observe, if set, is called after every entry with the lock held: the simulator
	// checks the invariants there. The next entry is read into the memory of e: nothing of
	// it may be kept. The events are the observer's.
	Observe func(l *raft.Log, e *logv1.Entry, o Outcome, b *lease.Book, events []lease.Event)
	// Step, if set, is called after every command of an entry, before the next one, with the
	// lock held: what one command does can be judged there, and what several do in one entry
	// cannot be told apart afterwards. Nothing of pb may be kept.
	Step func(l *raft.Log, pb *logv1.Command, r lease.Reply, b *lease.Book, events []lease.Event)
	// Named has Observe and Step see a RenewAt as the RenewMany that it stood for.
	Named bool
	// Restored, if set, is called after the state was replaced by a snapshot, with the
	// lock held.
	Restored func(s Status, b *lease.Book)
	// Persisting, if set, is called before a snapshot is written out, without the lock: once
	// it counts, the entries up to it are not applied again after a restart.
	Persisting func(s Status)
	// Understands is the highest log version that this state machine takes; 0 means
	// LatestVersion. Tests make older nodes with it.
	Understands uint32
}

// FSM is the replicated state machine. It is safe for concurrent use.
type FSM struct {
	opts Options

	mu       sync.RWMutex
	status   Status // Now, Calendar and LogVersion are the book's
	book     *lease.Book
	version  atomic.Uint32 // the book's log version, to be asked without the lock
	events   ring
	digests  digests
	stage    stage // of a backup that is being restored
	tokens   atomic.Pointer[access.Table]
	today    atomic.Int64  // the book's calendar, for tokens
	replaced []lease.Event // taken earlier in this entry, also of a ledger that a restore replaced
	reported int           // of replaced: how many Step has seen
	unsaved  atomic.Int64

	// Memory that the next entry uses again.
	many    roomForMany // at most lease.MaxRenewMany
	chained []byte      // at most keptChain
}

// New returns an empty state machine.
func New(opts Options) *FSM {
	if opts.Fatal == nil {
		opts.Fatal = func(err error) { panic(err) }
	}
	if opts.Understands == 0 {
		opts.Understands = LatestVersion
	}
	f := &FSM{opts: opts, book: lease.NewBook(), events: newRing()}
	f.digests.add(Digest{}) // of nothing
	f.setVersion(FirstVersion)
	return f
}

// Apply carries out one log entry; raft calls it in log order.
func (f *FSM) Apply(l *raft.Log) any {
	e := logv1.EntryFromVTPool()
	defer e.ReturnToVTPool()
	if err := decode(l.Data, e); err != nil {
		f.opts.Fatal(fmt.Errorf("log index %d: %w", l.Index, err))
		return Outcome{Index: l.Index, Term: l.Term, Stale: true}
	}
	f.unsaved.Add(int64(len(l.Data)))
	f.mu.Lock()
	defer f.mu.Unlock()
	named := f.named(e)
	o := f.applyEntry(l, e, named)
	f.digests.add(Digest{l.Index, o.StateHash})
	if f.opts.Observe != nil {
		e.Commands = named
		f.opts.Observe(l, e, o, f.book, f.events.last)
	}
	return o
}

// applyEntry carries out an entry. named are its commands as Step is to see them.
func (f *FSM) applyEntry(l *raft.Log, e *logv1.Entry, named []*logv1.Command) Outcome {
	o := Outcome{Index: l.Index, Term: l.Term}
	f.events.last = nil
	switch {
	case e.Lead != nil:
		f.beginEpoch(l, e)
	case e.Epoch != f.status.Epoch.Index, l.Term != f.status.Epoch.Term:
		o.Stale, o.Now, o.Epoch, o.StateHash = true, f.book.Now(), f.status.Epoch, f.status.StateHash
		return o
	default:
		// Use the leader's timestamp, so that every replica and every replay sees the same time.
		f.book.Advance(lease.Time(e.Stamp), lease.Calendar(e.Calendar))
		o.Replies = make([]lease.Reply, len(e.Commands))
		for i, pb := range e.Commands {
			cmd := commandIn(&f.many, pb)
			if cmd == nil {
				f.opts.Fatal(fmt.Errorf("log index %d: a command this build does not know; run the version that wrote it, or a later one", l.Index))
				continue
			}
			o.Replies[i] = f.applyCommand(l, cmd)
			if f.opts.Observe != nil {
				o.Steps = append(o.Steps, len(f.replaced)+f.book.Happened())
			}
			if f.opts.Step != nil {
				f.reportStep(l, named[i], o.Replies[i])
			}
		}
		events := f.book.TakeEvents()
		if len(f.replaced) > 0 {
			events = append(f.replaced, events...)
		}
		f.events.add(events)
		f.replaced, f.reported = nil, 0
	}
	f.status.AppliedIndex, f.status.AppliedTerm = l.Index, l.Term
	o.Now, o.Epoch = f.book.Now(), f.status.Epoch
	f.extendHash(l, o.Replies, f.events.last)
	o.StateHash = f.status.StateHash
	f.today.Store(int64(f.book.Calendar()))
	return o
}

// applyCommand carries out the state machine's own commands and gives all others to the ledger.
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
		return f.createToken(c)
	case RevokeToken:
		return f.storeTokens(f.tokens.Load().Revoke(c.ID, f.book.Calendar()))
	}
	if isNext(cmd) {
		return lease.Reply{}
	}
	return f.book.Apply(l.Index, cmd)
}

// named are the commands of an entry as Options.Named wants them told, before the entry ends one
// of the sessions. What is carried out are the entry's own, on every replica.
func (f *FSM) named(e *logv1.Entry) []*logv1.Command {
	if !f.opts.Named || !slices.ContainsFunc(e.Commands, func(pb *logv1.Command) bool { return pb.GetRenewAt() != nil }) {
		return e.Commands
	}
	named := slices.Clone(e.Commands)
	for i, pb := range named {
		if at, ok := fromCommand(pb).(lease.RenewAt); ok {
			named[i], _ = toCommand(f.book.Named(at)) // it has an encoding
		}
	}
	return named
}

// Located is the command as it is best proposed: a RenewMany without the names of its sessions,
// if all of them are there.
func (f *FSM) Located(cmd lease.Command) lease.Command {
	many, ok := cmd.(lease.RenewMany)
	if !ok {
		return cmd
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	if at, ok := f.book.Locate(many); ok {
		return at
	}
	return cmd
}

// reportStep calls Options.Step for one command.
func (f *FSM) reportStep(l *raft.Log, pb *logv1.Command, r lease.Reply) {
	f.replaced = append(f.replaced, f.book.TakeEvents()...)
	f.opts.Step(l, pb, r, f.book, f.replaced[f.reported:])
	f.reported = len(f.replaced)
}

// beginEpoch starts the epoch of a new leader. Time does not move: the new leader counts on
// from the last committed time.
func (f *FSM) beginEpoch(l *raft.Log, e *logv1.Entry) {
	f.status.Epoch = Epoch{Index: l.Index, Term: l.Term, Node: e.Lead.Node, APIAddress: e.Lead.ApiAddress}
	if f.status.ClusterID == "" {
		f.status.ClusterID = e.Lead.ClusterId
	}
	f.stage = stage{} // what another leader had begun to restore
	f.book.Advance(f.book.Now(), lease.Calendar(e.Calendar))
}

// Read calls fn with the ledger as it is; fn must not change or keep it.
func (f *FSM) Read(fn func(b *lease.Book)) Status {
	f.mu.RLock()
	defer f.mu.RUnlock()
	fn(f.book)
	return f.statusLocked()
}

// freezing serializes calls of Book.Freeze by readers, which share the FSM's lock.
var freezing sync.Mutex

// Freeze returns a frozen view of the ledger that Read passed to its callback. The callback takes constant
// time, and the caller computes its report from the view afterward, without delaying log entries.
func Freeze(b *lease.Book) *lease.Frozen {
	freezing.Lock()
	defer freezing.Unlock()
	return b.Freeze()
}

// Status says where the FSM stands.
func (f *FSM) Status() Status {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.statusLocked()
}

func (f *FSM) statusLocked() Status {
	s := f.status
	s.Now, s.Calendar, s.LogVersion = f.book.Now(), f.book.Calendar(), f.book.LogVersion
	return s
}

// Due returns up to limit expirations whose time has come, for the leader to propose.
// It puts the due index in order as it goes, which no answer ever depends on, and lets
// entries be applied in between.
func (f *FSM) Due(limit int) []lease.Command {
	for {
		f.mu.Lock()
		due, done := f.book.DueStep(limit)
		f.mu.Unlock()
		if done {
			return due
		}
	}
}

// Unsaved returns how many bytes of entries were applied since the state was last taken for
// a snapshot or restored from one: what a restart would replay.
func (f *FSM) Unsaved() int64 { return f.unsaved.Load() }

// Snapshot freezes the state; writing it out happens beside later applies.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unsaved.Store(0)
	return &snapshot{status: f.statusLocked(), frozen: f.book.Freeze(), stage: f.stage, tokens: f.tokens.Load(), persisting: f.opts.Persisting}, nil
}

// Restore replaces the state by a snapshot. The old state stays whole if that fails. One
// of a later version ends the process: raft would send it for ever.
func (f *FSM) Restore(r io.ReadCloser) error {
	defer r.Close()
	status, book, staged, tokens, err := readSnapshot(r, f.opts.Understands)
	if newer := (*NewerError)(nil); errors.As(err, &newer) {
		f.opts.Fatal(err)
	}
	if err != nil {
		return fmt.Errorf("snapshot not restored: %w", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unsaved.Store(0)
	f.status, f.book, f.stage = status, book, staged
	f.setVersion(status.LogVersion)
	f.tokens.Store(tokens)
	f.today.Store(int64(book.Calendar()))
	f.events.gap()
	f.digests = digests{}
	f.digests.add(Digest{status.AppliedIndex, status.StateHash})
	if f.opts.Restored != nil {
		f.opts.Restored(f.statusLocked(), book)
	}
	return nil
}
