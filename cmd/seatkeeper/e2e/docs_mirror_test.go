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

// dailyDebugLog returns a FlexNet debug log in which ann and bob each hold a seat of a feature on each of the last 30 days.
func dailyDebugLog(server, daemon, feature string) string {
	const date = "1/2/2006"
	first := time.Now().AddDate(0, 0, -30)
	var log strings.Builder
	fmt.Fprintf(&log, " 0:00:00 (lmgrd) FlexNet Licensing (v11.19.1.0 build 291485 x64_lsb) started on %s (linux) (%s)\n", server, first.Format(date))
	for day := range 30 {
		fmt.Fprintf(&log, ` 5:00:00 (lmgrd) TIMESTAMP %[1]s
 9:00:00 (%[2]s) OUT: %[3]q ann@ws1
 9:00:00 (%[2]s) OUT: %[3]q bob@ws2
11:00:00 (lmgrd) TIMESTAMP %[1]s
16:00:00 (%[2]s) IN: %[3]q ann@ws1
16:00:00 (%[2]s) IN: %[3]q bob@ws2
17:00:00 (lmgrd) TIMESTAMP %[1]s
23:00:00 (lmgrd) TIMESTAMP %[1]s
`, first.AddDate(0, 0, day).Format(date), daemon, feature)
	}
	return log.String()
}

// The test follows docs/flexnet/first-report.md without the package, so it starts the services itself, and has no user for them.
func TestFlexNetGuideLeadsFromOneNodeToARenewalReport(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	text, err := os.ReadFile("../../../docs/flexnet/first-report.md")
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	h := newHosts(t, 1)[0]
	admin := newDocRunner(t, h.dir)
	command := func(text string) string {
		t.Helper()
		lines := strings.Split(strings.Join(shellBlocks(page), ""), "\n")
		i := slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, text) })
		if i < 0 {
			t.Fatalf("the page has no command %q", text)
		}
		return strings.NewReplacer("/etc/seatkeeper", h.dir, "runuser -u seatkeeper -- ", "").Replace(lines[i])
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

	admin.mockProgram("lmutil", `cat "`+h.dir+`/$5"`)
	config := strings.NewReplacer("localhost:7800", h.apiAddress(), "/etc/seatkeeper", h.dir, "TOKEN", token,
		"/opt/flexnet", admin.bin, "/var/log/flexnet/lic1/", h.dir+"/lic1-").Replace(example("yaml", "client:"))
	for _, x := range []struct{ server, daemon, feature, options, reservation string }{
		{"lic1", "acme", "cad", "GROUP design ann\nGROUP analysis bob\n", ""},
		{"lic2", "omega", "mesh", "RESERVE 1 mesh USER boss\n", "\t1 RESERVATION for USER boss (lic2/27000)"},
		{"lic3", "sigma", "flow", "TIMEOUTALL 3600\n", ""},
	} {
		report := lmstatReport(x.server, lmstatUsersLine(x.feature, 10, min(len(x.reservation), 1)), x.reservation)
		write("27000@"+x.server, strings.Replace(report, "flex:", x.daemon+":", 1))
		write(x.server+"-debug.log", dailyDebugLog(x.server, x.daemon, x.feature))
		write(x.daemon+".opt", x.options)
		write("mirror-"+x.server+".yaml", strings.ReplaceAll(config, "lic1", x.server))
	}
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
	if checks := admin.run(command("mirror check")); strings.Count(checks, "would import 60 checkouts") != 3 || strings.Contains(strings.ToLower(checks), "warn") {
		t.Errorf("want three logs without a warning:\n%s", checks)
	}
	admin.run(command("policy apply"))
	for _, unit := range regexp.MustCompile(`seatkeeper-mirror@(\w+)`).FindAllStringSubmatch(command("systemctl enable"), -1) {
		start(t, nil, "mirror", "--config", h.file("mirror-"+unit[1]+".yaml")).waitForStderr("imported the debug log")
	}
	wantWords(t, "the mirrors", admin.run(command("mirror list")), "LOG_TO", "acme", "omega", "sigma")

	write("products.csv", example("csv", "product,")+"Mesher,mesh,10,1000,\nPlotter,plot,5,100,\n")
	wantWords(t, "the import", admin.run(command("price import")), "2 added", `"Plotter" (line 4)`)
	wantWords(t, "the admin token", admin.run(command("grep token")), "token: ")
	report := strings.Join(strings.Fields(admin.run("seatkeeper usage renewal")), " ")
	for _, want := range []string{`Design Suite 10 .* (>=)?2 40000\.00 32000\.00 `, `Mesher 10 .* (>=)?3 10000\.00 7000\.00 `, "1% of the requests"} {
		if !regexp.MustCompile(want).MatchString(report) {
			t.Errorf("the report does not match %q:\n%s", want, report)
		}
	}
	wantWords(t, "the costs", admin.run("seatkeeper usage renewal --cost-by group"), " design ", " analysis ")

	// Groups that are defined after the import need another import.
	write("policy.yaml", "groups:\n  - {name: everyone, members: [ann, bob]}\n")
	admin.run("seatkeeper policy apply policy.yaml && seatkeeper usage import --replace lic1-debug.log")
	wantWords(t, "the costs with other groups", admin.run("seatkeeper usage renewal --vendor acme --cost-by group"), " everyone ")
}
