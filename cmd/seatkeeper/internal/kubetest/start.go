package kubetest

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// Start runs an API server on loopback until the test ends. If a directory is given, Start runs the etcd and
// kube-apiserver binaries from that directory. If no directory is given, Start runs the fake server. The returned flags
// connect "seatkeeper gate" to the server, with the same permissions that the Helm chart grants.
func Start(t *testing.T, programs string) (c *Client, gateFlags []string) {
	fake := httptest.NewTLSServer(NewFake()) // a real API server also uses the fake server's certificate
	t.Cleanup(fake.Close)
	c = &Client{T: t, URL: fake.URL, Token: rand.Text(), HTTP: fake.Client()}
	gateToken, cert := rand.Text(), c.file(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: fake.Certificate().Raw}))
	if programs != "" {
		key, err := x509.MarshalPKCS8PrivateKey(fake.TLS.Certificates[0].PrivateKey)
		c.must(err)
		c.startReal(programs, cert, c.file(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})), gateToken)
	}
	return c, []string{"--server", c.URL, "--server-cacert", cert, "--server-token-file", c.file([]byte(gateToken)), "--namespace", "default"}
}

func (c *Client) startReal(programs, cert, key, gateToken string) {
	etcd, peers, port := "http://127.0.0.1:"+c.freePort(), "http://127.0.0.1:"+c.freePort(), c.freePort()
	c.URL = "https://127.0.0.1:" + port
	c.spawn(filepath.Join(programs, "etcd"), "--data-dir", c.T.TempDir(), "--listen-client-urls", etcd, "--advertise-client-urls", etcd,
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--initial-cluster", "default="+peers)
	c.spawn(filepath.Join(programs, "kube-apiserver"), "--etcd-servers", etcd, "--bind-address", "127.0.0.1", "--secure-port", port,
		"--advertise-address", "127.0.0.1", "--endpoint-reconciler-type", "none", "--service-cluster-ip-range", "192.0.2.0/24",
		"--tls-cert-file", cert, "--tls-private-key-file", key, "--disable-admission-plugins", "ServiceAccount",
		"--service-account-issuer", c.URL, "--service-account-key-file", cert, "--service-account-signing-key-file", key,
		"--authorization-mode", "RBAC", "--token-auth-file", c.file([]byte(c.Token+",admin,1,system:masters\n"+gateToken+",gate,2\n")))
	c.await("/readyz")
	c.await("/api/v1/namespaces/default")
	const rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/"
	c.call(http.MethodPost, rbac+"roles", `{"metadata": {"name": "gate"}, "rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["list", "watch", "patch"]}]}`)
	c.call(http.MethodPost, rbac+"rolebindings", `{"metadata": {"name": "gate"}, "roleRef": {"kind": "Role", "name": "gate"}, "subjects": [{"kind": "User", "name": "gate"}]}`)
	(&Client{T: c.T, URL: c.URL, Token: gateToken, HTTP: c.HTTP}).await(pods)
}

func (c *Client) await(path string) {
	c.must(cli.WaitFor(c.T.Context(), path, 2*time.Minute, func(context.Context) error {
		body, err := c.send(http.MethodGet, path, "")
		if err != nil {
			return err
		}
		return body.Close()
	}))
}

func (c *Client) file(data []byte) string {
	name := filepath.Join(c.T.TempDir(), "file")
	c.must(os.WriteFile(name, data, 0o600))
	return name
}

func (c *Client) freePort() string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	c.must(err)
	defer l.Close()
	return strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
}

// spawn runs a program with an empty environment, so that it cannot pick up the settings of another cluster.
func (c *Client) spawn(program string, args ...string) {
	cmd := exec.CommandContext(c.T.Context(), program, args...)
	var log bytes.Buffer
	cmd.Env, cmd.Stderr = []string{}, &log
	c.must(cmd.Start())
	c.T.Cleanup(func() {
		if _ = cmd.Wait(); c.T.Failed() {
			c.T.Logf("last log output of %s: %s", program, log.Bytes()[max(0, log.Len()-1000):])
		}
	})
}
