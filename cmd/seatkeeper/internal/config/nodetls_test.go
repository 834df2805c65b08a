package config

import "testing"

func TestCLIOnANodeDefaultsToTheTLSSettingsOfThatNode(t *testing.T) {
	for _, c := range []struct{ key, value, addr, ca, cert string }{
		{"name", "a", "https://a.test:7800", "ca.pem", ""},
		{"tls.cert", "", "127.0.0.1:7800", "", ""},
		{"tls.client_certs", "required", "https://a.test:7800", "ca.pem", "node.pem"},
		{"client.cacert", "own.pem", "https://a.test:7800", "own.pem", ""},
		{"client.addr", "127.0.0.1:7800", "https://127.0.0.1:7800", "ca.pem", ""},
		{"client.addr", "1@b,https://c:2", "https://b:1,https://c:2", "ca.pem", ""},
		{"client.addr", "http://b:1", "http://b:1", "", ""},
	} {
		flags := map[string]string{"api.advertise": "a.test:7800", "tls.cert": "node.pem", "tls.ca": "ca.pem"}
		flags[c.key] = c.value
		l, err := Load("", func(string) (string, bool) { return "", false }, flags)
		if err != nil {
			t.Fatal(err)
		}
		if l.UseNodeTLS(); l.Client.Addr != c.addr || l.Client.CACert != c.ca || l.Client.ClientCert != c.cert {
			t.Errorf("%s=%s: %+v", c.key, c.value, l.Client)
		}
	}
}
