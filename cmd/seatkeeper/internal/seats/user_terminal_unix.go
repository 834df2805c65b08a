//go:build unix

package seats

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/charmbracelet/x/term"
	"golang.org/x/sys/unix"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/child"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// leftBehind holds the ways to the user that a supervisor would lose by detaching.
type leftBehind struct {
	terminal *os.File    // nil if there was none
	pipe     os.FileInfo // nil unless stderr was a pipe
}

func leaveBehind() (left leftBehind) {
	if tty, err := os.OpenFile("/dev/tty", os.O_WRONLY, 0); err == nil {
		left.terminal = tty
		closeWithSession(tty)
	}
	if info, err := os.Stderr.Stat(); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
		left.pipe = info
	}
	return left
}

func (left leftBehind) log(line string) {
	if left.pipe != nil {
		writeToCommandsPipe(left.pipe, line)
	}
}

// withTerminal calls use with the terminal from which the command was started, even if its input and output are redirected. It
// returns false if there is none, or if it has been closed.
func (u *user) withTerminal(use func(*os.File)) bool {
	tty := u.leftBehind().terminal
	if tty == nil {
		var err error
		if tty, err = os.OpenFile("/dev/tty", os.O_WRONLY, 0); err != nil {
			return false
		}
		defer tty.Close()
	}

	if !cli.IsTerminal(tty) {
		return false
	}
	use(tty)
	return true
}

// writeToTerminal writes a text, unless that would stop a job in the background with SIGTTOU.
func writeToTerminal(tty *os.File, text string) {
	mode, err := term.GetState(tty.Fd())
	if err == nil && (mode.Lflag&syscall.TOSTOP == 0 || cli.InForeground()) {
		fmt.Fprint(tty, text)
	}
}

// resumesByHand is false, because the user asks the supervisor to resume the command.
const resumesByHand = false

// notifyContinued makes a channel receive SIGCONT.
func notifyContinued(c chan<- os.Signal) { signal.Notify(c, syscall.SIGCONT) }

// inShellForeground reports whether this is the foreground job of a shell, which the user can suspend and continue. The shell
// leads the session, or descends from its leader. A nested "run" does not count, because the outer one continues it too.
func (*user) inShellForeground() bool {
	session, _ := unix.Getsid(0)
	return cli.InForeground() && syscall.Getpgrp() != session && os.Getenv(sessionVariable) == ""
}

// howToResume returns the advice for a pause. Without a pause, it says how to extend a resume.
func (u *user) howToResume(pause *child.Pause) string {
	advice := fmt.Sprintf("run `kill -CONT %d` in any shell", os.Getpid())
	signalKeys := false
	changeTerminal(func(mode *term.State) bool {
		signalKeys = mode.Lflag&syscall.ISIG != 0
		return false
	})
	if pause != nil && !pause.HasJobs && signalKeys && u.inShellForeground() {
		advice += ", or press Ctrl-Z and enter `fg`"
	}
	return advice
}

// enableSignalKeys makes Ctrl-C and Ctrl-Z work in a terminal that the paused command has put into raw mode.
func (*user) enableSignalKeys() (restore func()) {
	var before, during term.State
	if !changeTerminal(func(mode *term.State) bool {
		before = *mode
		mode.Lflag |= syscall.ISIG
		during = *mode
		return during != before
	}) {
		return func() {}
	}

	return func() {
		changeTerminal(func(mode *term.State) bool {
			unchanged := *mode == during // a command that was resumed by hand may already have set another mode
			*mode = before
			return unchanged
		})
	}
}

// changeTerminal sets the mode of the job's terminal if change returns true, and reports whether it did. It does nothing
// in the background, where the terminal belongs to another job and the change would stop this one with SIGTTOU.
func changeTerminal(change func(*term.State) bool) bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer tty.Close()

	mode, err := term.GetState(tty.Fd())
	return err == nil && cli.InForeground() && change(mode) && term.SetState(tty.Fd(), mode) == nil
}
