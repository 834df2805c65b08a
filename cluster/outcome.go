package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Propose distinguishes these outcomes:
//
//	nil                 applied, or refused by the license rules (see Applied.Reply.Refusal)
//	*NotLeaderError     not in the log and never will be; send it to the leader
//	ErrNotApplied       not in the log and never will be; safe to retry on any node
//	ErrUnknown          may or may not be applied; retry with the same sequence number
//	ErrOverloaded       not in the log; this node is at capacity
//	ErrTooLarge         not in the log and never will be; do not retry
//	*VersionError       not in the log and never will be; upgrade the members first
//	ErrStopped          not in the log; this node is shutting down, so try another
var (
	// ErrNotApplied is returned when the command is certainly not in the log.
	ErrNotApplied = errors.New("not applied: safe to retry")
	// ErrUnknown is returned when the node lost leadership, timed out or stopped after it had passed the command to
	// Raft.
	ErrUnknown = errors.New("outcome unknown: retry with the same seq")
	// ErrOverloaded is returned when the proposer's queue is full.
	ErrOverloaded = errors.New("overloaded: too many commands in flight")
	// ErrTooLarge is returned for a command that does not fit in a log entry. The command is not in the log, and
	// retrying does not help.
	ErrTooLarge = errors.New("command is too large for a log entry")
	// ErrStopped is returned by a node that is shutting down. Nothing was applied.
	ErrStopped = errors.New("node is stopping")
)

// NotLeaderError is returned by a node that is not the leader or is not ready to serve yet. Nothing
// was applied. The Leader field describes the last leader that the node knows of, and its APIAddress
// may be empty.
type NotLeaderError struct{ Leader fsm.Epoch }

func (e *NotLeaderError) Error() string {
	if e.Leader.APIAddress == "" {
		return "this node is not the leader, and no leader is known"
	}
	return fmt.Sprintf("this node is not the leader: send the request to %s at %s", e.Leader.Node, e.Leader.APIAddress)
}

// outcomeError maps a Raft error to an outcome. Only the Raft errors listed here guarantee that the entry is not in the
// log. After any other error, the outcome is unknown. ErrEnqueueTimeout gives that guarantee only while Raft's
// BatchApplyCh option is off.
func outcomeError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		return errEpochOver
	case errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w (%w)", ErrNotApplied, err)
	}
	return fmt.Errorf("%w (%w)", ErrUnknown, err)
}

// unknownChangeError means that the outcome of a membership change or leadership transfer is unknown. It matches
// ErrUnknown. These operations have no sequence number that would make a retry safe, so the operator has to check the
// result.
type unknownChangeError struct{ cause error }

func (e *unknownChangeError) Error() string {
	return fmt.Sprintf("the outcome is unknown (%v)", e.cause)
}

func (e *unknownChangeError) Is(target error) bool { return target == ErrUnknown }

// awaitChange waits for a membership change or leadership transfer, and converts Raft's error to one of the errors that
// Propose returns.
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

// Applied is the result of a proposed command.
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
