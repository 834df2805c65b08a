package licenses

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func LicenseCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "license",
		Aliases: []string{"licence"},
		Short:   "Sign, verify and install license files",
		Long: `A vendor creates a key pair once ("keygen"), then writes a license document and
signs it ("sign"). The customer makes the cluster trust the vendor's public key
("trust") and installs the signed file ("apply").

"inspect" shows the contents of a license file, and "verify" checks its
signature. To get a license that is bound to one cluster or machine, the
customer first sends the output of "request" to the vendor.

` + exampleDocument,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(licenseKeygenCommand(a), licenseRequestCommand(a), licenseSignCommand(a), licenseVerifyCommand(a),
		licenseInspectCommand(a), licenseApplyCommand(a), licenseListCommand(a), licenseRemoveCommand(a), licenseImportCommand(a),
		licenseTrustCommand(a), licenseUntrustCommand(a), licenseKeysCommand(a))
	return cmd
}

const exampleDocument = `A license document has a header and one entry for each feature. See
docs/reference/license-format.md for all fields.

    seatkeeper-license/1
    license: acme-2026-001
    vendor: acme
    tenant: default
    cluster: any
    issued: 2026-02-10

    feature: cad
    version: 2026.0
    count: 10
    expiry: never
    serial: acme-0001`

func licenseKeygenCommand(a *cli.App) *cobra.Command {
	var out string
	cmd := &cobra.Command{
		Use:         "keygen VENDOR",
		Short:       "Create a vendor key pair: VENDOR.signer.key (private) and VENDOR.verifier.key (public)",
		Example:     `  seatkeeper license keygen acme`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			signer, verifier, err := license.GenerateKey(args[0])
			if err != nil {
				return cli.Usagef("%w", err)
			}
			prefix := args[0]
			if out != "" {
				prefix = out
			}
			secretFile, publicFile := prefix+".signer.key", prefix+".verifier.key"
			if err := files.WriteNew(secretFile, signer+"\n", 0o600); err != nil {
				return err
			}
			if err := files.WriteNew(publicFile, verifier+"\n", 0o644); err != nil {
				return err
			}
			return a.Print(map[string]string{"vendor": args[0], "verifier_key": verifier, "signer_key_file": secretFile, "verifier_key_file": publicFile},
				func(t *cli.Table) {
					t.Text("%s", verifier)
					t.Text("keep the private signing key %s secret; customers pass the public key above to `seatkeeper license trust`", secretFile)
				})
		},
	}
	cmd.Flags().StringVar(&out, "out", "", "file name prefix (default VENDOR)")
	return cmd
}

func licenseSignCommand(a *cli.App) *cobra.Command {
	var keyFiles, requests, earlierFiles []string
	var out string
	cmd := &cobra.Command{
		Use:   "sign DOCUMENT --key FILE",
		Short: "Sign a license document (- for stdin)",
		Long: `Validates a license document and signs it. While you rotate your key, repeat
--key to sign with both the old and the new one. Programs then accept the
license whichever of the keys they have.

To sign a license that works on one machine without a server, pass the machine's
code to --for. You can also pass a file that contains the code, such as a
request, an email or an error message. Repeat --for for up to four machines.

For a renewal or an additional order, name the customer's earlier files with
--previous. The command then prints the warnings that the customer would get
for those files, such as of lost seats, omitted features or a dropped key. It
also warns if the new seats add to expiring ones instead of renewing them.

` + exampleDocument,
		Example: `  seatkeeper license sign acme.txt --key acme.signer.key --out acme.lic
  seatkeeper license sign acme.txt --key acme.signer.key --for request.txt --out acme.lic
  seatkeeper license sign trial.txt --key acme.signer.key --for machine-CODE --out trial.lic
  seatkeeper license sign renewal.txt --key acme.signer.key --previous acme.lic`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if len(keyFiles) == 0 {
				return cli.Usagef("no signing key: add --key FILE with the private signing key from `seatkeeper license keygen`")
			}
			var keys []string
			for _, name := range keyFiles {
				key, err := readSignerKey(a, name)
				if err != nil {
					return err
				}
				keys = append(keys, key)
			}
			document, err := a.ReadFile(args[0], cli.MaxLicenseInput)
			if err != nil {
				return err
			}
			sign := license.Sign
			if len(requests) > 0 {
				binding, err := readRequests(a, requests)
				if err != nil {
					return err
				}
				sign = binding.Sign
			}
			signed := document
			for i, key := range keys {
				signed, err = sign(signed, key)
				if license.CodeOf(err) == license.WrongVendor || err != nil && i > 0 {
					return cli.Exitf(cli.ExitError1, "%s and --key %s: %w", args[0], keyFiles[i], err)
				}
				if err != nil {
					return cli.Exitf(cli.ExitError1, "%s: %w", args[0], err)
				}
				sign = license.AddSignature
			}
			warnings, err := signingWarnings(a, signed, len(requests), earlierFiles)
			if err != nil {
				return err
			}
			for _, warning := range append(license.Warnings(document), warnings...) {
				a.Warnf("%s: %s", args[0], warning)
			}
			if out == "" || out == "-" {
				return a.PrintFile(signed)
			}
			if err := files.WriteNew(out, string(signed), 0o644); err != nil {
				return err
			}
			return a.PrintIfStructured(map[string]string{"file": out})
		},
	}
	cmd.Flags().StringArrayVar(&keyFiles, "key", nil, "file with the vendor's private signing key (repeatable)")
	cmd.Flags().StringArrayVar(&requests, "for", nil, "bind the license to a cluster or machine: a file with the output of \"seatkeeper license request\", or a machine's code (repeatable)")
	cmd.Flags().StringVar(&out, "out", "", "write the signed file here (default stdout)")
	cmd.Flags().StringArrayVar(&earlierFiles, "previous", nil, "a signed file that the customer already has, to check the new one against (repeatable)")
	cli.Stdio.Mark(cmd, "key", "for", "out", "previous")
	return cmd
}

// signingWarnings lists the likely mistakes in a signed file, given the number of requests and the files that the
// customer already has.
func signingWarnings(a *cli.App, signed []byte, requests int, earlierFiles []string) ([]string, error) {
	l, _, err := license.Inspect(signed)
	if err != nil {
		return nil, err
	}
	var earlier []*lease.License
	var warnings []string
	for _, name := range earlierFiles {
		file, err := a.ReadFile(name, cli.MaxLicenseInput)
		if err != nil {
			return nil, err
		}
		old, signedBy, err := license.Inspect(file)
		switch {
		case err != nil:
			return nil, cli.Exitf(cli.ExitError1, "--previous %s: %w", name, err)
		case signedBy == "":
			return nil, cli.Exitf(cli.ExitError1, "--previous %s: the file is not signed; name the signed file that the customer received", name)
		case old.Vendor == l.Vendor && len(old.Machines)+len(l.Machines) > 0:
			warnings = append(warnings, machineWarnings(&l, &old, name)...)
			continue
		case old.Vendor != l.Vendor || old.Tenant != l.Tenant:
			warnings = append(warnings, fmt.Sprintf("%s is for vendor %s and tenant %s, so this file does not affect it", name, old.Vendor, old.Tenant))
			continue
		}
		earlier = append(earlier, &old)
	}
	if requests > 0 && len(l.Machines) > requests { // an email may quote an earlier request
		warnings = append(warnings, fmt.Sprintf("the license is for %d machines, because a request contains several codes: %s", len(l.Machines), strings.Join(l.Machines, " ")))
	}
	if len(l.Machines) > 0 { // the remaining warnings are about clusters
		return append(warnings, license.TrialWarnings(&l)...), nil
	}
	if l.Cluster == "" && !l.Revoked {
		warnings = append(warnings, "the license is not bound, so it works on any number of clusters; to bind it, add --for with the customer's license request")
	}
	now := lease.DateOf(time.Now())
	if len(earlier) == 0 {
		return slices.Concat(warnings, supersededVariants(&l), l.Warnings(nil, now)), nil
	}
	return append(warnings, l.SigningWarnings(earlier, now)...), nil
}

// supersededVariants warns if the entry of a variant supersedes its feature, because that also removes the other variants.
func supersededVariants(l *lease.License) []string {
	for _, e := range l.Entitlements {
		if e.Variant != "" && slices.Contains(e.Supersedes, e.Feature) {
			return []string{fmt.Sprintf("the entry for edition %q supersedes all earlier editions of %s; add --previous to check which seats the customer would lose", e.Variant, e.Feature)}
		}
	}
	return nil
}

func licenseVerifyCommand(a *cli.App) *cobra.Command {
	var keys []string
	cmd := &cobra.Command{
		Use:   "verify FILE",
		Short: "Check that a license file is signed by a trusted vendor and unmodified",
		Long: `Verifies the signature of a license file with the public keys given by --key, or
with trusted_keys from the config file if --key is not set. It also checks the
license dates against this host's clock. For a machine license, it applies the
program's own checks of the machine and the clock, and writes nothing.

The command works offline. To check a file against the keys that the cluster
trusts, run "license apply FILE --dry-run".`,
		Example:     `  seatkeeper license verify acme.lic --key acme.verifier.key`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			trusted, err := verifierKeys(a, keys)
			if err != nil {
				return err
			}
			file, err := a.ReadFile(args[0], cli.MaxLicenseInput)
			if err != nil {
				return err
			}
			l, err := license.Verify(file, trusted)
			if license.CodeOf(err) == license.UntrustedKey {
				err = unknownSigner(file, len(keys) > 0)
			}
			if err != nil {
				return cli.Exitf(cli.ExitError1, "%s: %w", args[0], err)
			}
			for _, warning := range license.TrialWarnings(&l) {
				a.Warnf("%s: %s", args[0], warning)
			}
			now := lease.DateOf(time.Now())
			if err := checkOnThisHost(l, now); err != nil {
				return cli.Exitf(cli.ExitError1, "%s: %w", args[0], err)
			}
			return printLicense(a, encode.License(l, nil, now), l.Machines, func(t *cli.Table) {
				contents := cli.Plural(len(l.Entitlements), "feature")
				if l.Revoked {
					contents = "a revocation"
				}
				if len(l.Machines) > 0 {
					t.Text("%s is valid on this machine: license %s from vendor %s, %s", args[0], l.ID, l.Vendor, contents)
					return
				}
				t.Text("%s is valid: license %s from vendor %s for tenant %s, %s", args[0], l.ID, l.Vendor, l.Tenant, contents)
			})
		},
	}
	cmd.Flags().StringArrayVar(&keys, "key", nil, "vendor's public key, or a file that contains one (repeatable)")
	cli.Stdio.Mark(cmd, "key")
	return cmd
}

// unknownSigner returns the error of "license verify" for a file that none of its keys has signed.
func unknownSigner(file []byte, keyGiven bool) error {
	_, signers := license.Signers(file)
	if keyGiven {
		return fmt.Errorf("the file is signed by %s, which is not a key given by --key: ask the vendor for the matching public key", signers)
	}
	if l, _, _ := license.Inspect(file); len(l.Machines) > 0 {
		return fmt.Errorf("the file is signed by %s: add --key with that public key", signers)
	}
	return fmt.Errorf("the file is signed by %s, which is not in trusted_keys on this host: add --key with the vendor's public key, "+
		"or run `seatkeeper license apply FILE --dry-run` to check the file against the keys that the cluster trusts", signers)
}

func licenseInspectCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "inspect FILE",
		Short:       "Show the contents of a license file without verifying its signature",
		Example:     `  seatkeeper license inspect acme.lic`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			file, err := a.ReadFile(args[0], cli.MaxLicenseInput)
			if err != nil {
				return err
			}
			l, signedBy, err := license.Inspect(file)
			if err != nil {
				return cli.Exitf(cli.ExitError1, "%s: %w", args[0], err)
			}
			m := encode.License(l, nil, lease.DateOf(time.Now()))
			return printLicense(a, m, l.Machines, func(t *cli.Table) {
				if signedBy == "" {
					signedBy = "nobody"
				}
				binding := "cluster " + orAny(m.Cluster)
				if len(l.Machines) > 0 {
					binding = "machine " + strings.Join(l.Machines, ",")
				}
				t.Text("licence %s  vendor %s  tenant %s  %s  issued %s", m.Id, m.Vendor, m.Tenant, binding, view.Day(m.Issued))
				if m.Customer != "" {
					t.Text("customer %s", m.Customer)
				}
				t.Text("signed by %s (not verified; run `seatkeeper license verify` to check the signature)", signedBy)
				if len(l.Machines) > 0 {
					view.DrawMachineFeatures(t, m)
					return
				}
				view.DrawFeatures(t, []*pb.License{m})
			})
		},
	}
}

func orAny(cluster string) string {
	if cluster == "" {
		return "any"
	}
	return cluster
}

func licenseListCommand(a *cli.App) *cobra.Command {
	var text, allTenants bool
	var vendor string
	cmd := &cobra.Command{
		Use:   "list [ID]",
		Short: "List installed licenses",
		Example: `  seatkeeper license list
  seatkeeper license list --all-tenants -o csv
  seatkeeper license list acme-1 --text > acme.lic`,
		Aliases:           []string{"ls", "show"},
		Annotations:       cli.Traits(cli.PerTenant, cli.Query),
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: a.CompleteLicenses,
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &pb.LicenseListRequest{Tenant: a.Cfg.Client.Tenant, Vendor: vendor}
			draw := view.DrawFeatures
			if allTenants {
				if len(args) > 0 || cmd.Flags().Changed("tenant") {
					return cli.Usagef("--all-tenants cannot be combined with an ID or --tenant")
				}
				req.Tenant = ""
				draw = view.DrawFeaturesOfTenants
			}
			if len(args) == 1 {
				req.Id = args[0]
			} else if text {
				return cli.Usagef("--text prints one license: give its ID")
			}
			return a.WithConn(func(c *cli.Conn) error {
				answer, err := c.Cluster.LicenseList(cmd.Context(), req)
				if err != nil {
					return cli.APIError(err)
				}
				if req.Id != "" && len(answer.Licenses) == 0 && len(answer.Revocations) > 0 {
					return cli.Exitf(cli.ExitError1, "%s", view.RevocationText(answer.Revocations[0]))
				}
				if req.Id != "" && len(answer.Licenses) == 0 {
					return cli.Exitf(cli.ExitError1, "no license %q in tenant %s: run `seatkeeper license list` to see the installed licenses", req.Id, req.Tenant)
				}
				if text && len(answer.Licenses) > 1 {
					return cli.Usagef("%d vendors have a license with the ID %s: select one with --vendor", len(answer.Licenses), req.Id)
				}
				if text {
					return a.PrintFile(answer.Licenses[0].File)
				}
				if len(answer.Licenses) == 0 && !allTenants {
					a.WarnOfUnknownName(cmd.Context(), c, "")
				}
				for _, l := range answer.Revocations { // on standard error, so that the table keeps its form
					fmt.Fprintln(a.Stderr, view.RevocationText(l))
				}
				return a.Print(answer, func(t *cli.Table) { draw(t, answer.Licenses) })
			})
		},
	}
	cmd.Flags().BoolVar(&text, "text", false, "print the signed file of the license with the given ID")
	cmd.Flags().BoolVar(&allTenants, "all-tenants", false, "list the licenses of every tenant that you may see")
	cmd.Flags().StringVar(&vendor, "vendor", "", "only licenses of this vendor")
	return cmd
}
