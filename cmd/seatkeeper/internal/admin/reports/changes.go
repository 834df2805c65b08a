package reports

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func ChangesCommand(a *cli.App) *cobra.Command {
	var f historyFlags
	var req pb.ChangesRequest
	cmd := &cobra.Command{
		Use:   "changes",
		Short: "List administrative changes, and who made them",
		Long: `Lists the changes to licenses, keys, policies, prices, access tokens and members,
and the revoked leases, backups and restores, oldest first. It needs the role
manager or admin. Without --tenant, it lists all changes that you may see.

PERSON is the user of the caller's access token, or else its description.`,
		Example: `  seatkeeper changes --since 7d --kind license
  seatkeeper changes --token-id 3f9c1e07a2b45d68
  seatkeeper changes --period last-month --person ann -o csv`,
		Annotations: cli.Traits(cli.PerTenant, cli.Query),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := f.open(a, false)
			if err != nil {
				return err
			}
			defer r.conn.Close()
			return listChanges(cmd.Context(), r, &req)
		},
	}
	f.addPeriod(cmd)
	cmd.Flags().StringVar(&req.Kind, "kind", "", "only this kind: "+strings.Join(changes.Kinds, ", "))
	cmd.Flags().StringVar(&req.TokenId, "token-id", "", "only changes that were made with the access token that has this ID")
	cmd.Flags().StringVar(&req.Person, "person", "", "only changes whose person contains this text")
	_ = cmd.RegisterFlagCompletionFunc("kind", cobra.FixedCompletions(changes.Kinds, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func listChanges(ctx context.Context, r *report, req *pb.ChangesRequest) error {
	r.ofChanges = true
	req.Tenant, req.From, req.To, req.OldestFirst = r.a.TenantFlag(), apiTime(r.from), apiTime(r.to), true
	l := listing[*pb.ChangesResponse, *pb.RecordedChange]{
		report: r, field: "changes",
		header: []any{"TIME", "PERSON", "TOKEN_ID", "ADDRESS", "TENANT", "KIND", "ACTION", "SUBJECT", "DETAILS"},
		get: func(token string) (*pb.ChangesResponse, error) {
			req.PageToken = token
			return fetch(ctx, r, r.conn.History.Changes, req)
		},
		records: (*pb.ChangesResponse).GetChanges,
		row: func(c *pb.RecordedChange) []any {
			return []any{r.formatTime(c.Time), c.Person, c.TokenId, c.Address, c.Tenant, c.Kind, c.Action, c.Subject, strings.Join(c.Details, "; ")}
		},
		summary: func(coverage *pb.Coverage, truncated bool) *pb.ChangesResponse {
			return &pb.ChangesResponse{Coverage: coverage, Truncated: truncated}
		},
	}
	return l.run(ctx)
}
