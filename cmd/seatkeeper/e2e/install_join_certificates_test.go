//go:build linux

package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// webCertificate writes a self-signed certificate that is valid only for a web server with one name.
func webCertificate(t *testing.T, name string) (certFile, keyFile string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := certs.CertTemplate(name, 90*24*time.Hour, time.Now())
	template.DNSNames, template.ExtKeyUsage = []string{name}, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return writeTempFile(t, "api.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}))),
		writeTempFile(t, "api-key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
}

// The cluster requires client certificates, and its nodes advertise IP addresses. Nodes must be able to join it. Commands must
// work for a client that trusts only the API certificate of one follower, which is issued for a host name.
func TestJoinAndDoctorCommandsWorkWhenClientCertificatesAreRequired(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 3)
	first, second, third := hosts[0], hosts[1], hosts[2]
	second.ip, second.port = "127.0.0.1", reservePorts(t) // the client reaches the second node as localhost
	token := joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	first.replaceInConfig(`client_certs: "none"`, `client_certs: "required"`)
	first.mustRun("tls", "cert", "create", "ann", "--client", "--dir", first.dir)
	withCertificate := func(args ...string) []string {
		return append(args, "--client-cert", first.file("ann.pem"), "--client-key", first.file("ann-key.pem"), "--timeout", "1m")
	}
	admin := func(args ...string) []string {
		return withCertificate(append(args, "--config", first.file("admin.yaml"))...)
	}
	first.start()
	first.waitForStdout("Healthy: true", admin("operator", "autopilot", "state")...)

	if code, _, stderr := run(t, nil, second.setupArgs("join", token, "--timeout", "3s")...); code == cli.ExitOK || !strings.Contains(stderr, "--client-cert") {
		t.Errorf("join without a client certificate exits with %d: %s", code, stderr)
	}
	second.mustRun(withCertificate(second.setupArgs("join", token)...)...)
	apiCert, apiKey := webCertificate(t, "localhost")
	second.replaceInConfig("  peer_name:", fmt.Sprintf("  api_cert: %s\n  api_key: %s\n  peer_name:", apiCert, apiKey))
	second.start()
	first.waitForStdout("add a third node", admin("operator", "autopilot", "state")...)
	third.mustRun(withCertificate(third.setupArgs("join", token, "--addr", second.apiAddress())...)...)
	third.start()
	first.waitForStdout("Healthy: true\nFailure Tolerance: 1", admin("operator", "autopilot", "state")...)

	operator := strings.TrimSpace(first.mustRun(admin("token", "create", "--role", "operator")...))
	client := map[string]string{"SEATKEEPER_ADDR": fmt.Sprint("https://localhost:", second.port), "SEATKEEPER_CACERT": apiCert, "SEATKEEPER_TOKEN": operator,
		"SEATKEEPER_CLIENT_CERT": first.file("ann.pem"), "SEATKEEPER_CLIENT_KEY": first.file("ann-key.pem")}
	if code, _, stderr := run(t, client, "leases", "--timeout", "1m"); code != cli.ExitOK {
		t.Errorf("leases exits with %d: %s", code, stderr)
	}
	eventually(t, "doctor to examine all nodes through the follower", func() error {
		if _, report, _ := run(t, client, "doctor"); strings.Contains(report, "FAIL  tls") || strings.Count(report, "examined through another address") != len(hosts) {
			return fmt.Errorf("doctor says:\n%s", report)
		}
		return nil
	})
	third.server.signal(syscall.SIGKILL)
	if _, report, _ := run(t, client, "doctor"); !strings.Contains(report, "FAIL  api: nothing is listening on "+third.apiAddress()) {
		t.Errorf("doctor does not report the node that is down:\n%s", report)
	}
}
