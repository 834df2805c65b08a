package cluster

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A leader that loses its leadership during a membership change cannot know whether the next leader will commit that change.
func TestInterruptedMembershipChangeReportsUnknownOutcome(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		do   func(ctx context.Context, b *testCluster, leader *Node, rest []*Node) error
	}{
		{"the leader is deposed during a removal", func(ctx context.Context, b *testCluster, leader *Node, rest []*Node) error {
			b.partition(b.index(leader))
			return leader.RemovePeer(ctx, rest[0].ID())
		}},
		{"a removal times out", func(ctx context.Context, b *testCluster, leader *Node, rest []*Node) error {
			ctx, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
			defer cancel()
			b.partition(b.index(leader))
			return leader.RemovePeer(ctx, rest[0].ID())
		}},
		{"the leader is deposed while adding a member", func(ctx context.Context, b *testCluster, leader *Node, rest []*Node) error {
			b.partition(b.index(leader))
			_, err := leader.AddPeer(ctx, "n9-00000009", "127.0.0.1:7801")
			return err
		}},
		{"leadership transfer to an unreachable node", func(ctx context.Context, b *testCluster, leader *Node, rest []*Node) error {
			b.partition(b.index(rest[0]))
			return leader.TransferLeadership(ctx, rest[0].ID())
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newTestCluster(t, 3, 0)
				leader := leaderOf(t, b.nodes...)
				time.Sleep(time.Second) // wait until all followers have caught up
				if err := c.do(t.Context(), b, leader, others(b.nodes, leader)); !errors.Is(err, ErrUnknown) {
					t.Errorf("%v, want an unknown outcome", err)
				} else {
					wantOneLineError(t, err, "")
				}
				b.stop(t)
			})
		})
	}
}

func TestLeadershipTransferFailsOnASingleNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestCluster(t, 1, 0)
		err := leaderOf(t, b.nodes...).TransferLeadership(t.Context(), "")
		if err == nil || errors.Is(err, ErrUnknown) {
			t.Error(err)
		}
		b.stop(t)
	})
}

// completedFuture is a Raft future that has already completed with the given error.
type completedFuture struct{ error }

func (a completedFuture) Error() error { return a.error }

func TestFailedMembershipChangeReportsWhetherItMayHaveBeenApplied(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newTestCluster(t, 1, 0)
		n := leaderOf(t, b.nodes...)
		for said, want := range map[error]error{
			nil:                                       nil,
			raft.ErrEnqueueTimeout:                    ErrNotApplied,
			raft.ErrLeadershipTransferInProgress:      ErrNotApplied,
			raft.ErrLeadershipLost:                    ErrUnknown,
			raft.ErrAbortedByRestore:                  ErrUnknown,
			raft.ErrRaftShutdown:                      ErrUnknown,
			errors.New("leadership transfer timeout"): ErrUnknown,
		} {
			if err := n.awaitChange(t.Context(), completedFuture{said}); !errors.Is(err, want) {
				t.Errorf("%v is mapped to %v, want %v", said, err, want)
			}
		}
		var elsewhere *NotLeaderError
		if err := n.awaitChange(t.Context(), completedFuture{raft.ErrNotLeader}); !errors.As(err, &elsewhere) {
			t.Errorf("got %v, want a NotLeaderError", err)
		}
		b.stop(t)
	})
}
