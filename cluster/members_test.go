package cluster

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestNodesThatBootstrapAClusterAreChosenDeterministically(t *testing.T) {
	m := func(id string, expect int) Member {
		return Member{ID: id, Name: id, RaftAddress: id + ":1", Expect: expect}
	}
	founded, namesake := m("d", 3), m("d", 3)
	founded.Founded, namesake.Name = true, "a"
	for _, tc := range []struct {
		name    string
		members []Member
		want    string
	}{
		{"too few", []Member{m("a", 3), m("b", 3)}, ""},
		{"just enough", []Member{m("c", 3), m("a", 3), m("b", 3)}, "abc"},
		{"the lowest IDs win if there are too many", []Member{m("d", 3), m("c", 3), m("a", 3), m("b", 3)}, "abc"},
		{"different bootstrap_expect values", []Member{m("a", 3), m("b", 5), m("c", 3)}, ""},
		{"a node that only joins is not chosen", []Member{m("a", 3), m("b", 0), m("c", 3), m("d", 3)}, "acd"},
		{"a cluster already exists", []Member{m("a", 3), m("b", 3), m("c", 3), founded}, ""},
		{"duplicate node names", []Member{m("a", 3), m("b", 3), m("c", 3), namesake}, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var got strings.Builder
			founders, _ := chooseFounders(tc.members, 3)
			for _, f := range founders {
				got.WriteString(f.ID)
			}
			if got.String() != tc.want {
				t.Errorf("founders %q, want %q", got.String(), tc.want)
			}
		})
	}
}

func TestDuplicateNodeNamesBlockBootstrapAndAreReported(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		var logs [2]lockedBuffer
		var nodes []*Node
		var join []string
		for i := range logs {
			cfg := testConfig(t, "twin", filepath.Join(t.TempDir(), "data"), 2, join...)
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &logs[i]})
			nodes = append(nodes, start(t, cfg))
			join = []string{gossipAddr(nodes[0])}
		}
		for i, n := range nodes {
			eventually(t, "both nodes log the duplicate name", func() bool { return strings.Contains(logs[i].String(), "two nodes are named twin") })
			if members := n.configuration().Servers; len(members) > 0 {
				t.Errorf("the node bootstrapped a cluster despite the duplicate name: %v", members)
			}
		}
		// After one node is renamed, the cluster bootstraps. The rename is allowed because the node is not a member of any
		// cluster yet.
		stop(t, nodes[1])
		cfg := nodes[1].cfg
		cfg.Name = "other"
		leaderOf(t, nodes[0], start(t, cfg))
	})
}

func TestGossipSupportsNamesAndAddressesOfMaximumLength(t *testing.T) {
	const seed = 1
	random := rand.New(rand.NewPCG(seed, seed))
	name := func(length int) string {
		const letters = "abcdefghijklmnopqrstuvwxyz0123456789"
		b := make([]byte, length)
		for i := range b {
			b[i] = letters[random.IntN(len(letters))]
		}
		return string(b)
	}
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThreeWith(t, func(c *Config) {
			host := name(255)
			c.Name, c.APIAddress, c.RaftAddr = name(maxNameLen), host+":65535", host+":7801"
		})
		for _, n := range nodes {
			eventually(t, "the member's metadata arrives", func() bool {
				return slices.ContainsFunc(nodes[0].gossiped(), func(m Member) bool { return m.APIAddress == n.cfg.APIAddress && m.ClusterID != "" })
			})
		}
		cfg := nodes[0].cfg
		cfg.RaftAdvertise = name(255) + ":7801"
		wantOneLineError(t, cfg.ValidateStart(), "advertise the same host")
		cfg.APIAddress = "x" + cfg.APIAddress
		wantOneLineError(t, cfg.ValidateStart(), "longer than 261 bytes")
		if err := nodes[0].gossip.Publish(Member{RaftAddress: name(1000)}); err == nil {
			t.Error("Publish accepted metadata that would make memberlist panic")
		}
	})
}

func TestClusterGrowsWithoutRestartAndReportsWhyANodeIsNotAVoter(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		first := leaderOf(t, start(t, testConfig(t, "n1", t.TempDir(), 1)))
		var nodes []*Node
		for i, step := range []struct{ expect, voters int }{{3, 2}, {3, 3}, {5, 4}, {5, 5}, {5, 5}} {
			n := start(t, testConfig(t, fmt.Sprint("n", i+2), t.TempDir(), step.expect, gossipAddr(first)))
			eventually(t, "the node joins, and is promoted if a voter is missing", func() bool { return first.isMember(n.ID()) && voters(first) == step.voters })
			nodes = append(nodes, n)
		}
		spare := nodes[4]
		says := func(why string) {
			t.Helper()
			eventually(t, why, func() bool {
				a, _ := first.Autopilot()
				return len(a.Waiting) == 1 && a.Waiting[0].ID == spare.ID() && strings.Contains(a.Waiting[0].Why, why)
			})
		}
		says("no member's bootstrap_expect is above 5")
		crash(t, nodes[0])
		says("retire-peer " + nodes[0].ID())
		crash(t, spare)
		says("it is not responding at " + spare.raftAddress)
	})
}

func TestNodeWithAnotherClusterNameOrGossipKeyCannotJoin(t *testing.T) {
	for name, set := range map[string]func(c *Config){
		"name": func(c *Config) { c.ClusterName = "other" },
		"key":  func(c *Config) { c.GossipKeys = [][]byte{make([]byte, gossipKeyLen)} },
	} {
		t.Run(name, func(t *testing.T) {
			home := start(t, testConfig(t, "home", filepath.Join(t.TempDir(), "home"), 1))
			leaderOf(t, home)
			cfg := testConfig(t, "away", filepath.Join(t.TempDir(), "away"), 0, gossipAddr(home))
			set(&cfg)
			away := start(t, cfg)
			if away.gossip.Join(cfg.Join...) == nil {
				t.Error("the node joined")
			}
			if p := home.Peers(); len(p) != 1 {
				t.Errorf("peers %+v", p)
			}
		})
	}
}
