package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/lease/policyfile"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	allVendors = "*"
	// vendorRulesVersion is the first version of the Raft log format in which a policy rule can name a vendor.
	vendorRulesVersion = 4
)

func addOptionsFlags(cmd *cobra.Command, fromOptions *bool, vendor *string) {
	cmd.Flags().BoolVar(fromOptions, "from-options", false, "read the policy from a FlexNet options file, which replaces only the rules for its vendor")
	cmd.Flags().StringVar(vendor, "vendor", "", "vendor of the options file, or '*' for all vendors (default: inferred from the file's name and features)")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *vendor != "" && !*fromOptions {
			return cli.Usagef("--vendor needs --from-options; in a policy file each rule names its vendor")
		}
		return nil
	}
}

// mergedOptions describes how an options file changes the current policy.
type mergedOptions struct {
	file, vendor string
	version      uint64 // version of the current policy
	removed      []lease.Rule
}

// mergeOptions combines the rules from a FlexNet options file with the current policy. Current rules are kept unless
// the file replaces them.
func mergeOptions(ctx context.Context, a *cli.App, file, vendor string, src *policyfile.Source) (m mergedOptions, err error) {
	c, err := a.Dial(0)
	if err != nil {
		return m, err
	}
	defer c.Close()
	current, err := pb.NewPoliciesClient(c.Client).PolicyGet(ctx, &pb.PolicyGetRequest{Tenant: a.Cfg.Client.Tenant})
	if err != nil {
		return m, cli.APIError(err)
	}
	old, err := policyOfMessage(current.Policy)
	if err != nil {
		return m, err
	}
	status, err := c.Cluster.Status(ctx, &pb.StatusRequest{Tenant: old.Tenant})
	if err != nil {
		return m, cli.APIError(err)
	}
	names := license.VendorNames{}
	for _, p := range status.Pools {
		names[p.Vendor] = append(append(names[p.Vendor], p.Feature), p.Packages...)
	}
	m = mergedOptions{file: file, version: old.Version}
	switch candidates := names.Candidates(file, src.Policy.Rules); {
	case vendor == allVendors, vendor == "" && (len(names) == 0 || status.LogVersion < vendorRulesVersion):
	case vendor != "":
		m.vendor = vendor
	case len(candidates) == 1:
		m.vendor = candidates[0]
	default:
		return m, cli.Exitf(cli.ExitConfig, "%s: cannot infer the vendor from the file's name or features (licensed vendors: %s): add --vendor NAME, or --vendor '*' for all; nothing changed",
			file, strings.Join(slices.Sorted(maps.Keys(names)), ", "))
	}
	if m.vendor != "" && names[m.vendor] == nil {
		fmt.Fprintf(a.Stderr, "%s: warning: no license from vendor %s is installed\n", file, m.vendor)
	}
	src.Policy, m.removed = names.Merge(old, src.Policy, m.vendor)
	if found := src.Policy.Faults(); len(found) > 0 && !isOfFile(src, found[0].Rule, found[0].Group) {
		return m, cli.Exitf(cli.ExitConfig, "%s conflicts with the current policy: %s; nothing changed", file, found[0].Message)
	}
	return m, nil
}

func (m mergedOptions) report(a *cli.App, removed string) {
	switch {
	case m.vendor != "":
		fmt.Fprintf(a.Stderr, "%s: the rules apply to the features of vendor %s\n", m.file, m.vendor)
	case m.file != "":
		fmt.Fprintf(a.Stderr, "%s: the rules apply to the features of all vendors; add --vendor NAME to limit them to one\n", m.file)
	}
	for _, r := range m.removed {
		fmt.Fprintf(a.Stderr, "%s: %s: %s\n", m.file, removed, r.Explain())
	}
}

// refuseTooNew returns an error if the policy needs a newer Raft log format than the cluster uses. An older leader
// would ignore the vendor field of a rule, and would apply the rule to all vendors.
func refuseTooNew(ctx context.Context, cluster pb.ClusterClient, tenant string, p lease.Policy) error {
	entry, err := fsm.EncodeCommand(lease.ApplyPolicy{Policy: p})
	if err != nil || entry.Needs() == fsm.FirstVersion {
		return err
	}
	status, err := cluster.Status(ctx, &pb.StatusRequest{Tenant: tenant})
	if err == nil && status.LogVersion < entry.Needs() {
		return cli.Exitf(cli.ExitError1, "the policy fields vendor, per and ignore_case_of need log version %d, but the cluster is at %d: upgrade all nodes first; nothing changed", entry.Needs(), status.LogVersion)
	}
	return cli.APIError(err)
}

func isOfFile(src *policyfile.Source, rule, group int) bool {
	return rule >= 0 && rule < len(src.OfRule) || group >= 0 && group < len(src.OfGroup)
}

// ofFile returns only the findings that concern the imported file. Findings about rules and groups that were already in
// the policy are dropped.
func ofFile(src *policyfile.Source, findings []*pb.PolicyFinding) []*pb.PolicyFinding {
	return slices.DeleteFunc(slices.Clone(findings), func(f *pb.PolicyFinding) bool {
		return int(f.Rule) >= len(src.OfRule) || int(f.Group) >= len(src.OfGroup)
	})
}
