//go:build unix

package mirror

import (
	"os/exec"
	"syscall"
)

// endWithChildren keeps a script whose lmstat hangs from leaving one behind with each attempt.
func endWithChildren(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
