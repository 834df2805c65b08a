//go:build linux

package e2e

import (
	"context"
	"errors"
	"maps"
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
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

// envWithRole returns the environment of a client with a new access token for a role. It has no token if authentication is off.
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

// briefToken creates an access token that expires after a second. On a busy machine, that second can pass before the token
// is committed, and the cluster then refuses it.
func briefToken(t testing.TB, env map[string]string, flags ...string) (token string) {
	t.Helper()
	eventually(t, "an access token that lasts a second", func() error {
		code, stdout, stderr := run(t, env, append([]string{"token", "create", "--expires-in", "1s"}, flags...)...)
		if code != 0 {
			return errors.New(stderr)
		}
		token = strings.TrimSpace(stdout)
		return nil
	})
	return token
}

// seatCommand matches the command lines that users run to get and release their own seats.
var seatCommand = regexp.MustCompile(`^(checkout|renew|checkin|run|preview|verify|borrow|return) `)

// borrowAdministration matches the subcommands of "borrow" that are for administrators.
var borrowAdministration = regexp.MustCompile(`^borrow (revoke|rotate) `)

// envFor returns the environment for a command line. Commands that get or release seats use the client's access token, and all
// others use the admin token.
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

// connect replaces the test's connections to the cluster. Call it after the nodes or the access tokens have changed.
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

// expect runs a command, checks its exit code and that its output contains the words, and returns its standard output.
func (s *testCluster) expect(t *testing.T, want int, command string, words ...string) string {
	t.Helper()
	code, out, stderr := s.cli(t, strings.Fields(command)...)
	if code != want {
		t.Fatalf("%s: exit code %d, want %d\n%s%s", command, code, want, out, stderr)
	}
	wantWords(t, command, out+stderr, words...)
	return out
}

// newSDKClient creates an SDK client that is closed when the test ends.
func newSDKClient(t *testing.T, settings client.Config) *client.Client {
	t.Helper()
	c, err := client.New(settings)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = c.Close(ended)
	})
	return c
}

// newSDKSession creates an SDK client with the client's token, and opens a session for a user on the host "USER-ws". If dial
// is nil, the client connects directly over TCP.
func (s *testCluster) newSDKSession(t *testing.T, user string, dial func(context.Context, string) (net.Conn, error), cfg client.SessionConfig) (*client.Client, *client.Session) {
	t.Helper()
	settings := s.sdkConfig()
	settings.Dial = dial
	c := newSDKClient(t, settings)
	if cfg.Principal.User == "" {
		cfg.Principal = lease.Principal{User: user, Host: user + "-ws"}
	}
	session, err := c.OpenSession(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return c, session
}

// mustCheckout checks out seats of one feature and returns the lease.
func mustCheckout(t testing.TB, s *client.Session, feature string, count int) *client.Lease {
	t.Helper()
	leases, err := s.Checkout(t.Context(), client.Item{Feature: feature, Count: count})
	if err != nil {
		t.Fatal(err)
	}
	return leases[0]
}

// checkout checks out one seat in a new session, for a user on a host.
func (s *testCluster) checkout(t *testing.T, feature, user, host string) {
	t.Helper()
	if err := s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: feature, User: user, Host: host, Display: ":0"}); err != nil {
		t.Fatal(err)
	}
}

// tryCheckout sends a checkout request in a new session, and returns the denial if there is one. It retries transient
// errors, because on a busy machine the cluster can briefly have no leader at any time.
func (s *testCluster) tryCheckout(ctx context.Context, req *pb.CheckoutRequest) (refused error) {
	minted, err := seats.OpenSession((&cli.App{}), seats.SessionFlags{})
	if err != nil {
		return err
	}
	req.SessionId, req.SessionSecret, req.Seq = minted.ID, minted.Secret, 1
	err = cli.WaitFor(ctx, "a response", waitTimeout, func(ctx context.Context) error {
		_, refused = s.conn.Seats.Checkout(ctx, req)
		switch client.ReasonOf(refused) {
		case client.NotLeader, client.UnknownOutcome, client.Unreachable, lease.Overloaded:
			return refused
		}
		return nil
	})
	return errors.Join(err, refused)
}

// tryCheckoutAs checks out a seat in a new session, and returns a function that checks it in.
func (s *testCluster) tryCheckoutAs(t *testing.T, feature, user string) (giveBack func(), err error) {
	t.Helper()
	answer, err := s.conn.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: feature, User: user, Host: user + "-host", Project: "p-" + user})
	if err != nil {
		return nil, err
	}
	return func() {
		t.Helper()
		if _, err := s.conn.Seats.Checkin(t.Context(), &pb.CheckinRequest{SessionId: answer.Session.Id, SessionSecret: answer.Session.Secret}); err != nil {
			t.Fatal(err)
		}
	}, nil
}

func (s *testCluster) mustCheckoutAs(t *testing.T, feature, user string) func() {
	t.Helper()
	giveBack, err := s.tryCheckoutAs(t, feature, user)
	if err != nil {
		t.Fatal(err)
	}
	return giveBack
}
