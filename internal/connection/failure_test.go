package connection

import (
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestRefusedConnectionIsRecognizedOnEveryPlatform(t *testing.T) {
	for message, want := range map[string]bool{
		"connect: connection refused": true,
		"connectex: No connection could be made because the target machine actively refused it.": true,
		"connectex: Connection refused.": true, // the message when a Windows program runs under Wine
		"i/o timeout":                    false,
	} {
		if Classify(message).NoServer != want {
			t.Errorf("Classify(%q).NoServer is not %v", message, want)
		}
	}
}

func TestIsRefusedKnowsTheNumbersOfUnixAndWindows(t *testing.T) {
	for number, want := range map[syscall.Errno]bool{syscall.ECONNREFUSED: true, 10061: true, 10065: false} {
		if IsRefused(os.NewSyscallError("connect", number)) != want {
			t.Errorf("IsRefused of error %d is not %v", number, want)
		}
	}
}

func TestAdviceNamesFirewallsAndTLSInspection(t *testing.T) {
	for text, want := range map[string]string{
		"dial tcp 192.0.2.1:7800: connect: no route to host":     "no firewall rejects",
		"authentication handshake failed: " + ErrForeign.Error(): "inspects TLS",
	} {
		if got := Classify(text).Describe([]string{"node-1:7800"}); !strings.Contains(got, want) {
			t.Errorf("%q is described as %q, want %q", text, got, want)
		}
	}
}

func TestHandshakeWithAServerWithoutTLSGetsTheAdviceToWriteHTTP(t *testing.T) {
	for _, cause := range []string{
		"EOF",
		"read tcp 192.0.2.1:60674->192.0.2.2:7800: read: connection reset by peer",
		"read tcp 192.0.2.1:60674->192.0.2.2:7800: wsarecv: An existing connection was forcibly closed by the remote host.",
		"tls: first record does not look like a TLS handshake",
	} {
		got := Classify("authentication handshake failed: " + cause).Describe([]string{"node-1:7800"})
		if !strings.Contains(got, "does not use TLS") || !strings.Contains(got, "write http://") {
			t.Errorf("%s: %s", cause, got)
		}
	}
}
