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
	"github.com/seatkeeper/seatkeeper/rpc/client"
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
		Use:   "health [--config FILE]",
		Short: "Check whether one node is ready (for supervisors and containers)",
		Long: `Checks whether the node that runs with this config file is ready. A node is
ready when it knows the leader and has applied at least one log entry. The
command needs no access token. If TLS is enabled, it presents the node's own
certificate.

With client settings instead of a node's config file, such as admin.yaml or
--addr, it checks the first of their addresses. To check the whole cluster, see
"seatkeeper help cluster-health".

Exits with 0 if the node is ready, 1 if it is not, and 69 if it does not
respond.`,
		Example:     `  seatkeeper health --config /etc/seatkeeper/seatkeeper.yaml`,
		Annotations: cli.Traits(cli.OwnSettings),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			path := "/readyz"
			if live {
				path = "/livez"
			}
			answer, err := checkHealth(cmd, a, path)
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

// checkHealth requests a health endpoint of the node that the settings select.
func checkHealth(cmd *cobra.Command, a *cli.App, path string) (string, error) {
	a.FindConfigFile(true)
	l, err := a.LoadClientSettings(a.ConfigFile)
	if err != nil {
		return "", err
	}
	timeout := cmp.Or(a.Timeout, HealthTimeout)
	hasAddress := l.Origin["client.addr"] != ""
	onlyForClients := l.OnlyForClients() && l.Origin["api.bind"] == "" && !l.TLS.Enabled()
	switch {
	case hasAddress && (l.File == "" || onlyForClients):
		return askFirstAddress(cmd.Context(), l.Client, path, timeout)
	case l.File == "":
		return "", cli.Usagef("no node to check: add --config with the node's config file, or run `seatkeeper status` to check the whole cluster")
	}
	if err := l.Check(); err != nil {
		return "", err
	}
	a.IgnoreFlags(cmd, "it checks the node of the config file", cli.ConnectionFlags...)
	return AskHealth(cmd.Context(), &l.Config, path, timeout)
}

// askFirstAddress is like AskHealth, for the first address in the client settings.
func askFirstAddress(ctx context.Context, c config.Client, path string, timeout time.Duration) (string, error) {
	first, _, _ := strings.Cut(c.Addr, ",")
	hostPort, secure, err := client.HostPort(strings.TrimSpace(first))
	if err != nil {
		return "", cli.Usagef("%w", err)
	}
	dial := cli.NodeDialer(c, first)
	transport := &http.Transport{DisableKeepAlives: true}
	transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }
	if secure {
		if transport.TLSClientConfig, err = cli.ClientTLS(c); err != nil {
			return "", err
		}
		c.Trust().Apply(transport.TLSClientConfig, "http/1.1") // instead of the protocol for gRPC
	}
	return getHealth(ctx, transport, hostPort, path, timeout)
}

// AskHealth requests a health endpoint of the configured node and returns the response body. AskHealth returns an error
// if the node is unhealthy.
func AskHealth(ctx context.Context, c *config.Config, path string, timeout time.Duration) (string, error) {
	transport := &http.Transport{DisableKeepAlives: true, Proxy: nil} // the node is on this host
	if c.TLS.Enabled() {
		certs, err := certs.Open(c, hclog.NewNullLogger())
		if err != nil {
			return "", cli.Exitf(cli.ExitConfig, "%w", err)
		}
		transport.TLSClientConfig = certs.DialNode()
		transport.TLSClientConfig.MinVersion = tls.VersionTLS13
	}
	return getHealth(ctx, transport, ownAddress(c.API.Bind), path, timeout)
}

// getHealth sends one health request. It uses TLS if the transport has a TLS configuration.
func getHealth(ctx context.Context, transport *http.Transport, address, path string, timeout time.Duration) (string, error) {
	scheme := "http"
	if transport.TLSClientConfig != nil {
		scheme = "https"
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+address+path, nil)
	if err != nil {
		return "", err
	}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return "", cli.Exitf(cli.ExitUnreachable, "no node responds at %s: %w: check that the server is running with these settings", address, cause(err))
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxHealthAnswer))
	if err != nil {
		return "", cli.Exitf(cli.ExitUnreachable, "%s: %w", address, err)
	}
	if resp.StatusCode == http.StatusBadRequest && scheme == "http" { // only a TLS port considers this request invalid
		return "", cli.Exitf(cli.ExitUnreachable, "%s expects HTTPS, but the settings select plain text: use the node's config file, or an https:// address", address)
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
