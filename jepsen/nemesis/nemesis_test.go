//go:build linux

package nemesis

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/network"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

func attemptOn(t *testing.T, nodes int, seed uint64) *attempt {
	t.Helper()
	c := &node.Cluster{Switch: network.NewSwitch(seed)}
	t.Cleanup(func() { _ = c.Switch.Close() })
	for i := range nodes {
		c.Nodes = append(c.Nodes, &node.Node{Name: string(rune('a' + i))})
	}
	return &attempt{World: &World{Cluster: c}, rng: rand.New(rand.NewPCG(seed, 0)), name: "test", free: c.Nodes}
}

func TestEveryFaultTypeHasItsRequiredFieldsAndAUniqueName(t *testing.T) {
	seen := map[string]bool{}
	for _, f := range All() {
		if seen[f.Name] || f.Name == "" || f.For <= 0 || f.begin == nil {
			t.Errorf("family %+v", f)
		}
		seen[f.Name] = true
	}
	if _, err := Named("kill", "no-such-fault"); err == nil {
		t.Error("an unknown family was accepted")
	}
}

// claimed registers an active fault with the fault injector (Nemesis) and returns the fault's record for the history.
func claimed(n *Nemesis, a *active) (f history.Fault) {
	n.claim(a, &f)
	return f
}

// reachableCounts returns for each node the number of other nodes that it can still reach.
func reachableCounts(r rules, nodes []*node.Node) map[string]int {
	left := map[string]int{}
	for _, x := range nodes {
		for _, y := range nodes {
			if x != y && !r[network.Link{From: x.Name, To: y.Name}].Cut {
				left[x.Name]++
			}
		}
	}
	return left
}

func ringOf(a *attempt) rules {
	r := rules{}
	ring(r, a.shuffled())
	return r
}

func TestRingPartitionLetsEveryNodeReachAQuorumButNotAllNodes(t *testing.T) {
	for _, n := range []int{5, 7} {
		for seed := range uint64(20) {
			a := attemptOn(t, n, seed)
			for name, k := range reachableCounts(ringOf(a), a.Cluster.Nodes) {
				if k+1 < n/2+1 || k+1 == n {
					t.Errorf("%d nodes, seed %d: %s sees %d others", n, seed, name, k)
				}
			}
		}
	}
	a := attemptOn(t, 3, 1)
	if cut := len(ringOf(a)); cut != 2 {
		t.Errorf("with three nodes, %d links are cut, want one pair in both directions", cut)
	}
}

func TestNetworkPartitionCutsOnlyLinksBetweenItsTwoSides(t *testing.T) {
	a := attemptOn(t, 5, 1)
	list := a.Cluster.Nodes
	r := rules{}
	r.split(list[:2], list[2:])
	for _, x := range list {
		for _, y := range list {
			same := slices.Contains(list[:2], x) == slices.Contains(list[:2], y)
			if got := r[network.Link{From: x.Name, To: y.Name}].Cut; x != y && got == same {
				t.Errorf("%s to %s: cut %v", x.Name, y.Name, got)
			}
		}
	}
}

func TestFaultRecordSaysWhetherTheFaultCausesQuorumLoss(t *testing.T) {
	a := attemptOn(t, 3, 1)
	a.Cluster.Options.Nodes = 3
	n := New(a.World, 1)
	first := &active{nodes: a.free[:1], down: a.free[:1]}
	second := &active{nodes: a.free[1:2], down: a.free[1:2]}
	if f := claimed(n, first); f.NoMajority {
		t.Error("one of three nodes is down, but the fault is marked as quorum loss")
	}
	if f := claimed(n, second); !f.NoMajority {
		t.Error("two of three nodes are down, but the fault is not marked as quorum loss")
	}
	n.release(first)
	if f := claimed(n, &active{}); f.NoMajority {
		t.Error("a node that works again still counts as down")
	}
}

func TestUndoingInjectedBitFlipsKeepsEveryPageThatTheServerWrote(t *testing.T) {
	const page = 4096
	path := filepath.Join(t.TempDir(), "file")
	before := bytes.Repeat([]byte("a"), 3*page+page/2)
	if err := os.WriteFile(path, before, 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := flipBits(attemptOn(t, 1, 3), path)
	if err != nil {
		t.Fatal(err)
	}
	for damaged := range slices.Chunk(c.is, page) {
		if bytes.Count(damaged, []byte("a")) == len(damaged) {
			t.Fatal("the test needs damage in every page")
		}
	}
	// The server writes a record to the second page. The record happens to have the damaged values at the damaged offsets.
	record := bytes.ReplaceAll(c.is[page:2*page], []byte("a"), []byte("z"))
	if err := os.WriteFile(path, slices.Concat(c.is[:page], record, c.is[2*page:]), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.repair(); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(path)
	if err != nil || len(got) != len(before) {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
	if !bytes.Equal(got[page:2*page], record) {
		t.Error("the repair changed the server's new record")
	}
	if !bytes.Equal(got[:page], before[:page]) || !bytes.Equal(got[2*page:], before[2*page:]) {
		t.Error("the repair left damage in a page that the server has not written")
	}
}

func TestTruncatedFileIsRestoredOnlyIfTheServerHasNotWrittenToIt(t *testing.T) {
	for found, want := range map[string]string{"abcd": "abcdefgh", "abcdXY": "abcdXY", "ab": "ab"} {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte("abcdefgh"), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := truncate(nil, path)
		if err := errors.Join(err, os.WriteFile(path, []byte(found), 0o600), c.repair()); err != nil {
			t.Fatal(err)
		}
		if got, _ := os.ReadFile(path); string(got) != want {
			t.Errorf("the repair changed %q to %q, want %q", found, got, want)
		}
	}
}

func TestFileThatTheServerHasDeletedNeedsNoRepair(t *testing.T) {
	if err := (change{path: filepath.Join(t.TempDir(), "deleted", "state.bin")}).repair(); err != nil {
		t.Error(err)
	}
}

func TestFaultTypesThatNeverTookEffectAreListedAsHarmless(t *testing.T) {
	stop := func(family string, bit bool) Event {
		return Event{F: history.FStop, Fault: &history.Fault{Family: family, Bit: bit}}
	}
	n := &Nemesis{events: []Event{stop("a", false), stop("b", false), stop("b", true), stop("c", true), stop("c", false), {F: "note", Note: "x"}}}
	var names []string
	for _, f := range n.Harmless([]Family{{Name: "a"}, {Name: "b"}, {Name: "c"}, {Name: "never made"}}) {
		names = append(names, f.Name)
	}
	if !slices.Equal(names, []string{"a"}) {
		t.Errorf("families without effect: %v", names)
	}
}

func TestFaultTypeThatCouldNotBeInjectedIsListedForRetry(t *testing.T) {
	n := New(&World{Progress: t.Logf, Rec: workload.NewRecorder(history.NewWriter(io.Discard, func() time.Duration { return 0 }), 1)}, 1)
	families := []Family{{Name: "a", Needs: func(*World) string { return "not yet" }}}
	if err := n.Mixed(t.Context(), families, 2); err != nil {
		t.Fatal(err)
	}
	if again := n.Harmless(families); len(again) != 1 {
		t.Errorf("%d kinds of fault are tried again, want 1", len(again))
	}
}

func TestFaultLastsLongerIfClientsHaveStartedTooFewOperations(t *testing.T) {
	for required, want := range map[int]time.Duration{0: 0, 5: operationsWait} {
		synctest.Test(t, func(t *testing.T) {
			rec := workload.NewRecorder(history.NewWriter(io.Discard, func() time.Duration { return 0 }), 1)
			n := New(&World{Cluster: &node.Cluster{}, Probe: &Probe{}, Rec: rec, MinOperations: required, Log: t.Logf, Progress: t.Logf}, 1)
			fault := &active{
				make: func(context.Context) error { return nil },
				end:  func(context.Context) (bool, string, error) { return true, "", nil },
			}
			end, err := n.begin(t.Context(), Family{begin: func(context.Context, *attempt) (*active, error) { return fault, nil }}, nil)
			if err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			end()
			if took := time.Since(began); took != want {
				t.Errorf("with %d required operations, the fault was extended by %v, want %v", required, took, want)
			}
		})
	}
}
