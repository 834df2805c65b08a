// Package porttest gives tests TCP ports on which nothing listens. If a test only closed a listener, the kernel could
// assign its port to a server of another test that runs at the same time.
package porttest

import (
	"net"
	"testing"
)

// Unused returns a loopback address that refuses connections until the test starts a server on it.
func Unused(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	Close(t, l)
	return l.Addr().String()
}

// Close closes a listener that no server uses, and keeps its port reserved until the test ends. The reservation is an
// open connection, so a server that sets SO_REUSEADDR, as Go servers do, can still bind the port explicitly.
func Close(t testing.TB, l net.Listener) {
	t.Helper()
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
}
