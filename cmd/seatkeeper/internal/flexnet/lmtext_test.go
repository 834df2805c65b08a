package flexnet

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/consumer"
)

// golden compares got with a file in testdata. With SEATKEEPER_GOLDEN=write, it updates the file first.
func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if os.Getenv("SEATKEEPER_GOLDEN") == "write" {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s:\ngot\n%s\nwant\n%s", name, got, want)
	}
}

// richSystem returns a cluster state that includes several vendors and versions, reservations, queued users, a lingering
// lease, an uncounted feature and a node that is down.
func richSystem() *lmSystem {
	at := func(month time.Month, day, hour, minute int) time.Time {
		return time.Date(2025, month, day, hour, minute, 7, 0, time.UTC)
	}
	return &lmSystem{
		Nodes: []lmNode{
			{Host: "node-1.example.com", Port: 7800, Up: true, Version: "v1.0"},
			{Host: "node-2.example.com", Port: 7800, Up: true, Master: true, Version: "v1.0"},
			{Host: "node-3.example.com", Port: 7800},
		},
		Vendors: []*lmVendor{
			{Name: "acme", Version: "v1.0", Features: []*lmFeature{
				{Name: "cad", Pools: []*lmPool{
					{Version: "2025.0", Expiry: "31-dec-2025", Issued: 2, Users: []lmUser{
						{User: "old", Host: "ws-09", Display: "-", Handle: 12, Since: at(1, 2, 0, 5), Count: 1},
					}},
					{Version: "2026.0", Expiry: "31-dec-2027", Issued: 10,
						Reservations: []lmReservation{{Count: 2, Type: "GROUP", Name: "designers"}, {Count: 1, Type: "USER", Name: "zoe"}},
						Users: []lmUser{
							{User: "ann", Host: "ws-01", Display: "/dev/pts/0", Handle: 8804, Since: at(10, 20, 16, 33), Count: 4},
							{User: "bob", Host: "ws-02", Display: ":0", Handle: 401, Since: at(2, 10, 0, 10), Count: 1},
						},
						Waiting: []lmWaiting{{User: "eve", Host: "ws-03", Display: ":0", Version: "2026.0", Handle: 15480, Count: 1}},
					},
				}},
				{Name: "solver", Uncounted: true, Pools: []*lmPool{{Version: "3.1", Expiry: lmNever}}},
				{Name: "mesh", Pools: []*lmPool{{Version: "1.0", Expiry: lmNever, Issued: 1}}},
				{Name: "post", Pools: []*lmPool{{Version: "1.0", Expiry: "1-mar-2026", Issued: 20, Users: []lmUser{
					{User: "kim", Host: "laptop-7", Display: "-", Handle: 77, Since: at(5, 23, 5, 59), Count: 16, Linger: 885098 * time.Second, LingerOf: 1340160 * time.Second},
				}}}},
				{Name: "old_tool", Licensed: 4, Pools: []*lmPool{{Version: "1.0", Expiry: "1-jan-2024"}}},
			}},
			{Name: "other_co", Version: "v1.0", Features: []*lmFeature{{Name: "cad", Pools: []*lmPool{{Version: "1.0", Expiry: lmNever, Issued: 3}}}}},
		},
	}
}

func TestLmstatOutputMatchesTheGoldenFiles(t *testing.T) {
	down := richSystem()
	for _, d := range down.Vendors {
		d.Down = true
	}
	down.Nodes[1].Master = false
	for _, c := range []struct {
		file   string
		system *lmSystem
		view   lmView
	}{
		{"lmstat-a.golden", richSystem(), lmView{}},
		{"lmstat-f.golden", richSystem(), lmView{Feature: "cad"}},
		{"lmstat-vendor.golden", richSystem(), lmView{Vendor: "other_co"}},
		{"lmstat-active.golden", richSystem(), lmView{Active: true}},
		{"lmstat-s.golden", richSystem(), lmView{ServersOnly: true}},
		{"lmstat.golden", richSystem(), lmView{NoFeatures: true}},
		{"lmstat-asec.golden", richSystem(), lmView{Seconds: true}},
		{"lmstat-noleader.golden", down, lmView{}},
	} {
		t.Run(c.file, func(t *testing.T) {
			var out bytes.Buffer
			lmHeading(&out, time.Date(2025, 2, 10, 11, 26, 0, 0, time.UTC))
			writeSystem(&out, c.system, c.view)
			golden(t, c.file, out.String())
		})
	}
	var out bytes.Buffer
	lmHeading(&out, time.Date(2025, 2, 10, 11, 26, 0, 0, time.UTC))
	writeLicenses(&out, []lmLicense{
		{"cad", "2026.0", "acme", 10, "31-dec-2027"}, {"mesh", "1.0", "acme", 1, lmNever},
		{"a_feature_name_longer_than_its_column", "1.0", "acme", 0, lmNever},
	}, false)
	golden(t, "lmstat-i.golden", out.String())
}

func TestLmstatOutputForAComplexClusterCanBeParsed(t *testing.T) {
	var out bytes.Buffer
	writeSystem(&out, richSystem(), lmView{})
	c, err := consumer.Read(out.String())
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Servers) != 3 || c.Servers["node-3"] || !c.Servers["node-1"] {
		t.Errorf("servers %v", c.Servers)
	}
	if len(c.Vendors) != 2 || c.Vendors["acme"] != "v1.0" {
		t.Errorf("vendors %v", c.Vendors)
	}
	want := consumer.SeenFeature{Name: "cad", Issued: 12, Used: 9, Lines: 6, Reserved: 3, Queue: 1}
	if c.Features[0] != want || len(c.Features) != 6 {
		t.Errorf("features %+v, first should be %+v", c.Features, want)
	}
}

// For random cluster states with unusual names, a parser of lmstat output must understand every line, and the lines must add
// up to each feature's header.
func TestLmstatHeaderTotalsMatchTheLinesBelowThem(t *testing.T) {
	names := []string{"ann", "", "Jörg Müller", "a b", "x\ty", "build_farm_01", "a(b)", `q"q`, "10.1.2.3", "дом", ",", "DOM\\ann", ":0"}
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 1))
		name := func() string { return names[rng.IntN(len(names))] }
		s := &lmSystem{Nodes: lmNodes(randomNodes(rng))}
		for i := range 1 + rng.IntN(2) {
			d := &lmVendor{Name: lmVendorName(name() + fmt.Sprint(i)), Version: "v1.2"}
			for k := range rng.IntN(5) {
				f := &lmFeature{Name: lmFeatureName(name() + fmt.Sprint(k)), Uncounted: rng.IntN(6) == 0}
				for range 1 + rng.IntN(3) {
					q := &lmPool{Version: lmVersionOf(name() + "1.0"), Expiry: lmNever, Issued: rng.IntN(9)}
					for range rng.IntN(3) {
						q.Reservations = append(q.Reservations, lmReservation{1 + rng.IntN(3), "GROUP", lmGroup(name())})
					}
					for range rng.IntN(4) {
						q.Users = append(q.Users, lmUser{User: lmUserName(name()), Host: lmHost(name()), Display: lmDisplay(name()),
							Handle: rng.Uint64N(1 << 24), Since: time.Unix(rng.Int64N(2e9), 0).UTC(), Count: 1 + rng.IntN(5)})
					}
					for range rng.IntN(2) {
						q.Waiting = append(q.Waiting, lmWaiting{User: lmUserName(name()), Host: lmHost(name()), Display: lmDisplay(name()),
							Version: lmVersionOf(""), Handle: 7, Count: 1 + rng.IntN(2)})
					}
					f.Pools = append(f.Pools, q)
				}
				d.Features = append(d.Features, f)
			}
			s.Vendors = append(s.Vendors, d)
		}
		var out bytes.Buffer
		writeSystem(&out, s, lmView{})
		if _, err := consumer.Read(out.String()); err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, err, out.String())
		}
	}
}

func randomNodes(rng *rand.Rand) (nodes []nodeInfo) {
	for i := range 1 + rng.IntN(5) {
		addresses := []string{"127.0.0.1:7800", "node-a.example.com:7800", "node_x.example.com:7800", "[::1]:7810", "a.b:1", ""}
		nodes = append(nodes, nodeInfo{name: fmt.Sprintf("node-%d", i+1), address: addresses[rng.IntN(len(addresses))],
			role: []string{"leader", "follower", "unreachable"}[rng.IntN(3)], version: []string{"devel", "v1.2.3", "v0.1.0-rc1+x", ""}[rng.IntN(4)]})
	}
	return nodes
}
