//go:build linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// withdrawnLicense is installed and then revoked. It is stored in the released set, so that applying it can be refused.
const withdrawnLicense = "withdrawn.lic"

// writeVersion5 stores the kinds of data that log version 5 added. readVersion5 checks that they are still there.
func (s *testCluster) writeVersion5(t *testing.T) {
	oldKey, newKey := newKeyPair(t, "zeta"), newKeyPair(t, "zeta")
	sign := func(name, id string, day int, text string) string {
		document := fmt.Sprintf("seatkeeper-license/1\nlicense: %s\nvendor: zeta\ntenant: default\ncluster: any\nissued: 2026-01-%02d\n%s\n", id, day, text)
		s.mustSucceed(t, "license", "sign", writeTempFile(t, "order.txt", document), "--key", oldKey.signerFile, "--key", newKey.signerFile, "--out", filepath.Join(s.Dir, name))
		return filepath.Join(s.Dir, name)
	}
	const entry = "\nversion: 1\ncount: 4\nexpiry: never\n"
	s.mustSucceed(t, "license", "apply", "--trust", oldKey.public, sign("final.lic", "Z-1", 1,
		"final: yes\n\nfeature: render"+entry+"serial: 1\nend-at-expiry: yes\nmax-lease-time: 1h\nborrow-reclaim: off"))
	s.mustSucceed(t, "license", "apply", sign(withdrawnLicense, "Z-2", 1, "\nfeature: paint"+entry+"serial: 2"))
	s.mustSucceed(t, "license", "apply", "--replace", sign("revocation.lic", "Z-2", 2, "revoked: yes\nfinal: yes"))
	s.mustSucceed(t, "price", "set", "render", "1299.50")
	s.mustSucceed(t, "booking", "create", "job-3", "render=2", "--vendor", "zeta", "--for", "1h", "--job-user", "ann", "--job-host", "cn01", "--label", "wing flutter")

	server := lmstatFile{t, writeTempFile(t, "lmstat.txt", ""), 10}
	server.setHolders("eve ws9")
	mirror := server.startMirror(s)
	s.waitInUse(t, "flow", 1)
	mirror.signal(syscall.SIGKILL)
	mirror.exitCode()
	s.mustSucceed(t, "usage", "import", "--zone", "UTC", writeTempFile(t, "lmgrd.log", ` 8:00:00 (lmgrd) TIMESTAMP 12/1/2026
 9:00:00 (flex) OUT: "imported" ann@ws1
10:00:00 (flex) IN: "imported" ann@ws1
`))
}

func (s *testCluster) readVersion5(t *testing.T) {
	for command, want := range map[string][]string{
		"license keys": {`"zeta+`}, "license list": {`"Z-1"`, `"Z-2"`}, "price list": {"1299.5"}, "booking list": {`"wing flutter"`, `"cn01"`},
		"leases": {`"ws9"`}, "usage": {`"imported"`},
	} {
		_, out, stderr := s.cli(t, append(strings.Fields(command), "-o", "json")...)
		for _, text := range want {
			if !strings.Contains(out, text) {
				t.Errorf("seatkeeper %s lacks %s: %s%s", command, text, out, stderr)
			}
		}
	}
	if code, _, stderr := s.cli(t, "license", "apply", filepath.Join(s.Dir, withdrawnLicense)); code == cli.ExitOK || !strings.Contains(stderr, "final file") {
		t.Errorf("applying the revoked license exits with %d: %s", code, stderr)
	}
	s.mustSucceed(t, "license", "apply", "--replace", filepath.Join(s.Dir, "final.lic"))
	s.mustSucceed(t, "checkout", "render", "--booking", "job-3", "--user", "ann", "--host", "cn01")
}

// initializedHost is the archive of a host after "seatkeeper init".
const initializedHost = "init.tgz"

// relocate replaces the directory and the addresses in the host's settings.
func (h *nodeHost) relocate(t *testing.T, from, to *nodeHost) {
	pairs := []string{from.dir, to.dir}
	for i := range 3 {
		pairs = append(pairs, hostPort(from.ip, from.port+i), hostPort(to.ip, to.port+i))
	}
	for _, name := range []string{"seatkeeper.yaml", "admin.yaml"} {
		if err := os.WriteFile(h.file(name), []byte(strings.NewReplacer(pairs...).Replace(string(readAll(t, h.file(name))))), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// archivedHost is the location that the archived settings refer to.
var archivedHost = &nodeHost{dir: "/etc/seatkeeper", ip: "127.0.0.1", port: 7800}

func writeInitializedHost(t *testing.T, set string) {
	h := newHosts(t, 1)[0]
	h.mustRun(h.setupArgs("init")...)
	host, _ := os.Hostname()
	h.replaceInConfig(fmt.Sprintf("%q", host), `"node-1"`)
	h.relocate(t, h, archivedHost)
	if err := pack(filepath.Join(set, initializedHost), h.dir); err != nil {
		t.Fatal(err)
	}
}

// serveInitializedHost starts the archived node, and adds a node to its cluster.
func serveInitializedHost(t *testing.T, set string) {
	hosts := newHosts(t, 2)
	first, second := hosts[0], hosts[1]
	unpack(t, filepath.Join(set, initializedHost), first.dir)
	first.relocate(t, archivedHost, first)
	first.start()
	first.waitForTolerance(0)
	second.mustRun(second.setupArgs("join", strings.TrimSpace(first.runAsAdmin("token", "create", "--role", "join")))...)
	second.start()
	first.waitForStdout("add a third node", "operator", "autopilot", "state", "--config", first.file("admin.yaml"))
}
