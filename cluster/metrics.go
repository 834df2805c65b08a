package cluster

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// metrics holds this package's Prometheus metrics. The Raft, bolt and memberlist libraries report their metrics through
// go-metrics, which the main program sets up.
type metrics struct {
	reg          prometheus.Registerer
	all          []prometheus.Collector
	proposals    *prometheus.CounterVec
	done         prometheus.Counter // proposals with the outcome "done"
	batch        prometheus.Histogram
	commit       prometheus.Histogram
	queue        prometheus.Gauge
	inFlight     prometheus.Gauge
	epoch        prometheus.Gauge
	leading      prometheus.Gauge
	led          prometheus.Counter
	lost         prometheus.Gauge
	diskFree     prometheus.Gauge
	diskAlarm    prometheus.Gauge
	historyBytes prometheus.Gauge
	healthy      prometheus.Gauge
	tolerance    prometheus.Gauge
	voters       prometheus.Gauge
	differing    prometheus.Gauge
	// unsaved is the size of the log that a restart would replay.
	unsaved prometheus.Gauge
	// The logVersion and understands gauges show the progress of an upgrade.
	logVersion  prometheus.Gauge
	understands prometheus.Gauge
	expired     prometheus.Counter
	verifies    prometheus.Counter
	reads       prometheus.Counter
}

// newMetrics creates the collectors and, unless reg is nil, registers them.
func newMetrics(reg prometheus.Registerer) (*metrics, error) {
	const ns, sub = "seatkeeper", "cluster"
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Namespace: ns, Subsystem: sub, Name: name, Help: help})
	}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub, Name: name, Help: help})
	}
	m := &metrics{
		reg: reg,
		proposals: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub,
			Name: "proposals_total", Help: "Commands that this node proposed to the Raft log, by outcome."}, []string{"outcome"}),
		batch: prometheus.NewHistogram(prometheus.HistogramOpts{Namespace: ns, Subsystem: sub,
			Name: "batch_commands", Help: "Commands per log entry. An entry holds at most 512.", Buckets: prometheus.ExponentialBuckets(1, 2, 10)}),
		commit: prometheus.NewHistogram(prometheus.HistogramOpts{Namespace: ns, Subsystem: sub,
			Name: "commit_seconds", Help: "Time from passing an entry to Raft until it is applied. This includes the fsync on a quorum of the nodes.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2, 16)}),
		queue:        gauge("queue_commands", "Commands that are waiting to be batched into a log entry."),
		inFlight:     gauge("entries_in_flight", "Log entries that were passed to Raft and have not completed yet."),
		epoch:        gauge("epoch", "Log index at which the current leader took over. Only the leader reports it."),
		leading:      gauge("is_leader", "1 while this node is the leader and is ready to serve requests."),
		led:          counter("leaderships_total", "Number of times that this node became the leader."),
		lost:         gauge("lost_seconds", "Time during which the leader could not commit log entries. This time does not count toward lease expiration. The value covers the period since the current leader took over."),
		diskFree:     gauge("disk_free_ratio", "Fraction of the data directory's disk that is free, from 0 to 1."),
		diskAlarm:    gauge("disk_alarm", "1 while the data directory's disk is nearly full. The node then stays the leader only if no other voter has free space."),
		historyBytes: gauge("history_bytes", "Size of the usage history database."),
		healthy:      gauge("healthy", "1 while all members are healthy. Only the leader reports it. Run `seatkeeper operator autopilot state` to find an unhealthy member."),
		tolerance:    gauge("failure_tolerance", "Number of voters that can fail without a loss of quorum. Only the leader reports it."),
		voters:       gauge("voters", "Number of voters. Only the leader reports it."),
		differing:    gauge("ledgers_differing", "Members whose replicated state differed from this node's at the last comparison. The value should be 0. A diverged member exits, and it stays in this count until you remove it from the cluster."),
		unsaved:      gauge("log_unsaved_bytes", "Size of the log entries applied since the last snapshot, which a restart would replay."),
		logVersion:   gauge("log_version", "The cluster's log version, as seen by this node. Every member supports it."),
		understands:  gauge("log_version_understood", "Highest log version that this node's release supports. During an upgrade, it can be higher than the cluster's log version."),
		expired:      counter("expirations_total", "Expirations that this node proposed to the Raft log."),
		verifies:     counter("verifies_total", "Leadership checks performed for consistent reads. Concurrent reads share one check."),
		reads:        counter("reads_total", "Consistent reads that this node attempted."),
	}
	m.done = m.proposals.WithLabelValues("done")
	m.all = []prometheus.Collector{m.proposals, m.batch, m.commit, m.queue, m.inFlight, m.epoch, m.leading, m.led, m.lost, m.diskFree,
		m.diskAlarm, m.historyBytes, m.healthy, m.tolerance, m.voters, m.differing, m.unsaved, m.logVersion,
		m.understands, m.expired, m.verifies, m.reads}
	if reg == nil {
		return m, nil
	}
	for i, c := range m.all {
		if err := reg.Register(c); err != nil {
			for _, done := range m.all[:i] {
				reg.Unregister(done)
			}
			return nil, err
		}
	}
	return m, nil
}

// close unregisters the collectors, so that a node can be started again in the same process.
func (m *metrics) close() {
	if m.reg == nil {
		return
	}
	for _, c := range m.all {
		m.reg.Unregister(c)
	}
}

func (m *metrics) established(e fsm.Epoch) {
	m.epoch.Set(float64(e.Index))
	m.leading.Set(1)
	m.led.Inc()
}

func (m *metrics) revoked() {
	m.epoch.Set(0)
	m.leading.Set(0)
	m.queue.Set(0)
	m.lost.Set(0)
	m.healthy.Set(0)
	m.tolerance.Set(0)
	m.voters.Set(0)
}

// countFailed counts n proposed commands that failed with err.
func (m *metrics) countFailed(err error, n int) {
	label := "not_applied"
	switch nl := (*NotLeaderError)(nil); {
	case errors.As(err, &nl):
		label = "not_leader"
	case errors.Is(err, ErrOverloaded):
		label = "overloaded"
	case errors.Is(err, ErrUnknown):
		label = "unknown"
	case errors.Is(err, ErrTooLarge):
		label = "too_large"
	}
	m.proposals.WithLabelValues(label).Add(float64(n))
}
