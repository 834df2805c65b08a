//go:build linux

package e2e

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// The methods in this file are subtests of TestRunPausesItsCommandWhileItHasNoSeat. They check that a pause loses no work, and
// that its messages reach the user.

func fileText(path string) func() string {
	return func() string {
		text, _ := os.ReadFile(path)
		return string(text)
	}
}

// watchedTerminal is like openTerminal, but returns a function for all that the terminal has shown.
func (c runCase) watchedTerminal() (keyboard *os.File, screen func() string, attach func(*exec.Cmd)) {
	keyboard, attach = openTerminal(c.T)
	shown := &lockedBuffer{}
	go func() { _, _ = io.Copy(shown, keyboard) }()
	return keyboard, shown.String, attach
}

// revokeUntil is like revoke, but waits for a text in any output.
func (c runCase) revokeUntil(said func() string, text string) {
	c.Helper()
	eventually(c.T, text, func() error {
		if strings.Contains(said(), text) {
			return nil
		}
		c.cluster.cli(c.T, "kill", "--feature", c.feature)
		return fmt.Errorf("got %q", said())
	})
}

func (c runCase) letsATestUnderADebuggerFinish() {
	if _, err := exec.LookPath("gdb"); err != nil {
		c.Skip("gdb is missing")
	}
	proceed := filepath.Join(c.TempDir(), "proceed")
	p := c.shell(`exec 3>&1; exec $RUN -- gdb -nx -q -batch -ex run --args sh -c `+
		`'echo $$ >&3; until [ -e `+proceed+` ]; do sleep 0.1; done; echo finished >&3' >&2`, unattended)
	debugger := c.parent(c.program(p))
	c.displaceSupervisor(c.parent(debugger))
	p.waitForStderr(pausedMessage)
	c.await(paused, debugger)

	c.cancelBooking()
	p.waitForStderr("resumed the command")
	if err := os.WriteFile(proceed, nil, 0o600); err != nil {
		c.Fatal(err)
	}
	c.wantLine(p, "finished")
	c.wantExit(p, 0)
}

func (c runCase) resumesTheStepOfAScriptWithJobControl() {
	_, onDesktop := c.onDesktop()
	for _, where := range []func(*exec.Cmd){unattended, onDesktop} {
		keyboard, screen, onTerminal := c.watchedTerminal()
		step := writeTempFile(c.T, "step", `sh -c 'echo $$; read word; echo $word'; echo "step ended with $?"`)
		p := c.shell(`exec 2>&0; set -m; $RUN -- bash -m `+step+`; true`, where, onTerminal)
		program := c.program(p)
		c.revokeUntil(screen, pausedMessage)
		c.wantHeld(program)
		if strings.Contains(screen(), "Ctrl-Z") {
			c.Errorf("Ctrl-Z cannot reach run, but the message advises it: %s", screen())
		}

		c.followAdvice(screen)
		fmt.Fprintln(keyboard, "saved")
		c.wantLine(p, "saved")
		c.wantLine(p, "step ended with 0")
		c.wantExit(p, 0)
	}
}

// The program script stops itself when it learns that its child has stopped.
func (c runCase) resumesAParentThatStopsWithItsChild() {
	_, onDesktop := c.onDesktop()
	for _, where := range []func(*exec.Cmd){unattended, onDesktop} {
		keyboard, screen, onTerminal := c.watchedTerminal()
		p := c.shell(`exec 2>&0 3>&1; SHELL=/bin/sh exec $RUN -- script -qec 'echo $$ >&3; read word; echo $word >&3' /dev/null >&2`, where, onTerminal)
		program := c.program(p)
		c.revokeUntil(screen, pausedMessage)
		c.wantHeld(program)

		c.followAdvice(screen)
		fmt.Fprintln(keyboard, "saved")
		c.wantLine(p, "saved")
		c.wantExit(p, 0)
	}
}

// The job stops all its processes at its first wake, as Ctrl-Z in a shell inside the command would.
func (c runCase) leavesAJobStoppedThatWasStoppedDuringAWake() {
	_, onDesktop := c.onDesktop()
	job := writeTempFile(c.T, "job", `trap 'trap - CONT; kill -STOP 0' CONT; echo $$; sleep 600 & echo $!; wait; wait`)
	p := c.shell(`exec $RUN -- sh -c 'setsid bash `+job+`; true'`, onDesktop)
	parent, child := c.program(p), c.program(p)
	c.revokeUntil(p.stderr.String, pausedMessage)
	c.wantHeld(parent)

	c.followAdvice(p.stderr.String)
	p.waitForStderr("resumed the command")
	c.wantSteady(paused, parent, child)
}

// Without the capability to signal other users' processes, root is in the position of a user who has started sudo.
func (c runCase) doesNotClaimToPauseAnotherUsersProcess() {
	if exec.Command("setpriv", "--bounding-set", "-kill", "setpriv", "--reuid", "65534", "true").Run() != nil {
		c.Skip("needs root and setpriv")
	}
	p := c.shell(`exec setpriv --bounding-set -kill --inh-caps -kill $RUN -- setpriv --reuid 65534 sh -c 'echo $$; exec sleep 600'`, unattended)
	program := c.program(p)
	c.displaceSupervisor(c.parent(program))
	p.waitForStderr(fmt.Sprintf("cannot be paused: sleep (pid %d)", program.Pid))
	c.cancelBooking()
	p.waitForStderr("the seat is back")
	if said := p.stderr.String(); strings.Contains(said, pausedMessage) || strings.Contains(said, "resumed") {
		c.Error(said)
	}
}

// launchedProgram is a script that leaves a program running, and prints its PID.
const launchedProgram = `sleep 600 >/dev/null & echo $!`

func (c runCase) tellsTheTerminalOfALaunchedProgram() {
	_, screen, onTerminal := c.watchedTerminal()
	p := c.shell(`exec 2>&0; $RUN -- sh -c '`+launchedProgram+`'; echo returned; read word`, unattended, onTerminal)
	program := c.program(p)
	c.wantLine(p, "returned")

	c.revokeUntil(screen, pausedMessage)
	c.wantSteady(paused, program)
	c.followAdvice(screen)
	c.await(working, program)
}

func (c runCase) tellsTheLogOfALaunchedProgram() {
	for _, redirection := range []string{`2>$LOG`, `2> >(cat >$LOG)`} {
		log := filepath.Join(c.TempDir(), "log")
		p := c.shell(`LOG=`+log+`; $RUN -- sh -c '`+launchedProgram+`' `+redirection+`; echo returned`, unattended)
		program := c.program(p)
		c.wantLine(p, "returned")

		c.revokeUntil(fileText(log), "sending SIGTERM to the command")
		c.awaitExit(program)
	}
}

// A program such as ssh or expect reads a pseudo-terminal until no process has it open.
func (c runCase) closesTheTerminalWhenItsSessionEnds() {
	_, onTerminal := openTerminal(c.T)
	p := c.run("", `trap "" HUP; sleep 600 >/dev/null 2>&1 & echo $!`, unattended, onTerminal)
	program := c.program(p)
	c.wantExit(p, 0)

	eventually(c.T, "the supervisor to close the terminal", func() error {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", c.parent(program).Pid))
		for _, file := range files {
			if target, _ := os.Readlink(file); target == "/dev/tty" || strings.HasPrefix(target, "/dev/pts/") {
				return errNotYet
			}
		}
		return nil
	})
}

func (c runCase) tellsTerminalDesktopAndLog() {
	notifications, onDesktop := c.onDesktop()
	_, screen, onTerminal := c.watchedTerminal()
	p := c.run("", `echo $$; exec sleep 600`, onDesktop, onTerminal)
	c.displaceSupervisor(c.parent(c.program(p)))
	places := []func() string{screen, fileText(notifications), p.stderr.String}
	for _, said := range places {
		c.awaitMatch(said, pausedMessage)
	}

	c.cancelBooking()
	for _, said := range places {
		c.awaitMatch(said, "the seat is back; resumed the command")
	}
}

func (c runCase) terminatesBatchJobThatInheritedADisplay() {
	submitted := func(cmd *exec.Cmd) {
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		cmd.Args[2] = "export DISPLAY=:47110 WAYLAND_DISPLAY=" + c.TempDir() + "/gone; " + cmd.Args[2]
	}
	p := c.run("", launcher, submitted)
	c.program(p)
	c.revoke(p)
	c.wantExit(p, 128+int(syscall.SIGTERM))
}

// checkpointingJob prints its PID, and a line for each SIGTERM, which it survives.
const checkpointingJob = `trap 'echo checkpoint' TERM; echo $$; while :; do sleep 1 & wait; done`

func (c runCase) reportsABatchJobThatSurvivesSIGTERM() {
	skipIfShort(c.T)
	p := c.run("", checkpointingJob, unattended)
	program := c.program(p)
	c.revoke(p)
	c.wantLine(p, "checkpoint")
	p.waitForStderr("--kill-after")
	c.wantSteady(working, program)
}

func (c runCase) pausesAJobThatSurvivedAnEarlierSIGTERM() {
	skipIfShort(c.T)
	p := c.run("", checkpointingJob, unattended)
	program := c.program(p)
	p.signal(syscall.SIGTERM)
	c.wantLine(p, "checkpoint")
	c.displaceSupervisor(c.parent(program))
	c.await(paused, program)
}

func (c runCase) wakesACommandOnADesktop() {
	_, onDesktop := c.onDesktop()
	keyboard, onTerminal := openTerminal(c.T)
	p := c.run("", `echo $$; while read word; do echo $word; done`, onDesktop, onTerminal)
	program := c.program(p)
	c.revoke(p)
	p.waitForStderr(pausedMessage)

	fmt.Fprintln(keyboard, "typed")
	c.wantLine(p, "typed")
	c.wantHeld(program)
}

func (c runCase) saysWhenAWaitIsOver() {
	c.book()
	p := c.run("--wait 10m", `echo started >&2`, unattended)
	p.waitForStderr("waiting at position 1")
	c.cancelBooking()
	c.wantExit(p, 0)
	c.awaitMatch(p.stderr.String, `the wait is over.*\nstarted`)
}

func TestRunWarnsWhenTheGracePeriodBegins(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(
		dev.SampleFeature{Name: "cad", Version: "1.0", Count: 1, Profile: "lifespan 3s grace 10m"},
		dev.SampleFeature{Name: "mesh", Version: "1.0", Count: 1, Profile: "lifespan 3s grace 10m"},
		dev.SampleFeature{Name: "long", Version: "1.0", Count: 1, Profile: "lifespan 10m grace 10m"}))
	c := runCase{t, s, "cad"}
	warned, unaware := c.run("mesh", launcher, unattended), runCase{t, s, "long"}.run("", launcher, unattended)
	program := c.program(warned)
	c.program(unaware)

	server := s.Nodes[0].Cmd.Process
	_ = server.Signal(syscall.SIGSTOP)
	defer server.Signal(syscall.SIGCONT)
	outage := time.Now()
	at := c.awaitMatch(warned.stderr.String, `cannot renew the seat of \w+, so the command will be paused at (\S+)`)[1]
	inTenMinutes := false
	for when := outage.Add(10 * time.Minute); when.Before(time.Now().Add(10*time.Minute + 10*time.Second)); when = when.Add(time.Second) {
		inTenMinutes = inTenMinutes || when.Format(time.TimeOnly) == at
	}
	if !inTenMinutes {
		t.Errorf("the outage began at %s, and the grace period has ten minutes, but the pause is announced for %s", outage, at)
	}
	c.wantSteady(working, program)

	_ = server.Signal(syscall.SIGCONT)
	warned.waitForStderr("the seat is back")
	if said := warned.stderr.String(); strings.Count(said, "\n") != 2 || unaware.stderr.String() != "" {
		t.Errorf("want one warning and its end, and nothing before the grace period; got %q and %q", said, unaware.stderr.String())
	}
}

func TestRunWithATimeoutSurvivesARestartOfItsOnlyServer(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(dev.SampleFeature{Name: "cad", Version: "1.0", Count: 2, Profile: "lifespan 10m grace 10m"}))
	c := runCase{t, s, "cad"}
	s.Nodes[0].Kill()

	patient := c.run("--timeout 10m", `echo built`, unattended)
	for _, flags := range []string{"", "--timeout 5s"} { // the second takes longer than the SDK would try by itself
		c.wantExit(c.run(flags, `echo built`, unattended), cli.ExitUnreachable)
	}

	if err := s.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	c.wantLine(patient, "built")
	c.wantExit(patient, 0)
}
