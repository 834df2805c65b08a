//go:build linux

package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// url returns the URL of a node's API, without a path.
func (s *testCluster) url(n *dev.Node) string {
	if s.options.kind == kindPlain {
		return "http://" + n.API
	}
	return "https://" + n.API
}

// clientSettings returns the settings of a client that has an access token and knows the given nodes, or else all nodes.
func (s *testCluster) clientSettings(token string, nodes ...*dev.Node) config.Client {
	if len(nodes) == 0 {
		nodes = s.Nodes
	}
	c, scheme := config.Client{Token: token}, ""
	if s.options.kind != kindPlain {
		c.CACert, scheme = s.caFile(), "https://"
	}
	if s.options.kind == kindManualTLS {
		c.ClientCert, c.ClientKey = s.certificateFiles("ann")
	}
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, scheme+n.API)
	}
	c.Addr = strings.Join(addresses, ",")
	return c
}

// envWithToken returns clientSettings as environment variables. The token may be empty.
func (s *testCluster) envWithToken(token string, nodes ...*dev.Node) map[string]string {
	c := s.clientSettings(token, nodes...)
	env := map[string]string{
		"SEATKEEPER_ADDR": c.Addr, "SEATKEEPER_TOKEN": c.Token, "SEATKEEPER_CACERT": c.CACert,
		"SEATKEEPER_CLIENT_CERT": c.ClientCert, "SEATKEEPER_CLIENT_KEY": c.ClientKey,
	}
	maps.DeleteFunc(env, func(_, value string) bool { return value == "" })
	return env
}

func (s *testCluster) adminEnv(nodes ...*dev.Node) map[string]string {
	return s.envWithToken(s.adminToken, nodes...)
}

func (s *testCluster) clientEnv(nodes ...*dev.Node) map[string]string {
	return s.envWithToken(s.clientToken, nodes...)
}

// envWithRole returns the environment of a client with a new access token, unless the cluster needs none.
func (s *testCluster) envWithRole(t testing.TB, role string, nodes ...*dev.Node) map[string]string {
	t.Helper()
	if s.adminToken == "" {
		return s.envWithToken("", nodes...)
	}
	return s.envWithToken(s.newToken(t, "--role", role), nodes...)
}

// newToken runs "token create" with the given flags, and returns the access token.
func (s *testCluster) newToken(t testing.TB, flags ...string) string {
	t.Helper()
	return strings.TrimSpace(s.mustSucceed(t, append([]string{"token", "create", "--timeout", waitTimeout.String()}, flags...)...))
}

// seatCommand matches the command lines that users run to get and release their own seats.
var seatCommand = regexp.MustCompile(`^(checkout|renew|checkin|run|preview|verify|borrow|return) `)

// borrowAdministration matches the subcommands of "borrow" that are for administrators.
var borrowAdministration = regexp.MustCompile(`^borrow (revoke|rotate) `)

// envFor returns the environment for a command line. It has the client's token for seats, and the admin token for all else.
func (s *testCluster) envFor(args []string) map[string]string {
	line := strings.Join(args, " ") + " "
	if seatCommand.MatchString(line) && !borrowAdministration.MatchString(line) {
		return s.clientEnv()
	}
	return s.adminEnv()
}

// cli runs a command against the cluster and returns its output and exit code. A busy machine can cause an election at
// any time, so a license or policy is applied again if the outcome is unknown, as an administrator would do.
func (s *testCluster) cli(t testing.TB, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	const attempts = 5
	repeatable := len(args) > 1 && args[1] == "apply"
	for range attempts {
		code, stdout, stderr = run(t, s.envFor(args), args...)
		if !repeatable || !strings.Contains(stderr, "unknown_outcome") {
			break
		}
	}
	return code, stdout, stderr
}

// mustExit runs a command against the cluster, checks its exit code, and returns its stdout.
func (s *testCluster) mustExit(t testing.TB, want int, args ...string) string {
	t.Helper()
	code, out, stderr := s.cli(t, args...)
	if code != want {
		t.Fatalf("seatkeeper %s: exit code %d, want %d\n%s%s", strings.Join(args, " "), code, want, out, stderr)
	}
	return out
}

func (s *testCluster) mustSucceed(t testing.TB, args ...string) string {
	t.Helper()
	return s.mustExit(t, cli.ExitOK, args...)
}

// startCommand starts a command against the cluster as a process.
func (s *testCluster) startCommand(t *testing.T, args ...string) *process {
	t.Helper()
	return start(t, environment(s.envFor(args)), args...)
}

// runExpecting runs a command with the given environment, and checks its exit code.
func runExpecting(t testing.TB, want int, env map[string]string, args ...string) (stdout, stderr string) {
	t.Helper()
	code, stdout, stderr := run(t, env, args...)
	if code != want {
		t.Fatalf("seatkeeper %s: exit code %d, want %d\n%s%s", strings.Join(args, " "), code, want, stdout, stderr)
	}
	return stdout, stderr
}

// dial connects to the given nodes, or else to all nodes. The caller closes the connection.
func (s *testCluster) dial(t testing.TB, token string, nodes ...*dev.Node) *cli.Conn {
	t.Helper()
	c, err := cli.DialCluster(s.clientSettings(token, nodes...), cli.CallTimeout)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// connect replaces the cluster's connections. Call it after the nodes or the access tokens have changed.
func (s *testCluster) connect(t testing.TB) {
	t.Helper()
	s.disconnect()
	s.conn, s.clientConn = s.dial(t, s.adminToken), s.dial(t, s.clientToken)
	s.conn.Seats = s.clientConn.Seats
	s.adminHTTP = s.httpClient(s.adminToken, nil)
}

func (s *testCluster) disconnect() {
	if s.conn != nil {
		s.conn.Close()
		s.clientConn.Close()
	}
}

// sdkConfig returns the SDK configuration of a program that has the client's token and knows the given nodes, or else all nodes.
func (s *testCluster) sdkConfig(nodes ...*dev.Node) client.Config {
	c := s.clientSettings(s.clientToken, nodes...)
	return client.Config{Addresses: config.SplitList(c.Addr), Token: c.Token, CACert: c.CACert, ClientCert: c.ClientCert, ClientKey: c.ClientKey}
}

// tlsConfig returns the TLS configuration of a client, or nil for a plain cluster.
func (s *testCluster) tlsConfig() *tls.Config {
	if s.options.kind == kindPlain {
		return nil
	}
	roots, err := certs.ReadRoots(s.caFile())
	if err != nil {
		s.t.Fatal(err)
	}
	c := &tls.Config{RootCAs: roots}
	if s.options.kind == kindManualTLS {
		pair, err := tls.LoadX509KeyPair(s.certificateFiles("ann"))
		if err != nil {
			s.t.Fatal(err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c
}

// httpClient returns an HTTP client that sends an access token, unless that is empty. If dial is nil, it connects directly.
func (s *testCluster) httpClient(token string, dial func(context.Context, string) (net.Conn, error)) *http.Client {
	transport := &http.Transport{TLSClientConfig: s.tlsConfig()}
	if dial != nil {
		transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) }
	}
	s.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: bearerTransport{token, transport}}
}

// bearerTransport adds an access token to every request, even after a redirect, like "curl --location-trusted".
type bearerTransport struct {
	token string
	next  http.RoundTripper
}

func (b bearerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if b.token != "" {
		req = req.Clone(req.Context())
		req.Header.Set("Authorization", "Bearer "+b.token)
	}
	return b.next.RoundTrip(req)
}

// tryGet sends a GET request with the admin token to a node. It returns the body, or an error unless the status is 200.
func (s *testCluster) tryGet(n *dev.Node, path string) (string, error) {
	resp, err := s.adminHTTP.Get(s.url(n) + path)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s on %s: %s: %s", path, n.Name, resp.Status, body)
	}
	return string(body), err
}

// get is like tryGet, but fails the test if there is an error.
func (s *testCluster) get(t testing.TB, n *dev.Node, path string) string {
	t.Helper()
	body, err := s.tryGet(n, path)
	if err != nil {
		t.Fatal(err)
	}
	return body
}
