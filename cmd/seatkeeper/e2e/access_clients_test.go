//go:build linux

package e2e

import (
	"crypto/tls"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A workstation runs CLI commands with nothing but a server address, the CA certificate and perhaps an access token.
type workstation struct {
	t   *testing.T
	env map[string]string
}

// checkCommand runs a command, and checks its exit code and that its output contains the texts. A text that begins with "!" must
// be absent instead.
func (w workstation) checkCommand(code int, command string, texts ...string) {
	w.t.Helper()
	got, stdout, stderr := run(w.t, w.env, strings.Fields(command)...)
	matches := got == code
	for _, text := range texts {
		text, absent := strings.CutPrefix(text, "!")
		matches = matches && strings.Contains(stdout+stderr, text) != absent
	}
	if !matches {
		w.t.Errorf("%s: want exit code %d and %q, got %d:\n%s%s", command, code, texts, got, stdout, stderr)
	}
}

// installLabLicense installs a license with three seats of the feature "cad" for the tenant "lab". admin holds the CLI settings
// of an administrator.
func installLabLicense(t *testing.T, admin map[string]string) {
	vendor := newKeyPair(t, dev.DevVendorName)
	document := dev.SampleLicense("L-1", dev.DevVendorName, []dev.SampleFeature{unsharedFeature("cad", 3, lease.DefaultProfile)}, time.Now().AddDate(0, 0, -1))
	unsigned := writeTempFile(t, "lab.txt", strings.Replace(string(document), "tenant: default", "tenant: lab", 1))
	runExpecting(t, 0, nil, "license", "sign", unsigned, "--key", vendor.signerFile, "--out", unsigned+".lic")
	runExpecting(t, 0, admin, "license", "trust", vendor.public)
	runExpecting(t, 0, admin, "license", "apply", unsigned+".lic")
}

// An access token that is scoped to a user shows only that user's leases, queue entries and denials. A client token without a
// user shows no holders at all.
func TestUserScopedTokenShowsOnlyOwnLeasesAndDenials(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1))
	installLabLicense(t, s.adminEnv())
	inLab := func(flags ...string) workstation {
		return workstation{t, s.envWithToken(s.newToken(t, append(flags, "--tenant", "lab")...))}
	}
	lab, ann, farm := inLab("--role", "admin"), inLab("--role", "client", "--user", "ann"), inLab("--role", "client")

	lab.checkCommand(0, "status", "cad")
	lab.checkCommand(cli.ExitNotAllowed, "status --tenant default", `scoped to tenant "lab"`)
	lab.checkCommand(0, "policy apply "+writeTempFile(t, "policy.yaml", "max: [{feature: cad, user: ann, seats: 1}]"))
	ann.checkCommand(0, "run cad -- echo started", "started")
	ann.checkCommand(0, "checkout cad")
	ann.checkCommand(cli.ExitNotAllowed, "checkout cad --user zoltan", `scoped to user "ann"`)
	const rule = "user ann may hold at most 1 seat of cad in total"
	ann.checkCommand(cli.ExitNoSeat, "checkout cad --host other", rule)
	farm.checkCommand(0, "checkout cad -n 2 --user zoltan")
	farm.checkCommand(cli.ExitNoSeat, "run cad --user zelda -- true", "no free seat", "!seatkeeper leases")
	lab.checkCommand(cli.ExitNoSeat, "run cad --user zelda -- true", "seatkeeper leases")

	ann.checkCommand(0, "leases", " ann ", "only the leases of user ann", "!zoltan")
	ann.checkCommand(0, "queue", "only the requests of user ann")
	ann.checkCommand(0, "denials", rule, "!zelda")
	ann.checkCommand(0, "denials -o csv", rule, "!zelda")
	ann.checkCommand(0, "lmutil lmstat -a", "Total of 3 licenses in use", "ann ", "!zoltan")
	ann.checkCommand(0, "lmutil lmdiag cad", "the policy limits")
	ann.checkCommand(0, "doctor", "skip  cluster", "for user ann", "is the leader", "has no free seat", "!seatkeeper leases")
	farm.checkCommand(0, "lmutil lmstat -a -i", "Total of 3 licenses in use", "!ann ", "!zoltan")
	farm.checkCommand(cli.ExitNotAllowed, "leases", "it needs the role viewer")
	workstation{t, s.envWithToken("")}.checkCommand(cli.ExitError1, "doctor -q", "none was given", "!rejected")
}

func TestClientsInAllowedNetworksNeedNoAccessToken(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 2)
	first, second := hosts[0], hosts[1]
	token := joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	first.replaceInConfig("acl:", "access:\n  networks: [127.0.0.0/8=lab]\nacl:")
	first.replaceInConfig("tls:", "tls:\n  min_version: 1.3")
	first.start()
	first.waitForTolerance(0)
	installLabLicense(t, map[string]string{"SEATKEEPER_CONFIG": first.file("admin.yaml")})
	second.mustRun(second.setupArgs("join", token)...)
	second.start()
	first.waitForStdout("add a third node", "operator", "autopilot", "state", "--config", first.file("admin.yaml"))

	anyone := workstation{t, map[string]string{"SEATKEEPER_ADDR": "https://" + second.apiAddress(), "SEATKEEPER_CACERT": second.file("ca.pem")}}
	anyone.checkCommand(0, "checkout cad --user zoltan")
	anyone.checkCommand(0, "run cad -- echo started", "started")
	anyone.checkCommand(0, "doctor", "no access token was given", "for tenant lab", "reaches all nodes (2)")
	anyone.checkCommand(0, "lmutil lmstat -a", "Total of 1 license in use", "!zoltan")
	anyone.checkCommand(cli.ExitNotAllowed, "leases --user zoltan", "needs an access token")
	anyone.checkCommand(cli.ExitNotAllowed, "token list", "needs an access token with the role manager or admin")

	for _, h := range hosts {
		h.replaceInConfig("networks", "show_holders: true\n  networks")
		h.server.signal(syscall.SIGHUP)
		h.waitForStdout("zoltan", "leases", "--stale", "--addr", "https://"+h.apiAddress(), "--cacert", h.file("ca.pem"))
	}
	anyone.checkCommand(0, "lmutil lmstat -a", "zoltan ")

	roots, _ := certs.ReadRoots(second.file("ca.pem"))
	if conn, err := tls.Dial("tcp", second.apiAddress(), &tls.Config{RootCAs: roots, MaxVersion: tls.VersionTLS12}); err == nil {
		conn.Close()
		t.Error("the joined node accepts TLS 1.2")
	}
}
