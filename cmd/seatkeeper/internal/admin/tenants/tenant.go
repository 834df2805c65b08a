package tenants

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TenantCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "tenant",
		Short: "Show tenants with their licenses, usage and limits",
		Long: `A tenant is a name that appears in licenses, access tokens and requests. You do
not need to create one. A tenant is known to the cluster once it has a license
("seatkeeper license apply"), seats in use, or its own access token ("seatkeeper
token create --tenant").

All unknown tenants share one small limit on concurrent requests, and their
requests do not lower the limits of known tenants.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(tenantListCommand(a), tenantShowCommand(a))
	return cmd
}

func tenantListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List the tenants with their seats, sessions, access tokens and requests",
		Long: `Lists the tenants that have a license, seats in use, a policy or an access
token. The last three columns count each tenant's requests on the leader:

    IN FLIGHT    requests that are being processed now
    WAITING      requests that are waiting because of a concurrency limit
    TURNED AWAY  requests rejected as overloaded since the leader started`,
		Example:     `  seatkeeper tenant list`,
		Aliases:     []string{"ls"},
		Annotations: cli.Traits(cli.Query),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithConn(func(c *cli.Conn) error {
				all, err := c.Tenants(cmd.Context(), "")
				if err != nil {
					return cli.APIError(err)
				}
				return a.Print(all, func(t *cli.Table) { drawTenants(t, all) })
			})
		},
	}
}

func drawTenants(t *cli.Table, all *pb.TenantListResponse) {
	t.Secondary("TURNED AWAY", "WAITING", "IN FLIGHT", "TOKENS", "SESSIONS", "POOLS")
	t.Row("TENANT", "LICENCES", "POOLS", "SEATS", "IN USE", "RESERVED", "QUEUED", "LEASES", "SESSIONS", "TOKENS", "POLICY", "IN FLIGHT", "WAITING", "TURNED AWAY")
	for _, x := range all.GetTenants() {
		name := x.GetName()
		if !x.GetKnown() {
			name += " (unknown)"
		}
		t.Row(name, x.GetLicenses(), x.GetPools(), seatsOfTenant(x), x.GetInUse(), x.GetReserved(), x.GetQueued(), x.GetLeases(), x.GetSessions(),
			x.GetTokens(), cli.YesNo(x.GetPolicy()), inFlight(x.GetTraffic()), x.GetTraffic().GetWaiting(), x.GetTraffic().GetOverloaded())
	}
	if s := all.GetStrangers(); s != nil && (s.GetTenants() > 0 || s.GetTraffic().GetOverloaded() > 0 || inFlight(s.GetTraffic()) > 0) {
		t.Text("unknown tenants: %d with %s; in flight %d, turned away %d", s.GetTenants(), cli.Plural(s.GetSessions(), "session"), inFlight(s.GetTraffic()), s.GetTraffic().GetOverloaded())
	}
}

func drawTenantLimits(t *cli.Table, l *pb.TenantLimits) {
	t.Text("limits: in flight %d (processed at once: %d while another tenant is active, %d checkouts while that tenant has a light load; %d per client when the tenant is at its limit; %d for all unknown tenants together), sessions that never had a seat %d",
		l.GetInFlight(), l.GetInFlightShared(), l.GetInFlightBesideQuiet(), l.GetInFlightClient(), l.GetInFlightStrangers(), l.GetSessionsUnleased())
}

func inFlight(x *pb.TenantTraffic) uint32 { return x.GetInFlight() + x.GetInFlightKeep() }

func seatsOfTenant(x *pb.TenantUse) string {
	switch {
	case x.GetUncounted() && x.GetSeats() == 0:
		return "uncounted"
	case x.GetUncounted():
		return fmt.Sprintf("%d + uncounted", x.GetSeats())
	}
	return fmt.Sprint(x.GetSeats())
}

// tenantView is the output of "tenant show".
type tenantView struct {
	use      *pb.TenantUse
	limits   *pb.TenantLimits
	pools    []*pb.PoolStatus
	licenses []*pb.License
}

// MarshalJSON encodes the tenant's usage, limits, pools and licenses in the same JSON format as the API.
func (v tenantView) MarshalJSON() ([]byte, error) {
	use, err := cli.APIJSON.Marshal(v.use)
	if err != nil {
		return nil, err
	}
	limits, err := cli.APIJSON.Marshal(v.limits)
	if err != nil {
		return nil, err
	}
	pools, err := cli.APIJSON.Marshal(&pb.StatusResponse{Pools: v.pools})
	if err != nil {
		return nil, err
	}
	licenses, err := cli.APIJSON.Marshal(&pb.LicenseListResponse{Licenses: v.licenses})
	if err != nil {
		return nil, err
	}
	var p struct {
		Pools json.RawMessage `json:"pools"`
	}
	var l struct {
		Licenses json.RawMessage `json:"licenses"`
	}
	if err := json.Unmarshal(pools, &p); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(licenses, &l); err != nil {
		return nil, err
	}
	return json.Marshal(struct {
		Tenant   json.RawMessage `json:"tenant"`
		Limits   json.RawMessage `json:"limits"`
		Pools    json.RawMessage `json:"pools"`
		Licenses json.RawMessage `json:"licenses"`
	}{use, limits, p.Pools, l.Licenses})
}

func tenantShowCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "show TENANT",
		Short:       "Show a tenant's usage, limits, pools and licenses",
		Example:     `  seatkeeper tenant show lab`,
		Annotations: cli.Traits(cli.PerTenant, cli.Query),
		Args:        cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			a.WarnOfOtherTenant("the output", args[0])
			return a.WithConn(func(c *cli.Conn) error {
				v, err := tenant(cmd.Context(), c, args[0])
				if err != nil {
					return cli.APIError(err)
				}
				if x := v.use; !x.GetKnown() && x.GetSessions() == 0 && !x.GetPolicy() {
					return cli.UnknownTenant(cmd.Context(), c, args[0])
				}
				return a.Print(v, func(t *cli.Table) { drawTenant(t, v) })
			})
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return a.CompleteTenants(cmd, args, typed)
		},
	}
}

func tenant(ctx context.Context, c *cli.Conn, name string) (v tenantView, err error) {
	all, err := c.Tenants(ctx, name)
	if err != nil {
		return v, err
	}
	v.limits = all.GetLimits()
	i := slices.IndexFunc(all.GetTenants(), func(x *pb.TenantUse) bool { return x.GetName() == name })
	if i < 0 {
		v.use = &pb.TenantUse{Name: name}
		return v, nil
	}
	v.use = all.GetTenants()[i]
	status, err := c.Cluster.Status(ctx, &pb.StatusRequest{Tenant: name})
	if err != nil {
		return v, err
	}
	licenses, err := c.Cluster.LicenseList(ctx, &pb.LicenseListRequest{Tenant: name})
	v.pools, v.licenses = status.GetPools(), licenses.GetLicenses()
	return v, err
}

func drawTenant(t *cli.Table, v tenantView) {
	x, traffic := v.use, v.use.GetTraffic()
	t.Text("tenant %s: %d of %s seats in use, %d reserved, %d queued", x.GetName(), x.GetInUse(), seatsOfTenant(x), x.GetReserved(), x.GetQueued())
	t.Text("leases %d  sessions %d (%d of at most %d never had a seat)  tokens %d  policy %s",
		x.GetLeases(), x.GetSessions(), x.GetSessionsUnleased(), v.limits.GetSessionsUnleased(), x.GetTokens(), cli.YesNo(x.GetPolicy()))
	t.Text("on the leader: in flight %d, renewals and check-ins %d, waiting %d, turned away %d",
		traffic.GetInFlight(), traffic.GetInFlightKeep(), traffic.GetWaiting(), traffic.GetOverloaded())
	if !x.GetKnown() {
		t.Text("this tenant has no license and no access token, so it shares one concurrency limit with all other unknown tenants")
	}
	drawTenantLimits(t, v.limits)
	t.Text("")
	view.DrawPools(t, v.pools)
	t.Text("")
	view.DrawFeatures(t, v.licenses)
}
