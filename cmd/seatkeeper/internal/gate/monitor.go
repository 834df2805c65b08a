package gate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// A monitor holds the health and the metrics of all namespaces. docs/reference/metrics.md lists the metrics.
type monitor struct {
	registry                         *prometheus.Registry
	active                           prometheus.Gauge
	up, wholeJobs, waiting, bookings *prometheus.GaugeVec
	failures, evictions              *prometheus.CounterVec

	mu      sync.Mutex
	health  map[string]error // by scope
	standby bool
}

// scopeOf returns the name of a watched namespace in metrics and logs. The label is not called "namespace", because
// Prometheus uses that label for the namespace in which the gate runs.
func scopeOf(namespace string) string { return cmp.Or(namespace, "*") }

var errStarting = errors.New("starting")

func newMonitor(namespaces []string) *monitor {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	gauge := func(name, help string) *prometheus.GaugeVec {
		return promauto.With(registry).NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, []string{"scope"})
	}
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return promauto.With(registry).NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	m := &monitor{registry: registry, health: map[string]error{},
		active:    promauto.With(registry).NewGauge(prometheus.GaugeOpts{Name: "seatkeeper_gate_active", Help: "1 if this replica manages pods, and 0 if it is on standby."}),
		up:        gauge("seatkeeper_gate_up", "1 if the gate can use both Kubernetes and Seatkeeper, and otherwise 0."),
		wholeJobs: gauge("seatkeeper_gate_whole_jobs", "1 if the gate may watch Jobs, and 0 if it books all seats pod by pod."),
		waiting:   gauge("seatkeeper_gate_waiting", "Pods and whole Jobs that have no booking."),
		bookings:  gauge("seatkeeper_gate_bookings", "Pods and whole Jobs that have a booking."),
		failures:  counter("seatkeeper_gate_failures_total", "Failed operations. The operation is `patch`, `evict`, `event`, or `sync` for a failure that affects the whole scope.", "scope", "operation"),
		evictions: counter("seatkeeper_gate_evictions_total", "Pods that were evicted because they did not start.", "scope"),
	}
	for _, namespace := range namespaces {
		scope := scopeOf(namespace)
		m.health[scope] = errStarting
		m.up.WithLabelValues(scope)
		m.evictions.WithLabelValues(scope)
		for _, operation := range []string{"sync", "patch", "evict", "event"} {
			m.failures.WithLabelValues(scope, operation)
		}
	}
	return m
}

// The report method records the result of the latest attempt to process a namespace.
func (m *monitor) report(scope string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.health[scope] = err
	if err == nil {
		m.up.WithLabelValues(scope).Set(1)
		return
	}
	m.countFailure(scope)
}

func (m *monitor) countFailure(scope string) {
	m.up.WithLabelValues(scope).Set(0)
	m.failures.WithLabelValues(scope, "sync").Inc()
}

// The activate method records that this replica has begun to manage pods.
func (m *monitor) activate() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.standby = false
	m.active.Set(1)
	for scope := range m.health {
		m.health[scope] = errStarting
		m.up.WithLabelValues(scope).Set(0)
	}
}

// The standBy method records that this replica does not manage pods. The error says why it could not take over. A
// working standby reports no gauges for the namespaces, because its values would hide a failing leader from the alerts.
func (m *monitor) standBy(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.standby = true
	m.active.Set(0)
	for _, gauge := range []*prometheus.GaugeVec{m.wholeJobs, m.waiting, m.bookings} {
		gauge.Reset()
	}
	for scope := range m.health {
		m.health[scope] = err
		if err == nil {
			m.up.DeleteLabelValues(scope)
		} else {
			m.countFailure(scope)
		}
	}
}

func (m *monitor) handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{}))
	// Liveness does not depend on other servers, because restarting the gate would not repair them.
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", m.serveReadiness)
	return mux
}

// serveReadiness succeeds if any namespace works, so that one deleted namespace cannot block a rollout of the gate. A
// standby is ready too, because a rollout waits for the new replica before it stops the leader.
func (m *monitor) serveReadiness(w http.ResponseWriter, _ *http.Request) {
	m.mu.Lock()
	health, working := maps.Clone(m.health), "ok"
	if m.standby {
		working = "standby"
	}
	m.mu.Unlock()
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if !slices.Contains(slices.Collect(maps.Values(health)), nil) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	for _, scope := range slices.Sorted(maps.Keys(health)) {
		if err := health[scope]; err != nil {
			fmt.Fprintf(w, "%s: %v\n", scope, err)
		} else {
			fmt.Fprintf(w, "%s: %s\n", scope, working)
		}
	}
}
