package cluster

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

func TestFoundersAreChosenAlikeEverywhere(t *testing.T) {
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
		{"the lowest of more", []Member{m("d", 3), m("c", 3), m("a", 3), m("b", 3)}, "abc"},
		{"others expect something else", []Member{m("a", 3), m("b", 5), m("c", 3)}, ""},
		{"who only joins does not found", []Member{m("a", 3), m("b", 0), m("c", 3), m("d", 3)}, "acd"},
		{"a cluster is there already", []Member{m("a", 3), m("b", 3), m("c", 3), founded}, ""},
		{"two of one name", []Member{m("a", 3), m("b", 3), m("c", 3), namesake}, ""},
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

func TestTwoNodesOfOneNameFoundNothingAndBothSaySo(t *testing.T) {
	onWires(t, func(t *testing.T) {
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
			eventually(t, "both nodes to say so", func() bool { return strings.Contains(logs[i].String(), "two nodes are called twin") })
			if members := n.configuration().Servers; len(members) > 0 {
				t.Errorf("founded with its namesake: %v", members)
			}
		}
		// Once one of them has another name they found it: nothing stands in the data directory yet.
		stop(t, nodes[1])
		cfg := nodes[1].cfg
		cfg.Name = "other"
		leaderOf(t, nodes[0], start(t, cfg))
	})
}

func TestGossipMetadataAlwaysFits(t *testing.T) {
	long := strings.Repeat("x", maxNameLen)
	m := Member{ID: long + "-01234567", Name: long, RaftAddress: strings.Repeat("r", maxNameLen) + ":65535",
		APIAddress: strings.Repeat("a", 2*maxNameLen), Expect: 9, Founded: true, DiskLow: true, DiskFull: true,
		ClusterID: randomID(), Founders: foundersDigest([]Member{{ID: "x"}}), Recoveries: 99, Lineage: "01234567", Run: "01234567"}
	meta, err := json.Marshal(m)
	if err != nil || len(meta) > memberlist.MetaMaxSize {
		t.Errorf("%d bytes, error %v: %d would panic in memberlist", len(meta), err, memberlist.MetaMaxSize+1)
	}
	m.RaftAddress = strings.Repeat("r", 300)
	if err := (&transport.Gossip{}).Publish(m); err == nil {
		t.Error("metadata that would panic in memberlist was taken")
	}
}

func TestNodesOfAnotherClusterNameOrKeyStayOut(t *testing.T) {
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
				t.Error("it joined")
			}
			if p := home.Peers(); len(p) != 1 {
				t.Errorf("peers %+v", p)
			}
		})
	}
}
