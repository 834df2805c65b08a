package proof

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// maxFormer bounds the histories that a mark remembers: restores are rare.
const maxFormer = 16

// Position is where in its log a cluster gave an answer. It is zero if the cluster cannot say, because the
// leadership ended before the answer was signed.
type Position struct {
	// History changes with each restore and recovery. A new cluster that takes a backup over begins its
	// log anew, so indexes compare within one history only.
	History string `json:"history"`
	// Epoch is the index at which the leadership began, Index that of the answer.
	Epoch uint64 `json:"epoch,string"`
	Index uint64 `json:"index,string"`
	// Run is a random name of the leader's process. Copies that start alike differ in nothing else.
	Run string `json:"run"`
}

// Mark is what a client remembers of the cluster with one key. The zero Mark has seen nothing.
type Mark struct {
	Latest Position `json:"latest"`
	// Former are the histories that were seen to end.
	Former []string `json:"former,omitempty"`
}

// Next gives the mark after an answer. If no single cluster can have given it, the mark stays and the
// error is a *lease.Refusal of the reason Forked.
//
// asked is the mark from before the request was sent. Answers overtake each other, so only that one
// shows a cluster going back.
func (m Mark) Next(asked Mark, p Position) (Mark, error) {
	last := m.Latest
	switch {
	case p == Position{}:
	case slices.Contains(asked.Former, p.History):
		return m, forked("still runs although it was restored or recovered elsewhere")
	case p.History == asked.Latest.History && p.Index < asked.Latest.Index:
		return m, forked("has gone back to an earlier state")
	case last == Position{}:
		m.Latest = p
	case p.History != last.History:
		if asked.Latest != (Position{}) && asked.Latest.History == last.History { // else p may be the older one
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
	return &lease.Refusal{Reason: lease.Forked, Final: true, Message: "the licence cluster " + how +
		", so a copy of its data is in use; ask its administrator to stop all copies but one and to restore a backup there"}
}
