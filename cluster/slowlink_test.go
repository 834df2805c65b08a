package cluster

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// largeLicense is the size of a license text that nearly fills a log entry.
const largeLicense = fsm.MaxEntryBytes - 2*entryOverhead

// licenseText returns a license text of the given size. Like a real license, the text ends with the marker of a signature, which
// the state machine searches for from the end. Without the marker, each installation would scan the whole text of every license.
func licenseText(size int) []byte {
	const mark = "\n\n" + lease.SignatureMark
	text := make([]byte, size)
	copy(text[size-len(mark):], mark)
	return text
}

func aLargeLicense(i int) lease.License {
	return lease.License{ID: fmt.Sprint(i), Vendor: "v", Tenant: lease.DefaultTenant, Text: licenseText(largeLicense),
		Entitlements: []lease.Entitlement{{Feature: "cad", Version: "1", Count: 1, Serial: fmt.Sprint(i), Profile: lease.Profiles["ci"]}}}
}

func install(t *testing.T, n *Node, l lease.License) {
	t.Helper()
	if a, err := n.Propose(t.Context(), lease.InstallLicense{Replace: true, License: l}); err != nil || a.Reply.Refusal != nil {
		t.Fatalf("error %v, reply %+v", err, a.Reply)
	}
}

// fillLog appends about the given number of bytes to the log, in entries of the given size.
func fillLog(t *testing.T, n *Node, bytes, size int) {
	t.Helper()
	l := aLargeLicense(0)
	l.Text = licenseText(size)
	for written := 0; written < bytes; written += size {
		install(t, n, l)
	}
}

const mbit = 1_000_000 / 8 // 1 Mbit/s in bytes per second

// quorumLink is the bandwidth that the manual requires between the nodes that form a quorum.
const quorumLink = 25 * mbit

// waitForCatchUp waits until n has applied all entries that the leader had applied at the time of the call.
func waitForCatchUp(t *testing.T, n, leader *Node) {
	t.Helper()
	goal := leader.FSM().Status()
	for began := time.Now(); n.FSM().Status().AppliedIndex < goal.AppliedIndex; time.Sleep(time.Second) {
		if time.Since(began) > 2*time.Minute {
			t.Fatalf("after %v, the node has applied only %d of %d entries", time.Since(began), n.FSM().Status().AppliedIndex, goal.AppliedIndex)
		}
	}
}

// Raft puts up to 64 entries of any size into one message, and resends the same entries if they do not arrive before its
// timeout. With large entries on a slow link, Raft alone would repeat that forever.
func TestLaggingNodeCatchesUpOverASlowLink(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what string
		rate int
		size int // bytes per log entry
	}{
		{"a restore, 50 Mbit", 50 * mbit, fsm.MaxPart},
		{"large licenses, 50 Mbit", 50 * mbit, largeLicense},
		{"a restore over a link that can carry a quorum", quorumLink, fsm.MaxPart},
		{"large licenses over a link that can carry a quorum", quorumLink, largeLicense},
		{"large licenses, 10 Mbit", 10 * mbit, largeLicense},
		{"large licenses, 2 Mbit", 2 * mbit, largeLicense},
	} {
		t.Run(c.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, ports := newFakeNetworkCluster(t, 3, func(*Config) {})
				defer b.stop(t)
				leader := leaderOf(t, b.nodes...)
				away := others(b.nodes, leader)[0]
				line := ports[b.index(away)]
				line.setLink(0, true)
				fillLog(t, leader, 22<<20, c.size)
				line.setLink(c.rate, false)
				waitForCatchUp(t, away, leader)
				// Disconnect the leader. Now that the slow follower has caught up, the two followers form a quorum.
				ports[b.index(leader)].setLink(0, true)
				propose(t, leaderOf(t, others(b.nodes, leader)...))
			})
		})
	}
}

func TestLargeEntriesOverSlowLinksCauseNoElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, ports := newFakeNetworkCluster(t, 3, func(*Config) {})
		defer b.stop(t)
		leader := leaderOf(t, b.nodes...)
		began, _ := leader.Leader()
		// Let Raft's heartbeats open their connections before the links are saturated. Otherwise a heartbeat would wait behind
		// the large entries twice, once to connect and once to be sent.
		time.Sleep(time.Second)
		for _, p := range ports {
			p.setLink(quorumLink, false)
		}
		var writers sync.WaitGroup
		for range 4 {
			writers.Go(func() { fillLog(t, leader, 4<<20, largeLicense) })
		}
		writers.Wait()
		if e, _ := leaderOf(t, b.nodes...).Leader(); e != began {
			t.Errorf("the epoch is %+v, was %+v", e, began)
		}
	})
}

// In this test, Raft pipelines its messages, and starts each one at the entry where the previous message ended. The transport
// truncates many of the messages to its size limit, which must not make the follower miss entries.
func TestFollowerGetsAllEntriesWhenPipelinedMessagesAreTruncated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, ports := newFakeNetworkCluster(t, 3, func(c *Config) { c.EntriesInFlight = 32 })
		defer b.stop(t)
		leader := leaderOf(t, b.nodes...)
		slow := others(b.nodes, leader)[0]
		ports[b.index(slow)].setLink(25*mbit, false)
		var writers sync.WaitGroup
		for range 32 {
			writers.Go(func() { fillLog(t, leader, 1<<20, 300<<10) })
		}
		writers.Wait()
		waitForCatchUp(t, slow, leader)
		var want, got fsm.Status
		eventually(t, "both have applied the same entries", func() bool { // the follower lags briefly after each tick
			want, got = leader.FSM().Status(), slow.FSM().Status()
			return got.AppliedIndex == want.AppliedIndex
		})
		if got.StateHash != want.StateHash {
			t.Errorf("at entry %d, the follower's state hash is %v and the leader's is %v", got.AppliedIndex, got.StateHash, want.StateHash)
		}
	})
}

// While the leader sends a snapshot of 8 MiB, it takes newer snapshots and compacts its log. It must keep the entries that the
// follower needs after the first snapshot.
func TestFollowerCatchesUpFromTheLogAfterALargeSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, ports := newFakeNetworkCluster(t, 3, func(c *Config) {
			c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs = 500, time.Second, MaxEntriesInFlight+1
		})
		defer b.stop(t)
		leader := leaderOf(t, b.nodes...)
		for i := range 8 << 20 / largeLicense {
			install(t, leader, aLargeLicense(i))
		}
		away := others(b.nodes, leader)[0]
		line := ports[b.index(away)]
		line.setLink(0, true)
		work := func(d time.Duration) { // proposes 500 entries per second for the duration d
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
				propose(t, leader)
			}
		}
		work(5 * time.Second)
		line.setLink(10*mbit, false)
		for began := time.Now(); away.FSM().Status().AppliedIndex+100 < leader.FSM().Status().AppliedIndex; work(time.Second) {
			if time.Since(began) > 30*time.Second { // one snapshot transfer takes seven seconds
				t.Fatalf("the follower has applied only %d of %d entries", away.FSM().Status().AppliedIndex, leader.FSM().Status().AppliedIndex)
			}
		}
	})
}

// Raft's shutdown waits for all transfers in progress, so a stopping node must abort them.
func TestNodeStopsDuringASnapshotTransfer(t *testing.T) {
	t.Parallel()
	for _, who := range []string{"who sends it", "who gets it"} {
		t.Run(who, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, ports := newFakeNetworkCluster(t, 3, func(c *Config) {
					c.SnapshotThreshold, c.SnapshotInterval, c.TrailingLogs = 500, time.Second, MaxEntriesInFlight+1
				})
				leader := leaderOf(t, b.nodes...)
				away := others(b.nodes, leader)[0]
				line := ports[b.index(away)]
				line.setLink(0, true)
				for i := range 16 << 20 / largeLicense {
					install(t, leader, aLargeLicense(i))
				}
				for range 2 * MaxEntriesInFlight {
					propose(t, leader)
				}
				time.Sleep(5 * time.Second) // wait for the leader to take a snapshot
				line.setLink(10*mbit, false)
				time.Sleep(5 * time.Second)
				if got := away.FSM().Status().AppliedIndex; got > 10 {
					t.Fatalf("the transfer finished too early: the follower has applied entry %d", got)
				}
				n := leader
				if who == "who gets it" {
					n = away
				}
				stop(t, n)
				b.stop(t)
			})
		})
	}
}

// One follower is far behind on a slow link when the second follower fails. Nothing can commit until the slow follower has caught
// up.
func TestALeaderWaitsForASlowFollowerThatItNeedsForAQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, ports := newFakeNetworkCluster(t, 3, func(c *Config) { c.HeartbeatTimeout = 400 * time.Millisecond })
		defer b.stop(t)
		leader := leaderOf(t, b.nodes...)
		rest := others(b.nodes, leader)
		ports[b.index(rest[0])].setLink(0, true)
		fillLog(t, leader, 6<<20, largeLicense)
		ports[b.index(rest[0])].setLink(2*mbit, false)
		time.Sleep(2 * time.Second)
		ports[b.index(rest[1])].setLink(0, true)
		for range 20 { // check for 20 s, since the slow follower needs 25 s to catch up
			time.Sleep(time.Second)
			if stalled := leader.Facts().Stalled[rest[0].ID()]; stalled >= StallLimit {
				t.Fatalf("a follower that is catching up counts as stalled for %v", stalled)
			}
		}
		waitForCatchUp(t, rest[0], leader)
		select {
		case reason := <-b.fatal:
			t.Fatalf("the leader exited: %s", reason)
		default:
		}
		propose(t, leaderOf(t, leader, rest[0]))
	})
}

func TestFollowerWhoseReplicationStallsIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, _ := newFakeNetworkCluster(t, 3, func(*Config) {})
		defer b.stop(t)
		leader := leaderOf(t, b.nodes...)
		rest := others(b.nodes, leader)
		time.Sleep(time.Second)
		free := b.disks[b.index(rest[0])].hang()
		time.Sleep(StallLimit + 2*time.Second)
		stalled := leader.Facts().Stalled
		free()
		if stalled[rest[0].ID()] < StallLimit || stalled[rest[1].ID()] >= StallLimit {
			t.Errorf("stalled for %v, want only %s above the limit", stalled, rest[0].ID())
		}
		eventually(t, "the follower advances again", func() bool { return leader.Facts().Stalled[rest[0].ID()] == 0 })
	})
}
