package cluster

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sync/singleflight"

	"github.com/seatkeeper/seatkeeper/cluster/records"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Parts are what a node stands on: real ones from Start, simulated ones in tests.
type Parts struct {
	// ID is the server id NAME-INCARNATION. It must be new whenever the stores are.
	ID          string
	LogStore    raft.LogStore
	StableStore raft.StableStore
	Snapshots   raft.SnapshotStore
	Transport   raft.Transport
	Clocks      Clocks
	FSM         *fsm.FSM
	// gossip may be nil: the members are then those of the raft configuration.
	gossip *transport.Gossip
	// history is what the FSM's Observe feeds; it may be nil.
	history *records.History
	// recorder writes the history and the logs; it may be nil.
	recorder *records.Recorder
	// storedVersion is the log version that the data directory is marked with.
	storedVersion uint32
	// storedOrigin is what the data directory says of its cluster.
	storedOrigin storage.Origin
	// Digest, if not nil, asks another node for its ledger's digest, where the transport cannot.
	Digest func(ctx context.Context, id raft.ServerID, upTo uint64) (fsm.Digest, error)
	// HandOver, if not nil, is called between encoding an entry and handing it to raft.
	// The simulator delays there, as a badly scheduled process would, and may have a
	// stray entry of an earlier epoch handed over first.
	HandOver func(entry []byte) (stray []byte)
	// Close, if not nil, closes the parts after raft has stopped. The transport is
	// closed before, by raft.
	Close func() error
}

// Node is one member of the cluster. All methods may be called concurrently.
type Node struct {
	cfg          Config
	id           string
	log          hclog.Logger
	fsm          *fsm.FSM
	clocks       Clocks
	raft         *raft.Raft
	raftLog      *storage.ParallelLog
	acks         *transport.Acks
	gossip       *transport.Gossip
	locator      *transport.Raft // there whenever gossip is
	configured   configuredKeys
	recorder     *records.Recorder // nil: nothing is recorded
	metrics      *metrics
	closeAll     func() error
	raftPort     raft.WithClose // raft's transport; nil: it cannot be closed
	handOver     func([]byte) []byte
	history      *records.History // nil: none is kept
	applies      applies          // noted where there is a tracer
	storedOrigin storage.Origin   // what the data directory said at the start

	// current is the epoch that serves, nil while there is none.
	current        atomic.Pointer[epoch]
	stopping       atomic.Bool
	joinAlarms     atomic.Pointer[[]string] // alarms of updateJoinAlarms
	stability      stability
	lowSpace       atomic.Pointer[LowSpace]
	disk           atomic.Int32              // how full this node's is: a fullness
	full           atomic.Pointer[fullError] // why new checkouts are refused; nil: they are not
	transferring   atomic.Int32              // leadership transfers that were asked for
	restoring      atomic.Bool               // a restore is under way
	tryingDisk     singleflight.Group
	faults         faults
	epochOver      chan *epoch // see restartEpoch; holds one
	membersChanged chan struct{}
	raftAddress    string
	asker          asker // nil: members cannot be asked what they understand
	dates          dates
	buildReports   atomic.Pointer[[]report]          // what the members understand; nil: no upgrade is under way
	tooOld         atomic.Pointer[[]string]          // alarms of those that may not join
	dispute        atomic.Pointer[dispute]           // nil: the ledgers were not compared yet
	apiAddresses   atomic.Pointer[map[string]string] // by id; see Peer.LastAPIAddress
	savedTokens    atomic.Pointer[fsm.KnownTokens]   // tokens known before the start; nil: they are applied again
	storedVersion  uint32                            // the log version that the data directory is marked with; owned by watchVersions
	founders       string                            // owned by publishSelf, as is the next
	foundersWarned string                            // the last warning about founding
	newClusterID   string
	spent          atomic.Pointer[storage.SpentError] // why its data must never be served again

	cancel   context.CancelFunc
	tasks    sync.WaitGroup // end soon after cancel
	waiters  waiters        // wait for raft's futures
	failOnce sync.Once
	stopOnce sync.Once
	stopErr  error
}

// New starts a node on the given parts. On error the parts are still the caller's.
func New(cfg Config, parts Parts) (*Node, error) {
	cfg = cfg.withDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if err := checkLog(parts.LogStore, parts.Snapshots); err != nil {
		return nil, err
	}
	m, err := newMetrics(cfg.Metrics)
	if err != nil {
		return nil, fmt.Errorf("metrics: %w", err)
	}
	n := &Node{
		cfg: cfg, id: parts.ID, log: cfg.Logger.Named("cluster"), fsm: parts.FSM, clocks: parts.Clocks,
		raftLog: storage.NewParallelLog(parts.LogStore), acks: &transport.Acks{}, gossip: parts.gossip, metrics: m,
		history: parts.history, storedOrigin: parts.storedOrigin, closeAll: parts.Close, handOver: parts.HandOver,
		membersChanged: make(chan struct{}, 1), epochOver: make(chan *epoch, 1), newClusterID: randomID(),
		raftAddress: string(parts.Transport.LocalAddr()),
	}
	n.faults.own, n.faults.said = map[string]string{}, map[string]transport.Answer{}
	n.asker, _ = parts.Transport.(asker)
	if parts.Digest != nil {
		n.asker = digestAsker(parts.Digest)
	}
	n.locator, _ = parts.Transport.(*transport.Raft)
	n.configured.keys, n.recorder = cfg.GossipKeys, parts.recorder
	n.raftPort, _ = parts.Transport.(raft.WithClose)
	n.storedVersion = max(parts.storedVersion, fsm.FirstVersion)
	n.SetLowSpace(cfg.LowSpace)
	m.understands.Set(float64(n.fsm.Understands()))
	var apiAddresses map[string]string
	if n.cfg.DataDir != "" {
		n.loadTokens()
		apiAddresses = storage.ReadAPIAddresses(n.cfg.DataDir)
	}
	n.apiAddresses.Store(&apiAddresses)
	if err := n.startRaft(parts); err != nil {
		m.close()
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	n.tasks.Go(func() { n.followLeadership(ctx) })
	n.tasks.Go(func() { n.snapshotBySize(ctx, parts.Snapshots) })
	if n.asker != nil {
		n.tasks.Go(func() { n.watchLedgers(ctx) })
	}
	if n.cfg.DataDir != "" {
		n.tasks.Go(func() { n.informFormerMembers(ctx) })
		n.tasks.Go(func() { n.watchSpace(ctx) })
		n.tasks.Go(func() { n.watchVersions(ctx) })
		n.tasks.Go(func() { n.watchDates(ctx) })
		n.tasks.Go(func() { n.keepTokensSaved(ctx) })
	}
	if n.gossip != nil {
		n.tasks.Go(func() { n.publishSelf(ctx) })
		n.tasks.Go(func() { n.followMoves(ctx) })
	}
	return n, nil
}

func randomID() string {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

func (n *Node) startRaft(parts Parts) (err error) {
	defer func() {
		// Raft panics where it cannot write its term, which on a full disk is no surprise.
		if p := recover(); p != nil {
			err = fmt.Errorf("raft does not start: %v", p)
		}
	}()
	rc := n.raftConfig()
	trans := transport.Wrap(parts.Transport, n.acks, n.raftLog.CapCommit)
	if n.cfg.BootstrapExpect == 1 {
		// Alone means nobody to agree with. An existing cluster is left as it is.
		alone := raft.Configuration{Servers: []raft.Server{{ID: rc.LocalID, Address: trans.LocalAddr()}}}
		err := raft.BootstrapCluster(rc, n.raftLog, parts.StableStore, parts.Snapshots, trans, alone)
		if err != nil && !errors.Is(err, raft.ErrCantBootstrap) {
			return fmt.Errorf("raft: %w", err)
		}
	}
	if n.raft, err = raft.NewRaft(rc, durableFSM{n.fsm, n}, n.raftLog, parts.StableStore, parts.Snapshots, trans); err != nil {
		return fmt.Errorf("raft: %w", err)
	}
	n.raftLog.SetLeading(func() bool { return n.raft.State() == raft.Leader })
	return nil
}

func (n *Node) raftConfig() *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(n.id)
	rc.HeartbeatTimeout = n.cfg.HeartbeatTimeout
	rc.ElectionTimeout = n.cfg.ElectionTimeout
	rc.LeaderLeaseTimeout = n.cfg.LeaderLeaseTimeout
	rc.CommitTimeout = n.cfg.CommitTimeout
	rc.SnapshotInterval = n.cfg.SnapshotInterval
	rc.SnapshotThreshold = n.cfg.SnapshotThreshold
	rc.TrailingLogs = n.cfg.TrailingLogs
	rc.BatchApplyCh = false // or ErrEnqueueTimeout would not mean "not applied"
	rc.NoLegacyTelemetry = true
	rc.Logger = raftLogger{n.cfg.Logger.Named("raft")}
	return rc
}

// raftLogger spells out the node that raft names when its state changes; in JSON that would be {}.
type raftLogger struct{ hclog.Logger }

func (l raftLogger) Info(msg string, args ...any) {
	for i, arg := range args {
		if r, ok := arg.(*raft.Raft); ok {
			args[i] = r.String()
		}
	}
	l.Logger.Info(msg, args...)
}

// ReopenAuditLog continues the audit log in a new file, if the old one was moved away.
func (n *Node) ReopenAuditLog() {
	if n.recorder != nil {
		n.recorder.ReopenAudit()
	}
}

// ID returns the full server id, NAME-INCARNATION.
func (n *Node) ID() string { return n.id }

// Name returns the configured name.
func (n *Node) Name() string { return n.cfg.Name }

// FSM returns the node's state machine, for reading.
func (n *Node) FSM() *fsm.FSM { return n.fsm }

// Mark gives the place behind the newest event that this node has applied.
func (n *Node) Mark() fsm.Mark { return n.fsm.Mark() }

// DequeuedSince gives the places in the queue that ended since the mark; see fsm.DequeuedSince.
func (n *Node) DequeuedSince(m fsm.Mark) (events []lease.Event, to fsm.Mark, whole bool, more <-chan struct{}) {
	return n.fsm.DequeuedSince(m)
}

// Leading reports whether this node leads and serves: its Lead entry is committed.
func (n *Node) Leading() bool { return n.current.Load() != nil }

// EntryTime is how long the quickest of the last entries took, from raft's taking it to the answer:
// what the network and the disks take. It is 0 while that is not known, and elsewhere than on the
// leader.
func (n *Node) EntryTime() time.Duration {
	if e := n.current.Load(); e != nil {
		return e.quickest.get()
	}
	return 0
}

// Leader returns the epoch of the live leader. If that leader's Lead entry has not arrived yet, the
// epoch has no index, and the API address comes from gossip. Without a live leader it returns the last
// epoch known, and false.
func (n *Node) Leader() (fsm.Epoch, bool) {
	last := n.fsm.Status().Epoch
	if e := n.current.Load(); e != nil {
		return e.Epoch, true
	}
	_, id := n.raft.LeaderWithID()
	switch {
	case id == "" || string(id) == n.id: // nobody, or this node but not yet
		return last, false
	case string(id) == last.Node:
		return last, true
	case n.gossip != nil:
		for _, m := range n.gossip.Members() {
			if m.ID == string(id) {
				return fsm.Epoch{Term: n.raft.CurrentTerm(), Node: m.ID, APIAddress: m.APIAddress}, true
			}
		}
	}
	return last, false
}

// notLeader is the answer of a node that does not serve. It names no address unless
// somebody is believed to answer there.
func (n *Node) notLeader() error {
	if n.stopping.Load() {
		return ErrStopped
	}
	e, live := n.Leader()
	if !live || e.Node == n.id {
		e.APIAddress = ""
	}
	return &NotLeaderError{Leader: e}
}

// checkLog refuses a log that begins after the newest snapshot ends: entries between
// the two are gone, and going on would make a replica that differs for ever.
func checkLog(logs raft.LogStore, snaps raft.SnapshotStore) error {
	first, err := logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("raft log cannot be read: %w", err)
	}
	list, err := snaps.List()
	if err != nil {
		return fmt.Errorf("snapshots cannot be read: %w", err)
	}
	var upTo uint64
	for _, s := range list {
		upTo = max(upTo, s.Index)
	}
	if first > upTo+1 {
		return fmt.Errorf("raft log begins at entry %d but the newest snapshot ends at %d: entries are missing; start with an empty data directory", first, upTo)
	}
	return nil
}

// Usage lists usage records that this node keeps.
func (n *Node) Usage(q records.Query) records.UsagePage {
	if n.history == nil {
		return records.UsagePage{}
	}
	return n.history.Usage(q)
}

// Denials lists denials that this node keeps.
func (n *Node) Denials(q records.Query) records.DenialPage {
	if n.history == nil {
		return records.DenialPage{}
	}
	return n.history.Denials(q)
}
