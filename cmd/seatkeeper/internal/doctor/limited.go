package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file has the checks for a caller whose role does not allow it to examine the nodes.

const tellAdministrator = "tell the cluster's administrator"

// lacksPermission reports whether a node refused a call because of the caller's credentials.
func lacksPermission(err error) bool {
	reason := lease.Reason(cli.StatusOf(err).Reason)
	return reason == lease.Forbidden || reason == client.Unauthenticated
}

// limitedCaller returns the caller's role and scope if the cluster accepts the caller, but no node could be examined.
// Otherwise it returns nil.
func (d *Doctor) limitedCaller() *pb.WhoAmIResponse {
	i := slices.IndexFunc(d.visits, func(v *Visit) bool { return v.caller != nil })
	if i < 0 || d.anyExamined() {
		return nil
	}
	return d.visits[i].caller
}

// advice returns advice that is meant for operators, or else the advice for everyone else.
func (d *Doctor) advice(forOperators string) string {
	if d.limitedCaller() != nil {
		return tellAdministrator
	}
	return forOperators
}

// checkAs runs the checks that the caller's role allows, and lists the others as skipped.
func (d *Doctor) checkAs(ctx context.Context, c *cli.Conn, me *pb.WhoAmIResponse) {
	if d.defaultTenant {
		d.client.Tenant = cmp.Or(me.Tenant, d.client.Tenant)
	}
	d.checkCaller(me)
	d.skip("cluster", "", "the nodes' networks, disks, clocks and backups were not checked, because that needs the role operator for all tenants")
	st, err := c.Cluster.Status(ctx, &pb.StatusRequest{Tenant: d.client.Tenant})
	if cli.IsOutOfScope(err) {
		d.Fail("token", "", cli.APIError(err).Error(), "remove --tenant, SEATKEEPER_TENANT or client.tenant")
		return
	}
	if err != nil {
		d.Fail("quorum", "", "no leader responded, so checkouts fail: "+err.Error(), tellAdministrator)
		return
	}
	d.checkStatus(st)
	if len(st.Pools) == 0 {
		d.warn("licence", "", fmt.Sprintf("tenant %s has no license", d.client.Tenant), "select another tenant with --tenant, or "+tellAdministrator)
	}
	for _, p := range st.Pools {
		d.checkPool(p)
		d.checkExpiry(p)
	}
	if auth.MayCall(me, pb.Cluster_Usage_FullMethodName) {
		d.checkClients(ctx, c.Cluster)
	} else {
		d.skip("clients", "", "lost seats were not checked, because that needs the role viewer, or an access token for one user")
	}
}

// checkCaller reports how the cluster sees the caller, and whether its access token expires soon.
func (d *Doctor) checkCaller(me *pb.WhoAmIResponse) {
	what := "the access token has the role " + me.Role
	if d.client.Token == "" {
		what = "no access token was given, and this network has the role " + me.Role
	}
	if me.Tenant != "" {
		what += ", for tenant " + me.Tenant
	}
	if me.User != "" {
		what += ", for user " + me.User
	}
	d.ok("token", "", "%s", what)
	if at, err := time.Parse(time.RFC3339, me.Expires); err == nil && at.Sub(d.Now()) < expirySoon {
		d.warn("token/dates", "", fmt.Sprintf("the access token expires in %s, on %s", days(at.Sub(d.Now())), at.Format(time.DateOnly)), "ask the cluster's administrator for a new one")
	}
}

// checkStatus reports the nodes and alarms that the leader's status shows.
func (d *Doctor) checkStatus(st *pb.StatusResponse) {
	var missing []string
	for _, n := range st.Nodes {
		if n.Role == "unreachable" {
			missing = append(missing, n.Id)
		}
	}
	if len(missing) > 0 {
		d.warn("quorum", "", fmt.Sprintf("%s is the leader, but it cannot reach %s", st.Leader, strings.Join(missing, ", ")), tellAdministrator)
	} else {
		d.ok("quorum", "", "%s is the leader, and it reaches all nodes (%d)", st.Leader, len(st.Nodes))
	}
	for _, text := range st.Alarms {
		d.warn("alarm", "", strings.TrimSuffix(text, "; see seatkeeper doctor"), tellAdministrator)
	}
}

// fullPoolAdvice says how the caller can find out why a feature has no free seat.
func (d *Doctor) fullPoolAdvice(feature string) string {
	switch me := d.limitedCaller(); {
	case me == nil:
		return fmt.Sprintf("run seatkeeper leases --feature %s to see who holds the seats, and seatkeeper denials to see who was denied", feature)
	case auth.SeesHolders(me):
		return fmt.Sprintf("run seatkeeper leases --feature %s to see who holds the seats", feature)
	}
	return "wait for a free seat, or " + tellAdministrator
}
