package cli

import "syscall"

// DieWithParent makes the kernel kill a child when the thread that started it exits, so that killing "seatkeeper dev"
// leaves no servers running.
func DieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}

// EndWithParent makes the kernel send SIGTERM to a child when the thread that started it exits.
func EndWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }
