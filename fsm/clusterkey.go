package fsm

import (
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// clusterKeyVersion is the log version from which a cluster has a key.
const clusterKeyVersion = 3

// NeedsClusterKey says that the cluster could have a key and has none.
func (f *FSM) NeedsClusterKey() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	_, has := f.book.ClusterSeed()
	return !has && f.book.LogVersion >= clusterKeyVersion
}

func toClusterKey(seed lease.ClusterSeed) *logv1.ClusterKey { return &logv1.ClusterKey{Seed: seed[:]} }

func fromClusterKey(x *logv1.ClusterKey) (seed lease.ClusterSeed) {
	copy(seed[:], x.GetSeed())
	return seed
}
