package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

const (
	// HealthTimeout limits one health check. Supervisors check every few seconds, and a node that takes longer to
	// respond is unhealthy.
	HealthTimeout = 3 * time.Second
	// maxHealthAnswer limits how many bytes are read from a health response, which is normally one line.
	maxHealthAnswer = 4 << 10
)

func HealthCommand(a *cli.App) *cobra.Command {
	var live bool
	cmd := &cobra.Command{
		Use:   "health --config FILE",
		Short: "Check whether the local node is ready (for supervisors and containers)",
		Long: `Checks whether the node that runs with this config file is ready. A node is
ready when it knows the leader and has applied at least one log entry. The
command needs no access token. If TLS is enabled, it presents the node's own
certificate.

Exits with 0 if the node is ready, 1 if it is not, and 69 if it does not
respond.`,
		Example:     `  seatkeeper health --config /etc/seatkeeper/seatkeeper.yaml`,
		Annotations: cli.Traits(cli.LocalNode, cli.LocalRequest, cli.OwnSettings),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			l, err := LoadServerConfig(a, nil)
			if err != nil {
				return err
			}
			path := "/readyz"
			if live {
				path = "/livez"
			}
			answer, err := AskHealth(cmd.Context(), &l.Config, path, cmp.Or(a.Timeout, HealthTimeout))
			if err != nil {
				return err
			}
			answer = strings.TrimSpace(answer)
			return a.Print(map[string]any{"healthy": true, "message": answer}, func(t *cli.Table) { t.Text("%s", answer) })
		},
	}
	cmd.Flags().BoolVar(&live, "live", false, "check only that the process responds, even if there is no leader")
	return cmd
}

// AskHealth requests a health endpoint of the configured node and returns the response body. AskHealth returns an error
// if the node is unhealthy.
func AskHealth(ctx context.Context, c *config.Config, path string, timeout time.Duration) (string, error) {
	transport := &http.Transport{DisableKeepAlives: true, Proxy: nil} // the node is on this host
	scheme := "http"
	if c.TLS.Enabled() {
		certs, err := certs.Open(c, hclog.NewNullLogger())
		if err != nil {
			return "", cli.Exitf(cli.ExitConfig, "%w", err)
		}
		scheme, transport.TLSClientConfig = "https", certs.DialNode()
		transport.TLSClientConfig.MinVersion = tls.VersionTLS13
	}
	address := ownAddress(c.API.Bind)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+address+path, nil)
	if err != nil {
		return "", err
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return "", cli.Exitf(cli.ExitUnreachable, "no node responds at %s: %w: check that the server is running with this config file", address, cause(err))
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxHealthAnswer))
	if err != nil {
		return "", cli.Exitf(cli.ExitUnreachable, "%s: %w", address, err)
	}
	if resp.StatusCode != http.StatusOK {
		return "", cli.Exitf(cli.ExitError1, "%s: %s", address, strings.TrimSpace(string(text)))
	}
	return string(text), nil
}

// ownAddress returns the address at which this host can reach a listener with the given bind address.
func ownAddress(bind string) string {
	host, port, err := net.SplitHostPort(bind)
	if err != nil || !config.IsWildcard(host) {
		return bind
	}
	if strings.Contains(host, ":") {
		return net.JoinHostPort("::1", port)
	}
	return net.JoinHostPort("127.0.0.1", port)
}

// cause returns the underlying error of a network error, without the address.
func cause(err error) error {
	var op *net.OpError
	if errors.As(err, &op) && op.Err != nil {
		return op.Err
	}
	return err
}
