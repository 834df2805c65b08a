package seats

import (
	"context"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/child"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// fakeJob is a command with its seats and its user, on virtual time. Tests with real processes are in package e2e.
type fakeJob struct {
	*testing.T
	pauser *pauser
	at     place
	loss   *client.Error
	said   []string

	stopped bool
	// ran is how long the command has run before runningSince.
	ran          time.Duration
	runningSince time.Time
	// stopTakes is how long the command runs on while it is being paused.
	stopTakes time.Duration
}

func (j *fakeJob) Pause(p *child.Pause) {
	time.Sleep(j.stopTakes)
	j.stopped, p.IDs = true, []int{1}
	j.ran += time.Since(j.runningSince)
}

func (j *fakeJob) Wake(p *child.Pause) *child.Pause {
	j.Resume(p)
	return &child.Pause{}
}

func (j *fakeJob) Resume(*child.Pause)       { j.stopped, j.runningSince = false, time.Now() }
func (j *fakeJob) Resumed(*child.Pause) bool { return !j.stopped }

func (j *fakeJob) missing() *client.Error          { return j.loss }
func (*fakeJob) inGrace() (string, time.Duration)  { return "", 0 }
func (*fakeJob) reacquireTogether(context.Context) {}
func (j *fakeJob) giveUp()                         { j.said = append(j.said, "terminated") }

func (j *fakeJob) place() place                  { return j.at }
func (j *fakeJob) tell(_ urgency, text string)   { j.said = append(j.said, text) }
func (*fakeJob) inShellForeground() bool         { return false }
func (*fakeJob) enableSignalKeys() func()        { return func() {} }
func (*fakeJob) howToResume(*child.Pause) string { return "ask" }

// withPausedJob runs a test with a job that has lost its seat a minute ago.
func withPausedJob(t *testing.T, at place, test func(*fakeJob)) {
	synctest.Test(t, func(t *testing.T) {
		j := &fakeJob{T: t, at: at, loss: &client.Error{Message: "the seat was lost"}, runningSince: time.Now()}
		j.pauser = &pauser{spec: &runSpec{Args: []string{"cad"}}, tree: j, seats: j, user: j, report: func(*child.Pause) {}}
		j.pauser.scheduleCheck()
		j.after(time.Minute, true, "paused the command")
		test(j)
	})
}

// after lets time pass, and checks whether the command is stopped, and what the user has been told meanwhile.
func (j *fakeJob) after(d time.Duration, stopped bool, messages ...string) {
	j.Helper()
	j.said = nil
	for end, over := time.After(d), false; !over; {
		select {
		case <-j.pauser.checkDue:
			j.pauser.check()
		case <-j.pauser.requestDue:
			j.pauser.decideRequest()
		case <-end:
			over = true
		}
	}

	matches := len(j.said) == len(messages)
	for i := 0; matches && i < len(messages); i++ {
		matches = strings.Contains(j.said[i], messages[i])
	}
	if j.stopped != stopped || !matches {
		j.Fatalf("after %s, stopped is %t and the messages are %q; want %t and %q", d, j.stopped, j.said, stopped, messages)
	}
}

func TestResumeLastsFiveMinutesWithAWarningAndCanBeRepeated(t *testing.T) {
	withPausedJob(t, place{terminal: true}, func(j *fakeJob) {
		for range 2 {
			end := time.Now().Add(5 * time.Minute).Format(time.TimeOnly)
			j.pauser.supervisorContinued()
			j.after(4*time.Minute-time.Second, false, "without a seat until "+end)
			j.after(2*time.Second, false, "will be paused at "+end)
			j.after(58*time.Second, false)
			j.after(2*time.Second, true, "paused the command")
			j.after(time.Hour-time.Second, true)
		}
	})
}

func TestResumeCanBeExtendedAfterItsWarning(t *testing.T) {
	withPausedJob(t, place{terminal: true}, func(j *fakeJob) {
		j.pauser.supervisorContinued()
		j.after(270*time.Second, false, "resumed", "will be paused")
		j.pauser.supervisorContinued()
		j.after(299*time.Second, false, "resumed", "will be paused")
		j.after(2*time.Second, true, "paused the command")
	})
}

func TestResumeDoesNotCoverALaterOutage(t *testing.T) {
	withPausedJob(t, place{terminal: true}, func(j *fakeJob) {
		j.pauser.supervisorContinued()
		j.after(time.Second, false, "resumed")
		loss := j.loss
		j.loss = nil
		j.after(time.Second, false, "the seat is back")

		j.loss = loss
		j.pauser.scheduleCheck()
		j.after(5*time.Second, true, "paused the command")
	})
}

func TestSIGTERMInAnOutageLeavesTimeToSaveAndCtrlCOnlyToExit(t *testing.T) {
	withPausedJob(t, place{}, func(j *fakeJob) {
		j.pauser.signaled(syscall.SIGINT)
		j.after(9*time.Second, false)
		j.after(2*time.Second, true, "paused the command")

		j.pauser.signaled(syscall.SIGTERM)
		j.after(299*time.Second, false, "will be paused")
		j.after(2*time.Second, true, "paused the command")
	})
}

func TestRevokedJobGetsNoSecondSIGTERMWhileItMayBeSaving(t *testing.T) {
	withPausedJob(t, place{}, func(j *fakeJob) {
		j.loss = nil
		j.after(time.Second, false, "the seat is back")
		j.pauser.signaled(syscall.SIGTERM)

		j.loss = &client.Error{Reason: lease.Reason(lease.ReleasedByAdmin.String()), Final: true}
		j.pauser.scheduleCheck()
		j.after(299*time.Second, false, "will be paused")
		j.after(2*time.Second, false, "sending SIGTERM", "terminated")
	})
}

func TestJobIsNotPausedWhileKillAfterLimitsItsTimeToSave(t *testing.T) {
	for _, killAfter := range []time.Duration{0, time.Minute} {
		withPausedJob(t, place{}, func(j *fakeJob) {
			loss := j.loss
			j.loss, j.pauser.spec.KillAfter = nil, killAfter
			j.after(time.Second, false, "the seat is back")
			j.pauser.signaled(syscall.SIGTERM)

			j.loss = loss
			j.pauser.scheduleCheck()
			if killAfter == 0 {
				j.after(time.Minute, true, "paused the command")
			} else {
				j.after(time.Minute, false)
			}
		})
	}
}

func TestPausedCommandGetsAtMostATenthOfTheTimeAndOnlyOnALinuxDesktop(t *testing.T) {
	for _, at := range []place{{}, {terminal: true}, {desktop: true}} {
		for _, stopTakes := range []time.Duration{0, 50 * time.Millisecond} {
			withPausedJob(t, at, func(j *fakeJob) {
				j.ran, j.stopTakes = 0, stopTakes
				j.after(time.Hour, true)

				wakes := at.desktop && runtime.GOOS == "linux"
				if share := j.ran.Hours(); share > 0.1001 || wakes != (share > 0) || wakes && share < 0.07 {
					j.Errorf("at %+v, the command ran for %s of an hour", at, j.ran)
				}
			})
		}
	}
}
