//go:build linux

package e2e

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
)

// One node advertises a Raft port on which nothing listens. With only a node's config file, doctor must trust the cluster's CA
// and name the wrong port, and "debug bundle" must work too.
func TestDoctorFindsWrongRaftPortInClusterCreatedByInit(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 3)
	first, second, unused := hosts[0], hosts[1], hosts[2]
	token := joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	first.start()
	first.waitForTolerance(0)
	env := map[string]string{"SEATKEEPER_TOKEN": strings.TrimSpace(first.runAsAdmin("token", "create", "--role", "operator"))}
	onNode := func(args ...string) (int, string) {
		code, stdout, stderr := run(t, env, append(args, "--config", first.file("seatkeeper.yaml"))...)
		return code, stdout + stderr
	}

	// The second node advertises a Raft port at which nothing listens.
	second.mustRun(second.setupArgs("join", token)...)
	config := readAll(t, second.file("seatkeeper.yaml"))
	right, wrong := second.raftAddress(), unused.raftAddress()
	second.replaceInConfig(`advertise: "`+right, `advertise: "`+wrong)
	second.start()
	first.waitForStdout(wrong, "operator", "autopilot", "state", "--config", first.file("admin.yaml"))
	_, report := onNode("doctor")
	if strings.Contains(report, "FAIL  tls") || !strings.Contains(report, "node-1-") {
		t.Errorf("doctor does not trust the node's CA:\n%s", report)
	}
	_, finding, _ := strings.Cut(report, "FAIL  reach/raft: node node-2-")
	if line, _, _ := strings.Cut(finding, "\n"); !strings.Contains(line, wrong) || strings.Contains(report, "operator upgrade") {
		t.Errorf("doctor does not blame the Raft port %s:\n%s", wrong, report)
	}
	if code, out := onNode("debug", "bundle", "--duration", "1s", first.file("bundle.tar.gz")); code != 0 || !strings.Contains(out, "from 1 node") {
		t.Errorf("debug bundle: exit code %d: %s", code, out)
	}

	second.kill()
	if err := os.WriteFile(second.file("seatkeeper.yaml"), config, 0o600); err != nil {
		t.Fatal(err)
	}
	second.start()
	first.waitForStdout("add a third node", "operator", "autopilot", "state", "--config", first.file("admin.yaml"))
}

func TestJoinCommandOnAReinstalledHostExplainsHowToReplaceTheOldNode(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 2)
	first, second := hosts[0], hosts[1]
	token := joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	first.start()
	first.waitForTolerance(0)
	wantWords(t, "join", second.mustRun(second.setupArgs("join", token)...), "add a third node")
	second.start()
	first.waitForStdout("add a third node", "operator", "autopilot", "state", "--config", first.file("admin.yaml"))
	second.server.signal(os.Interrupt)
	second.server.exitCode()

	second.dir = t.TempDir()
	const replace = "seatkeeper operator raft replace-peer "
	second.waitForStdout(replace, second.setupArgs("join", token)...)
	second.start()
	_, arguments, printed := strings.Cut(second.mustRun(second.setupArgs("join", token)...), replace)
	if !printed {
		t.Fatal("the second run does not print the replace-peer command")
	}
	first.waitForStdout("has the same address", "operator", "autopilot", "state", "--config", first.file("admin.yaml"))
	first.runAsAdmin(append([]string{"operator", "raft", "replace-peer"}, strings.Fields(arguments)...)...)
	eventually(t, "join to report success", func() error {
		if out := second.mustRun(second.setupArgs("join", token)...); !strings.Contains(out, "has joined") || strings.Contains(out, replace) {
			return errors.New(out)
		}
		return nil
	})
}

func TestNotYetValidCAIsDiagnosedAndCanBeReplaced(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	h := newHosts(t, 1)[0]
	h.mustRun(h.setupArgs("init")...)
	cert, key, err := certs.MintCA("Seatkeeper CA", 365*24*time.Hour, time.Now().AddDate(0, 0, 30))
	if err = errors.Join(err, os.WriteFile(h.file("ca.pem"), cert, 0o644), os.WriteFile(h.file("ca-key.pem"), key, 0o600)); err != nil {
		t.Fatal(err)
	}
	h.start()
	_, report, _ := run(t, nil, "doctor", "-q", "--config", h.file("seatkeeper.yaml"))
	for _, want := range []string{"FAIL  tls/dates", "is not valid until", "clock was ahead", "seatkeeper tls ca create"} {
		if !strings.Contains(report, want) {
			t.Errorf("doctor does not say %q:\n%s", want, report)
		}
	}

	h.mustRun("tls", "ca", "create", "--dir", h.file("next"))
	for _, name := range []string{"ca-key.pem", "ca.pem"} {
		if err := os.WriteFile(h.file(name), readAll(t, h.file("next/"+name)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	h.waitForTolerance(0)
}
