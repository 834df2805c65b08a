package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"io"
	"slices"
	"sort"

	"github.com/hashicorp/raft"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Raft identifies an entry by its index and term. Nodes that were reverted to VM snapshots use both again for other
// entries, so the log can fork. A state hash shows a fork only for a few seconds. An Ancestry shows it for as long as
// the cluster remembers the leader under which it happened, even if both nodes have compacted their logs since.

const (
	// maxSpans limits an Ancestry, and so the number of leader changes after which a fork can still be detected.
	maxSpans = 1024
	// ancestryVersion is the first log version whose snapshots contain the ancestry.
	ancestryVersion = 6
)

// A Span is a run of log entries that one leader wrote. It begins with a Lead entry or a RaiseVersion command.
type Span struct {
	// ID is a hash of the first entry, which contains the leader's name and wall clock.
	ID   uint64
	Term uint64
	// First and Last are the indexes of the first and the last entry. Raft's internal entries do not count.
	First, Last uint64
	// Began and Grants are the cluster time and the number of granted leases before the first entry.
	Began  lease.Time
	Grants uint64
}

// Ancestry lists the most recent spans of a log. A copy is not affected by later entries.
type Ancestry struct {
	earlier []Span // never modified
	current Span
}

// Landmark identifies the part of a log up to an index. The zero value means that this part is unknown.
type Landmark struct {
	Index uint64 `json:"index"`
	Span  uint64 `json:"span"` // ID of the last span that begins at or before Index
	Last  uint64 `json:"last"` // that span's last entry at or before Index
}

// Last returns the index of the last entry that the ancestry covers, or 0.
func (a Ancestry) Last() uint64 { return a.current.Last }

// At returns the landmark at an index, or at the last entry if the index is higher. Two logs have the same landmark at
// an index if, and only if, they have the same entries up to there.
func (a Ancestry) At(index uint64) Landmark {
	index = min(index, a.Last())
	s := a.current
	if index < s.First {
		later := sort.Search(len(a.earlier), func(i int) bool { return a.earlier[i].First > index })
		if later == 0 {
			return Landmark{}
		}
		s = a.earlier[later-1]
	}
	return Landmark{Index: index, Span: s.ID, Last: min(index, s.Last)}
}

// Contradicts reports whether another log's landmark proves that the two logs have forked.
func (a Ancestry) Contradicts(other Landmark) bool {
	own := a.At(other.Index)
	return other.Index != 0 && own.Index == other.Index && own != other
}

// SpanFrom returns the first span that begins at or after an index, or the last span if there is none.
func (a Ancestry) SpanFrom(index uint64) Span {
	if at := slices.IndexFunc(a.earlier, func(s Span) bool { return s.First >= index }); at >= 0 {
		return a.earlier[at]
	}
	return a.current
}

// extend adds a log entry. The last two arguments describe the ledger before the entry.
func (a *Ancestry) extend(l *raft.Log, e *logv1.Entry, now lease.Time, grants uint64) {
	raises := func(c *logv1.Command) bool { return c.GetRaiseVersion() != nil }
	if e.Lead == nil && !slices.ContainsFunc(e.Commands, raises) {
		if a.current.First != 0 && l.Term == a.current.Term {
			a.current.Last = l.Index
		}
		return
	}
	if a.current.First != 0 {
		kept := a.earlier[max(0, len(a.earlier)+2-maxSpans):]
		a.earlier = append(slices.Clip(kept), a.current)
	}
	sum := sha256.Sum256(l.Data)
	a.current = Span{ID: binary.BigEndian.Uint64(sum[:]) ^ l.Term, Term: l.Term, First: l.Index, Last: l.Index, Began: now, Grants: grants}
}

// ReadAncestry reads the ancestry from a snapshot's header.
func ReadAncestry(snapshot io.Reader) (Ancestry, error) {
	header, err := readHeader(snapshot)
	return fromSpans(header.GetSpans()), err
}

// Follow adds the next log entry without applying it. The spans that it adds lack Began and Grants.
func (a *Ancestry) Follow(l *raft.Log) error {
	if l.Type != raft.LogCommand {
		return nil
	}
	e := logv1.EntryFromVTPool()
	defer e.ReturnToVTPool()
	if err := decode(l.Data, e); err != nil {
		return err
	}
	a.extend(l, e, 0, 0)
	return nil
}

func toSpans(a Ancestry, version uint32) (list []*logv1.Span) {
	if version < ancestryVersion || a.current.First == 0 {
		return nil
	}
	for _, s := range append(slices.Clip(a.earlier), a.current) {
		list = append(list, &logv1.Span{Id: s.ID, Term: s.Term, First: s.First, Last: s.Last, Began: int64(s.Began), Grants: s.Grants})
	}
	return list
}

func fromSpans(list []*logv1.Span) (a Ancestry) {
	for i, x := range list {
		if i > 0 {
			a.earlier = append(a.earlier, a.current)
		}
		a.current = Span{ID: x.GetId(), Term: x.GetTerm(), First: x.GetFirst(), Last: x.GetLast(), Began: lease.Time(x.GetBegan()), Grants: x.GetGrants()}
	}
	return a
}
