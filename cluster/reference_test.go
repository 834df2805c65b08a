package cluster

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/internal/doctest"
)

func TestTheMetricsReferenceIsCurrent(t *testing.T) {
	var metrics doctest.Metrics
	if _, err := newMetrics(&metrics); err != nil {
		t.Fatal(err)
	}
	if _, _, err := transport.NewMetrics(&metrics); err != nil {
		t.Fatal(err)
	}
	metrics.Table(t, "../docs/reference/metrics.md", "cluster")
}
