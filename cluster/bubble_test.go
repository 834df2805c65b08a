package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/records"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// These tests run complete nodes on virtual time. synctest.Test fails if a goroutine is still running when the test returns.

// hangableLog is an in-memory log store whose writes can be blocked and released, to simulate a hung disk.
// They can also be slow.
type hangableLog struct {
	*raft.InmemStore
	mu   sync.Mutex
	hung chan struct{}
	sync atomic.Int64 // the duration of a sync

	transactions, probes atomic.Uint64
}

// wait takes as long as the given number of syncs.
func (s *hangableLog) wait(syncs time.Duration) {
	s.mu.Lock()
	hung := s.hung
	s.mu.Unlock()
	if hung != nil {
		<-hung
	}
	if each := time.Duration(s.sync.Load()); each > 0 {
		time.Sleep(syncs * each)
	}
}

func (s *hangableLog) StoreLogs(logs []*raft.Log) error {
	s.wait(1)
	return s.InmemStore.StoreLogs(logs)
}

// Set and SetUint64 take two syncs, as a transaction of bolt does.
func (s *hangableLog) Set(key, value []byte) error {
	s.wait(2)
	s.transactions.Add(1)
	return s.InmemStore.Set(key, value)
}

func (s *hangableLog) SetUint64(key []byte, value uint64) error {
	s.wait(2)
	s.transactions.Add(1)
	return s.InmemStore.SetUint64(key, value)
}

func (s *hangableLog) Transactions() uint64 { return s.transactions.Load() }

func (s *hangableLog) ProbeDisk() error {
	s.probes.Add(1)
	s.wait(1)
	return nil
}

func (s *hangableLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *hangableLog) hang() (free func()) {
	hung := make(chan struct{})
	s.mu.Lock()
	s.hung = hung
	s.mu.Unlock()
	return func() {
		s.mu.Lock()
		s.hung = nil
		s.mu.Unlock()
		close(hung)
	}
}

// testCluster is a cluster that runs on virtual time. It is bootstrapped with a fixed Raft configuration, without gossip.
type testCluster struct {
	nodes      []*Node
	disks      []*hangableLog
	snaps      []*inflatedSnapshots
	nets       []*raft.InmemTransport
	fatal      chan string
	beforeRaft atomic.Pointer[func(entry []byte)] // called with each entry before it is passed to Raft
	noHistory  bool                               // the nodes keep no usage history, which takes most of their CPU time
}

func newTestCluster(t *testing.T, size, nonVoters int) *testCluster {
	t.Helper()
	return newTestClusterWith(t, size, nonVoters, func(*Config) {})
}

func newTestClusterWith(t *testing.T, size, nonVoters int, set func(*Config)) *testCluster {
	t.Helper()
	b := &testCluster{fatal: make(chan string, 10)}
	var first raft.Configuration
	for i := range size {
		id := fmt.Sprintf("n%d-%08x", i+1, i+1)
		addr, net := raft.NewInmemTransport(raft.ServerAddress(id + ":7801"))
		for _, other := range b.nets {
			other.Connect(addr, net)
			net.Connect(other.LocalAddr(), other)
		}
		b.nets = append(b.nets, net)
		s := raft.Server{ID: raft.ServerID(id), Address: addr}
		if i >= size-nonVoters {
			s.Suffrage = raft.Nonvoter
		}
		first.Servers = append(first.Servers, s)
	}
	for i, s := range first.Servers {
		b.add(t, s, copyingTransport{b.nets[i]}, first, set)
	}
	return b
}

// copyingTransport gives the receiver a copy of each request, as a network does. Raft reuses a request after a timeout.
type copyingTransport struct{ *raft.InmemTransport }

func (c copyingTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return c.InmemTransport.AppendEntries(id, target, new(*req), resp)
}

// add starts s, one of the cluster's initial members, on an empty disk.
func (b *testCluster) add(t *testing.T, s raft.Server, trans raft.Transport, first raft.Configuration, set func(*Config)) {
	t.Helper()
	disk := &hangableLog{InmemStore: raft.NewInmemStore()}
	// Raft's in-memory store lists a snapshot while it is still being written, which is a data race with the node's
	// size check. The file store lists only complete snapshots.
	files, err := raft.NewFileSnapshotStore(t.TempDir(), 2, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	snaps := &inflatedSnapshots{SnapshotStore: files}
	rc := raft.DefaultConfig()
	rc.LocalID = s.ID
	if err := raft.BootstrapCluster(rc, disk, disk, snaps, trans, first); err != nil {
		t.Fatal(err)
	}
	b.nodes, b.disks, b.snaps = append(b.nodes, b.boot(t, s.ID, trans, disk, snaps, set)), append(b.disks, disk), append(b.snaps, snaps)
}

// boot starts a node on the given stores.
func (b *testCluster) boot(t *testing.T, id raft.ServerID, trans raft.Transport, disk *hangableLog, snaps raft.SnapshotStore, set func(*Config)) *Node {
	t.Helper()
	name, _, _ := storage.SplitID(string(id))
	began := time.Now()
	cfg := Config{Name: name, APIAddress: name + ":7800", Logger: testLogger(name),
		Fatal: func(reason string) { b.fatal <- reason }}
	set(&cfg)
	parts := Parts{
		ID: string(id), LogStore: disk, StableStore: disk, Snapshots: snaps, Transport: trans,
		Clocks: Clocks{Mono: func() time.Duration { return time.Since(began) }, Wall: time.Now},
		FSM:    fsm.New(fsm.Options{}),
		HandOver: func(entry []byte) []byte {
			if hold := b.beforeRaft.Load(); hold != nil {
				(*hold)(entry)
			}
			return nil
		},
	}
	if !b.noHistory {
		addHistory(t, name, &parts)
	}
	n, err := New(cfg, parts)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func addHistory(t *testing.T, name string, parts *Parts) {
	link := &historyLink{}
	kept, err := records.Open(records.Config{DataDir: t.TempDir(), Logger: testLogger(name), History: link.config(Config{})})
	if err != nil {
		t.Fatal(err)
	}
	link.store = kept.History
	parts.FSM = fsm.New(fsm.Options{Observe: kept.Observe, Restored: kept.Restored, Persisting: kept.Persist})
	parts.history = link
	parts.Close = kept.Close
}

func (b *testCluster) stop(t *testing.T) {
	for _, n := range b.nodes {
		if err := n.Shutdown(context.Background()); err != nil {
			t.Errorf("%s: %v", n.Name(), err)
		}
	}
	// A leadership transfer to a dead node ends only when Raft's transport times out, so wait for that timeout.
	time.Sleep(10 * time.Second)
}

// partition disconnects node i from all other nodes, except those listed in but.
func (b *testCluster) partition(i int, but ...int) {
	for j, other := range b.nets {
		keep := j == i
		for _, k := range but {
			keep = keep || k == j
		}
		if !keep {
			b.nets[i].Disconnect(other.LocalAddr())
			other.Disconnect(b.nets[i].LocalAddr())
		}
	}
}

func (b *testCluster) index(n *Node) int {
	for i := range b.nodes {
		if b.nodes[i] == n {
			return i
		}
	}
	return -1
}

func TestSingleNodeAdvancesTimeServesReadsAndStopsCleanly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestCluster(t, 1, 0)
		n := b.nodes[0]
		leaderOf(t, n)
		a := propose(t, n)
		time.Sleep(10 * time.Second)
		passed := n.FSM().Status().Now.Sub(a.Now)
		if passed < 8*time.Second || passed > 10*time.Second {
			t.Errorf("cluster time moved by %v in 10s of an idle leader", passed)
		}
		if _, err := n.Read(t.Context(), func(*lease.Ledger) {}); err != nil {
			t.Error(err)
		}
		b.stop(t)
	})
}

func TestUnrenewedLeasesExpireAfterTTLAndGracePeriod(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestCluster(t, 1, 0)
		n := b.nodes[0]
		leaderOf(t, n)
		do := func(cmd lease.Command) lease.Reply {
			t.Helper()
			a, err := n.Propose(t.Context(), cmd)
			if err != nil || a.Reply.Refusal != nil {
				t.Fatalf("%T: error %v, refusal %v", cmd, err, a.Reply.Refusal)
			}
			return *a.Reply
		}
		const sessions = 2*expireBatch + 1 // more than one batch of expirations
		profile := lease.Profiles["ci"]
		do(lease.InstallLicense{License: lease.License{ID: "l", Vendor: "v", Tenant: lease.DefaultTenant,
			Entitlements: []lease.Entitlement{{Feature: "cad", Version: "1", Count: sessions, Serial: "1", Profile: profile}}}})
		for i := range sessions {
			do(lease.Checkout{Tenant: lease.DefaultTenant, Session: lease.SessionRef{ID: lease.SessionID{1, byte(i), byte(i >> 8)}, Incarnation: 1, Seq: 1},
				Principal: lease.Principal{User: fmt.Sprint("u", i), Host: "h"}, Items: []lease.Item{{Feature: "cad", Version: "1", Count: 1}}})
		}
		live := func() (leases int) {
			n.ReadStale(func(ld *lease.Ledger) { _, leases = ld.Counts() })
			return leases
		}
		life := profile.Lifespan + profile.Grace
		time.Sleep(life - time.Second)
		if got := live(); got != sessions {
			t.Errorf("%d leases before their time, want %d", got, sessions)
		}
		time.Sleep(time.Second + life/lease.MarginParts + 2*DefaultTick)
		if got := live(); got != 0 {
			t.Errorf("%d leases are left after the TTL, the grace period and a tick", got)
		}
		b.stop(t)
	})
}

func TestFailoverAfterPartitionKeepsClusterTimeMonotonic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// This transport cannot send queries, so only Raft's own timers notice the partition.
		b := newTestClusterWith(t, 3, 0, func(c *Config) { c.HeartbeatTimeout = 200 * time.Millisecond })
		leader := leaderOf(t, b.nodes...)
		time.Sleep(30 * time.Second)
		a := propose(t, leader)
		began := time.Now()
		b.partition(b.index(leader))
		next := leaderOf(t, others(b.nodes, leader)...)
		if gap := time.Since(began); gap > 2*time.Second {
			t.Errorf("leaderless for %v", gap)
		}
		if c := propose(t, next); c.Now < a.Now {
			t.Errorf("time went back from %v to %v", a.Now, c.Now)
		}
		time.Sleep(5 * time.Second)
		moved, passed := next.FSM().Status().Now.Sub(a.Now), time.Since(began)
		if moved > passed || moved < passed-2*time.Second {
			t.Errorf("cluster time moved by %v while %v passed", moved, passed)
		}
		eventually(t, "the old leader steps down", func() bool { return !leader.Leading() })
		var nl *NotLeaderError
		if _, err := leader.Propose(t.Context(), lease.Tick{}); !errors.As(err, &nl) {
			t.Errorf("propose on the deposed leader: %v", err)
		}
		b.stop(t)
	})
}

func TestShutdownTransfersLeadershipWithoutAnElectionTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestCluster(t, 3, 0)
		leader := leaderOf(t, b.nodes...)
		stop(t, leader)
		if _, err := leader.Propose(t.Context(), lease.Tick{}); !errors.Is(err, ErrStopped) {
			t.Errorf("propose on a stopped node: %v", err)
		}
		time.Sleep(DefaultRaftTimeout / 10) // too short for the followers to miss the leader
		led := false
		for _, n := range others(b.nodes, leader) {
			led = led || n.Leading()
		}
		if !led {
			t.Error("there is no leader right after the leader's graceful shutdown")
		}
		b.stop(t)
	})
}

func TestLeaderThatReachesOnlyANonVoterServesNoReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestCluster(t, 4, 1)
		leader := leaderOf(t, b.nodes...)
		if _, err := leader.Read(t.Context(), func(*lease.Ledger) {}); err != nil {
			t.Fatal(err)
		}
		// Cut the leader off from all nodes except the non-voter, node 3. Raft's VerifyLeader counts a non-voter's response too.
		b.partition(b.index(leader), 3)
		for leader.Leading() {
			if _, err := leader.Read(t.Context(), func(*lease.Ledger) {}); err == nil {
				t.Fatal("a read was served without a quorum of voters")
			}
		}
		b.stop(t)
	})
}

func TestClusterTimeAlmostStopsWhileTheLeaderHasAHungDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestClusterWith(t, 1, 0, func(c *Config) { c.Watchdog = time.Minute })
		n := b.nodes[0]
		leaderOf(t, n)
		before := propose(t, n)
		free := b.disks[0].hang()
		time.Sleep(8 * time.Second)
		free()
		time.Sleep(time.Second)
		after := propose(t, n)
		if passed := after.Now.Sub(before.Now); passed > MaxStep+2*time.Second {
			t.Errorf("an outage of 8s advanced cluster time by %v", passed)
		}
		b.stop(t)
	})
}

// A leader whose disk hangs remains the Raft leader. It commits nothing, and it prevents the other nodes from taking over.
func TestWatchdogStopsALeaderWithAHungDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestCluster(t, 1, 0)
		n := b.nodes[0]
		leaderOf(t, n)
		free := b.disks[0].hang()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := n.Propose(ctx, lease.Tick{}); !errors.Is(err, ErrUnknown) {
			t.Errorf("propose on a hung disk: %v", err)
		}
		began := time.Now()
		reason := <-b.fatal
		if waited := time.Since(began); waited > n.cfg.Watchdog+time.Second {
			t.Errorf("the hung disk was detected only after %v: %s", waited, reason)
		}
		free()
		b.stop(t)
	})
}

func TestCrashWithRequestsInFlightLeaksNoGoroutines(t *testing.T) {
	t.Parallel()
	for _, hung := range []bool{false, true} {
		for size := 1; size <= 3; size += 2 {
			synctest.Test(t, func(t *testing.T) {
				b := newTestCluster(t, size, 0)
				leader := leaderOf(t, b.nodes...)
				free := func() {}
				if hung {
					free = b.disks[b.index(leader)].hang()
				}
				answers := make(chan error, 40)
				for range cap(answers) / 2 {
					go func() { _, err := leader.Propose(context.Background(), lease.Tick{}); answers <- err }()
					go func() { _, err := leader.Read(context.Background(), func(*lease.Ledger) {}); answers <- err }()
				}
				time.Sleep(20 * time.Microsecond)
				// The hung simulated disk must be unblocked before its node is stopped.
				free()
				crash(t, leader)
				for range cap(answers) {
					<-answers
				}
				b.stop(t)
			})
		}
	}
}

func TestWatchdogDoesNotStopAnIdleLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestCluster(t, 3, 0)
		leaderOf(t, b.nodes...)
		time.Sleep(time.Minute)
		select {
		case reason := <-b.fatal:
			t.Error(reason)
		default:
		}
		b.stop(t)
	})
}

func never() bool { return false }

// waitingStore is a log store whose writes wait for other transactions.
type waitingStore struct {
	raft.LogStore
	free         <-chan struct{}
	transactions atomic.Uint64
}

func (s *waitingStore) Transactions() uint64 { return s.transactions.Load() }

func (s *waitingStore) StoreLogs([]*raft.Log) error {
	<-s.free
	return nil
}

func TestWatchdogStopsAFormerLeaderOnlyIfItsDiskFinishesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fatal := make(chan string, 1)
		store := &waitingStore{free: t.Context().Done()}
		n := &Node{fsm: fsm.New(fsm.Options{}), raftLog: storage.NewParallelLog(store), cfg: Config{Fatal: func(reason string) { fatal <- reason }}.withDefaults(), log: testLogger("n")}
		go n.raftLog.StoreLog(&raft.Log{Index: 1})
		go n.runWatchdog(t.Context(), &progress{}, func() bool { return true }, never)
		for range 6 {
			time.Sleep(n.cfg.Watchdog / 2)
			store.transactions.Add(1)
		}
		if len(fatal) > 0 {
			t.Fatalf("a slow disk was mistaken for a hung one: %s", <-fatal)
		}
		time.Sleep(2 * n.cfg.Watchdog)
		if len(fatal) == 0 {
			t.Error("a hung disk was not noticed")
		}
	})
}

func TestWatchdogStopsALeaderStuckInALeadershipTransfer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fatal := make(chan string, 1)
		n := &Node{fsm: fsm.New(fsm.Options{}), raftLog: storage.NewParallelLog(nil), cfg: Config{Fatal: func(reason string) { fatal <- reason }}.withDefaults(), log: testLogger("n")}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var p progress
		go n.runWatchdog(ctx, &p, never, never)
		refuse := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(DefaultTick) {
				p.transferring.Add(1)
			}
			synctest.Wait()
		}
		n.transferring.Store(1)
		refuse(2 * transferStuck)
		n.transferring.Store(0)
		refuse(transferStuck / 2)
		p.committed.Add(1)
		refuse(transferStuck / 2)
		if len(fatal) > 0 {
			t.Fatalf("the watchdog fired during a requested or short transfer: %s", <-fatal)
		}
		refuse(2 * transferStuck)
		if len(fatal) == 0 {
			t.Error("the watchdog did not detect an endless transfer")
		}
	})
}

// The leader's disk hangs while the followers store the entry. No node applies the entry, and the caller gets no response,
// until the entry is on the leader's disk too.
func TestEntryIsNotAppliedUntilTheLeaderHasWrittenItToDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestCluster(t, 3, 0)
		leader := leaderOf(t, b.nodes...)
		propose(t, leader)
		time.Sleep(time.Second)
		at := b.index(leader)
		free := b.disks[at].hang()
		before := leader.FSM().Status().AppliedIndex
		answered := make(chan Applied, 1)
		go func() { answered <- propose(t, leader) }()
		time.Sleep(time.Second)
		for i, n := range b.nodes {
			last, err := b.disks[i].LastIndex()
			if i != at && last <= before || i == at && last > before || err != nil {
				t.Errorf("%s (leader: %v): the log ends at %d, error %v; before the entry the leader had applied %d", n.Name(), i == at, last, err, before)
			}
			if got := n.FSM().Status().AppliedIndex; got > before {
				t.Errorf("%s applied entry %d, which the leader's disk does not have", n.Name(), got)
			}
		}
		if len(answered) > 0 {
			t.Error("the caller got a response before the entry was on the leader's disk")
		}
		free()
		a := <-answered
		time.Sleep(time.Second)
		for _, n := range b.nodes {
			if got := n.FSM().Status().AppliedIndex; got < a.Index {
				t.Errorf("%s applied %d, want %d", n.Name(), got, a.Index)
			}
		}
		b.stop(t)
	})
}
