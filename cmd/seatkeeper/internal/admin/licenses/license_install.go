package licenses

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// applyOptions holds the flags of "license apply".
type applyOptions struct {
	cli.Plan
	replace, yes bool
	trust        string
}

func licenseApplyCommand(a *cli.App) *cobra.Command {
	var o applyOptions
	cmd := &cobra.Command{
		Use:   "apply FILE…",
		Short: "Install signed license files on the cluster (- for stdin)",
		Long: `Installs each signed license file for the tenant that it names. Applying a file
that is already installed changes nothing and succeeds, even after the license
has expired. To install a changed license with the same ID, or to apply a
revocation, add --replace.

Give only one file for each license ID. If a file is refused, the others are
still applied. JSON and YAML output has one document for each file. A dry run
compares each file with the cluster as it is now, and not with the other files.

A dry run prints the seats with and without the file, for each date on which
the file changes them.

If the file is an installed license with a signature by another key, the cluster
keeps both signatures.

For the first license of a vendor, add --trust with the vendor's public key. The
command then also runs "license trust", but only if that key has signed the file
and the license can be installed.`,
		Example: `  seatkeeper license apply acme.lic
  seatkeeper license apply acme.lic --trust acme.verifier.key
  seatkeeper license apply licenses/*.lic --replace --dry-run`,
		Aliases:     []string{"install", "add"},
		Annotations: cli.Traits(cli.PerTenant),
		Args:        cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.trust != "" && len(args) > 1 {
				return cli.Usagef("--trust needs a single file: run `seatkeeper license trust` first")
			}
			return applyLicenses(cmd.Context(), a, args, &o)
		},
	}
	o.AddFlags(cmd)
	cmd.Flags().BoolVar(&o.replace, "replace", false, "replace the vendor's installed license that has the same ID")
	cmd.Flags().StringVar(&o.trust, "trust", "", "also trust the vendor's public key: the key, or a file that contains it (admins only)")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask for confirmation if programs are affected, or if a final file causes warnings")
	cli.Stdio.Mark(cmd, "trust")
	return cmd
}

func applyLicense(ctx context.Context, a *cli.App, name string, file []byte, o *applyOptions) error {
	l, _, err := license.Inspect(file)               // the cluster reports the errors
	if err := license.CheckFloating(l); err != nil { // the owner of such a file may have no cluster to ask
		return cli.Refusal(lease.Forbidden, fmt.Sprintf("%s: %v", name, err), true)
	}
	if err := a.CheckTenantOf(name, l.Tenant); err != nil {
		return err
	}
	if o.trust != "" {
		if o.trust, err = signingKeyOf(a, o.trust, name, file); err != nil {
			return err
		}
	}
	return a.WithConn(func(c *cli.Conn) error {
		if o.trust != "" {
			if err := trustForLicense(ctx, a, c, l, file, o); err != nil {
				return err
			}
		}
		if o.DryRun {
			return previewLicense(ctx, a, c, l, file, o)
		}
		req := &pb.LicenseApplyRequest{File: file, Replace: o.replace}
		var check *pb.LicenseCheckResponse
		if !o.yes && a.Attended() {
			if check, err = confirmLicense(ctx, a, c, l, req); err != nil {
				return err
			}
		}
		answer, err := c.Cluster.LicenseApply(ctx, req)
		if err != nil {
			return cli.APIError(err)
		}

		if answer.Preview.GetUnchanged() {
			fmt.Fprintf(a.Stderr, "license %s of tenant %s is already installed; unchanged\n", l.ID, l.Tenant)
		} else if l.Tenant != cmp.Or(a.Cfg.Client.Tenant, lease.DefaultTenant) {
			fmt.Fprintf(a.Stderr, "license %s was applied for tenant %s, which the file names\n", l.ID, l.Tenant)
		}
		if check == nil {
			warnAll(a, answer.Warnings)
		}
		printNotes(a, answer.Notes)
		return o.Print(a, answer, answer.Preview, func(t *cli.Table) { view.DrawFeatures(t, []*pb.License{answer.License}) })
	})
}

// confirmLicense asks for confirmation if a file affects programs, or is final and causes warnings. It binds the request to
// the preview, and returns that if it has shown its warnings.
func confirmLicense(ctx context.Context, a *cli.App, c *cli.Conn, l lease.License, req *pb.LicenseApplyRequest) (*pb.LicenseCheckResponse, error) {
	check, err := c.Cluster.LicenseCheck(ctx, &pb.LicenseCheckRequest{File: req.File})
	if err != nil || check.Preview.GetUnchanged() || check.NeedsReplace && !req.Replace {
		return nil, a.ConfirmImpacts(nil, err)
	}
	req.ExpectedVersion = check.Preview.GetVersion()
	warnAll(a, check.Warnings)
	if !l.Final || len(check.Warnings)+len(check.Preview.GetImpacts()) == 0 {
		return check, a.ConfirmImpacts(check.Preview, nil)
	}

	fmt.Fprintln(a.Stderr, "This file is final, so you cannot go back to an earlier one.")
	if len(check.Preview.GetImpacts()) == 0 {
		return check, a.Confirm()
	}
	return check, a.ConfirmImpacts(check.Preview, nil)
}

func warnAll(a *cli.App, warnings []string) {
	for _, text := range warnings {
		a.Warnf("%s", text)
	}
}

func printNotes(a *cli.App, notes []string) {
	for _, text := range notes {
		fmt.Fprintln(a.Stderr, cli.Printable(text))
	}
}

// previewLicense shows what a license would change. It fails if installing the license would fail.
func previewLicense(ctx context.Context, a *cli.App, c *cli.Conn, l lease.License, file []byte, o *applyOptions) error {
	answer, err := checkLicense(ctx, c, l, file, o)
	if answer == nil {
		return err
	}
	csv := a.Cfg.Client.Format == "csv" // scripts expect a header
	if answer.Preview.GetUnchanged() && a.Tabular() && !csv {
		return a.Print(answer, func(t *cli.Table) { t.Text("license %s of tenant %s is already installed; unchanged", l.ID, l.Tenant) })
	}
	var draw func(*cli.Table)
	if len(answer.Changes) > 0 || csv {
		draw = func(t *cli.Table) { view.DrawChanges(t, answer.Changes) }
	}
	if err == nil {
		fmt.Fprintf(a.Stderr, "license %s of tenant %s %s\n", l.ID, l.Tenant, outcomeOf(answer))
	}
	warnAll(a, answer.Warnings)
	printNotes(a, answer.Notes)
	return errors.Join(o.Print(a, answer, answer.Preview, draw), err)
}

func outcomeOf(check *pb.LicenseCheckResponse) string {
	switch {
	case check.Preview.GetUnchanged():
		return "is already installed"
	case check.License.GetRevoked():
		return "would be revoked"
	case check.Replaces == nil:
		return "would be installed"
	}
	return "would replace the installed one"
}

// checkLicense asks the cluster what installing a license would change. If only --replace is missing, it returns the
// response together with the error.
func checkLicense(ctx context.Context, c *cli.Conn, l lease.License, file []byte, o *applyOptions) (*pb.LicenseCheckResponse, error) {
	answer, err := c.Cluster.LicenseCheck(ctx, &pb.LicenseCheckRequest{File: file, TrustKey: o.trust})
	if answer.GetNeedsReplace() && !o.replace {
		return answer, cli.Refusal(lease.Invalid, fmt.Sprintf("a different license with the ID %s is already installed: add --replace to update it", l.ID), true)
	}
	return answer, cli.APIError(err)
}

func licenseRemoveCommand(a *cli.App) *cobra.Command {
	var plan cli.Plan
	var vendor string
	var yes bool
	cmd := &cobra.Command{
		Use:   "remove ID",
		Short: "Remove a license",
		Long: `Removes a license. Running programs keep their seats, unless the license has the
term end-at-expiry. On a terminal, the command first says which programs and
bookings are affected, and asks for confirmation.`,
		Example:           `  seatkeeper license remove acme-1 --dry-run`,
		Aliases:           []string{"rm", "delete"},
		Annotations:       cli.Traits(cli.PerTenant, cli.HighImpact),
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: a.CompleteLicenses,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithConn(func(c *cli.Conn) error {
				req := &pb.LicenseRemoveRequest{Tenant: a.Cfg.Client.Tenant, Id: args[0], Vendor: vendor}
				send := c.Cluster.LicenseRemove
				if plan.DryRun {
					send = c.Cluster.LicenseRemoveCheck
				} else if !yes && a.Attended() {
					check, err := c.Cluster.LicenseRemoveCheck(cmd.Context(), req)
					if err := a.ConfirmImpacts(check.GetPreview(), err); err != nil {
						return err
					}
					req.ExpectedVersion = check.GetPreview().GetVersion()
				}

				answer, err := send(cmd.Context(), req)
				if err != nil {
					return cli.APIError(err)
				}
				warnAll(a, answer.Warnings)
				return plan.Print(a, answer, answer.Preview, plan.Outcome(answer.Preview, "license "+args[0], "removed"))
			})
		},
	}
	plan.AddFlags(cmd)
	cmd.Flags().StringVar(&vendor, "vendor", "", "vendor of the license, if several vendors use the same license ID")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for a confirmation if programs are affected")
	return cmd
}
