package rpc

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/records"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// Node is the interface to the cluster node that the API serves.
type Node interface {
	backups
	membership
	// Propose replicates one command and returns its result. After *cluster.NotLeaderError, cluster.ErrNotApplied,
	// cluster.ErrOverloaded or cluster.ErrStopped, the command was not applied. After cluster.ErrUnknown, it may have
	// been.
	Propose(ctx context.Context, cmd lease.Command) (cluster.Applied, error)
	// ProposeAsync queues commands for consecutive replication and returns immediately. It reports each result exactly
	// once by calling answered, possibly with several adjacent results and from any goroutine. answered must not block.
	// Calling giveUp completes all pending commands at once, as not applied or unknown. If ProposeAsync returns an
	// error (one of those of Propose), nothing was queued and answered is never called.
	ProposeAsync(cmds []lease.Command, answered func(first int, answers []cluster.Proposed)) (giveUp func(cause error), err error)
	// Read performs a linearizable read. It calls fn with the replicated state, and returns once that state is known to
	// include every write acknowledged before the call. Do not use what fn saw until Read returns without an error. On
	// a follower, Read returns *cluster.NotLeaderError. fn may be called more than once and must not retain the Book.
	Read(ctx context.Context, fn func(*lease.Book)) (fsm.Status, error)
	// ReadStale calls fn with this node's local state, which may lag behind the leader's.
	ReadStale(fn func(*lease.Book)) fsm.Status
	// Access returns this node's copy of the access tokens, and the current date for checking their expiry. It is
	// called for every request.
	Access() (*access.Table, lease.Calendar)
	// Leader returns the most recent leadership epoch. It returns false if no live leader is known.
	Leader() (fsm.Epoch, bool)
	// Leading reports whether this node is the leader and is ready to serve.
	Leading() bool
	// EntryTime returns the shortest commit time among recent log entries. It returns 0 on a follower or if the time is
	// unknown. Admission control calls it while holding its lock.
	EntryTime() time.Duration
	// Peers lists the members of the Raft group, including this node.
	Peers() []cluster.Peer
	// ID returns the full server ID, NAME-INCARNATION. Name returns the configured name.
	ID() string
	Name() string
	// TransferLeadership transfers leadership to the member with the ID to, or to the most up-to-date member if to is
	// empty. It returns when the transfer has succeeded or failed.
	TransferLeadership(ctx context.Context, to string) error
	// RemovePeer removes a member from the Raft group. It refuses to remove this node or a member that is alive.
	RemovePeer(ctx context.Context, id string) error
	// Mark returns the position just after the newest event that this node has applied.
	Mark() fsm.Mark
	// DequeuedSince returns an event for each entry that left the wait queue since m, and the position after those
	// events. whole is false if some events were missed. more is closed when further events are available.
	DequeuedSince(m fsm.Mark) (events []lease.Event, to fsm.Mark, whole bool, more <-chan struct{})
	// Usage and Denials return the newest matching records in this node's history, ordered oldest first.
	Usage(q records.Query) records.UsagePage
	Denials(q records.Query) records.DenialPage
}
