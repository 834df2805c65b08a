//go:build unix

package child

import (
	"os/exec"
	"syscall"
)

// CancelWithChildren sets up a command so that cancellation kills its whole process group. Killing only a shell would
// leave the shell's subprocesses running.
func CancelWithChildren(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
