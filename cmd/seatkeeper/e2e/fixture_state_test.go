//go:build linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// status returns the cluster's status from the leader.
func (s *testCluster) status(t *testing.T) *pb.StatusResponse {
	t.Helper()
	st, err := s.conn.Cluster.Status(t.Context(), &pb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return st
}

func inUse(st *pb.StatusResponse, feature string) int32 {
	for _, p := range st.Pools {
		if p.Feature == feature {
			return p.InUse
		}
	}
	return -1
}

func (s *testCluster) inUse(t *testing.T, feature string) int32 {
	t.Helper()
	return inUse(s.status(t), feature)
}

// waitInUse waits until exactly want seats of a feature are in use.
func (s *testCluster) waitInUse(t *testing.T, feature string, want int32) {
	t.Helper()
	eventually(t, fmt.Sprintf("%d seats of %s in use", want, feature), func() error {
		st, err := s.StatusNow(t.Context(), s.conn)
		if err != nil {
			return err
		}
		if got := inUse(st, feature); got != want {
			return fmt.Errorf("%d are in use", got)
		}
		return nil
	})
}

// pool returns the leader's status of a feature's pool.
func (s *testCluster) pool(t *testing.T, feature string) *pb.PoolStatus {
	t.Helper()
	for _, p := range s.status(t).Pools {
		if p.Feature == feature {
			return p
		}
	}
	t.Fatalf("no pool of %s", feature)
	return nil
}

// leases returns the current leases of a feature.
func (s *testCluster) leases(t *testing.T, feature string) []*pb.LeaseEntry {
	t.Helper()
	list, err := s.conn.Cluster.Leases(t.Context(), &pb.LeasesRequest{Feature: feature})
	if err != nil {
		t.Fatal(err)
	}
	return list.Leases
}

// leader waits until the cluster has a leader, and returns that node.
func (s *testCluster) leader(t *testing.T) *dev.Node {
	t.Helper()
	var n *dev.Node
	eventually(t, "a leader", func() error {
		st, err := s.StatusNow(t.Context(), s.conn)
		if err != nil {
			return err
		}
		if n = s.Node(st.Leader); n == nil {
			return errors.New("no leader")
		}
		return nil
	})
	return n
}

// follower returns a node that is not the leader.
func (s *testCluster) follower(t *testing.T) *dev.Node {
	t.Helper()
	leader := s.leader(t)
	for _, n := range s.Nodes {
		if n != leader {
			return n
		}
	}
	t.Fatal("no follower")
	return nil
}

// waitForSameState waits until all nodes report the same state hash at the same log index.
func (s *testCluster) waitForSameState(t *testing.T) {
	t.Helper()
	eventually(t, "the same state on all nodes", func() error {
		st, err := s.StatusNow(t.Context(), s.conn)
		if err != nil {
			return err
		}
		_, err = dev.SameState(st, len(s.Nodes))
		return err
	})
}

func (s *testCluster) awaitClusterKey(t *testing.T) {
	t.Helper()
	eventually(t, "the cluster's key", func() error {
		if s.status(t).ClusterKey == "" {
			return errors.New("there is none")
		}
		return nil
	})
}

// readAutopilotState returns the output of "operator autopilot state".
func (s *testCluster) readAutopilotState(t *testing.T) *pb.AutopilotStateResponse {
	t.Helper()
	code, stdout, stderr := s.cli(t, "operator", "autopilot", "state", "-o", "json")
	if code != cli.ExitOK {
		t.Fatalf("autopilot state: %d, %s", code, stderr)
	}
	var state pb.AutopilotStateResponse
	mustJSON(t, stdout, &state)
	return &state
}

// serverID returns the ID of the first member with the given name, or "" if there is none.
func serverID(state *pb.AutopilotStateResponse, name string) string {
	for _, x := range state.Servers {
		if x.Name == name {
			return x.Id
		}
	}
	return ""
}

// endedLeases returns the usage records of a feature. Each record says how long a lease was held, by the cluster's clock, and why
// it ended.
func (s *testCluster) endedLeases(t *testing.T, feature string) []*pb.UsageRecord {
	t.Helper()
	answer, err := s.conn.Cluster.Usage(t.Context(), &pb.UsageRequest{Feature: feature})
	if err != nil {
		t.Fatal(err)
	}
	return answer.Records
}

// onlyEndedLease returns the duration and the end reason of a feature's only usage record.
func (s *testCluster) onlyEndedLease(t *testing.T, feature string) (held time.Duration, reason string) {
	t.Helper()
	records := s.endedLeases(t, feature)
	if len(records) != 1 {
		t.Fatalf("leases of %s that have ended: %v, want one", feature, records)
	}
	return time.Duration(records[0].DurationMs) * time.Millisecond, records[0].Reason
}

// reclaimedWithin returns the longest time from a client's last heartbeat until its seat is free again. That is the lease's TTL
// and grace period, plus a margin. The cluster's clock advances by at most MaxStep per Raft log entry, even on a busy machine.
// The margin is one MaxStep each for the entry that finds the lease overdue, the entry that ends the lease, and the first entry
// of each additional Raft term.
func reclaimedWithin(p lease.Profile, terms uint64) time.Duration {
	return p.Lifespan + p.Grace + time.Duration(2+terms)*cluster.MaxStep
}

// trackPeakUsage polls the cluster until stop is called. The stop function returns the highest number of seats that
// were in use for each feature.
func (s *testCluster) trackPeakUsage(t *testing.T) (stop func() map[string]int32) {
	t.Helper()
	c := s.dial(t, s.adminToken)
	ctx, cancel := context.WithCancel(t.Context())
	most, polls, ended := map[string]int32{}, 0, make(chan struct{})
	go func() {
		defer close(ended)
		defer c.Close()
		pace := time.NewTicker(5 * time.Millisecond) // limit the polling rate, because each poll is a read request to the leader
		defer pace.Stop()
		for {
			st, err := s.StatusNow(ctx, c)
			if err == nil {
				polls++
				for _, p := range st.Pools {
					most[p.Feature] = max(most[p.Feature], p.InUse)
				}
			}
			select {
			case <-pace.C:
			case <-ctx.Done():
				return
			}
		}
	}()
	return sync.OnceValue(func() map[string]int32 {
		cancel()
		<-ended
		t.Logf("%d polls", polls)
		return most
	})
}
