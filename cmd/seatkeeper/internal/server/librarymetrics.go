package server

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	metrics "github.com/hashicorp/go-metrics/compat"
	"github.com/prometheus/client_golang/prometheus"
)

// librarySeriesTTL is how long a metric from raft, bolt or memberlist is still exported after its last update. Old
// metrics must expire, because some metrics contain a peer's ID and each rebuilt peer gets a new ID.
const librarySeriesTTL = time.Hour

// sampleBuckets has three buckets per power of ten, from 0.1 to 100,000. The range is wide because go-metrics samples
// have no unit and may be milliseconds, bytes or counts.
var sampleBuckets = prometheus.ExponentialBucketsRange(0.1, 100_000, 19)

// librarySink exports to Prometheus the metrics that raft, bolt and memberlist report through go-metrics. The libraries
// report about a dozen values for each Raft log entry. At that rate, the standard Prometheus sink of go-metrics is too
// slow. In a profile with a single client, the standard sink used 6% of all CPU time. librarySink exports samples as
// histograms, which can be aggregated across nodes.
type librarySink struct {
	mu     sync.RWMutex
	series map[string]*librarySeries // by name and labels
}

// librarySeries is one gauge, counter or histogram.
type librarySeries struct {
	prometheus.Metric
	seen atomic.Int64 // Unix time of the last update, in seconds
}

func newLibrarySink(registry prometheus.Registerer) (*librarySink, error) {
	s := &librarySink{series: map[string]*librarySeries{}}
	return s, registry.Register(s)
}

// SetGauge sets a gauge.
func (s *librarySink) SetGauge(key []string, val float32) { s.SetGaugeWithLabels(key, val, nil) }

// SetGaugeWithLabels sets a gauge.
func (s *librarySink) SetGaugeWithLabels(key []string, val float32, labels []metrics.Label) {
	if g, ok := s.of(key, labels, newLibraryGauge).(prometheus.Gauge); ok {
		g.Set(float64(val))
	}
}

// IncrCounter adds to a counter.
func (s *librarySink) IncrCounter(key []string, val float32) { s.IncrCounterWithLabels(key, val, nil) }

// IncrCounterWithLabels adds to a counter.
func (s *librarySink) IncrCounterWithLabels(key []string, val float32, labels []metrics.Label) {
	if c, ok := s.of(key, labels, newLibraryCounter).(prometheus.Counter); ok {
		c.Add(float64(val))
	}
}

// AddSample records one sample in a histogram.
func (s *librarySink) AddSample(key []string, val float32) { s.AddSampleWithLabels(key, val, nil) }

// AddSampleWithLabels records one sample in a histogram.
func (s *librarySink) AddSampleWithLabels(key []string, val float32, labels []metrics.Label) {
	if h, ok := s.of(key, labels, newLibraryHistogram).(prometheus.Histogram); ok {
		h.Observe(float64(val))
	}
}

// EmitKey does nothing. Prometheus has no matching metric type, and raft, bolt and memberlist never call EmitKey.
func (s *librarySink) EmitKey([]string, float32) {}

func newLibraryGauge(name string, labels prometheus.Labels) prometheus.Metric {
	return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: name, ConstLabels: labels})
}

func newLibraryCounter(name string, labels prometheus.Labels) prometheus.Metric {
	return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: name, ConstLabels: labels})
}

func newLibraryHistogram(name string, labels prometheus.Labels) prometheus.Metric {
	return prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: name, ConstLabels: labels, Buckets: sampleBuckets})
}

func (s *librarySink) of(key []string, labels []metrics.Label, create func(string, prometheus.Labels) prometheus.Metric) prometheus.Metric {
	var buf [128]byte
	id := seriesID(buf[:0], key, labels)
	s.mu.RLock()
	series := s.series[string(id)]
	s.mu.RUnlock()
	if series == nil {
		series = s.add(string(id), key, labels, create)
	}
	series.seen.Store(time.Now().Unix())
	return series.Metric
}

func seriesID(id []byte, key []string, labels []metrics.Label) []byte {
	for _, k := range key {
		id = append(append(id, k...), '_')
	}
	for _, l := range labels {
		id = append(append(append(append(id, ';'), l.Name...), '='), l.Value...)
	}
	return id
}

func (s *librarySink) add(id string, key []string, labels []metrics.Label, create func(string, prometheus.Labels) prometheus.Metric) *librarySeries {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.series[id]; known != nil {
		return known
	}
	s.forget(time.Now()) // expire old series here too, or they would pile up on a node that is never scraped
	constant := prometheus.Labels{}
	for _, l := range labels {
		constant[l.Name] = l.Value
	}
	series := &librarySeries{Metric: create(metricName.Replace(strings.Join(key, "_")), constant)}
	series.seen.Store(time.Now().Unix())
	s.series[id] = series
	return series
}

// metricName replaces the characters that are not allowed in a metric name.
var metricName = strings.NewReplacer(" ", "_", ".", "_", "=", "_", "-", "_", "/", "_")

// The forget method deletes expired series. The caller must hold s.mu.
func (s *librarySink) forget(now time.Time) {
	for id, series := range s.series {
		if now.Unix()-series.seen.Load() > int64(librarySeriesTTL/time.Second) {
			delete(s.series, id)
		}
	}
}

func (s *librarySink) current(now time.Time) []*librarySeries {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forget(now)
	return slices.Collect(maps.Values(s.series))
}

// Describe sends no descriptions, because the series are not known in advance.
func (s *librarySink) Describe(chan<- *prometheus.Desc) {}

// Collect sends all series that have not expired.
func (s *librarySink) Collect(to chan<- prometheus.Metric) {
	for _, series := range s.current(time.Now()) {
		to <- series.Metric
	}
}
