package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/records"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Start opens the data directory and the Raft and gossip ports, and starts a node. Each error message is a single line
// that tells the operator what to do.
func Start(cfg Config) (*Node, error) {
	cfg = cfg.withDefaults()
	if err := cfg.ValidateStart(); err != nil {
		return nil, err
	}
	var opened closers
	n, err := assemble(cfg, &opened)
	if err != nil {
		return nil, errors.Join(err, opened.Close())
	}
	return n, nil
}

// assemble opens a node's dependencies in order and starts the node. assemble adds everything that it opens to the
// given cleanup list, so that the caller can close it after a failure.
func assemble(cfg Config, opened *closers) (*Node, error) {
	dir, err := storage.Open(cfg.DataDir, cfg.Name, cfg.Logger)
	if err != nil {
		return nil, err
	}
	opened.add(dir.Close)
	parts := Parts{ID: dir.ID, LogStore: dir.Log, StableStore: dir.Log, Snapshots: dir.Snapshots, Clocks: systemClocks(), Close: opened.Close}
	if cfg.wall != nil {
		parts.Clocks.Wall = cfg.wall
	}
	members, err := dir.Members()
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(dir.CheckName(members), checkSpaceToStart(cfg.DataDir, cfg.DiskSpace)); err != nil {
		return nil, err
	}
	if parts.storedVersion, err = dir.CheckVersion(cfg.Understands); err != nil {
		return nil, err
	}
	parts.history = &historyLink{}
	parts.history.inventories.Store(new(storage.ReadInventories[history.Inventory](cfg.DataDir)))
	if parts.FSM, parts.recorder, err = startMachine(cfg, dir, parts.history, opened); err != nil {
		return nil, err
	}
	parts.history.store = parts.recorder.History
	if parts.storedOrigin, err = dir.Origin(); err != nil {
		return nil, err
	}
	if err := checkFirstStart(cfg, dir.ID, parts.storedOrigin); err != nil {
		return nil, err
	}
	position, err := storedPosition(dir)
	if err != nil {
		return nil, err
	}
	parts.Applied = dir.Log.Applied.Load()
	if parts.Ancestry, err = ReadAncestry(dir.Log, dir.Snapshots, parts.Applied); err != nil {
		return nil, fmt.Errorf("cannot read the newest snapshot: %w", err)
	}
	port, g, peers, err := openPorts(cfg, stored{dir.ID, parts.storedOrigin, members, position, parts.Ancestry}, opened)
	if err != nil {
		return nil, err
	}
	parts.Transport = port
	parts.gossip = g
	parts.Peers = peers
	parts.AskPeers = func(ctx context.Context, upTo uint64) []PeerPosition {
		return askPositions(ctx, port, dir.ID, members, upTo)
	}
	n, err := New(cfg, parts)
	if err != nil {
		return nil, err
	}
	port.SetResponder(n.respond)
	dir.Log.OnFailure(n.fail, n.stopping.Load)
	return n, nil
}

// stored is what a starting node knows from its data directory.
type stored struct {
	id       string
	origin   storage.Origin
	members  []raft.Server
	position transport.Position
	ancestry fsm.Ancestry
}

// openPorts opens the Raft and gossip ports, and checks with the other nodes that this node is not outdated. It also
// returns the positions of the members that responded.
func openPorts(cfg Config, data stored, opened *closers) (*transport.Raft, *transport.Gossip, []PeerPosition, error) {
	self := memberOf(cfg, data.id, data.origin)
	var asking sync.WaitGroup // the queries finish soon after the ports are closed
	opened.add(func() error { asking.Wait(); return nil })
	m, unregister, err := transport.NewMetrics(cfg.Metrics)
	if err != nil {
		return nil, nil, nil, err
	}
	opened.add(unregister)
	port, err := cfg.listenRaft(cfg.RaftAddr, transport.RaftConfig{ID: self.ID, Advertise: cfg.RaftAdvertise,
		Dialer: transport.Dialer{TLS: cfg.RaftTLS}, Logger: cfg.Logger, Metrics: m})
	if err != nil {
		return nil, nil, nil, err
	}
	opened.add(port.Close)
	self.RaftAddress = string(port.LocalAddr())
	port.SetResponder(startingResponder(cfg, self, data))
	keys, err := gossipKeysAtStart(cfg)
	if err != nil {
		return nil, nil, nil, err
	}
	gossip := transport.GossipConfig{ClusterName: cfg.ClusterName, Address: cfg.GossipAddr, Advertise: cfg.GossipAdvertise,
		Join: joinAddresses(cfg, self.ID, data.members), Keys: keys, Logger: cfg.Logger, Metrics: m}
	isolateRehearsal(&gossip, data.origin)
	g, err := cfg.startGossip(gossip, self)
	if err != nil {
		return nil, nil, nil, err
	}
	opened.add(g.Close)
	peers := make(chan []PeerPosition, 1) // both checks wait for the same unreachable nodes, so they run concurrently
	asking.Go(func() { peers <- askPositions(context.Background(), port, self.ID, data.members, data.ancestry.Last()) })
	if err := checkNotOutdated(cfg, self, port, data.members, g, &asking); err != nil {
		return nil, nil, nil, err
	}
	return port, g, <-peers, nil
}

// closers is a list of cleanup functions, which Close runs in reverse order.
type closers []func() error

func (c *closers) add(f func() error) { *c = append(*c, f) }

func (c *closers) Close() error {
	var errs []error
	for _, f := range slices.Backward(*c) {
		errs = append(errs, f())
	}
	*c = nil
	return errors.Join(errs...)
}

// startMachine creates the state machine of a real node. The state machine reports its applied index to the log store,
// and passes its results to the usage history and the log files. If an entry cannot be applied safely, the process
// exits.
func startMachine(cfg Config, dir *storage.Dir, link *historyLink, opened *closers) (*fsm.FSM, *records.Recorder, error) {
	headroom := func(path string) int64 {
		if n := link.node.Load(); n != nil { // a reload can change the thresholds
			return logHeadroom(&cfg, n.space.thresholds(), path)
		}
		return logHeadroom(&cfg, cfg.LowSpace, path)
	}
	recorder, err := records.Open(records.Config{DataDir: cfg.DataDir, History: link.config(cfg), AuditLog: cfg.AuditLog, DebugLog: cfg.DebugLog,
		LogHeadroom: headroom, NodeID: dir.ID, Version: cfg.Version, Logger: cfg.Logger})
	if err != nil {
		return nil, nil, err
	}
	opened.add(recorder.Close)
	return fsm.New(fsm.Options{
		Understands: cfg.Understands,
		Named:       cfg.AuditLog != "" || cfg.DebugLog != "",
		Fatal: func(err error) {
			cfg.Logger.Error("stopping the node after a fatal error", "reason", err)
			go cfg.Fatal(err.Error())
			select {} // block until the process exits; applying the next entry would make this replica diverge
		},
		Observe: func(l *raft.Log, e *logv1.Entry, o fsm.Outcome, ld *lease.Ledger, events []lease.Event) {
			dir.Log.MarkApplied(l.Index)
			recorder.Observe(l, e, o, ld, events)
		},
		Restored:   recorder.Restored,
		Persisting: recorder.Persist,
	}), recorder, nil
}
