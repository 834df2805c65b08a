package operator

import (
	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func confirmDateCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "confirm-date TODAY",
		Short: "Set the cluster's date after its clocks were wrong",
		Long: `Makes the date that decides whether licenses are valid follow the nodes' clocks.
Correct the clocks first. The command fails unless, by those clocks, the date is
TODAY in some time zone.

If the cluster has refused to follow a jump of the clocks, it now follows it. If
it has followed wrong clocks, its date goes back, and so do the dates of the
usage records since then. It goes back no further than the date before the jump
plus the time for which the cluster has served since.

The command needs the admin role, and is recorded in the audit log.`,
		Example: `  seatkeeper operator confirm-date 2026-12-28`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithConn(func(c *cli.Conn) error {
				answer, err := c.Cluster.ConfirmDate(cmd.Context(), &pb.ConfirmDateRequest{Date: args[0]})
				if err != nil {
					return cli.APIError(err)
				}
				return a.Print(answer, func(t *cli.Table) { t.Text("the cluster's date is %s", answer.Calendar) })
			})
		},
	}
}
