package conformance_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease/license"
)

// vendor holds a key pair that signs licenses.
type vendor struct{ name, signerFile, key string }

// exampleKey is the public key with which the examples are built.
var exampleSigner, exampleKey, _ = license.GenerateKey("acme")

// exampleVendor saves the examples' keys in a new directory, with the file names that "seatkeeper dev" reads.
func exampleVendor(t *testing.T) vendor {
	prefix := filepath.Join(t.TempDir(), "vendor")
	must(t, os.WriteFile(prefix+".signer.key", []byte(exampleSigner), 0o600))
	must(t, os.WriteFile(prefix+".verifier.key", []byte(exampleKey), 0o600))
	return vendor{"acme", prefix + ".signer.key", exampleKey}
}

func (c *cluster) newVendor(name string) vendor {
	prefix := filepath.Join(c.t.TempDir(), name)
	c.command("license", "keygen", name, "--out", prefix)
	key, err := os.ReadFile(prefix + ".verifier.key")
	must(c.t, err)
	return vendor{name, prefix + ".signer.key", strings.TrimSpace(string(key))}
}

// onNewNode returns a copy of the test environment m that uses a new single-node cluster, which trusts the given vendors.
func (m *machine) onNewNode(vendors ...vendor) *machine {
	var keys []string
	for _, v := range vendors {
		keys = append(keys, fmt.Sprintf("%q", v.key))
	}
	c := &cluster{t: m.t}
	eventually(m.t, "the server finds its ports free", func() bool {
		directory, port := m.t.TempDir(), 20000+3*rand.IntN(3000)
		config := filepath.Join(directory, "node.yaml")
		must(m.t, os.WriteFile(config, fmt.Appendf(nil, `name: n1
data_dir: %q
insecure: true
api: {bind: "127.0.0.1:%d"}
raft: {bind: "127.0.0.1:%d"}
gossip: {bind: "127.0.0.1:%d"}
bootstrap_expect: 1
trusted_keys: [%s]
`, filepath.Join(directory, "data"), port, port+1, port+2, strings.Join(keys, ", ")), 0o600))
		var log strings.Builder
		server, exited := exec.Command(binary, "server", "--config", config), make(chan struct{})
		server.Env, server.Stderr = environment(), &log
		must(m.t, server.Start())
		go func() { _ = server.Wait(); close(exited) }()
		t := m.t
		t.Cleanup(func() {
			_ = server.Process.Signal(syscall.SIGKILL)
			if <-exited; t.Failed() {
				t.Log("server: ", log.String())
			}
		})
		c.Addresses = []string{fmt.Sprint("127.0.0.1:", port)}
		ready := false
		eventually(t, "the server is ready or exits", func() bool {
			select {
			case <-exited:
				return true
			default:
				ready = fetch(c.Addresses[0], "/v1/leases") != nil
				return ready
			}
		})
		return ready
	})
	return &machine{cluster: c, language: m.language, folder: m.folder}
}

// entry returns the lines of a license file that grant count seats of one feature.
func entry(feature, serial string, count int, expiry string, terms ...string) string {
	return fmt.Sprintf("feature: %s\nversion: 1.0\ncount: %d\nexpiry: %s\nserial: %s\n%s\n", feature, count, expiry, serial, strings.Join(terms, "\n"))
}

// issue signs a new edition of a vendor's only license, and installs it in place of the previous edition.
func (c *cluster) issue(v vendor, date string, entries ...string) {
	c.t.Helper()
	text := fmt.Sprintf("seatkeeper-license/1\nlicense: %s-1\nvendor: %[1]s\ntenant: default\ncluster: any\nissued: %s\n", v.name, date)
	file := filepath.Join(c.t.TempDir(), "license")
	must(c.t, os.WriteFile(file, []byte(text+strings.Join(entries, "")), 0o600))
	c.command("license", "sign", file, "--key", v.signerFile, "--out", file+".lic")
	c.command("license", "apply", "--replace", file+".lic")
}
