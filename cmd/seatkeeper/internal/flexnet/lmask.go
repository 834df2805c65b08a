package flexnet

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The functions in this file query one cluster. Every query has a time limit, even if the cluster has no leader.

// leaderWait is how long a query waits for the leader before accepting a response from another node.
const leaderWait = 800 * time.Millisecond

// leaderOrAny returns the leader's response to a query. If the leader does not respond in time, leaderOrAny returns the
// first successful response from any node. All nodes are queried in parallel shortly before the leader's deadline, so
// an unresponsive node does not delay the others.
func leaderOrAny[T any](ctx context.Context, wait time.Duration, leader func(context.Context) (T, error), nodes []func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		answer T
		err    error
	}
	results := make(chan result, len(nodes))
	for _, ask := range nodes {
		defer time.AfterFunc(max(wait-cli.StaleTimeout, wait/4), func() {
			answer, err := ask(ctx)
			results <- result{answer, err}
		}).Stop()
	}
	waiting, stop := context.WithTimeout(ctx, wait)
	defer stop()
	answer, err := leader(waiting)
	err = cli.APIError(err)
	if !cli.IsUnreachable(err) {
		return answer, err
	}
	for range nodes {
		if r := <-results; r.err == nil {
			return r.answer, nil
		}
	}
	return answer, err
}

// eachNode returns one function per configured address. Each function sends the query only to the node at its address.
func eachNode[T any](settings config.Client, ask func(context.Context, *cli.Conn) (T, error)) (calls []func(context.Context) (T, error)) {
	for _, address := range config.SplitList(settings.Addr) {
		one := settings
		one.Addr = address
		calls = append(calls, func(ctx context.Context) (none T, err error) {
			c, err := cli.DialCluster(one, cli.CallTimeout)
			if err != nil {
				return none, err
			}
			defer c.Close()
			return ask(ctx, c)
		})
	}
	return calls
}

// The status method returns the cluster status. If no leader responds, the method returns one node's local state with
// the leader field cleared.
func (u *lmutil) status(ctx context.Context, wait time.Duration) (*pb.StatusResponse, error) {
	return inScope(ctx, u, func() (*pb.StatusResponse, error) { return u.statusOf(ctx, u.tenant(), wait) })
}

// beginQuery waits for DNS, and returns the context for a query. The wait counts only toward a timeout that the user has set.
func (u *lmutil) beginQuery(ctx context.Context) (context.Context, context.CancelFunc) {
	if cmp.Or(u.timeout, u.Timeout) == 0 {
		cli.AwaitDNS(ctx, u.settings)
		return context.WithTimeout(ctx, cli.StatusTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, u.statusTimeout())
	cli.AwaitDNS(ctx, u.settings)
	return ctx, cancel
}

func (u *lmutil) statusOf(ctx context.Context, tenant string, wait time.Duration) (*pb.StatusResponse, error) {
	ctx, cancel := u.beginQuery(ctx)
	defer cancel()
	return leaderOrAny(ctx, wait, func(ctx context.Context) (*pb.StatusResponse, error) {
		return cli.LeaderStatus(ctx, u.conn, &pb.StatusRequest{Tenant: tenant}, u.statusTimeout())
	}, eachNode(u.settings, func(ctx context.Context, c *cli.Conn) (*pb.StatusResponse, error) {
		status, err := c.Cluster.Status(ctx, &pb.StatusRequest{Tenant: tenant, Stale: true})
		if err != nil {
			return nil, err
		}
		status.Leader = ""
		for _, n := range status.Nodes {
			if n.Role == "leader" {
				n.Role = "follower"
			}
		}
		return status, nil
	}))
}

// The licenses method lists the features of all installed licenses.
func (u *lmutil) licenses(ctx context.Context) ([]lmLicense, error) {
	return inScope(ctx, u, func() ([]lmLicense, error) { return u.licensesOf(ctx, u.tenant()) })
}

func (u *lmutil) licensesOf(ctx context.Context, tenant string) ([]lmLicense, error) {
	ctx, cancel := u.beginQuery(ctx)
	defer cancel()
	answer, err := leaderOrAny(ctx, leaderWait, func(ctx context.Context) (*pb.LicenseListResponse, error) {
		return u.conn.Cluster.LicenseList(ctx, &pb.LicenseListRequest{Tenant: tenant})
	}, eachNode(u.settings, func(ctx context.Context, c *cli.Conn) (*pb.LicenseListResponse, error) {
		answer, err := c.Cluster.LicenseList(ctx, &pb.LicenseListRequest{Tenant: tenant, Stale: true})
		if err == nil && len(answer.Licenses) == 0 {
			return nil, lmVendorGone // a node that restarted without a leader may not have loaded its licenses yet
		}
		return answer, err
	}))
	if err != nil {
		return nil, err
	}
	var list []lmLicense
	for _, l := range answer.Licenses {
		for _, f := range l.Features {
			x := lmLicense{lmFeatureName(f.Feature), lmVersionOf(f.Version), lmVendorName(l.Vendor), int(f.Count), lmExpiry(f.Expiry, f.Lineage.GetTz())}
			if f.Uncounted {
				x.Count = 0
			}
			list = append(list, x)
		}
	}
	return list, nil
}

// allLicenses lists the installed licenses and the mirrored pools. It fetches the status if the caller has none.
// For a role that may not read the licenses, it lists all pools instead.
func (u *lmutil) allLicenses(ctx context.Context, status *pb.StatusResponse) ([]lmLicense, error) {
	list, err := u.licenses(ctx)
	fromPools := cli.ReasonOf(err) == string(lease.Forbidden) || cli.ReasonOf(err) == string(client.Unauthenticated)
	if fromPools {
		err = nil
	}
	if err == nil && status == nil {
		status, err = u.status(ctx, leaderWait)
	}
	if err != nil {
		return nil, err
	}
	pools := slices.DeleteFunc(slices.Clone(status.Pools), func(p *pb.PoolStatus) bool { return p.External == nil && !fromPools })
	return append(list, licensesOfPools(pools, list)...), nil
}

// The gather method fetches the data that lmstat needs for the given flags.
func (u *lmutil) gather(ctx context.Context, f *lmstatFlags, r *lmReport) (err error) {
	s := &lmState{}
	switch r.state = s; {
	case f.wantsStatus():
		s.status, err = u.status(ctx, min(u.statusTimeout(), cli.StatusTimeout))
	case u.several: // fetch the cluster ID, to detect a cluster that is on the license search path twice
		s.status, err = u.status(ctx, leaderWait)
	}
	if err != nil {
		return err
	}
	usage := s.status.GetLeader() != "" && !f.View().NoFeatures
	if f.licenses || usage && slices.ContainsFunc(s.status.Pools, func(p *pb.PoolStatus) bool { return p.Total == 0 }) {
		if r.licenses, err = u.allLicenses(ctx, s.status); err != nil && f.licenses {
			return err
		}
	}
	if !usage {
		return nil
	}
	if u.caller == nil {
		u.caller = u.conn.WhoAmI(ctx)
	}
	s.partial = auth.IsClient(u.caller) && !auth.SeesHolders(u.caller)
	if s.partial && u.caller.User == "" {
		return nil
	}
	feature, served := featureShownAs(f.View().Feature, s.status.Pools)
	if !served {
		return nil
	}
	all, err := cli.AllLeases(ctx, u.conn, &pb.LeasesRequest{Tenant: u.tenant(), Feature: feature, IncludeDrawn: true})
	if err != nil {
		return err
	}
	queue, err := cli.AllPlaces(ctx, u.conn, &pb.QueueListRequest{Tenant: u.tenant(), Feature: feature})
	s.now = u.now()
	s.leases = all.Leases
	s.places = queue.GetPlaces()
	return err
}

// featureShownAs returns the feature that lmstat shows under a name. An empty result selects all features, which is needed if
// the name is empty or several features share it.
func featureShownAs(name string, pools []*pb.PoolStatus) (feature string, served bool) {
	for _, p := range pools {
		if lmFeatureName(p.Feature) != name {
			continue
		}
		if served && p.Feature != feature {
			return "", true
		}
		feature, served = p.Feature, true
	}
	return feature, served || name == ""
}

func (u *lmutil) statusTimeout() time.Duration {
	return cmp.Or(u.timeout, u.Timeout, cli.StatusTimeout)
}
