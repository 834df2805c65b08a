package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

type mirrorAges struct {
	read func(func(*lease.Ledger)) fsm.Status
	age  *prometheus.Desc
}

// NewMirrors returns a collector for the age of each mirror's last report. The age keeps growing even if no mirror
// process is running.
func NewMirrors(read func(func(*lease.Ledger)) fsm.Status) prometheus.Collector {
	return &mirrorAges{read, prometheus.NewDesc("seatkeeper_mirror_report_age_seconds",
		"Time since the third-party license server last responded to its mirror.", []string{"tenant", "mirror"}, nil)}
}

func (c *mirrorAges) Describe(to chan<- *prometheus.Desc) { to <- c.age }

func (c *mirrorAges) Collect(to chan<- prometheus.Metric) {
	var list []lease.MirrorStatus
	c.read(func(ld *lease.Ledger) { list = ld.Mirrors("") })
	for _, m := range list {
		to <- prometheus.MustNewConstMetric(c.age, prometheus.GaugeValue, m.ReportAge.Seconds(), m.Tenant, m.Name)
	}
}
