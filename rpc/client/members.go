package client

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// membersEvery is how often the member list is learnt again: nodes are replaced by
// people, in minutes at the fastest.
const membersEvery = 5 * time.Minute

// membersRetry is the same after nobody could say.
const membersRetry = 30 * time.Second

// follow says where to go next when a node named leader: there, if it is a known
// member, perhaps after asking for the member list once; else nowhere in particular.
func (c *Client) follow(ctx context.Context, cluster, leader string, asked *[]string) string {
	if leader == "" || c.cfg.Forward { // who is forwarded could not go there
		return ""
	}
	e, err := route.ParseAddress(leader)
	if err != nil {
		return ""
	}
	if !c.routes.Knows(e.HostPort) && !slices.Contains(*asked, cluster) {
		*asked = append(*asked, cluster)
		c.refreshMembers(ctx, cluster)
	}
	if !c.routes.Knows(e.HostPort) {
		return ""
	}
	return e.HostPort
}

// refreshMembers asks the configured addresses for the members of a cluster, in turn, those first that
// are connected. If none answers it asks the members that they named: all machines may have been replaced.
func (c *Client) refreshMembers(ctx context.Context, cluster string) {
	c.planMembers(cluster, membersRetry)
	var near, slow []string
	for _, addr := range c.routes.Configured {
		if c.routes.Foreign(c.routes.ClusterAt(addr), cluster) {
			continue
		}
		if c.links.dialEnded(addr) {
			near = append(near, addr)
		} else {
			slow = append(slow, addr)
		}
	}
	for _, addr := range slices.Concat(near, slow, c.routes.Learnt(cluster)) {
		var answer *pb.StatusPeersResponse
		_, v := c.attempt(ctx, addr, 0, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) (err error) {
			answer, err = pb.NewClusterClient(cc).StatusPeers(ctx, &pb.StatusPeersRequest{}, opts...)
			return err
		})
		if ctx.Err() != nil {
			return
		}
		if v.kind != done || c.routes.Foreign(v.cluster, cluster) {
			continue
		}
		var members []string
		for _, p := range answer.Peers {
			if e, err := route.ParseAddress(p.ApiAddress); err == nil && len(members) < maxAddresses {
				members = append(members, e.HostPort)
			}
		}
		c.routes.Learn(v.cluster, members)
		c.links.keepOnly(c.routes.Knows)
		c.planMembers(cluster, membersEvery)
		return
	}
}

// membersDue says whether the member list is due again. It is asked for beside a
// heartbeat, so that a client given one address survives the loss of that node.
func (c *Client) membersDue(cluster string) bool {
	if c.cfg.Forward {
		return false // their addresses are not for us
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	next, asked := c.membersNext[cluster]
	return !asked || c.now() >= next
}

func (c *Client) planMembers(cluster string, in time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.membersNext[cluster] = c.now().Add(in)
}
