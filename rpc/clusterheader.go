package rpc

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/lease"
)

// clusterKey in a request asks for the cluster's id, under the same key in the header of the
// answer. A client with the addresses of several clusters needs it also of a refusal, so it is
// given without a token, as in /health.
const clusterKey = "x-seatkeeper-cluster"

// clusterIDAge is how old the copy of the id may be: it changes by a restore only, and requests
// that are not admitted yet must not queue for the ledger's lock.
const clusterIDAge = time.Second

type clusterIDCopy struct {
	id   string
	read time.Time
}

// clusterIDFor is the cluster's id if the request asks for it and the node has one.
func (s *Server) clusterIDFor(ctx context.Context) string {
	if len(metadata.ValueFromIncomingContext(ctx, clusterKey)) == 0 {
		return ""
	}
	last := s.clusterID.Load()
	if last != nil && last.id != "" &&
		(time.Since(last.read) < clusterIDAge || !s.clusterID.CompareAndSwap(last, &clusterIDCopy{last.id, time.Now()})) {
		return last.id
	}
	id := s.cfg.Node.ReadStale(func(*lease.Book) {}).ClusterID
	s.clusterID.Store(&clusterIDCopy{id, time.Now()})
	return id
}

// nameCluster puts that id into the header of the answer, and returns it.
func (s *Server) nameCluster(ctx context.Context) string {
	id := s.clusterIDFor(ctx)
	if id != "" {
		_ = grpc.SetHeader(ctx, metadata.Pairs(clusterKey, id)) // fails over JSON, which has no use for it
	}
	return id
}
