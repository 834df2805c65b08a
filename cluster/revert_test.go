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

	"github.com/seatkeeper/seatkeeper/lease"
)

// reversion is a cluster whose two followers have been stopped and reverted to a time before a license was installed.
type reversion struct {
	witness  *Node // still running; the only node that has the license
	reverted []*Node
	ended    *gaveUp
}

// revertFollowers builds a reversion. If newTerm is true, the followers also forget an election.
func revertFollowers(t *testing.T, newTerm bool) reversion {
	t.Helper()
	ended := &gaveUp{}
	nodes := startThreeWith(t, func(c *Config) { c.Fatal = ended.fatal })
	witness := leaderOf(t, nodes...)
	time.Sleep(5 * time.Second) // the log version is raised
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
		r.reverted[i] = start(t, again(n))
	}
}

// restartSlowly restarts the witness with a timeout so long that the reverted nodes always campaign first.
func (r *reversion) restartSlowly(t *testing.T) {
	t.Helper()
	crash(t, r.witness)
	cfg := again(r.witness)
	cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.Watchdog = time.Minute, time.Minute, time.Hour
	r.witness = start(t, cfg)
}

func (r *reversion) all() []*Node { return append([]*Node{r.witness}, r.reverted...) }

func hasLicense(n *Node) (has bool) {
	n.ReadStale(func(b *lease.Ledger) { has = len(b.Pools("")) > 0 })
	return has
}

func TestRevertedNodesWaitForTheNodeThatHasTheCommittedEntries(t *testing.T) {
	for _, lost := range []bool{false, true} {
		t.Run(map[bool]string{false: "it comes back", true: "it is lost"}[lost], func(t *testing.T) {
			onWires(t, func(t *testing.T) {
				r := revertFollowers(t, true)
				r.restartSlowly(t)
				r.startReverted(t)
				crash(t, r.witness)
				time.Sleep(10 * time.Second)
				for _, n := range r.reverted {
					if n.Leading() {
						t.Fatalf("%s leads without the license", n.Name())
					}
					if own := n.faults.ofSelf(); !strings.Contains(own["held_back"], r.witness.ID()) || !anyContains(n.Alarms(), n.ID(), "lacks committed log entries") {
						t.Errorf("%s does not say what it is waiting for: %q", n.Name(), own)
					}
				}
				for i, n := range r.reverted { // as a supervisor or a reboot would
					crash(t, n)
					r.reverted[i] = start(t, again(n))
				}
				for _, n := range r.reverted {
					eventually(t, "the node is held back again", func() bool { return n.faults.ofSelf()["held_back"] != "" })
				}
				if lost {
					giveUpEntries(t, r.reverted)
					return
				}
				cfg := again(r.witness)
				cfg.HeartbeatTimeout, cfg.ElectionTimeout = r.reverted[0].cfg.HeartbeatTimeout, r.reverted[0].cfg.ElectionTimeout
				r.witness = start(t, cfg)
				for _, n := range r.all() {
					eventually(t, "the license is back and the alarm clears", func() bool { return hasLicense(n) && !anyContains(n.Alarms(), "lacks committed") })
				}
			})
		})
	}
}

// giveUpEntries recovers the cluster from a node that is held back, and checks that checkouts are fenced.
func giveUpEntries(t *testing.T, nodes []*Node) {
	t.Helper()
	for _, n := range nodes {
		crash(t, n)
	}
	recovery, err := OpenRecovery(recoveryOf(nodes[0]))
	must(t, err)
	_, err = recovery.Commit()
	must(t, errors.Join(err, recovery.Close()))
	if leaderOf(t, start(t, again(nodes[0]))).FSM().Fence() == 0 {
		t.Error("checkouts are not fenced")
	}
}

func TestARevertedNodeDoesNotVoteInATermThatItForgot(t *testing.T) {
	onWires(t, func(t *testing.T) {
		r := revertFollowers(t, true)
		term := r.witness.raft.CurrentTerm()
		r.restartSlowly(t)
		voter := start(t, again(r.reverted[0]))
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

func TestOverwrittenEntriesAreKeptAndRaiseAnAlarm(t *testing.T) {
	for name, c := range map[string]struct{ sameTerm, running, snapshot bool }{
		"stopped":         {},
		"term reused":     {sameTerm: true},
		"still running":   {running: true},
		"in its snapshot": {snapshot: true},
	} {
		t.Run(name, func(t *testing.T) {
			onWires(t, func(t *testing.T) {
				r := revertFollowers(t, c.sameTerm)
				if c.snapshot {
					must(t, r.witness.raft.Snapshot().Error())
				}
				w, _ := wiresOf.Load(t)
				link := w.(*wires).find(r.witness.raftAddress)
				if c.running {
					link.set(0, true)
					link.hangUp()
				} else {
					crash(t, r.witness)
				}
				r.startReverted(t)
				leader := leaderOf(t, r.reverted...)
				if c.running {
					link.set(0, false)
				} else {
					r.witness = start(t, again(r.witness))
				}
				if c.sameTerm || c.running || c.snapshot {
					eventually(t, "it exits and names the copy", func() bool { return r.ended.saying("overwritten-") })
					crash(t, r.witness)
					if spent := r.witness.Spent() != nil; spent != c.snapshot {
						t.Fatalf("its data directory is invalidated: %v", spent)
					}
					if !c.snapshot {
						r.witness = start(t, again(r.witness))
					}
				}
				if !c.snapshot {
					eventually(t, "the leader shows the alarm", func() bool { return anyContains(leader.Alarms(), r.witness.ID(), "overwritten-") })
					index := propose(t, leader).Index
					eventually(t, "it follows the leader", func() bool { return r.witness.FSM().Status().AppliedIndex >= index })
				}
				copies, _ := filepath.Glob(filepath.Join(r.witness.cfg.DataDir, "overwritten-*"))
				if len(copies) != 1 {
					t.Fatalf("copies: %q", copies)
				}
				checkCopyHasLicense(t, copies[0])
				if c.snapshot {
					return
				}
				if own := r.witness.faults.ofSelf(); !strings.Contains(own["overwritten"], copies[0]) {
					t.Errorf("the alarm does not name the copy: %q", own)
				}
				must(t, os.Remove(copies[0]))
				eventually(t, "the alarm clears", func() bool { return !anyContains(leader.Alarms(), "overwritten-") })
				time.Sleep(3 * time.Second) // several comparisons of the states
				if hasLicense(r.witness) || r.ended.saying("diverged") {
					t.Error("its state differs from the leader's")
				}
			})
		})
	}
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
