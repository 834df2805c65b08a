package licenses

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// After an upgrade, the cluster generates its cluster key about a second after the last node restarts. A script may run
// "license request" before the cluster key exists, so the command polls for the key.
const (
	keyTimeout = 10 * time.Second
	keyPoll    = 100 * time.Millisecond
)

func licenseRequestCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "request",
		Short: "Print the cluster's public key, so that a vendor can bind a license to it",
		Long: `Prints a license request that contains the cluster's public key and nothing
secret. Send it to the vendor, who passes it to "seatkeeper license sign --for".

The cluster key does not change when nodes are replaced, and restoring a backup
also restores the key.`,
		Example:     "  seatkeeper license request > request.txt",
		Annotations: cli.Traits(cli.PerTenant),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			st, err := statusWithKey(cmd.Context(), a)
			if err != nil {
				return err
			}
			request := string(license.Request(st.ClusterKey, st.ClusterId))
			return a.Print(map[string]string{"cluster_id": st.ClusterId, "cluster_key": st.ClusterKey, "request": request}, func(t *cli.Table) {
				for line := range strings.Lines(request) {
					t.Text("%s", strings.TrimSpace(line))
				}
			})
		},
	}
}

func statusWithKey(ctx context.Context, a *cli.App) (*pb.StatusResponse, error) {
	c, err := a.Dial(0)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	for end := time.Now().Add(keyTimeout); time.Now().Before(end); time.Sleep(keyPoll) {
		st, err := c.Cluster.Status(ctx, &pb.StatusRequest{Tenant: a.Cfg.Client.Tenant})
		if err != nil || st.ClusterKey != "" {
			return st, cli.APIError(err)
		}
	}
	return nil, cli.Exitf(cli.ExitError1, "the cluster has no key yet: it generates one once all nodes are running and upgraded (see `seatkeeper status`)")
}

// readRequest reads the license request named by --for. The request is validated before signing, so that an error
// message can name the request's file.
func readRequest(a *cli.App, name string) ([]byte, error) {
	request, err := a.ReadFile(name, cli.MaxLicenseInput)
	if err != nil {
		return nil, err
	}
	var printed struct{ Request string } // the output of "license request -o json"
	if json.Unmarshal(request, &printed) == nil && printed.Request != "" {
		request = []byte(printed.Request)
	}
	if _, err := license.ParseRequest(request); err != nil {
		return nil, cli.Exitf(cli.ExitError1, "%s: %w", name, err)
	}
	return request, nil
}
