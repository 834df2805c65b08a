//go:build unix

package notify

import (
	"os/exec"
	"syscall"
)

// cancelWithChildren ends what a shell has started too, or each try would leave a process behind.
func cancelWithChildren(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
