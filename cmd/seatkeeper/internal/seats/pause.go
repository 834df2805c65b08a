package seats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/child"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// This file implements --on-lost=pause. The supervisor polls while a seat is lost, because a blocked stderr delays leaseChanged.

const (
	checkSeatsEvery = 500 * time.Millisecond
	// signalTime is how long a command without a seat may run after a signal such as Ctrl-C, so that it can exit.
	signalTime = 10 * time.Second
)

// outage is the state of a command that lacks a seat. It is zero while the command has all of its seats.
type outage struct {
	since time.Time
	// pause is nil while the command runs.
	pause *child.Pause
	// endPause undoes what accompanies the pause.
	endPause func()
	// suspensions watches for suspensions during the pause.
	suspensions *suspensionWatch
	// resumedByUser is true if the user has resumed the command, which then runs for the rest of the outage.
	resumedByUser bool
}

// tickWhileLost sends ticks while the lease is lost, and one more when it is valid again.
func tickWhileLost(l *client.Lease, ticks chan<- struct{}) {
	for {
		<-l.Lost()
		for valid := false; !valid; ticks <- struct{}{} {
			time.Sleep(checkSeatsEvery)
			valid = l.Valid()
		}
	}
}

// checkSeats pauses, resumes or terminates the command, as the state of its seats requires.
func (s *supervisor) checkSeats() {
	o, loss := &s.outage, s.seats.missing()
	if loss == nil {
		if s.resume() {
			s.seats.say("resumed the command")
		}
		*o = outage{}
		return
	}

	o.since = cmp.Or(o.since, time.Now())
	switch {
	case s.terminatedBy == syscall.SIGTERM: // let the command clean up
	case isPermanent(loss) && !hasTerminal() && !hasDesktop():
		s.seats.say("sending SIGTERM to the command, because " + loss.Message + ", and nobody could resume the command after a pause")
		s.seats.giveUp()
	case o.pause != nil:
		if s.tree.Resumed(o.pause) {
			s.resume()
			// A batch scheduler that has suspended the job continues all of its processes, including the paused ones.
			o.resumedByUser = hasTerminal() || !o.suspensions.justResumed()
			s.seats.say("the command was resumed and is running without a seat")
		}
	case o.resumedByUser, time.Since(s.interruptedAt) < signalTime:
	case loss.Final, time.Since(o.since) >= retakeTimeout:
		s.pause(loss)
	}
}

func (s *supervisor) pause(loss *client.Error) {
	pause := s.tree.Pause()
	if pause.PID == 0 {
		return
	}
	s.link.report(runReport{Pause: pause})

	ctx, cancel := context.WithCancel(context.Background())
	if leases := s.seats.leases; len(leases) > 1 {
		go s.seats.session.ReacquireTogether(ctx, leases...)
	}
	restoreTerminal := enableSignalKeys()
	s.outage.pause = pause
	s.outage.suspensions = watchSuspensions(ctx, client.SystemClock)
	s.outage.endPause = func() {
		cancel()
		restoreTerminal()
	}

	text := fmt.Sprintf("paused the command %s, because %s. To resume it and save your work, %s", s.spec.Args[0], loss.Message, howToResume(pause.PID))
	s.seats.say(text)
	if !cli.IsTerminal(os.Stderr) && hasDesktop() {
		go notifyDesktop("Seatkeeper has " + cli.OneLine(text))
	}
}

// resume ends the pause, and reports whether there was one.
func (s *supervisor) resume() bool {
	if s.outage.pause == nil {
		return false
	}
	s.outage.endPause()
	s.outage.pause.Resume()
	s.outage.pause = nil
	s.link.report(runReport{Pause: &child.Pause{}})
	return true
}

// missing returns the loss of a seat that the command needs, or nil. It prefers a permanent loss. A seat that was
// reclaimed as idle is not needed until the user is active again, which a paused command could not report.
func (h *heldSeats) missing() (worst *client.Error) {
	for _, l := range h.leases {
		loss, lost := errors.AsType[*client.Error](l.Err())
		if !lost {
			continue
		}
		_, wanted := h.wantedBack.Load(l.ID())
		idle := string(loss.Reason) == lease.ReleasedTimeout.String() && h.spec.IdleFile != "" && !wanted
		if !idle && (worst == nil || wasReleased(worst) || isPermanent(loss)) {
			worst = loss
		}
	}
	return worst
}

// wasReleased reports whether a seat was released during a pause, only because another one was lost.
func wasReleased(loss *client.Error) bool {
	return string(loss.Reason) == lease.ReleasedNormal.String()
}

// isPermanent reports whether a seat will never come back, because an operator revoked it or another run took it over.
func isPermanent(loss *client.Error) bool {
	return loss.Final && (string(loss.Reason) == lease.ReleasedByAdmin.String() || loss.Reason == lease.Reason(offline.Revoked) || loss.Reason == lease.Fenced)
}
