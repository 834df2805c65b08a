package rpc

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// callReport passes a request for a usage report through the server's gRPC interceptor to the given handler.
func (a *api) callReport(ctx context.Context, handler func(context.Context) error) error {
	info := &grpc.UnaryServerInfo{FullMethod: pb.History_UsageSums_FullMethodName}
	_, err := a.intercept(ctx, &pb.UsageSumsRequest{}, info, func(ctx context.Context, _ any) (any, error) {
		return &pb.UsageSumsResponse{}, handler(ctx)
	})
	return err
}

func TestUsageReportMayRunForMinutesWithoutCountingAsARequestInFlight(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	err := a.callReport(t.Context(), func(ctx context.Context) error {
		if deadline, _ := ctx.Deadline(); time.Until(deadline) < 10*time.Minute {
			t.Errorf("the report must finish within %v", time.Until(deadline))
		}
		if n := a.admission.InFlight(); n != 0 {
			t.Errorf("the report holds %d concurrency slots", n)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestNumberOfConcurrentUsageReportsIsLimited(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	running := 0
	var nested func(context.Context) error
	nested = func(context.Context) error {
		if running++; running > maxReports {
			return nil
		}
		return a.callReport(t.Context(), nested)
	}
	err := a.callReport(t.Context(), nested)
	if reason := apierror.ProblemOf(status.Convert(err)).GetReason(); reason != string(lease.Overloaded) || running != maxReports*3/4 {
		t.Errorf("after %d reports of one tenant: %v", running, err)
	}
	if err := a.callReport(t.Context(), func(context.Context) error { return nil }); err != nil {
		t.Errorf("after the reports have finished: %v", err)
	}
}

func TestRunningUsageReportDoesNotDelayShutdown(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	err := a.callReport(ctx, func(ctx context.Context) error {
		_ = a.Shutdown(t.Context())
		<-ctx.Done()
		return ctx.Err()
	})
	if reason := apierror.ProblemOf(status.Convert(err)).GetReason(); reason != string(apierror.NotLeader) || ctx.Err() != nil {
		t.Errorf("got %v, want a refusal that sends the client to another node", err)
	}
}

func TestIOErrorInAUsageReportIsReturnedAsANotLeaderError(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	err := a.callReport(t.Context(), func(context.Context) error { return errors.New("input/output error") })
	if p := apierror.ProblemOf(status.Convert(err)); p.GetReason() != string(apierror.NotLeader) || !strings.Contains(p.GetMessage(), "input/output error") {
		t.Errorf("got %v", p)
	}
}
