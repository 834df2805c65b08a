//go:build linux

package e2e

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/jointoken"
	"github.com/seatkeeper/seatkeeper/lease"
)

var certLifetime = flag.Duration("cert-lifetime", 10*time.Second, "lifetime of the certificates in TestCertificatesRenewUnderLoad")

func TestJoinCommandRejectsInvalidJoinTokens(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 3)
	first, second, stranger := hosts[0], hosts[1], hosts[2]
	token := joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	foreign := joinTokenText.FindString(stranger.mustRun(stranger.setupArgs("init")...))
	first.replaceInConfig("acl:", "audit: {file: "+first.file("audit")+"}\nacl:")
	first.start()
	first.waitForTolerance(0)
	expired := briefToken(t, nil, "--role", "join", "--config", first.file("admin.yaml"))
	var revoked struct{ ID, Token string }
	if err := json.Unmarshal([]byte(first.runAsAdmin("token", "create", "--role", "join", "--json")), &revoked); err != nil {
		t.Fatal(err)
	}
	first.runAsAdmin("snapshot", "save", first.file("backup"))
	first.runAsAdmin("token", "revoke", revoked.ID)
	first.runAsAdmin("snapshot", "restore", first.file("backup"), "--yes")
	first.waitForStdout("(expired)", "token", "list", "--config", first.file("admin.yaml"))
	withAdmin, _ := jointoken.Parse(token)
	withAdmin.Access = strings.TrimSpace(first.runAsAdmin("token", "create", "--role", "admin"))

	second.wantFailure(cli.ExitNotAllowed, "has expired", second.setupArgs("join", expired)...)
	second.wantFailure(cli.ExitNotAllowed, "revoked", second.setupArgs("join", revoked.Token)...)
	second.wantFailure(cli.ExitUsage, "altered", second.setupArgs("join", token[:len(token)-3])...)
	second.wantFailure(cli.ExitNotAllowed, "another cluster", second.setupArgs("join", foreign, "--addr", first.apiAddress())...)
	second.wantFailure(cli.ExitNotAllowed, "needs a valid join token", second.setupArgs("join", withAdmin.Text())...)
	second.wantFailure(cli.ExitUsage, "same name", (&nodeHost{name: first.name, dir: second.dir, ip: second.ip, port: second.port}).setupArgs("join", token)...)
	if left, _ := filepath.Glob(second.file("*.*")); len(left) > 0 {
		t.Errorf("the refused joins left %v", left)
	}
	stranger.wantFailure(cli.ExitError1, "another cluster", stranger.setupArgs("join", token)...)
	first.wantFailure(cli.ExitUsage, "at most 24 hours", "token", "create", "--role", "join", "--expires-in", "25h", "--config", first.file("admin.yaml"))
	joinOnly, _ := jointoken.Parse(token)
	if code, _, stderr := run(t, map[string]string{"SEATKEEPER_TOKEN": joinOnly.Access}, "leases", "--config", first.file("admin.yaml")); code != cli.ExitNotAllowed {
		t.Errorf("a join token lists leases: %d %s", code, stderr)
	}

	second.mustRun(second.setupArgs("join", token)...)
	second.start()
	first.waitForStdout("add a third node", "operator", "autopilot", "state", "--config", first.file("admin.yaml"))
	eventually(t, "the join in the audit log", func() error {
		if audit := string(readAll(t, first.file("audit"))); !strings.Contains(audit, "node-2 at "+second.raftAddress()+" from 127.0.0.1") {
			return errors.New(audit)
		}
		return nil
	})

	twin := newHosts(t, 1)[0]
	for _, name := range []string{"ca.pem", "ca-key.pem"} {
		if err := os.WriteFile(twin.file(name), readAll(t, first.file(name)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	second.wantFailure(cli.ExitError1, "with the same CA", second.setupArgs("join", joinTokenText.FindString(twin.mustRun(twin.setupArgs("init")...)))...)

	// A new cluster that restores another cluster's backup keeps its own CA, and does not get the join tokens from the backup.
	stranger.start()
	stranger.waitForTolerance(0)
	first.kill()
	second.kill()
	stranger.runAsAdmin("snapshot", "restore", first.file("backup"), "--force-cluster-id", "--yes")
	if list := stranger.runAsAdmin("token", "list"); strings.Contains(list, revoked.ID) || strings.Count(list, " admin  ") != 2 {
		t.Errorf("after the restore, the access tokens are:\n%s", list)
	}
}

// The test kills "seatkeeper init" and "seatkeeper join" after each file that they write, and then runs the command again.
func TestInterruptedInitAndJoinCanBeRunAgain(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 3)
	interrupt := func(h *nodeHost, args []string, files ...string) {
		for _, name := range files {
			p := start(t, nil, args...)
			eventually(t, name, func() error {
				if _, err := os.Stat(h.file("seatkeeper.yaml")); err == nil {
					return nil
				}
				_, err := os.Stat(h.file(name))
				return err
			})
			p.signal(syscall.SIGKILL)
			p.exitCode()
		}
	}
	// The last step of "init" and "join", which renames the config file, is too short to interrupt, so the test undoes it
	// instead.
	undoLastStep := func(h *nodeHost) {
		if err := os.Rename(h.file("seatkeeper.yaml"), h.file("seatkeeper.yaml.new")); err != nil {
			t.Fatal(err)
		}
	}
	first := hosts[0]
	interrupt(first, first.setupArgs("init"), "ca.pem", "seatkeeper.yaml.new", "data/node-id", "admin.yaml")
	first.mustRun(first.setupArgs("init")...)
	ca := readAll(t, first.file("ca-key.pem"))
	undoLastStep(first)
	first.mustRun(first.setupArgs("init")...)
	first.start()
	first.waitForTolerance(0)
	if list := first.runAsAdmin("token", "list"); strings.Count(list, "first admin token") != 1 || string(ca) != string(readAll(t, first.file("ca-key.pem"))) {
		t.Errorf("a repeated init changed the CA, or left an admin token behind:\n%s", list)
	}
	first.wantFailure(cli.ExitUsage, "--voters", first.setupArgs("init", "--voters", "5")...)
	token := joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	for _, h := range hosts[1:] {
		interrupt(h, h.setupArgs("join", token), "data", "ca.pem")
		h.mustRun(h.setupArgs("join", token)...)
		undoLastStep(h)
		h.mustRun(h.setupArgs("join", token)...)
	}
	for _, h := range hosts[1:] {
		h.start()
		h.mustRun(h.setupArgs("join", token)...)
	}
	first.waitForTolerance(1)

	// The configs of the two joined nodes name only the first node, so they must save the gossip addresses of all nodes.
	for _, h := range hosts[1:] {
		eventually(t, "the addresses to be saved", func() error {
			if saved, _ := os.ReadFile(h.file("data/gossip-addresses")); strings.Count(string(saved), "node-") != 3 {
				return fmt.Errorf("saved: %s", saved)
			}
			return nil
		})
	}
	for _, h := range hosts {
		h.kill()
	}
	hosts[1].start()
	hosts[2].start()
	first.waitForStdout(hosts[2].apiAddress(), "members", "--config", first.file("admin.yaml"), "--addr", "https://"+hosts[1].apiAddress())
	eventually(t, "gossip between the two nodes", func() error {
		if _, out, _ := run(t, nil, "members", "--config", first.file("admin.yaml"), "--addr", "https://"+hosts[1].apiAddress()); strings.Count(out, " alive ") != 2 {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
}

func TestCertificatesRenewUnderLoad(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 3)
	first := hosts[0]
	token := joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	first.replaceInConfig("  peer_name:", fmt.Sprintf("  cert_lifetime: %v\n  peer_name:", *certLifetime))
	first.start()
	addresses := "https://" + first.apiAddress()
	for _, h := range hosts[1:] {
		h.mustRun(h.setupArgs("join", token, "--timeout", "1m")...)
		h.start()
		addresses += ",https://" + h.apiAddress()
	}
	first.waitForTolerance(1)
	vendor := &dev.Cluster{Dir: t.TempDir()}
	if err := vendor.MakeVendor(); err != nil {
		t.Fatal(err)
	}
	cad := sampleFeature("cad", 10, lease.Profile{Lifespan: 20 * time.Second, Grace: time.Second})
	document := writeTempFile(t, "floating.txt", string(dev.SampleLicense("L-1", dev.DevVendorName, []dev.SampleFeature{cad}, time.Now().AddDate(0, 0, -1))))
	first.mustRun("license", "sign", document, "--key", vendor.Vendor.SignerFile, "--out", first.file("floating.lic"))
	first.runAsAdmin("license", "apply", first.file("floating.lic"), "--trust", vendor.Vendor.VerifierKey)

	client := []string{"--config", first.file("admin.yaml"), "--addr", addresses}
	var holders []*process
	for i := range 4 {
		holders = append(holders, start(t, nil, append(client, "run", "cad", "--user", fmt.Sprint("holder", i), "--on-lost", "term", "--", "sleep", "1d")...))
		first.waitForStdout(fmt.Sprint("holder", i), append(client, "leases")...)
	}
	// workUntil runs short jobs until done returns true. Each job opens new connections, so it sees the nodes' current TLS
	// certificates.
	workUntil := func(done func() bool) {
		for !done() {
			first.mustRun(append(client, "run", "cad", "--timeout", "1m", "--", "true")...)
			elapse(t, 200*time.Millisecond)
		}
	}
	for i, h := range hosts {
		other := hosts[(i+1)%len(hosts)]
		before := other.certificate()
		h.kill()
		workUntil(func() bool { return !other.certificate().Equal(before) })
		h.start()
		first.waitForTolerance(1)
		if last := h.certificate(); time.Until(last.NotAfter) > *certLifetime {
			t.Errorf("%s has not inherited the lifetime: its certificate expires at %v", h.name, last.NotAfter)
		}
	}
	if leases := first.runAsAdmin("leases"); strings.Count(leases, "holder") != len(holders) {
		t.Errorf("a program has lost its seat:\n%s", leases)
	}
	for _, p := range holders {
		if p.signal(syscall.SIGTERM); strings.Contains(p.stderr.String(), "lost") {
			t.Errorf("a program has lost its seat: %s", p.stderr.String())
		}
		p.exitCode()
	}

	// All certificates expire while one node is frozen and the others are off.
	first.server.signal(syscall.SIGSTOP)
	hosts[1].kill()
	hosts[2].kill()
	elapse(t, *certLifetime+time.Second)
	hosts[1].start()
	hosts[1].certificate() // the restarted node must get a valid certificate even without a quorum
	first.server.signal(syscall.SIGCONT)
	hosts[2].start()
	first.waitForTolerance(1)
	if _, report, _ := run(t, nil, "doctor", "--config", first.file("admin.yaml")); strings.Contains(report, "tls/dates") || !strings.Contains(report, "node-3") {
		t.Errorf("doctor says:\n%s", report)
	}
}
