//go:build linux

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
)

var joinTokenText = regexp.MustCompile(`skj_\S+`)

// A nodeHost simulates a machine on which "seatkeeper init" or "seatkeeper join" sets up a node. It consists of a directory and a
// loopback address. Use it only to test those two commands.
type nodeHost struct {
	t         *testing.T
	name, dir string
	ip        string
	port      int
	server    *process
}

func newHosts(t *testing.T, n int) (hosts []*nodeHost) {
	addresses := reserveAddresses(t)
	for i := range n {
		hosts = append(hosts, &nodeHost{t: t, name: fmt.Sprint("node-", i+1), dir: t.TempDir(), ip: addresses.nextIP(), port: nodePort})
	}
	return hosts
}

func (h *nodeHost) apiAddress() string { return hostPort(h.ip, h.port) }

func (h *nodeHost) raftAddress() string { return hostPort(h.ip, h.port+1) }

func (h *nodeHost) file(name string) string { return filepath.Join(h.dir, name) }

// setupArgs appends the flags that make "seatkeeper init" or "seatkeeper join" use this host's directory, name and address.
func (h *nodeHost) setupArgs(args ...string) []string {
	return append(args, "--config", h.file("seatkeeper.yaml"), "--data-dir", h.file("data"), "--name", h.name, "--advertise", h.ip, "--port", strconv.Itoa(h.port))
}

// mustRun runs a command that must succeed, and returns its standard output.
func (h *nodeHost) mustRun(args ...string) string {
	h.t.Helper()
	code, stdout, stderr := run(h.t, nil, args...)
	if code != 0 {
		h.t.Fatalf("%v: exit code %d: %s", args, code, stderr)
	}
	return stdout
}

// wantFailure runs a command, and checks its exit code and that stderr contains the message.
func (h *nodeHost) wantFailure(code int, message string, args ...string) {
	h.t.Helper()
	if got, _, stderr := run(h.t, nil, args...); got != code || !strings.Contains(stderr, message) {
		h.t.Errorf("want exit code %d and %q, got %d: %s", code, message, got, stderr)
	}
}

// runAsAdmin runs a command with the admin token of the host on which "seatkeeper init" ran.
func (h *nodeHost) runAsAdmin(args ...string) string {
	h.t.Helper()
	return h.mustRun(append(args, "--config", h.file("admin.yaml"))...)
}

func (h *nodeHost) replaceInConfig(old, with string) {
	h.t.Helper()
	text := strings.Replace(string(readAll(h.t, h.file("seatkeeper.yaml"))), old, with, 1)
	if err := os.WriteFile(h.file("seatkeeper.yaml"), []byte(text), 0o600); err != nil {
		h.t.Fatal(err)
	}
}

func (h *nodeHost) start() {
	h.server = start(h.t, nil, "server", "--config", h.file("seatkeeper.yaml"))
}

func (h *nodeHost) kill() {
	h.server.signal(syscall.SIGKILL)
	h.server.exitCode()
}

func (h *nodeHost) waitForStdout(want string, args ...string) {
	h.t.Helper()
	eventually(h.t, want, func() error {
		if _, stdout, stderr := run(h.t, nil, args...); !strings.Contains(stdout, want) {
			return fmt.Errorf("%s%s", stdout, stderr)
		}
		return nil
	})
}

// waitForTolerance waits until the cluster is healthy and can tolerate the failure of n nodes.
func (h *nodeHost) waitForTolerance(n int) {
	h.t.Helper()
	h.waitForStdout(fmt.Sprintf("Healthy: true\nFailure Tolerance: %d", n), "operator", "autopilot", "state", "--config", h.file("admin.yaml"))
}

// certificate waits until the node presents a certificate that is valid for the cluster's CA.
func (h *nodeHost) certificate() (leaf *x509.Certificate) {
	h.t.Helper()
	eventually(h.t, "a valid certificate", func() error {
		roots, err := certs.ReadRoots(h.file("ca.pem"))
		if err != nil {
			return err
		}
		conn, err := tls.Dial("tcp", h.apiAddress(), &tls.Config{RootCAs: roots})
		if err != nil {
			return err
		}
		leaf = conn.ConnectionState().PeerCertificates[0]
		return conn.Close()
	})
	return leaf
}
