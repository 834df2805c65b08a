package server

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/sdk/resource"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

func tracingEnabled(c *config.Tracing) bool {
	if strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true") || os.Getenv("OTEL_TRACES_EXPORTER") == "none" {
		return false
	}
	return c.OTLPEndpoint != "" || os.Getenv("OTEL_EXPORTER_OTLP_ENDPOINT") != "" || os.Getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") != ""
}

// StartTracing returns a tracer and a function that flushes the remaining spans. The tracer is nil if tracing is
// disabled. An unreachable collector or an invalid OTEL_* variable does not prevent the node from starting.
func StartTracing(ctx context.Context, c *config.Tracing, node string, log hclog.Logger) (trace.Tracer, func()) {
	if !tracingEnabled(c) {
		return nil, func() {}
	}
	var options []otlptracegrpc.Option
	switch {
	case strings.Contains(c.OTLPEndpoint, "://"):
		options = append(options, otlptracegrpc.WithEndpointURL(c.OTLPEndpoint))
	case c.OTLPEndpoint != "":
		options = append(options, otlptracegrpc.WithEndpoint(c.OTLPEndpoint))
	}
	if c.Insecure {
		options = append(options, otlptracegrpc.WithInsecure())
	}
	exporter, err := otlptracegrpc.New(ctx, options...)
	if err != nil {
		log.Warn("failed to start tracing: check tracing.otlp_endpoint and the OTEL_EXPORTER_OTLP_* variables", "error", err)
		return nil, func() {}
	}
	who, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(attribute.String("service.name", "seatkeeper"),
		attribute.String("service.instance.id", node), attribute.String("service.version", cli.BuildVersion())), resource.WithFromEnv())
	if err != nil {
		log.Warn("ignoring an invalid part of OTEL_RESOURCE_ATTRIBUTES: use the form key=value,key=value", "error", err)
	}
	settings := []sdktrace.TracerProviderOption{sdktrace.WithResource(who),
		sdktrace.WithBatcher(exporter, sdktrace.WithMaxQueueSize(config.TraceQueue))}
	if os.Getenv("OTEL_TRACES_SAMPLER") == "" {
		settings = append(settings, sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(c.SampleRatio))))
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { log.Warn("failed to send traces", "error", cli.OneLine(fmt.Sprint(err))) }))
	provider := sdktrace.NewTracerProvider(settings...)
	log.Info("tracing enabled", "sample_ratio", c.SampleRatio)
	return provider.Tracer("github.com/seatkeeper/seatkeeper"), func() {
		ctx, cancel := context.WithTimeout(context.Background(), config.TraceFlush)
		defer cancel()
		if err := provider.Shutdown(ctx); err != nil {
			log.Debug("failed to flush the remaining traces", "error", err)
		}
	}
}
