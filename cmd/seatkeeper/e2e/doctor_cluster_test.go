//go:build linux

package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The test causes three faults in a cluster of real processes. First one node's Raft port is unreachable from the others. Then
// another node restarts with a different gossip key and Raft timeout. Finally, two of the three nodes are killed.
func TestDoctorDiagnosesNetworkConfigAndQuorumFaults(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t)
	first, second, third := s.Nodes[0], s.Nodes[1], s.Nodes[2]
	nobody := hostPort(ipOf(first), nodePort+4)
	env := s.adminEnv()
	eventually(t, "all nodes to join", func() error {
		if _, r := clitest.RunDoctor(t, env); r.Failed > 0 || !clitest.HasFinding(r, doctor.LevelOK, "quorum", "all voters (3) are reachable", "") {
			return errors.New(r.String())
		}
		return nil
	})
	// The node's Raft port is made unreachable only after all nodes have joined, because the node could not join otherwise.
	first.Kill()
	editNodeConfig(t, first, func(c *config.Config) { c.Raft.Advertise = nobody })
	if err := first.Start(); err != nil {
		t.Fatal(err)
	}
	wait := func(what string, want ...[4]string) (r *doctor.Report) {
		t.Helper()
		var code int
		eventually(t, what, func() error {
			code, r = clitest.RunDoctor(t, env, "--config", third.Config)
			for _, w := range want {
				if !clitest.HasFinding(r, w[0], w[1], w[2], w[3]) {
					return fmt.Errorf("no %v in\n%s", w, r)
				}
			}
			return nil
		})
		if code != 1 {
			t.Errorf("exit code %d, want 1", code)
		}
		return r
	}
	r := wait("doctor to report the one-way Raft block",
		[4]string{doctor.LevelFail, "reach/raft", "node-2 cannot reach node-1 at Raft " + nobody, "one direction is blocked"},
		[4]string{doctor.LevelFail, "reach/raft", "node-3 cannot reach node-1 at Raft " + nobody, "node-3"},
		[4]string{doctor.LevelOK, "reach", "node-1 reaches node-2: API, Raft", ""})
	if r.Findings[0].Check != "bind" || r.Findings[0].Level != doctor.LevelWarn {
		t.Errorf("the loopback warning is not the first finding:\n%s", r)
	}

	third.Kill()
	key, err := dev.NewGossipKey()
	if err != nil {
		t.Fatal(err)
	}
	editNodeConfig(t, third, func(c *config.Config) { c.Gossip.Key, c.Raft.Timeout = key, "400ms" })
	if err := third.Start(); err != nil {
		t.Fatal(err)
	}
	wait("doctor to see the other gossip key and the other timeout",
		[4]string{doctor.LevelWarn, "raft/timeout", "1s on node-1, node-2; 400ms on node-3", "same raft.timeout"},
		[4]string{doctor.LevelFail, "gossip/key", "on node-1, node-2", "same gossip.key"},
		[4]string{doctor.LevelFail, "reach/gossip_udp", "node-3 cannot reach", "gossip.key and cluster_name"})

	second.Kill()
	third.Kill()
	wait("doctor to report that there is no leader",
		[4]string{doctor.LevelFail, "quorum", "no leader: 1 of 3 voters reachable, but a quorum is 2", "start the missing nodes"},
		[4]string{doctor.LevelFail, "api", second.API, "systemctl status seatkeeper"},
		[4]string{doctor.LevelFail, "reach", "is unreachable from all other nodes on all ports", "start the node"})
	first.Kill()
	if code, r := clitest.RunDoctor(t, env); code != cli.ExitUnreachable || r.Reached != 0 {
		t.Errorf("exit code %d with no node left, want %d\n%s", code, cli.ExitUnreachable, r)
	}
}

func TestDiagnosticCommandsRequireAuthorizationAndLeakNoSecrets(t *testing.T) {
	skipIfShort(t)
	// Give the nodes and a client TLS key files, so that the test can check that those keys do not leak.
	s := startCluster(t, withManualTLS(), withFeatures(sampleFeature("cad", 10, longGraceProfile)), withConfig(func(c *config.Config) { c.Log.Level = "trace" }))
	tokens := map[string]string{
		"admin":    s.adminToken,
		"viewer":   s.newToken(t, "--role", "viewer"),
		"operator": s.newToken(t, "--role", "operator"),
		"client":   s.newToken(t, "--role", "client", "--expires-in", "240h30m"),
	}
	viewer, operator := s.envWithToken(tokens["viewer"]), s.envWithToken(tokens["operator"])
	out := s.mustSucceed(t, "checkout", "cad", "-o", "json")
	var held pb.CheckoutResponse
	mustJSON(t, out, &held)

	// Check which credentials the "doctor" and "monitor" commands require.
	if code, r := clitest.RunDoctor(t, s.envWithToken("")); code != 1 || !clitest.HasFinding(r, doctor.LevelFail, "token", "requires an access token", "SEATKEEPER_TOKEN") {
		t.Errorf("without a token: %d\n%s", code, r)
	}
	if code, r := clitest.RunDoctor(t, viewer); code != 0 || !clitest.HasFinding(r, doctor.LevelSkip, "cluster", "role operator", "") {
		t.Errorf("with a viewer token: %d\n%s", code, r)
	}
	if code, r := clitest.RunDoctor(t, map[string]string{"SEATKEEPER_ADDR": s.Nodes[0].API}); code != cli.ExitUnreachable || !clitest.HasFinding(r, doctor.LevelFail, "tls", "requires TLS", "https://") {
		t.Errorf("in plain text: %d\n%s", code, r)
	}
	_, r := clitest.RunDoctor(t, operator)
	for _, want := range [][4]string{{doctor.LevelOK, "tls", "valid for", ""}, {doctor.LevelOK, "quorum", "all voters (3) are reachable", ""}, {doctor.LevelOK, "reach", "node-1 reaches node-2: API, Raft", ""},
		{doctor.LevelOK, "token/dates", "no access token needs", ""}, {doctor.LevelOK, "version/log", "which all nodes support", ""}} {
		if !clitest.HasFinding(r, want[0], want[1], want[2], want[3]) {
			t.Errorf("no %v in\n%s", want, r)
		}
	}
	runExpecting(t, cli.ExitNotAllowed, viewer, "monitor", "--follow=false")
	if lines, _ := runExpecting(t, 0, operator, "monitor", "--follow=false", "--node", "node-2", "--recent", "1000"); !strings.Contains(lines, "node=node-2-") {
		t.Errorf("the log of node-2 is\n%s", lines)
	}

	// The debug bundle must be complete and contain no secrets.
	t.Setenv("SOMEBODYS_NOTE", "of-who-makes-the-bundle")
	file := filepath.Join(t.TempDir(), "b.tar.gz")
	runExpecting(t, 0, operator, "debug", "bundle", file, "--duration", "1s")
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v: want mode 0600", info, err)
	}
	files := readBundle(t, file)
	for _, n := range []string{"doctor.json", "status.json", "members.json", "host.json", "licenses.json"} {
		if len(files[n]) == 0 {
			t.Errorf("%s is missing", n)
		}
	}
	for what, want := range map[string]string{"log.txt": "ready", "settings.json": "gossip.key", "metrics-end.txt": "seatkeeper_rpc_requests_total", "goroutines.txt": "goroutine profile",
		"raft.json": "last_log_index", "heap.pb.gz": "", "cpu.pb.gz": "", "examined.json": "gossip_key_id"} {
		nodes := 0
		for name, data := range files {
			if strings.HasSuffix(name, "/"+what) && bytes.Contains(data, []byte(want)) && len(data) > 0 {
				nodes++
			}
		}
		if nodes != 3 {
			t.Errorf("%s with %q is there for %d nodes, want 3", what, want, nodes)
		}
	}
	secrets := s.secrets()
	for role, token := range tokens {
		secrets["token of "+role] = token
	}
	secrets["session secret"], secrets["environment"] = held.Session.Secret, os.Getenv("SOMEBODYS_NOTE")
	assertNoSecrets(t, files, secrets)
	assertNoSecrets(t, s.exposedData(tokens), secrets)
	// A second bundle must not overwrite the first.
	if _, stderr := runExpecting(t, 1, operator, "debug", "bundle", file); !strings.Contains(stderr, "choose another file name") {
		t.Errorf("debug bundle printed %q", stderr)
	}
	other := filepath.Join(t.TempDir(), "c.tar.gz")
	if _, stderr := runExpecting(t, cli.ExitUnreachable, operator, "debug", "bundle", other, "--duration", "1s", "--node", "node-1,node-9"); !strings.Contains(stderr, "--node node-9: the node is unreachable or does not exist") {
		t.Errorf("an unknown node: %q", stderr)
	}
}

// secrets returns the secrets in the cluster's key files, by description.
func (s *testCluster) secrets() map[string]string {
	s.t.Helper()
	list := map[string]string{}
	keys, err := filepath.Glob(filepath.Join(s.pki, "*-key.pem"))
	if err != nil || len(keys) < 5 {
		s.t.Fatalf("%d key files: %v", len(keys), err)
	}
	for _, file := range keys {
		data, err := os.ReadFile(file)
		if err != nil {
			s.t.Fatal(err)
		}
		for i, line := range strings.Split(string(data), "\n") {
			if len(line) > 30 && !strings.HasPrefix(line, "--") {
				list[fmt.Sprintf("%s line %d", filepath.Base(file), i+1)] = line
			}
		}
	}
	for _, name := range []string{"gossip.key", "vendor.signer.key"} {
		data, err := os.ReadFile(filepath.Join(s.Dir, name))
		if err != nil {
			s.t.Fatal(err)
		}
		list[name] = strings.TrimSpace(string(data))
	}
	raw, err := base64.StdEncoding.DecodeString(list["gossip.key"])
	if err != nil {
		s.t.Fatal(err)
	}
	list["gossip key, raw"], list["gossip key, hexadecimal"] = string(raw), hex.EncodeToString(raw)
	// The format is PRIVATE+KEY+name+hash+key, and the key itself can contain "+".
	parts := strings.SplitN(list["vendor.signer.key"], "+", 5)
	list["signer key alone"] = parts[4]
	return list
}

// readBundle unpacks a debug bundle, including its compressed profiles, and checks the files against the manifest.
func readBundle(t *testing.T, file string) map[string][]byte {
	t.Helper()
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	files, in := map[string][]byte{}, tar.NewReader(z)
	for {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(in)
		if err != nil {
			t.Fatal(err)
		}
		_, name, _ := strings.Cut(h.Name, "/")
		files[name] = data
	}
	var m doctor.BundleManifest
	if err := json.Unmarshal(files["manifest.json"], &m); err != nil || len(m.Files) == 0 || len(m.Errors) != 0 {
		t.Errorf("manifest: %v\n%s", err, files["manifest.json"])
	}
	for _, x := range m.Files {
		if sum := sha256.Sum256(files[x.Name]); hex.EncodeToString(sum[:]) != x.SHA256 || len(files[x.Name]) != x.Size {
			t.Errorf("%s is not what the manifest says", x.Name)
		}
	}
	for name, data := range files {
		if strings.HasSuffix(name, ".pb.gz") {
			z, err := gzip.NewReader(bytes.NewReader(data))
			if err != nil {
				t.Fatal(err)
			}
			if files[name+" unpacked"], err = io.ReadAll(z); err != nil {
				t.Fatal(err)
			}
		}
	}
	return files
}

// exposedData sends access tokens to each node in the wrong places, such as the URL. It then returns what other users
// of the host could read: each node's command line, environment and log.
func (s *testCluster) exposedData(tokens map[string]string) map[string][]byte {
	s.t.Helper()
	c := &http.Client{Timeout: waitTimeout, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: s.tlsConfig()}}
	places := map[string][]byte{}
	for i, n := range s.Nodes {
		for _, token := range tokens {
			for _, path := range []string{"/v1/status?token=" + token, "/" + token, "/v1/leases?feature=" + token, "/metrics"} {
				req, err := http.NewRequest("GET", "https://"+n.API+path, nil)
				if err != nil {
					s.t.Fatal(err)
				}
				req.Header.Set("Authorization", []string{"Bearer ", "Basic ", "", "Bearer x"}[i]+token)
				resp, err := c.Do(req)
				if err != nil {
					s.t.Fatal(err)
				}
				resp.Body.Close()
			}
		}
		for _, name := range []string{"cmdline", "environ"} {
			data, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", n.PID(), name))
			if err != nil || len(data) == 0 {
				s.t.Errorf("%s of %s: %v", name, n.Name, err)
			}
			places[name+" of "+n.Name] = data
		}
		log, err := os.ReadFile(n.LogPath())
		if err != nil || !bytes.Contains(log, []byte("[DEBUG]")) {
			s.t.Errorf("the log of %s has no debug messages: %v", n.Name, err)
		}
		places["log of "+n.Name] = log
	}
	return places
}

// assertNoSecrets fails the test if any of the files contains any of the secrets.
func assertNoSecrets(t *testing.T, files map[string][]byte, secrets map[string]string) {
	t.Helper()
	if len(secrets) < 12 {
		t.Errorf("%d secrets are known", len(secrets))
	}
	for what, secret := range secrets {
		if len(secret) < 16 {
			t.Fatalf("%s is %q", what, secret)
		}
		for name, data := range files {
			if bytes.Contains(data, []byte(secret)) {
				t.Errorf("%s has the %s", name, what)
			}
		}
	}
}

func TestDoctorFailsIfNodeHasWrongOIDCIssuer(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintf(w, `{"issuer": "http://%s"}`, r.Host) }))
	defer provider.Close()
	s := startCluster(t, withNodes(1), withConfig(func(c *config.Config) {
		c.OIDC.Issuer, c.OIDC.ClientID, c.OIDC.Admins = provider.URL+"/", "seatkeeper", []string{"it"}
	}))
	if code, r := clitest.RunDoctor(t, s.adminEnv()); code != 1 || !clitest.HasFinding(r, doctor.LevelFail, "sso/issuer", provider.URL, "trailing slash") {
		t.Errorf("doctor exits with %d:\n%s", code, r)
	}
}

// The node uses non-default ports, so doctor must identify each port by its response.
func TestDoctorDetectsARaftPortOrHTTPSAddressUsedByMistake(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n := startCluster(t, plain(), withNodes(1)).Nodes[0] // https:// is a mistake only without TLS
	for address, want := range map[string]string{n.Raft: "is a Raft port", "https://" + n.API: "does not use TLS"} {
		eventually(t, want, func() error {
			if _, r := clitest.RunDoctor(t, map[string]string{"SEATKEEPER_ADDR": address}); r.Failed != 1 || !strings.Contains(r.String(), want) {
				return fmt.Errorf("doctor reports %s", r)
			}
			return nil
		})
	}
}
