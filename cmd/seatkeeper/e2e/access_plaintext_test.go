//go:build linux

package e2e

import (
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/seatkeeper/seatkeeper/internal/connection"
)

func TestAccessTokenGoesToAPlainTextClusterOnlyIfTheAddressSaysHTTP(t *testing.T) {
	t.Parallel()
	s := startCluster(t, plain(), withNodes(1), withFeatures(sampleFeature("cad", 10, longGraceProfile)))
	token := strings.TrimSpace(s.mustSucceed(t, "acl", "bootstrap"))
	// Linux connects this address to 127.0.0.1, but it is not a loopback address.
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	remote := "0.0.0.0:" + port
	sent := relayAndRecord(t, listener, s.Nodes[0].API)
	at := func(address string) map[string]string {
		return map[string]string{"SEATKEEPER_ADDR": address, "SEATKEEPER_TOKEN": token}
	}

	commands := [][]string{{"leases"}, {"doctor"}, {"run", "cad", "--", "true"}, {"lmutil", "lmstat", "-a"}, {"operator", "gossip", "list-keys"}}
	var refused sync.WaitGroup // each command retries until its timeout
	for _, args := range append(commands, []string{"lmutil", "lmstat", "-c", port + "@0.0.0.0"}) {
		refused.Go(func() {
			code, stdout, stderr := run(t, at(remote), args...)
			if out := stdout + stderr; code == 0 || !strings.Contains(out, "not use TLS") || !strings.Contains(out, "http://") {
				t.Errorf("%v: exit code %d, want the cause and the remedy:\n%s", args, code, out)
			}
		})
	}
	refused.Wait()
	if strings.Contains(sent.String(), http2Preface) {
		t.Fatal("a command spoke gRPC without TLS")
	}

	printed, _ := runExpecting(t, 0, at("http://"+remote), "connection-string", "--address", remote, "--token-file", writeTempFile(t, "token", token))
	withoutScheme := connection.String{Addresses: []string{remote}, Token: token}.Encode()
	for _, env := range []map[string]string{at("http://" + remote), {"SEATKEEPER_ADDR": strings.TrimSpace(printed)}, {"SEATKEEPER_ADDR": withoutScheme}} {
		for _, args := range commands {
			if _, stdout, stderr := run(t, env, args...); strings.Contains(stdout+stderr, "not use TLS") {
				t.Errorf("%v used TLS:\n%s%s", args, stdout, stderr)
			}
		}
		runExpecting(t, 0, env, "leases")
	}
	runExpecting(t, 0, map[string]string{"SEATKEEPER_ADDR": withoutScheme}, "lmutil", "lmstat", "-c", remote)
	runExpecting(t, 0, at("http://"+remote), "lmutil", "lmstat", "-c", port+"@0.0.0.0")
	if !strings.Contains(sent.String(), http2Preface) {
		t.Error("the relay has recorded no gRPC")
	}
}

// relayAndRecord passes connections on to a server, and records what the clients send.
func relayAndRecord(t *testing.T, listener net.Listener, server string) *lockedBuffer {
	var sent lockedBuffer
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			from, err := listener.Accept()
			if err != nil {
				return
			}
			to, err := net.Dial("tcp", server)
			if err != nil {
				from.Close()
				continue
			}
			go func() { _, _ = io.Copy(to, io.TeeReader(from, &sent)); to.Close() }()
			go func() { _, _ = io.Copy(from, to); from.Close() }()
		}
	}()
	return &sent
}
