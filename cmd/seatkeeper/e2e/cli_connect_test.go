//go:build linux

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/proxytest"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// A connectingUser runs commands with no other settings than its own directories.
type connectingUser struct {
	t   *testing.T
	env map[string]string
}

func newConnectingUser(t *testing.T) connectingUser {
	return connectingUser{t, map[string]string{"HOME": t.TempDir(), "SEATKEEPER_BORROW_FOLDER": t.TempDir()}}
}

// expect runs a command, checks its exit code and its output, and returns that output.
func (w connectingUser) expect(code int, command string, wants ...string) string {
	w.t.Helper()
	stdout, stderr := runExpecting(w.t, code, w.env, strings.Fields(command)...)
	for _, want := range wants {
		if !strings.Contains(stdout+stderr, want) {
			w.t.Errorf("%s: %q is missing in:\n%s%s", command, want, stdout, stderr)
		}
	}
	return stdout + stderr
}

// connectTo saves a string with a new access token, and returns that token's ID.
func (w connectingUser) connectTo(s *testCluster) (tokenID string) {
	w.t.Helper()
	text := strings.TrimSpace(s.mustSucceed(w.t, "connection-string", "--new-token"))
	w.expect(0, "connect "+text)
	saved, _ := connection.Parse(text)
	tokenID, _, _ = access.Parse(saved.Token)
	return tokenID
}

func TestRunningAgentAdoptsANewStringOfItsCluster(t *testing.T) {
	t.Parallel()
	const checkout = `{"feature": "cad"}`
	startConnected := func(t *testing.T) (s *testCluster, w connectingUser, agent *agentProcess, tokenID string) {
		s = startCluster(t, withNodes(1), withFeatures(unsharedFeature("cad", 9, longGraceProfile)))
		w = newConnectingUser(t)
		tokenID = w.connectTo(s)
		agent = s.startAgentWith(t, w.env)
		agent.mustRequest(t, "/v1/checkout", checkout)
		return s, w, agent, tokenID
	}

	t.Run("a new access token", func(t *testing.T) {
		s, w, agent, leaked := startConnected(t)
		w.connectTo(s)
		s.mustSucceed(t, "token", "revoke", leaked)
		agent.mustRequest(t, "/v1/checkout", checkout).onlySeat(t)
	})

	t.Run("a reinstalled cluster", func(t *testing.T) {
		s, w, agent, _ := startConnected(t)
		s.killAll()
		if err := os.RemoveAll(s.pki); err != nil {
			t.Fatal(err)
		}
		s.create(t)
		s.installLicense(t, s.options.features...)
		w.connectTo(s)
		agent.mustRequest(t, "/v1/checkout", checkout).onlySeat(t)
	})
}

func TestWorkstationKeepsAConnectionForEachVendor(t *testing.T) {
	t.Parallel()
	// startVendor starts a cluster on which a vendor has licensed one feature.
	startVendor := func(vendor, feature string) (s *testCluster, text string, key keyPair) {
		s = startCluster(t, withNodes(1))
		key = newKeyPair(t, vendor)
		header := "seatkeeper-license/1\nlicense: one\nvendor: " + vendor + "\ntenant: default\ncluster: any\nissued: 2020-01-01\n\n"
		document := writeTempFile(t, "license", header+unsharedEntry(feature, 5, "borrow: 168h"))
		s.mustSucceed(t, "license", "sign", document, "--key", key.signerFile, "--out", document+".lic")
		s.applyLicenseFile(t, document+".lic", "--trust", key.public)
		return s, strings.TrimSpace(s.mustSucceed(t, "connection-string", "--new-token")), key
	}
	acme, acmeText, _ := startVendor("acme", "draw")
	bolt, boltText, boltKey := startVendor("Bolt", "mesh")
	acmeURL, boltURL := acme.url(acme.Nodes[0]), bolt.url(bolt.Nodes[0])

	t.Run("every string names its cluster", func(t *testing.T) {
		var status struct {
			ClusterID string `json:"cluster_id"`
		}
		if err := json.Unmarshal([]byte(acme.mustSucceed(t, "status", "--json")), &status); err != nil || status.ClusterID == "" {
			t.Fatalf("%+v: %v", status, err)
		}
		file := filepath.Join(t.TempDir(), "saved.txt")
		newConnectingUser(t).expect(0, "connect "+acmeText+" --file "+file)
		saved, _ := os.ReadFile(file)
		outdated, _ := connection.Parse(acmeText)
		outdated.Cluster = strings.Repeat("0", len(status.ClusterID))
		newConnectingUser(t).expect(0, "connect "+outdated.Encode()+" --file "+file)
		corrected, _ := os.ReadFile(file)

		for source, text := range map[string]string{
			"connection-string": acmeText,
			"--system-ca":       acme.mustSucceed(t, "connection-string", "--system-ca", "--address", "licenses.test"),
			"connect":           string(saved),
			"before a restore":  string(corrected),
		} {
			if s, err := connection.ParseFile([]byte(text)); err != nil || s.Cluster != status.ClusterID {
				t.Errorf("%s: the string names the cluster %q, want %q: %v", source, s.Cluster, status.ClusterID, err)
			}
		}
	})

	t.Run("connect keeps what it replaces", func(t *testing.T) {
		w := newConnectingUser(t)
		if out := w.expect(0, "connect "+acmeText) + w.expect(0, "connect "+acmeText); strings.Contains(out, "warning") {
			t.Errorf("nothing was replaced, but the output is %s", out)
		}
		out := w.expect(0, "connect "+boltText, "replaced the connection to "+acmeURL, "--vendor")
		w.expect(1, "preview draw", boltURL, "connection.txt")
		w.expect(0, "connect "+strings.TrimSpace(bolt.mustSucceed(t, "connection-string", "--new-token")), "replaced the connection to "+boltURL)
		backup := regexp.MustCompile(`\S+\.old`).FindString(out)
		if text, _, err := connection.Find(backup); text != acmeText {
			t.Errorf("the copy %q does not hold the first string: %v", backup, err)
		}
	})

	t.Run("seats can be borrowed from both clusters", func(t *testing.T) {
		w := newConnectingUser(t)
		w.expect(0, "connect "+acmeText+" --vendor acme")
		w.expect(0, "connect "+boltText+" --vendor bolt")
		w.expect(cli.ExitUnreachable, "borrow mesh --for 1h --addr 127.0.0.1:1 --timeout 1s")
		w.expect(0, "borrow mesh --vendor Bolt --for 1h")
		w.expect(0, "borrow draw --vendor acme --for 1h")
		w.expect(0, "borrow draw --vendor acme --for 2h", "seatkeeper borrow renew draw")
		w.expect(0, "borrow verify mesh")
		w.expect(0, "return --all", "of mesh", "of draw")
	})

	t.Run("commands use the vendor's connection", func(t *testing.T) {
		w := newConnectingUser(t)
		w.expect(cli.ExitUsage, "connect "+boltText+" --vendor ../bolt", "letters, digits")
		w.expect(0, "connect "+boltText+" --vendor BOLT", "connection-bolt.txt")
		w.expect(0, "connect "+acmeText)
		w.expect(1, "checkout mesh", acmeURL, "add --vendor bolt")
		for _, vendor := range []string{"Bolt", boltKey.public, writeTempFile(t, "bolt.key", boltKey.public)} {
			w.expect(0, "preview mesh --vendor "+vendor)
		}
		w.expect(0, "run mesh --vendor Bolt -- true")
		w.expect(0, "status --vendor bolt", "mesh")
		w.expect(0, "doctor --vendor bolt", strings.TrimPrefix(boltURL, "https://"))
		w.expect(0, "status --vendor blot", "draw", "--vendor has no effect")
		state := " --vendor Bolt --state " + filepath.Join(t.TempDir(), "state")
		for _, command := range []string{"checkout mesh", "renew", "checkin"} {
			w.expect(0, command+state)
		}

		w.expect(0, "borrow draw --for 1h")
		w.expect(0, "borrow mesh --for 1h --vendor Bolt")
		w.expect(0, "borrow verify mesh")
		w.expect(0, "borrow renew mesh --for 2h")
		w.expect(0, "return --all", "of draw", "of mesh")

		w.expect(0, "connect --vendor bolt "+strings.TrimSpace(bolt.mustSucceed(t, "connection-string", "--new-token", "--user", "ann")))
		w.expect(0, "denials --vendor Bolt")
	})

	t.Run("connect saves its proxy", func(t *testing.T) {
		const name = "licenses.test:7800" // only the proxy knows this name
		proxy := proxytest.Start(t, map[string]string{name: strings.TrimPrefix(acmeURL, "https://")})
		text := strings.TrimSpace(acme.mustSucceed(t, "connection-string", "--new-token", "--address", name))
		w := newConnectingUser(t)
		w.expect(0, "connect "+text+" --proxy "+proxy.Authorized())
		w.expect(0, "run draw -- true")
		if out := w.expect(0, "config show"); strings.Contains(out, "s3cret") {
			t.Errorf("the proxy's password is shown:\n%s", out)
		}
		w.expect(0, "preview mesh --addr "+boltText) // the proxy has no route to this cluster

		shared := filepath.Join(t.TempDir(), "shared.txt")
		w.expect(0, "connect "+text+" --file "+shared+" --proxy "+proxy.Authorized(), "password are not saved")
		data, _ := os.ReadFile(shared)
		if s, err := connection.ParseFile(data); err != nil || s.Proxy != proxy.URL {
			t.Errorf("the shared file has the proxy %q, want %q: %v", s.Proxy, proxy.URL, err)
		}
	})

	t.Run("connection-string warns about a missing port", func(t *testing.T) {
		for address, want := range map[string]bool{"licenses.test": true, "licenses.test:7800": false, "licenses.test:443": false} {
			_, stderr := runExpecting(t, 0, acme.adminEnv(), "connection-string", "--address", address)
			if strings.Contains(stderr, "has no port") != want {
				t.Errorf("--address %s: %s", address, stderr)
			}
		}
	})
}
