//go:build linux

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// drillMachinesDir contains a Debian root directory for each node of the runbook drill, in which dpkg has installed the package.
// If it is empty, the nodes run directly on the host.
var drillMachinesDir = os.Getenv("SEATKEEPER_DRILL_MACHINES")

// buildNextPackage repacks the installed Debian package with another binary and a higher version, and returns its path.
func buildNextPackage(t *testing.T, binary string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "files")
	mustExec(t, "dpkg-deb", "-R", os.Getenv("SEATKEEPER_DRILL_PACKAGE"), dir)
	mustExec(t, "cp", binary, filepath.Join(dir, "usr/bin/seatkeeper"))
	mustExec(t, "rm", filepath.Join(dir, "DEBIAN/md5sums"))
	control := filepath.Join(dir, "DEBIAN/control")
	text, err := os.ReadFile(control)
	if err == nil {
		err = os.WriteFile(control, regexp.MustCompile(`(?m)^Version: .*$`).ReplaceAll(text, []byte("$0+next")), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	out := filepath.Join(t.TempDir(), "next.deb")
	mustExec(t, "dpkg-deb", "-Znone", "-b", dir, out)
	return out
}

func mustExec(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

// installNextBuild installs the next build on a node's machine. The node keeps running the old build until it restarts.
func (d *drill) installNextBuild(n *dev.Node, next string) {
	d.t.Helper()
	if drillMachinesDir == "" {
		n.Binary = next
		return
	}
	root := filepath.Join(drillMachinesDir, n.Name)
	mustExec(d.t, "cp", next, filepath.Join(root, "tmp/next.deb"))
	mustExec(d.t, "chroot", root, "dpkg", "--install", "/tmp/next.deb")
}

// chownCertificates makes the user that the node runs as the owner of the certificate files.
func (d *drill) chownCertificates(n *dev.Node) {
	d.t.Helper()
	if drillMachinesDir != "" {
		mustExec(d.t, "chown", "-R", "--reference", filepath.Join(drillMachinesDir, n.Name, "var/lib/seatkeeper"), d.pki)
	}
}
