//go:build unix

package child

import (
	"os/exec"
	"syscall"
)

// CancelWithChildren makes canceling cmd kill its whole process group. Otherwise each canceled shell command would
// leave its subprocesses running.
func CancelWithChildren(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
