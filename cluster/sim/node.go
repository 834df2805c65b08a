package sim

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// node is one cluster member, with the state that survives crashes of its process.
type node struct {
	w     *world
	n     int
	name  string
	disk  *disk
	drift float64 // drift rate of the monotonic clock

	mu           sync.Mutex
	run          *run
	wallStep     time.Duration
	downUntil    time.Time // when a crashed process is restarted
	stoppedUntil time.Time // the process is suspended until then, which delays all of its messages
	slowHandOver time.Duration

	crashedRuns sync.WaitGroup // crashed processes that are still shutting down
}

// run is one lifetime of a node's process, from start to crash or shutdown.
type run struct {
	node *cluster.Node
	fsm  *fsm.FSM
	end  *endpoint
	dead bool // the process has crashed, so its results are ignored
	// steps holds the commands of the entry that is being applied.
	steps []step
}

// shortestLog is the lowest number of entries that a node may keep behind its snapshot.
const shortestLog = cluster.MaxEntriesInFlight + 1

var errDown = errors.New("connection refused")

func newNode(w *world, i int) *node {
	rnd := stream(w.cfg.Seed, 100+uint64(i))
	d := newDisk()
	if w.cfg.Sabotage == NoSync {
		d.lie()
	}
	return &node{w: w, n: i, name: fmt.Sprintf("n%d", i+1), disk: d, drift: (rnd.Float64()*2 - 1) * 0.0008}
}

func (n *node) id() raft.ServerID { return raft.ServerID(n.name + "-00000001") }

// bootstrap writes the initial Raft configuration, which is the same on all nodes, to the empty disk.
func (n *node) bootstrap() {
	var c raft.Configuration
	for _, m := range n.w.nodes {
		c.Servers = append(c.Servers, raft.Server{ID: m.id(), Address: raft.ServerAddress(m.name)})
	}
	rc := raft.DefaultConfig()
	rc.LocalID = n.id()
	if err := raft.BootstrapCluster(rc, n.disk, n.disk, snapshots{n.disk}, n.w.net.attach(n.name, n.pause), c); err != nil {
		panic(err)
	}
}

// start starts the node's process from the current disk content.
func (n *node) start() {
	timeout := n.w.cfg.RaftTimeout
	n.mu.Lock()
	d := n.disk
	n.mu.Unlock()
	r := &run{end: n.w.net.attach(n.name, n.pause)}
	r.fsm = fsm.New(fsm.Options{
		Named: true,
		Fatal: func(err error) { n.w.logf("%s FATAL %v", n.name, err) },
		Step: func(l *raft.Log, pb *logv1.Command, reply lease.Reply, ld *lease.Ledger, ev []lease.Event) {
			n.step(r, l, pb, reply, ld, ev)
		},
		Observe: func(l *raft.Log, e *logv1.Entry, o fsm.Outcome, ld *lease.Ledger, _ []lease.Event) {
			d.markApplied(l.Index)
			n.observe(r, l, e, o, ld)
		},
	})
	cfg := cluster.Config{
		Name: n.name, APIAddress: n.name, Version: "sim",
		// Using five times the default Raft timeouts reduces the number of simulated events to a fifth.
		HeartbeatTimeout: timeout, ElectionTimeout: timeout, LeaderLeaseTimeout: timeout,
		// CommitTimeout must be shorter than the leader's tick interval, or followers would always be one entry behind.
		CommitTimeout: min(timeout/4, 400*time.Millisecond), Watchdog: max(cluster.DefaultWatchdog, 10*timeout),
		SnapshotThreshold: 400, SnapshotInterval: 20 * time.Second,
		Fatal: func(reason string) { n.fatal(r, reason) },
	}
	if e := n.w.cfg.snapshotEvery; e > 0 {
		cfg.SnapshotThreshold = e
		cfg.SnapshotInterval = 2 * time.Second
		cfg.TrailingLogs = shortestLog
	}
	applied := d.fork().applied
	ancestry, err := cluster.ReadAncestry(d, snapshots{d}, applied)
	if err != nil {
		panic(err)
	}
	c, err := cluster.New(cfg, cluster.Parts{
		ID: string(n.id()), LogStore: d, StableStore: d, Snapshots: snapshots{d}, Transport: r.end,
		Clocks: cluster.Clocks{Mono: n.mono, Wall: n.wall}, FSM: r.fsm, HandOver: n.handOver, Ask: n.asking(r.end),
		Applied: applied, Ancestry: ancestry, Peers: n.askPeers(context.Background(), ancestry.Last()), AskPeers: n.askPeers,
	})
	if err != nil {
		n.w.mu.Lock()
		n.w.fail("START", "%s failed to start: %v", n.name, err)
		n.w.mu.Unlock()
		return
	}
	r.node = c
	n.mu.Lock()
	n.run = r
	lost := n.disk != d
	n.mu.Unlock()
	if lost { // power failed while it was starting
		n.crash("power failed during startup", time.Second)
	}
}

// store returns the node's current disk. A crash replaces the disk with a copy
// of its durable content.
func (n *node) store() *disk { n.mu.Lock(); defer n.mu.Unlock(); return n.disk }

// losePower schedules a power failure during the kth disk write from now.
func (n *node) losePower(k int, o outcome, down time.Duration) {
	d := n.store()
	d.arm(k, o, func() {
		if n.store() == d {
			n.w.mu.Lock()
			n.w.report.PowerFailures++
			n.w.mu.Unlock()
			n.crash(fmt.Sprintf("power fails during a write (persisted: %v)", o), down)
		}
	})
}

// crash kills the process as SIGKILL would. Completed disk writes survive the crash. The goroutines of the crashed
// process keep running for a while, but are cut off from the disk and the network.
func (n *node) crash(why string, down time.Duration) {
	n.mu.Lock()
	r, old := n.run, n.disk
	n.run = nil
	if r != nil {
		r.end.Close() // close the network first, so that no response is sent for a discarded write
	}
	n.disk = n.disk.fork()
	n.stoppedUntil = time.Time{}
	n.slowHandOver = 0
	n.downUntil = time.Now().Add(down)
	n.mu.Unlock()
	if r == nil {
		return
	}
	old.hang(time.Time{}) // unblock the old process so that it can shut down
	n.w.mu.Lock()
	r.dead = true
	n.w.note("%s crashes: %s", n.name, why)
	n.w.mu.Unlock()
	n.crashedRuns.Go(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		r.node.Shutdown(ctx)
	})
}

// fatal handles a node's fatal error by simulating a process that exits and is restarted by its supervisor.
func (n *node) fatal(r *run, reason string) {
	n.mu.Lock()
	current := n.run == r
	n.mu.Unlock()
	if current {
		if r.node.Spent() != nil {
			n.w.mu.Lock()
			n.w.fail("F1", "%s exited: %s", n.name, reason)
			n.w.mu.Unlock()
		}
		n.crash("fatal error: "+reason, 2*time.Second)
	}
}

// supervise restarts the process if its downtime is over.
func (n *node) supervise() {
	n.mu.Lock()
	due := n.run == nil && !time.Now().Before(n.downUntil)
	n.mu.Unlock()
	if due {
		n.start()
	}
}

func (n *node) up() bool { n.mu.Lock(); defer n.mu.Unlock(); return n.run != nil }

func (n *node) current() *cluster.Node {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.run == nil {
		return nil
	}
	return n.run.node
}

func (n *node) mono() time.Duration {
	if n.w.cfg.Sabotage == StoppedClock {
		return 0
	}
	return time.Duration(float64(n.w.real()) * (1 + n.drift))
}

func (n *node) wall() time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Now().Add(n.wallStep)
}

// pause blocks while the process is suspended.
func (n *node) pause() {
	n.mu.Lock()
	t := n.stoppedUntil
	n.mu.Unlock()
	if d := time.Until(t); d > 0 {
		time.Sleep(d)
	}
}

func (n *node) resume() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stoppedUntil = time.Time{}
	n.slowHandOver = 0
	n.wallStep = 0
}

// handOver delays an encoded entry on its way to Raft, to simulate slow goroutine scheduling. The entry may then arrive
// after leadership has changed. Sometimes handOver also returns an old entry, to simulate a late proposal from a former
// leader.
func (n *node) handOver(entry []byte) (stray []byte) {
	n.mu.Lock()
	d := n.slowHandOver
	n.mu.Unlock()
	if d > 0 {
		time.Sleep(d)
	}
	return n.w.strayEntry(entry)
}

func (n *node) propose(ctx context.Context, cmd lease.Command) (cluster.Applied, error) {
	n.pause()
	c := n.current()
	if c == nil {
		return cluster.Applied{}, errDown
	}
	a, err := c.Propose(ctx, cmd)
	n.pause()
	if n.current() != c {
		return cluster.Applied{}, errDown // the process crashed before it could respond
	}
	return a, err
}

// asking returns a function that queries another node over the faulty network (see Parts.Ask).
func (n *node) asking(e *endpoint) func(ctx context.Context, to raft.Server, q transport.Question) (transport.Answer, error) {
	return func(ctx context.Context, to raft.Server, q transport.Question) (transport.Answer, error) {
		ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
		defer cancel()
		n.pause()
		peer := n.w.nodes[slices.IndexFunc(n.w.nodes, func(m *node) bool { return m.id() == to.ID })]
		arrives := e.net.pass(n.name, peer.name)
		peer.mu.Lock()
		r := peer.run
		peer.mu.Unlock()
		if r == nil || e.gone() {
			return transport.Answer{}, errNetwork // the peer is down, or the sender has crashed
		}
		a := r.node.Answer(q)
		a.LogVersion = 0 // the simulator raises the log version itself
		peer.pause()
		if !arrives || !e.net.pass(peer.name, n.name) {
			<-ctx.Done()
			return transport.Answer{}, errNetwork
		}
		return a, nil
	}
}

// step runs after each command that this node applies. Only the first node that applies an entry records its commands.
func (n *node) step(r *run, l *raft.Log, pb *logv1.Command, reply lease.Reply, ld *lease.Ledger, events []lease.Event) {
	if n.isNew(r, l) {
		r.steps = append(r.steps, newStep(pb, reply, ld, events))
	}
}

// observe runs after each entry this node applies.
func (n *node) observe(r *run, l *raft.Log, e *logv1.Entry, o fsm.Outcome, ld *lease.Ledger) {
	steps := r.steps
	r.steps = nil
	if len(e.Commands) == 0 && n.isNew(r, l) {
		steps = []step{newStep(nil, lease.Reply{}, ld, nil)}
	}
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	if !r.dead && !n.w.unmonitored {
		n.w.monitor.entry(n.name, l, e, o, steps)
	}
}

// isNew reports whether this node is the first to apply the entry.
func (n *node) isNew(r *run, l *raft.Log) bool {
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	return !r.dead && !n.w.unmonitored && l.Index > n.w.monitor.high
}

type state struct {
	index uint64
	hash  [32]byte
	bytes [32]byte
}

func (n *node) state() state {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.run == nil {
		return state{}
	}
	st := n.run.fsm.Status()
	var buf bytes.Buffer
	n.run.fsm.WriteTo(&buf)
	if n.run.fsm.Status().AppliedIndex != st.AppliedIndex {
		return state{}
	}
	return state{index: st.AppliedIndex, hash: st.StateHash, bytes: sha256.Sum256(buf.Bytes())}
}
