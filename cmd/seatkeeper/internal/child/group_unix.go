//go:build unix

package child

import (
	"os/exec"
	"syscall"
)

// CancelWithChildren ends what a shell has started too, or each try would leave a process behind.
func CancelWithChildren(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
