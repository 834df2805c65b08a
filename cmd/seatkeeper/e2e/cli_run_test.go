//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// runCases are the subtests of TestRunHoldsSeatForWholeProcessTree. Each subtest has its own feature with two seats. If brief is
// true, the feature's leases expire after 3 seconds. Otherwise they cannot expire during the test, so a seat becomes free only if
// "seatkeeper run" releases it.
var runCases = []struct {
	feature string
	brief   bool
	test    func(runCase)
}{
	{"background", true, runCase.holdsSeatForBackgroundProcess},
	{"daemon", false, runCase.holdsSeatForDaemon},
	{"opt-out", false, runCase.releasesOnExit},
	{"sigterm", false, runCase.terminatesDescendants},
	{"revoked", true, runCase.terminatesDescendantsOnLoss},
	{"stubborn", true, runCase.killsAfterLoss},
	{"survivor", true, runCase.reportsSurvivorsOfALoss},
	{"stopped", false, runCase.releasesWhileRunIsStopped},
	{"stubborn-child", false, runCase.killsAfterSignal},
	{"killed", true, runCase.holdsSeatAfterSIGKILL},
	{"killed-term", false, runCase.terminatesDescendantsAfterSIGKILL},
	{"killed-waiting", false, runCase.leavesQueueAfterSIGKILL},
	{"state", false, runCase.freesStateFile},
	{"nested", false, runCase.nests},
	{"init", false, runCase.worksAsInit},
	{"signals", false, runCase.diesOfReceivedSignals},
	{"reload", false, runCase.sparesHelpersOnHandledSignal},
	{"nohup", false, runCase.keepsSignalsIgnored},
	{"loop", false, runCase.stopsScriptOnCtrlC},
	{"terminal", false, runCase.sharesTerminal},
	{"descriptors", false, runCase.passesDescriptors},
	{"scripts", false, runCase.findsScripts},
	{"suspended", true, runCase.retakesSeatAfterSuspension},
	{"displaced", true, runCase.terminatesIfSeatIsGoneAfterSuspension},
}

func TestRunHoldsSeatForWholeProcessTree(t *testing.T) {
	t.Parallel()
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGHUP} {
		if signal.Ignored(s) { // under nohup or in a background job, child processes would inherit the ignored signal
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	var features []dev.SampleFeature
	for _, c := range runCases {
		profile := "lifespan 10m grace 10m"
		if c.brief {
			profile = "lifespan 2s grace 1s"
		}
		features = append(features, dev.SampleFeature{Name: c.feature, Version: "1.0", Count: 2, Profile: profile + "\nshare: none"})
	}
	s := startCluster(t, withNodes(1), withFeatures(features...))
	for _, c := range runCases {
		t.Run(c.feature, func(t *testing.T) {
			t.Parallel()
			c.test(runCase{t, s, c.feature})
		})
	}
}

type runCase struct {
	*testing.T
	cluster *testCluster
	feature string
}

// launcher is a script that starts a program, prints the program's PID and waits for it.
const launcher = `sh -c 'echo $$; exec sleep 600'; true`

// shell runs a bash script in a new process group. In the script, $RUN is "seatkeeper run FEATURE".
func (c runCase) shell(script string, prepare ...func(*exec.Cmd)) *process {
	cmd := exec.Command("bash", "-c", script)
	cmd.Dir, cmd.SysProcAttr = c.TempDir(), &syscall.SysProcAttr{Setpgid: true}
	for _, f := range prepare {
		f(cmd)
	}
	// Data races are logged to files, because a detached process of "seatkeeper run" has no stderr or exit code to report them.
	races := filepath.Join(c.TempDir(), "race")
	p := startProcess(c.T, append(environment(c.cluster.clientEnv()), "RUN="+programUnderTest(c)+" run "+c.feature,
		"GORACE="+os.Getenv("GORACE")+" log_path="+races), cmd)
	c.Cleanup(func() {
		reports, _ := filepath.Glob(races + ".*")
		for _, report := range reports {
			c.Errorf("%s", readAll(c, report))
		}
		if c.Failed() {
			p.signalJob(syscall.SIGKILL)
			c.Logf("stderr: %s", p.stderr.String())
		}
	})
	return p
}

// run starts "seatkeeper run" with the given flags and a shell script as its command.
func (c runCase) run(flags, script string, prepare ...func(*exec.Cmd)) *process {
	return c.shell(`exec $RUN `+flags+` -- sh -c '`+strings.ReplaceAll(script, `'`, `'\''`)+`'`, prepare...)
}

// program returns the process whose PID is the next line of output.
func (c runCase) program(p *process) *os.Process {
	c.Helper()
	pid, err := strconv.Atoi(p.line())
	if err != nil {
		c.Fatal(err)
	}
	program, _ := os.FindProcess(pid)
	c.Cleanup(func() { _ = program.Kill() })
	return program
}

func running(p *os.Process) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Pid))
	return err == nil && !strings.Contains(string(stat), ") Z ")
}

func (c runCase) awaitExit(p *os.Process) {
	c.Helper()
	eventually(c.T, "the program to exit", func() error {
		if running(p) {
			return errNotYet
		}
		return nil
	})
}

func (c runCase) seats() int32 { return c.cluster.inUse(c.T, c.feature) }

func (c runCase) wantSeats(want int32) {
	c.Helper()
	if got := c.seats(); got != want {
		c.Fatalf("%d seats are in use, want %d", got, want)
	}
}

func (c runCase) awaitSeats(want int32) {
	c.Helper()
	eventually(c.T, fmt.Sprint(want, " seats to be in use"), func() error {
		if got := c.seats(); got != want {
			return fmt.Errorf("%d are in use", got)
		}
		return nil
	})
}

// wantRenewed checks that "seatkeeper run" keeps renewing its lease. It checks out a second seat, waits until that seat's lease
// expires for lack of heartbeats, and checks that the first seat is still in use.
func (c runCase) wantRenewed() {
	c.Helper()
	c.cluster.mustSucceed(c.T, "checkout", c.feature, "--user", "clock")
	eventually(c.T, "the other lease to expire", func() error {
		if strings.Contains(c.cluster.mustSucceed(c.T, "leases", "--feature", c.feature), "clock") {
			return errNotYet
		}
		return nil
	})
	c.awaitSeats(1)
}

func (c runCase) wantLine(p *process, want string) {
	c.Helper()
	if got := p.line(); got != want {
		c.Fatalf("the command printed %q, want %q", got, want)
	}
}

// wantExit checks that the process exits with a code, and does not die of a signal.
func (c runCase) wantExit(p *process, want int) {
	c.Helper()
	if p.exitCode(); p.cmd.ProcessState.ExitCode() != want {
		c.Fatalf("%v, want exit status %d", p.cmd.ProcessState, want)
	}
}

func (c runCase) wantDeath(p *process, want syscall.Signal) {
	c.Helper()
	if p.exitCode(); p.exitSignal() != want || p.cmd.ProcessState.Sys().(syscall.WaitStatus).CoreDump() {
		c.Fatalf("%v, want signal: %v", p.cmd.ProcessState, want)
	}
}

func (c runCase) holdsSeatForBackgroundProcess() {
	p := c.run("", `sleep 600 >/dev/null 2>&1 & echo $!; until grep -q sleep /proc/$!/comm; do :; done; exit 7`)
	program := c.program(p)
	c.wantExit(p, 7) // wantExit also waits until the process's stderr is closed
	if _, err := io.ReadAll(p.stdout); err != nil {
		c.Fatal(err)
	}
	wantWords(c.T, "stderr", p.stderr.String(), fmt.Sprintf("sleep (pid %d)", program.Pid), "--release-on-exit")
	c.wantRenewed()
	_ = program.Kill()
	c.awaitSeats(0)
}

func (c runCase) holdsSeatForDaemon() {
	p := c.run("", `(setsid sh -c 'echo $$; exec sleep 600 >/dev/null 2>&1' &)`)
	program := c.program(p)
	c.wantExit(p, 0)
	p.signalJob(syscall.SIGKILL) // simulate a CI runner that kills the process group of a finished step
	c.wantSeats(1)
	_ = program.Kill()
	c.awaitSeats(0)
}

func (c runCase) releasesOnExit() {
	p := c.run("--release-on-exit", `sleep 600 >/dev/null 2>&1 & echo $!`)
	helper := c.program(p)
	c.wantExit(p, 0)
	c.wantSeats(0)
	if !running(helper) || p.stderr.String() != "" {
		c.Errorf("the helper must keep running without a message (running: %t)", running(helper))
	}
}

func (c runCase) terminatesDescendants() {
	p := c.run("", `(setsid sh -c 'echo $$; exec sleep 600' &); `+launcher)
	first, second := c.program(p), c.program(p)
	_ = second.Signal(syscall.SIGSTOP)
	p.signal(syscall.SIGTERM)
	c.awaitExit(first)
	c.awaitExit(second)
	c.wantDeath(p, syscall.SIGTERM)
	c.awaitSeats(0)
}

// revoke revokes the lease of a "seatkeeper run" process, and retries until the process reports the lost seat. One attempt can
// miss on a busy machine, where the lease may have just expired and the process is about to get a new one.
func (c runCase) revoke(p *process) {
	eventually(c.T, "run to lose its seat", func() error {
		if strings.Contains(p.stderr.String(), "lost the seat") {
			return nil
		}
		c.cluster.cli(c.T, "kill", "--feature", c.feature)
		return errNotYet
	})
}

func (c runCase) terminatesDescendantsOnLoss() {
	p := c.run("--on-lost term", launcher)
	program := c.program(p)
	c.revoke(p)
	c.awaitExit(program)
	c.wantExit(p, 128+int(syscall.SIGTERM)) // "run" itself received no signal
}

func (c runCase) killsAfterLoss() {
	p := c.run("--on-lost term --kill-after 100ms", `trap "" TERM; `+launcher)
	program := c.program(p)
	c.revoke(p)
	c.wantExit(p, 128+int(syscall.SIGKILL))
	c.awaitExit(program)
	wantWords(c.T, "stderr", p.stderr.String(), "SIGKILL", "--kill-after")
}

func (c runCase) reportsSurvivorsOfALoss() {
	p := c.run("--on-lost term", `sh -c 'trap "" TERM; echo $$; exec sleep 600 >/dev/null 2>&1'; true`)
	c.program(p)
	c.revoke(p)
	c.wantExit(p, 128+int(syscall.SIGTERM))
	wantWords(c.T, "stderr", p.stderr.String(), "they have lost a seat")
}

func (c runCase) releasesWhileRunIsStopped() {
	p := c.run("--state "+filepath.Join(c.TempDir(), "state"), `echo $$; exec sleep 600`)
	program := c.program(p)
	p.signal(syscall.SIGSTOP)
	_ = program.Kill()
	c.awaitSeats(0)
	p.signal(syscall.SIGCONT)
	c.wantExit(p, 128+int(syscall.SIGKILL))
}

func (c runCase) killsAfterSignal() {
	p := c.run("--kill-after 100ms", `sh -c 'trap "" TERM; echo $$; exec sleep 600'; true`)
	program := c.program(p)
	p.signal(syscall.SIGTERM)
	c.wantDeath(p, syscall.SIGTERM)
	c.awaitExit(program)
	c.awaitSeats(0)
}

func (c runCase) holdsSeatAfterSIGKILL() {
	p := c.run("", `echo $$; exec sleep 600 >/dev/null 2>&1`)
	program := c.program(p)
	p.signal(syscall.SIGKILL)
	c.wantDeath(p, syscall.SIGKILL)
	c.wantRenewed()
	if !running(program) {
		c.Fatal("the program was terminated")
	}
	_ = program.Kill()
	c.awaitSeats(0)
}

func (c runCase) terminatesDescendantsAfterSIGKILL() {
	p := c.run("--on-lost term", launcher)
	program := c.program(p)
	p.signal(syscall.SIGKILL)
	c.awaitExit(program)
	c.awaitSeats(0)
}

func (c runCase) leavesQueueAfterSIGKILL() {
	c.cluster.mustSucceed(c.T, "checkout", c.feature+"=2")
	p := c.run("--wait 1h", "echo started")
	p.waitForStderr("waiting at position")
	p.signal(syscall.SIGKILL)
	eventually(c.T, "the queue to be empty", func() error {
		if out := c.cluster.mustSucceed(c.T, "queue", c.feature); strings.Contains(out, c.feature) {
			return errors.New(out)
		}
		return nil
	})
	if out, _ := io.ReadAll(p.stdout); len(out) > 0 {
		c.Errorf("the command ran: %s", out)
	}
}

// A second "seatkeeper run" may reuse the state file of an earlier one whose background process is still running.
func (c runCase) freesStateFile() {
	flags := "--state " + filepath.Join(c.TempDir(), "state")
	first := c.run(flags, `sleep 600 >/dev/null 2>&1 & echo $!`)
	program := c.program(first)
	c.wantExit(first, 0)
	second := c.run(flags, `echo $$; exec sleep 600`)
	c.program(second)
	c.wantSeats(2)
	_ = program.Kill()
	c.awaitSeats(1)
}

func (c runCase) nests() {
	p := c.run("", `$RUN -- sh -c 'sleep 600 >/dev/null 2>&1 & echo $!'`)
	program := c.program(p)
	c.wantExit(p, 0)
	c.wantSeats(2)
	_ = program.Kill()
	c.awaitSeats(0)

	// If one "seatkeeper run" is nested in another, SIGKILL from the outer one must not keep the inner one from releasing its
	// seat.
	p = c.run("--kill-after 100ms", `$RUN -- sh -c 'trap "" TERM; echo $$; exec sleep 600'; true`)
	program = c.program(p)
	p.signal(syscall.SIGTERM)
	c.awaitExit(program)
	c.awaitSeats(0)

	_, onTerminal := openTerminal(c.T)
	p = c.run("", `exec $RUN -- sh -c 'echo up; exec sleep 600'`, onTerminal)
	c.wantLine(p, "up")
	p.signal(syscall.SIGINT)
	c.wantDeath(p, syscall.SIGINT)
	c.awaitSeats(0)
}

func (c runCase) worksAsInit() {
	const container = "unshare --user --map-root-user --pid --fork --kill-child --mount-proc "
	if out, err := exec.Command("sh", "-c", container+"true").CombinedOutput(); err != nil {
		c.Skipf("cannot create a PID namespace: %v: %s", err, out)
	}
	p := c.shell(container + `$RUN --kill-after 100ms -- sh -c 'trap "" TERM; sleep 600 & exit 7'`)
	c.wantExit(p, 7)
	wantWords(c.T, "stderr", p.stderr.String(), "the container stops")
	c.wantSeats(0)
	c.wantExit(c.shell(container+`$RUN -- sh -c 'kill -TERM 1; sleep 600; true'`), 128+int(syscall.SIGTERM))
	c.wantSeats(0)
}

func (c runCase) diesOfReceivedSignals() {
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGALRM, syscall.SIGXCPU} {
		script := launcher
		if s == syscall.SIGQUIT { // some shells ignore SIGQUIT
			script = `echo $$; exec sleep 600`
		}
		p := c.run("", `ulimit -c 0; `+script)
		program := c.program(p)
		p.signal(s)
		c.awaitExit(program)
		c.wantDeath(p, s)
		c.awaitSeats(0)
	}
	p := c.run("", `trap "exit 130" INT; echo up; while :; do sleep 0.02; done`)
	c.wantLine(p, "up")
	p.signal(syscall.SIGINT)
	c.wantDeath(p, syscall.SIGINT)
	c.wantExit(c.run("", `kill -TERM $$`), 128+int(syscall.SIGTERM)) // "run" itself received no signal
}

func (c runCase) sparesHelpersOnHandledSignal() {
	p := c.run("", `trap "echo reloaded" HUP; sleep 600 & echo $!; while :; do sleep 0.02; done`)
	helper := c.program(p)
	for range 2 {
		p.signal(syscall.SIGHUP)
		c.wantLine(p, "reloaded")
	}
	if !running(helper) {
		c.Error("SIGHUP has terminated the helper")
	}
}

// nohup ignores SIGHUP, and a shell ignores SIGINT for a script's background jobs. The command that "seatkeeper run" starts must
// keep ignoring these signals.
func (c runCase) keepsSignalsIgnored() {
	p := c.shell(`trap "" HUP INT; exec $RUN -- sh -c 'kill -HUP 0; kill -INT 0; echo alive'`)
	c.wantLine(p, "alive")
	c.wantExit(p, 0)
	c.wantSeats(0)
}

const ctrlC, ctrlZ = "\x03", "\x1a"

func (c runCase) stopsScriptOnCtrlC() {
	keyboard, onTerminal := openTerminal(c.T)
	p := c.shell(`$RUN -- sh -c 'echo up; exec sleep 600'; echo continued`, onTerminal)
	c.wantLine(p, "up")
	fmt.Fprint(keyboard, ctrlC)
	c.wantDeath(p, syscall.SIGINT)
	if out, _ := io.ReadAll(p.stdout); len(out) > 0 {
		c.Errorf("the script printed %q after Ctrl-C", out)
	}
	c.wantSeats(0)
}

func (c runCase) sharesTerminal() {
	keyboard, onTerminal := openTerminal(c.T)
	p := c.run("", `trap "echo int" INT; trap "echo winch" WINCH; read word; echo $word; while :; do sleep 0.02; done`, onTerminal)
	fmt.Fprintln(keyboard, "typed")
	c.wantLine(p, "typed")
	fmt.Fprint(keyboard, ctrlC)
	c.wantLine(p, "int")
	// Check that the command received Ctrl-C only once. "seatkeeper run" forwards signals in order, so a second SIGINT would
	// reach the command before this SIGWINCH.
	p.signal(syscall.SIGWINCH)
	c.wantLine(p, "winch")
	p.signal(syscall.SIGINT)
	c.wantLine(p, "int")

	keyboard, onTerminal = openTerminal(c.T)
	p = c.shell(`exec 2>&0; set -m; $RUN -- sh -c 'echo up; read word; echo $word; exit 7'; echo $?; fg >/dev/null`, onTerminal)
	c.wantLine(p, "up")
	fmt.Fprint(keyboard, ctrlZ)
	c.wantLine(p, strconv.Itoa(128+int(syscall.SIGTSTP)))
	fmt.Fprintln(keyboard, "resumed")
	c.wantLine(p, "resumed")
	c.wantExit(p, 7)
}

// The command inherits extra file descriptors, such as those of make's jobserver. No process of "run" keeps them open after the
// command has closed them.
func (c runCase) passesDescriptors() {
	p := c.shell(`exec $RUN -- sh -c 'sleep 600 3>&- 7>&- & echo $! >&3; echo seven >&7' 3>&1 7>&1 >/dev/null 2>&1`)
	c.program(p)
	c.wantLine(p, "seven")
	if _, err := io.ReadAll(p.stdout); err != nil {
		c.Fatal(err)
	}
	c.wantSeats(1)
}

func (c runCase) findsScripts() {
	p := c.shell(`printf 'echo "script $1"' >plain; printf '#!/bin/sh\necho found' >here; printf '\177ELF\0\0' >binary; chmod +x *
		$RUN -- ./plain 'a b'; PATH=.:$PATH $RUN -- here; $RUN -- ./binary; echo $?`)
	for _, want := range []string{"script a b", "found", "126"} {
		c.wantLine(p, want)
	}
	c.wantSeats(0)
}

func (c runCase) retakesSeatAfterSuspension() {
	c.cluster.mustSucceed(c.T, "booking", "create", "job", c.feature+"=2", "--for", "1h")
	p := c.run("-n 2 --booking job --on-lost term", `echo $$; exec sleep 600`)
	program := c.program(p)
	p.signalJob(syscall.SIGSTOP)
	c.awaitSeats(0)
	p.signalJob(syscall.SIGCONT)
	eventually(c.T, "run to take its seats again", func() error {
		if !running(program) {
			c.Fatal("the program was terminated")
		}
		if !strings.Contains(p.stderr.String(), "checked out a seat of "+c.feature+" again") {
			return errNotYet
		}
		return nil
	})
	c.awaitSeats(2)
}

func (c runCase) terminatesIfSeatIsGoneAfterSuspension() {
	p := c.run("--on-lost term", `echo $$; exec sleep 600`)
	c.program(p)
	p.signalJob(syscall.SIGSTOP)
	c.awaitSeats(0)
	c.cluster.mustSucceed(c.T, "booking", "create", "other", c.feature+"=2", "--for", "1h")
	p.signalJob(syscall.SIGCONT)
	c.wantExit(p, 128+int(syscall.SIGTERM))
}

func TestCommandsThatWaitForASeatReportAnUnreachableCluster(t *testing.T) {
	t.Parallel()
	addr := unusedAddress(t)
	var waiting []*process
	for _, line := range []string{"run cad --wait 1h -- true", "checkout cad --wait 1h", "booking create job cad --for 1h --wait 1h"} {
		waiting = append(waiting, start(t, []string{"SEATKEEPER_ADDR=" + addr}, strings.Fields(line)...))
	}
	for _, p := range waiting {
		p.waitForStderr("seatkeeper: cannot reach " + addr + ", retrying (connection refused)\n")
	}
}

func TestRunCommandRejectsAnInvalidKillAfterFlag(t *testing.T) {
	for _, value := range []string{"-1s", "25h"} {
		code, _, stderr := run(t, nil, "run", "cad", "--addr", unusedAddress(t), "--kill-after="+value, "--", "true")
		if code != cli.ExitUsage || !strings.Contains(stderr, "--kill-after") {
			t.Errorf("--kill-after=%s: exit code %d: %s", value, code, stderr)
		}
	}
}

func TestRunCommandReportsALostSeatAndObeysItsOnLostFlag(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(briefSeat))
	// The script discards its stderr, where the shell would otherwise report that SIGTERM killed the sleep command.
	script := `exec 2>/dev/null; trap "exit 43" TERM; echo up; while :; do sleep 0.02; done`
	for onLost, wantCode := range map[string]int{"term": 43, "warn": 128 + int(syscall.SIGKILL)} {
		t.Run(onLost, func(t *testing.T) {
			p := s.startCommand(t, "run", "cad", "--on-lost", onLost, "--", "sh", "-c", "echo $$; "+script)
			child := p.line()
			if up := p.line(); up != "up" {
				t.Fatalf("the command says %q", up)
			}
			s.mustSucceed(t, "kill", "--feature", "cad")
			if onLost == "warn" {
				// With --on-lost warn, the command keeps running without its seat until the test kills it.
				eventually(t, "the line about the lost seat", func() error {
					if !strings.Contains(p.stderr.String(), "lost the seat of cad") {
						return fmt.Errorf("stderr: %q", p.stderr.String())
					}
					return nil
				})
				var pid int
				if _, err := fmt.Sscan(child, &pid); err != nil {
					t.Fatal(err)
				}
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
			if code := p.exitCode(); code != wantCode {
				t.Errorf("exit code %d, want %d: %s", code, wantCode, p.stderr.String())
			}
			if got := p.stderr.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "removed_by_admin") {
				t.Errorf("stderr %q, want one line with the reason", got)
			}
		})
	}
}

func TestRunCommandTakesNoSeatIfInterruptedWhileQueued(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(briefSeat))
	s.mustSucceed(t, "checkout", "cad", "--user", "hog", "--host", "h")
	p := s.startCommand(t, "run", "cad", "--user", "me", "--wait", "1h", "--", "true")
	eventually(t, "the request to wait at the node", func() error {
		metrics, err := s.tryGet(s.Nodes[0], "/metrics")
		if err == nil && !strings.Contains(metrics, "\nseatkeeper_rpc_waiting 1\n") {
			err = errors.New("nobody waits")
		}
		return err
	})
	p.signal(syscall.SIGTERM)
	if code := p.exitCode(); code != 128+int(syscall.SIGTERM) {
		t.Errorf("exit code %d, want 143: %s", code, p.stderr.String())
	}
	if out := s.mustSucceed(t, "leases", "--user", "me"); strings.Contains(out, "cad") {
		t.Errorf("the interrupted command took a seat: %s", out)
	}
}

func TestRunCommandQueuesForASeatAgainAfterItsLeaseExpires(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(briefSeat))
	p := s.startCommand(t, "run", "cad", "--", "sh", "-c", "echo up; exec sleep 600")
	p.line()
	p.signalJob(syscall.SIGSTOP)
	s.mustSucceed(t, "booking", "create", "other", "cad", "--for", "1h", "--wait", waitTimeout.String())
	p.signalJob(syscall.SIGCONT)
	p.waitForStderr("waiting at position 1")
	s.mustSucceed(t, "booking", "cancel", "other")
	p.waitForStderr("checked out a seat of cad again")
	p.signal(syscall.SIGTERM)
	if code, used := p.exitCode(), s.inUse(t, "cad"); code != cli.ExitSignal+int(syscall.SIGTERM) || used != 0 {
		t.Errorf("exit code %d, %d seats in use: %s", code, used, p.stderr.String())
	}
}
