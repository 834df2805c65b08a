package tokens

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/jointoken"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func tokenRevokeCommand(a *cli.App) *cobra.Command {
	var user string
	var all bool
	var plan cli.Plan
	cmd := &cobra.Command{
		Use:   "revoke ID",
		Short: "Revoke an access token immediately, or all access tokens of a user or tenant",
		Long: `Revokes the access token with an ID from "token list".

With --user, it revokes all tokens with which that user can act in the tenant.
It then says whether the user still holds seats, is still named in the policy,
or has tokens that only an admin can revoke.

With --all, it revokes all tokens that are scoped to the tenant in --tenant.`,
		Example: `  seatkeeper token revoke 5f2c81d09ab34e67
  seatkeeper token revoke --user ann
  seatkeeper token revoke --all --tenant miller`,
		Aliases:           []string{"rm", "delete"},
		Annotations:       cli.Traits(cli.PerTenant),
		ValidArgsFunction: a.CompleteTokens,
		Args: func(cmd *cobra.Command, args []string) error {
			// This check must precede RunE, because empty global flags have been discarded by then.
			if (all || user != "") && cmd.Flags().Changed("tenant") && strings.TrimSpace(a.TenantFlag()) == "" {
				return cli.Usagef("--tenant is empty: give the name of a tenant")
			}
			if all && (len(args) > 0 || user != "" || a.TenantFlag() == "") {
				return cli.Usagef("--all needs --tenant, and cannot be combined with an ID or --user")
			}
			if user == "" && !all {
				return cobra.ExactArgs(1)(cmd, args)
			}
			if len(args) > 0 {
				return cli.Usagef("give an ID or --user, not both")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if all {
				return a.WithConn(func(c *cli.Conn) error { return revokeAll(cmd.Context(), a, c, &plan, a.TenantFlag()) })
			}
			if user != "" {
				return a.WithConn(func(c *cli.Conn) error { return revokeUser(cmd.Context(), a, c, &plan, user) })
			}
			if a.TenantFlag() != "" {
				a.Warnf("--tenant has no effect with an ID, which names one token in any tenant")
			}
			if id, isSecret := idInSecret(args[0]); isSecret {
				return cli.Usagef("give the token's ID, not the token itself, because other users on this host can see command-line arguments: run `seatkeeper token revoke %s`", id)
			}
			return a.WithConn(func(c *cli.Conn) error { return revokeByID(cmd.Context(), a, c, &plan, args[0]) })
		},
	}
	plan.AddFlags(cmd)
	cmd.Flags().StringVar(&user, "user", "", "revoke all access tokens of this user")
	cmd.Flags().BoolVar(&all, "all", false, "revoke all access tokens of the tenant in --tenant")
	return cmd
}

// idInSecret returns the ID of an access token, or of the one in a join token or a connection string.
func idInSecret(text string) (id string, isSecret bool) {
	if join, err := jointoken.Parse(text); err == nil {
		text = join.Access
	} else if s, err := connection.Parse(text); err == nil {
		text = s.Token
	}
	id, _, isSecret = access.Parse(text)
	return id, isSecret
}

// revoke sends a request or its check, and returns the error unconverted.
func revoke(ctx context.Context, c *cli.Conn, plan *cli.Plan, req *pb.TokenRevokeRequest) (*pb.TokenRevokeResponse, error) {
	send := c.Client.Access().TokenRevoke
	if plan.DryRun {
		send = c.Client.Access().TokenRevokeCheck
	}
	answer, err := send(ctx, req)
	plan.Note(answer.GetPreview())
	return answer, err
}

func printPreview(a *cli.App, plan *cli.Plan, answer *pb.TokenRevokeResponse) error {
	if answer.Remaining > 0 {
		a.Warnf("%s would remain, which you may not revoke", cli.Plural(int(answer.Remaining), "access token"))
	}
	printNotes(a, answer)
	return plan.Print(a, answer, answer.Preview, nil)
}

func revokeByID(ctx context.Context, a *cli.App, c *cli.Conn, plan *cli.Plan, id string) error {
	answer, err := revoke(ctx, c, plan, &pb.TokenRevokeRequest{Id: id})
	if client.ReasonOf(err) == lease.Invalid {
		return fmt.Errorf("%w; `seatkeeper token list` shows the IDs, and `seatkeeper token revoke --user NAME` revokes the tokens of a user", cli.APIError(err))
	}
	if err != nil {
		return cli.APIError(err)
	}
	if plan.DryRun {
		return printPreview(a, plan, answer)
	}
	fmt.Fprintf(a.Stderr, "revoked access token %s\n", id)
	printNotes(a, answer)
	return a.PrintIfStructured(map[string]string{"revoked": id})
}

func revokeAll(ctx context.Context, a *cli.App, c *cli.Conn, plan *cli.Plan, tenant string) error {
	name := cli.Printable(tenant)
	req := &pb.TokenRevokeRequest{All: true, Tenant: tenant}
	if a.Attended() && !plan.DryRun {
		fmt.Fprintf(a.Stderr, "This revokes all access tokens of tenant %s. To see which programs lose their seats, use --dry-run.\n", name)
		if err := a.Confirm(); err != nil {
			return err
		}
	}
	answer, err := revoke(ctx, c, plan, req)
	if err != nil {
		return cli.APIError(err)
	}
	if plan.DryRun {
		return printPreview(a, plan, answer)
	}
	if len(answer.Revoked) == 0 && answer.Remaining == 0 {
		a.Warnf("tenant %s has no access token; if the name is wrong, run `seatkeeper tenant list`", name) // a retry must succeed
	}
	fmt.Fprintf(a.Stderr, "revoked %s of tenant %s\n", cli.Plural(len(answer.Revoked), "access token"), name)
	if answer.Remaining > 0 {
		a.Warnf("tenant %s still has %s that you may not revoke", name, cli.Plural(int(answer.Remaining), "access token"))
	}
	printNotes(a, answer)
	return a.PrintIfStructured(answer)
}

func revokeUser(ctx context.Context, a *cli.App, c *cli.Conn, plan *cli.Plan, user string) error {
	tenant := a.Cfg.Client.Tenant
	answer, err := revoke(ctx, c, plan, &pb.TokenRevokeRequest{User: user, Tenant: tenant})
	if err != nil {
		return cli.APIError(err)
	}
	name := cli.Printable(user)
	if len(answer.Revoked) == 0 && answer.Remaining == 0 {
		printNotes(a, answer)
		return cli.Exitf(cli.ExitError1, "%s has no access token for tenant %s: run `seatkeeper token list` to see the users, and revoke a shared token by its ID", name, tenant)
	}
	if plan.DryRun {
		return printPreview(a, plan, answer)
	}
	fmt.Fprintf(a.Stderr, "revoked %s of %s\n", cli.Plural(len(answer.Revoked), "access token"), name)
	if answer.Remaining > 0 {
		a.Warnf("%s still has %s that only an admin can revoke, with no tenant or a higher role: ask an admin to run this command too",
			name, cli.Plural(int(answer.Remaining), "access token"))
	}
	printHoldings(ctx, a, c, tenant, user)
	printNotes(a, answer)
	return a.PrintIfStructured(answer)
}

// printHoldings says what a user still holds, waits for and has booked. The hint is optional, so it reports no errors.
func printHoldings(ctx context.Context, a *cli.App, c *cli.Conn, tenant, user string) {
	const advice = "; to free the seats now, run `seatkeeper kill --user NAME` for the same tenant\n"
	name := cli.Printable(user)
	held, err := c.Cluster.Kill(ctx, &pb.KillRequest{Tenant: tenant, User: user, DryRun: true})
	leases := cli.Plural(len(held.GetKilled()), "lease")
	switch {
	case client.ReasonOf(err) == lease.Invalid: // the leases are too many, or include external checkouts
		fmt.Fprintf(a.Stderr, "%s still holds leases"+advice, name)
	case held.GetCanceledWaits() > 0:
		fmt.Fprintf(a.Stderr, "%s still holds %s and has %s"+advice, name, leases, cli.Plural(held.CanceledWaits, "waiting request"))
	case len(held.GetKilled()) > 0:
		fmt.Fprintf(a.Stderr, "%s still holds %s"+advice, name, leases)
	}
	if note := held.GetBookingNote(); note != "" {
		fmt.Fprintln(a.Stderr, cli.Printable(note))
	}
}

func printNotes(a *cli.App, answer *pb.TokenRevokeResponse) {
	for _, note := range []*string{answer.CreatedNote, answer.NamesakeNote, answer.PolicyNote, answer.SignInNote} {
		if note != nil {
			fmt.Fprintln(a.Stderr, cli.Printable(*note))
		}
	}
}
