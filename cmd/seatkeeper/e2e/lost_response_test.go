//go:build linux

package e2e

import (
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// largeRequest is more than a client sends for its TLS handshake and a few small requests.
const largeRequest = 16 << 10

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// loseFirstLargeResponse starts a TCP proxy to a node. The first connection that carries a large request gets no further
// responses, and is sent to the returned channel so that the test can close it.
func loseFirstLargeResponse(t *testing.T, node *dev.Node) (address string, muted <-chan net.Conn) {
	l, err := net.Listen("tcp", hostPort(ipOf(node), 0)) // the node's certificate is valid for this address
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	first := make(chan net.Conn, 1)
	var chosen atomic.Bool
	relay := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", node.API)
		if err != nil {
			return
		}
		defer server.Close()
		var mute atomic.Bool
		go io.Copy(writerFunc(func(p []byte) (int, error) {
			if mute.Load() {
				return len(p), nil
			}
			return client.Write(p)
		}), server)
		if _, err := io.CopyN(server, client, largeRequest); err == nil && chosen.CompareAndSwap(false, true) {
			mute.Store(true)
			first <- client
		}
		_, _ = io.Copy(server, client)
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go relay(client)
		}
	}()
	return l.Addr().String(), first
}

func TestLicenseApplyThroughAFollowerSurvivesALostResponse(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	zeta := newKeyPair(t, "zeta")
	s := startCluster(t)
	s.mustSucceed(t, "license", "trust", zeta.public)
	text := "seatkeeper-license/1\nlicense: zeta-1\nvendor: zeta\ntenant: lab\ncluster: any\nissued: 2026-01-01\n"
	for i := 0; len(text) < largeRequest; i++ {
		text += fmt.Sprintf("\nfeature: f%d\nversion: 1.0\ncount: 3\nexpiry: never\nserial: z%[1]d\n", i)
	}
	document := writeTempFile(t, "zeta.txt", text)
	runExpecting(t, 0, nil, "license", "sign", document, "--key", zeta.signerFile, "--out", document+".lic")

	address, muted := loseFirstLargeResponse(t, s.follower(t))
	env := s.adminEnv()
	env["SEATKEEPER_ADDR"], env["SEATKEEPER_FORWARD"] = "https://"+address, "true"
	apply := start(t, environment(env), "license", "apply", document+".lic")
	eventually(t, "the license to be installed", func() error {
		if _, free, stderr := s.cli(t, "free", "f0", "--tenant", "lab"); free != "3\n" {
			return fmt.Errorf("free prints %q: %s", free, stderr)
		}
		return nil
	})
	(<-muted).Close()
	if code := apply.exitCode(); code != 0 || apply.stderr.String() != "" {
		t.Errorf("exit code %d: %s", code, apply.stderr.String())
	}
}
