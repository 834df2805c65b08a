package dev

import (
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack is the same as TimerSlackNSec in deploy/systemd/seatkeeper.service. A comment in that file explains the
// value.
const timerSlack = 4 * time.Millisecond

// setTimerSlack sets the calling thread's timer slack, so that the next server it starts inherits the value. The
// caller must be locked to its OS thread.
func setTimerSlack() (undo func()) {
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0) // if this fails, the server is only slower
	return func() { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, 0, 0, 0, 0) } // 0 restores the thread's default
}
