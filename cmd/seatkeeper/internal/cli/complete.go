package cli

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// CompleteFeatures provides shell completion for the tenant's feature names. Completion also works after a comma in a
// list of features.
func (a *App) CompleteFeatures(cmd *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if a.Prepare(cmd) != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	c, err := DialCluster(a.Cfg.Client, CompletionTimeout)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer c.Close()
	st, err := c.Cluster.Status(cmd.Context(), &pb.StatusRequest{Tenant: a.Cfg.Client.Tenant, Stale: true})
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	before := typed[:strings.LastIndexByte(typed, ',')+1]
	var list []cobra.Completion
	for _, p := range st.Pools {
		if strings.HasPrefix(before+p.Feature, typed) {
			list = append(list, before+p.Feature)
		}
	}
	slices.Sort(list)
	return slices.Compact(list), cobra.ShellCompDirectiveNoFileComp
}

// CompletionTimeout limits the API call that shell completion makes when the user presses Tab.
const CompletionTimeout = time.Second
