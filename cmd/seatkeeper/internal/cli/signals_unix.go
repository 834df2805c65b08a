//go:build unix

package cli

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

var (
	// StopSignals shut down a server or a dev cluster gracefully.
	StopSignals = []os.Signal{syscall.SIGINT, syscall.SIGTERM}
	// ReloadSignals make a server reload its config file.
	ReloadSignals = []os.Signal{syscall.SIGHUP}
	// PassedSignals are forwarded to the child process of "seatkeeper run".
	PassedSignals = []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH}
	TerminateSignal os.Signal = syscall.SIGTERM
)

// FromTerminal reports whether a signal probably came from the terminal, which also sends the signal to the child
// process. If a signal from the terminal were also forwarded, the child would receive it twice. Many programs exit
// immediately on a second interrupt.
func FromTerminal(s os.Signal) bool {
	switch s {
	case syscall.SIGINT, syscall.SIGQUIT, syscall.SIGWINCH:
	default:
		return false
	}
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer tty.Close()
	foreground, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && foreground == unix.Getpgrp()
}

// SignalOf returns the number of the signal that terminated a process, or false if the process exited normally.
func SignalOf(p *os.ProcessState) (int, bool) {
	status, ok := p.Sys().(syscall.WaitStatus)
	if !ok || !status.Signaled() {
		return 0, false
	}
	return int(status.Signal()), true
}

// EndsProcess reports whether the signal's default action is to terminate the process.
func EndsProcess(s os.Signal) bool { return s != syscall.SIGWINCH }

func SignalNumber(s os.Signal) int {
	n, _ := s.(syscall.Signal)
	return int(n)
}
