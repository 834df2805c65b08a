package route

import (
	"net"
	"strings"
	"testing"
)

// FuzzParseAddress checks that an accepted address is normalized to host:port, and that parsing the result again,
// either as host:port or as port@host, gives the same address. An error must be a single line.
func FuzzParseAddress(f *testing.F) {
	for _, a := range []string{"https://node-1.example.com:7800/", "http://[::1]:7800", "node-1", "7800@node-1", "@node-1", "[fe80::1%eth0]:7800", "a:b:c", "://", "host:", "7800@@x"} {
		f.Add(a)
	}
	f.Fuzz(func(t *testing.T, address string) {
		e, err := ParseAddress(address)
		if err != nil {
			if strings.ContainsAny(err.Error(), "\r\n\x00") {
				t.Errorf("%q: %q is not one line", address, err)
			}
			return
		}
		host, port, err := net.SplitHostPort(e.HostPort)
		if err != nil || host == "" || port == "" {
			t.Fatalf("%q became %q", address, e.HostPort)
		}
		for _, again := range []string{e.HostPort, port + "@" + host} {
			if x, err := ParseAddress(again); err != nil || x.HostPort != e.HostPort {
				t.Errorf("%q became %q, which written as %q is %+v (%v)", address, e.HostPort, again, x, err)
			}
		}
	})
}
