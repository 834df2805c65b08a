package cli

import (
	"os"
	"syscall"
)

// Windows has only Ctrl-C and Ctrl-Break, and the console delivers both to all of its processes.
var (
	StopSignals               = []os.Signal{os.Interrupt, syscall.SIGTERM}
	ReloadSignals             = []os.Signal{}
	PassedSignals             = []os.Signal{os.Interrupt}
	TerminateSignal os.Signal = os.Kill
)

func MayBeFromTerminal(os.Signal) bool { return true }

func EndsProcess(os.Signal) bool { return true }

// DieOf does nothing, because a Windows process has only an exit code.
func DieOf(syscall.Signal) {}
