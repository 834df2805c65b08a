package licenses

import (
	"context"
	"encoding/json"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func licenseRequestCommand(a *cli.App) *cobra.Command {
	var forMachine bool
	var vendor string
	cmd := &cobra.Command{
		Use:   "request",
		Short: "Print the cluster's public key or this machine's code, so that a vendor can bind a license to it",
		Long: `Prints a license request that contains the cluster's public key and nothing
secret. Send it to the vendor, who passes it to "seatkeeper license sign --for".

The cluster key does not change when nodes are replaced, and restoring a backup
also restores the key.

With --machine, the request contains this machine's code instead, and the
command contacts no cluster. Each vendor gets a different code.`,
		Example: `  seatkeeper license request > request.txt
  seatkeeper license request --machine --vendor acme > request.txt`,
		Annotations: cli.Traits(cli.PerTenant),
		Args: func(cmd *cobra.Command, args []string) error {
			if forMachine { // the traits must be final before the settings are loaded
				cmd.Annotations = cli.Traits(cli.Offline)
			}
			return cobra.NoArgs(cmd, args)
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if forMachine {
				return printMachineRequest(a, vendor)
			}
			if vendor != "" {
				return cli.Usagef("--vendor needs --machine, because a cluster's request is the same for all vendors")
			}
			st, err := statusWithKey(cmd.Context(), a)
			if err != nil {
				return err
			}
			request := string(license.Request(st.ClusterKey, st.ClusterId))
			return printRequest(a, map[string]string{"cluster_id": st.ClusterId, "cluster_key": st.ClusterKey, "request": request})
		},
	}
	cmd.Flags().BoolVar(&forMachine, "machine", false, "request a license for this machine, which needs no server")
	cmd.Flags().StringVar(&vendor, "vendor", "", "with --machine, the name of the program's vendor")
	return cmd
}

// printRequest prints the field "request" as text, or all fields as JSON or YAML.
func printRequest(a *cli.App, fields map[string]string) error {
	return a.Print(fields, func(t *cli.Table) {
		for line := range strings.Lines(fields["request"]) {
			t.Text("%s", strings.TrimSpace(line))
		}
	})
}

func statusWithKey(ctx context.Context, a *cli.App) (*pb.StatusResponse, error) {
	c, err := a.Dial(0)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	st, err := c.Cluster.Status(ctx, &pb.StatusRequest{Tenant: a.Cfg.Client.Tenant})
	if err == nil && st.ClusterKey == "" {
		return nil, cli.Exitf(cli.ExitError1, "the cluster has not generated its key yet: try again shortly")
	}
	return st, cli.APIError(err)
}

// readRequests reads the values of --for. Each is the name of a file, or a machine's code.
func readRequests(a *cli.App, values []string) (*license.Binding, error) {
	var binding license.Binding
	for _, value := range values {
		request := []byte(value)
		if _, err := os.Stat(value); err == nil || !license.HasMachineCode(value) {
			if request, err = a.ReadFile(value, cli.MaxLicenseInput); err != nil {
				return nil, err
			}
		}
		var printed struct{ Request string } // the output of "license request -o json"
		if json.Unmarshal(request, &printed) == nil && printed.Request != "" {
			request = []byte(printed.Request)
		}
		if err := binding.Add(request); err != nil {
			return nil, cli.Exitf(cli.ExitError1, "%s: %w", value, err)
		}
	}
	return &binding, nil
}
