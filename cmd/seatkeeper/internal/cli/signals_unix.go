//go:build unix

package cli

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

var (
	// StopSignals shut down a server or a dev cluster gracefully.
	StopSignals = []os.Signal{syscall.SIGINT, syscall.SIGTERM}
	// ReloadSignals make a server reload its config file.
	ReloadSignals = []os.Signal{syscall.SIGHUP}
	// PassedSignals are forwarded to the child process of "seatkeeper run".
	PassedSignals = []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGXCPU, syscall.SIGWINCH}
	TerminateSignal os.Signal = syscall.SIGTERM
)

// MayBeFromTerminal reports whether a terminal can have sent the signal to this process group. That requires a signal
// that terminals generate, and the group must be in the foreground.
func MayBeFromTerminal(s os.Signal) bool {
	switch s {
	case syscall.SIGINT, syscall.SIGQUIT, syscall.SIGWINCH:
		return InForeground()
	}
	return false
}

// InForeground reports whether this process is in the foreground of a terminal.
func InForeground() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer tty.Close()
	foreground, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && foreground == unix.Getpgrp()
}

// EndsProcess reports whether the signal's default action is to terminate the process.
func EndsProcess(s os.Signal) bool { return s != syscall.SIGWINCH }

// DieOf terminates this process with a signal that it has caught. A shell stops its script after Ctrl-C only if the
// running command dies of the signal. DieOf returns if the signal cannot terminate this process.
func DieOf(s syscall.Signal) {
	if os.Getpid() == 1 || !restoreDefaultAction(s) { // the kernel discards signals that PID 1 does not handle
		return
	}
	_ = syscall.Kill(os.Getpid(), s)
	time.Sleep(time.Second) // the signal may be delivered to another thread
}
