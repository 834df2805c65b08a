package kubetest

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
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

// A Cluster is a Kubernetes API server on loopback, with a client that has all permissions.
type Cluster struct {
	*Client
	// GateFlags connect "seatkeeper gate" to the API server.
	GateFlags []string
	// CertFile holds the certificate of the API server.
	CertFile string

	programs, gateToken string
	serverArgs          []string
	server              *exec.Cmd
}

// The permissions of the gate, as rules of a Role.
const (
	podRules = `{"apiGroups": [""], "resources": ["pods"], "verbs": ["list", "watch", "patch"]}`
	// minimalRules are the rules that the gate cannot work without.
	minimalRules = podRules + `, {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["get", "create", "patch"]}`
	// AllRules are the rules that the Helm chart grants, for a leader election with the Lease "gate".
	AllRules = podRules + `, {"apiGroups": ["batch"], "resources": ["jobs"], "verbs": ["list", "watch", "patch"]},
		{"apiGroups": [""], "resources": ["events", "pods/eviction"], "verbs": ["create"]},
		{"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["create"]},
		{"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["get", "patch"], "resourceNames": ["gate"]}`
)

// Start runs an API server until the test ends. If a directory is given, Start runs the etcd and kube-apiserver
// binaries from that directory, and grants the gate minimalRules in the namespace "default". If no directory is given,
// Start runs the fake server.
func Start(t *testing.T, programs string) *Cluster {
	fake := httptest.NewTLSServer(NewFake()) // a real API server also uses the fake server's certificate
	t.Cleanup(fake.Close)
	c := &Cluster{Client: &Client{T: t, URL: fake.URL, Token: rand.Text(), HTTP: fake.Client()}, programs: programs, gateToken: rand.Text()}
	c.CertFile = c.file(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: fake.Certificate().Raw}))
	if programs != "" {
		key, err := x509.MarshalPKCS8PrivateKey(fake.TLS.Certificates[0].PrivateKey)
		c.must(err)
		c.startReal(c.file(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	}
	c.GateFlags = []string{"--server", c.URL, "--server-cacert", c.CertFile, "--server-token-file", c.file([]byte(c.gateToken))}
	return c
}

func (c *Cluster) startReal(key string) {
	etcd := "http://127.0.0.1:" + c.freePort()
	peers := "http://127.0.0.1:" + c.freePort()
	port := c.freePort()
	c.URL = "https://127.0.0.1:" + port
	c.spawn("etcd", "--data-dir", c.T.TempDir(), "--listen-client-urls", etcd, "--advertise-client-urls", etcd,
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--initial-cluster", "default="+peers)
	c.serverArgs = []string{"--etcd-servers", etcd, "--bind-address", "127.0.0.1", "--secure-port", port,
		"--advertise-address", "127.0.0.1", "--endpoint-reconciler-type", "none", "--service-cluster-ip-range", "192.0.2.0/24",
		"--tls-cert-file", c.CertFile, "--tls-private-key-file", key, "--disable-admission-plugins", "ServiceAccount,TaintNodesByCondition",
		"--service-account-issuer", c.URL, "--service-account-key-file", c.CertFile, "--service-account-signing-key-file", key,
		"--authorization-mode", "RBAC", "--token-auth-file", c.file([]byte(c.Token + ",admin,1,system:masters\n" + c.gateToken + ",gate,2\n"))}
	c.StartServer()
	c.await("/api/v1/namespaces/default")
	c.Grant("default", minimalRules)
}

// StartServer starts the real API server and waits until it is ready.
func (c *Cluster) StartServer() {
	c.server = c.spawn("kube-apiserver", c.serverArgs...)
	c.await("/readyz")
}

// KillServer kills the real API server.
func (c *Cluster) KillServer() {
	c.must(c.server.Process.Kill())
	_ = c.server.Wait() // the error only says that it was killed
}

// StartControllers starts the real scheduler and controller manager, and registers a node. The node has no kubelet.
func (c *Cluster) StartControllers() {
	config := c.file(fmt.Appendf(nil, `{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": %q, "certificate-authority": %q}}], "users": [{"name": "test", "user": {"token": %q}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}`, c.URL, c.CertFile, c.Token))
	common := []string{"--kubeconfig", config, "--secure-port=0", "--leader-elect=false"}
	c.spawn("kube-scheduler", common...)
	c.spawn("kube-controller-manager", append(common, "--controllers=job,deployment,replicaset,garbagecollector")...)
	c.Call(http.MethodPost, "/api/v1/nodes", `{"metadata": {"name": "node"}, "status": {"capacity": {"pods": "1000"}, "allocatable": {"pods": "1000"}}}`)
}

// Grant gives the gate a Role in a namespace of the real API server, and waits until the Role takes effect.
func (c *Cluster) Grant(namespace, rules string) {
	rbac := "/apis/rbac.authorization.k8s.io/v1/namespaces/" + namespace
	c.Call(http.MethodPost, rbac+"/roles", `{"metadata": {"name": "gate"}, "rules": [`+rules+`]}`)
	c.Call(http.MethodPost, rbac+"/rolebindings", `{"metadata": {"name": "gate"}, "roleRef": {"kind": "Role", "name": "gate"}, "subjects": [{"kind": "User", "name": "gate"}]}`)
	(&Client{T: c.T, URL: c.URL, Token: c.gateToken, HTTP: c.HTTP}).await(c.In(namespace).pods())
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
func (c *Cluster) spawn(program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.T.Context(), filepath.Join(c.programs, program), args...)
	var log bytes.Buffer
	cmd.Env, cmd.Stderr = []string{}, &log
	c.must(cmd.Start())
	c.T.Cleanup(func() {
		_ = cmd.Wait()
		if c.T.Failed() {
			c.T.Logf("last log output of %s: %s", program, log.Bytes()[max(0, log.Len()-1000):])
		}
	})
	return cmd
}
