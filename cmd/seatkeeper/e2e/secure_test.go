//go:build linux

package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/goccy/go-yaml"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// secureStory is a three-node test cluster with TLS on every port, and the certificates that its clients need.
type secureStory struct {
	*dev.Cluster
	t   *testing.T
	pki string
}

// runTLSCommand runs a "seatkeeper tls" command in the directory of the cluster's certificates.
func (s *secureStory) runTLSCommand(args ...string) {
	s.t.Helper()
	if code, out, stderr := run(s.t, nil, append(args, "--dir", s.pki)...); code != 0 {
		s.t.Fatalf("seatkeeper %s: %d %s%s", strings.Join(args, " "), code, out, stderr)
	}
}

// clientEnv returns the environment of a client with the named certificate and an access token. Either may be empty.
func (s *secureStory) clientEnv(name, token string) map[string]string {
	var list []string
	for _, n := range s.Nodes {
		list = append(list, "https://"+n.API)
	}
	env := map[string]string{"SEATKEEPER_ADDR": strings.Join(list, ","), "SEATKEEPER_CACERT": filepath.Join(s.pki, "ca.pem")}
	if name != "" {
		env["SEATKEEPER_CLIENT_CERT"], env["SEATKEEPER_CLIENT_KEY"] = filepath.Join(s.pki, name+".pem"), filepath.Join(s.pki, name+"-key.pem")
	}
	if token != "" {
		env["SEATKEEPER_TOKEN"] = token
	}
	return env
}

// cli runs a command and checks its exit code.
func (s *secureStory) cli(want int, env map[string]string, args ...string) (stdout, stderr string) {
	s.t.Helper()
	code, out, errOut := run(s.t, env, args...)
	if code != want {
		s.t.Fatalf("seatkeeper %s: exit code %d, want %d\n%s%s", strings.Join(args, " "), code, want, out, errOut)
	}
	return out, errOut
}

func startSecure(t *testing.T, change func(*config.Config)) *secureStory {
	t.Helper()
	return startSecureOf(t, programUnderTest(t), change)
}

// startSecureOf is like startSecure, but runs the given binary. An empty name selects the program under test.
func startSecureOf(t *testing.T, binary string, change func(*config.Config)) *secureStory {
	t.Helper()
	if binary == "" {
		binary = programUnderTest(t)
	}
	d := newCluster(t, binary, 3)
	s := &secureStory{Cluster: d, t: t, pki: filepath.Join(d.Dir, "pki")}
	s.runTLSCommand("tls", "ca", "create")
	for _, n := range d.Nodes {
		s.runTLSCommand("tls", "cert", "create", n.Name)
		l, err := config.Load(n.Config, clitest.NoEnv, nil)
		if err != nil {
			t.Fatal(err)
		}
		base := filepath.Join(s.pki, n.Name)
		l.TLS.Cert, l.TLS.Key, l.TLS.CA, l.TLS.ClientCerts = base+".pem", base+"-key.pem", filepath.Join(s.pki, "ca.pem"), config.ClientCertsRequired
		if change != nil {
			change(&l.Config)
		}
		text, err := yaml.Marshal(l.Config)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(n.Config, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.runTLSCommand("tls", "cert", "create", "ann", "--client")
	t.Cleanup(func() {
		if err := s.Stop(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			for _, n := range s.Nodes {
				log, _ := os.ReadFile(n.LogPath())
				t.Logf("log of %s:\n%s", n.Name, log[max(0, len(log)-4000):])
			}
		}
	})
	if err := d.Start(); err != nil {
		t.Fatal(err)
	}
	return s
}

// waitForLeader waits until all three nodes are voters and one is the leader, and returns the leader.
func (s *secureStory) waitForLeader(env map[string]string) *dev.Node {
	s.t.Helper()
	var leader *dev.Node
	eventually(s.t, "three voters and a leader", func() error {
		code, out, stderr := run(s.t, env, "status", "-o", "json")
		if code != 0 {
			return errors.New(stderr)
		}
		var st pb.StatusResponse
		mustJSON(s.t, out, &st)
		voters := 0
		for _, n := range st.Nodes {
			if n.Role == "leader" || n.Role == "follower" {
				voters++
			}
		}
		if st.Leader == "" || voters != len(s.Nodes) {
			return fmt.Errorf("%v", st.Nodes)
		}
		for _, n := range s.Nodes {
			if strings.HasPrefix(st.Leader, n.Name+"-") {
				leader = n
			}
		}
		return nil
	})
	return leader
}

// certificateSerial returns the serial number of the certificate that a node presents.
func (s *secureStory) certificateSerial(n *dev.Node) string {
	s.t.Helper()
	pair, err := tls.LoadX509KeyPair(filepath.Join(s.pki, "ann.pem"), filepath.Join(s.pki, "ann-key.pem"))
	if err != nil {
		s.t.Fatal(err)
	}
	conn, err := tls.Dial("tcp", n.API, &tls.Config{RootCAs: s.roots(), Certificates: []tls.Certificate{pair}})
	if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0].SerialNumber.Text(16)
}

func (s *secureStory) roots() *x509.CertPool {
	s.t.Helper()
	roots, err := certs.ReadRoots(filepath.Join(s.pki, "ca.pem"))
	if err != nil {
		s.t.Fatal(err)
	}
	return roots
}

// replaceCertificate replaces a node's certificate and key files with new ones.
func (s *secureStory) replaceCertificate(n *dev.Node) {
	s.t.Helper()
	fresh := filepath.Join(s.pki, "fresh")
	if err := os.MkdirAll(fresh, 0o700); err != nil {
		s.t.Fatal(err)
	}
	for _, f := range []string{"ca.pem", "ca-key.pem"} {
		data, err := os.ReadFile(filepath.Join(s.pki, f))
		if err == nil {
			err = os.WriteFile(filepath.Join(fresh, f), data, 0o600)
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
	s.cli(0, nil, "tls", "cert", "create", n.Name, "--dir", fresh)
	for _, f := range []string{n.Name + "-key.pem", n.Name + ".pem"} {
		if err := os.Rename(filepath.Join(fresh, f), filepath.Join(s.pki, f)); err != nil {
			s.t.Fatal(err)
		}
	}
}

func TestTLSClusterSurvivesCertificateRotationAndLeaderKill(t *testing.T) {
	t.Parallel()
	s := startSecure(t, nil)
	ann := s.clientEnv("ann", "")
	s.waitForLeader(ann)
	s.applyLicense(ann, sampleFeature("cad", 10, longGraceProfile))

	// A client without a certificate or without TLS is rejected, with a one-line error that gives the reason.
	var turned sync.WaitGroup
	defer turned.Wait()
	for name, c := range map[string]struct {
		env  map[string]string
		want string
	}{
		"no certificate": {s.clientEnv("", ""), "certificate required"},
		"plain text":     {map[string]string{"SEATKEEPER_ADDR": s.Nodes[0].API}, "https://"},
	} {
		turned.Go(func() {
			code, _, stderr := run(t, c.env, "leases")
			if code != cli.ExitUnreachable || !strings.Contains(stderr, c.want) || strings.Count(stderr, "\n") != 1 {
				t.Errorf("%s: exit code %d, %q, want a line with %q", name, code, stderr, c.want)
			}
		})
	}

	// An SDK client holds a seat throughout the test.
	cl, err := cli.NewClient(config.Client{Addr: ann["SEATKEEPER_ADDR"], CACert: ann["SEATKEEPER_CACERT"], ClientCert: ann["SEATKEEPER_CLIENT_CERT"], ClientKey: ann["SEATKEEPER_CLIENT_KEY"]}, 20*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close(context.Background())
	session, err := cl.OpenSession(t.Context(), client.SessionConfig{Principal: lease.Principal{User: "ann", Host: "ws1"}})
	if err != nil {
		t.Fatal(err)
	}
	held, err := session.Checkout(t.Context(), client.Item{Feature: "cad"})
	if err != nil {
		t.Fatal(err)
	}

	// A follower redirects HTTP clients to the leader's HTTPS address.
	s.checkoutOverHTTP(ann)

	// Every node gets a new certificate. The first node reloads it on SIGHUP, and the others detect the change by themselves.
	for i, n := range s.Nodes {
		before := s.certificateSerial(n)
		s.replaceCertificate(n)
		if i == 0 {
			if err := n.Cmd.Process.Signal(syscall.SIGHUP); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, n.Name+" to present its new certificate", func() error {
			if now := s.certificateSerial(n); now == before {
				return errors.New("it still presents " + now)
			}
			return nil
		})
	}

	turned.Wait()
	leader := s.waitForLeader(ann) // elections happen on a busy machine
	// After the leader is killed, the other nodes connect to each other with their new certificates.
	if err := leader.Cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-leader.Exited
	eventually(t, "the lease to be renewed by a new leader", func() error {
		if !held[0].Valid() {
			return errors.New("it is lost")
		}
		code, out, stderr := run(t, ann, "status", "-o", "json")
		if code != 0 {
			return errors.New(stderr)
		}
		var st pb.StatusResponse
		mustJSON(t, out, &st)
		if st.Leader == "" || strings.HasPrefix(st.Leader, leader.Name+"-") || inUse(&st, "cad") != 1 {
			return fmt.Errorf("leader %s, %d seats in use", st.Leader, inUse(&st, "cad"))
		}
		return nil
	})
	if err := session.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// checkoutOverHTTP checks out a seat with the JSON API through each node, and checks it in again.
func (s *secureStory) checkoutOverHTTP(env map[string]string) {
	s.t.Helper()
	pair, err := tls.LoadX509KeyPair(env["SEATKEEPER_CLIENT_CERT"], env["SEATKEEPER_CLIENT_KEY"])
	if err != nil {
		s.t.Fatal(err)
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: s.roots(), Certificates: []tls.Certificate{pair}}, ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	for _, n := range s.Nodes {
		var answer pb.CheckoutResponse
		eventually(s.t, "a checkout through "+n.Name, func() error { return s.postCheckout(transport, env["SEATKEEPER_TOKEN"], n, &answer) })
		back := map[string]string{"SEATKEEPER_SESSION_SECRET": answer.Session.Secret}
		for k, v := range env {
			back[k] = v
		}
		s.cli(0, back, "checkin", "--session", answer.Session.Id, "--all")
	}
}

// postCheckout sends a checkout to a node. It returns an error only if there was no leader, in which case nothing has changed.
func (s *secureStory) postCheckout(transport http.RoundTripper, token string, n *dev.Node, answer *pb.CheckoutResponse) error {
	s.t.Helper()
	req, err := http.NewRequest("POST", "https://"+n.API+"/v1/checkout", strings.NewReader(`{"feature":"cad","user":"ann","host":"h"}`))
	if err != nil {
		s.t.Fatal(err)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	client := &http.Client{Transport: transport, CheckRedirect: func(next *http.Request, _ []*http.Request) error {
		if next.URL.Scheme != "https" || !slices.ContainsFunc(s.Nodes, func(o *dev.Node) bool { return o != n && o.API == next.URL.Host }) {
			return fmt.Errorf("redirected to %s", next.URL)
		}
		next.Header.Set("Authorization", req.Header.Get("Authorization")) // curl --location-trusted
		return nil
	}}
	resp, err := client.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	text, _ := io.ReadAll(resp.Body)
	resp.Body.Close()
	switch {
	case resp.StatusCode == http.StatusServiceUnavailable && strings.Contains(string(text), `"not_leader"`):
		return fmt.Errorf("%s", text)
	case resp.StatusCode != http.StatusOK:
		s.t.Fatalf("%d %s", resp.StatusCode, text)
	}
	mustJSON(s.t, string(text), answer)
	return nil
}

// applyLicense signs and applies a license with these features.
func (s *secureStory) applyLicense(env map[string]string, features ...dev.SampleFeature) {
	s.t.Helper()
	document, signed := filepath.Join(s.Dir, "floating.txt"), filepath.Join(s.Dir, "story.lic")
	if err := os.WriteFile(document, dev.SampleLicense("L-1", s.Vendor.Name, features, time.Now().AddDate(0, 0, -1)), 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.cli(0, nil, "license", "sign", document, "--key", s.Vendor.SignerFile, "--out", signed)
	s.cli(0, env, "license", "apply", signed)
}

func TestAccessTokensAreEnforcedAcrossLeaderKill(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startSecure(t, func(c *config.Config) {
		c.ACL.Required, c.TLS.BindUser = true, true
		c.Audit.File, c.Log.Level = c.DataDir+".jsonl", "debug"
	})
	ann := func(token string) map[string]string { return s.clientEnv("ann", token) }
	eventually(t, "a leader that requires access tokens", func() error {
		if code, _, stderr := run(t, ann(""), "leases"); code != cli.ExitNotAllowed || !strings.Contains(stderr, "acl bootstrap") {
			return fmt.Errorf("%d %s", code, stderr)
		}
		return nil
	})
	secrets := map[string]string{}
	keep := func(name, out string) string {
		secrets[name] = strings.TrimSpace(out)
		return secrets[name]
	}
	out, _ := s.cli(0, ann(""), "acl", "bootstrap")
	admin := keep("admin token", out)
	s.waitForLeader(ann(admin))
	if _, stderr := s.cli(77, ann(""), "acl", "bootstrap"); !strings.Contains(stderr, "authentication is already enabled") {
		t.Errorf("a second bootstrap: %s", stderr)
	}
	create := func(args ...string) string {
		out, _ := s.cli(0, ann(admin), append([]string{"token", "create"}, args...)...)
		return keep(strings.Join(args, " "), out)
	}
	client, viewer := create("--role", "client", "--user", "ann"), create("--role", "viewer")
	vendor := create("--role", "vendor", "--description", "acme's robot")
	s.applyLicense(ann(vendor), sampleFeature("cad", 10, longGraceProfile))

	// Requests outside a token's role or user are rejected with an explanation.
	s.cli(77, ann(""), "status")
	s.cli(77, ann(viewer), "checkout", "cad", "--user", "ann")
	s.cli(77, ann(client), "kill", "--user", "ann")
	s.cli(77, ann(client), "token", "list")
	if _, stderr := s.cli(77, ann(client), "checkout", "cad", "--user", "bob"); !strings.Contains(stderr, `your credentials are scoped to user "ann"`) {
		t.Errorf("a checkout for another user: %s", stderr)
	}
	s.runTLSCommand("tls", "cert", "create", "bob", "--client")
	if _, stderr := s.cli(77, s.clientEnv("bob", client), "checkout", "cad"); !strings.Contains(stderr, "use a token and a certificate of the same user") {
		t.Errorf("ann's token with bob's certificate: %s", stderr)
	}
	s.checkoutOverHTTP(ann(client))
	state := filepath.Join(s.Dir, "ann.seat")
	s.cli(0, ann(client), "checkout", "cad", "--state", state, "--user", "ann")
	held, err := os.ReadFile(state)
	if err != nil {
		t.Fatal(err)
	}
	secrets["session secret"] = textBetween(string(held), `"session_secret": "`, `"`)

	// A new leader knows every access token, and which ones were revoked.
	id := strings.Split(viewer, "_")[1]
	s.cli(0, ann(admin), "token", "revoke", id)
	leader := s.waitForLeader(ann(admin))
	if err := leader.Cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-leader.Exited
	eventually(t, "a new leader", func() error {
		if code, _, stderr := run(t, ann(client), "renew", "--state", state); code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
	if _, stderr := s.cli(77, ann(viewer), "leases"); strings.Contains(stderr, viewer) {
		t.Errorf("the refusal shows the token: %s", stderr)
	}
	s.cli(0, ann(client), "checkin", "--state", state, "--all")
	if _, stderr := s.cli(2, ann(admin), "token", "revoke", client); strings.Contains(stderr, client) {
		t.Errorf("the refusal shows the token: %s", stderr)
	}
	s.checkNoLeaks(secrets)
}

func textBetween(text, before, after string) string {
	_, rest, _ := strings.Cut(text, before)
	found, _, _ := strings.Cut(rest, after)
	return found
}

// checkNoLeaks checks that no secret appears in logs, data directories, the output of "config show" or process arguments.
func (s *secureStory) checkNoLeaks(secrets map[string]string) {
	s.t.Helper()
	key, err := os.ReadFile(filepath.Join(s.Dir, "gossip.key"))
	if err != nil {
		s.t.Fatal(err)
	}
	secrets["gossip key"] = strings.TrimSpace(string(key))
	places := map[string]string{}
	for _, n := range s.Nodes {
		log, err := os.ReadFile(n.LogPath())
		if err != nil {
			s.t.Fatal(err)
		}
		places["log of "+n.Name] = string(log)
		data, err := os.ReadFile(n.Dir + ".jsonl")
		if err != nil {
			s.t.Fatal(err)
		}
		places["audit of "+n.Name] = string(data)
		if err := filepath.WalkDir(n.Dir, func(path string, d os.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() {
				var data []byte
				data, err = os.ReadFile(path)
				places[path] = string(data)
			}
			return err
		}); err != nil {
			s.t.Fatal(err)
		}
		if n.Cmd.ProcessState == nil {
			args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", n.PID()))
			places["arguments of "+n.Name] = string(args)
		}
		places["config show of "+n.Name], _ = s.cli(0, map[string]string{"SEATKEEPER_TOKEN": secrets["admin token"]}, "config", "show", "--config", n.Config, "-o", "json")
	}
	if !strings.Contains(places["audit of node-2"], "create_token") {
		s.t.Error("the audit log does not record the creation of tokens, so searching it proves nothing")
	}
	for name, secret := range secrets {
		if len(secret) < 16 {
			s.t.Fatalf("%s is %q: too short to search for", name, secret)
		}
		for place, text := range places {
			if strings.Contains(text, secret) || strings.Contains(text, secret[len(secret)-32:]) {
				s.t.Errorf("%s is in the %s", name, place)
			}
		}
	}
}
