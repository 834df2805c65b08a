//go:build linux

package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// The host that ran "seatkeeper init" has the only admin.yaml, which finds the other nodes through that host's data directory.
func TestCommandsOnAFirstHostThatHasLostItsDiskLeadToTheRepair(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 3)
	first, second := hosts[0], hosts[1]
	admin := []string{"--config", first.file("admin.yaml")}
	ownConfig := []string{"--config", first.file("seatkeeper.yaml")}
	output := func(args ...string) (code int, text string) {
		code, stdout, stderr := run(t, nil, args...)
		return code, stdout + stderr
	}
	waitForHealth := func(want string) {
		eventually(t, want, func() error {
			if _, text := output(append([]string{"health"}, ownConfig...)...); !strings.Contains(text, want) {
				return fmt.Errorf("%s", text)
			}
			return nil
		})
	}
	empty := func() {
		first.kill()
		if err := os.RemoveAll(first.file("data")); err != nil {
			t.Fatal(err)
		}
	}

	token := joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	first.start()
	first.waitForTolerance(0)
	for _, h := range hosts[1:] {
		for _, want := range []string{`"created": true`, `"created": false`} {
			if got := h.mustRun(h.setupArgs("join", token, "--json")...); !strings.Contains(got, want) {
				t.Errorf("join does not report %s: %s", want, got)
			}
		}
		h.start()
	}
	first.waitForTolerance(1)

	// An empty node that no peer reaches may just be new.
	second.kill()
	hosts[2].kill()
	empty()
	first.start()
	waitForHealth("no leader is known")
	if _, text := output(append([]string{"doctor", "-q"}, admin...)...); !strings.Contains(text, "has not joined a cluster yet") {
		t.Errorf("doctor on a node without peers: %s", text)
	}

	// So may a node that has only the address of a member, and not its name.
	second.start()
	hosts[2].start()
	empty()
	first.replaceInConfig("node-1", "node-9")
	first.start()
	first.server.waitForStderr("a peer expects a different server")
	waitForHealth("no leader is known")

	empty()
	first.replaceInConfig("node-9", "node-1")
	first.start()
	waitForHealth("has lost its data")
	repair := regexp.MustCompile("`seatkeeper (operator raft replace-peer .*)` with --addr")
	var command []string
	for _, line := range []string{"doctor -q", "status", "token list --timeout 1h", "usage", "checkout cad", "operator raft replace-peer node-1 node-1"} {
		code, text := output(append(strings.Fields(line), admin...)...)
		if command = repair.FindStringSubmatch(text); code == cli.ExitOK || command == nil || strings.Contains(text, "recover") {
			t.Fatalf("%s: exit code %d: %s", line, code, text)
		}
	}

	both := "https://" + first.apiAddress() + ",https://" + second.apiAddress()
	first.waitForStdout("first admin token", append([]string{"token", "list", "--addr", both}, admin...)...)
	first.runAsAdmin(append(strings.Fields(command[1]), "--addr", "https://"+second.apiAddress())...)
	first.waitForTolerance(1)
	waitForHealth("ok")

	// The host is rebuilt, and its installation script creates a second cluster.
	first.kill()
	first.dir = t.TempDir()
	token = joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	code, text := output(second.setupArgs("join", token)...)
	if code == cli.ExitOK || !strings.Contains(text, "that host must join this cluster") || strings.Contains(text, second.file("data")) {
		t.Errorf("join on a healthy member: exit code %d: %s", code, text)
	}
}
