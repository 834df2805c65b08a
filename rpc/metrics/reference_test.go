package metrics_test

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/internal/doctest"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	"github.com/seatkeeper/seatkeeper/rpc/logbuffer"
	"github.com/seatkeeper/seatkeeper/rpc/metrics"
)

func TestTheMetricsReferenceIsCurrent(t *testing.T) {
	const page = "../../docs/reference/metrics.md"
	var pools, api doctest.Metrics
	pools.MustRegister(metrics.NewLedger(nil, alarms.Source{}), metrics.NewMirrors(nil))
	pools.Table(t, page, "pools")

	if _, err := metrics.NewAPI(&api); err != nil {
		t.Fatal(err)
	}
	api.MustRegister(metrics.NewCertificateEnds(nil))
	api.MustRegister(logbuffer.New(0).Metrics()...)
	api.Table(t, page, "api")
}
