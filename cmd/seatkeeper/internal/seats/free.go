package seats

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func FreeCommand(a *cli.App) *cobra.Command {
	var accept acceptFlags
	var job jobFlags
	cmd := &cobra.Command{
		Use:   "free FEATURE[:VERSION]",
		Short: "Print how many seats one request could get now",
		Long: `Prints the number of seats that are not in use, reserved, booked or claimed by
waiters in the queue. The output is a single number in every output format. If
the feature has several pools, such as two versions, it prints the largest
number, because each request is served from one pool.

The command exits with 0 even if the number is 0. If it fails, it prints nothing
to stdout.

With --user, --host, --project or --ip, it prints how many seats a job with that
identity could book. That number includes the seats that are reserved for the
job, and respects the policy's caps and exclusions.`,
		Example:           `  [ "$(seatkeeper free solver)" -ge 4 ] && echo enough`,
		Annotations:       cli.Traits(cli.PerTenant, cli.Query),
		Args:              featureArgs,
		ValidArgsFunction: a.CompleteFeatures,
		RunE: func(cmd *cobra.Command, args []string) error {
			items, err := accept.items(args, 1)
			if err != nil {
				return err
			}
			if len(items) > 1 || items[0].Count > 1 || lease.CheckVersion(items[0].Version) != nil {
				return cli.Usagef("specify exactly one feature, such as solver or solver:2026.0")
			}
			c, err := a.Dial(0)
			if err != nil {
				return err
			}
			defer c.Close()
			if identity := job.identity(); identity != nil {
				response, err := c.Client.Queue().BookingFree(cmd.Context(), &pb.BookingFreeRequest{Tenant: a.Cfg.Client.Tenant, Item: items[0], Jobs: []*pb.JobIdentity{identity}})
				if err != nil {
					return cli.APIError(err)
				}
				_, err = fmt.Fprintln(a.Stdout, response.Free)
				return err
			}
			free, err := FreeSeats(cmd.Context(), a, c, items[0])
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(a.Stdout, free)
			return err
		},
	}
	job.add(cmd, "")
	accept.add(cmd)
	return cmd
}

// OwnTenant returns the tenant that the caller's checkouts use. Without a tenant, a listing would cover all tenants.
func OwnTenant(ctx context.Context, a *cli.App, c *cli.Conn) (string, error) {
	if a.Cfg.Client.Tenant != "" {
		return a.Cfg.Client.Tenant, nil
	}
	me, err := pb.NewAccessClient(c.Client).WhoAmI(ctx, &pb.WhoAmIRequest{})
	return cmp.Or(me.GetTenant(), lease.DefaultTenant), cli.APIError(err)
}

// FreeSeats returns the most unreserved seats of a feature that one request could get now.
func FreeSeats(ctx context.Context, a *cli.App, c *cli.Conn, it *pb.Item) (int64, error) {
	tenant, err := OwnTenant(ctx, a, c)
	if err != nil {
		return 0, err
	}
	status, err := c.Cluster.Status(ctx, &pb.StatusRequest{Tenant: tenant})
	if err != nil {
		return 0, cli.APIError(err)
	}
	return freeSeats(status.Pools, it)
}

// accepts reports whether an item accepts the seats of a pool.
func accepts(it *pb.Item, p *pb.PoolStatus) bool {
	a, _ := decode.Accept(it.Accept) // already validated
	return a.Matches(p.Vendor, p.GetTerms().GetVariant()) && a.Allows(p.Vendor, lease.Provenance{Keys: strings.Join(p.GetTerms().GetSignedBy(), " ")})
}

// freeSeats returns the largest number of seats of a feature that one checkout could get. Pools are not added up,
// because a request is served from one pool. Any license tokens or suite seats that the request needs also come from a
// single pool.
func freeSeats(pools []*pb.PoolStatus, it *pb.Item) (free int64, err error) {
	err = cli.Refusal(lease.NoFeature, "no license includes the feature "+itemsText([]*pb.Item{it}), true)
	for _, p := range pools {
		if p.Feature != it.Feature || p.GetTerms().GetSuite() || !accepts(it, p) {
			continue
		}
		version := cli.PoolVersion(p)
		if known := p.External == nil || version != ""; known && lease.CompareVersions(version, it.Version) < 0 {
			continue
		}
		if p.Free == nil {
			return 0, cli.Refusal(client.NotUpgraded, "the leader is too old to report free seats: upgrade it, or use `seatkeeper preview`", true)
		}
		seats := int64(*p.Free)
		if p.Draw != nil {
			seats = min(seats, affordableSeats(pools, p))
		} else if p.Uncounted {
			seats = min(seats, lease.MaxUncounted)
		}
		free, err = max(free, seats), nil
	}
	return free, err
}

// affordableSeats applies to a feature that consumes license tokens or suite seats. The result is the most seats of the
// feature that any single token pool or suite pool can currently supply.
func affordableSeats(pools []*pb.PoolStatus, p *pb.PoolStatus) (seats int64) {
	for _, payer := range pools {
		if payer.Feature == p.Draw.Feature && payer.Vendor == p.Vendor && payer.GetTerms().GetSuite() == p.Draw.Suite {
			seats = max(seats, int64(payer.GetFree())*int64(p.Draw.Per)/int64(max(1, p.Draw.Cost)))
		}
	}
	return seats
}
