package agent

import "github.com/prometheus/client_golang/prometheus"

// metrics holds the agent's Prometheus metrics, which docs/reference/metrics.md lists.
type metrics struct {
	requests *prometheus.CounterVec
	refused  *prometheus.CounterVec
	ended    *prometheus.CounterVec
	resumed  *prometheus.CounterVec
	lost     prometheus.Counter
	writes   prometheus.Histogram
}

func newMetrics(reg prometheus.Registerer, a *Agent) (*metrics, error) {
	const ns, sub = "seatkeeper", "agent"
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: "requests_total",
			Help: "requests handled by the agent, by path and HTTP status"}, []string{"path", "status"}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: "refused_total",
			Help: "requests rejected because an agent limit was reached, by limit"}, []string{"limit"}),
		ended: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: "ended_total",
			Help: "sessions closed, by reason"}, []string{"why"}),
		resumed: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: "resumed_total",
			Help: "sessions from the previous run that the agent tried to resume at startup, by outcome"}, []string{"outcome"}),
		lost: prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: "lost_total",
			Help: "leases that were lost while their session was still open"}),
		writes: prometheus.NewHistogram(prometheus.HistogramOpts{Namespace: ns, Subsystem: sub, Name: "state_write_seconds",
			Help: "time to write one session to the state directory, including fsync", Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14)}),
	}
	gauge := func(name, help string, read func() int) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: ns, Subsystem: sub, Name: name, Help: help},
			func() float64 { return float64(read()) })
	}
	for _, c := range []prometheus.Collector{m.requests, m.refused, m.ended, m.resumed, m.lost, m.writes,
		gauge("sessions", "open sessions", func() int { return a.counts().Sessions }),
		gauge("sessions_resuming", "sessions that are still being resumed after a restart of the agent", func() int { return a.counts().Resuming }),
		gauge("leases", "leases that are currently valid", func() int { return a.counts().Leases }),
		gauge("connections", "open client connections", a.conns.count),
		gauge("in_flight", "requests being handled", a.calls.count),
		gauge("waiting", "requests that are waiting for seats or watching for a change", a.waits.count),
	} {
		if err := reg.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}
