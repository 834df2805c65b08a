package metrics

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// API holds the metrics for calls, connections and admission control.
type API struct {
	methods            sync.Map // method name to *Method
	requests           *prometheus.CounterVec
	refused            *prometheus.CounterVec
	seconds            *prometheus.HistogramVec
	InFlight           prometheus.Gauge
	Waiting            prometheus.Gauge
	Connections        prometheus.Gauge
	ConnectionsRefused prometheus.Counter
	ConnectionsDrained *prometheus.CounterVec
	Handshakes         *prometheus.CounterVec
	HandshakesQueued   prometheus.Gauge
	HandshakesRefused  prometheus.Counter
	HandshakesFailed   prometheus.Counter
	Bugs               prometheus.Counter
	Renewed            prometheus.Counter
	Streams            prometheus.Gauge
	SlowStreams        prometheus.Counter
	StalledCallers     prometheus.Counter
	Overloaded         *prometheus.CounterVec
	Queued             *prometheus.GaugeVec
	Held               prometheus.Gauge
	Rests              prometheus.Counter
	Tenants            prometheus.Gauge
	Strangers          prometheus.Counter
}

// NewAPI creates the API metrics and registers them with r.
func NewAPI(r prometheus.Registerer) (*API, error) {
	const ns, sub = "seatkeeper", "rpc"
	m := &API{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: ns,
			Subsystem: sub,
			Name:      "requests_total",
			Help:      "Completed API calls, by method and gRPC status code. A call on a pipeline counts as the equivalent single call.",
		}, []string{"method", "code"}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub,
			Name: "refused_total", Help: "Refused API calls, by reason."}, []string{"reason"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: ns, Subsystem: sub,
			Name: "request_seconds", Help: "Duration of API calls, including any wait for seats.",
			Buckets: []float64{.0005, .001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10}}, []string{"method"}),
		InFlight: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: ns, Subsystem: sub,
			Name: "in_flight", Help: "API calls that are running or waiting."}),
		Waiting: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: ns, Subsystem: sub,
			Name: "waiting", Help: "Checkout and booking requests that are waiting for seats on this node."}),
		Connections: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: ns, Subsystem: sub,
			Name: "connections", Help: "Open connections on the API port."}),
		ConnectionsRefused: prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub,
			Name: "connections_refused_total", Help: "Connections that the node closed because it had reached the connection limit. These connections had not yet made an authenticated call."}),
		ConnectionsDrained: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: ns,
			Subsystem: sub,
			Name:      "connections_drained_total",
			Help:      "Connections that were closed gracefully. The reason is `limit` if there were too many connections, or `no_leader` if the client's calls did not reach the leader.",
		},
			[]string{"reason"}),
		Handshakes: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: ns, Subsystem: sub,
			Name: "tls_handshakes_total", Help: "Completed TLS handshakes. The label is `true` if the client resumed an earlier session."}, []string{"resumed"}),
		HandshakesQueued: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: ns, Subsystem: sub,
			Name: "tls_handshakes_queued", Help: "TLS handshakes that are waiting for their turn."}),
		HandshakesRefused: prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub,
			Name: "tls_handshakes_refused_total", Help: "TLS handshakes that were refused, or abandoned by their clients, because too many clients were connecting at once."}),
		HandshakesFailed: prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub,
			Name: "tls_handshakes_failed_total", Help: "Failed TLS handshakes, for example because a client used plain text or had a missing or invalid certificate."}),
		Bugs: prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub,
			Name: "bugs_total", Help: "API calls that triggered a bug in the server. Each one is logged."}),
		Renewed: prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub,
			Name: "heartbeats_total", Help: "Session heartbeats that were replicated, whether they arrived individually, on a pipeline or in a batch."}),
		Streams: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: ns, Subsystem: sub,
			Name: "pipelines", Help: "Open pipelines."}),
		SlowStreams: prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub,
			Name: "pipelines_slow_total", Help: "Pipelines that were closed because the client stopped reading responses."}),
		StalledCallers: prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub,
			Name: "stalled_callers_total", Help: "Callers that the node has cut off because they left requests unfinished or responses unread, or kept one of its last connections. The log names one such caller per minute."}),
		Overloaded: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: ns,
			Subsystem: sub,
			Name:      "overloaded_total",
			Help:      "API calls that were refused because of load. The class is `keep` (heartbeats and check-ins), `ask` (checkouts) or `read`. The limit is `tenant`, `client`, `connection`, `node` or `strangers` (unknown tenants) for a limit on requests in flight, `held` if the node was already delaying the maximum number of early retries, `waiter` if a busy node asked a waiting checkout to return later, or `wait` if the call timed out while it waited for a concurrency slot.",
		},
			[]string{"class", "limit"}),
		Held: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: ns, Subsystem: sub,
			Name: "held", Help: "API calls that the node is delaying because their client retried before its `Retry-After` time."}),
		Rests: prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub,
			Name: "rests_total", Help: "Number of times that a busy tenant or client was briefly throttled to protect another tenant or client with little traffic."}),
		Tenants: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: ns, Subsystem: sub,
			Name: "active_tenants", Help: "Tenants that needed a concurrency slot in the last 100 ms, which heartbeats and check-ins normally do not. While more than one tenant is active, each gets fewer concurrency slots."}),
		Strangers: prometheus.NewCounter(prometheus.CounterOpts{Namespace: ns, Subsystem: sub,
			Name: "strangers_total", Help: "API calls for unknown tenants, which have no license and no access token. These tenants share one concurrency limit."}),
	}
	m.Queued = prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: ns, Subsystem: sub,
		Name: "queued", Help: "API calls that are waiting for a concurrency slot, by class, as in `seatkeeper_rpc_overloaded_total`."}, []string{"class"})
	for _, c := range []prometheus.Collector{m.requests, m.refused, m.seconds, m.InFlight, m.Waiting,
		m.Connections, m.ConnectionsRefused, m.ConnectionsDrained, m.Handshakes, m.HandshakesQueued, m.HandshakesRefused, m.HandshakesFailed,
		m.Bugs, m.Renewed, m.Streams, m.SlowStreams, m.StalledCallers, m.Overloaded, m.Queued, m.Held, m.Rests, m.Tenants, m.Strangers} {
		if err := r.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// Method caches the metrics of one method. Looking up the metrics by label on every call would cost more than the rest
// of the interceptor.
type Method struct {
	Done    prometheus.Counter
	Seconds prometheus.Observer
}

// Of returns the metrics of a method. The cache has at most one entry for each API method.
func (m *API) Of(method string) *Method {
	if x, ok := m.methods.Load(method); ok {
		return x.(*Method)
	}
	x, _ := m.methods.LoadOrStore(method, &Method{
		Done: m.requests.WithLabelValues(method, apierror.CodeName(codes.OK)), Seconds: m.seconds.WithLabelValues(method)})
	return x.(*Method)
}

// Answered records the duration and result of one call. The status is nil if the call succeeded. The label values are
// bounded, because methods and reasons both come from fixed sets.
func (m *API) Answered(method string, st *status.Status, took time.Duration) {
	m.Of(method).Seconds.Observe(took.Seconds())
	m.Ended(method, st)
}

// Ended records the result of a call or stream.
func (m *API) Ended(method string, st *status.Status) {
	if st == nil {
		m.Of(method).Done.Inc()
		return
	}
	p, _ := apierror.Details(st)
	m.Failed(method, st.Code(), p)
}

// Failed counts a call that failed. The problem details may be nil.
func (m *API) Failed(method string, code codes.Code, p *pb.Problem) {
	m.requests.WithLabelValues(method, apierror.CodeName(code)).Inc()
	if p != nil {
		m.refused.WithLabelValues(p.Reason).Inc()
	}
}
