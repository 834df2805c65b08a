package licenses

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func licenseTrustCommand(a *cli.App) *cobra.Command {
	var plan cli.Plan
	cmd := &cobra.Command{
		Use:   "trust KEY|FILE",
		Short: "Make the cluster accept licenses that are signed with a vendor's key",
		Long: `Stores a vendor's public key in the cluster. The argument is the key itself, or a
file that contains it (- for stdin). The key applies to all nodes and tenants at
once, so the command needs an admin token that is not scoped to a tenant.`,
		Example:     `  seatkeeper license trust acme.verifier.key`,
		Annotations: cli.Traits(cli.HighImpact),
		Args:        cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := readPublicKey(a, "cannot trust", args[0])
			if err != nil {
				return err
			}
			return a.WithConn(func(c *cli.Conn) error {
				added, err := addTrustedKey(cmd.Context(), c, key, plan.DryRun)
				if err != nil {
					return err
				}
				if plan.DryRun {
					return plan.Print(a, added, added.Preview, nil)
				}
				return plan.Print(a, added, added.Preview, func(t *cli.Table) { t.Text("%s", trustedText(added)) })
			})
		},
	}
	plan.AddFlags(cmd)
	return cmd
}

func addTrustedKey(ctx context.Context, c *cli.Conn, key string, dryRun bool) (*pb.TrustedKeyAddResponse, error) {
	added, err := pb.NewTrustClient(c.Client).TrustedKeyAdd(ctx, &pb.TrustedKeyAddRequest{Key: key, DryRun: dryRun})
	return added, cli.APIError(err)
}

func trustedText(added *pb.TrustedKeyAddResponse) string {
	if added.Unchanged {
		return fmt.Sprintf("key %s is already trusted; unchanged", added.Key.GetId())
	}
	return fmt.Sprintf("key %s is now trusted", added.Key.GetId())
}

// signingKeyOf reads the public key that --trust names, and checks that it has signed the license file.
func signingKeyOf(a *cli.App, given, name string, file []byte) (string, error) {
	key, err := readPublicKey(a, "--trust", given)
	if err != nil {
		return "", err
	}
	_, err = license.Verify(file, []string{key})
	if license.CodeOf(err) == license.UntrustedKey {
		id, _ := license.KeyID(key)
		_, signers := license.Signers(file)
		err = fmt.Errorf("the file is signed by %s, but the key given by --trust is %s: ask the vendor for the matching public key", signers, id)
	}
	if err != nil {
		return "", cli.Refusal(lease.Forbidden, fmt.Sprintf("%s: %v; nothing changed", name, err), true)
	}
	return key, nil
}

// trustForLicense trusts the key of "license apply --trust". It first checks that the license can be installed, so that
// a refused license does not leave its key trusted.
func trustForLicense(ctx context.Context, a *cli.App, c *cli.Conn, l lease.License, file []byte, o *applyOptions) error {
	added, err := addTrustedKey(ctx, c, o.trust, true)
	if err != nil || added.Unchanged {
		return err
	}
	if _, err := checkLicense(ctx, c, l, file, o); err != nil {
		return err
	}
	o.Note(added.Preview)
	if o.DryRun {
		fmt.Fprintf(a.Stderr, "key %s would be trusted\n", added.Key.GetId())
		return nil
	}
	if added, err = addTrustedKey(ctx, c, o.trust, false); err == nil {
		fmt.Fprintln(a.Stderr, trustedText(added))
	}
	return err
}

func licenseUntrustCommand(a *cli.App) *cobra.Command {
	var plan cli.Plan
	cmd := &cobra.Command{
		Use:   "untrust ID|KEY|FILE",
		Short: "Stop accepting licenses that are signed with a vendor's key",
		Long: `Removes a vendor's public key from the cluster. The argument is an ID that
"license keys" shows, the key itself, or a file that contains it (- for stdin).

Installed licenses and their leases remain in effect; use "license remove" to
remove a license. A key in trusted_keys stays trusted until you remove it from
the configuration of every node.`,
		Example:     `  seatkeeper license untrust acme+1b2c3d4e`,
		Annotations: cli.Traits(cli.HighImpact),
		Args:        cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			ref := args[0]
			if !license.IsKeyID(ref) {
				if ref, err = readPublicKey(a, "cannot untrust", ref); err != nil {
					return fmt.Errorf("%w (or use an ID from `seatkeeper license keys`)", err)
				}
			}
			return a.WithConn(func(c *cli.Conn) error {
				trust := pb.NewTrustClient(c.Client)
				send := trust.TrustedKeyRemove
				if plan.DryRun {
					send = trust.TrustedKeyRemoveCheck
				}
				removed, err := send(cmd.Context(), &pb.TrustedKeyRemoveRequest{Key: ref})
				if err != nil {
					return cli.APIError(err)
				}
				if removed.Key.GetInConfig() {
					a.Warnf("key %s is still trusted because it is also in the configuration: remove it from trusted_keys on every node, and reload the nodes", removed.Key.GetId())
				}
				return plan.Print(a, removed, removed.Preview, func(t *cli.Table) {
					t.Text("key %s %s from the cluster", removed.Key.GetId(), map[bool]string{false: "removed", true: "would be removed"}[plan.DryRun])
					if removed.Licenses > 0 {
						t.Text("it has signed %s, which the cluster continues to serve; to remove a license, run `seatkeeper license remove ID`", cli.Plural(removed.Licenses, "installed license"))
					}
				})
			})
		},
	}
	plan.AddFlags(cmd)
	return cmd
}

func licenseKeysCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "keys",
		Short: "List the vendor keys that the cluster trusts",
		Long: `Lists the trusted keys. The source "cluster" means that "license trust" added the
key, and "config" means that the key is in the leader's trusted_keys setting.`,
		Example:     `  seatkeeper license keys`,
		Annotations: cli.Traits(cli.Query),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithConn(func(c *cli.Conn) error {
				list, err := pb.NewTrustClient(c.Client).TrustedKeyList(cmd.Context(), &pb.TrustedKeyListRequest{})
				if err != nil {
					return cli.APIError(err)
				}
				return a.Print(list, func(t *cli.Table) {
					t.Secondary("KEY")
					t.Row("VENDOR", "ID", "SOURCE", "KEY")
					for _, k := range list.Keys {
						t.Row(k.Vendor, k.Id, keySource(k), k.Key)
					}
				})
			})
		},
	}
}

func keySource(k *pb.TrustedKey) string {
	var sources []string
	if k.InCluster {
		sources = append(sources, "cluster")
	}
	if k.InConfig {
		sources = append(sources, "config")
	}
	return strings.Join(sources, ",")
}
