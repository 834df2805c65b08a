package reports

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func usageImportsCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "imports",
		Short: "List and remove the imports of debug logs",
		Long: `An import is one continuous period of one vendor daemon's debug log. Both
"seatkeeper usage import" and the mirror create imports.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(&cobra.Command{
		Use:         "list",
		Aliases:     []string{"ls"},
		Short:       "List the imports and the periods that they cover",
		Example:     `  seatkeeper usage imports list`,
		Annotations: cli.Traits(cli.PerTenant, cli.Query),
		Args:        cobra.NoArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return listImports(cmd.Context(), a) },
	}, &cobra.Command{
		Use:     "remove ID...",
		Aliases: []string{"rm", "delete"},
		Short:   "Remove imports from the usage history",
		Long: `Deletes the checkouts and denials of the imports on all nodes. Reports then use
the earlier imports and the mirrored usage that these imports had replaced.

A mirror that follows the log imports the period again, if it still has the files.`,
		Example:     `  seatkeeper usage imports remove 117869263750758400`,
		Annotations: cli.Traits(cli.PerTenant, cli.HighImpact),
		Args:        cobra.MinimumNArgs(1),
		RunE:        func(cmd *cobra.Command, args []string) error { return removeImports(cmd.Context(), a, args) },
	})
	return cmd
}

func listImports(ctx context.Context, a *cli.App) error {
	return a.WithConn(func(c *cli.Conn) error {
		list, err := pb.NewDebugLogsClient(c.Client).DebugLogList(ctx, &pb.DebugLogListRequest{Tenant: a.Cfg.Client.Tenant})
		if err != nil {
			return cli.APIError(err)
		}
		if len(list.Imports) == 0 {
			a.WarnOfUnknownName(ctx, c, "")
		}
		rows := [][]any{{"ID", "VENDOR", "SERVER", "HOST", "MIRROR", "FROM", "TO", "IMPORTED", "MISSING", "TENANT"}}
		for _, x := range list.Imports {
			s := x.GetSource()
			rows = append(rows, []any{x.Id, s.GetVendor(), cmp.Or(s.GetServer(), "unknown"), s.GetHost(), s.GetMirror(),
				importTime(x.FromMs), importTime(x.ToMs), importTime(x.ImportedMs), cli.YesNo(x.Missing), x.Tenant})
		}
		if err := printRows(a, list, rows); err != nil {
			return err
		}
		if slices.ContainsFunc(list.Imports, (*pb.DebugLogImport).GetMissing) {
			a.Warnf("the leader lacks records of some imports; unless it is still fetching them from another node, import those logs again or remove the imports")
		}
		return nil
	})
}

func importTime(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }

func removeImports(ctx context.Context, a *cli.App, args []string) error {
	request := &pb.DebugLogRemoveRequest{Tenant: a.Cfg.Client.Tenant}
	for _, arg := range args {
		id, err := strconv.ParseInt(arg, 10, 64)
		if err != nil || id <= 0 {
			return cli.Usagef("%.40q is not the ID of an import: run \"seatkeeper usage imports list\" to see the IDs", arg)
		}
		request.Ids = append(request.Ids, id)
	}
	return a.WithConn(func(c *cli.Conn) error {
		response, err := pb.NewDebugLogsClient(c.Client).DebugLogRemove(ctx, request)
		if err != nil {
			return cli.APIError(err)
		}
		if until := response.SummariesKeptUntilMs; until != 0 {
			a.Warnf("daily totals before %s may still include the imports, because the records from which they were computed have expired", importTime(until))
		}
		return a.Print(response, func(t *cli.Table) {
			for _, x := range response.Removed {
				t.Text("removed import %d (%s from %s to %s)", x.Id, x.GetSource().GetVendor(), importTime(x.FromMs), importTime(x.ToMs))
			}
		})
	})
}
