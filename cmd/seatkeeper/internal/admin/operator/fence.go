package operator

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func liftFenceCommand(a *cli.App) *cobra.Command {
	var feature string
	var yes, all bool
	cmd := &cobra.Command{
		Use:   "lift-fence [--tenant TENANT] [--feature FEATURE] [--all-tenants]",
		Short: "Let checkouts resume early after a restore or recovery",
		Long: `After a restore or recovery, each feature is fenced: it grants no seats until
all leases that the cluster has forgotten have expired. This command lifts the
fence early.

Warning: programs may still hold those leases, so a seat can be in use twice
until the fence would have expired. This may violate your license agreement.
Lift a fence only if you know that the programs have stopped.

The command lifts the fences of one tenant, unless you add --all-tenants.
--feature limits it to one feature and to the license tokens or suite that the
feature draws on. The command needs the admin role, is recorded in the audit
log, and raises the alarm fence_lifted.`,
		Example:     `  seatkeeper operator lift-fence --tenant lab --feature cad`,
		Annotations: cli.Traits(cli.PerTenant, cli.HighImpact),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.Needs(cmd, !all, "without --all-tenants, which lifts every fence", "tenant", "feature"); err != nil {
				return err
			}
			return a.WithConn(func(c *cli.Conn) error {
				req := &pb.LiftFenceRequest{Tenant: cmp.Or(a.Cfg.Client.Tenant, lease.DefaultTenant), Feature: feature, AcceptDoubleUse: true}
				if all {
					me, err := pb.NewAccessClient(c.Client).WhoAmI(cmd.Context(), &pb.WhoAmIRequest{})
					if err != nil {
						return cli.APIError(err)
					}
					if me.Tenant != "" { // the server would lift only the fences of the access token's tenant
						return cli.Refusal(lease.Forbidden, "no fence was lifted, because the access token is scoped to one tenant: use --tenant "+me.Tenant, true)
					}
					req.Tenant = ""
				}
				if err := confirmLift(a, fenceScope(req), yes); err != nil {
					return err
				}
				answer, err := c.Cluster.LiftFence(cmd.Context(), req)
				if err != nil {
					return cli.APIError(err)
				}
				return a.Print(answer, func(t *cli.Table) { t.Text("lifted the fence of %s", fenceScope(req)) })
			})
		},
	}
	cmd.Flags().StringVar(&feature, "feature", "", "lift only the fence of this feature")
	_ = cmd.RegisterFlagCompletionFunc("feature", a.CompleteFeatures)
	cmd.Flags().BoolVar(&all, "all-tenants", false, "lift the fences of the whole cluster")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for a confirmation")
	return cmd
}

func fenceScope(r *pb.LiftFenceRequest) string {
	switch {
	case r.Feature != "":
		return fmt.Sprintf("feature %s of tenant %s", r.Feature, r.Tenant)
	case r.Tenant != "":
		return "all features of tenant " + r.Tenant
	}
	return "all features of all tenants"
}

// confirmLift prints a warning and asks for confirmation. If stdin is not a terminal, the user must pass --yes
// instead.
func confirmLift(a *cli.App, scope string, yes bool) error {
	fmt.Fprintf(a.Stderr, "seatkeeper: warning: seats of %s may be in use twice if the fence is lifted, because programs may still hold leases that the cluster has forgotten\n", scope)
	if yes {
		return nil
	}
	if !a.Interactive() {
		return cli.Usagef("no fence was lifted: add --yes to accept the risk")
	}
	return a.Confirm()
}
