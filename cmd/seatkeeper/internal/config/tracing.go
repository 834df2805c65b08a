package config

import (
	"math"
	"net/url"
	"time"
)

// Tracing configures the export of OpenTelemetry traces. The standard OTEL_* environment variables also work, but
// these settings take precedence.
type Tracing struct {
	// OTLPEndpoint is the host:port or URL of a collector for OTLP over gRPC. If neither this setting nor
	// OTEL_EXPORTER_OTLP_ENDPOINT is set, tracing is disabled and has no overhead.
	OTLPEndpoint string `yaml:"otlp_endpoint"`
	// SampleRatio is the fraction of calls, from 0 to 1, that start a new trace on this node. Calls that already belong
	// to a trace follow the caller's sampling decision.
	SampleRatio float64 `yaml:"sample_ratio"`
	// Insecure disables TLS for the connection to the collector.
	Insecure bool `yaml:"insecure"`
}

const (
	// defaultSampleRatio traces one call in a hundred, which is enough to show where time is spent. Tracing every
	// call of a busy cluster would flood the collector.
	defaultSampleRatio = 0.01
	// TraceFlush limits how long a stopping node spends sending its remaining spans.
	TraceFlush = time.Second
	// TraceQueue limits the spans that are waiting to be sent. Spans beyond the limit are dropped, because clients
	// could otherwise make the node buffer any number of spans.
	TraceQueue = 2048
)

func (c *Tracing) validate(bad func(key, format string, args ...any)) {
	if math.IsNaN(c.SampleRatio) || c.SampleRatio < 0 || c.SampleRatio > 1 {
		bad("tracing.sample_ratio", "%v is out of range: use 0 to 1", c.SampleRatio)
	}
	if c.OTLPEndpoint == "" {
		return
	}
	if u, err := url.Parse(c.OTLPEndpoint); err == nil && u.Host != "" {
		if u.Scheme != "http" && u.Scheme != "https" || u.User != nil {
			bad("tracing.otlp_endpoint", "must be host:port, or an http:// or https:// URL without credentials")
		}
		return
	}
	if _, err := splitAddress(c.OTLPEndpoint); err != nil {
		bad("tracing.otlp_endpoint", "%v, or use a URL", err)
	}
}
