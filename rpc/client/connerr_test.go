package client

import "testing"

func TestRefusedConnectionIsRecognizedOnEveryPlatform(t *testing.T) {
	for message, want := range map[string]bool{
		"connect: connection refused": true,
		"connectex: No connection could be made because the target machine actively refused it.": true,
		"connectex: Connection refused.": true, // the message when a Windows program runs under Wine
		"i/o timeout":                    false,
	} {
		if isNoServerError(message) != want {
			t.Errorf("isNoServerError(%q) is not %v", message, want)
		}
	}
}
