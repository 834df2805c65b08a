package cli

import (
	"cmp"
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// AllLeases fetches all pages of leases and merges them into one response.
func AllLeases(ctx context.Context, c *Conn, req *pb.LeasesRequest) (*pb.LeasesResponse, error) {
	all := &pb.LeasesResponse{}
	for page, err := range Pages(ctx, c.Cluster.Leases, req, &req.PageToken) {
		if err != nil {
			return nil, APIError(err)
		}
		all.Leases = append(all.Leases, page.Leases...)
		all.RaftIndex, all.Term = page.RaftIndex, page.Term
	}
	return all, nil
}

// The "status" command has short timeouts, because people often run it when the cluster has no leader. StatusTimeout is
// long enough to give up on one unresponsive node (client.DefaultAttemptTimeout) and wait for an election. If no leader
// responds, "status" asks any node for its local state and waits up to StaleTimeout.
const (
	StatusTimeout = 4 * time.Second
	StaleTimeout  = time.Second
)

// LeaderStatus requests the status from the leader. If a node loses leadership while handling the request, its response
// names no leader, and LeaderStatus retries.
func LeaderStatus(ctx context.Context, c *Conn, req *pb.StatusRequest, timeout time.Duration) (*pb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		answer, err := c.Cluster.Status(ctx, req)
		if err != nil || answer.Leader != "" {
			return answer, err
		}
		select {
		case <-ctx.Done():
			return nil, &client.Error{Reason: client.NotLeader, Message: "the cluster has no leader", Cause: ctx.Err()}
		case <-tick.C:
		}
	}
}

// OwnTenant returns the tenant that the caller's checkouts use. Without a tenant, a listing would cover all tenants.
func OwnTenant(ctx context.Context, a *App, c *Conn) (string, error) {
	if a.Cfg.Client.Tenant != "" {
		return a.Cfg.Client.Tenant, nil
	}
	me, err := pb.NewAccessClient(c.Client).WhoAmI(ctx, &pb.WhoAmIRequest{})
	return cmp.Or(me.GetTenant(), lease.DefaultTenant), APIError(err)
}

// AllPlaces fetches all pages of the wait queue.
func AllPlaces(ctx context.Context, c *Conn, req *pb.QueueListRequest) (*pb.QueueListResponse, error) {
	all := &pb.QueueListResponse{}
	for page, err := range Pages(ctx, c.Client.Queue().QueueList, req, &req.PageToken) {
		if err != nil {
			return nil, APIError(err)
		}
		all.Places, all.External = append(all.Places, page.Places...), append(all.External, page.External...)
		all.RaftIndex, all.Term = page.RaftIndex, page.Term
	}
	return all, nil
}

// AllBookings fetches all pages of a tenant's bookings.
func AllBookings(ctx context.Context, c *Conn, tenant string) (*pb.BookingListResponse, error) {
	all := &pb.BookingListResponse{}
	req := &pb.BookingListRequest{Tenant: tenant}
	for page, err := range Pages(ctx, c.Client.Queue().BookingList, req, &req.PageToken) {
		if err != nil {
			return nil, APIError(err)
		}
		all.Bookings = append(all.Bookings, page.Bookings...)
		all.RaftIndex, all.Term = page.RaftIndex, page.Term
	}
	return all, nil
}

// Tenants fetches all pages of the tenant list. If a name is given, the list contains only the tenant with that name.
func (c *Conn) Tenants(ctx context.Context, name string) (*pb.TenantListResponse, error) {
	req := &pb.TenantListRequest{Tenant: name}
	all, err := c.Client.Tenants().TenantList(ctx, req)
	for page := all; err == nil && page.GetNext() != ""; {
		req.After = page.GetNext()
		if page, err = c.Client.Tenants().TenantList(ctx, req); err == nil {
			all.Tenants, all.Next = append(all.Tenants, page.GetTenants()...), page.GetNext()
		}
	}
	return all, err
}
