package gate

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/internal/doctest"
)

func TestTheMetricsReferenceIsCurrent(t *testing.T) {
	metrics := doctest.Metrics{NoLabels: "(none)"}
	metrics.MustRegister(newMonitor(nil).registry)
	metrics.Table(t, "../../../../docs/reference/metrics.md", "gate")
}
