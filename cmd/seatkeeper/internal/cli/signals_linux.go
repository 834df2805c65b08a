package cli

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// restoreDefaultAction makes a signal terminate this process, and reports whether it succeeded. signal.Reset is not
// enough, because the Go runtime then ignores SIGUSR1 and SIGALRM, and prints all stacks on SIGQUIT.
func restoreDefaultAction(s syscall.Signal) bool {
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // a core dump could overwrite that of the child process
	const sigsetSize = 8
	var action [4]uint64 // a zeroed struct sigaction means SIG_DFL
	_, _, errno := unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(&action)), 0, sigsetSize, 0, 0)
	return errno == 0
}
