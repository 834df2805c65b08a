package connection

import "testing"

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
