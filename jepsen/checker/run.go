package checker

import (
	"cmp"
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/model"
)

// Run is the input of the checkers.
type Run struct {
	Facts
	Ops     []history.Op
	Pairs   []history.Pair
	Beliefs []history.Belief
	// Audits holds the entries that each node applied. The field tails holds the same entries plus those that are not
	// known to be committed.
	Audits []*history.Audit
	tails  []*history.Audit

	log   Log
	acks  []ack // operations with a response, sorted by Raft index
	early []int64
	late  []int64
}

// ack is an operation that got a response, with its log index.
type ack struct {
	index uint64
	pair  history.Pair
	read  bool
}

// NewRun builds a Run. It returns an error if the history is malformed.
func NewRun(t Test, ops []history.Op, audits []*history.Audit) (*Run, error) {
	facts, err := FactsOf(t, ops)
	if err != nil {
		return nil, err
	}
	pairs, err := history.Pairs(ops)
	if err != nil {
		return nil, err
	}
	r := &Run{Facts: facts, Ops: ops, Pairs: pairs, Beliefs: history.Beliefs(ops), tails: audits}
	for _, a := range audits {
		uncertain := func(e history.Entry) bool { return e.Uncertain }
		r.Audits = append(r.Audits, &history.Audit{Node: a.Node, Entries: slices.DeleteFunc(slices.Clone(a.Entries), uncertain)})
	}
	r.log = merge(r.Audits)
	if t.Ruled {
		r.log.told()
	} else {
		r.log.complete()
	}
	for _, p := range pairs {
		if p.OK() && p.Done.RaftIndex > 0 {
			r.acks = append(r.acks, ack{p.Done.RaftIndex, p, isRead(p.Done)})
		}
	}
	slices.SortStableFunc(r.acks, func(a, b ack) int { return cmp.Compare(a.index, b.index) })
	r.bounds()
	return r, nil
}

// isRead reports whether an operation only read the state and added no log entry. A kill that matched no
// lease counts as a read.
func isRead(op *history.Op) bool {
	if v, ok := op.Value.(*history.Kill); ok {
		return len(v.Killed) == 0
	}
	return op.F == history.FStatus || op.F == history.FLeases || op.F == history.FVerify
}

// isStale reports whether a read asked for the node's local state.
func isStale(op *history.Op) bool {
	switch v := op.Value.(type) {
	case *history.Status:
		return v.Stale
	case *history.Leases:
		return v.Stale
	}
	return false
}

// bounds computes the tables for appliedBy and appliedAfter. Any response gives the latest time at which its log entry
// can have been applied. Only a write request gives the earliest time, because a read can reflect a much older entry.
func (r *Run) bounds() {
	n := len(r.acks)
	r.late, r.early = make([]int64, n+1), make([]int64, n+1)
	r.late[n], r.early[0] = math.MaxInt64, 0
	for i := n - 1; i >= 0; i-- {
		r.late[i] = min(r.late[i+1], r.acks[i].pair.Done.Time)
	}
	for i, a := range r.acks {
		r.early[i+1] = r.early[i]
		if !a.read {
			r.early[i+1] = max(r.early[i+1], a.pair.Invoke.Time)
		}
	}
}

// appliedBy returns when a client first received a response that reflects the given log entry. The entry was certainly
// committed by then. If no response reflects the entry, the result is MaxInt64.
func (r *Run) appliedBy(index uint64) int64 {
	at, _ := slices.BinarySearchFunc(r.acks, index, func(a ack, i uint64) int { return cmp.Compare(a.index, i) })
	return r.late[at]
}

// appliedAfter returns the earliest time at which the given log entry can have been proposed.
func (r *Run) appliedAfter(index uint64) int64 {
	at, _ := slices.BinarySearchFunc(r.acks, index+1, func(a ack, i uint64) int { return cmp.Compare(a.index, i) })
	return r.early[at]
}

// Log is the cluster's log, merged from the audits of all nodes.
type Log struct {
	Entries []*history.Entry // sorted by index, without snapshot markers
	at      map[uint64]*history.Entry
	ended   map[uint64][]history.AuditEnded // by index
	// restores lists the entries that restored a backup.
	restores []restore
	// Whole is true if the log starts with the first entry and has no gaps.
	Whole bool
	Why   string // why the log is incomplete
}

// merge combines the audit logs of all nodes. If nodes disagree about an entry, merge takes the most common version,
// and CheckReplicas reports the difference.
func merge(audits []*history.Audit) Log {
	l := Log{at: map[uint64]*history.Entry{}}
	votes := map[uint64]map[string]int{}
	first, firstIsMarker := uint64(math.MaxUint64), true
	var markers []*history.Entry
	for _, a := range sortedAudits(audits) {
		for i := range a.Entries {
			e := &a.Entries[i]
			if e.Index < first || e.Index == first && !e.Snapshot {
				first, firstIsMarker = e.Index, e.Snapshot
			}
			if e.Snapshot {
				markers = append(markers, e)
				continue
			}
			v := votes[e.Index]
			if v == nil {
				v = map[string]int{}
				votes[e.Index] = v
			}
			v[e.Hash]++
			if old := l.at[e.Index]; old == nil || v[e.Hash] > v[old.Hash] {
				l.at[e.Index] = e
			}
		}
	}
	for _, e := range l.at {
		l.Entries = append(l.Entries, e)
	}
	slices.SortFunc(l.Entries, func(a, b *history.Entry) int { return cmp.Compare(a.Index, b.Index) })
	switch {
	case len(l.Entries) == 0:
		l.Why = "no node has a log"
	case firstIsMarker:
		l.Why = "every node has compacted the start of its log into a snapshot"
	default:
		l.Whole = true
		for _, m := range markers {
			if l.at[m.Index] == nil {
				l.Whole, l.Why = false, "no node has the entries before a snapshot"
			}
		}
	}
	return l
}

// complete determines which leases ended in each entry. If the node did not report those leases, they are
// taken from the reference model. CheckWitness reports any disagreement between the node and the model.
func (l *Log) complete() {
	l.ended = map[uint64][]history.AuditEnded{}
	house := model.New()
	for _, e := range l.Entries {
		if e.Recovered { // a recovery undoes no entries; see beforeRestores
			l.restores = append(l.restores, restore{at: e.Index, to: e.Index})
		}
		for i := range e.Commands {
			if c := &e.Commands[i]; c.Kind == history.KindRestore && c.Restore != nil && c.Result.Reason == "" && !e.Stale {
				l.restores = append(l.restores, restore{at: e.Index, to: c.Restore.Index})
			}
		}
		if e.HasEnded {
			l.ended[e.Index] = e.Ended
		}
		if !l.Whole {
			continue
		}
		if house.Apply(e); !e.HasEnded {
			l.ended[e.Index] = house.Ended()
		}
	}
}

// told collects the ended leases from the events and results in the log, without using the reference model.
func (l *Log) told() {
	l.ended = map[uint64][]history.AuditEnded{}
	for _, e := range l.Entries {
		for i := range e.Commands {
			c := &e.Commands[i]
			if e.Stale || c.Result.Replayed {
				continue
			}
			if len(c.Events) == 0 {
				l.ended[e.Index] = append(l.ended[e.Index], c.Result.Released...)
			}
			l.ended[e.Index] = append(l.ended[e.Index], c.Ended()...)
		}
	}
}

func sortedAudits(audits []*history.Audit) []*history.Audit {
	list := slices.Clone(audits)
	slices.SortStableFunc(list, func(a, b *history.Audit) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// between reports whether the log has an entry with an index strictly between the two given ones.
func (l *Log) between(after, before uint64) bool {
	at, _ := slices.BinarySearchFunc(l.Entries, after+1, func(e *history.Entry, i uint64) int { return cmp.Compare(e.Index, i) })
	return at < len(l.Entries) && l.Entries[at].Index < before
}

// now returns the cluster time after the given log entry. The second result is false if the index is outside
// the log.
func (l *Log) now(index uint64) (ns int64, ok bool) {
	if e := l.at[index]; e != nil {
		return e.NowNS, true
	}
	at, _ := slices.BinarySearchFunc(l.Entries, index, func(e *history.Entry, i uint64) int { return cmp.Compare(e.Index, i) })
	if at == 0 || at == len(l.Entries) {
		return 0, false
	}
	return l.Entries[at-1].NowNS, true // the index belongs to an internal Raft entry
}
