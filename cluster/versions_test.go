package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// exitReasons collects the reasons that nodes pass to Config.Fatal.
type exitReasons struct {
	mu      sync.Mutex
	reasons []string
}

func (g *exitReasons) fatal(reason string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.reasons = append(g.reasons, reason)
}

func (g *exitReasons) anyMentions(words string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(g.reasons, func(r string) bool { return strings.Contains(r, words) })
}

func anyContains(list []string, words ...string) bool {
	return slices.ContainsFunc(list, func(s string) bool {
		for _, w := range words {
			if !strings.Contains(s, w) {
				return false
			}
		}
		return true
	})
}

func atVersion(v uint32, nodes ...*Node) func() bool {
	return func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool { return n.FSM().LogVersion() != v })
	}
}

// During a rolling upgrade, the log version is raised only when every member supports it, including members that are down and
// non-voters. After that, a build that does not support the version cannot start, keep running or join.
func TestLogVersionRisesOnlyWhenAllMembersSupportIt(t *testing.T) {
	const served, next = 9, 10
	onFakeNetwork(t, func(t *testing.T) {
		dir, ended := t.TempDir(), &exitReasons{}
		at := map[string][2]string{} // Raft and gossip addresses, kept across restarts
		config := func(name string, understands uint32, join ...string) Config {
			cfg := testConfig(t, name, filepath.Join(dir, name), 3, join...)
			cfg.Understands, cfg.Version, cfg.Fatal = understands, map[uint32]string{served: "old", next: "next"}[understands], ended.fatal
			if ports, ok := at[name]; ok {
				cfg.RaftAddr, cfg.GossipAddr = ports[0], ports[1]
			}
			return cfg
		}
		a := start(t, config("a", next))
		b := start(t, config("b", next, gossipAddr(a)))
		c := start(t, config("c", served, gossipAddr(a)))
		old := c.ID()
		at["c"] = [2]string{c.raftAddress, gossipAddr(c)}
		leaderOf(t, a, b, c)
		for _, n := range []*Node{a, b} {
			eventually(t, "an alarm names the member with the old build", func() bool {
				return anyContains(n.Alarms(), old, "version old, supports log version 9", "stays at log version 9")
			})
		}
		crash(t, c)
		leaderOf(t, a, b)
		eventually(t, "an alarm names the member that is down", func() bool { return anyContains(a.Alarms(), old, "is unreachable") })
		// Wait for two rounds of version queries, so that one full round, which could raise the log version, has completed.
		for range 2 {
			for _, n := range []*Node{a, b} {
				last := n.upgrades.buildReports.Load()
				eventually(t, "another round of version queries", func() bool { return n.upgrades.buildReports.Load() != last })
			}
		}
		if !atVersion(served, a, b)() {
			t.Fatal("the version was raised although a member does not support it")
		}
		if v, err := os.ReadFile(filepath.Join(dir, "a", "log-version")); string(v) != "9\n" {
			t.Errorf("the log-version file has %q (%v), want 9", v, err)
		}

		c = start(t, config("c", next, gossipAddr(a)))
		eventually(t, "the version to rise on all", atVersion(next, a, b, c))
		eventually(t, "no alarm to be left", func() bool { return len(a.upgrades.alarms())+len(b.upgrades.alarms()) == 0 })
		mark := filepath.Join(dir, "c", "log-version")
		eventually(t, "the log-version file is written", func() bool { v, _ := os.ReadFile(mark); return string(v) == "10\n" })
		stop(t, c)

		_, err := Start(config("c", served, gossipAddr(a)))
		if err == nil || !strings.Contains(err.Error(), "uses log version 10, but this build supports only up to 9") || strings.Contains(err.Error(), "\n") {
			t.Fatalf("an old build on an upgraded data directory: %v", err)
		}
		leader := leaderOf(t, a, b)
		d := start(t, config("d", served, gossipAddr(leader)))
		eventually(t, "an alarm names the new node", func() bool {
			return anyContains(leaderOf(t, a, b).Alarms(), d.ID(), "cannot join", "supports log version 9, but the cluster is at version 10")
		})
		if leader.isMember(d.ID()) {
			t.Error("the node with the old build joined")
		}
		eventually(t, "the new node exits", func() bool {
			return ended.anyMentions("the cluster needs log version 10, but this build supports only up to 9")
		})
	})
}

// A command that needs a higher log version than the cluster has is not queued, and its caller gets a VersionError.
func TestCommandThatNeedsANewerLogVersionIsRefused(t *testing.T) {
	withProposer(t, 10, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		p.version = func() uint32 { return fsm.FirstVersion - 1 } // even the most basic command, Tick, needs a higher log version
		var v *VersionError
		if _, err := p.submit(t.Context(), lease.Tick{}); !errors.As(err, &v) || v.Needs != 1 || v.Cluster != 0 {
			t.Errorf("propose: %v", err)
		}
		v = nil
		if err := p.submitOwn(t.Context(), []lease.Command{lease.Tick{}}); !errors.As(err, &v) {
			t.Errorf("submitOwn: %v", err)
		}
		told, err := p.submitMany(t.Context(), []lease.Command{lease.Tick{}, lease.Fence{}})
		if err != nil || len(told) != 2 || !errors.As(told[1].Err, &v) {
			t.Errorf("submitMany: %v, outcomes %v", err, told)
		}
		if n := len(r.sent()); n > 0 {
			t.Errorf("%d entries went to raft", n)
		}
	})
}

func TestVersionErrorNamesTheNodesToUpgrade(t *testing.T) {
	e := &VersionError{What: "this operation", Needs: 2, Cluster: 1, Behind: []string{"node c-00000001 (version old, supports log version 1)"}}
	if got, want := e.Error(), "this operation needs log version 2, but the cluster is at version 1: upgrade node c-00000001 (version old, supports log version 1)"; got != want {
		t.Errorf("%q", got)
	}
	e.Behind = nil
	if got := e.Error(); !strings.HasSuffix(got, "try again shortly") {
		t.Errorf("%q", got)
	}
}
