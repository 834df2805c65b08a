package metrics

import (
	"crypto/x509"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
)

// maxPoolSeries limits how many pools are exported individually in /metrics. Each pool has about ten time series, and
// Prometheus handles the resulting total easily. The metric seatkeeper_pools_unlisted counts the pools that are left
// out.
const maxPoolSeries = 1000

// maxMirroredSeries is a separate limit for mirrored pools, because one third-party server can have thousands of features.
const maxMirroredSeries = 10_000

// maxAlarmSeries limits how many alarms of one kind are exported.
const maxAlarmSeries = 1000

// poolMetrics exports metrics from this node's copy of the replicated state. All nodes export the same values, although
// followers can lag. A graph should therefore take the maximum over the nodes, not the sum.
type poolMetrics struct {
	read                                   func(func(*lease.Ledger)) fsm.Status
	source                                 alarms.Source
	total, inUse, reserved, booked, queued *prometheus.Desc
	expiring, expiry, ending               *prometheus.Desc
	sessions, leases, unlisted             *prometheus.Desc
	unleased, applied, info                *prometheus.Desc
	active                                 *prometheus.Desc
}

// NewLedger returns a collector that reads pools, sessions and alarms at each scrape.
func NewLedger(read func(func(*lease.Ledger)) fsm.Status, source alarms.Source) prometheus.Collector {
	pool := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("seatkeeper_pool_"+name, help, []string{"tenant", "vendor", "feature", "version"}, nil)
	}
	whole := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("seatkeeper_"+name, help, nil, nil)
	}
	return &poolMetrics{
		read: read, source: source,
		total:    pool("seats", "Seats that are currently licensed in the pool."),
		inUse:    pool("seats_in_use", "Seats that are currently in use in the pool."),
		reserved: pool("seats_reserved", "Unused seats that are withheld for reservations and bookings."),
		booked:   pool("seats_booked", "Seats that are booked for jobs and not checked out. They are included in `seatkeeper_pool_seats_reserved`."),
		queued:   pool("queued", "Requests in the pool's wait queue."),
		expiring: pool("leases_expiring", "Leases whose heartbeat is overdue and that are in their grace period."),
		expiry:   pool("expiry_timestamp_seconds", "Unix time at which the pool next loses seats to the expiry of an unrenewed license. The series is absent if no seats expire."),
		ending:   pool("seats_ending", "Seats that expire at the time given by `seatkeeper_pool_expiry_timestamp_seconds`."),
		sessions: whole("sessions", "Open sessions."),
		unleased: whole("sessions_unleased", "Sessions that have never had a lease, because their requests were denied or are still queued, including recently closed ones. All tenants without a license share one limit on such sessions."),
		leases:   whole("leases", "Current leases."),
		unlisted: whole("pools_unlisted", "Pools that have no series because the limit of 1,000 pools, or of 10,000 mirrored pools, was reached."),
		active: prometheus.NewDesc("seatkeeper_alarms_active", "1 for each active alarm of any kind, up to the 1,000 most urgent ones of each kind. Only the leader knows all alarms.",
			[]string{"kind", "severity", "subject", "tenant", "feature"}, nil),
		info:    prometheus.NewDesc("seatkeeper_cluster_info", "Always 1. The label gives the ID of this node's cluster.", []string{"cluster_id"}, nil),
		applied: whole("applied_index", "Index of the last log entry that this node has applied."),
	}
}

// Describe implements prometheus.Collector.
func (m *poolMetrics) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.total, m.inUse, m.reserved, m.booked, m.queued, m.expiring, m.expiry, m.ending,
		m.active, m.info, m.sessions, m.unleased, m.leases, m.unlisted, m.applied} {
		to <- d
	}
}

// Collect implements prometheus.Collector. It reads the node's local state, so a scrape does not involve the leader.
func (m *poolMetrics) Collect(to chan<- prometheus.Metric) {
	var reading alarms.Reading
	var sessions, unleased, leases int
	status := m.read(func(ld *lease.Ledger) {
		reading = alarms.Read(ld, alarms.Scope{})
		sessions, leases = ld.Counts()
		unleased, _ = ld.Unleased()
	})
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	gauge(m.applied, float64(status.AppliedIndex))
	gauge(m.sessions, float64(sessions))
	gauge(m.unleased, float64(unleased))
	gauge(m.leases, float64(leases))
	m.collectAlarms(m.source.Facts(reading), gauge)
	if status.ClusterID != "" {
		gauge(m.info, 1, status.ClusterID)
	}
	all := len(reading.Pools)
	pools := withinLimits(reading.Pools)
	gauge(m.unlisted, float64(all-len(pools)))
	// Pools that have the same labels are summed, because Prometheus rejects duplicate series.
	type key struct{ tenant, vendor, feature, version string }
	sums := map[key]*lease.PoolStatus{}
	var order []key
	for i := range pools {
		p := &pools[i]
		k := key{p.Tenant, p.Vendor, p.Feature, p.Version}
		s := sums[k]
		if s == nil {
			sums[k] = p
			order = append(order, k)
			continue
		}
		s.Total += p.Total
		s.InUse += p.InUse
		s.Reserved += p.Reserved
		s.Booked += p.Booked
		s.Queued += p.Queued
		s.Expiring += p.Expiring
		s.Ends = slices.Concat(s.Ends, p.Ends)
	}
	for _, k := range order {
		p := sums[k]
		labels := []string{k.tenant, k.vendor, k.feature, k.version}
		gauge(m.total, float64(p.Total), labels...)
		gauge(m.inUse, float64(p.InUse), labels...)
		gauge(m.reserved, float64(p.Reserved), labels...)
		gauge(m.booked, float64(p.Booked), labels...)
		gauge(m.queued, float64(p.Queued), labels...)
		gauge(m.expiring, float64(p.Expiring), labels...)
		if at, seats := firstEnd(p.Ends); seats > 0 {
			gauge(m.ending, float64(seats), labels...)
			gauge(m.expiry, float64(at)/float64(time.Second/time.Millisecond), labels...)
		}
	}
}

func (m *poolMetrics) collectAlarms(facts *alarms.Facts, gauge func(*prometheus.Desc, float64, ...string)) {
	series := map[string]int{}
	for _, a := range facts.List() {
		series[a.Kind]++
		if series[a.Kind] <= maxAlarmSeries {
			gauge(m.active, 1, a.Kind, a.Severity, a.Subject, a.Tenant, a.Feature)
		}
	}
}

// withinLimits removes the pools that get no series.
func withinLimits(pools []lease.PoolStatus) []lease.PoolStatus {
	installed, mirrored := 0, 0
	return slices.DeleteFunc(pools, func(p lease.PoolStatus) bool {
		if p.External != nil {
			mirrored++
			return mirrored > maxMirroredSeries
		}
		installed++
		return installed > maxPoolSeries
	})
}

func firstEnd(ends []lease.End) (at lease.Date, seats int) {
	for _, e := range ends {
		if at == 0 || e.At < at {
			at = e.At
			seats = 0
		}
		if e.At == at {
			seats += e.Seats
		}
	}
	return at, seats
}

// certificateEnds exports the expiry times of the certificates that this node currently uses.
type certificateEnds struct {
	read func() map[string][]*x509.Certificate // by use
	end  *prometheus.Desc
}

// NewCertificateEnds returns a collector for the expiry times of the certificates in use.
func NewCertificateEnds(read func() map[string][]*x509.Certificate) prometheus.Collector {
	return &certificateEnds{read, prometheus.NewDesc("seatkeeper_tls_certificate_expiry_timestamp_seconds",
		"Unix time at which a certificate expires. The label is `node` for `tls.cert`, `api` for `tls.api_cert`, and `ca` for the CA certificate that expires first. A certificate that the node renews itself is not listed. Without TLS, there are no series.",
		[]string{"use"}, nil)}
}

// Describe implements prometheus.Collector.
func (c *certificateEnds) Describe(to chan<- *prometheus.Desc) { to <- c.end }

// Collect implements prometheus.Collector.
func (c *certificateEnds) Collect(to chan<- prometheus.Metric) {
	for use, list := range c.read() {
		first := slices.MinFunc(list, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		to <- prometheus.MustNewConstMetric(c.end, prometheus.GaugeValue, float64(first.NotAfter.Unix()), use)
	}
}
