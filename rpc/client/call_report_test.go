package client

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Usage simulates a slow usage report. It treats the request's PageSize as the number of seconds to wait. Any node serves the
// report, not only the leader.
func (n *fakeNode) Usage(ctx context.Context, r *pb.UsageRequest) (*pb.UsageResponse, error) {
	n.f.set(func() { n.f.reports++ })
	select {
	case <-time.After(time.Duration(r.PageSize) * time.Second):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if r.Feature == "failing" || r.Feature == "failing on "+n.addr {
		return nil, status.Error(codes.Unavailable, "connection reset")
	}
	return &pb.UsageResponse{}, nil
}

func TestSlowReportRequestIsSentAtMostOnceToEachNode(t *testing.T) {
	for _, c := range []struct {
		feature string
		sent    int
		fails   bool
	}{{"cad", 1, false}, {"failing on a:1", 2, false}, {"failing", 2, true}} {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "a:1", "b:1")
			cl, _ := f.open(t, f.config("a:1", "b:1"), SessionConfig{})
			_, err := cl.Cluster().Usage(t.Context(), &pb.UsageRequest{Feature: c.feature, PageSize: 300})
			if f.reports != c.sent || (err != nil) != c.fails || c.fails && ReasonOf(err) != Unreachable {
				t.Errorf("%s: sent %d times, want %d; error %v", c.feature, f.reports, c.sent, err)
			}
		})
	}
}

func TestAReportGivesUpOnAnUnreachableClusterAfterTheCallTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		cl, _ := f.open(t, f.config("gone:1"), SessionConfig{})
		start := time.Now()
		_, err := cl.Cluster().Usage(t.Context(), &pb.UsageRequest{})
		if took := time.Since(start); ReasonOf(err) != Unreachable || took < DefaultCallTimeout || took > 2*DefaultCallTimeout {
			t.Errorf("after %v of virtual time: %v", took, err)
		}
	})
}
