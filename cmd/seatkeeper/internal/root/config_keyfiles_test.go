package root_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

// createKeyFiles changes to a new directory, and fills it with keys of every kind and with files that users mistake for keys.
func createKeyFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	writeTestFile(t, "doc.txt", "seatkeeper-license/1\nlicense: L\nvendor: acme\ntenant: default\ncluster: any\nissued: 2026-01-01\n"+
		"feature: cad\nversion: 1\ncount: 1\nexpiry: never\nserial: s\n")
	for _, line := range []string{"license keygen acme", "license keygen other", "license sign doc.txt --key acme.signer.key --out doc.lic",
		"tls ca create", "tls cert create n1"} {
		mustRun(t, line)
	}
	writeTestFile(t, "empty.key", "")
	writeTestFile(t, "cut.key", readTestFile(t, "acme.signer.key")[:40])
	writeTestFile(t, "cut.pem", readTestFile(t, "n1-key.pem")[:100])
	writeTestFile(t, "locked.pem", strings.ReplaceAll(readTestFile(t, "n1-key.pem"), "PRIVATE KEY", "ENCRYPTED PRIVATE KEY"))
}

func writeTestFile(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func readTestFile(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func mustRun(t *testing.T, line string) {
	t.Helper()
	if code, _, stderr := clitest.Run(t, nil, strings.Fields(line)...); code != 0 {
		t.Errorf("%s: exit code %d: %s", line, code, stderr)
	}
}

func nodeConfigWithTLS(cert, key string) string {
	return "data_dir: data\ntls: {cert: " + cert + ", key: " + key + ", ca: ca.pem}\n"
}

func TestKeyFileErrorsNameTheFileAndTheExpectedContent(t *testing.T) {
	createKeyFiles(t)
	secret := strings.TrimSpace(readTestFile(t, "acme.signer.key"))
	// No command should get as far as connecting. If one does, it reaches only this server.
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	env := map[string]string{"SEATKEEPER_ADDR": server.URL}
	const client = "leases --cacert ca.pem --client-cert n1.pem --client-key "
	for _, c := range []struct{ line, config, want string }{
		{"license sign doc.txt --key acme.verifier.key", "", "--key acme.verifier.key: this is a public key; expected the private signing key"},
		{"license sign doc.txt --key empty.key", "", "--key empty.key: the key is empty; expected the private signing key"},
		{"license sign doc.txt --key cut.key", "", "--key cut.key: the key is damaged or truncated; expected the private"},
		{"license sign acme.signer.key --key doc.txt", "", "--key doc.txt: this is a license, not a key"},
		{"license sign doc.txt --key n1-key.pem", "", "--key n1-key.pem: this is a PEM file"},
		{"license sign doc.txt --key other.signer.key", "", "--key other.signer.key: the document is for vendor"},
		{"license sign doc.txt --key " + secret, "", "--key must be the path of the key file"},
		{"license verify doc.lic --key acme.signer.key", "", "--key acme.signer.key: this is a private signing key, which must stay secret; expected the public key"},
		{"license verify doc.lic --key acme.verifier.key --key empty.key", "", "--key empty.key: the key is empty; expected the public key"},
		{"license verify doc.lic --key missing.key", "", "; expected a public key, or a file that contains one"},
		{"license verify doc.lic --key " + secret, "", "--key: this is a private signing key"},
		{"license verify doc.lic --config c.yaml", "trusted_keys: [acme.verifier.key]\n", "c.yaml:1:16: trusted_keys[0]: this is the name of a file, not its contents"},
		{"config validate c.yaml", "trusted_keys: [" + secret + "]\n", "c.yaml:1:16: trusted_keys[0]: this is a private signing key"},
		{"config validate c.yaml", nodeConfigWithTLS("n1.pem", "ca.pem"), `: tls.key ca.pem: the file contains a PEM block of type "CERTIFICATE"; expected a PEM private key`},
		{"config validate c.yaml", nodeConfigWithTLS("n1-key.pem", "n1.pem"), `: tls.cert n1-key.pem: the file contains a PEM block of type "PRIVATE KEY"; expected a PEM certificate`},
		{"config validate c.yaml", nodeConfigWithTLS("n1.pem", "cut.pem"), ": tls.key cut.pem: the file is damaged or truncated"},
		{"config validate c.yaml", nodeConfigWithTLS("n1.pem", "locked.pem"), ": tls.key locked.pem: the private key is encrypted"},
		{client + "empty.key", "", "client key empty.key: the file is empty; expected a PEM private key"},
		{client + "acme.signer.key", "", "client key acme.signer.key: the file is not in PEM format"},
	} {
		writeTestFile(t, "c.yaml", c.config)
		code, stdout, stderr := clitest.Run(t, env, strings.Fields(c.line)...)
		if code == 0 || !strings.Contains(stderr, c.want) {
			t.Errorf("%.60s: exit code %d: %swant %s", c.line, code, stderr, c.want)
		}
		if strings.Contains(stdout+stderr, secret[len(secret)-30:]) {
			t.Errorf("%.60s shows the private key: %s", c.line, stderr)
		}
	}
}

func TestKeyFilesAreReadInUTF16WithWindowsLineEndings(t *testing.T) {
	createKeyFiles(t)
	writeTestFile(t, "token", "sk_secret\n")
	for _, name := range []string{"acme.signer.key", "acme.verifier.key", "ca.pem", "ca-key.pem", "n1.pem", "n1-key.pem", "token"} {
		wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(readTestFile(t, name), "\n", "\u00a0\r\n"))
		if err != nil {
			t.Fatal(err)
		}
		writeTestFile(t, name, wide)
	}
	writeTestFile(t, "c.yaml", nodeConfigWithTLS("n1.pem", "n1-key.pem"))
	for _, line := range []string{"license sign doc.txt --key acme.signer.key", "license verify doc.lic --key acme.verifier.key",
		"config validate c.yaml", "tls cert renew n1"} {
		mustRun(t, line)
	}
	l, err := config.Load("", func(name string) (string, bool) {
		if name == "SEATKEEPER_TOKEN_FILE" {
			return "token", true
		}
		return "", false
	}, nil)
	if err != nil || l.Client.Token != "sk_secret" {
		t.Errorf("the token file: %v", err)
	}
}
