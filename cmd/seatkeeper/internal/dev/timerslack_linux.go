package dev

import (
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack is TimerSlackNSec of deploy/systemd/seatkeeper.service, which says why.
const timerSlack = 4 * time.Millisecond

// lendTimerSlack gives the calling thread the slack, for the server that it starts next. The
// calling goroutine is locked to its thread.
func lendTimerSlack() (undo func()) {
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0) // without it the server is only slower
	return func() { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, 0, 0, 0, 0) } // 0: the thread's default
}
