package server

import (
	"syscall"
	"time"
)

// Without timer slack, the Go runtime's monitor thread wakes every 20 µs after each disk sync. The slack is harmless,
// because a node's timers last tens of milliseconds, and its shorter waits end when a message arrives.
const timerSlack = 4 * time.Millisecond

// setTimerSlack lets the kernel delay the timers of all threads. It has no effect in a build with cgo, which only makes
// the server slower.
func setTimerSlack() {
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
}
