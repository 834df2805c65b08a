package agent

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/internal/doctest"
)

func TestTheMetricsReferenceIsCurrent(t *testing.T) {
	metrics := doctest.Metrics{NoLabels: "(none)"}
	if _, err := newMetrics(&metrics, &Agent{}); err != nil {
		t.Fatal(err)
	}
	metrics.Table(t, "../../docs/reference/metrics.md", "agent")
}
