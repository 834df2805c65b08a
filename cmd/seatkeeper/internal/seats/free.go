package seats

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seatrequest"
	"github.com/seatkeeper/seatkeeper/lease"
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
number, because each request is served from one pool. It prints 0 while the
feature is fenced after a restore or recovery.

The command frees nothing. To revoke a seat, use "seatkeeper kill".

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
			return a.WithConn(func(c *cli.Conn) error {
				if identity := job.identity(); identity != nil {
					response, err := c.Client.Queue().BookingFree(cmd.Context(), &pb.BookingFreeRequest{Tenant: a.Cfg.Client.Tenant, Item: items[0], Jobs: []*pb.JobIdentity{identity}})
					if err != nil {
						return cli.APIError(err)
					}
					_, err = fmt.Fprintln(a.Stdout, response.Free)
					return err
				}
				pools, err := seatrequest.Pools(cmd.Context(), a, c)
				if err != nil {
					return err
				}
				free, err := seatrequest.FreeSeats(pools, items[0])
				if err != nil {
					return err
				}
				_, err = fmt.Fprintln(a.Stdout, free)
				return err
			})
		},
	}
	job.add(cmd, "")
	accept.add(cmd)
	return cmd
}
