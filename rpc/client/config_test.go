package client

import (
	"crypto/tls"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
)

func TestParseAddressNormalizesValidFormsAndRejectsOthers(t *testing.T) {
	for in, want := range map[string]string{
		"n1":                  "n1:7800",
		"N1:99":               "n1:99",
		"27000@lic":           "lic:27000",
		"@lic":                "lic:7800",
		"https://n1:443":      "https n1:443",
		"HTTPS://n1/":         "https n1:7800",
		"http://n1":           "n1:7800",
		"[::1]:5":             "[::1]:5",
		"::1":                 "[::1]:7800",
		"[fe80::1]":           "[fe80::1]:7800",
		"":                    "error",
		":7800":               "error",
		"n1:":                 "error",
		"n1:x":                "error",
		"n1:0":                "error",
		"n1:70000":            "error",
		"ftp://n1":            "error",
		"http://n1/v1":        "error",
		"a b":                 "error",
		"https://1@n1":        "https n1:1",
		"x@n1":                "error",
		"a:b:c":               "error",
		"https://n1:443?x=1":  "error",
		"https://user@n1:443": "error",
	} {
		e, err := route.ParseAddress(in)
		got := e.HostPort
		switch {
		case err != nil:
			got = "error"
			if strings.Contains(err.Error(), "\n") {
				t.Errorf("%q: more than one line: %v", in, err)
			}
		case e.Secure:
			got = "https " + got
		}
		if got != want {
			t.Errorf("%q: got %q, want %q (%v)", in, got, want, err)
		}
	}
}

func lookupIn(env map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) { v, ok := env[name]; return v, ok }
}

func TestEnvironmentSetsOnlyEmptyConfigFields(t *testing.T) {
	env := map[string]string{EnvAddr: " https://a:1, https://b ,", EnvToken: "t\n", EnvTenant: "x", EnvCACert: "ca.pem",
		EnvCheckInterval: "30", EnvRetryCount: "7", EnvRetryInterval: "2"}
	c, err := Config{Tenant: "mine"}.withEnv(lookupIn(env))
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(c.Addresses, []string{"https://a:1", "https://b"}) || c.Token != "t" || c.Tenant != "mine" || c.CACert != "ca.pem" ||
		c.CheckInterval != 30*time.Second || c.RetryCount != 7 || c.RetryInterval != 2*time.Second {
		t.Errorf("got %+v", c)
	}
	if c, err = (Config{Addresses: []string{"z"}, RetryCount: 9}).withEnv(lookupIn(env)); err != nil || c.Addresses[0] != "z" || c.RetryCount != 9 {
		t.Errorf("the environment overrode fields of the Config: %+v, %v", c, err)
	}
}

func TestNumericEnvVarsAreRaisedToTheirMinimumAndIgnoredIfMalformed(t *testing.T) {
	c, err := Config{}.withEnv(lookupIn(map[string]string{EnvCheckInterval: "-1", EnvRetryCount: "0", EnvRetryInterval: "0"}))
	if err != nil {
		t.Fatal(err)
	}
	if c = c.withDefaults(); c.CheckInterval != MinCheckInterval || c.RetryCount != MinRetryCount || c.RetryInterval != MinRetryInterval {
		t.Errorf("got %+v", c)
	}
	c, err = Config{}.withEnv(lookupIn(map[string]string{EnvCheckInterval: "soon", EnvRetryCount: "1e9"}))
	if err != nil || c.CheckInterval != 0 || c.RetryCount != 0 {
		t.Errorf("invalid values may be meant for other software and must be ignored: %+v, %v", c, err)
	}
}

func TestEnvVarsWithAVendorPrefixOverrideTheGenericOnes(t *testing.T) {
	for _, c := range []struct{ servers, token, want string }{
		{"", "", "shared shared-token"},
		{"", "own-token", "shared own-token"},
		{"own", "own-token", "own own-token"},
		{"own", "", "own "},
	} {
		got, err := Config{EnvPrefix: "ACME"}.withEnv(lookupIn(map[string]string{EnvAddr: "shared", EnvToken: "shared-token",
			"ACME_LICENSE_SERVERS": c.servers, "ACME_LICENSE_TOKEN": c.token}))
		if err != nil || got.Addresses[0]+" "+got.Token != c.want {
			t.Errorf("%+v: got %v with %q, %v", c, got.Addresses, got.Token, err)
		}
	}
}

func TestValidateReportsEachErrorOnItsOwnLine(t *testing.T) {
	cases := []struct {
		name string
		cfg  Config
		want []string
	}{
		{"zero value", Config{}, nil},
		{"good", Config{Addresses: []string{"https://a", "https://b:1"}, TLS: &tls.Config{}}, nil},
		{"two bad addresses", Config{Addresses: []string{"a:x", "", "ok"}}, []string{"a:x", "host is missing"}},
		{"mixed", Config{Addresses: []string{"https://a", "b"}}, []string{"cannot mix"}},
		{"certificates in plain text", Config{Addresses: []string{"http://a"}, CACert: "ca"}, []string{"with https://"}},
		{"certificates imply TLS", Config{Addresses: []string{"7800@a", "https://b", "c"}, CACert: "ca"}, nil},
		{"client certificate without a key", Config{Addresses: []string{"https://a"}, ClientCert: "c"}, []string{"certificate or its key is missing"}},
		{"negative", Config{RetryCount: -1, CallTimeout: -1}, []string{"call timeout", "retry count"}},
		{"token with a line break", Config{Token: "a\nb"}, []string{"line break"}},
	}
	for _, c := range cases {
		err := c.cfg.Validate()
		var lines []string
		if err != nil {
			lines = strings.Split(err.Error(), "\n")
		}
		if len(lines) != len(c.want) {
			t.Errorf("%s: %d lines, want %d: %v", c.name, len(lines), len(c.want), err)
			continue
		}
		for _, w := range c.want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s: %q is not in %v", c.name, w, err)
			}
		}
	}
	if _, err := New(Config{Addresses: []string{"https://a"}, CACert: "config_test.go"}); err == nil {
		t.Error("a CA file without a certificate was accepted")
	}
}
