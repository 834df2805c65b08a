package cli

import "syscall"

// DieWithParent makes the kernel kill a child process when the thread that started the child exits. As a result,
// killing "seatkeeper dev" also kills its servers.
func DieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}

// EndWithParent makes the kernel send SIGTERM to a child when the thread that started it exits.
func EndWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }
