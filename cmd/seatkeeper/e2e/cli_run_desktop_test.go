//go:build linux

package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

var runDesktops = flag.Bool("desktop", false, "run real programs on displays that the tests start, as make test-desktop does")

// Each subtest has its own display, its own feature, and a second feature whose name ends with "-other".
func TestDesktopProgramsUnderRun(t *testing.T) {
	if !*runDesktops {
		t.Skip("needs display servers: make test-desktop runs it")
	}
	t.Parallel()

	cases := map[string]func(desktopCase){
		"wayland":  desktopCase.waylandProgramSurvivesAPause,
		"menu":     desktopCase.pausedMenuDoesNotLockTheDesktop,
		"cpu":      desktopCase.pausedProgramGetsAtMostATenthOfTheTime,
		"no-bus":   desktopCase.notificationLeavesNoProcessBehind,
		"xvfb-run": desktopCase.jobWithItsOwnDisplayIsTerminated,
		"launcher": desktopCase.displayOfALauncherCountsAsADesktop,
		"idle":     desktopCase.manualsExampleReportsIdleTime,
	}
	var features []dev.SampleFeature
	for name := range cases {
		for _, feature := range []string{name, name + "-other"} {
			features = append(features, dev.SampleFeature{Name: feature, Version: "1.0", Count: 1, Profile: "lifespan 3s grace 5m\nidle-floor: 2s"})
		}
	}
	s := startCluster(t, withNodes(1), withFeatures(features...))
	s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", "idle_timeout:\n  - {feature: idle, time: 10s}\n"))

	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newDesktopCase(runCase{t, s, name}))
		})
	}
}

// desktopCase is a runCase with an X server of its own.
type desktopCase struct {
	runCase
	// home is the home and working directory of all programs, and comes first in their PATH.
	home string
	// display is an assignment to DISPLAY.
	display string
}

func newDesktopCase(c runCase) desktopCase {
	d := desktopCase{runCase: c, home: c.TempDir()}
	server := d.start("exec Xvfb -displayfd 1 -nolisten tcp -noreset -extension GLX -screen 0 1000x600x24")
	d.display = "DISPLAY=:" + server.line()
	return d
}

// isolated returns a script that cannot reach the display or the session bus of whoever runs the tests.
func (d desktopCase) isolated(script string) string {
	return fmt.Sprintf(`cd %q; unset DISPLAY WAYLAND_DISPLAY WAYLAND_SOCKET XAUTHORITY GDK_BACKEND XDG_CONFIG_HOME XDG_DATA_HOME
		export HOME=$PWD XDG_RUNTIME_DIR=$PWD TMPDIR=$PWD PATH=$PWD:$PATH SHELL=/bin/sh
		export DBUS_SESSION_BUS_ADDRESS=disabled: NO_AT_BRIDGE=1 GSETTINGS_BACKEND=memory
		%s`, d.home, script)
}

// start runs a script without a terminal and without a display.
func (d desktopCase) start(script string) *process {
	return d.shell(d.isolated(script), func(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} })
}

func (d desktopCase) startOnX11(script string) *process {
	return d.start("export " + d.display + "\n" + script)
}

// xdotool returns the words that xdotool prints.
func (d desktopCase) xdotool(args string) ([]string, error) {
	out, err := exec.CommandContext(d.Context(), "bash", "-c", d.isolated(d.display+" exec xdotool "+args)).Output()
	return strings.Fields(string(out)), err
}

// input moves the pointer or presses keys.
func (d desktopCase) input(args string) {
	d.Helper()
	if _, err := d.xdotool(args); err != nil {
		d.Fatalf("xdotool %.80s: %v", args, err)
	}
}

// awaitWindows waits until a search finds the given number of visible windows, and returns the ID of the first.
func (d desktopCase) awaitWindows(search string, want int) string {
	d.Helper()
	var found []string
	eventually(d.T, fmt.Sprintf("%d windows with %s", want, search), func() (err error) {
		if found, err = d.xdotool("search --onlyvisible " + search); err == nil && len(found) != want {
			return fmt.Errorf("found %v", found)
		}
		return err
	})
	return found[0]
}

func (d desktopCase) path(name string) string { return filepath.Join(d.home, name) }

func (d desktopCase) writeFile(name, text string) {
	if err := os.WriteFile(d.path(name), []byte(text), 0o755); err != nil {
		d.Fatal(err)
	}
}

// awaitFile waits until a file exists and contains a text. It repeats the input meanwhile, unless that is empty.
func (d desktopCase) awaitFile(name, text, input string) {
	d.Helper()
	eventually(d.T, fmt.Sprintf("%s to contain %q", name, text), func() error {
		if input != "" {
			d.input(input)
		}
		content, err := os.ReadFile(d.path(name))
		if err == nil && !strings.Contains(string(content), text) {
			return errNotYet
		}
		return err
	})
}

// pauseByRevoking revokes the seat, and returns the command that the message advises for resuming the program.
func (d desktopCase) pauseByRevoking(p *process, program *os.Process) (advice string) {
	d.Helper()
	d.revoke(p)
	eventually(d.T, "the advice", func() error {
		if !running(program) {
			d.Fatal("the program has exited instead of being paused")
		}
		if advice = regexp.MustCompile(`kill -CONT \d+`).FindString(p.stderr.String()); advice == "" {
			return errNotYet
		}
		return nil
	})
	d.await(paused, program)
	return advice
}

func (d desktopCase) waylandProgramSurvivesAPause() {
	d.startOnX11("exec weston --backend=x11-backend.so --use-pixman --shell=kiosk-shell.so --width=400 --height=300 " +
		"--socket=wayland --no-config --idle-time=0")
	d.input("windowfocus " + d.awaitWindows("--class Weston", 1) + " mousemove 200 150")
	eventually(d.T, "Weston's socket", func() error { _, err := os.Stat(d.path("wayland")); return err })

	p := d.start(`WAYLAND_DISPLAY=wayland exec $RUN -- sh -c 'echo $$; exec weston-terminal'`)
	terminal := d.program(p)
	d.awaitFile("ready", "", `type $'\ntouch ready\n'`)
	d.input("type 'echo unsaved work'")
	advice := d.pauseByRevoking(p, terminal)

	// Weston disconnects a program that has about 500 unread events.
	d.input(strings.Repeat("mousemove 150 150 sleep 0.015 mousemove 250 150 sleep 0.015 ", 500))
	d.await(paused, terminal)

	mustExec(d.T, "sh", "-c", advice)
	d.input(`type $' | tee saved\n'`)
	d.awaitFile("saved", "unsaved work", "")
}

// There is no window manager, so keys go to the window under the pointer, unless a menu holds the keyboard.
func (d desktopCase) pausedMenuDoesNotLockTheDesktop() {
	d.startOnX11("exec xev -geometry 200x200+780+50 -event keyboard -event button >events")
	d.awaitWindows("--name 'Event Tester'", 1)
	p := d.startOnX11(`exec $RUN -- sh -c 'echo $$; exec l3afpad'`)
	editor := d.program(p)
	d.input("mousemove --window " + d.awaitWindows("--class l3afpad", 1) + " 100 100 click 3")
	d.awaitWindows("--class l3afpad", 2)
	d.pauseByRevoking(p, editor)

	d.input("mousemove 880 150 key F5 key Escape")
	d.awaitFile("events", "F6", "key F6")
	d.awaitFile("events", "ButtonPress", "click 1")

	if strings.Contains(string(readAll(d, d.path("events"))), "F5") {
		d.Error("the menu did not hold the keyboard before Escape, so the test proves nothing")
	}
	d.await(paused, editor)
}

func (d desktopCase) pausedProgramGetsAtMostATenthOfTheTime() {
	p := d.startOnX11(`exec $RUN -- sh -c 'echo $$; while :; do :; done'`)
	program := d.program(p)
	cpuTime := func() (sum time.Duration) {
		const tick = 10 * time.Millisecond
		for _, field := range processStat(program.Pid)[11:13] { // utime and stime
			ticks, err := strconv.Atoi(field)
			if err != nil {
				d.Fatal(err)
			}
			sum += time.Duration(ticks) * tick
		}
		return sum
	}
	d.pauseByRevoking(p, program)

	began := time.Now()
	before := cpuTime()
	elapse(d.T, 20*time.Second)
	used := cpuTime() - before
	elapsed := time.Since(began)

	d.Logf("the program ran for %s of %s", used, elapsed)
	if used == 0 || used > elapsed/10 {
		d.Error("want more than nothing, and at most a tenth")
	}
}

// If notify-send finds a display but no session bus, it starts a bus as a daemon with dbus-launch.
func (d desktopCase) notificationLeavesNoProcessBehind() {
	if _, err := exec.LookPath("dbus-launch"); err != nil {
		d.Fatal(err)
	}
	notifySend, err := exec.LookPath("notify-send")
	if err != nil {
		d.Fatal(err)
	}
	d.writeFile("notify-send", "#!/bin/sh\n"+notifySend+` "$@"; echo "$@" >>notified`)

	other := runCase{d.T, d.cluster, d.feature + "-other"}
	p := d.startOnX11(`unset DBUS_SESSION_BUS_ADDRESS XDG_RUNTIME_DIR
		exec $RUN ` + other.feature + ` -- sh -c 'echo $$; until [ -e done ]; do sleep 0.1; done'`)
	program := d.program(p)
	supervisor := d.parent(program)
	advice := d.pauseByRevoking(p, program)
	d.awaitFile("notified", advice, "")
	other.wantSeats(1)

	mustExec(d.T, "sh", "-c", advice)
	d.writeFile("done", "")
	d.wantExit(p, 0)
	other.wantSeats(0)
	d.awaitExit(supervisor) // it inherits every daemon, and waits for it
}

// The job has also inherited the name of a display that does not exist on its host.
func (d desktopCase) jobWithItsOwnDisplayIsTerminated() {
	p := d.start(`WAYLAND_DISPLAY=submitter exec $RUN -- xvfb-run -a sh -c 'xprintidle >/dev/null && echo $$ && exec sleep 600'`)
	program := d.program(p)
	d.revoke(p)

	d.awaitExit(program)
	d.wantExit(p, 128+int(syscall.SIGTERM))
	wantWords(d.T, "stderr", p.stderr.String(), "an operator revoked it", "SIGTERM")
}

func (d desktopCase) displayOfALauncherCountsAsADesktop() {
	p := d.start(`exec $RUN -- sh -c '` + d.display + ` xev -event keyboard >events & echo $!; wait'`)
	program := d.program(p)
	window := d.awaitWindows("--name 'Event Tester'", 1)
	advice := d.pauseByRevoking(p, program)

	mustExec(d.T, "sh", "-c", advice)
	p.waitForStderr("resumed the command")
	d.awaitFile("events", "F6", "mousemove --window "+window+" 5 5 key F6")
}

func (d desktopCase) manualsExampleReportsIdleTime() {
	blocks := shellBlocks(sectionOf(d.T, "docs/use/run.md", "Report idle time"))
	if len(blocks) != 1 {
		d.Fatalf("the section has %d examples, want 1", len(blocks))
	}
	d.writeFile("cad", "#!/bin/sh\necho $$; exec xev >/dev/null")
	p := d.startOnX11(strings.Replace(blocks[0], "run cad", "run "+d.feature, 1) + "\necho returned $?")
	d.Cleanup(func() { p.signalJob(syscall.SIGKILL) }) // the loop runs as long as the display
	program := d.program(p)
	supervisor := d.parent(program)
	d.awaitFile(".last-input", "", "key F6")

	d.awaitSeats(0)
	for range 2 { // longer than a round of the loop
		d.wantSteady(working, program)
		d.wantSeats(0)
	}

	eventually(d.T, "the seat to come back", func() error {
		d.input("key F6")
		if d.seats() == 0 {
			return errNotYet
		}
		return nil
	})

	_ = program.Kill()
	d.wantLine(p, fmt.Sprint("returned ", 128+int(syscall.SIGKILL)))
	d.wantSeats(0)
	d.awaitExit(supervisor)
}
