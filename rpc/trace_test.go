package rpc

import (
	"context"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/rpc/admission"
	"github.com/seatkeeper/seatkeeper/rpc/metrics"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

func TestDisabledTracingAddsNoAllocations(t *testing.T) {
	m, err := metrics.NewAPI(prometheus.NewRegistry())
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{}
	gate := admission.New(admission.Limits{InFlight: 8, InFlightShared: 8, ClientInFlight: 8, MaxInFlight: 8}, admission.DefaultWait, func() time.Duration { return 0 }, m)
	pass := new(gate.NewPass("default", wire.Keeping, admission.Client{}))
	ctx := metadata.NewIncomingContext(context.Background(), metadata.Pairs("traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"))
	plain := testing.AllocsPerRun(200, func() {
		if err := pass.Enter(ctx); err != nil {
			t.Fatal(err)
		}
		pass.Leave()
	})
	tracingOff := testing.AllocsPerRun(200, func() {
		if s.tracing(pb.Seats_Checkout_FullMethodName) {
			t.Fatal("tracing is enabled")
		}
		if err := s.admit(ctx, pass); err != nil {
			t.Fatal(err)
		}
		pass.Leave()
	})
	if tracingOff > plain {
		t.Errorf("%v allocations per call with tracing disabled, and %v for admission alone", tracingOff, plain)
	}
}
