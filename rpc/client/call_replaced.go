package client

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/seatkeeper/seatkeeper/internal/sleep"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A leader that has lost power looks like a slow one, so a shorter timeout would abandon both. Only the other members can tell
// the difference.

const (
	// suspectAfter is how long a leader may be silent before the client asks who leads. An election cannot have ended much sooner.
	suspectAfter = 900 * time.Millisecond
	// suspectPoll is the pause between two questions, and suspectPatience is the time after which the next member is asked.
	suspectPoll     = 40 * time.Millisecond
	suspectPatience = 200 * time.Millisecond
	// After a leader was merely slow, the client does not ask other members for slowMemory, because asking needs a new connection.
	slowMemory = time.Minute
)

// untilReplaced returns a context that is canceled if the leader is still silent after the given time, and another member
// names a different leader. The caller must call stop.
func (t *oneTry) untilReplaced(ctx context.Context, after time.Duration) (_ context.Context, stop func()) {
	c, k := t.c, t.link
	if c.links.slowSince(k, c.now().Add(-slowMemory)) {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(after, func() {
		if leader := c.awaitSuccessor(ctx, t.addr, k); leader != "" {
			c.routes.Answered(leader)
			t.replaced.Store(true)
			cancel()
		}
	})
	return ctx, func() {
		if suspected := !timer.Stop(); suspected && ctx.Err() == nil {
			c.links.noteSlow(k, c.now())
		}
		cancel()
	}
}

// awaitSuccessor returns the member that has replaced the leader at addr, or "" once ctx is done.
func (c *Client) awaitSuccessor(ctx context.Context, addr string, k *link) string {
	others := c.routes.OtherMembers(addr)
	for turn := 0; len(others) > 0 && ctx.Err() == nil; _ = sleep.For(ctx, suspectPoll) {
		if c.links.heardSince(k, c.now().Add(-suspectAfter)) {
			continue // the leader serves the client's other requests
		}
		leader, responded := c.leaderNamedBy(ctx, others[turn%len(others)], c.routes.ClusterAt(addr))
		if slices.Contains(others, leader) {
			return leader
		}
		if !responded {
			turn++
		}
	}
	return ""
}

// leaderNamedBy asks a member for the leader's address. A node responds to that method without contacting the frozen leader.
func (c *Client) leaderNamedBy(ctx context.Context, member, cluster string) (leader string, responded bool) {
	ctx, cancel := context.WithTimeout(metadata.NewOutgoingContext(ctx, nil), suspectPatience) // attempt adds the access token again
	defer cancel()
	var answer *pb.StatusLeaderResponse
	_, v := c.attempt(ctx, member, false, plan{}, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) (err error) {
		answer, err = pb.NewClusterClient(cc).StatusLeader(ctx, &pb.StatusLeaderRequest{}, opts...)
		return err
	})
	if v.kind != done || c.routes.Foreign(v.cluster, cluster) {
		return "", false
	}
	leader, _, _ = HostPort(answer.Address)
	return leader, true
}

// noteSlow records that the node on a connection has responded, although the client had begun to suspect it.
func (l *links) noteSlow(k *link, now Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k.slow = now
}

func (l *links) slowSince(k *link, since Instant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return k.slow > since
}
