package client

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// mayMeetSeveral reports whether the configured addresses can belong to more than one cluster.
func (c *Client) mayMeetSeveral() bool { return len(c.routes.Configured) > 1 }

// needsClusterID reports whether the client asks nodes for their cluster ID. A recalled address or a newly saved string may
// belong to another cluster too.
func (c *Client) needsClusterID() bool {
	return c.mayMeetSeveral() || c.recall.fileName != "" || c.usesSaved || c.cfg.trust.Cluster != ""
}

func askForCluster(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, wire.ClusterKey, "1")
}

func clusterIn(header metadata.MD) string {
	if ids := header[wire.ClusterKey]; len(ids) == 1 {
		return ids[0]
	}
	return ""
}

// tryElsewhereReasons lists the denial reasons that make the client try another cluster. The most informative reason
// comes first.
var tryElsewhereReasons = []lease.Reason{lease.BookingUnknown, lease.LicenseExpired, lease.NotStarted, lease.BadVersion, NotGenuine, lease.Forbidden,
	lease.NoFeature, lease.SessionUnknown, Unauthenticated}

// passOver reports whether a call should give up on the cluster that just responded and try the other clusters.
func (s *search) passOver(v verdict) bool {
	if !s.plan.tryOtherClusters || !s.c.mayMeetSeveral() || s.plan.cluster != "" || v.cluster == "" || v.kind == done {
		return false
	}
	if slices.Contains(s.lap.Passed, v.cluster) {
		return true
	}
	rank := slices.Index(tryElsewhereReasons, v.err.Reason)
	if rank < 0 {
		return false
	}
	if s.refusal == nil || rank < slices.Index(tryElsewhereReasons, s.refusal.Reason) {
		s.refusal = v.err
	}
	s.answer.unknownToOne = s.answer.unknownToOne || v.err.Reason == lease.SessionUnknown
	s.lap.Passed = append(s.lap.Passed, v.cluster)
	return true
}

// allPassed reports whether every known cluster has been skipped.
func (s *search) allPassed() bool {
	return len(s.lap.Passed) > 0 && !s.c.routes.KnowsOthers(s.lap.Passed)
}

// refusalOfAll returns the most informative of the denials that the clusters sent. The message also lists the addresses
// that never responded, because they may belong to another cluster.
func (s *search) refusalOfAll() *Error {
	if s.refusal.Reason == Unauthenticated {
		s.refusal.Message = s.c.cfg.adviseUnauthenticated(s.refusal)
	}
	if s.refusal.Reason == lease.NoFeature {
		s.refusal.Message = s.c.cfg.nameCluster(s.refusal)
	}
	unheard := slices.DeleteFunc(s.tried, func(addr string) bool { return s.c.routes.ClusterAt(addr) != "" })
	if len(unheard) > 0 {
		s.refusal.Message += " (no response from " + strings.Join(unheard, ", ") + ")"
	}
	return s.refusal
}
