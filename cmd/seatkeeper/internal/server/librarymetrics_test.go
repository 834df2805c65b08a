package server

import (
	"testing"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// gatherMetric returns the metric family with the given name from a registry, or nil if there is none.
func gatherMetric(t *testing.T, registry *prometheus.Registry, name string) *dto.MetricFamily {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f
		}
	}
	return nil
}

func TestRaftLibraryMetricsAreExportedToPrometheusAndIdleSeriesExpire(t *testing.T) {
	registry := prometheus.NewRegistry()
	sink, err := newLibrarySink(registry)
	if err != nil {
		t.Fatal(err)
	}
	to := func(peer string) []metrics.Label { return []metrics.Label{{Name: "peer_id", Value: peer}} }
	key := []string{"seatkeeper", "raft", "append.entries"}
	for range 3 {
		sink.AddSampleWithLabels(key, 0.5, to("a"))
	}
	sink.AddSampleWithLabels(key, 2000, to("b"))
	sink.AddSample([]string{"seatkeeper", "raft", "apply"}, 7)
	sink.IncrCounter([]string{"seatkeeper", "raft", "starts"}, 2)
	sink.IncrCounter([]string{"seatkeeper", "raft", "starts"}, 1)
	sink.SetGauge([]string{"seatkeeper", "raft", "peers"}, 2)
	sink.SetGauge([]string{"seatkeeper", "raft", "peers"}, 1)
	sink.AddSample([]string{"seatkeeper", "raft", "peers"}, 5) // the sink drops this sample, because the metric is a gauge

	f := gatherMetric(t, registry, "seatkeeper_raft_append_entries")
	if f.GetType() != dto.MetricType_HISTOGRAM || len(f.GetMetric()) != 2 {
		t.Fatalf("the samples are exported as %v", f)
	}
	for _, m := range f.GetMetric() {
		count, sum := uint64(3), 1.5
		if m.GetLabel()[0].GetValue() == "b" {
			count, sum = 1, 2000
		}
		if h := m.GetHistogram(); h.GetSampleCount() != count || h.GetSampleSum() != sum {
			t.Errorf("%s: %d samples, sum %v", m.GetLabel()[0].GetValue(), h.GetSampleCount(), h.GetSampleSum())
		}
	}
	if f := gatherMetric(t, registry, "seatkeeper_raft_apply"); f.GetMetric()[0].GetHistogram().GetSampleSum() != 7 {
		t.Errorf("a sample without labels is exported as %v", f)
	}
	if f := gatherMetric(t, registry, "seatkeeper_raft_starts"); f.GetMetric()[0].GetCounter().GetValue() != 3 {
		t.Errorf("a counter is exported as %v", f)
	}
	if f := gatherMetric(t, registry, "seatkeeper_raft_peers"); f.GetMetric()[0].GetGauge().GetValue() != 1 {
		t.Errorf("a gauge is exported as %v", f)
	}

	// The series of a removed peer must expire, so that it is no longer exported and no longer uses memory.
	if n := len(sink.current(time.Now().Add(librarySeriesTTL - time.Minute))); n != 5 {
		t.Errorf("%d series are left before the TTL has passed, want 5", n)
	}
	for _, h := range sink.series { // simulate that the TTL has passed without a scrape
		h.seen.Add(-int64(librarySeriesTTL/time.Second) - 60)
	}
	sink.AddSampleWithLabels(key, 1, to("c"))
	if n := len(sink.series); n != 1 {
		t.Errorf("%d series are left after a new one was added, want 1", n)
	}
	if n := len(sink.current(time.Now().Add(librarySeriesTTL + time.Minute))); n != 0 {
		t.Errorf("%d series are left after the TTL has passed, want 0", n)
	}
	sink.AddSampleWithLabels(key, 1, to("a"))
	if m := gatherMetric(t, registry, "seatkeeper_raft_append_entries").GetMetric(); len(m) != 1 || m[0].GetHistogram().GetSampleCount() != 1 {
		t.Errorf("a series that returns after it expired is exported as %v", m)
	}
}

// Libraries record about a dozen metrics for each Raft log entry and node. That is cheap only if recording creates no garbage.
func TestRecordingALibraryMetricDoesNotAllocate(t *testing.T) {
	sink, err := newLibrarySink(prometheus.NewRegistry())
	if err != nil {
		t.Fatal(err)
	}
	key, labels := []string{"seatkeeper", "raft", "boltdb", "storeLogs"}, []metrics.Label{{Name: "peer_id", Value: "n1-0a1b2c3d"}}
	counter, gauge := []string{"seatkeeper", "raft", "appendEntries", "logs"}, []string{"seatkeeper", "raft", "saturation"}
	if n := testing.AllocsPerRun(100, func() {
		sink.AddSampleWithLabels(key, 1.5, labels)
		sink.IncrCounterWithLabels(counter, 1, labels)
		sink.SetGauge(gauge, 0.5)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
