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
			Help: "Completed requests, by path and HTTP status."}, []string{"path", "status"}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: "refused_total",
			Help: "Requests that were refused because a limit was reached. The limit is `sessions`, `sessions_per_user`, `connections`, `in_flight` or `waiting`."}, []string{"limit"}),
		ended: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: "ended_total",
			Help: "Closed sessions, by reason."}, []string{"why"}),
		resumed: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: "resumed_total",
			Help: "Attempts at startup to resume sessions from the agent's previous run, by outcome."}, []string{"outcome"}),
		lost: prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: "lost_total",
			Help: "Leases that were lost while their session was still open."}),
		writes: prometheus.NewHistogram(prometheus.HistogramOpts{Namespace: ns, Subsystem: sub, Name: "state_write_seconds",
			Help: "Time to write one session to the state directory, including the fsync.", Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14)}),
	}
	gauge := func(name, help string, read func() int) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: ns, Subsystem: sub, Name: name, Help: help},
			func() float64 { return float64(read()) })
	}
	for _, c := range []prometheus.Collector{m.requests, m.refused, m.ended, m.resumed, m.lost, m.writes,
		gauge("sessions", "Open sessions. The setting `agent.sessions` limits them.", func() int { return a.counts().Sessions }),
		gauge("sessions_resuming", "Sessions that are waiting for the cluster's confirmation after an agent restart.", func() int { return a.counts().Resuming }),
		gauge("leases", "Leases that are currently valid.", func() int { return a.counts().Leases }),
		gauge("connections", "Open connections on the agent's socket. The setting `agent.connections` limits them.", a.conns.count),
		gauge("in_flight", "Requests that the agent is handling. The setting `agent.in_flight` limits them.", a.calls.count),
		gauge("waiting", "Requests that are waiting for seats or watching for a change. The setting `agent.waiting` limits them.", a.waits.count),
	} {
		if err := reg.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}
