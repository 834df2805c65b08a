package storage

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// The keys under which Raft keeps its last vote in the stable store.
var (
	keyVoteTerm      = []byte("LastVoteTerm")
	keyVoteCandidate = []byte("LastVoteCand")
)

// noCandidate is recorded in place of a vote. It is not the address of any server.
const noCandidate = "-"

// AbstainUpTo advances Raft's stored term to the given term, and uses up the node's vote in that term unless a vote is
// already recorded. The node then neither votes nor follows a leader in an earlier term. Raft must not be running.
func AbstainUpTo(stable raft.StableStore, term uint64) error {
	current, err := storedTerm(stable, keyTerm)
	if err != nil || term < current {
		return err
	}
	voted, err := storedTerm(stable, keyVoteTerm)
	if err == nil && voted < term {
		// The candidate is written first, so that a crash cannot move an old vote into the new term.
		if err = stable.Set(keyVoteCandidate, []byte(noCandidate)); err == nil {
			err = stable.SetUint64(keyVoteTerm, term)
		}
	}
	if err == nil && current < term {
		err = stable.SetUint64(keyTerm, term)
	}
	if err != nil {
		return fmt.Errorf("cannot record the cluster's current term: %w", err)
	}
	return nil
}

func storedTerm(stable raft.StableStore, key []byte) (uint64, error) {
	term, err := stable.GetUint64(key)
	if err != nil && err.Error() == "not found" { // Raft also recognizes a missing key by this text
		return 0, nil
	}
	return term, err
}
