//go:build linux

package e2e

import (
	"os/exec"
	"strings"
	"testing"
)

const nameLimit = "history: {name_days: 30}\nacl:"

func TestLimitOfNamesIsSharedByAllNodes(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 4)
	first, third, replacement := hosts[0], hosts[2], hosts[3]
	token := joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	first.replaceInConfig("acl:", nameLimit)
	first.start()
	first.waitForTolerance(0)
	for _, h := range hosts[1:3] {
		h.mustRun(h.setupArgs("join", token)...)
		h.start()
	}
	first.waitForTolerance(1)

	limit := "name_days: 30"
	for _, change := range [][2]string{{"name_days: 3", "history.name_days differs on node-3"}, {"name_days: 0", "history.name_days is not set on node-3"}} {
		third.kill()
		third.replaceInConfig(limit, change[0])
		limit = change[0]
		third.start()
		first.waitForStdout("("+change[1], "status", "--config", first.file("admin.yaml"))
	}

	first.runAsAdmin("snapshot", "save", first.file("backup"))
	replacement.mustRun(replacement.setupArgs("init")...)
	replacement.start()
	replacement.waitForTolerance(0)
	_, _, stderr := run(t, nil, "snapshot", "restore", first.file("backup"), "--yes", "--rehearsal", "--config", replacement.file("admin.yaml"))
	if !strings.Contains(stderr, "lacks (history.name_days)") {
		t.Errorf("the restore does not name the limit: %s", stderr)
	}
}

func TestNodesJoinANodeOfTheLastReleaseAndAgreeOnTheSharedSettings(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	released := releasedBuild(t)
	hosts := newHosts(t, 3)
	old := hosts[0]
	out, err := exec.Command(released, old.setupArgs("init")...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	old.replaceInConfig("acl:", nameLimit)
	old.server = startProcess(t, nil, exec.Command(released, "server", "--config", old.file("seatkeeper.yaml")))
	old.waitForTolerance(0)
	for _, h := range hosts[1:] {
		h.mustRun(h.setupArgs("join", joinTokenText.FindString(string(out)))...)
	}
	// The alarm about this difference shows when a leader has compared the nodes.
	hosts[2].replaceInConfig("acl:", "notify: {command: cat}\nacl:")
	for _, h := range hosts[1:] {
		h.start()
	}
	old.waitForTolerance(1)

	for _, leader := range []string{"node-1", "node-3"} {
		old.makeLeader(leader)
		old.waitForStdout("notify is not set on node-1", "status", "--config", old.file("admin.yaml"))
		if status := old.runAsAdmin("status"); strings.Contains(status, "history") || strings.Contains(status, "differs") {
			t.Errorf("with the leader %s:\n%s", leader, status)
		}
	}
}
