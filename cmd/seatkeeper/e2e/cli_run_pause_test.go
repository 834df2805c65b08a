//go:build linux

package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Each subtest has its own feature with two seats, and a second one whose name ends with "-inner". Leases expire after 3 seconds.
func TestRunPausesItsCommandWhileItHasNoSeat(t *testing.T) {
	t.Parallel()
	cases := map[string]func(runCase){
		"launcher":    runCase.pausesDescendantsUntilTheSeatIsBack,
		"forks":       runCase.pausesProcessesThatFork,
		"free-seat":   runCase.doesNotPauseBesideAFreeSeat,
		"scheduler":   runCase.pausesAgainAfterASchedulerResumesTheJob,
		"nested":      runCase.staysPausedUntilBothRunsHaveSeats,
		"unattended":  runCase.terminatesUnattendedCommandAfterRevocation,
		"borrowed":    runCase.doesNotReplaceARevokedBorrowedSeat,
		"desktop":     runCase.notifiesDesktopAndRespectsResume,
		"job-control": runCase.resumesWithFg,
		"inner-shell": runCase.hidesPauseFromAShellWithJobControl,
		"signals":     runCase.endsPausedCommandOnSignals,
		"interpreter": runCase.pausesAgainAfterAHandledCtrlC,
		"gone":        runCase.leavesNothingPaused,
		"idle":        runCase.pausesIdleCommandOnlyAfterADenial,
		"together":    runCase.waitsForAllSeatsAtOnce,
		"one-revoked": runCase.keepsOtherSeatsAfterARevocation,
		"raw":         runCase.enablesSignalKeysOfARawTerminal,
		"quiet":       runCase.doesNotPollWhileItHasItsSeats,
		"debugger":    runCase.letsATestUnderADebuggerFinish,
		"step":        runCase.resumesTheStepOfAScriptWithJobControl,
		"stopped":     runCase.leavesAJobStoppedThatWasStoppedDuringAWake,
		"script":      runCase.resumesAParentThatStopsWithItsChild,
		"other-user":  runCase.doesNotClaimToPauseAnotherUsersProcess,
		"left-tty":    runCase.tellsTheTerminalOfALaunchedProgram,
		"left-log":    runCase.tellsTheLogOfALaunchedProgram,
		"left-eof":    runCase.closesTheTerminalWhenItsSessionEnds,
		"redirected":  runCase.tellsTerminalDesktopAndLog,
		"inherited":   runCase.terminatesBatchJobThatInheritedADisplay,
		"checkpoint":  runCase.reportsABatchJobThatSurvivesSIGTERM,
		"survivor":    runCase.pausesAJobThatSurvivedAnEarlierSIGTERM,
		"wakes":       runCase.wakesACommandOnADesktop,
		"queue":       runCase.saysWhenAWaitIsOver,
		"requeued":    runCase.waitsForARequeuedSeatAsSoonAsItIsContinued,
		"lmremove":    runCase.comesBackAfterLmremove,
	}
	var features []dev.SampleFeature
	for name := range cases {
		for _, feature := range []string{name, name + "-inner"} {
			f := borrowableFeature(feature)
			f.Count, f.Profile = 2, "lifespan 2s grace 1s\nshare: none\nidle-floor: 2s"
			switch name {
			case "quiet":
				f.Profile = "lifespan 5m grace 15s"
			case "requeued", "lmremove": // no regular heartbeat is due during the test
				f.Profile = "lifespan 1h grace 15s\nshare: none"
			}
			features = append(features, f)
		}
	}
	s := startCluster(t, withNodes(1), withFeatures(features...))
	s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", "idle_timeout:\n  - {feature: idle, time: 1m}\n"))
	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(runCase{t, s, name})
		})
	}
}

// unattended starts a command without a terminal and without a desktop.
func unattended(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Args[2] = "unset DISPLAY WAYLAND_DISPLAY; " + cmd.Args[2]
}

// onDesktop starts a command without a terminal, on a mock desktop that writes its notifications to the returned file.
func (c runCase) onDesktop() (notifications string, prepare func(*exec.Cmd)) {
	dir, err := os.MkdirTemp("", "desktop") // the path of a socket must be short
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(func() { os.RemoveAll(dir) })
	notifications = filepath.Join(dir, "notifications")
	if err := os.WriteFile(filepath.Join(dir, "notify-send"), []byte("#!/bin/sh\necho \"$@\" >>"+notifications+"\n"), 0o755); err != nil {
		c.Fatal(err)
	}
	display, err := net.Listen("unix", filepath.Join(dir, "display"))
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(func() { display.Close() })
	go func() {
		for conn, err := display.Accept(); err == nil; conn, err = display.Accept() {
			conn.Close()
		}
	}()

	return notifications, func(cmd *exec.Cmd) {
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		cmd.Args[2] = "unset DISPLAY; export WAYLAND_DISPLAY=" + display.Addr().String() + " PATH=" + dir + ":$PATH; " + cmd.Args[2]
	}
}

// daemonAndLauncher prints the PIDs of a daemon and of a launcher's program.
const daemonAndLauncher = `(setsid sh -c 'echo $$; exec sleep 600 >/dev/null 2>&1' &); ` + launcher

// processStat returns the fields of /proc/PID/stat from the state on, or nil if the process is gone.
func processStat(pid int) []string {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, fields, _ := strings.Cut(string(stat), ") ")
	return strings.Fields(fields)
}

func (c runCase) parent(p *os.Process) *os.Process {
	pid, err := strconv.Atoi(processStat(p.Pid)[1])
	if err != nil {
		c.Fatal(err)
	}
	parent, _ := os.FindProcess(pid)
	return parent
}

const paused, working = "T", "RSD" // states of a process

func inState(states string, programs []*os.Process) error {
	for _, p := range programs {
		if stat := processStat(p.Pid); len(stat) == 0 || !strings.Contains(states, stat[0]) {
			return fmt.Errorf("process %d is in state %v, want one of %s", p.Pid, stat[:min(1, len(stat))], states)
		}
	}
	return nil
}

func (c runCase) await(states string, programs ...*os.Process) {
	c.Helper()
	eventually(c.T, "the state "+states, func() error { return inState(states, programs) })
}

// wantSteady watches processes for longer than "run" takes to react to a lost seat.
func (c runCase) wantSteady(states string, programs ...*os.Process) {
	c.Helper()
	for range 250 {
		if err := inState(states, programs); err != nil {
			c.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// wantHeld checks that processes stay paused on a desktop, which wakes them briefly.
func (c runCase) wantHeld(programs ...*os.Process) {
	c.Helper()
	for range 10 {
		c.await(paused, programs...)
		time.Sleep(300 * time.Millisecond)
	}
}

// followAdvice runs the first command that a message about a pause advises.
func (c runCase) followAdvice(said func() string) {
	c.Helper()
	advice := c.awaitMatch(said, pausedMessage+".*?`(.*?)`")[1]
	mustExec(c.T, "sh", "-c", advice)
}

func (c runCase) awaitMatch(said func() string, pattern string) (match []string) {
	c.Helper()
	eventually(c.T, pattern, func() error {
		text := said()
		if match = regexp.MustCompile(pattern).FindStringSubmatch(text); match == nil {
			return fmt.Errorf("got %q", text)
		}
		return nil
	})
	return match
}

// book takes both seats of the feature as soon as they are free.
func (c runCase) book() {
	c.cluster.mustSucceed(c.T, "booking", "create", c.feature, c.feature+"=2", "--for", "1h", "--wait", waitTimeout.String())
}

func (c runCase) cancelBooking() { c.cluster.mustSucceed(c.T, "booking", "cancel", c.feature) }

// displace suspends a job until somebody else has its seat.
func (c runCase) displace(p *process) {
	p.signalJob(syscall.SIGSTOP)
	c.book()
	p.signalJob(syscall.SIGCONT)
}

// displaceSupervisor is like displace, but the command keeps running meanwhile.
func (c runCase) displaceSupervisor(supervisor *os.Process) {
	_ = supervisor.Signal(syscall.SIGSTOP)
	c.book()
	_ = supervisor.Signal(syscall.SIGCONT)
}

const pausedMessage = "paused the command"

func (c runCase) pausesDescendantsUntilTheSeatIsBack() {
	p := c.run("", daemonAndLauncher, unattended)
	daemon, program := c.program(p), c.program(p)
	for range 2 {
		c.displace(p)
		c.await(paused, daemon, program)
		p.waitForStderr(pausedMessage)
		c.cancelBooking()
		c.await(working, daemon, program)
		c.awaitSeats(1)
	}
	wantWords(c.T, "stderr", p.stderr.String(), "not renewed in time", "kill -CONT", "resumed the command")
}

func (c runCase) pausesProcessesThatFork() {
	// Each worker is an orphan, and works half a second after it was forked.
	p := c.run("", `echo >work; pwd; while :; do ( (sleep 0.5; echo >>work) & ); sleep 0.01; done`, unattended)
	work := filepath.Join(p.line(), "work")
	c.displace(p)
	p.waitForStderr(pausedMessage)
	before := len(readAll(c, work))
	time.Sleep(time.Second)
	if after := len(readAll(c, work)); after != before {
		c.Errorf("%d workers ran during the pause", after-before)
	}
}

func (c runCase) doesNotPauseBesideAFreeSeat() {
	p := c.run("", launcher, unattended)
	program := c.program(p)
	p.signalJob(syscall.SIGSTOP)
	c.awaitSeats(0)
	p.signalJob(syscall.SIGCONT)
	p.waitForStderr("checked out a seat of free-seat again")
	c.wantSteady(working, program)
	if said := p.stderr.String(); strings.Contains(said, pausedMessage) {
		c.Error(said)
	}
}

func (c runCase) pausesAgainAfterASchedulerResumesTheJob() {
	p := c.run("", launcher, unattended)
	program := c.program(p)
	c.displace(p)
	p.waitForStderr(pausedMessage)
	for _, suspension := range []time.Duration{10 * time.Millisecond, 2 * time.Second} {
		p.signalJob(syscall.SIGSTOP)
		time.Sleep(suspension)
		p.signalJob(syscall.SIGCONT)
		c.await(paused, program)
		c.wantSteady(paused, program)
	}
}

func (c runCase) waitsForARequeuedSeatAsSoonAsItIsContinued() {
	c.cluster.mustSucceed(c.T, "booking", "create", "long-job", c.feature, "--for", "1h")
	p := c.run("--booking long-job", launcher, unattended)
	program := c.program(p)
	p.signalJob(syscall.SIGSTOP)
	c.cluster.expect(c.T, 0, "kill --requeue --booking long-job", "1 lease requeued")
	c.book()
	p.signalJob(syscall.SIGCONT)
	p.waitForStderr(pausedMessage)
	c.await(paused, program)
	p.waitForStderr("position 1")
	c.cancelBooking()
	c.await(working, program)
	c.awaitSeats(1)
	wantWords(c.T, "stderr", p.stderr.String(), "an operator gave it to the queue")

	// The history is written in order, so it would have the wait before it has this later denial.
	c.cluster.cli(c.T, "checkout", c.feature+"=2", "--user", "latecomer")
	denials := func() string { return c.cluster.mustSucceed(c.T, "denials", "--feature", c.feature, "-o", "csv") }
	c.awaitMatch(denials, "latecomer")
	if rows := strings.Count(denials(), c.feature+","); rows != 1 {
		c.Errorf("the request for the requeued seat counts as a denial:\n%s", denials())
	}
	var report pb.RenewalResponse
	mustJSON(c.T, c.cluster.get(c.T, c.cluster.Nodes[0], "/v1/usage/renewal?feature="+c.feature), &report)
	if len(report.Pools) != 1 || report.Pools[0].Waits != 0 {
		c.Errorf("the wait for the requeued seat counts as demand: %v", report.Pools)
	}
	var usage pb.UsageResponse
	mustJSON(c.T, c.cluster.get(c.T, c.cluster.Nodes[0], "/v1/usage?feature="+c.feature), &usage)
	if len(usage.Records) != 1 || usage.Records[0].Reason != "requeued" {
		c.Errorf("usage records: %v", usage.Records)
	}
}

// The user has also borrowed a seat, which must not make the removal of the other seat final.
func (c runCase) comesBackAfterLmremove() {
	p := c.run("--user ann --host ws", launcher, unattended)
	program := c.program(p)
	c.cluster.expect(c.T, 0, "borrow lmremove --for 1h --user ann --host ws --folder "+c.TempDir())
	p.signalJob(syscall.SIGSTOP)
	c.cluster.expect(c.T, 0, "lmutil lmremove lmremove ann ws -", "removed ann@ws", "revoked ann@ws")
	c.wantSeats(1)
	p.signalJob(syscall.SIGCONT)
	c.awaitSeats(2)
	c.await(working, program)
	c.cluster.expect(c.T, 0, "leases --feature lmremove", "quarantined", "active")
}

func (c runCase) staysPausedUntilBothRunsHaveSeats() {
	inner := runCase{c.T, c.cluster, c.feature + "-inner"}
	p := c.run("", `$RUN-inner -- sh -c 'echo $$; exec sleep 600'; true`, unattended)
	program := c.program(p)
	innerSupervisor := c.parent(program)
	outerSupervisor := c.parent(c.parent(c.parent(innerSupervisor)))
	for _, order := range [][]runCase{{c, inner}, {inner, c}} {
		inner.displaceSupervisor(innerSupervisor)
		c.await(paused, program)
		c.displaceSupervisor(outerSupervisor)
		c.await(paused, innerSupervisor)
		order[0].cancelBooking()
		c.wantSteady(paused, program)
		order[1].cancelBooking()
		c.await(working, program)
		c.awaitSeats(1)
		inner.awaitSeats(1)
	}

	c.displace(p)
	c.await(paused, program)
	p.signal(syscall.SIGTERM)
	c.awaitExit(program)
	c.wantDeath(p, syscall.SIGTERM)
}

func (c runCase) terminatesUnattendedCommandAfterRevocation() {
	p := c.run("", launcher, unattended)
	program := c.program(p)
	c.revoke(p)
	c.awaitExit(program)
	c.wantExit(p, 128+int(syscall.SIGTERM))
	wantWords(c.T, "stderr", p.stderr.String(), "an operator revoked it", "SIGTERM")
}

func (c runCase) doesNotReplaceARevokedBorrowedSeat() {
	folder := c.TempDir()
	c.cluster.mustSucceed(c.T, "borrow", c.feature, "--for", "15s", "--folder", folder) // a renewal soon reveals the revocation
	_, onDesktop := c.onDesktop()
	p := c.run("--borrow-folder "+folder, launcher, onDesktop)
	program := c.program(p)
	c.cluster.mustSucceed(c.T, "borrow", "revoke", "--now", fmt.Sprint(c.cluster.leases(c.T, c.feature)[0].Handle))
	c.wantHeld(program)
	c.wantSeats(0)
}

func (c runCase) notifiesDesktopAndRespectsResume() {
	notifications, onDesktop := c.onDesktop()
	p := c.run("", `sleep 600 >/dev/null 2>&1 & echo $!; setsid sleep 600 >/dev/null 2>&1 & echo $!`, onDesktop)
	first, second := c.program(p), c.program(p)
	c.wantExit(p, 0)

	var advice []string
	eventually(c.T, "a notification", func() error {
		text, _ := os.ReadFile(notifications)
		if advice = regexp.MustCompile(`an operator revoked it.*(kill -CONT \d+)`).FindStringSubmatch(string(text)); advice == nil {
			c.cluster.cli(c.T, "kill", "--feature", c.feature)
			return fmt.Errorf("got %q", text)
		}
		return nil
	})
	c.wantHeld(first, second)
	mustExec(c.T, "sh", "-c", advice[1])
	c.awaitMatch(fileText(notifications), "resumed the command without a seat")
	c.await(working, first, second)
	c.wantSteady(working, first, second)
	c.wantSeats(0)
}

func (c runCase) resumesWithFg() {
	keyboard, onTerminal := openTerminal(c.T)
	p := c.shell(`exec 3>&2 2>&0; set -m; $RUN -- sh -c 'setsid sleep 600 >/dev/null 2>&1 3>&- & echo $!; read word; echo $word; kill $!; exit 7' 2>&3
		echo $?; fg >/dev/null`, unattended, onTerminal)
	daemon := c.program(p)
	c.revoke(p)
	p.waitForStderr("Ctrl-Z")
	c.wantSteady(paused, daemon)

	fmt.Fprint(keyboard, ctrlZ)
	c.wantLine(p, strconv.Itoa(128+int(syscall.SIGTSTP))) // the pause itself would report SIGSTOP
	c.await(working, daemon)
	fmt.Fprintln(keyboard, "saved")
	c.wantLine(p, "saved")
	c.wantExit(p, 7)
}

// If the shell noticed that its job has stopped, it would take the terminal away from the job.
func (c runCase) hidesPauseFromAShellWithJobControl() {
	keyboard, onTerminal := openTerminal(c.T)
	p := c.run("", `exec bash -c 'exec 2>&0; set -m; sh -c "echo \$\$; read word; echo \$word; exit 7"; echo $?'`, unattended, onTerminal)
	program := c.program(p)
	c.displaceSupervisor(c.parent(c.parent(program)))
	c.await(paused, program)
	c.cancelBooking()
	fmt.Fprintln(keyboard, "typed")
	c.wantLine(p, "typed")
	c.wantLine(p, "7")
}

func (c runCase) endsPausedCommandOnSignals() {
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		keyboard, onTerminal := openTerminal(c.T)
		p := c.run("", `trap 'echo cleaned up; exit 7' INT TERM HUP; echo $$; while :; do sleep 0.1; done`, unattended, onTerminal)
		program := c.program(p)
		c.revoke(p)
		p.waitForStderr(pausedMessage)
		if s == syscall.SIGINT {
			fmt.Fprint(keyboard, ctrlC)
		} else {
			p.signal(s)
		}
		c.awaitExit(program)
		c.wantLine(p, "cleaned up")
		c.wantExit(p, 7)
	}
}

func (c runCase) pausesAgainAfterAHandledCtrlC() {
	skipIfShort(c.T)
	keyboard, onTerminal := openTerminal(c.T)
	p := c.run("", `trap 'echo interrupted' INT; echo $$; while :; do sleep 0.1; done`, unattended, onTerminal)
	program := c.program(p)
	c.revoke(p)
	p.waitForStderr(pausedMessage)
	fmt.Fprint(keyboard, ctrlC)
	c.wantLine(p, "interrupted")
	c.await(paused, program)
}

func (c runCase) leavesNothingPaused() {
	_, onDesktop := c.onDesktop()
	for _, end := range []func(command *os.Process){
		func(command *os.Process) { _ = command.Kill() },
		func(command *os.Process) { _ = c.parent(command).Signal(syscall.SIGABRT) }, // crashes the supervisor like a panic
	} {
		p := c.run("--release-on-exit", `echo $$; setsid sleep 600 >/dev/null 2>&1 & echo $!; exec sleep 600 2>&-`, onDesktop)
		command, daemon := c.program(p), c.program(p)
		c.revoke(p)
		p.waitForStderr(pausedMessage)
		end(command)
		p.exitCode()
		c.await(working, daemon)
	}
}

func (c runCase) pausesIdleCommandOnlyAfterADenial() {
	journal := writeTempFile(c.T, "journal", "")
	lastActive := func(ago time.Duration) {
		if err := os.Chtimes(journal, time.Now(), time.Now().Add(-ago)); err != nil {
			c.Fatal(err)
		}
	}
	p := c.run("--idle-file "+journal, launcher, unattended)
	program := c.program(p)
	lastActive(time.Hour)
	c.book()
	c.wantSteady(working, program)

	lastActive(0)
	c.await(paused, program)
	c.cancelBooking()
	c.await(working, program)
	c.awaitSeats(1)
}

func (c runCase) waitsForAllSeatsAtOnce() {
	other := runCase{c.T, c.cluster, c.feature + "-inner"}
	p := c.run(other.feature, launcher, unattended)
	program := c.program(p)
	c.displace(p)
	p.waitForStderr("checked out a seat of " + other.feature + " again")
	other.book() // waits for the pause, and is ahead of the request that follows it
	c.await(paused, program)

	c.cancelBooking()
	c.wantSteady(paused, program)
	c.wantSeats(0)

	other.cancelBooking()
	c.await(working, program)
	c.wantSteady(working, program)
	c.wantSeats(1)
	other.wantSeats(1)
}

func (c runCase) keepsOtherSeatsAfterARevocation() {
	other := runCase{c.T, c.cluster, c.feature + "-inner"}
	_, onDesktop := c.onDesktop()
	p := c.run(other.feature, `echo $$; exec sleep 600`, onDesktop)
	program := c.program(p)
	c.revoke(p)
	p.waitForStderr(pausedMessage)
	c.wantHeld(program)
	other.wantSeats(1)

	c.followAdvice(p.stderr.String)
	p.waitForStderr("resumed the command")
	c.wantSteady(working, program)
	other.wantSeats(1)
	c.wantSeats(0)
}

func (c runCase) enablesSignalKeysOfARawTerminal() {
	keyboard, onTerminal := openTerminal(c.T)
	awaitSignalKeys := func(want bool) {
		c.Helper()
		eventually(c.T, fmt.Sprint("ISIG to be ", want), func() error {
			mode, err := unix.IoctlGetTermios(int(keyboard.Fd()), unix.TCGETS)
			if err == nil && (mode.Lflag&unix.ISIG != 0) != want {
				return errNotYet
			}
			return err
		})
	}
	p := c.run("", `stty raw; echo $$; exec sleep 600`, unattended, onTerminal)
	program := c.program(p)
	c.displaceSupervisor(c.parent(program))
	awaitSignalKeys(true)
	c.cancelBooking()
	c.await(working, program)
	awaitSignalKeys(false)

	c.displaceSupervisor(c.parent(program))
	awaitSignalKeys(true)
	fmt.Fprint(keyboard, ctrlC)
	c.wantDeath(p, syscall.SIGINT)
}

func (c runCase) doesNotPollWhileItHasItsSeats() {
	supervisor := c.parent(c.program(c.run("", `echo $$; exec sleep 600`, unattended)))
	contextSwitches := func() (counts string) {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", supervisor.Pid))
		for _, thread := range threads {
			counts += regexp.MustCompile(`voluntary_ctxt_switches.*`).FindString(string(readAll(c, thread)))
		}
		return counts
	}
	eventually(c.T, "the supervisor to sleep", func() error {
		before := contextSwitches()
		time.Sleep(750 * time.Millisecond)
		if contextSwitches() != before {
			return errNotYet
		}
		return nil
	})
}
