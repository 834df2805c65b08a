package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSettingsForAllowedNetworksAndMinimumTLSVersionAreValidated(t *testing.T) {
	var many []string
	for i := range 1025 {
		many = append(many, fmt.Sprintf("10.%d.%d.0/24=lab", i/256, i%256))
	}
	for text, want := range map[string]string{
		`access: {networks: [10.0.0.0/8=default, 10.1.2.3=lab, "fd00::/8=lab"]}`: "",
		"access: {networks: [10.0.0.0/8]}":                                       "names no tenant: use a form such as 10.0.0.0/8=default",
		"access: {networks: [office=lab]}":                                       "not an IP address or a network",
		"access: {networks: [10.0.0.0/8= lab]}":                                  "not a valid tenant name",
		"access: {networks: [10.0.0.0/8=a, 10.1.0.0/8=b]}":                       "listed twice",
		"access: {networks: [" + strings.Join(many, ", ") + "]}":                 "limit of 1024",
		"tls: {min_version: 1.3}":                                                "",
		`tls: {min_version: "1.1"}`:                                              "use 1.2 or 1.3",
	} {
		file := filepath.Join(t.TempDir(), "node.yaml")
		if err := os.WriteFile(file, []byte("insecure: true\n"+text), 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := Load(file, func(string) (string, bool) { return "", false }, nil)
		if err == nil {
			err = l.Check()
		}
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.80s: got %.200v, want %q", text, err, want)
		}
	}
}

func TestProxiesAreComparedOnlyIfNetworksAreAdmitted(t *testing.T) {
	fingerprint := func(networks []string, proxies ...string) string {
		return (&Config{Access: Access{Networks: networks}, TrustedProxies: proxies}).ProxiesFingerprint()
	}
	office := []string{"10.20.0.0/16=default"}
	if got := fingerprint(nil, "10.0.0.5"); got != "" {
		t.Errorf("without networks, the fingerprint is %q", got)
	}
	if none := fingerprint(office); none == "" || none == fingerprint(office, "10.0.0.5") {
		t.Errorf("an empty list has the fingerprint %q", none)
	}
	if fingerprint(office, "10.0.0.5", "10.0.1.0/28") != fingerprint(office, "10.0.1.1/28", "10.0.0.5/32", "10.0.0.5") {
		t.Error("the fingerprint depends on how the list is written")
	}
}
