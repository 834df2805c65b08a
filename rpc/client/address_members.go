package client

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// membersEvery makes a session refresh the list of a cluster with usualMembers or more within five minutes, although
	// its timer may fire late. The retirement of a node relies on that limit.
	membersEvery = 5*time.Minute - 2*maxSleep
	// membersRetry makes it refresh the list within 30 s after a failure, and while the cluster has fewer than
	// usualMembers. Such a cluster may be about to grow.
	membersRetry = 30*time.Second - maxSleep
	usualMembers = 3
	// aloneFor is how long a heartbeat postpones the refresh if the cluster still has only one node. It is the heartbeat
	// interval of the default profile.
	aloneFor = 40 * time.Second
)

// memberRefresh has the planned time of a cluster's next refresh, and the time until which heartbeats have postponed it.
type memberRefresh struct{ next, aloneUntil Instant }

// follow returns the address to try after a redirect, or "" if the redirect must be ignored. Only redirects to known
// members are followed. If the address is unknown, follow refreshes the member list first. One call refreshes each
// cluster's list at most once.
func (c *Client) follow(ctx context.Context, cluster, leader string, asked *[]string) string {
	if leader == "" || c.cfg.Forward || !c.mayContact(leader) { // with Forward, the leader's own address may be unreachable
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

// mayContact reports whether the client may connect to a member at host:port. A client that omits TLS only because its
// addresses are on this host keeps its access token there, and lets the local node forward its requests.
func (c *Client) mayContact(member string) bool {
	saysHTTP := func(address string) bool { return strings.Contains(address, "://") }
	return c.tls != nil || slices.ContainsFunc(c.cfg.Addresses, saysHTTP) || !c.cfg.exposesToken(member)
}

// refreshMembers fetches the member list of a cluster. refreshMembers first asks the nodes that need no new connection,
// and then the other configured addresses. If none of these nodes responds, refreshMembers tries the members that it
// discovered earlier, because all configured nodes may have been replaced.
func (c *Client) refreshMembers(ctx context.Context, cluster string) {
	c.planMembers(cluster, membersRetry)
	for _, addr := range c.routes.Configured {
		c.startLookup(addr)
	}
	var near, slow []string
	learnt := c.routes.Learnt(cluster)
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
	if i := slices.IndexFunc(learnt, c.links.inUse); i >= 0 {
		near = append(near, learnt[i])
		learnt = slices.Delete(learnt, i, i+1)
	}
	for _, addr := range slices.Concat(near, slow, learnt) {
		var answer *pb.StatusPeersResponse
		_, v := c.attempt(ctx, addr, false, plan{}, func(ctx context.Context, cc grpc.ClientConnInterface, opts ...grpc.CallOption) (err error) {
			answer, err = pb.NewClusterClient(cc).StatusPeers(ctx, &pb.StatusPeersRequest{}, opts...)
			return err
		})
		if ctx.Err() != nil {
			return
		}
		if v.kind != done || c.routes.Foreign(v.cluster, cluster) {
			continue
		}
		var addresses []string
		leaderless := true
		for _, p := range answer.Peers {
			if c.mayContact(p.ApiAddress) {
				addresses = append(addresses, p.ApiAddress)
			}
			leaderless = leaderless && p.State == "follower"
		}
		members := hostPorts(addresses)
		c.routes.Learn(v.cluster, members)
		if leaderless {
			continue // the node may have been retired, so look for a newer list
		}

		c.routes.ForgetRemembered()
		c.recall.remember(members)
		c.links.keepOnly(c.routes.Knows)
		if len(answer.Peers) >= usualMembers {
			c.planMembers(cluster, membersEvery)
		}
		return
	}
}

// membersDue reports whether the member list needs a refresh. Sessions refresh the member list in the background, so
// that a client with only one configured address can fail over when that node is lost.
func (c *Client) membersDue(cluster string) bool {
	if c.cfg.Forward {
		return false // with Forward, the client does not use the members' addresses
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r, asked := c.membersNext[cluster]
	return !asked || c.now() >= max(r.next, r.aloneUntil)
}

func (c *Client) planMembers(cluster string, in time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.membersNext[cluster] = memberRefresh{next: c.now().Add(in)}
}

// noteAlone records whether the response to a heartbeat came from the cluster's only node.
func (c *Client) noteAlone(cluster string, alone bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r, asked := c.membersNext[cluster]; asked {
		r.aloneUntil = c.now()
		if alone {
			r.aloneUntil = c.now().Add(aloneFor)
		}
		c.membersNext[cluster] = r
	}
}
