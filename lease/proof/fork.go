package proof

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// maxFormer limits how many past restores and recoveries of a cluster a client remembers. A small number is enough
// because restores are rare.
const maxFormer = 16

// Position is the cluster's log position at the time of a response. The Position is zero if the node lost leadership
// before it signed the response.
type Position struct {
	// History is an identifier that changes with each restore and recovery. A new cluster that restores a backup
	// starts a new log, so two log indexes are comparable only if their History is equal.
	History string `json:"history"`
	// Epoch is the log index where the leader took over. Index is the log index of the response.
	Epoch uint64 `json:"epoch,string"`
	Index uint64 `json:"index,string"`
	// Run is a random ID of the leader's process. The ID distinguishes cloned clusters that are otherwise identical.
	Run string `json:"run"`
}

// Mark is what a client remembers about a cluster in order to detect clones. The client keeps one Mark for each
// cluster key. The zero Mark means that the client has seen no response yet.
type Mark struct {
	Latest Position `json:"latest"`
	// Former lists earlier values of Position.History, from before the cluster was restored or recovered.
	Former []string `json:"former,omitempty"`
}

// Next records the log position of a response and returns the updated Mark. If the position contradicts earlier
// responses, the cluster must have been cloned or rolled back. Next then returns the unchanged Mark and a
// *lease.Refusal with the reason Forked.
//
// The "asked" argument is the Mark from just before the request was sent. Responses can arrive out of order, so a
// lower log index proves a rollback only if it is lower than the index in this earlier Mark.
func (m Mark) Next(asked Mark, p Position) (Mark, error) {
	last := m.Latest
	switch {
	case p == Position{}:
	case slices.Contains(asked.Former, p.History):
		return m, forked("is still running although it was restored or recovered elsewhere")
	case p.History == asked.Latest.History && p.Index < asked.Latest.Index:
		return m, forked("has gone back to an earlier state")
	case last == Position{}:
		m.Latest = p
	case p.History != last.History:
		if asked.Latest != (Position{}) && asked.Latest.History == last.History { // otherwise this may be a delayed response from before the restore
			former := m.Former[max(0, len(m.Former)-maxFormer+1):]
			m = Mark{Latest: p, Former: append(slices.Clone(former), last.History)}
		}
	case p.conflictsWith(last):
		return m, forked("has two leaders that wrote the same part of its log")
	case p.Index > last.Index:
		m.Latest = p
	}
	return m, nil
}

func forked(how string) error {
	return &lease.Refusal{Reason: lease.Forked, Final: true, Message: "the license cluster " + how +
		", so a copy of its data is in use; ask its administrator to stop all but one copy and restore a backup on that one"}
}

// conflictsWith reports whether two positions of one history come from different leaders whose parts of the log overlap.
func (p Position) conflictsWith(other Position) bool {
	otherLeader := p.Epoch != other.Epoch || p.Run != other.Run
	return otherLeader && p.Epoch <= other.Index && other.Epoch <= p.Index
}
