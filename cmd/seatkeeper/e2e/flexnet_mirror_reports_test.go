//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
)

// As the expected exit code of a mirrorStep, anyFailure matches every failure, and anyExitCode matches every exit code.
const anyFailure, anyExitCode = -1, -2

// A mirrorStep is a command that is repeated until it has the expected exit code and its output matches a pattern.
type mirrorStep struct {
	command string
	code    int
	output  string
}

func lmstatReport(server string, lines ...string) string {
	return "License server status: 27000@" + server + "\nVendor daemon status (on " + server + "):\n  flex: UP v11.19\nFeature usage info:\n" + strings.Join(lines, "\n") + "\n"
}

func lmstatUsersLine(feature string, total, inUse int) string {
	return fmt.Sprintf("Users of %s:  (Total of %d licenses issued;  Total of %d licenses in use)", feature, total, inUse)
}

// replaceReport replaces a license server's report file atomically, so that "seatkeeper mirror" never reads a partial report.
func replaceReport(t *testing.T, name, text string) {
	t.Helper()
	if err := os.Rename(writeTempFile(t, "next.txt", text), name); err != nil {
		t.Fatal(err)
	}
}

// In each case, "seatkeeper mirror" copies seats from the lmstat report of a third-party license server, and the test checks how
// other commands treat those seats.
func TestCommandsWorkOnSeatsMirroredFromAFlexNetServer(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("cad", 10, lease.DefaultProfile)))
	binary, env, mirrorEnv := s.Nodes[0].Binary, environment(s.adminEnv()), environment(s.envWithRole(t, "mirror"))
	const holder = "    u1 ws1 ws1 (v8.0) (lic1/27000 101), start Mon 2/16/2026 8:00"
	busy := func(feature string) string {
		return lmstatReport("lic1", lmstatUsersLine(feature, 1, 1), `  "`+feature+`" v9.0, vendor: flex, expiry: 30-jun-2099`, holder, "    u3 ws3 ws3 9.0 (v9.0) (lic1/27000 301) queued for 1 license")
	}
	var many []string
	for i := range 2001 {
		many = append(many, lmstatUsersLine(fmt.Sprint("many", i), 5, 0))
	}
	fullPolicy := []byte("max:\n")
	for i := range lease.MaxPolicyRules {
		fullPolicy = fmt.Appendf(fullPolicy, "  - {feature: cad, user: u%d, seats: 1}\n", i)
	}
	for name, c := range map[string]struct {
		report, config string
		steps          []mirrorStep
		// If nextReport is set, it replaces the lmstat report after steps have run, and then nextSteps run.
		nextReport string
		nextSteps  []mirrorStep
	}{
		"reserved": {report: lmstatReport("lic1", lmstatUsersLine("reserved", 4, 4), holder, "\t3 RESERVATIONs for USER batch (lic1/27000)"),
			steps: []mirrorStep{{"checkout reserved -n 3 --user batch", cli.ExitOK, ""}}},
		"expiry":  {report: busy("expiry"), steps: []mirrorStep{{"status -o json", cli.ExitOK, `"2099-0(6-30|7-01)T`}}},
		"queue":   {report: busy("queued"), steps: []mirrorStep{{"queue queued -o json", cli.ExitOK, `"u3"`}}},
		"start":   {report: busy("start"), steps: []mirrorStep{{"leases --feature start -o json", cli.ExitOK, `"2026-02-1[56]T`}}},
		"version": {report: busy("version"), steps: []mirrorStep{{"checkout version:20240101", anyFailure, `only up to version 9\.0`}}},
		"kill":    {report: busy("kill"), steps: []mirrorStep{{"lmutil lmremove kill u1 ws1 ws1", anyFailure, "27000@lic1"}}},
		"servers": {report: lmstatReport("s1", lmstatUsersLine("dual", 2, 0)) + lmstatReport("s2", lmstatUsersLine("dual", 2, 0)),
			steps: []mirrorStep{{"preview dual -n 2", cli.ExitOK, ""}, {"preview dual -n 4", anyFailure, "at most 2"}}},
		"daemons": {report: lmstatReport("lic1", lmstatUsersLine("tower", 5, 0), "  other: UP v11.16", "Feature usage info:", lmstatUsersLine("tower", 1, 1), holder),
			steps: []mirrorStep{{"leases --feature tower -o json", cli.ExitOK, `"u1"`}}},
		"down": {report: lmstatReport("s3", lmstatUsersLine("up", 2, 0)) + "--------\nError getting status: Cannot connect to license server system. (-15,570)\n",
			steps: []mirrorStep{{"status -o json", cli.ExitOK, "mirror down: .*Cannot connect"}}},
		"many": {report: lmstatReport("lic1", many...), steps: []mirrorStep{{"checkout many2000", cli.ExitOK, ""}}},
		"project": {report: lmstatReport("lic1", lmstatUsersLine("gate", 10, 0)), config: ", headroom_percent: 20",
			steps: []mirrorStep{{"free gate", cli.ExitOK, "^8"}, {"checkout gate --project mirror:project", anyFailure, "is reserved for the mirror"}}},
		"headroom": {report: lmstatReport("lic1", lmstatUsersLine("small", 24, 0)), config: ", headroom_percent: 4", steps: []mirrorStep{{"free small", cli.ExitOK, "^23"}}},
		"peak": {report: lmstatReport("lic1", lmstatUsersLine("peak", 4, 4), holder, "\t3 RESERVATIONs for USER batch (lic1/27000)"),
			steps: []mirrorStep{{"lmutil lmstat -f peak", cli.ExitOK, "Total of 4 licenses in use"}, {"usage --peaks --feature peak", cli.ExitOK, `(?m)^peak +- +1 +\S+ +1 `}}},
		"unknown": {report: lmstatReport("lic1", lmstatUsersLine("idle", 2, 0)), steps: []mirrorStep{{"status", cli.ExitOK, `(?m)^idle +unknown +flex +2 +0 +2 +0 +unknown `}}},
		"table":   {report: busy("table"), steps: []mirrorStep{{"lmutil lmstat -i", cli.ExitOK, `(?m)^table +9\.0 +1 +30-jun-2099 `}}},
		"warning": {report: lmstatReport("lic1", lmstatUsersLine("soon", 2, 1), `  "soon" v9.0, vendor: flex, expiry: `+time.Now().AddDate(0, 0, 2).Format("2-Jan-2006"), holder),
			steps: []mirrorStep{{"doctor", anyExitCode, `expires within .*seats of soon`}}},
		"plan":    {report: busy("plan"), steps: []mirrorStep{{"plan plan --seats 1..3", cli.ExitOK, "This plan is a lower bound"}}},
		"denials": {report: busy("denials"), steps: []mirrorStep{{"denials --feature denials", cli.ExitOK, "Lower bound: the denials of flex on 27000@lic1 are unknown"}}},
		"linger": {report: lmstatReport("lic1", lmstatUsersLine("linger", 1, 1), holder+" (linger: 6900 / 604800)"),
			steps: []mirrorStep{{"leases --feature linger", cli.ExitOK, `linger +8\.0 .*\(linger\)`}}},
		"plus": {report: lmstatReport("lic1", lmstatUsersLine("lint-C++", 3, 0)), steps: []mirrorStep{{"checkout lint-C++", cli.ExitOK, ""}}},
		"policy": {report: lmstatReport("lic1", lmstatUsersLine("wide", 50, 0)), config: ", headroom_percent: 4",
			steps: []mirrorStep{{"free wide", cli.ExitOK, "^48"}, {"policy apply " + writeTempFile(t, "policy.yaml", string(fullPolicy)), cli.ExitOK, ""}}},
		"booked": {report: lmstatReport("lic1", lmstatUsersLine("fem", 4, 1), holder), config: ", every: 1s",
			steps:      []mirrorStep{{"free fem", cli.ExitOK, "^3"}, {"booking create job fem=3 --for 1h --user ann", cli.ExitOK, ""}},
			nextReport: lmstatReport("lic1", lmstatUsersLine("fem", 4, 4), holder, "    ann n1 n1 (v8.0) (lic1/27000 201), start Mon 2/16/2026 9:00, 3 licenses"),
			nextSteps: []mirrorStep{{"usage --feature fem --by user", cli.ExitOK, `(?m)^fem +ann +1 +\S+ +3 `},
				{"usage --peaks --feature fem", cli.ExitOK, `(?m)^fem +- +2 +\S+ +4 `}}},
	} {
		t.Run(name, func(t *testing.T) {
			report := writeTempFile(t, "report.txt", c.report)
			config := writeTempFile(t, "mirror.yaml", fmt.Sprintf("mirror: {name: %s, command: [cat, %q]%s}", name, report, c.config))
			startProcess(t, mirrorEnv, exec.Command(binary, "mirror", "--config", config))
			await := func(steps []mirrorStep) {
				for _, step := range steps {
					eventually(t, step.command, func() error { return step.run(binary, env) })
				}
			}
			await(c.steps)
			if c.nextReport != "" {
				replaceReport(t, report, c.nextReport)
				await(c.nextSteps)
			}
		})
	}
}

func TestSyncFromAThirdPartyServerWritesOnlyChangedFeaturesToAuditLog(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	audit := writeTempFile(t, "audit.log", "")
	s := startCluster(t, withNodes(1), withConfig(func(c *config.Config) { c.Audit.File = audit }))
	binary := s.Nodes[0].Binary
	var steady strings.Builder
	for i := range 100 {
		fmt.Fprintf(&steady, "total steady%d 50\nann ws steady%[1]d 1\n", i)
	}
	report := writeTempFile(t, "report.txt", steady.String())
	startProcess(t, environment(s.envWithRole(t, "mirror")), exec.Command(binary, "mirror", "--config", writeTempFile(t, "mirror.yaml",
		fmt.Sprintf("mirror: {name: old, format: list, command: [cat, %q], every: 1s, headroom_percent: 4}", report))))
	// This function adds a user to the third-party license server's report, waits until the audit log names that user, and
	// returns the audit log.
	change := func(user string, seats int) (log string) {
		replaceReport(t, report, fmt.Sprintf("%stotal busy 50\n%s ws busy %d\n", &steady, user, seats))
		eventually(t, user+" in the audit log", func() error {
			if log = string(readAll(t, audit)); !strings.Contains(log, `"`+user+`"`) {
				return errNotYet
			}
			return nil
		})
		return log
	}
	change("bob", 1)
	loaded := change("dan", 2) // wait for a second change, so that the audit log has all records of the initial sync
	// The size limit applies to each audit record and not to their total, because the number of records depends on how long the
	// test takes.
	const maxRecord = 2048
	for record := range strings.Lines(change("eve", 3)[len(loaded):]) {
		if len(record) > maxRecord || strings.Contains(record, "steady") {
			t.Errorf("a record of %d bytes is too large or names an unchanged feature: %.300s", len(record), record)
		}
	}
}

// run runs the step's command once, and checks its exit code and output.
func (s mirrorStep) run(binary string, env []string) error {
	cmd := exec.Command(binary, strings.Fields(s.command)...)
	cmd.Env = append(dev.WithoutSettings(os.Environ()), env...)
	out, err := cmd.CombinedOutput()
	if code := cmd.ProcessState.ExitCode(); (code == s.code || s.code == anyFailure && code > 0 || s.code == anyExitCode) && regexp.MustCompile(s.output).Match(out) {
		return nil
	}
	return fmt.Errorf("got %v and %.300q, want exit code %d and %q", err, out, s.code, s.output)
}
