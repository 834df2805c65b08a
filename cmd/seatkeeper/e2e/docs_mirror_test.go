//go:build linux

package e2e

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// dailyDebugLog returns a FlexNet debug log in which ann and bob each hold a seat of cad on each of the last 30 days.
func dailyDebugLog() string {
	const date = "1/2/2006"
	first := time.Now().AddDate(0, 0, -30)
	var log strings.Builder
	fmt.Fprintf(&log, " 0:00:00 (lmgrd) FlexNet Licensing (v11.19.1.0 build 291485 x64_lsb) started on old (linux) (%s)\n", first.Format(date))
	for day := range 30 {
		fmt.Fprintf(&log, ` 5:00:00 (lmgrd) TIMESTAMP %[1]s
 9:00:00 (flex) OUT: "cad" ann@ws1
 9:00:00 (flex) OUT: "cad" bob@ws2
11:00:00 (lmgrd) TIMESTAMP %[1]s
16:00:00 (flex) IN: "cad" ann@ws1
16:00:00 (flex) IN: "cad" bob@ws2
17:00:00 (lmgrd) TIMESTAMP %[1]s
23:00:00 (lmgrd) TIMESTAMP %[1]s
`, first.AddDate(0, 0, day).Format(date))
	}
	return log.String()
}

// The test follows the steps in docs/flexnet/mirror.md, except that it defines the groups only after the import.
func TestMirrorPageLeadsFromOneNodeToARenewalReportAndAChargeback(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	page := sectionOf(t, "docs/flexnet/mirror.md", "From a FlexNet server to a renewal report")
	h := newHosts(t, 1)[0]
	admin := newDocRunner(t, h.dir)
	command := func(text string) string {
		t.Helper()
		blocks := shellBlocks(page)
		i := slices.IndexFunc(blocks, func(block string) bool { return strings.Contains(block, text) })
		if i < 0 {
			t.Fatalf("the page has no command %q", text)
		}
		return blocks[i]
	}
	example := func(language, text string) string {
		t.Helper()
		match := regexp.MustCompile("(?s)```" + language + "\n( *" + text + ".*?)```").FindStringSubmatch(page)
		if match == nil {
			t.Fatalf("the page has no %s example with %q", language, text)
		}
		return regexp.MustCompile(`(?m)^   `).ReplaceAllString(match[1], "")
	}
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(h.file(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	h.mustRun(h.setupArgs(strings.Fields(command("seatkeeper init"))[1:]...)...)
	h.start()
	h.waitForTolerance(0)
	admin.run("export SEATKEEPER_CONFIG=" + h.file("admin.yaml")) // on an installed node, commands find this file by themselves
	token := strings.TrimSpace(admin.run(command("token create") + " 2>/dev/null"))

	admin.mockProgram("lmutil", "cat "+writeTempFile(t, "lmstat.txt", lmstatReport("old", lmstatUsersLine("cad", 10, 0))))
	write("debug.log", dailyDebugLog())
	config := strings.NewReplacer("node-1.example.com:7800", h.apiAddress(), "/etc/seatkeeper", h.dir, "TOKEN", token,
		"/opt/flexnet", admin.bin, "/var/log/flexnet", h.dir).Replace(example("yaml", "client:"))
	for _, mistake := range []struct {
		old, with string
		code      int
		message   string
	}{
		{"cacert:", "#", cli.ExitUnreachable, "certificate"},
		{"token:", "#", cli.ExitNotAllowed, "access token"},
		{token, strings.TrimSpace(h.runAsAdmin("token", "create", "--role", "viewer")), cli.ExitNotAllowed, "--role mirror"},
		{token, strings.TrimSpace(h.runAsAdmin("token", "create", "--role", "mirror", "--tenant", "lab")) + "\n  tenant: other", cli.ExitNotAllowed, "tenant lab"},
	} {
		write("wrong.yaml", strings.Replace(config, mistake.old, mistake.with, 1))
		h.wantFailure(mistake.code, mistake.message, "mirror", "check", "--config", h.file("wrong.yaml"), "--timeout", "3s")
	}
	write("mirror-old.yaml", config)
	admin.run(command("mirror check"))

	arguments := strings.Replace(command("mirror --config"), "mirror-old.yaml", h.file("mirror-old.yaml"), 1)
	mirror := start(t, nil, strings.Fields(arguments)[1:]...)
	mirror.waitForStderr("imported the debug log")
	mirror.waitForStderr("the policy defines no groups")

	write("products.csv", example("csv", "product,"))
	admin.run(command("price import"))
	if report := admin.run(command("usage renewal")); !regexp.MustCompile(`\nDesign Suite +10 .* (>=)?2 +40000\.00 +32000\.00 `).MatchString(report) {
		t.Errorf("want to renew 2 of 10 seats:\n%s", report)
	}
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	wantWords(t, "the costs without groups", words(admin.run(command("--cost-by group"))), "(none)", "seatkeeper usage import --replace")

	write("policy.yaml", example("yaml", "groups:"))
	admin.run(command("policy apply"))
	admin.run("seatkeeper usage import --replace debug.log")
	if costs := admin.run(command("--cost-by group")); !containsAll(costs, []string{" design ", " analysis "}) || strings.Contains(words(costs), "--replace") {
		t.Errorf("want all costs to have a group:\n%s", costs)
	}
}
