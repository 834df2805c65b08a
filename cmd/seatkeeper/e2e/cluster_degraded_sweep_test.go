//go:build linux

package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/jepsen/disk"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The tests in this file measure the limits that docs/reference/benchmarks.md states for slow nodes. They depend on real time.
var sweep = flag.Bool("sweep", false, "measure how a cluster serves with slow disks and degraded nodes; needs root and a quiet machine")

const (
	// settleWithin is how long after the start of a fault programs may fail to start.
	settleWithin = 20 * time.Second
	// observeFor is long enough for a program with the ci profile to lose its seat.
	observeFor = 40 * time.Second
)

func beginSweep(t *testing.T) {
	if !*sweep {
		t.Skip("slow: make test-degraded runs it")
	}
	t.Parallel()
}

// slowableDisks has the disk of each node.
type slowableDisks map[*dev.Node]*disk.Disk

// startOnSlowableDisks starts a cluster, and moves the data of each node to a file system that can delay syncs.
func startOnSlowableDisks(t *testing.T) (*testCluster, slowableDisks) {
	s := startCluster(t, withCIProfile())
	disks := slowableDisks{}
	for _, n := range s.nodesLeaderLast(t) {
		stopNode(n)
		backing := t.TempDir()
		if err := os.Rename(n.Dir, filepath.Join(backing, "data")); err != nil {
			t.Fatal(err)
		}
		d, err := disk.New(n.Dir, backing)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			d.SetFaults(disk.Faults{})
			n.Kill()
			if err := d.Close(); err != nil {
				t.Error(err)
			}
		})
		if err := d.Mount(); err != nil {
			t.Fatal(err)
		}
		disks[n] = d
	}
	s.startAll(t)
	s.waitForVoters(t)
	return s, disks
}

func (s *testCluster) startAll(t *testing.T) {
	for _, n := range s.Nodes {
		startNode(t, n)
	}
}

func (d slowableDisks) delay(sync time.Duration, nodes ...*dev.Node) {
	for _, n := range nodes {
		d[n].SetFaults(disk.Faults{SyncDelay: sync})
	}
}

// observe starts a fault of one node. Running programs must keep their seats, and after settleWithin, every start must succeed.
// It returns the duration of the slowest of those starts.
func (s *testCluster) observe(t *testing.T, n *dev.Node, inject func()) (slowest time.Duration) {
	var holders []*process
	for _, first := range s.Nodes {
		holders = append(holders, s.startHolder(t, s.startingWith(first)...))
	}
	inject()
	for began := time.Now(); time.Since(began) < observeFor; time.Sleep(time.Second) {
		started := time.Now()
		err := s.tryStart(t, s.startingWith(n)...)
		if started.Sub(began) < settleWithin {
			continue
		}
		slowest = max(slowest, time.Since(started))
		if err != nil {
			t.Errorf("a start failed %v after the fault began: %v", started.Sub(began), err)
		}
	}
	for _, holder := range holders {
		wantStillRunning(t, holder)
	}
	for _, node := range s.Nodes {
		if dev.IsClosed(node.Exited) {
			t.Errorf("%s has exited: %s", node.Name, node.LastLog())
		}
	}
	t.Logf("the slowest start took %v", slowest.Round(10*time.Millisecond))
	return slowest
}

func TestSweepOneSlowDisk(t *testing.T) {
	beginSweep(t)
	for _, ms := range []time.Duration{50, 100, 230, 250, 450, 700, 1200, 2500} {
		for role, choose := range map[string]func(*testCluster, *testing.T) *dev.Node{"leader": (*testCluster).leader, "follower": (*testCluster).follower} {
			sync := ms * time.Millisecond
			t.Run(fmt.Sprint(sync, " on a ", role), func(t *testing.T) {
				t.Parallel()
				s, disks := startOnSlowableDisks(t)
				n := choose(s, t)
				s.observe(t, n, func() { disks.delay(sync, n) })
				if err := s.checkReplacedAndNamed(t, n, cluster.FaultSlowDisk); ms > 250 && err != nil {
					t.Error(err)
				}
			})
		}
	}
}

func TestSweepAllDisksSlow(t *testing.T) {
	beginSweep(t)
	for _, sync := range []time.Duration{50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond} {
		t.Run(sync.String(), func(t *testing.T) {
			t.Parallel()
			s, disks := startOnSlowableDisks(t)
			before := s.status(t).Term
			s.observe(t, s.leader(t), func() { disks.delay(sync, s.Nodes...) })
			if after := s.status(t).Term; after != before {
				t.Errorf("the term rose from %d to %d", before, after)
			}
		})
	}
}

// Every commit needs a slow disk, so a handover could only cause an election on slow disks.
func TestSweepSlowLeaderStaysIfNoQuorumIsFast(t *testing.T) {
	beginSweep(t)
	for _, sync := range []time.Duration{450 * time.Millisecond, 700 * time.Millisecond} {
		for name, second := range map[string]func(slowableDisks, *dev.Node){
			"two of three slow":  func(d slowableDisks, n *dev.Node) { d.delay(sync, n) },
			"one slow, one down": func(_ slowableDisks, n *dev.Node) { n.Kill() },
		} {
			t.Run(fmt.Sprint(name, " at ", sync), func(t *testing.T) {
				t.Parallel()
				s, disks := startOnSlowableDisks(t)
				leader, follower, before := s.leader(t), s.follower(t), s.status(t).Term
				s.observe(t, leader, func() {
					second(disks, follower)
					disks.delay(sync, leader)
					if dev.IsClosed(follower.Exited) {
						s.Nodes = withoutNode(s.Nodes, follower)
					}
				})
				st := s.status(t)
				named := slices.ContainsFunc(st.ActiveAlarms, func(a *pb.Alarm) bool { return a.Kind == cluster.FaultSlowDisk && s.Node(a.Subject) == leader })
				if st.Term != before || !named {
					t.Errorf("the term was %d and is %d; the alarms are %v", before, st.Term, st.ActiveAlarms)
				}
			})
		}
	}
}

// Above 250 ms, the test only reports the result.
func TestSweepElectionsOnSlowDisks(t *testing.T) {
	beginSweep(t)
	const giveUp = 2 * time.Minute
	faults := map[string]func(*testing.T, *testCluster, *dev.Node){
		"kill": func(_ *testing.T, _ *testCluster, leader *dev.Node) { leader.Kill() },
		"restart": func(t *testing.T, s *testCluster, _ *dev.Node) {
			s.killAll()
			s.startAll(t)
		},
	}
	for _, c := range []struct {
		ms     time.Duration
		fault  string
		within time.Duration
	}{
		{110, "kill", 30 * time.Second}, {110, "restart", 45 * time.Second}, {250, "kill", giveUp}, {250, "restart", giveUp},
		{450, "kill", 0}, {450, "restart", 0}, {700, "kill", 0}, {1200, "kill", 0},
	} {
		t.Run(fmt.Sprint(c.ms*time.Millisecond, " ", c.fault), func(t *testing.T) {
			t.Parallel()
			s, disks := startOnSlowableDisks(t)
			leader := s.leader(t)
			disks.delay(c.ms*time.Millisecond, s.Nodes...)
			time.Sleep(3 * time.Second)
			began := time.Now()
			faults[c.fault](t, s, leader)
			err := s.tryStart(t)
			for ; err != nil && time.Since(began) < giveUp; err = s.tryStart(t) {
				time.Sleep(200 * time.Millisecond)
			}
			took := time.Since(began)
			t.Logf("after %v, the error of a start is %v", took.Round(100*time.Millisecond), err)
			if c.within > 0 && (err != nil || took > c.within) {
				t.Errorf("no program started within %v", c.within)
			}
		})
	}
}

func TestSweepLeaderThatCannotServe(t *testing.T) {
	beginSweep(t)
	for name, prepare := range apiFaults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startCluster(t, withCIProfile())
			n, inject := prepare(t, s)
			named := make(chan error, 1)
			slowest := s.observe(t, n, func() {
				inject()
				time.AfterFunc(28*time.Second, func() { named <- s.checkReplacedAndNamed(t, n, alarmsAbout(name)...) })
			})
			if err := <-named; err != nil || slowest > 5*time.Second {
				t.Errorf("the slowest start took %v; the alarm: %v", slowest, err)
			}
		})
	}
}

func TestSweepOnePauseOfTheLeaderChangesNothing(t *testing.T) {
	beginSweep(t)
	s := startCluster(t, withCIProfile())
	leader, before := s.leader(t), s.status(t).Term
	s.observe(t, leader, func() { pause(leader, 700*time.Millisecond) })
	alarmed := slices.ContainsFunc(s.Nodes, func(n *dev.Node) bool { return strings.Contains(string(readAll(t, n.LogPath())), "kind=slow_") })
	if after := s.status(t).Term; after != before || alarmed {
		t.Errorf("the term was %d and is %d; a node raised an alarm: %t", before, after, alarmed)
	}
}

// Only the first status has to wait for the frozen node, because gossip soon reports it as failed.
func TestSweepStatusShowsTheLeaderRightAfterAFollowerFreezes(t *testing.T) {
	beginSweep(t)
	for _, timeout := range []string{"1000ms", config.MaxRaftTimeout.String()} {
		s := startCluster(t, withConfig(func(c *config.Config) { c.Raft.Timeout = timeout }))
		frozen := s.follower(t)
		frozen.Signal(syscall.SIGSTOP)
		_, stdout, stderr := run(t, s.adminEnv(withoutNode(s.Nodes, frozen)...), "status")
		frozen.Signal(syscall.SIGCONT)
		if !strings.Contains(stdout, "unreachable") || strings.Contains(stdout+stderr, "no leader") {
			t.Errorf("with raft.timeout %v, the status is:\n%s%s", timeout, stdout, stderr)
		}
	}
}

// A site may still have a Raft timeout of 200 ms, which "seatkeeper init" once wrote into every config.
func TestSweepUpgradeAndRemovalOfAShortRaftTimeoutLoseNoSeat(t *testing.T) {
	beginSweep(t)
	s := startRelease(t, withConfig(func(c *config.Config) { c.Raft.Timeout = "200ms" }))
	s.upgradeUnderLoad(t)
	s.mustSucceed(t, "kill", "--feature", "crowd") // the next workload does not know the leases of the first
	s.waitInUse(t, "crowd", 0)
	s.applyLicense(t, "held", unsharedEntry("cad", 1000))
	holder := s.startHolder(t)
	c, end := s.startWorkload(t, upgradeClients)
	defer end()
	for _, n := range s.nodesLeaderLast(t) {
		stopNode(n)
		editNodeConfig(t, n, func(c *config.Config) { c.Raft.Timeout = config.Default().Raft.Timeout })
		startNode(t, n)
		s.waitForVoters(t)
		c.waitForOperations(t, 200)
	}
	end()
	s.waitForSameState(t)
	c.checkSeatsInUse(t)
	wantStillRunning(t, holder)
}

func TestSweepTieBreakerReceivesASnapshotOverTheSlowestLink(t *testing.T) {
	if !*sweep {
		t.Skip("slow: make test-degraded runs it")
	}
	s := newSite(t)
	s.install()
	s.waitUntilHealthy(3)
	s.makeLeader(1)
	s.sh(onMachines("systemctl stop seatkeeper; "+editConfig("s/raft: {/raft: {tie_breaker: true, /"), 3))
	size := 0
	for i := range 15 {
		size += s.signLargeLicense(fmt.Sprint("large-", i))
		s.sh("seatkeeper license apply large.lic")
	}
	s.sh("seatkeeper snapshot save large.snap; seatkeeper snapshot restore --yes large.snap") // the log cannot replace this snapshot
	s.waitForOutput("seatkeeper license apply large.lic --replace")
	const term = `seatkeeper status -o json | grep '^  "term"'`
	before := s.sh(term)
	sent := s.limitTrafficTo(3)
	began := time.Now()
	s.sh(onMachines("systemctl start seatkeeper", 3))
	eventually(t, "the transfer of the snapshot", func() error {
		if has := s.lastIndex(3); sent() < size || has < s.lastIndex(1)-100 {
			return fmt.Errorf("node 3 has entry %d, and has received %d bytes", has, sent())
		}
		return nil
	})
	s.waitUntilHealthy(3)
	t.Logf("%d bytes took %v", sent(), time.Since(began).Round(time.Second))
	if after := s.sh(term); after != before {
		t.Errorf("the term was %s and is %s", before, after)
	}
	for machine := 1; machine <= 3; machine++ {
		if journal := s.sh(onMachines("journalctl --unit seatkeeper", machine)); strings.Contains(journal, "kind=slow_") {
			t.Errorf("node %d raised an alarm:\n%s", machine, journal)
		}
	}
}
