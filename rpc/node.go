package rpc

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
	"github.com/seatkeeper/seatkeeper/rpc/manage"
)

// Node is the interface to the cluster node that the API serves.
type Node interface {
	backups
	manage.Membership
	// Propose replicates one command and returns its result. The errors *cluster.NotLeaderError, cluster.ErrNotApplied,
	// cluster.ErrOverloaded and cluster.ErrStopped mean that the command was not applied. The error cluster.ErrUnknown
	// means that the command may or may not have been applied.
	Propose(ctx context.Context, cmd lease.Command) (cluster.Applied, error)
	// ProposeAsync queues commands to be replicated in order, and returns immediately. The callback receives each
	// command's result exactly once, and may receive several consecutive results in one call. The callback can run on
	// any goroutine and must not block. Calling the returned function fails all pending commands immediately, as either
	// not applied or of unknown outcome. ProposeAsync can return the same errors as Propose. If it returns an error,
	// nothing was queued and the callback never runs.
	ProposeAsync(cmds []lease.Command, answered func(first int, answers []cluster.Proposed)) (giveUp func(cause error), err error)
	// Read performs a linearizable read. Read runs the callback on the replicated state, and returns once it has
	// confirmed that this state includes all earlier acknowledged writes. Do not use the data that the callback read
	// unless Read returns without an error. On a follower, Read returns *cluster.NotLeaderError. The callback may run
	// more than once and must not keep a reference to the state.
	Read(ctx context.Context, fn func(*lease.Ledger)) (fsm.Status, error)
	// ReadStale runs the callback on this node's local state, which may lag behind the leader's.
	ReadStale(fn func(*lease.Ledger)) fsm.Status
	// Access returns this node's copy of the access tokens, and the current date for checking their expiry. Access is
	// called for every request.
	Access() (*access.Table, lease.Date)
	// Leader returns the ID, API address and term of the most recent leader. It returns false if no live leader is
	// known.
	Leader() (fsm.Epoch, bool)
	// LostData returns nil, unless this node has lost its data and must replace its former self.
	LostData() *cluster.LostDataError
	// Leading reports whether this node is the leader and is ready to serve.
	Leading() bool
	// EntryTime returns the shortest commit time among recent log entries. The result is 0 on a follower or if the time
	// is unknown. Admission control holds its lock while it calls EntryTime.
	EntryTime() time.Duration
	// Peers lists the members of the Raft group, including this node.
	Peers() []cluster.Peer
	// Alone reports whether this node is the only member. It is called for every unary heartbeat, so it must be cheap.
	Alone() bool
	// ID returns the full server ID, NAME-INCARNATION. Name returns the configured name.
	ID() string
	Name() string
	// TransferLeadership transfers leadership to the member with the given ID. If the ID is empty, the most up-to-date
	// member is chosen. It returns when the transfer has succeeded or failed.
	TransferLeadership(ctx context.Context, to string) error
	// RemovePeer removes a member from the Raft group. It refuses to remove this node or a member that is alive.
	RemovePeer(ctx context.Context, id string) error
	// Mark returns the current position in this node's stream of events, for use with DequeuedSince.
	Mark() fsm.Mark
	// Date returns the time according to the nodes' wall clocks.
	Date() time.Time
	// DequeuedSince returns an event for each request that has left the wait queue since the given position. It also
	// returns the position after those events. The boolean result is false if some events were missed. The returned
	// channel is closed when further events are available.
	DequeuedSince(m fsm.Mark) (events []lease.Event, to fsm.Mark, whole bool, more <-chan struct{})
	// CheckRoom returns the error with which Propose would now refuse every request of a tenant for seats, if any.
	CheckRoom(tenant string) error
	// History returns this node's usage history, or nil if it keeps none.
	History() *history.Store
}

// read runs the callback on the replicated state. A stale read uses this node's local copy. Any other read is
// linearizable, so only the leader can serve it.
func (s *Server) read(ctx context.Context, stale bool, fn func(*lease.Ledger)) (fsm.Status, error) {
	if stale {
		return s.cfg.Node.ReadStale(fn), nil
	}
	return s.cfg.Node.Read(ctx, fn)
}

// alarmSource returns the source of the facts that are not part of the replicated state.
func alarmSource(cfg Config) alarms.Source {
	node, _ := cfg.Node.(alarms.Node) // only test doubles lack this interface
	return alarms.Source{Node: node, Backups: cfg.Diagnosis.Backups}
}

// replicate proposes a command, with a record if it is an administrative change, and waits for its result.
// If the state machine refuses the command, the refusal is returned as the error.
func (s *Server) replicate(ctx context.Context, cmd lease.Command) (cluster.Applied, error) {
	return s.replicateAs(ctx, cmd, s.changes.Describe(ctx, cmd))
}

// replicateAs is like replicate, but takes the record from its caller. It may be nil.
func (s *Server) replicateAs(ctx context.Context, cmd lease.Command, d *changes.Description) (cluster.Applied, error) {
	applied, err := s.changes.Propose(ctx, cmd, d)
	if err != nil {
		return nothingApplied, err
	}
	if applied.Reply.Refusal != nil {
		return applied, s.explain(cmd, applied.Reply.Refusal)
	}
	return applied, nil
}

// explain adds what this node knows about a missing license to the refusal of a request for seats.
func (s *Server) explain(cmd lease.Command, r *lease.Refusal) *lease.Refusal {
	if r.Reason != lease.NoFeature && r.Reason != lease.NotGenuine {
		return r
	}
	s.cfg.Node.ReadStale(func(ld *lease.Ledger) {
		switch c := cmd.(type) {
		case lease.Checkout:
			r = ld.ExplainMissingLicense(c.Tenant, c.Items, r)
		case lease.Borrow:
			r = ld.ExplainMissingLicense(c.Tenant, []lease.Item{c.Item}, r)
		}
	})
	return r
}

// nothingApplied is the placeholder result for a command that did not reach the state machine.
var nothingApplied = cluster.Applied{Reply: &lease.Reply{}}
