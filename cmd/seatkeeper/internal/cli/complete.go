package cli

import (
	"strings"
	"time"

	"github.com/spf13/cobra"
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
	features, _ := a.features(cmd.Context(), c, true)
	before := typed[:strings.LastIndexByte(typed, ',')+1]
	var list []cobra.Completion
	for _, feature := range features {
		if strings.HasPrefix(before+feature, typed) {
			list = append(list, before+feature)
		}
	}
	return list, cobra.ShellCompDirectiveNoFileComp
}

// CompletionTimeout limits the API call that shell completion makes when the user presses Tab.
const CompletionTimeout = time.Second
