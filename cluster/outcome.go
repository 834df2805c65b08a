package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Outcomes of Propose stay apart (DESIGN: done, refused, not applied, unknown):
//
//	nil                 done, or refused by the rules (Applied.Reply.Refusal)
//	*NotLeaderError     not in the log, and never will be: ask the leader
//	ErrNotApplied       not in the log, and never will be: safe to retry anywhere
//	ErrUnknown          may or may not happen: retry with the same seq
//	ErrOverloaded       not in the log: this node has all the work it takes
//	ErrTooLarge         not in the log, and never will be: do not retry
//	*VersionError       not in the log, and never will be: a member must be upgraded first
//	ErrStopped          not in the log: this node is going away, ask another
var (
	// ErrNotApplied is returned when the command is certainly not in the log.
	ErrNotApplied = errors.New("not applied: safe to retry")
	// ErrUnknown is returned when leadership, time or the node was lost after the
	// command had been handed to raft.
	ErrUnknown = errors.New("outcome unknown: retry with the same seq")
	// ErrOverloaded is returned when the proposer's queue is full.
	ErrOverloaded = errors.New("overloaded: too many commands in flight")
	// ErrTooLarge is returned for a command that fits into no log entry. It is not in
	// the log, and trying again does not help.
	ErrTooLarge = errors.New("command is too large for a log entry")
	// ErrStopped is returned by a node that is shutting down; nothing was applied.
	ErrStopped = errors.New("node is stopping")
)

// NotLeaderError is returned by a node that does not lead, or not yet: nothing was
// applied. Leader is the last epoch this node knows; its APIAddress may be empty.
type NotLeaderError struct{ Leader fsm.Epoch }

func (e *NotLeaderError) Error() string {
	if e.Leader.APIAddress == "" {
		return "not the leader, and no leader is known"
	}
	return fmt.Sprintf("not the leader: ask %s at %s", e.Leader.Node, e.Leader.APIAddress)
}

// outcomeError sorts raft's errors: only these few are raised before the entry can
// reach a log (BatchApplyCh is off, or ErrEnqueueTimeout would not be among them).
func outcomeError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		return errEpochOver
	case errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w (%w)", ErrNotApplied, err)
	}
	return fmt.Errorf("%w (%w)", ErrUnknown, err)
}

// unknownChangeError is the ErrUnknown of a change that has no seq to retry with: the operator has to
// check the result.
type unknownChangeError struct{ cause error }

func (e *unknownChangeError) Error() string {
	return fmt.Sprintf("nobody knows whether it was done (%v)", e.cause)
}

func (e *unknownChangeError) Is(target error) bool { return target == ErrUnknown }

// awaitChange waits for a change of the members or of the leader. Its errors are those above.
func (n *Node) awaitChange(ctx context.Context, f raft.Future) error {
	cause := n.waitFuture(ctx, f)
	if cause == nil {
		return nil
	}
	err := outcomeError(cause)
	switch {
	case errors.Is(err, errEpochOver):
		return n.notLeader()
	case errors.Is(err, ErrUnknown):
		return &unknownChangeError{cause}
	}
	return err
}

// Applied is what a proposed command came to.
type Applied struct {
	Index, Term uint64
	Now         lease.Time
	Reply       *lease.Reply // nil after an error
}

// Proposed is the outcome of one of many commands proposed together.
type Proposed struct {
	Applied Applied
	Err     error // as Propose returns it
}
