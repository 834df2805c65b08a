package cli

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// CompletionTimeout limits the API call that shell completion makes when the user presses Tab.
const CompletionTimeout = time.Second

// complete offers the choices that list gets from the cluster. It offers none if the cluster does not respond or refuses.
func (a *App) complete(cmd *cobra.Command, list func(context.Context, *Conn) []cobra.Completion) ([]cobra.Completion, cobra.ShellCompDirective) {
	if a.Prepare(cmd) != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	c, err := DialCluster(a.Cfg.Client, CompletionTimeout)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer c.Close()
	return list(cmd.Context(), c), cobra.ShellCompDirectiveNoFileComp
}

// CompleteFeatures provides shell completion for the tenant's feature names. Completion also works after a comma in a
// list of features.
func (a *App) CompleteFeatures(cmd *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return a.complete(cmd, func(ctx context.Context, c *Conn) (list []cobra.Completion) {
		features, _ := a.features(ctx, c, true)
		before := typed[:strings.LastIndexByte(typed, ',')+1]
		for _, feature := range features {
			if strings.HasPrefix(before+feature, typed) {
				list = append(list, before+feature)
			}
		}
		return list
	})
}

// CompleteTenants provides shell completion for the names of tenants.
func (a *App) CompleteTenants(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return a.complete(cmd, func(ctx context.Context, c *Conn) (names []cobra.Completion) {
		all, _ := c.Tenants(ctx, "")
		for _, x := range all.GetTenants() {
			names = append(names, x.GetName())
		}
		return names
	})
}

// CompleteLicenses provides shell completion for the IDs of the installed licenses.
func (a *App) CompleteLicenses(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return a.complete(cmd, func(ctx context.Context, c *Conn) (ids []cobra.Completion) {
		all, _ := c.Cluster.LicenseList(ctx, &pb.LicenseListRequest{Tenant: a.Cfg.Client.Tenant})
		for _, x := range all.GetLicenses() {
			ids = append(ids, x.GetId())
		}
		slices.Sort(ids)
		return slices.Compact(ids)
	})
}

// CompleteTokens provides shell completion for the IDs of access tokens, with each token's role as the description.
func (a *App) CompleteTokens(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return a.complete(cmd, func(ctx context.Context, c *Conn) (ids []cobra.Completion) {
		all, _ := c.Client.Access().TokenList(ctx, &pb.TokenListRequest{Tenant: a.Cfg.Client.Tenant})
		for _, x := range all.GetTokens() {
			ids = append(ids, cobra.CompletionWithDesc(x.GetId(), x.GetRole()))
		}
		return ids
	})
}
