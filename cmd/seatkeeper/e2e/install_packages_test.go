//go:build linux

package e2e

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// The test runs the manual's package installation steps as written, except that three directories and loopback
// addresses replace the three machines.
func TestPackageInstallGuideProducesAWorkingCluster(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	blocks := installBlocks(t, "Three hosts: Debian, Ubuntu, Red Hat")
	if len(blocks) != 3 {
		t.Fatalf("%d blocks of commands, want 3", len(blocks))
	}
	vendor := &dev.Cluster{Dir: t.TempDir()}
	if err := vendor.MakeVendor(); err != nil {
		t.Fatal(err)
	}
	dir, machines := t.TempDir(), t.TempDir()
	page := newDocRunner(t, dir)
	page.mockProgram("scp", fmt.Sprintf(`to=${2#root@}; mkdir -p "%s/${to%%%%:*}" && cp "$1" "%s/${to%%%%:*}/${to##*/}"`, machines, machines))
	page.mockProgram("ssh", fmt.Sprintf(`echo "$2" > "%s/${1#root@}/done"`, machines))
	page.run(strings.ReplaceAll(blocks[0], "acme+1b2c3d4e+AbCd", vendor.Vendor.VerifierKey))
	page.run(blocks[1])

	port := reservePorts(t)
	moved := map[string]string{}
	for i := range 3 {
		host := fmt.Sprintf("node-%d.example.com", i+1)
		moved[host+":7800"] = fmt.Sprintf("localhost:%d", port+dev.PortsPerNode*i)
		moved[host+":7801"], moved[host+":7802"] = loopback(port+dev.PortsPerNode*i+1), loopback(port+dev.PortsPerNode*i+2)
	}
	var nodes []*process
	for i := range 3 {
		place := filepath.Join(machines, fmt.Sprintf("node-%d.example.com", i+1))
		if done, err := os.ReadFile(filepath.Join(place, "done")); err != nil || !strings.Contains(string(done), "systemctl enable --now seatkeeper") {
			t.Errorf("the command sent over ssh was %q (%v)", done, err)
		}
		here := map[string]string{"/etc/seatkeeper/": place + "/", "/var/lib/seatkeeper": place + "/data"}
		for k := range 3 {
			here[fmt.Sprintf("0.0.0.0:%d", config.APIPort+k)] = fmt.Sprintf("0.0.0.0:%d", port+dev.PortsPerNode*i+k)
		}
		config := filepath.Join(place, "seatkeeper.yaml")
		text, err := os.ReadFile(config)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(config, []byte(replaceAll(replaceAll(string(text), moved), here)), 0o600); err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, start(t, nil, "server", "--config", config))
	}
	for i := range 3 {
		config := filepath.Join(machines, fmt.Sprintf("node-%d.example.com", i+1), "seatkeeper.yaml")
		eventually(t, "the node to be ready", func() error {
			if code, _, stderr := run(t, nil, "health", "--config", config); code != 0 {
				return fmt.Errorf("exit code %d: %s", code, stderr)
			}
			return nil
		})
	}
	document := writeTempFile(t, "floating.txt", string(dev.SampleLicense("L-1", dev.DevVendorName, []dev.SampleFeature{sampleFeature("cad", 2, longGraceProfile)}, time.Now().AddDate(0, 0, -1))))
	if code, _, stderr := run(t, nil, "license", "sign", document, "--key", vendor.Vendor.SignerFile, "--out", filepath.Join(dir, "floating.lic")); code != 0 {
		t.Fatal(stderr)
	}
	caFile, urls := filepath.Join(dir, "pki", "ca.pem"), localURLs(port)
	checkRoutes(t, caFile, "", urls...)
	if out := page.run(replaceAll(blocks[2], moved)); !strings.Contains(out, "cad") || !strings.Contains(out, "node-3") {
		t.Errorf("the last block of commands printed\n%s", out)
	}
	checkRoutes(t, caFile, string(readAll(t, filepath.Join(dir, "admin.token"))), urls...)
	for _, next := range []struct{ page, section, want string }{
		{"docs/deploy/authentication.md", "Manage access tokens", " ann "},
		{"docs/deploy/authentication.md", "Client certificates", "pki/ann-key.pem"},
		{"docs/administer/tenants.md", "Create a tenant", "\nlab "},
	} {
		if out := page.run(shellBlocks(sectionOf(t, next.page, next.section))[0]); !strings.Contains(out, next.want) {
			t.Errorf("%s, %q: the output lacks %q:\n%s", next.page, next.section, next.want, out)
		}
	}
	// A client that knows only one node's address must get a seat, because any node forwards requests to the leader. The manual's
	// Kubernetes instructions rely on this, since they forward only one port.
	for i := range 3 {
		page.run(fmt.Sprintf("export SEATKEEPER_ADDR=https://localhost:%d\nseatkeeper checkout cad --user ann --host ws1", port+dev.PortsPerNode*i))
	}
	for _, n := range nodes {
		n.signal(syscall.SIGTERM)
		if code := n.exitCode(); code != 0 {
			t.Errorf("a node exited with %d: %s", code, n.stderr.String())
		}
	}
}

// localURLs returns the API addresses of three nodes that share this host.
func localURLs(port int) (urls []string) {
	for i := range 3 {
		urls = append(urls, fmt.Sprintf("https://localhost:%d", port+dev.PortsPerNode*i))
	}
	return urls
}

func TestCertificateGuideCreatesTheFilesThatItLists(t *testing.T) {
	section := sectionOf(t, "docs/deploy/install-by-hand.md", "Create certificates")
	dir := t.TempDir()
	newDocRunner(t, dir).run(shellBlocks(section)[0])
	files, err := os.ReadDir(filepath.Join(dir, "pki"))
	if err != nil || len(files) != strings.Count(section, "| `pki/") {
		t.Fatalf("the commands created %v (%v), which are not the listed files", files, err)
	}
	for _, file := range files {
		if !strings.Contains(section, "| `pki/"+file.Name()+"` |") {
			t.Errorf("docs/deploy/install-by-hand.md does not list %s", file.Name())
		}
	}
}

func TestKubernetesInstallGuideCreatesTheSecretsThatTheChartMounts(t *testing.T) {
	blocks := containerBlocks(t, "Kubernetes")
	if len(blocks) != 3 {
		t.Fatalf("%d blocks of commands, want 3", len(blocks))
	}
	dir := t.TempDir()
	page := newDocRunner(t, dir)
	page.mockProgram("kubectl", `[ "$3" = create ] || exit 0
name=$6; shift 6
for from; do from=${from#--from-file=}; mkdir -p "cluster/$name" && cp "${from#*=}" "cluster/$name/${from%%=*}"; done`)
	page.mockProgram("helm", `[ "$1 $2 $3" = "install seatkeeper ./seatkeeper-chart-0.1.0.tgz" ] && ls "$7" >/dev/null`)
	page.run(blocks[0])
	page.run(blocks[1])
	for _, name := range []string{"seatkeeper-tls/tls.key", "seatkeeper-tls/ca.crt", "seatkeeper-gossip/gossip.key"} {
		if _, err := os.Stat(filepath.Join(dir, "cluster", name)); err != nil {
			t.Error(err)
		}
	}
	text, err := os.ReadFile(filepath.Join(dir, "cluster/seatkeeper-tls/tls.crt"))
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(text)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"seatkeeper-2.seatkeeper-nodes.licenses.svc.cluster.local", "seatkeeper.licenses.svc", "localhost", config.DefaultPeerName} {
		if err := cert.VerifyHostname(name); err != nil {
			t.Error(err)
		}
	}
}
