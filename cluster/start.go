package cluster

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/records"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Start opens the data directory, the raft and gossip ports and starts a node. Its
// errors are one line each and say what to do.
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

// assemble opens what a node stands on, in order. What it has opened is in opened, also
// when it fails.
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
	if parts.FSM, parts.recorder, err = startMachine(cfg, dir, opened); err != nil {
		return nil, err
	}
	parts.history = parts.recorder.History
	if parts.storedOrigin, err = dir.Origin(); err != nil {
		return nil, err
	}
	if err := checkFirstStart(cfg, dir.ID, parts.storedOrigin); err != nil {
		return nil, err
	}
	port, g, err := openPorts(cfg, memberOf(cfg, dir.ID, parts.storedOrigin), members, opened)
	if err != nil {
		return nil, err
	}
	parts.Transport, parts.gossip = port, g
	n, err := New(cfg, parts)
	if err != nil {
		return nil, err
	}
	port.SetResponder(n.respond)
	dir.Log.OnFailure(n.fail, n.stopping.Load)
	return n, nil
}

// openPorts opens the ports for nodes, and asks the others whether this node may still serve.
func openPorts(cfg Config, self Member, members []raft.Server, opened *closers) (*transport.Raft, *transport.Gossip, error) {
	var asking sync.WaitGroup // ends soon after the ports are closed
	opened.add(func() error { asking.Wait(); return nil })
	m, unregister, err := transport.NewMetrics(cfg.Metrics)
	if err != nil {
		return nil, nil, err
	}
	opened.add(unregister)
	port, err := cfg.listenRaft(cfg.RaftAddr, transport.RaftConfig{ID: self.ID, Advertise: cfg.RaftAdvertise,
		Dialer: transport.Dialer{TLS: cfg.RaftTLS}, Logger: cfg.Logger, Metrics: m})
	if err != nil {
		return nil, nil, err
	}
	opened.add(port.Close)
	self.RaftAddress = string(port.LocalAddr())
	port.SetResponder(startingResponder(cfg, self, members))
	keys, err := gossipKeysAtStart(cfg)
	if err != nil {
		return nil, nil, err
	}
	g, err := cfg.startGossip(transport.GossipConfig{ClusterName: cfg.ClusterName, Address: cfg.GossipAddr, Advertise: cfg.GossipAdvertise,
		Join: cfg.Join, Keys: keys, Logger: cfg.Logger, Metrics: m}, self)
	if err != nil {
		return nil, nil, err
	}
	opened.add(g.Close)
	return port, g, checkNotOutdated(cfg, self, port, members, g, &asking)
}

// closers are what was opened, to be closed in reverse.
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

// startMachine makes the state machine of a real node: it tells the log how far it has
// applied, feeds the history and the logs that the config asks for, and ends the process
// rather than go on after an entry that it cannot trust.
func startMachine(cfg Config, dir *storage.Dir, opened *closers) (*fsm.FSM, *records.Recorder, error) {
	recorder, err := records.Open(records.Config{DataDir: cfg.DataDir, History: cfg.History, AuditLog: cfg.AuditLog, DebugLog: cfg.DebugLog,
		NodeID: dir.ID, Version: cfg.Version, Logger: cfg.Logger})
	if err != nil {
		return nil, nil, err
	}
	opened.add(recorder.Close)
	return fsm.New(fsm.Options{
		Understands: cfg.Understands,
		Named:       cfg.AuditLog != "" || cfg.DebugLog != "",
		Fatal: func(err error) {
			cfg.Logger.Error("giving up", "reason", err)
			go cfg.Fatal(err.Error())
			select {} // the process ends; with the next entry it would be another replica
		},
		Observe: func(l *raft.Log, e *logv1.Entry, o fsm.Outcome, b *lease.Book, events []lease.Event) {
			dir.Log.Applied.Store(l.Index)
			recorder.Observe(l, e, o, b, events)
		},
		Restored:   recorder.Restored,
		Persisting: recorder.Persist,
	}), recorder, nil
}
