package leases

import (
	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/reports"
)

func LeasesCommand(a *cli.App) *cobra.Command {
	var req pb.LeasesRequest
	var order string
	cmd := &cobra.Command{
		Use:   "leases",
		Short: "List leases and their holders",
		Example: `  seatkeeper leases --feature cad
  seatkeeper leases --user ann -o json`,
		Aliases:     []string{"ls"},
		Annotations: cli.Traits(cli.PerTenant, cli.Query),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := lease.ParseState(req.State); err != nil {
				return cli.Usagef("--state: %w", err)
			}
			if err := cli.NotZero(cmd, "handle", "id"); err != nil {
				return err
			}
			req.Tenant, req.IncludeDrawn = a.Cfg.Client.Tenant, true
			return a.WithConn(func(c *cli.Conn) error {
				answer, err := cli.AllLeases(cmd.Context(), c, &req)
				if err != nil {
					return err
				}
				if order != "" {
					if err := reports.SortLeases(answer.Leases, order); err != nil {
						return cli.Usagef("--sort: %w", err)
					}
				}
				if req.User == "" {
					a.NoteOwnRecords(cmd.Context(), c, "leases")
				}
				if len(answer.Leases) == 0 {
					if err := a.UnknownName(cmd.Context(), c, req.Feature); err != nil {
						return err
					}
				}
				return a.Print(answer, func(t *cli.Table) {
					view.DrawLeases(t, answer.Leases, cli.DateFor(cmd.Context(), c, req.Tenant, answer.Leases...))
				})
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&req.Feature, "feature", "", "only leases of this feature, or leases that its license tokens or suite seats pay for")
	_ = cmd.RegisterFlagCompletionFunc("feature", a.CompleteFeatures)
	f.StringVar(&req.User, "user", "", "only leases of this user")
	f.StringVar(&req.Host, "host", "", "only leases from this host")
	f.StringVar(&req.Search, "search", "", "only leases whose user, host, display, project, instance, feature or handle contain all these words")
	f.StringVar(&order, "sort", "", "sort by since, remaining, user, host, feature, count, state or handle; prefix with - to reverse")
	f.StringVar(&req.State, "state", "", "only leases in this state: active, expiring, borrowed, lingering or quarantined")
	f.StringVar(&req.SessionId, "session", "", "only leases of this session")
	f.Uint32Var(&req.Handle, "handle", 0, "only the lease with this handle")
	f.Uint64Var(&req.Id, "id", 0, "only the lease with this ID")
	f.BoolVar(&req.Stale, "stale", false, "read the contacted node's own state, which may be out of date; works without a leader")
	cli.FreeText.Mark(cmd, "search")
	a.AddVendorFlag(cmd)
	return cmd
}
