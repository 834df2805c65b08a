package seats

import (
	"fmt"
	"os"

	"golang.org/x/sys/windows"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

func hasTerminal() bool { return cli.IsTerminal(os.Stdin) || cli.IsTerminal(os.Stderr) }

// enableSignalKeys makes Ctrl-C work in a console in which the paused command reads it as a character.
func enableSignalKeys() (restore func()) {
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
func hasDesktop() bool {
	var session uint32
	return windows.ProcessIdToSessionId(windows.GetCurrentProcessId(), &session) == nil && session != 0
}

// notifyDesktop shows a message box, and returns when the user has closed it.
func notifyDesktop(text string) {
	body, _ := windows.UTF16PtrFromString(text)
	_, _ = windows.MessageBox(0, body, windows.StringToUTF16Ptr("Seatkeeper"), windows.MB_ICONWARNING|windows.MB_TOPMOST)
}

func howToResume(pid int) string {
	return fmt.Sprintf("open Resource Monitor (resmon.exe), right-click the process with PID %d and choose Resume Process", pid)
}
