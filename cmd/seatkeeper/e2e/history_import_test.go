//go:build linux

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestUsageImportedFromAFlexNetDebugLogReachesEveryNode(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	h := &historyTest{testCluster: startCluster(t)}
	day := time.Now().UTC().AddDate(0, 0, -30)
	log := writeTempFile(t, "lmgrd.log", fmt.Sprintf(` 8:00:00 (lmgrd) TIMESTAMP %s
 9:00:00 (flex) OUT: "fem" ann@ws1  (2 licenses)
 9:30:00 (flex) DENIED: "fem" eve@ws5  (Licensed number of users already reached. (-4,342))
 9:45:00 (flex) OUT: fem
10:00:00 (flex) IN: "fem" ann@ws1  (2 licenses)
`, day.Format("1/2/2006")))
	followers := h.followers(t)
	up, down := followers[:1], followers[1]
	withRole := func(role string) map[string]string {
		return h.envWithToken(h.newToken(t, "--role", role, "--tenant", "lab"), up...)
	}
	stopNode(down)
	if code, _, stderr := run(t, withRole("viewer"), "usage", "import", "--tenant", "lab", log); code == cli.ExitOK || !strings.Contains(stderr, "viewer") {
		t.Errorf("a viewer's import exits with %d: %s", code, stderr)
	}
	mirror := withRole("mirror")
	for _, want := range []string{"lmgrd.log:4: not understood", "had been imported before: 3"} {
		stdout, stderr := runExpecting(t, cli.ExitOK, mirror, "usage", "import", "--tenant", "lab", log, "--zone", "UTC")
		if out := stdout + stderr; !strings.Contains(out, want) || !strings.Contains(out, down.Name) {
			t.Errorf("the summary lacks %q or the node that is down:\n%s", want, out)
		} else {
			t.Log(out)
		}
	}
	check := func(n *dev.Node) error {
		_, out, stderr := run(t, h.adminEnv(n), "usage", "renewal", "--tenant", "lab", "-o", "csv")
		if want := "\nlab,flex,fem,,,,2,2,,1,1," + day.Format(time.DateOnly) + "T10:00:00"; !strings.Contains(out, want) || !strings.Contains(out, ",1,2.00,no") {
			return fmt.Errorf("the renewal report of %s:\n%s%s", n.Name, out, stderr)
		}
		return nil
	}
	if err := check(up[0]); err != nil {
		t.Error(err)
	}
	t.Log(h.mustRun(t, up, "usage", "renewal", "--tenant", "lab"), h.mustRun(t, up, "usage"), h.mustRun(t, up, "denials"))
	startNode(t, down)
	eventually(t, "the import on the node that was down", func() error { return check(down) })

	stopNode(down)
	var list pb.DebugLogListResponse
	mustJSON(t, h.mustRun(t, up, "usage", "imports", "list", "--tenant", "lab", "-o", "json"), &list)
	h.mustRun(t, up, "usage", "imports", "remove", "--tenant", "lab", fmt.Sprint(list.Imports[0].Id))
	startNode(t, down)
	for _, n := range h.Nodes {
		eventually(t, "the removal on "+n.Name, func() error {
			code, out, stderr := run(t, h.adminEnv(n), "usage", "--tenant", "lab", "--since", "40d", "--by", "feature")
			if code != cli.ExitOK || strings.Contains(out, "fem") {
				return fmt.Errorf("%s%s", out, stderr)
			}
			return nil
		})
	}
}

func TestImportedFlexNetLogCanBeRemovedAfterTheUsageDatabaseIsLost(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	h := newHistoryTest(t, withNodes(1))
	node := h.Nodes[0]
	logOf := func(daysAgo int) string {
		start := " 8:00:00 (lmgrd) TIMESTAMP " + time.Now().UTC().AddDate(0, 0, -daysAgo).Format("1/2/2006") + "\n"
		return writeTempFile(t, "lmgrd.log", start+strings.Repeat(" 9:00:00 (flex) OUT: \"fem\" \xc8\xe2\xe0\xed@ws1\n", 6)+"10:00:00 (lmgrd) x\n")
	}
	want := func(wantCode int, line string, texts ...string) string {
		t.Helper()
		code, stdout, stderr := h.cli(t, strings.Fields(line)...)
		missing := slices.DeleteFunc(texts, func(text string) bool { return strings.Contains(stdout+stderr, text) })
		if code != wantCode || len(missing) > 0 {
			t.Fatalf("%s exits with %d, and does not print %q:\n%s%s", line, code, missing, stdout, stderr)
		}
		return stdout
	}
	const load = "usage import --tenant lab --zone UTC "
	want(cli.ExitError1, load+logOf(500), "raise history.record_days")
	want(cli.ExitUsage, load+"--share display "+logOf(30), "user+host")
	want(cli.ExitOK, load+"--dry-run "+logOf(30), "dry run", "--share flex=user+host", "--encoding", "no groups")
	want(cli.ExitOK, load+"--share flex=user+host --encoding cp1251 "+logOf(30))
	const report = "usage --tenant lab --since 40d --by user -o csv"
	want(cli.ExitOK, report, "Иван")
	var list pb.DebugLogListResponse
	mustJSON(t, want(cli.ExitOK, "usage imports list --tenant lab -o json"), &list)
	if len(list.Imports) != 1 {
		t.Fatalf("the imports are %v", list.Imports)
	}

	file := h.historyFile(t, node)
	stopNode(node)
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	startNode(t, node)
	h.awaitHistoryAlarm(t, node, true)
	want(cli.ExitError1, report, "--allow-gaps")
	want(cli.ExitOK, "usage imports list --tenant lab", "import those logs again")
	want(cli.ExitOK, fmt.Sprint("usage imports remove --tenant lab ", list.Imports[0].Id), "removed import")
	h.awaitHistoryAlarm(t, node, false)
}
