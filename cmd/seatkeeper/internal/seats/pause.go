package seats

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/child"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

const (
	checkSeatsEvery = 500 * time.Millisecond
	// signalTime is how long a command without a seat may run after a signal such as Ctrl-C, so that it can exit.
	signalTime = 10 * time.Second
	// resumeTime is how long a command without a seat may run so that its work can be saved. The user is warned resumeWarning
	// before the end.
	resumeTime    = 5 * time.Minute
	resumeWarning = time.Minute

	// On a Linux desktop, a paused command runs for wakeTime in every wakeEvery. A Wayland compositor disconnects a program that
	// does not read its events, and under X11, a program with an open menu holds the keyboard and the pointer.
	wakeTime  = 20 * time.Millisecond
	wakeEvery = 250 * time.Millisecond
	// A wake that takes longer is followed by restFactor times as much rest, so that the command gets at most a tenth of the
	// time. maxRest keeps one very late wake from costing the command its display.
	restFactor = 9
	maxRest    = time.Second
)

// pauser implements --on-lost=pause. It polls while a seat is in doubt. Only the supervisor's main goroutine may use it.
type pauser struct {
	spec  *runSpec
	tree  pausableTree
	seats watchedSeats
	user  audience
	// report tells "run" which processes are paused.
	report func(*child.Pause)

	// checkDue fires when check must be called, and requestDue when decideRequest must be. Each is nil otherwise.
	checkDue, requestDue <-chan time.Time
	// jobContinuedAt is when a process of the job other than the supervisor was last found to have been continued.
	jobContinuedAt time.Time
	// savesUntil is until when the command may be saving its work after SIGTERM. A second SIGTERM could end that,
	// and so could --kill-after during a pause.
	savesUntil time.Time
	outage
}

// outage is the state of a command whose seat is in doubt or lost.
type outage struct {
	// announced is true once the user has been warned, or told of the pause.
	announced bool
	lostAt    time.Time

	// pause is nil while the command runs. endPause undoes what accompanies it.
	pause    *child.Pause
	endPause func()

	// runsUntil is when the command may be paused again. warnAt is when the user must be warned of that, or zero.
	runsUntil, warnAt time.Time
	// resumedAt is when the user was last told of a resume.
	resumedAt time.Time

	// terminatedAt is when the command got SIGTERM instead of a pause.
	terminatedAt time.Time
	survived     bool
}

// pausableTree is the part of a child.Tree that a pauser uses.
type pausableTree interface {
	Pause(*child.Pause)
	Wake(*child.Pause) (next *child.Pause)
	Resume(*child.Pause)
	Resumed(*child.Pause) bool
}

// watchedSeats is the part of heldSeats that a pauser uses.
type watchedSeats interface {
	missing() *client.Error
	inGrace() (feature string, left time.Duration)
	reacquireTogether(context.Context)
	giveUp()
}

// audience is the part of a user that a pauser uses.
type audience interface {
	place() place
	tell(urgency, string)
	inShellForeground() bool
	enableSignalKeys() (restore func())
	howToResume(*child.Pause) string
}

// scheduleCheck is called when a lease has changed. The delay lets a heartbeat or a borrowed seat repair the lease first.
func (p *pauser) scheduleCheck() {
	if p.checkDue == nil {
		p.checkDue = time.After(checkSeatsEvery)
	}
}

// check warns the user, or pauses, resumes or terminates the command, as the state of its seats requires.
func (p *pauser) check() {
	p.checkDue = nil
	loss := p.seats.missing()
	feature, left := p.seats.inGrace()
	if loss == nil && (feature == "" || !p.lostAt.IsZero()) {
		p.endOutage()
	}

	switch {
	case loss != nil:
		p.enforce(loss)
	case feature == "":
		return
	case !p.announced:
		p.announced = true
		p.warn("cannot renew the seat of "+feature+", so the command will be paused", time.Now().Add(left+retakeTimeout), "")
	}
	p.scheduleCheck()
}

// warn announces a pause.
func (p *pauser) warn(text string, at time.Time, advice string) {
	text += " at " + at.Format(time.TimeOnly)
	if p.user.place().attended() {
		text += ". Save your work" + advice
	}
	p.user.tell(urgent, text)
}

func (p *pauser) endOutage() {
	switch {
	case p.resume():
		p.user.tell(routine, "the seat is back; resumed the command")
	case p.announced:
		p.user.tell(routine, "the seat is back, so the command will not be paused")
	case p.lostAt.IsZero():
		return // a recent signal still protects the command
	}
	p.outage = outage{}
}

// enforce handles a command that lacks a seat.
func (p *pauser) enforce(loss *client.Error) {
	now := time.Now()
	p.lostAt = cmp.Or(p.lostAt, now)
	switch {
	case !p.terminatedAt.IsZero():
		p.reportSurvival()
	case now.Before(p.runsUntil):
		p.warnOfEnd()
	case now.Before(p.savesUntil) && (isPermanent(loss) || p.spec.KillAfter > 0):
		p.letRun(time.Until(p.savesUntil))
	case isPermanent(loss) && !p.user.place().attended():
		p.terminatedAt = now
		p.user.tell(urgent, "sending SIGTERM to the command, because "+loss.Message+", and nobody could resume the command after a pause")
		p.seats.giveUp()
	case p.pause != nil:
		p.keepPaused()
	case loss.Final, string(loss.Reason) == lease.ReleasedRequeued.String(), now.Sub(p.lostAt) >= retakeTimeout:
		p.beginPause(loss)
	}
}

func (p *pauser) reportSurvival() {
	if !p.survived && p.spec.KillAfter == 0 && time.Since(p.terminatedAt) >= signalTime {
		p.survived = true
		p.user.tell(urgent, "the command has not exited after SIGTERM, and keeps running without a seat; to kill such a command, use --kill-after")
	}
}

func (p *pauser) warnOfEnd() {
	if p.warnAt.IsZero() || time.Now().Before(p.warnAt) {
		return
	}
	p.warnAt, p.resumedAt = time.Time{}, time.Time{}
	p.announced = true

	advice := p.user.howToResume(nil)
	if advice != "" {
		advice = ", or " + advice + " for more time"
	}
	p.warn("the command still has no seat, so it will be paused", p.runsUntil, advice)
}

func (p *pauser) beginPause(loss *client.Error) {
	pause := &child.Pause{}
	p.tree.Pause(pause)
	if len(pause.IDs)+len(pause.Running) == 0 {
		return
	}
	p.report(pause)

	ctx, cancel := context.WithCancel(context.Background())
	go p.seats.reacquireTogether(ctx)
	restoreTerminal := func() {}
	if !p.wakes() { // a command that wakes reads its keys itself
		restoreTerminal = p.user.enableSignalKeys()
	}
	p.pause, p.announced = pause, true
	p.endPause = func() {
		cancel()
		restoreTerminal()
	}

	p.user.tell(urgent, p.describePause(loss))
}

func (p *pauser) describePause(loss *client.Error) string {
	command, running := p.spec.Args[0], nameProcesses(p.pause.Running)
	if len(p.pause.IDs) == 0 {
		return fmt.Sprintf("%s, but the command %s keeps running, because these processes cannot be paused: %s", loss.Message, command, running)
	}

	if running != "" {
		command += ", except for " + running
	}
	return fmt.Sprintf("paused the command %s, because %s. To resume it for %.0f minutes and save your work, %s",
		command, loss.Message, resumeTime.Minutes(), p.user.howToResume(p.pause))
}

func (p *pauser) wakes() bool { return runtime.GOOS == "linux" && p.user.place().desktop }

// keepPaused stops the processes that somebody else has continued, and wakes a command that has a desktop.
func (p *pauser) keepPaused() {
	before := p.pause.IDs
	if p.tree.Resumed(p.pause) {
		if resumesByHand {
			p.grantResume()
			return
		}
		p.jobContinued()
		p.tree.Pause(p.pause)
	}

	if p.wakes() {
		woken := time.Now()
		p.pause = p.tree.Wake(p.pause)
		time.Sleep(wakeTime)
		p.tree.Pause(p.pause)
		p.checkDue = time.After(min(max(wakeEvery-wakeTime, restFactor*time.Since(woken)), maxRest))
	}
	if !slices.Equal(before, p.pause.IDs) {
		p.report(p.pause)
	}
}

// resume ends the pause, and reports whether it had stopped anything.
func (p *pauser) resume() bool {
	pause := p.pause
	if pause == nil {
		return false
	}
	p.endPause()
	p.tree.Resume(pause)
	p.pause = nil
	p.report(&child.Pause{})
	return len(pause.IDs) > 0
}

// letRun ends the pause, and begins no other one for the given time.
func (p *pauser) letRun(d time.Duration) {
	p.resume()
	until := time.Now().Add(d)
	if until.Before(p.runsUntil) {
		return
	}
	p.runsUntil = until
	if d > resumeWarning {
		p.warnAt = until.Add(-resumeWarning)
	}
}

// signaled lets the command act on a signal that asks it to exit. SIGTERM in an outage gives it as long as a resume does,
// because a batch job saves its work then.
func (p *pauser) signaled(s syscall.Signal) {
	if s == syscall.SIGTERM {
		p.savesUntil = time.Now().Add(resumeTime)
	}
	if feature, _ := p.seats.inGrace(); s == syscall.SIGTERM && (feature != "" || p.seats.missing() != nil) {
		p.letRun(resumeTime)
	} else {
		p.letRun(signalTime)
	}
}

// supervisorContinued is called when the supervisor has received SIGCONT. That may be a request to resume the command.
func (p *pauser) supervisorContinued() {
	if p.requestDue == nil && (p.pause != nil || !p.lostAt.IsZero() && time.Now().Before(p.runsUntil)) {
		p.requestDue = time.After(signalSpread)
	}
}

func (p *pauser) jobContinued() { p.jobContinuedAt = time.Now() }

// decideRequest resumes the command if only the supervisor was continued, or if the user has entered "fg". A scheduler that
// continues the whole job makes no request.
func (p *pauser) decideRequest() {
	p.requestDue = nil
	wholeJob := time.Since(p.jobContinuedAt) < duplicateWindow || p.pause != nil && p.tree.Resumed(p.pause)
	if !p.lostAt.IsZero() && p.terminatedAt.IsZero() && (!wholeJob || p.user.inShellForeground()) {
		p.grantResume()
	}
}

func (p *pauser) grantResume() {
	p.letRun(resumeTime)
	if time.Since(p.resumedAt) >= resumeWarning { // an outer "run" that wakes this one sends SIGCONT several times a second
		p.resumedAt = time.Now()
		p.user.tell(routine, "resumed the command without a seat until "+p.runsUntil.Format(time.TimeOnly)+", so that you can save your work")
	}
}
