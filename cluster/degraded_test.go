package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// fakeAPI is the API of one node. A test sets its fields to degrade it.
type fakeAPI struct {
	all *sync.Map // the *fakeAPI of each API address

	hung, refusesNewConnections, overloaded, noDescriptors, reachesNobody atomic.Bool

	hiddenFrom sync.Map                 // has each *fakeAPI that cannot reach this one
	port       atomic.Pointer[fakePort] // if set, the API pauses with that endpoint
}

func (a *fakeAPI) ProbePeer(ctx context.Context, address string, connect bool) error {
	stored, _ := a.all.Load(address)
	peer, watched := stored.(*fakeAPI)
	if !watched {
		return nil
	}
	_, hidden := peer.hiddenFrom.Load(a)
	switch {
	case hidden || a.reachesNobody.Load():
		return errors.New("no route to host")
	case peer.hung.Load():
		<-ctx.Done()
		return ctx.Err()
	case connect && peer.refusesNewConnections.Load():
		return errors.New("connection refused")
	}
	return nil
}

func (a *fakeAPI) Overloaded() bool {
	a.port.Load().awaitRunning() // makes the node's check of itself late
	return a.overloaded.Load()
}

func (a *fakeAPI) CheckDescriptors() error {
	if a.noDescriptors.Load() {
		return errors.New("too many open files")
	}
	return nil
}

// watchDegradation gives each node a fakeAPI, and makes the nodes check themselves until the test ends.
func watchDegradation(t *testing.T, nodes ...*Node) map[*Node]*fakeAPI {
	all := &sync.Map{}
	apis := map[*Node]*fakeAPI{}
	for _, n := range nodes {
		apis[n] = &fakeAPI{all: all}
		all.Store(n.cfg.APIAddress, apis[n])
	}
	for _, n := range nodes {
		time.Sleep(checkInterval / 3) // real nodes do not check at the same moment
		go n.WatchDegradation(t.Context(), apis[n])
	}
	time.Sleep(3 * checkInterval)
	return apis
}

// wantAlarms checks that every node shows alarms of the given kind about exactly the given nodes.
func wantAlarms(t *testing.T, nodes []*Node, kind string, about ...*Node) {
	t.Helper()
	var want []string
	for _, n := range about {
		want = append(want, n.ID())
	}
	slices.Sort(want)
	for _, n := range nodes {
		var got []string
		for _, a := range n.Raised() {
			if a.Kind == kind {
				got = append(got, a.Subject)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s shows %s about %q, want %q", n.Name(), kind, got, want)
		}
	}
}

// wantNoElection checks that the Raft term stays the same while the function runs.
func wantNoElection(t *testing.T, leader *Node, during func()) {
	t.Helper()
	term := leader.raft.CurrentTerm()
	during()
	if now := leader.raft.CurrentTerm(); now != term || !leader.Leading() {
		t.Errorf("%s led term %d; now the term is %d, and it leads: %t", leader.Name(), term, now, leader.Leading())
	}
}

// forAWhile waits for longer than an alarm needs to appear or to clear.
func forAWhile() { time.Sleep(30 * time.Second) }

func TestLeaderWithADegradedAPIHandsOverAndIsNamed(t *testing.T) {
	for name, fault := range map[string]func(*fakeAPI) *atomic.Bool{
		"hung":                    func(a *fakeAPI) *atomic.Bool { return &a.hung },
		"refuses new connections": func(a *fakeAPI) *atomic.Bool { return &a.refusesNewConnections },
		"no file descriptors":     func(a *fakeAPI) *atomic.Bool { return &a.noDescriptors },
	} {
		t.Run(name, func(t *testing.T) {
			onFakeNetwork(t, func(t *testing.T) {
				nodes := startThree(t)
				apis := watchDegradation(t, nodes...)
				degraded := leaderOf(t, nodes...)
				fault(apis[degraded]).Store(true)
				time.Sleep(20 * time.Second)
				next := leaderOf(t, nodes...)
				if next == degraded {
					t.Fatal("the degraded node still leads")
				}
				wantNoElection(t, next, forAWhile)
				wantAlarms(t, nodes, FaultSlowAPI, degraded)
				wantAlarms(t, nodes, FaultNoForwarding)

				fault(apis[degraded]).Store(false)
				wantNoElection(t, next, forAWhile)
				wantAlarms(t, nodes, FaultSlowAPI)
			})
		})
	}
}

func TestFollowerThatAloneCannotReachTheLeadersAPIIsNamedAndCausesNoHandover(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		apis := watchDegradation(t, nodes...)
		leader := leaderOf(t, nodes...)
		blocked := others(nodes, leader)[0]
		apis[blocked].reachesNobody.Store(true)
		wantNoElection(t, leader, forAWhile)
		wantAlarms(t, nodes, FaultSlowAPI)
		wantAlarms(t, nodes, FaultNoForwarding, blocked)

		apis[blocked].reachesNobody.Store(false)
		wantNoElection(t, leader, forAWhile)
		wantAlarms(t, nodes, FaultNoForwarding)
	})
}

func TestLeaderStaysIfNoNodeCanReachAnothersAPI(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		apis := watchDegradation(t, nodes...)
		setAll := func(hung bool) {
			for _, a := range apis {
				a.hung.Store(hung)
			}
		}
		wantNoElection(t, leaderOf(t, nodes...), func() {
			for range 3 {
				setAll(true)
				time.Sleep(30*time.Second + checkInterval/3)
				for _, n := range nodes {
					if alarms := n.Alarms(); len(alarms) != 1 || !strings.Contains(alarms[0], "no node can reach another node's API") {
						t.Errorf("%s shows %q", n.Name(), alarms)
					}
				}
				setAll(false)
				forAWhile()
				wantAlarms(t, nodes, FaultSlowAPI)
			}
		})
	})
}

func TestLeaderStaysIfAllNodesAreDegradedNowAndThen(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		apis := watchDegradation(t, nodes...)
		wantNoElection(t, leaderOf(t, nodes...), func() {
			for range 4 {
				for _, a := range apis {
					a.noDescriptors.Store(true)
				}
				time.Sleep(checkInterval * 11 / 10) // every node checks itself meanwhile
				for n, a := range apis {
					a.noDescriptors.Store(n.Leading()) // the leader has more work, so it suffers for longer
				}
				time.Sleep(9 * checkInterval)
			}
		})
	})
}

func TestOverloadedLeaderStaysAndRaisesNoAlarm(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		apis := watchDegradation(t, nodes...)
		leader := leaderOf(t, nodes...)
		wantNoElection(t, leader, func() {
			apis[leader].overloaded.Store(true)
			apis[leader].hung.Store(true)
			forAWhile()
			wantAlarms(t, nodes, FaultNoForwarding)
			apis[leader].hung.Store(false)
			apis[leader].overloaded.Store(false)
			for range 30 {
				wantAlarms(t, nodes, FaultSlowAPI)
				time.Sleep(time.Second)
			}
		})
	})
}

func TestLeadershipMovesLessAndLessOftenIfEveryLeaderBecomesDegraded(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-e2e runs it")
	}
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		apis := watchDegradation(t, nodes...)
		termsIn := func(d time.Duration) uint64 {
			before := nodes[0].raft.CurrentTerm()
			for range d / time.Second {
				for n, a := range apis {
					a.hung.Store(n.Leading())
				}
				time.Sleep(time.Second)
			}
			return nodes[0].raft.CurrentTerm() - before
		}
		if first, second := termsIn(5*time.Minute), termsIn(5*time.Minute); first == 0 || second > first/2 {
			t.Errorf("leadership moved %d times in the first five minutes, and %d times in the next five", first, second)
		}
	})
}

func TestDegradedLeaderChoosesATieBreakerLast(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes, _ := startWithTieBreakers(t, 1)
		apis := watchDegradation(t, nodes...)
		time.Sleep(handoverPause)
		first := leaderOf(t, nodes...)
		apis[first].hung.Store(true)
		time.Sleep(20 * time.Second)
		second := leaderOf(t, nodes...)
		if second == first || second == nodes[0] {
			t.Fatalf("%s leads after %s", second.Name(), first.Name())
		}
		apis[second].hung.Store(true)
		time.Sleep(20 * time.Second)
		wantNoElection(t, nodes[0], forAWhile)
		apis[first].hung.Store(false)
		eventually(t, "the repaired node leads", first.Leading)
	})
}

func TestNodesThatHaveNotCheckedThemselvesNeitherRaiseNorCauseAnAlarm(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leader := leaderOf(t, nodes...)
		rest := others(nodes, leader)
		watchDegradation(t, leader, rest[0])
		wantNoElection(t, leader, forAWhile)
		wantAlarms(t, nodes, FaultSlowAPI)
		wantAlarms(t, nodes, FaultSlowDisk)
	})
}

// onSlowableDisks runs a test of nodes whose disks it can slow down.
func onSlowableDisks(t *testing.T, size int, set func(*Config), test func(t *testing.T, b *testCluster, ports []*fakePort)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &testCluster{fatal: make(chan string, 10), noHistory: true}
		ports := b.startOnFakeNetwork(t, size, set)
		leaderOf(t, b.nodes...)
		watchDegradation(t, b.nodes...)
		test(t, b, ports)
		b.slowDown(0, b.nodes...)
		time.Sleep(10 * time.Second) // the slow writes end
		if len(b.fatal) > 0 {
			t.Errorf("a node exited: %s", <-b.fatal)
		}
		b.stop(t)
	})
}

func (b *testCluster) slowDown(sync time.Duration, nodes ...*Node) {
	for _, n := range nodes {
		b.disks[b.index(n)].sync.Store(int64(sync))
	}
}

func withDefaults(*Config) {}

// wantCommitsInTime checks that the leader commits entries faster than a client gives up.
func wantCommitsInTime(t *testing.T, leader *Node) {
	t.Helper()
	for range 10 {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		_, err := leader.Propose(ctx, lease.Tick{})
		cancel()
		if err != nil {
			t.Fatalf("%s: %v", leader.Name(), err)
		}
	}
}

func TestClusterServesWhileOneDiskIsSlow(t *testing.T) {
	for _, ms := range []time.Duration{100, 250, 260, 700, 1200, 2500} {
		sync := ms * time.Millisecond
		for _, onLeader := range []bool{true, false} {
			t.Run(fmt.Sprintf("%v on the leader %t", sync, onLeader), func(t *testing.T) {
				onSlowableDisks(t, 3, withDefaults, func(t *testing.T, b *testCluster, _ []*fakePort) {
					first := leaderOf(t, b.nodes...)
					slow := first
					if !onLeader {
						slow = others(b.nodes, first)[0]
					}
					b.slowDown(sync, slow)
					time.Sleep(10 * time.Second)
					degraded := sync > 250*time.Millisecond
					leader := first
					if degraded && onLeader {
						if first.Leading() {
							t.Fatal("the slow node still leads")
						}
						leader = leaderOf(t, others(b.nodes, first)...)
					}
					wantNoElection(t, leader, func() {
						wantCommitsInTime(t, leader)
						forAWhile()
					})
					if degraded {
						wantAlarms(t, b.nodes, FaultSlowDisk, slow)
					} else {
						wantAlarms(t, b.nodes, FaultSlowDisk)
					}
				})
			})
		}
	}
}

func TestNodesOfAHealthyClusterNeverMeasureTheirDisks(t *testing.T) {
	onSlowableDisks(t, 3, withDefaults, func(t *testing.T, b *testCluster, _ []*fakePort) {
		for pause := time.Duration(0); pause < 4*DefaultTick; pause += DefaultTick / 7 {
			commitTick(t, b.nodes...) // makes the leader skip its next tick
			time.Sleep(pause)
		}
		for i, disk := range b.disks {
			if probes := disk.probes.Load(); probes > 0 {
				t.Errorf("%s has measured its disk %d times", b.nodes[i].Name(), probes)
			}
		}
	})
}

func TestLeaderStaysIfAllDisksAreAboutEquallySlow(t *testing.T) {
	onSlowableDisks(t, 3, withDefaults, func(t *testing.T, b *testCluster, _ []*fakePort) {
		leader := leaderOf(t, b.nodes...)
		wantNoElection(t, leader, func() {
			b.slowDown(300*time.Millisecond, b.nodes...)
			b.slowDown(600*time.Millisecond, leader)
			forAWhile()
			wantAlarms(t, b.nodes, FaultSlowDisk, b.nodes...)
			b.slowDown(0, b.nodes...)
			forAWhile()
		})
		wantAlarms(t, b.nodes, FaultSlowDisk)
	})
}

// The followers' last responses to the periodic queries may be older than the fault.
func TestLeaderStaysIfTheOtherDisksBecomeSlowOneWriteLater(t *testing.T) {
	for _, timeout := range []time.Duration{DefaultRaftTimeout, 2 * DefaultRaftTimeout} {
		t.Run(timeout.String(), func(t *testing.T) {
			onSlowableDisks(t, 3, func(cfg *Config) { cfg.HeartbeatTimeout = timeout }, func(t *testing.T, b *testCluster, _ []*fakePort) {
				leader := leaderOf(t, b.nodes...)
				wantNoElection(t, leader, func() {
					for range 10 {
						b.slowDown(timeout*7/10, leader)
						commitTick(t, b.nodes...)
						b.slowDown(timeout*7/10, b.nodes...)
						commitTick(t, b.nodes...)
						time.Sleep(10 * time.Second)
						b.slowDown(0, b.nodes...)
						forAWhile()
						time.Sleep(timeout / 10) // the next round begins at another point between two queries
					}
				})
			})
		})
	}
}

func TestOneStallOfAllDisksCausesNoElectionAndNoAlarm(t *testing.T) {
	onSlowableDisks(t, 3, withDefaults, func(t *testing.T, b *testCluster, _ []*fakePort) {
		wantNoElection(t, leaderOf(t, b.nodes...), func() {
			b.slowDown(600*time.Millisecond, b.nodes...)
			time.Sleep(time.Second)
			b.slowDown(80*time.Millisecond, b.nodes...)
			for range 20 {
				time.Sleep(time.Second)
				wantAlarms(t, b.nodes, FaultSlowDisk)
			}
		})
	})
}

func TestLeaderWithAHungDiskHandsOverBeforeItExits(t *testing.T) {
	onSlowableDisks(t, 3, withDefaults, func(t *testing.T, b *testCluster, _ []*fakePort) {
		hung := leaderOf(t, b.nodes...)
		free := b.disks[b.index(hung)].hang()
		defer free()
		time.Sleep(7 * time.Second)
		if hung.Leading() || len(b.fatal) > 0 {
			t.Fatalf("it leads: %t; it has exited: %t", hung.Leading(), len(b.fatal) > 0)
		}
		wantCommitsInTime(t, leaderOf(t, others(b.nodes, hung)...))
		time.Sleep(5 * time.Second)
		for len(b.fatal) > 0 {
			if reason := <-b.fatal; !strings.Contains(reason, "disk is hung") {
				t.Errorf("it exited because %s", reason)
			}
		}
	})
}
