//go:build linux

package e2e

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The cluster must reject each kind of bad input with a one-line error, and stay available.
func TestBadInputIsRejectedAndTheClusterStaysAvailable(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	// TLS is off, so that the bytes from raw sockets reach the protocol parsers.
	s := startCluster(t, plain(), withFeatures(sampleFeature("cad", 10, longGraceProfile)))
	_, session := s.newSDKSession(t, "holder", nil, client.SessionConfig{})
	held := mustCheckout(t, session, "cad", 1)
	ref := held.Ref()
	for _, part := range []struct {
		name string
		do   func(*testing.T, *testCluster)
	}{
		{"requests", testBadRequests}, {"commands", testBadCommands}, {"oversized", testOversizedInput}, {"garbage on the API port", testGarbageOnAPIPort},
		{"garbage on the Raft port", testGarbageOnRaftPort}, {"garbage on the gossip port", testGarbageOnGossipPort}, {"licenses", testBadLicenses}, {"servers", testBadServerConfigs},
	} {
		t.Run(part.name, func(t *testing.T) {
			part.do(t, s)
			// After the bad input, all three server processes are still running, and the existing lease is unaffected.
			for _, n := range s.Nodes {
				if dev.IsClosed(n.Exited) {
					t.Fatalf("%s has exited: %s", n.Name, n.LastLog())
				}
			}
			after := s.newWebSession(t, "after", nil)
			after.checkout(t, "cad", 2)
			after.checkin(t)
			if err := session.Renew(t.Context()); err != nil || !held.Valid() || held.Ref() != ref {
				t.Errorf("the holder renews with %v and holds %v (%s)", err, held.Ref(), held.Reason())
			}
			if n := s.inUse(t, "cad"); n != 1 {
				t.Errorf("%d seats in use, want the holder's", n)
			}
		})
	}
	s.waitForSameState(t)
}

func testBadRequests(t *testing.T, s *testCluster) {
	leader := s.url(s.leader(t))
	checkout := func(more string) string { return `{"user":"u","host":"h",` + more + `}` }
	long := strings.Repeat("x", 200)
	for _, c := range []struct {
		name, path, body string
		status           int
		reason           string
	}{
		{"unknown feature", "/v1/checkout", checkout(`"feature":"cat"`), 404, "no_feature"},
		{"version above the licensed one", "/v1/checkout", checkout(`"feature":"cad","version":"99.0"`), 409, "version"},
		{"invalid version", "/v1/checkout", checkout(`"feature":"cad","version":"new"`), 400, "invalid"},
		{"no feature", "/v1/checkout", checkout(`"count":1`), 400, "invalid"},
		{"zero seats", "/v1/checkout", checkout(`"feature":"cad","count":0`), 400, "invalid"},
		{"negative seats", "/v1/checkout", checkout(`"feature":"cad","count":-1`), 400, "invalid"},
		{"negative seats in a list", "/v1/checkout", checkout(`"items":[{"feature":"cad","count":-7}]`), 400, "invalid"},
		{"one seat too many", "/v1/checkout", checkout(`"feature":"cad","count":11`), 422, "too_many_requested"},
		{"absurdly many", "/v1/checkout", checkout(`"feature":"cad","count":2147483647`), 422, "too_many_requested"},
		{"count overflows", "/v1/checkout", checkout(`"feature":"cad","count":99999999999999999999`), 400, "invalid"},
		{"a count in words", "/v1/checkout", checkout(`"feature":"cad","count":"many"`), 400, "invalid"},
		{"unknown field", "/v1/checkout", checkout(`"feature":"cad","cuont":2`), 400, "invalid"},
		{"65 features", "/v1/checkout", checkout(`"items":[` + strings.Repeat(`{"feature":"cad"},`, 64) + `{"feature":"cad"}]`), 400, "invalid"},
		{"a feature twice", "/v1/checkout", checkout(`"items":[{"feature":"cad"},{"feature":"cad"}]`), 400, "invalid"},
		{"a long name", "/v1/checkout", checkout(`"feature":"` + long + `"`), 400, "invalid"},
		{"a control character", "/v1/checkout", checkout(`"feature":"cad","display":"a\u0000b"`), 400, "invalid"},
		{"invalid session ID", "/v1/checkout", checkout(`"feature":"cad","session_id":"1","session_secret":"s"`), 400, "invalid"},
		{"not JSON", "/v1/checkout", "feature=cad&user=u", 400, "invalid"},
		{"truncated JSON", "/v1/checkout", `{"feature":"cad"`, 400, "invalid"},
		{"empty body", "/v1/checkout", "", 400, "invalid"},
		{"a list", "/v1/checkout", "[]", 400, "invalid"},
		{"deep nesting", "/v1/checkout", strings.Repeat(`{"items":[`, 50_000), 400, "invalid"},
		{"unknown session", "/v1/renew", `{"session_id":"00000000000000000000000000000001","session_secret":"s"}`, 404, "session_unknown"},
		{"no secret", "/v1/renew", `{"session_id":"00000000000000000000000000000001"}`, 400, "invalid"},
		{"no fencing token", "/v1/verify", `{"lease_id":1}`, 400, "invalid"},
		{"kill without a filter", "/v1/kill", `{}`, 400, "invalid"},
		{"no such path", "/v1/chekout", `{}`, 404, "invalid"},
		{"POST to a read-only path", "/v1/status", `{}`, 405, "invalid"},
	} {
		refusal, err := post(t.Context(), http.DefaultClient, leader, c.path, c.body, &pb.CheckoutResponse{})
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		if refusal == nil || refusal.Status != c.status || refusal.Reason != c.reason || strings.ContainsAny(refusal.Message, "\r\n") || len(refusal.Message) > 400 {
			t.Errorf("%s: got %+v, want %d %s and one clear line", c.name, refusal, c.status, c.reason)
		}
	}
}

func testBadCommands(t *testing.T, s *testCluster) {
	for _, c := range []struct {
		want int
		args []string
	}{
		{cli.ExitError1, []string{"checkout", "cat"}},
		{cli.ExitUsage, []string{"checkout", "cad", "-n", "0"}},
		{cli.ExitUsage, []string{"checkout", "cad", "-n", "-3"}},
		{cli.ExitUsage, []string{"checkout", "cad", "-n", "99999999"}},
		{cli.ExitUsage, []string{"checkout", "cad", "-n", "many"}},
		{cli.ExitError1, []string{"checkout", "cad", "-n", "11"}},
		{cli.ExitUsage, []string{"checkout"}},
		{cli.ExitUsage, []string{"chekout", "cad"}},
		{cli.ExitUsage, []string{"checkout", "cad", "--adr", "x"}},
		{cli.ExitUsage, []string{"checkout", "cad", "--addr", "no address"}},
		{cli.ExitUsage, []string{"run", "cad"}},
		{cli.ExitNotFound, []string{"run", "cad", "--", "no-such-command"}},
		{cli.ExitError1, []string{"run", "cat", "--", "true"}},
		{cli.ExitNotAllowed, []string{"verify", "1", "--token", "1"}},
		{cli.ExitUsage, []string{"kill"}},
		{cli.ExitUsage, []string{"kill", "--requeue"}},
		{cli.ExitUsage, []string{"kill", "--requeue", "--booking", "job", "--user", "ann"}},
		{cli.ExitUsage, []string{"status", "-o", "xml"}},
		{cli.ExitError1, []string{"renew", "--state", filepath.Join(t.TempDir(), "none")}},
		{cli.ExitConfig, []string{"status", "--config", writeTempFile(t, "typo.yaml", "client:\n  adress: x\n")}},
	} {
		code, out, stderr := s.cli(t, c.args...)
		line, _, more := strings.Cut(strings.TrimSuffix(stderr, "\n"), "\n")
		// An error message has one line, except that an error in a config file has more lines that show its location.
		if code != c.want || !strings.HasPrefix(line, "seatkeeper: ") || more && c.want != cli.ExitConfig {
			t.Errorf("seatkeeper %s: exit code %d, want %d and one line\n%s%s", strings.Join(c.args, " "), code, c.want, out, stderr)
		}
	}
}

func testOversizedInput(t *testing.T, s *testCluster) {
	leader := s.url(s.leader(t))
	big := strings.Repeat("x", 3<<20)
	refusal, err := post(t.Context(), http.DefaultClient, leader, "/v1/checkout", `{"feature":"`+big+`"}`, &pb.CheckoutResponse{})
	if err != nil || refusal == nil || refusal.Status != http.StatusRequestEntityTooLarge || refusal.Reason != "invalid" || !refusal.Final {
		t.Errorf("3 MiB by HTTP: %+v %v, want 413", refusal, err)
	}
	resp, err := http.Get(leader + "/v1/status?" + strings.Repeat("y", 1<<20))
	if err != nil || resp.StatusCode < 400 {
		t.Errorf("a request line of 1 MiB: %v %v", resp, err)
	} else {
		resp.Body.Close()
	}
	for _, size := range []int{600 << 10, 1 << 20, len(big)} {
		file := writeTempFile(t, "big.lic", big[:size])
		if code, _, stderr := s.cli(t, "license", "apply", file); code != cli.ExitError1 && code != cli.ExitUsage || strings.Count(stderr, "\n") != 1 {
			t.Errorf("a license of %d KiB: exit code %d, %q", size>>10, code, stderr)
		}
	}
}

// sendRaw connects to an address and writes data. The connection stays open until the caller closes it or the test ends.
func sendRaw(t *testing.T, network, address string, data []byte) net.Conn {
	t.Helper()
	c, err := net.DialTimeout(network, address, waitTimeout)
	if err != nil {
		t.Fatalf("%s: %v", address, err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetWriteDeadline(time.Now().Add(time.Second)) // the server may have closed the connection
	_, _ = c.Write(data)
	return c
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

func testGarbageOnAPIPort(t *testing.T, s *testCluster) {
	for _, n := range s.Nodes {
		for _, data := range [][]byte{
			// The last value on this line is the start of a TLS handshake.
			randomBytes(64 << 10), bytes.Repeat([]byte{0}, 4096), {0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3},
			[]byte("GET / HTTP/9.9\r\n\r\n"), []byte("POST /v1/checkout HTTP/1.1\r\nHost: x\r\nContent-Length: -5\r\n\r\n"),
			[]byte("GET / HTTP/1.1\r\nHost: x\r\nX: " + strings.Repeat("y", 1<<20)),
			append([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), randomBytes(4096)...),
			// This value is the HTTP/2 preface and the header of a frame that declares a length of 16 MiB.
			append([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), 0xff, 0xff, 0xff, 4, 0, 0, 0, 0, 0),
		} {
			sendRaw(t, "tcp", n.API, data).Close()
		}
		for range 50 { // these connections never complete a request
			sendRaw(t, "tcp", n.API, []byte("P"))
		}
	}
}

func testGarbageOnRaftPort(t *testing.T, s *testCluster) {
	for _, n := range s.Nodes {
		sendRaw(t, "tcp", n.Raft, randomBytes(64<<10)).Close()
		sendRaw(t, "tcp", n.Raft, []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n")).Close()
		for kind := range byte(8) { // every valid Raft message type, and some invalid ones
			sendRaw(t, "tcp", n.Raft, append([]byte{kind}, randomBytes(4096)...)).Close()
			// These are the MessagePack headers of a map, an array, a string and a byte array, each with a declared
			// length of 2^32-1.
			for _, head := range []byte{0xdf, 0xdd, 0xdb, 0xc6} {
				sendRaw(t, "tcp", n.Raft, []byte{kind, head, 0xff, 0xff, 0xff, 0xff, 0xa1, 'x'}).Close()
			}
		}
	}
}

func testGarbageOnGossipPort(t *testing.T, s *testCluster) {
	for _, n := range s.Nodes {
		for _, size := range []int{1, 2, 100, 1400, 65000} {
			sendRaw(t, "udp", n.Gossip, randomBytes(size)).Close()
			sendRaw(t, "tcp", n.Gossip, randomBytes(size)).Close()
		}
		for kind := range byte(20) { // unencrypted packets with each message type of the gossip library, memberlist
			sendRaw(t, "udp", n.Gossip, append([]byte{kind}, randomBytes(60)...)).Close()
			sendRaw(t, "tcp", n.Gossip, append([]byte{kind, 0xff, 0xff, 0xff, 0xff}, randomBytes(60)...)).Close()
		}
		sendRaw(t, "tcp", n.Gossip, append([]byte{244, 10}, "some-label"...)).Close()
	}
}

func testBadLicenses(t *testing.T, s *testCluster) {
	good, err := os.ReadFile(s.Vendor.LicenseFile)
	if err != nil {
		t.Fatal(err)
	}
	for name, file := range map[string][]byte{
		"cut in half":           good[:len(good)/2],
		"cut in the signature":  good[:len(good)-20],
		"without its last line": good[:bytes.LastIndexByte(bytes.TrimSpace(good), '\n')+1],
		"one digit changed":     bytes.Replace(good, []byte("count: 10"), []byte("count: 90"), 1),
		"empty":                 {},
		"noise":                 randomBytes(500),
	} {
		path := filepath.Join(t.TempDir(), "x.lic")
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
		code, out, stderr := s.cli(t, "license", "apply", path)
		if code == cli.ExitOK || code == cli.ExitUnreachable || strings.Count(stderr, "\n") != 1 || !strings.HasPrefix(stderr, "seatkeeper: ") || len(stderr) > 400 {
			t.Errorf("%s: exit code %d %s %q", name, code, out, stderr)
		}
	}
	if st := s.status(t); len(st.Pools) != 1 || st.Pools[0].Total != 10 {
		t.Errorf("pools %v", st.Pools)
	}
}

// testBadServerConfigs starts additional servers whose configs must be rejected with a one-line error.
func testBadServerConfigs(t *testing.T, s *testCluster) {
	configOf := func(change func(*config.Config)) string {
		ip := reserveIP(t)
		c := config.Default()
		c.Insecure = true
		c.Name, c.DataDir, c.ClusterName = "extra", filepath.Join(t.TempDir(), "data"), "extra"
		c.API.Bind, c.Raft.Bind, c.Gossip.Bind = hostPort(ip, nodePort), hostPort(ip, nodePort+1), hostPort(ip, nodePort+2)
		change(&c)
		data, err := yaml.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		return writeTempFile(t, "node.yaml", string(data))
	}
	loop := filepath.Join(t.TempDir(), "loop")
	if err := os.Symlink(loop, loop); err != nil {
		t.Fatal(err)
	}
	locked := filepath.Join(t.TempDir(), "locked")
	if err := os.Mkdir(locked, 0); err != nil {
		t.Fatal(err)
	}
	member := s.Nodes[0]
	typo, err := os.ReadFile(member.Config)
	if err != nil {
		t.Fatal(err)
	}
	cases := []struct {
		name, config string
		code         int
		want         string
	}{
		{"typo in the config", writeTempFile(t, "typo.yaml", strings.Replace(string(typo), "data_dir:", "data_dri:", 1)), cli.ExitConfig, `did you mean "data_dir"?`},
		{"no config", filepath.Join(t.TempDir(), "none.yaml"), cli.ExitConfig, "no such file"},
		{"data directory missing", configOf(func(c *config.Config) { c.DataDir = filepath.Join(t.TempDir(), "no", "such", "dir") }), cli.ExitError1, "does not exist"},
		{"data directory unreadable", configOf(func(c *config.Config) { c.DataDir = loop }), cli.ExitError1, loop},
		{"data directory is a file", configOf(func(c *config.Config) { c.DataDir = writeTempFile(t, "file", "x") }), cli.ExitError1, "is not a directory"},
		{"API port in use", configOf(func(c *config.Config) { c.API.Bind = member.API }), cli.ExitError1, member.API + " is in use"},
		{"Raft port in use", configOf(func(c *config.Config) { c.Raft.Bind = member.Raft }), cli.ExitError1, member.Raft + " is in use"},
		{"gossip port in use", configOf(func(c *config.Config) { c.Gossip.Bind = member.Gossip }), cli.ExitError1, member.Gossip + " is in use"},
		{"a second process on the same data", configOf(func(c *config.Config) { c.DataDir = member.Dir }), cli.ExitError1, "in use by another seatkeeper process"},
	}
	if os.Geteuid() != 0 { // root ignores file permissions
		cases = append(cases, struct {
			name, config string
			code         int
			want         string
		}{"data directory forbidden", configOf(func(c *config.Config) { c.DataDir = locked }), cli.ExitError1, "permission denied"})
	}
	for _, c := range cases {
		p := start(t, nil, "server", "--config", c.config)
		code := p.exitCode()
		_, _ = io.Copy(io.Discard, p.stdout)
		var said []string
		for line := range strings.Lines(p.stderr.String()) {
			if strings.HasPrefix(line, "seatkeeper: ") {
				said = append(said, line)
			}
		}
		if code != c.code || len(said) != 1 || !strings.Contains(said[0], c.want) {
			t.Errorf("%s: exit code %d, want %d and one line with %q:\n%s", c.name, code, c.code, c.want, p.stderr.String())
		}
	}
}
