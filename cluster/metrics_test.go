package cluster

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// The alert rule for leader changes needs a counter that exists before the first change and is never reset. A go-metrics
// counter is unsuitable, because it is dropped some time after its last update.
func TestLeadershipCounterStartsAtZeroAndIsNeverReset(t *testing.T) {
	registry := prometheus.NewRegistry()
	m, err := newMetrics(registry)
	if err != nil {
		t.Fatal(err)
	}
	defer m.close()
	for want := range 3 {
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := -1.0
		for _, f := range families {
			if f.GetName() == "seatkeeper_cluster_leaderships_total" {
				got = f.GetMetric()[0].GetCounter().GetValue()
			}
		}
		if got != float64(want) {
			t.Errorf("after %d leaderships, the counter is %v", want, got)
		}
		m.established(fsm.Epoch{Index: uint64(want) + 1})
		m.revoked()
	}
}
