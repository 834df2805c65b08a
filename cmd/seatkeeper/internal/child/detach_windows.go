package child

import (
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"golang.org/x/sys/windows"
)

// StartWithFiles starts a command that inherits the given files, and appends their handles to its arguments.
func StartWithFiles(cmd *exec.Cmd, files ...*os.File) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{}
	for _, f := range files {
		handle := f.Fd()
		if err := windows.SetHandleInformation(windows.Handle(handle), windows.HANDLE_FLAG_INHERIT, windows.HANDLE_FLAG_INHERIT); err != nil {
			return err
		}
		cmd.SysProcAttr.AdditionalInheritedHandles = append(cmd.SysProcAttr.AdditionalInheritedHandles, syscall.Handle(handle))
		cmd.Args = append(cmd.Args, strconv.FormatUint(uint64(handle), 10))
	}
	return cmd.Start()
}

// PassedFile returns a file that StartWithFiles passed to this process. Child processes do not inherit the file.
func PassedFile(handle uintptr) *os.File {
	syscall.CloseOnExec(syscall.Handle(handle))
	return os.NewFile(handle, "pipe")
}

// Detach disconnects this process from its caller, so that it can keep running in the background. The process closes
// its standard handles, so that a reader of the caller's pipes sees their end. It also leaves the console, because
// closing the console window would terminate it.
func Detach() {
	for _, f := range []*os.File{os.Stdin, os.Stdout, os.Stderr} {
		_ = f.Close()
	}
	_, _, _ = windows.NewLazySystemDLL("kernel32.dll").NewProc("FreeConsole").Call()
}
