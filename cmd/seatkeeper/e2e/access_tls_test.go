//go:build linux

package e2e

import (
	"context"
	"crypto/tls"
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

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// certificateSerial returns the serial number of the certificate that a node presents.
func (s *testCluster) certificateSerial(n *dev.Node) string {
	s.t.Helper()
	conn, err := tls.Dial("tcp", n.API, s.tlsConfig())
	if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0].SerialNumber.Text(16)
}

// replaceCertificate replaces a node's certificate and key files with new ones.
func (s *testCluster) replaceCertificate(n *dev.Node) {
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
	runExpecting(s.t, 0, nil, "tls", "cert", "create", n.Name, "--host", ipOf(n), "--dir", fresh)
	for _, f := range []string{n.Name + "-key.pem", n.Name + ".pem"} {
		if err := os.Rename(filepath.Join(fresh, f), filepath.Join(s.pki, f)); err != nil {
			s.t.Fatal(err)
		}
	}
}

func TestTLSClusterSurvivesCertificateRotationAndLeaderKill(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withManualTLS(), withFeatures(sampleFeature("cad", 10, longGraceProfile)))
	ann, withoutCertificate := s.clientEnv(), s.clientEnv()
	delete(withoutCertificate, "SEATKEEPER_CLIENT_CERT")
	delete(withoutCertificate, "SEATKEEPER_CLIENT_KEY")

	// A client without a certificate or without TLS is rejected, with a one-line error that gives the reason.
	var turned sync.WaitGroup
	defer turned.Wait()
	for name, c := range map[string]struct {
		env  map[string]string
		want string
	}{
		"no certificate": {withoutCertificate, "certificate required"},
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
	cl, err := cli.NewClient(s.clientSettings(s.clientToken), 20*time.Second)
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
	leader := s.waitForVoters(t) // a busy machine may have caused an election since the last check
	// After the leader is killed, the other nodes connect to each other with their new certificates.
	if err := leader.Cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-leader.Exited
	eventually(t, "the lease to be renewed by a new leader", func() error {
		if !held[0].Valid() {
			return errors.New("it is lost")
		}
		code, out, stderr := s.cli(t, "status", "-o", "json")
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
func (s *testCluster) checkoutOverHTTP(env map[string]string) {
	s.t.Helper()
	transport := &http.Transport{TLSClientConfig: s.tlsConfig(), ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	for _, n := range s.Nodes {
		var answer pb.CheckoutResponse
		eventually(s.t, "a checkout through "+n.Name, func() error { return s.postCheckout(transport, env["SEATKEEPER_TOKEN"], n, &answer) })
		back := map[string]string{"SEATKEEPER_SESSION_SECRET": answer.Session.Secret}
		for k, v := range env {
			back[k] = v
		}
		runExpecting(s.t, 0, back, "checkin", "--session", answer.Session.Id, "--all")
	}
}

// postCheckout sends a checkout to a node. It returns an error only if there was no leader, in which case nothing has changed.
func (s *testCluster) postCheckout(transport http.RoundTripper, token string, n *dev.Node, answer *pb.CheckoutResponse) error {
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
		// Keep the token after a redirect, as curl --location-trusted does.
		next.Header.Set("Authorization", req.Header.Get("Authorization"))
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

func TestAccessTokensAreEnforcedAcrossLeaderKill(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withManualTLS(), withoutWaiting(), withConfig(func(c *config.Config) {
		c.TLS.BindUser, c.Audit.File, c.Log.Level = true, c.DataDir+".jsonl", "debug"
	}))
	ann := s.envWithToken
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
	s.bootstrapACL(t)
	admin := keep("admin token", s.adminToken)
	s.waitForVoters(t)
	if _, stderr := runExpecting(t, 77, ann(""), "acl", "bootstrap"); !strings.Contains(stderr, "authentication is already enabled") {
		t.Errorf("a second bootstrap: %s", stderr)
	}
	create := func(args ...string) string {
		out, _ := runExpecting(t, 0, ann(admin), append([]string{"token", "create"}, args...)...)
		return keep(strings.Join(args, " "), out)
	}
	client, viewer := create("--role", "client", "--user", "ann"), create("--role", "viewer")
	vendor := create("--role", "vendor", "--all-vendors", "--description", "acme's robot")
	runExpecting(t, 0, ann(vendor), "license", "apply", s.signLicense(t, sampleFeature("cad", 10, longGraceProfile)))

	// Requests outside a token's role or user are rejected with an explanation.
	runExpecting(t, 77, ann(""), "status")
	runExpecting(t, 77, ann(viewer), "checkout", "cad", "--user", "ann")
	runExpecting(t, 77, ann(client), "kill", "--user", "ann")
	runExpecting(t, 77, ann(client), "token", "list")
	if _, stderr := runExpecting(t, 77, ann(client), "checkout", "cad", "--user", "bob"); !strings.Contains(stderr, `your credentials are scoped to user "ann"`) {
		t.Errorf("a checkout for another user: %s", stderr)
	}
	s.runTLSCommand(t, "cert", "create", "bob", "--client")
	bob := ann(client)
	bob["SEATKEEPER_CLIENT_CERT"], bob["SEATKEEPER_CLIENT_KEY"] = s.certificateFiles("bob")
	if _, stderr := runExpecting(t, 77, bob, "checkout", "cad"); !strings.Contains(stderr, "use a token and a certificate of the same user") {
		t.Errorf("ann's token with bob's certificate: %s", stderr)
	}
	s.checkoutOverHTTP(ann(client))
	state := filepath.Join(s.Dir, "ann.seat")
	runExpecting(t, 0, ann(client), "checkout", "cad", "--state", state, "--user", "ann")
	held, err := os.ReadFile(state)
	if err != nil {
		t.Fatal(err)
	}
	secrets["session secret"] = textBetween(string(held), `"session_secret": "`, `"`)

	// A new leader knows every access token, and which ones were revoked.
	id := strings.Split(viewer, "_")[1]
	runExpecting(t, 0, ann(admin), "token", "revoke", id)
	leader := s.waitForVoters(t)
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
	if _, stderr := runExpecting(t, 77, ann(viewer), "leases"); strings.Contains(stderr, viewer) {
		t.Errorf("the refusal shows the token: %s", stderr)
	}
	runExpecting(t, 0, ann(client), "checkin", "--state", state, "--all")
	if _, stderr := runExpecting(t, 2, ann(admin), "token", "revoke", client); strings.Contains(stderr, client) {
		t.Errorf("the refusal shows the token: %s", stderr)
	}
	s.checkNoLeaks(secrets)
}

// checkNoLeaks checks that no secret appears in logs, data directories, the output of "config show" or process arguments.
// It stops the nodes, because a running node renames its files during the search, and may not have saved its access tokens yet.
func (s *testCluster) checkNoLeaks(secrets map[string]string) {
	s.t.Helper()
	key, err := os.ReadFile(filepath.Join(s.Dir, "gossip.key"))
	if err != nil {
		s.t.Fatal(err)
	}
	secrets["gossip key"] = strings.TrimSpace(string(key))
	places := map[string]string{}
	for _, n := range s.Nodes {
		if n.Cmd.ProcessState == nil {
			args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", n.PID()))
			places["arguments of "+n.Name] = string(args)
		}
	}
	if err := s.Stop(); err != nil {
		s.t.Fatal(err)
	}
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
		places["config show of "+n.Name], _ = runExpecting(s.t, 0, map[string]string{"SEATKEEPER_TOKEN": secrets["admin token"]}, "config", "show", "--config", n.Config, "-o", "json")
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
