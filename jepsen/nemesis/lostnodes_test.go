//go:build linux

package nemesis

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
	"github.com/seatkeeper/seatkeeper/jepsen/workload"
)

const refusal = "record 7 is missing before record 8"

// mockCluster responds to the probe for two nodes, without a network. Faults stop the node victim.
type mockCluster struct {
	*Nemesis
	victim   *node.Node
	down     atomic.Bool
	injected atomic.Int32
}

func newMockCluster(t *testing.T) *mockCluster {
	m := &mockCluster{victim: &node.Node{Name: "n2", Addr: netip.MustParseAddr("127.0.0.2"), Log: filepath.Join(t.TempDir(), "log")}}
	if err := os.WriteFile(m.victim.Log, []byte("starting\n"+refusal+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := &node.Cluster{Nodes: []*node.Node{{Name: "n1", Addr: netip.MustParseAddr("127.0.0.1")}, m.victim}}
	rec := workload.NewRecorder(history.NewWriter(io.Discard, func() time.Duration { return 0 }), 1)
	probe := &Probe{cluster: c, http: &http.Client{Transport: m}}
	m.Nemesis = New(&World{Cluster: c, Probe: probe, Rec: rec, Log: t.Logf, Progress: t.Logf}, 1)
	return m
}

func (m *mockCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host == m.victim.API() && m.down.Load() {
		return nil, errors.New("connection refused")
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(`{"id": "n1", "term": "1"}`))}, nil
}

// crash returns a kind of fault after which the victim needs the given time to start.
func (m *mockCluster) crash(startup time.Duration) Family {
	return Family{Name: "crash", For: time.Second, begin: func(context.Context, *attempt) (*active, error) {
		return &active{
			nodes: []*node.Node{m.victim},
			make: func(context.Context) error {
				m.injected.Add(1)
				m.down.Store(true)
				return nil
			},
			end: func(context.Context) (bool, string, error) {
				time.AfterFunc(startup, func() { m.down.Store(false) })
				return true, "", nil
			},
		}, nil
	}}
}

// forEachSchedule runs a test for each way to inject several faults of one kind.
func forEachSchedule(t *testing.T, test func(t *testing.T, m *mockCluster, inject func(Family) error)) {
	for _, schedule := range []string{"in sequence", "mixed", "mixed and alone"} {
		t.Run(schedule, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMockCluster(t)
				test(t, m, func(f Family) error {
					if schedule == "in sequence" {
						return m.Once(t.Context(), []Family{f, f, f})
					}
					ctx, cancel := context.WithTimeout(t.Context(), 3*recoverWait)
					defer cancel()
					f.Alone = schedule == "mixed and alone"
					return m.Mixed(ctx, []Family{f}, 1)
				})
			})
		})
	}
}

func TestNoFaultIsInjectedAfterANodeHasNotComeBack(t *testing.T) {
	forEachSchedule(t, func(t *testing.T, m *mockCluster, inject func(Family) error) {
		err := inject(m.crash(time.Hour))
		for _, want := range []string{"f1-crash", "n2", refusal} {
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "n1") {
				t.Errorf("got %v, want an error with %q and without the healthy node", err, want)
			}
		}
		_ = m.Once(t.Context(), []Family{m.crash(0)}) // a long run ends by repeating the faults that had no effect
		if got := m.injected.Load(); got != 1 {
			t.Errorf("%d faults were injected, want 1", got)
		}
	})
}

func TestFaultsContinueAfterANodeHasComeBackSlowly(t *testing.T) {
	forEachSchedule(t, func(t *testing.T, m *mockCluster, inject func(Family) error) {
		if err := inject(m.crash(recoverWait - time.Second)); err != nil || m.injected.Load() < 3 {
			t.Errorf("%d faults were injected: %v", m.injected.Load(), err)
		}
	})
}

func TestNodeThatAnOverlappingFaultKeepsDownIsNotLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMockCluster(t)
		m.claim(&active{nodes: []*node.Node{m.victim}}, &history.Fault{})
		ctx, cancel := context.WithTimeout(t.Context(), 3*recoverWait)
		defer cancel()
		if err := m.Mixed(ctx, []Family{m.crash(time.Hour)}, 1); err != nil || m.injected.Load() < 3 {
			t.Errorf("%d faults were injected: %v", m.injected.Load(), err)
		}
	})
}
