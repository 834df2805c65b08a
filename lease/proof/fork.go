package proof

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// maxFormer limits how many earlier values of Position.History a client remembers. A small number is
// enough because restores are rare.
const maxFormer = 16

// Position is the point in the cluster's log at which a response was produced. The Position is zero if
// the node lost leadership before it signed the response.
type Position struct {
	// History is an identifier that changes with each restore and recovery. A new cluster that restores a
	// backup starts a new log, so indexes are comparable only within one history.
	History string `json:"history"`
	// Epoch is the log index at which the leader took over. Index is the log index of the response.
	Epoch uint64 `json:"epoch,string"`
	Index uint64 `json:"index,string"`
	// Run is a random ID of the leader's process. It distinguishes cloned clusters that are otherwise identical.
	Run string `json:"run"`
}

// Mark is what a client remembers about one cluster key in order to detect cloned clusters. The zero Mark means
// that the client has seen no response yet.
type Mark struct {
	Latest Position `json:"latest"`
	// Former lists the histories that the client has seen replaced by a restore or recovery.
	Former []string `json:"former,omitempty"`
}

// Next records the log position of a response and returns the updated Mark. If a single cluster cannot
// have produced that position, Next returns the unchanged Mark and a *lease.Refusal with the reason
// Forked.
//
// The asked argument is the Mark as it was before the request was sent. Responses can arrive out of
// order, so only a comparison with that earlier Mark can prove that the cluster's state was rolled
// back.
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
		if asked.Latest != (Position{}) && asked.Latest.History == last.History { // otherwise the response may belong to the older history
			former := m.Former[max(0, len(m.Former)-maxFormer+1):]
			m = Mark{Latest: p, Former: append(slices.Clone(former), last.History)}
		}
	case (p.Epoch != last.Epoch || p.Run != last.Run) && p.Epoch <= last.Index && last.Epoch <= p.Index:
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
