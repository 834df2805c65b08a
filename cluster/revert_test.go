package cluster

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// reversion is a cluster whose two followers have been stopped and reverted to older copies of their data. The copies lack a
// license that the cluster has installed since.
type reversion struct {
	witness  *Node // still running; the only node that has the license
	reverted []*Node
	exitLog  *exitReasons
}

// revertFollowers starts a cluster, installs a license, and reverts the data directories of both followers to copies from before
// the installation. If newTerm is true, the copies also predate the latest election.
func revertFollowers(t *testing.T, newTerm bool) reversion {
	t.Helper()
	ended := &exitReasons{}
	nodes := startThreeWith(t, func(c *Config) { c.Fatal = ended.fatal })
	witness := leaderOf(t, nodes...)
	time.Sleep(5 * time.Second) // wait until the cluster has raised its log version
	synctest.Wait()
	copies := t.TempDir()
	for _, n := range nodes {
		must(t, os.CopyFS(filepath.Join(copies, n.Name()), os.DirFS(n.cfg.DataDir)))
	}
	if newTerm {
		next := others(nodes, witness)[0]
		must(t, witness.TransferLeadership(t.Context(), next.ID()))
		eventually(t, "the new leader serves", next.Leading)
		witness = next
	}
	_, err := witness.Propose(t.Context(), licenseOf(2))
	must(t, err)
	r := reversion{witness, others(nodes, witness), ended}
	for _, n := range r.reverted {
		crash(t, n)
		must(t, os.RemoveAll(n.cfg.DataDir))
		must(t, os.CopyFS(n.cfg.DataDir, os.DirFS(filepath.Join(copies, n.Name()))))
	}
	return r
}

func (r *reversion) startReverted(t *testing.T) {
	t.Helper()
	for i, n := range r.reverted {
		r.reverted[i] = start(t, restartConfig(n))
	}
}

// restartSlowly restarts the only node that was not reverted to older data. Its election timeout is so long that the reverted
// nodes always campaign first.
func (r *reversion) restartSlowly(t *testing.T) {
	t.Helper()
	crash(t, r.witness)
	cfg := restartConfig(r.witness)
	cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.Watchdog = time.Minute, time.Minute, time.Hour
	r.witness = start(t, cfg)
}

func (r *reversion) all() []*Node { return append([]*Node{r.witness}, r.reverted...) }

func hasLicense(n *Node) (has bool) {
	n.ReadStale(func(ld *lease.Ledger) { has = len(ld.Pools("")) > 0 })
	return has
}

func TestNodesRevertedToOldDataDoNotElectALeaderAmongThemselves(t *testing.T) {
	for _, lost := range []bool{false, true} {
		t.Run(map[bool]string{false: "the node comes back", true: "the node is lost"}[lost], func(t *testing.T) {
			onFakeNetwork(t, func(t *testing.T) {
				r := revertFollowers(t, true)
				r.restartSlowly(t)
				r.startReverted(t)
				crash(t, r.witness)
				time.Sleep(2 * heldBackAfter * DefaultRaftTimeout)
				for _, n := range r.reverted {
					if n.Leading() {
						t.Fatalf("%s leads without the license", n.Name())
					}
					if own := n.faults.ofSelf(); !strings.Contains(own["held_back"], r.witness.ID()) || !anyContains(n.Alarms(), n.ID(), "lacks committed log entries") {
						t.Errorf("%s does not say what it is waiting for: %q", n.Name(), own)
					}
				}
				for i, n := range r.reverted { // restart the reverted nodes, as a supervisor or a reboot would
					crash(t, n)
					r.reverted[i] = start(t, restartConfig(n))
				}
				for _, n := range r.reverted {
					eventually(t, "the node is held back again", func() bool { return n.faults.ofSelf()["held_back"] != "" })
				}
				if lost {
					if recoverFrom(t, r.reverted[0], r.reverted[1:]).FSM().Fence() == 0 {
						t.Error("checkouts are not fenced")
					}
					return
				}
				cfg := restartConfig(r.witness)
				cfg.HeartbeatTimeout, cfg.ElectionTimeout = r.reverted[0].cfg.HeartbeatTimeout, r.reverted[0].cfg.ElectionTimeout
				r.witness = start(t, cfg)
				for _, n := range r.all() {
					eventually(t, "the license is back and the alarm clears", func() bool { return hasLicense(n) && !anyContains(n.Alarms(), "lacks committed") })
				}
			})
		})
	}
}

// recoverFrom stops the nodes, recovers the cluster from the survivor, and returns the new leader.
func recoverFrom(t *testing.T, survivor *Node, others []*Node) *Node {
	t.Helper()
	for _, n := range append([]*Node{survivor}, others...) {
		crash(t, n)
	}
	recovery, err := OpenRecovery(recoverOptionsOf(survivor))
	must(t, err)
	_, err = recovery.Commit()
	must(t, errors.Join(err, recovery.Close()))
	return leaderOf(t, start(t, restartConfig(survivor)))
}

func TestNodeRevertedToOldDataDoesNotVoteTwiceInOneTerm(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		r := revertFollowers(t, true)
		term := r.witness.raft.CurrentTerm()
		r.restartSlowly(t)
		voter := start(t, restartConfig(r.reverted[0]))
		granted := func(term uint64) bool {
			var resp raft.RequestVoteResponse
			must(t, r.witness.locator.RequestVote(raft.ServerID(voter.ID()), raft.ServerAddress(voter.raftAddress), &raft.RequestVoteRequest{
				RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(r.reverted[1].ID()), Addr: []byte(r.reverted[1].raftAddress)},
				Term:      term, LastLogTerm: term, LastLogIndex: 1 << 20}, &resp))
			return resp.Granted
		}
		if granted(term) {
			t.Error("the node voted a second time")
		}
		if !granted(term + 1) {
			t.Error("the node does not vote in the next term")
		}
	})
}

func TestDivergedNodeIsExcludedFromTheClusterButKeepsItsData(t *testing.T) {
	for name, c := range map[string]struct{ sameTerm, running, snapshot, noLandmarks bool }{
		"stopped":                     {},
		"term reused":                 {sameTerm: true},
		"still running":               {running: true},
		"entries in its snapshot":     {snapshot: true},
		"fork unknown to its peers":   {noLandmarks: true},
		"fork unknown, and same term": {noLandmarks: true, sameTerm: true},
	} {
		t.Run(name, func(t *testing.T) {
			onFakeNetwork(t, func(t *testing.T) {
				r := revertFollowers(t, c.sameTerm)
				if c.snapshot {
					must(t, r.witness.raft.Snapshot().Error())
				}
				w, _ := fakeNetworks.Load(t)
				link := w.(*fakeNetwork).find(r.witness.raftAddress)
				if c.running {
					link.setLink(0, true)
					link.closeConns()
				} else {
					crash(t, r.witness)
				}
				r.startReverted(t)
				leader := leaderOf(t, r.reverted...)
				if c.noLandmarks {
					hideLandmarks(t, r.reverted)
				}
				if c.running {
					link.setLink(0, false)
				} else {
					r.witness = start(t, restartConfig(r.witness))
				}
				eventually(t, "the leader shows the alarm", func() bool { return anyContains(leader.Alarms(), r.witness.ID(), "stays out") })
				crash(t, r.witness)
				r.witness = start(t, restartConfig(r.witness))
				eventually(t, "the alarm is raised again", func() bool { return r.witness.faults.ofSelf()[FaultOverwritten] != "" })
				propose(t, leader)
				copies, _ := filepath.Glob(filepath.Join(r.witness.cfg.DataDir, "overwritten-*"))
				if len(copies) != 1 {
					t.Fatalf("copies: %q", copies)
				}
				checkCopyHasLicense(t, copies[0])
				if own := r.witness.faults.ofSelf(); !strings.Contains(own[FaultOverwritten], copies[0]) || len(own) != 1 {
					t.Errorf("the node's alarms are %q, want one that names the copy", own)
				}
				if !hasLicense(recoverFrom(t, r.witness, r.reverted)) {
					t.Error("the node has lost the license")
				}
			})
		})
	}
}

// hideLandmarks removes the landmarks from the nodes' responses, so that their peers miss a fork as they do after a leader has
// resumed from a memory snapshot.
func hideLandmarks(t *testing.T, nodes []*Node) {
	t.Helper()
	for _, n := range nodes {
		n.locator.SetResponder(func(q transport.Question, byID bool, reply func(transport.Answer)) {
			n.respond(q, byID, func(a transport.Answer) {
				a.Landmark = fsm.Landmark{}
				reply(a)
			})
		})
	}
}

func TestClusterCanBeRecoveredFromTheDataOfADivergedNode(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		r := revertFollowers(t, false)
		crash(t, r.witness)
		must(t, storage.MarkSpent(r.witness.cfg.DataDir, "the leader lacks log entries that this node has committed, probably because other "+
			"nodes were reverted to VM snapshots; this node's hardware is not at fault, but its snapshot contains those entries"))
		if !hasLicense(recoverFrom(t, r.witness, nil)) {
			t.Error("the node has lost the license")
		}
	})
}

func checkCopyHasLicense(t *testing.T, path string) {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	for line := range strings.Lines(string(text)) {
		var saved struct {
			Committed bool
			Entry     struct{ Commands json.RawMessage }
		}
		must(t, json.Unmarshal([]byte(line), &saved))
		if saved.Committed && strings.Contains(string(saved.Entry.Commands), `"cad"`) {
			return
		}
	}
	t.Errorf("the copy lacks the license:\n%s", text)
}
