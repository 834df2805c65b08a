package server

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

func TestMalformedOpenTelemetryVariableCausesOnlyAWarning(t *testing.T) {
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "team=a,broken")
	collector := httptest.NewServer(nil)
	defer collector.Close()
	var log strings.Builder
	tracer, flush := StartTracing(t.Context(), &config.Tracing{OTLPEndpoint: collector.URL}, "n", hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn}))
	if flush(); tracer == nil || !strings.Contains(log.String(), "[broken]") {
		t.Errorf("tracer %v, log %q", tracer, log.String())
	}
}
