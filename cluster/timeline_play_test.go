package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/internal/sleep"
	"github.com/seatkeeper/seatkeeper/lease"
)

// observed is what the clients, the operator and the nodes' supervisors saw of a timeline.
type observed struct {
	writes   []time.Duration // when they succeeded, in order
	leaders  []leaderAt      // who led when a write was sent, in order
	attempts []leaderAt      // who was asked for a transfer
	exits    []nodeExit
}

type leaderAt struct {
	at     time.Duration
	leader int
}

type nodeExit struct {
	at     time.Duration
	node   int
	reason string
}

// longestPause returns the longest part of a period in which no write succeeded.
func (o observed) longestPause(from, to time.Duration) (began, length time.Duration) {
	last := from
	for _, at := range append(slices.Clip(o.writes), to) {
		at = min(at, to)
		if at-last > length {
			began = last
			length = at - last
		}
		last = max(last, at)
	}
	return began, length
}

// longestTenure returns the longest part of a period in which a node led, and no other did.
func (o observed) longestTenure(node int, from, to time.Duration) (length time.Duration) {
	began := to
	for _, x := range o.leaders {
		switch {
		case x.at < from || x.at > to:
		case x.leader == node:
			began = min(began, x.at)
			length = max(length, x.at-began)
		default:
			began = to
		}
	}
	return length
}

// A stage is the cluster on which a timeline is played.
type stage struct {
	t       *testing.T
	cluster *testCluster
	network *fakeNetwork
	hosts   []*stageHost
	began   time.Time

	mu   sync.Mutex
	seen observed
}

// A stageHost outlasts the restarts of its node.
type stageHost struct {
	id   string
	api  *fakeAPI
	node atomic.Pointer[Node] // nil while the node is down
	last *Node                // the node that was started last
	own  chan struct{}        // holds a value during a fault of the node, because its restart can take time
}

func (tl timeline) play(t *testing.T) observed {
	s := &stage{cluster: &testCluster{noHistory: true}}
	synctest.Test(t, func(t *testing.T) {
		s.t = t
		s.start(tl)

		ctx, cancel := context.WithTimeout(t.Context(), tl.length)
		defer cancel()
		var actors sync.WaitGroup
		for _, f := range tl.faults {
			actors.Go(func() { s.inflict(ctx, f) })
		}
		for _, x := range tl.transfers {
			actors.Go(func() { s.operate(ctx, x) })
		}
		for sleep.For(ctx, 400*time.Millisecond) == nil {
			if leader, n := s.leader(); n != nil {
				s.note(func(now time.Duration) { s.seen.leaders = append(s.seen.leaders, leaderAt{now, leader}) })
				actors.Go(func() { s.write(ctx, leader, n) })
			}
		}
		actors.Wait()

		for i := range s.hosts {
			s.kill(i)
		}
		for i := range s.hosts {
			s.reap(i)
		}
		time.Sleep(30 * time.Second) // the slow writes end, and the transports time out
	})
	return s.seen
}

func (s *stage) start(tl timeline) {
	b := s.cluster
	ports := b.startOnFakeNetwork(s.t, tl.size, func(cfg *Config) {
		i := len(b.nodes)
		cfg.TieBreaker = tl.tieBreaker && i == tl.size-1
		cfg.HeartbeatTimeout = cmp.Or(tl.raftTimeout, cfg.HeartbeatTimeout)
		cfg.Fatal = func(reason string) {
			s.note(func(now time.Duration) { s.seen.exits = append(s.seen.exits, nodeExit{now, i, reason}) })
			s.kill(i)
		}
	})
	s.network = ports[0].network
	eventually(s.t, "the first node leads", func() bool {
		if leader := leaderOf(s.t, b.nodes...); leader != b.nodes[0] {
			_ = leader.TransferLeadership(s.t.Context(), b.nodes[0].ID()) // a tie-breaker may be handing over too
		}
		return b.nodes[0].Leading()
	})

	apis := &sync.Map{}
	for _, n := range b.nodes {
		h := &stageHost{id: n.ID(), api: &fakeAPI{all: apis}, own: make(chan struct{}, 1)}
		apis.Store(n.cfg.APIAddress, h.api)
		s.hosts = append(s.hosts, h)
	}
	for i, n := range b.nodes {
		time.Sleep(checkInterval / 3) // real nodes do not check at the same moment
		s.run(i, n)
	}
	time.Sleep(3 * checkInterval)
	s.began = time.Now()
}

// run opens the API of a node that has started.
func (s *stage) run(i int, n *Node) {
	h := s.hosts[i]
	h.last = n
	h.node.Store(n)
	h.api.port.Store(s.network.find(h.id))
	h.api.hung.Store(false)
	go func() {
		ctx, cancel := context.WithCancel(s.t.Context())
		defer cancel()
		go n.WatchDegradation(ctx, h.api)
		<-s.network.find(h.id).closed
	}()
}

// kill closes the ports of a node. Its goroutines continue until they are reaped.
func (s *stage) kill(i int) {
	h := s.hosts[i]
	h.node.Store(nil)
	h.api.hung.Store(true)
	s.network.find(h.id).Close()
}

// reap ends the goroutines of a node. It waits for the entries in flight, because Raft forgets some of them when it stops.
func (s *stage) reap(i int) {
	s.kill(i)
	n := s.hosts[i].last
	<-n.waiters.Idle()
	crash(s.t, n)
}

func (s *stage) restart(i int) {
	s.reap(i)
	h := s.hosts[i]
	trans := s.network.listen(h.id).serveRaft(s.t)
	n := s.cluster.boot(s.t, raft.ServerID(h.id), trans, s.cluster.disks[i], s.cluster.snaps[i], func(cfg *Config) {
		cfg.TieBreaker = h.last.cfg.TieBreaker
		cfg.Fatal = h.last.cfg.Fatal
	})
	trans.SetResponder(n.respond)
	n.discovery.apiAddresses.Store(h.last.discovery.apiAddresses.Load())
	s.run(i, n)
}

// cut drops the connections that one node opens to another, on all ports.
func (s *stage) cut(from, to int) (mend func()) {
	r := route{s.hosts[from].id, s.hosts[to].id}
	mendRaft := s.network.cut(r)
	s.hosts[to].api.hiddenFrom.Store(s.hosts[from].api, true)
	return func() {
		mendRaft()
		if !s.network.isCut(r) {
			s.hosts[to].api.hiddenFrom.Delete(s.hosts[from].api)
		}
	}
}

// inflict causes a fault at its time, and removes it again.
func (s *stage) inflict(ctx context.Context, f fault) {
	time.Sleep(f.from)
	h := s.hosts[f.node]
	disk := s.cluster.disks[f.node]
	if !f.kind.isCut() {
		h.own <- struct{}{}
		defer func() { <-h.own }()
	}
	if f.kind.isDown() || f.kind == hungDisk {
		defer s.restart(f.node)
	}

	switch f.kind {
	case slowSyncs:
		disk.sync.Store(int64(f.delay))
		defer disk.sync.Store(0)
	case stalledDisk, hungDisk:
		defer disk.hang()()
	case killed:
		s.kill(f.node)
	case powerless:
		for peer := range s.hosts {
			defer s.cut(peer, f.node)()
		}
		s.kill(f.node)
	case stopped:
		if n := h.node.Load(); n != nil {
			_ = n.Shutdown(ctx) // fails only if the disk hangs
		}
		s.kill(f.node)
	case frozen:
		s.network.find(h.id).pauses.Store(&pauses{f.to - f.from, time.Hour, time.Now()})
	case stuttering:
		port := s.network.find(h.id)
		port.pauses.Store(&pauses{f.delay, 2500 * time.Millisecond, time.Now()})
		defer port.pauses.Store(nil)
	case cutBothWays:
		defer s.cut(f.peer, f.node)()
		fallthrough
	case cutOneWay:
		defer s.cut(f.node, f.peer)()
	}
	_ = sleep.For(ctx, f.to-time.Since(s.began)) // the end of the timeline also ends the fault
}

// leader returns the node that serves as the leader of the latest term, or nil.
func (s *stage) leader() (i int, leader *Node) {
	for j, h := range s.hosts {
		n := h.node.Load()
		if n != nil && n.Leading() && (leader == nil || n.raft.CurrentTerm() > leader.raft.CurrentTerm()) {
			i = j
			leader = n
		}
	}
	return i, leader
}

// write sends one command, and waits for as long as a client waits for one attempt.
func (s *stage) write(ctx context.Context, leader int, n *Node) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	s.hosts[leader].api.port.Load().awaitRunning()
	if _, err := n.Propose(ctx, lease.Tick{}); err == nil {
		s.note(func(now time.Duration) { s.seen.writes = append(s.seen.writes, now) })
	}
}

func (s *stage) operate(ctx context.Context, x transfer) {
	const attempts = 8
	to := ""
	if x.to != anyNode {
		to = s.hosts[x.to].id
	}

	pause := x.at
	for range attempts {
		if sleep.For(ctx, pause) != nil {
			return
		}
		pause = time.Second
		leader, n := s.leader()
		if n == nil {
			continue
		}
		if leader == x.to {
			return
		}
		s.note(func(now time.Duration) { s.seen.attempts = append(s.seen.attempts, leaderAt{now, leader}) })
		if n.TransferLeadership(ctx, to) == nil {
			return
		}
	}
}

func (s *stage) note(record func(now time.Duration)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	record(time.Since(s.began))
}
