package localnode

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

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
	return GetHealth(ctx, transport, ownAddress(c.API.Bind), path, timeout)
}

// GetHealth sends one health request. It uses TLS if the transport has a TLS configuration.
func GetHealth(ctx context.Context, transport *http.Transport, address, path string, timeout time.Duration) (string, error) {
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
