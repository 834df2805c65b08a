package licenses

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// applyOptions holds the flags of "license apply".
type applyOptions struct {
	replace, dryRun, yes bool
	trust                string
}

func licenseApplyCommand(a *cli.App) *cobra.Command {
	var o applyOptions
	cmd := &cobra.Command{
		Use:   "apply FILE",
		Short: "Install a signed license file on the cluster (- for stdin)",
		Long: `Installs a signed license file for the tenant that it names. Applying a file that
is already installed changes nothing and succeeds. To install a changed license
with the same ID, or to apply a revocation, add --replace.

If the file is an installed license with a signature by another key, the cluster
keeps both signatures.

For the first license of a vendor, add --trust with the vendor's public key. The
command then also runs "license trust", but only if that key has signed the file
and the license can be installed.`,
		Example: `  seatkeeper license apply acme.lic
  seatkeeper license apply acme.lic --trust acme.verifier.key
  seatkeeper license apply renewed.lic --replace --dry-run`,
		Aliases:     []string{"install", "add"},
		Annotations: cli.Traits(cli.PerTenant),
		Args:        cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			file, err := a.ReadFile(args[0], cli.MaxLicenseInput)
			if err != nil {
				return err
			}
			return applyLicense(cmd.Context(), a, args[0], file, o)
		},
	}
	cmd.Flags().BoolVar(&o.replace, "replace", false, "replace the vendor's installed license that has the same ID")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "show how the pools would change, without installing the license")
	cmd.Flags().StringVar(&o.trust, "trust", "", "also trust the vendor's public key: the key, or a file that contains it (admins only)")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask for confirmation if a final file causes warnings")
	cli.Stdio.Mark(cmd, "trust")
	return cmd
}

func applyLicense(ctx context.Context, a *cli.App, name string, file []byte, o applyOptions) error {
	l, _, err := license.Inspect(file) // the cluster reports the other errors
	if license.CodeOf(err) == license.TooLarge {
		return cli.Exitf(cli.ExitError1, "%s: %w", name, err)
	}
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
		if o.dryRun {
			return previewLicense(ctx, a, c, l, file, o)
		}
		var shown []string
		if l.Final && !o.yes && a.Attended() {
			if shown, err = confirmFinal(ctx, a, c, file); err != nil {
				return err
			}
		}
		answer, err := c.Cluster.LicenseApply(ctx, &pb.LicenseApplyRequest{File: file, Replace: o.replace})
		if reason := client.ReasonOf(err); reason == lease.Invalid || reason == client.UnknownOutcome {
			if same := installedCopy(ctx, c, l); same != nil {
				if reason == lease.Invalid {
					fmt.Fprintf(a.Stderr, "license %s is already installed; nothing changed\n", l.ID)
				}
				answer, err = &pb.LicenseApplyResponse{License: same}, nil
			}
		}
		if err != nil {
			return cli.APIError(err)
		}
		if len(shown) == 0 {
			warnAll(a, answer.Warnings)
		}
		printNotes(a, answer.Notes)
		return a.Print(answer, func(t *cli.Table) { view.DrawFeatures(t, []*pb.License{answer.License}) })
	})
}

// confirmFinal asks for confirmation if a final file causes warnings, and returns the warnings that it has shown.
func confirmFinal(ctx context.Context, a *cli.App, c *cli.Conn, file []byte) ([]string, error) {
	check, _ := c.Cluster.LicenseCheck(ctx, &pb.LicenseCheckRequest{File: file}) // the installation reports any error
	if len(check.GetWarnings()) == 0 {
		return nil, nil
	}
	warnAll(a, check.Warnings)
	fmt.Fprintln(a.Stderr, "This file is final, so you cannot go back to an earlier one.")
	return check.Warnings, a.Confirm()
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

// addsSignature reports whether a file only adds a signature to the installed license.
func addsSignature(ctx context.Context, c *cli.Conn, l lease.License) bool {
	installed, other := installedDocument(ctx, c, l)
	return installed != nil && !hasSignaturesOf(other, l)
}

func hasSignaturesOf(installed, l lease.License) bool {
	keys := strings.Fields(installed.Provenance().Keys)
	return !slices.ContainsFunc(strings.Fields(l.Provenance().Keys), func(key string) bool { return !slices.Contains(keys, key) })
}

// installedCopy returns the installed license that has the text and the signatures of l, or nil if there is none.
func installedCopy(ctx context.Context, c *cli.Conn, l lease.License) *pb.License {
	if installed, other := installedDocument(ctx, c, l); hasSignaturesOf(other, l) {
		return installed
	}
	return nil
}

// installedDocument is like installedCopy, but ignores the signatures. It also returns the parsed file.
func installedDocument(ctx context.Context, c *cli.Conn, l lease.License) (*pb.License, lease.License) {
	if l.ID == "" {
		return nil, lease.License{}
	}
	list, _ := c.Cluster.LicenseList(ctx, &pb.LicenseListRequest{Tenant: l.Tenant, Vendor: l.Vendor, Id: l.ID})
	for _, installed := range list.GetLicenses() {
		if other, _, err := license.Inspect(installed.File); err == nil && other.SameDocument(&l) {
			installed.File = nil
			return installed, other
		}
	}
	return nil, lease.License{}
}

// previewLicense shows the tenant's pools with and without a license. It fails if installing the license would fail.
func previewLicense(ctx context.Context, a *cli.App, c *cli.Conn, l lease.License, file []byte, o applyOptions) error {
	answer, outcome, err := checkLicense(ctx, c, l, file, o)
	if answer != nil {
		draw := func(t *cli.Table) { drawPoolChanges(t, answer.Before, answer.After) }
		if len(answer.Changes) > 0 && cli.IsTerminal(a.Stdout) && a.Cfg.Client.Format != "csv" { // scripts read the pools
			draw = func(t *cli.Table) { view.DrawChanges(t, answer.Changes) }
		}
		if err := a.Print(answer, draw); err != nil {
			return err
		}
		warnAll(a, answer.Warnings)
		printNotes(a, answer.Notes)
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(a.Stderr, "license %s %s; nothing changed\n", l.ID, outcome)
	return nil
}

// checkLicense asks the cluster what installing a license would change, and describes the outcome. If only --replace is
// missing, it returns the response together with the error.
func checkLicense(ctx context.Context, c *cli.Conn, l lease.License, file []byte, o applyOptions) (answer *pb.LicenseCheckResponse, outcome string, err error) {
	answer, err = c.Cluster.LicenseCheck(ctx, &pb.LicenseCheckRequest{File: file, TrustKey: o.trust})
	switch {
	case err != nil:
		return nil, "", cli.APIError(err)
	case l.Revoked && (o.replace || answer.Replaces == nil):
		return answer, "would be revoked", nil
	case answer.Replaces == nil:
		return answer, "would be installed", nil
	case installedCopy(ctx, c, l) != nil:
		if !slices.EqualFunc(answer.Replaces.Features, answer.License.GetFeatures(), sameEntry) {
			return answer, "would get the terms that an older release skipped", nil
		}
		return answer, "is already installed", nil
	case addsSignature(ctx, c, l):
		return answer, "would get another signature", nil
	case o.replace:
		return answer, "would replace the installed one", nil
	}
	return answer, "", cli.Refusal(lease.Invalid, fmt.Sprintf("a different license with the ID %s is already installed: add --replace to update it", l.ID), true)
}

func sameEntry(a, b *pb.LicenseFeature) bool { return proto.Equal(a, b) }

// drawPoolChanges prints one row for each feature, version, vendor and variant, with its seats and expiry before and
// after a change. The variant's column is left out if no pool has one.
func drawPoolChanges(t *cli.Table, before, after []*pb.PoolStatus) {
	type key struct{ feature, version, vendor, variant string }
	type sum struct {
		seats, inUse int32
		uncounted    bool
		expiry       string
	}
	var keys []key
	sums := map[key]*[2]sum{}
	for side, pools := range [][]*pb.PoolStatus{before, after} {
		for _, p := range pools {
			k := key{p.Feature, view.PoolVersionText(p), p.Vendor, p.GetTerms().GetVariant()}
			if sums[k] == nil {
				keys, sums[k] = append(keys, k), new([2]sum)
			}
			s := &sums[k][side]
			s.seats = s.seats + p.Total
			s.inUse = s.inUse + p.InUse
			s.uncounted = s.uncounted || p.Uncounted
			s.expiry = max(s.expiry, view.PoolExpiry(p)) // "never" and "unknown" sort after all dates
		}
	}
	t.Secondary("VENDOR")
	hasVariants := slices.ContainsFunc(keys, func(k key) bool { return k.variant != "" })
	row := func(variant string, cells ...any) {
		if hasVariants {
			cells = append(cells, variant)
		}
		t.Row(cells...)
	}
	row("VARIANT", "FEATURE", "VERSION", "VENDOR", "IN USE", "SEATS NOW", "SEATS AFTER", "EXPIRY NOW", "EXPIRY AFTER")
	for _, k := range keys {
		now, next := sums[k][0], sums[k][1]
		row(k.variant, k.feature, k.version, k.vendor, now.inUse, view.SeatsOf(now.uncounted, now.seats), view.SeatsOf(next.uncounted, next.seats), now.expiry, next.expiry)
	}
}

func licenseRemoveCommand(a *cli.App) *cobra.Command {
	var vendor string
	var yes bool
	cmd := &cobra.Command{
		Use:         "remove ID",
		Short:       "Remove a license; seats that are in use remain valid until they are released",
		Example:     `  seatkeeper license remove acme-1`,
		Aliases:     []string{"rm", "delete"},
		Annotations: cli.Traits(cli.PerTenant, cli.HighImpact),
		Args:        cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithConn(func(c *cli.Conn) error {
				if !yes && a.Attended() {
					if err := confirmRemoval(cmd.Context(), a, c, args[0], vendor); err != nil {
						return err
					}
				}
				answer, err := c.Cluster.LicenseRemove(cmd.Context(), &pb.LicenseRemoveRequest{Tenant: a.Cfg.Client.Tenant, Id: args[0], Vendor: vendor})
				if err != nil {
					return cli.APIError(err)
				}
				warnAll(a, answer.Warnings)
				return a.Print(answer, func(t *cli.Table) { t.Text("license %s removed", args[0]) })
			})
		},
	}
	cmd.Flags().StringVar(&vendor, "vendor", "", "vendor of the license, if several vendors use the same license ID")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for a confirmation if the license is in use")
	return cmd
}

// confirmRemoval asks for confirmation if seats of the license's features are in use.
func confirmRemoval(ctx context.Context, a *cli.App, c *cli.Conn, id, vendor string) error {
	list, err := c.Cluster.LicenseList(ctx, &pb.LicenseListRequest{Tenant: a.Cfg.Client.Tenant, Id: id, Vendor: vendor})
	if err != nil || len(list.Licenses) != 1 { // the removal itself reports an unknown or ambiguous ID
		return cli.APIError(err)
	}
	status, err := c.Cluster.Status(ctx, &pb.StatusRequest{Tenant: a.Cfg.Client.Tenant})
	if err != nil {
		return cli.APIError(err)
	}
	l, inUse := list.Licenses[0], int32(0)
	for _, p := range status.Pools {
		provides := func(f *pb.LicenseFeature) bool {
			return f.Feature == p.Feature || slices.Contains(p.Packages, f.Feature)
		}
		if p.Vendor == l.Vendor && slices.ContainsFunc(l.Features, provides) {
			inUse += p.InUse
		}
	}
	if inUse == 0 {
		return nil
	}
	fmt.Fprintf(a.Stderr, "The features of license %s have %s in use. If you remove it, new checkouts may be denied.\n", id, cli.Plural(inUse, "seat"))
	return a.Confirm()
}
