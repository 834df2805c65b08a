package seats

import (
	"fmt"
	"os"

	"golang.org/x/sys/windows"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/child"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// leftBehind is empty, because a supervisor that has detached reaches only the desktop.
type leftBehind struct{}

func leaveBehind() leftBehind { return leftBehind{} }

func (leftBehind) log(string) {}

// withTerminal calls use with the console from which the command was started. It returns false if there is none.
func (*user) withTerminal(use func(*os.File)) bool {
	if !cli.IsTerminal(os.Stdin) && !cli.IsTerminal(os.Stderr) {
		return false // a service may have a console that nobody sees
	}
	if console, err := os.OpenFile("CONOUT$", os.O_RDWR, 0); err == nil {
		defer console.Close()
		use(console)
	}
	return true
}

func writeToTerminal(console *os.File, text string) { fmt.Fprint(console, text) }

// resumesByHand is true, because Windows has no signal with which the user could ask the supervisor.
const resumesByHand = true

func notifyContinued(chan<- os.Signal) {}

func (*user) inShellForeground() bool { return false }

// enableSignalKeys makes Ctrl-C work in a console in which the paused command reads it as a character.
func (*user) enableSignalKeys() (restore func()) {
	console := windows.Handle(os.Stdin.Fd())
	var before uint32
	if windows.GetConsoleMode(console, &before) != nil || before&windows.ENABLE_PROCESSED_INPUT != 0 {
		return func() {}
	}
	during := before | windows.ENABLE_PROCESSED_INPUT
	_ = windows.SetConsoleMode(console, during)

	return func() {
		var mode uint32 // a command that was resumed by hand may already have set another mode
		if windows.GetConsoleMode(console, &mode) == nil && mode == during {
			_ = windows.SetConsoleMode(console, before)
		}
	}
}

// hasDesktop reports whether this process is outside session 0, in which services run.
func hasDesktop(bool) bool {
	var session uint32
	return windows.ProcessIdToSessionId(windows.GetCurrentProcessId(), &session) == nil && session != 0
}

// notify shows an urgent message in a box, and returns when the user has closed it. A box is too intrusive for other messages.
func (*user) notify(level urgency, text string) {
	if level != urgent {
		return
	}
	body, _ := windows.UTF16PtrFromString(text)
	_, _ = windows.MessageBox(0, body, windows.StringToUTF16Ptr("Seatkeeper"), windows.MB_ICONWARNING|windows.MB_TOPMOST)
}

// howToResume returns the advice for a pause. Only a paused command can be resumed, so it returns "" without one.
func (*user) howToResume(pause *child.Pause) string {
	if pause == nil {
		return ""
	}
	return fmt.Sprintf("open Resource Monitor (resmon.exe), right-click the process with PID %d and choose Resume Process", pause.PID)
}
