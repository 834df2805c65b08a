package rpc

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/listener"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// maxReports limits the reports that a node has accepted and not finished. Package reports computes only a few at once.
const maxReports = 256

var errReportTimeout = apierror.Invalid(fmt.Sprintf("the report did not finish within %v; try again, use a shorter time range, or try another node", wire.ReportTimeout))

// serveReport runs an admitted report. A report may take minutes, so it gives its concurrency slot back for checkouts to
// use, and counts toward a separate limit instead. It is canceled when the node shuts down.
func (s *Server) serveReport(call *admittedCall, req any, next grpc.UnaryHandler) (any, error) {
	tenant := call.pass.Tenant
	conn := listener.PeerOf(call)
	if !s.openReports.enter(tenant) {
		return nil, apierror.Overloaded("this node has too many reports in progress; try again, or use another node")
	}
	defer s.openReports.leave(tenant)
	if !conn.Hold() {
		return nil, tooManyLongCalls()
	}
	defer conn.Release()
	call.pass.Leave()

	limited, stop := context.WithTimeoutCause(call, wire.ReportTimeout, errReportTimeout)
	defer stop()
	ctx, cancel := context.WithCancelCause(limited)
	defer cancel(nil)
	go func() {
		select {
		case <-s.stopping:
			cancel(cluster.ErrStopped)
		case <-ctx.Done():
		}
	}()
	response, err := next(ctx, req)
	if cause := context.Cause(ctx); err != nil && (errors.Is(cause, errReportTimeout) || errors.Is(cause, cluster.ErrStopped)) {
		return nil, cause
	}
	return response, err
}
