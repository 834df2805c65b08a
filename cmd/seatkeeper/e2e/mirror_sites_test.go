//go:build linux

package e2e

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

var sitesBinary = flag.String("sites-binary", "", "the seatkeeper binary for TestMirroredSites, such as that of a release")

// A siteStep runs a command until it has the expected exit code, and its output matches a pattern.
type siteStep struct {
	command string
	code    int
	output  string
}

func lmstatOf(server string, lines ...string) string {
	return "License server status: 27000@" + server + "\nVendor daemon status (on " + server + "):\n  flex: UP v11.19\nFeature usage info:\n" + strings.Join(lines, "\n") + "\n"
}

func usersOf(feature string, total, inUse int) string {
	return fmt.Sprintf("Users of %s:  (Total of %d licenses issued;  Total of %d licenses in use)", feature, total, inUse)
}

// Each case uses only commands and config keys that the latest release has too.
func TestMirroredSites(t *testing.T) {
	inFull(t)
	t.Parallel()
	binary := cmp.Or(*sitesBinary, programUnderTest(t))
	var ready dev.Ready
	if err := json.Unmarshal([]byte(startProcess(t, nil, exec.Command(binary, "dev", "--port", strconv.Itoa(takePorts(t)), "-o", "json")).line()), &ready); err != nil {
		t.Fatal(err)
	}
	env := []string{"SEATKEEPER_ADDR=" + strings.Join(ready.Addresses, ",")}
	const holder = "    u1 ws1 ws1 (v8.0) (lic1/27000 101), start Mon 2/16/2026 8:00"
	busy := func(feature string) string {
		return lmstatOf("lic1", usersOf(feature, 1, 1), `  "`+feature+`" v9.0, vendor: flex, expiry: 30-jun-2099`, holder, "    u3 ws3 ws3 9.0 (v9.0) (lic1/27000 301) queued for 1 license")
	}
	var many []string
	for i := range 2001 {
		many = append(many, usersOf(fmt.Sprint("many", i), 5, 0))
	}
	for name, c := range map[string]struct {
		report, config string
		steps          []siteStep
	}{
		"reserved": {report: lmstatOf("lic1", usersOf("reserved", 4, 4), holder, "\t3 RESERVATIONs for USER batch (lic1/27000)"),
			steps: []siteStep{{"checkout reserved -n 3 --user batch", cli.ExitOK, ""}}},
		"expiry":  {report: busy("expiry"), steps: []siteStep{{"status -o json", cli.ExitOK, `"2099-0(6-30|7-01)T`}}},
		"queue":   {report: busy("queued"), steps: []siteStep{{"queue queued -o json", cli.ExitOK, `"u3"`}}},
		"start":   {report: busy("start"), steps: []siteStep{{"leases --feature start -o json", cli.ExitOK, `"2026-02-1[56]T`}}},
		"version": {report: busy("version"), steps: []siteStep{{"checkout version:20240101", -1, `only up to version 9\.0`}}},
		"kill":    {report: busy("kill"), steps: []siteStep{{"lmutil lmremove kill u1 ws1 ws1", -1, "27000@lic1"}}},
		"servers": {report: lmstatOf("s1", usersOf("dual", 2, 0)) + lmstatOf("s2", usersOf("dual", 2, 0)),
			steps: []siteStep{{"preview dual -n 2", cli.ExitOK, ""}, {"preview dual -n 4", -1, "at most 2"}}},
		"daemons": {report: lmstatOf("lic1", usersOf("tower", 5, 0), "  other: UP v11.16", "Feature usage info:", usersOf("tower", 1, 1), holder),
			steps: []siteStep{{"leases --feature tower -o json", cli.ExitOK, `"u1"`}}},
		"down": {report: lmstatOf("s3", usersOf("up", 2, 0)) + "--------\nError getting status: Cannot connect to license server system. (-15,570)\n",
			steps: []siteStep{{"status -o json", cli.ExitOK, "mirror down: .*Cannot connect"}}},
		"many": {report: lmstatOf("lic1", many...), steps: []siteStep{{"checkout many2000", cli.ExitOK, ""}}},
		"project": {report: lmstatOf("lic1", usersOf("gate", 10, 0)), config: ", headroom_percent: 20",
			steps: []siteStep{{"free gate", cli.ExitOK, "^8"}, {"checkout gate --project mirror:project", -1, "is reserved for the mirror"}}},
		"headroom": {report: lmstatOf("lic1", usersOf("small", 24, 0)), config: ", headroom_percent: 4", steps: []siteStep{{"free small", cli.ExitOK, "^23"}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config := write(t, "mirror.yaml", fmt.Sprintf("mirror: {name: %s, command: [cat, %q], key: %q%s}", name, write(t, "report.txt", c.report), ready.SignerFile, c.config))
			startProcess(t, env, exec.Command(binary, "mirror", "--config", config))
			for _, step := range c.steps {
				eventually(t, step.command, func() error { return step.run(binary, env) })
			}
		})
	}
}

// run checks the step once. The code -1 stands for any failure.
func (s siteStep) run(binary string, env []string) error {
	cmd := exec.Command(binary, strings.Fields(s.command)...)
	cmd.Env = append(dev.WithoutSettings(os.Environ()), env...)
	out, err := cmd.CombinedOutput()
	if code := cmd.ProcessState.ExitCode(); (code == s.code || s.code == -1 && code > 0) && regexp.MustCompile(s.output).Match(out) {
		return nil
	}
	return fmt.Errorf("got %v and %.300q, want exit code %d and %q", err, out, s.code, s.output)
}
