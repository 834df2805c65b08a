//go:build unix

package seats

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"github.com/charmbracelet/x/term"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// notifyTimeout limits the program that shows a notification, because the seats stay checked out while it runs.
const notifyTimeout = 5 * time.Second

// hasTerminal reports whether the job has a controlling terminal, even if its input and output are redirected.
func hasTerminal() bool {
	tty, err := os.Open("/dev/tty")
	return err == nil && tty.Close() == nil
}

// enableSignalKeys makes Ctrl-C and Ctrl-Z work in a terminal that the paused command has put into raw mode.
func enableSignalKeys() (restore func()) {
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

func hasDesktop() bool {
	var console syscall.Stat_t // on macOS, it belongs to the user who is logged in
	if runtime.GOOS == "darwin" && syscall.Stat("/dev/console", &console) == nil && int(console.Uid) == os.Getuid() && console.Uid != 0 {
		return true
	}
	return os.Getenv("DISPLAY") != "" || os.Getenv("WAYLAND_DISPLAY") != ""
}

// notifyDesktop shows a notification, if the desktop has a program for that.
func notifyDesktop(text string) {
	args := []string{"notify-send", "--urgency=critical", "Seatkeeper", text}
	if runtime.GOOS == "darwin" {
		args = []string{"osascript", "-e", "on run argv", "-e", `display notification (item 1 of argv) with title "Seatkeeper"`, "-e", "end run", text}
	}
	ctx, cancel := context.WithTimeout(context.Background(), notifyTimeout)
	defer cancel()
	_ = exec.CommandContext(ctx, args[0], args[1:]...).Run()
}

func howToResume(pid int) string {
	if hasTerminal() {
		return fmt.Sprintf("press Ctrl-Z and enter `fg`, or run `kill -CONT %d` in another terminal", pid)
	}
	return fmt.Sprintf("run `kill -CONT %d`", pid)
}
