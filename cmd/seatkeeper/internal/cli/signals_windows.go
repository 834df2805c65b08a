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

func FromTerminal(os.Signal) bool { return true }

func SignalOf(*os.ProcessState) (int, bool) { return 0, false }

func EndsProcess(os.Signal) bool { return true }

// SignalNumber always returns the number of SIGINT, the only signal that a Windows console sends.
func SignalNumber(os.Signal) int { return 2 }
