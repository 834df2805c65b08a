package admission

import (
	"sync"
	"time"
)

// Attempt is the way of a request that may have to wait: held back, then in the line. It needs no
// goroutine, so a stream can have hundreds.
type Attempt struct {
	t *Ticket
	// wake says that step is to be called; it is called under the admission's lock and by
	// timers, so it must neither block nor call the admission.
	wake func()

	mu    sync.Mutex // a wake may come while the step before is still being made
	timer *time.Timer
	held  bool    // until its client may come back
	w     *waiter // its place in the line
	over  bool
}

// NewAttempt prepares an attempt. wake asks for the next Step; it must not block.
func (t *Ticket) NewAttempt(wake func()) *Attempt { return &Attempt{t: t, wake: wake} }

// Begin makes the first step.
func (a *Attempt) Begin() (known bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.over {
		return false, nil
	}
	adm := a.t.gate
	if a.t.Class != Keeping && !a.t.again {
		if wait := adm.holdTime(a.t); wait > 0 {
			if !adm.holdMore(a.t, 1) {
				return a.end(adm.refuse(a.t, "held"))
			}
			a.held = true
			a.timer = time.AfterFunc(wait, a.wake)
			return false, nil
		}
	}
	return a.joinLine()
}

func (a *Attempt) joinLine() (known bool, err error) {
	adm := a.t.gate
	w, limit := adm.enterOrQueue(a.t, a.wake)
	switch {
	case limit != "":
		return a.end(adm.refuse(a.t, limit))
	case w == nil:
		return a.end(nil)
	}
	a.w = w
	a.timer = time.AfterFunc(adm.wait, a.wake)
	return false, nil
}

// Step goes on after a wake. known is true when err is the answer: nil is inside.
func (a *Attempt) Step() (known bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	adm := a.t.gate
	switch {
	case a.over:
		return false, nil // the other cause of waking was faster
	case a.held:
		a.held = false
		adm.holdMore(a.t, -1)
		return a.joinLine()
	}
	a.timer.Stop()
	switch adm.outcome(a.t, a.w) {
	case admitted:
		return a.end(nil)
	case pushedOut:
		return a.end(adm.refuse(a.t, "client"))
	}
	return a.end(adm.refuse(a.t, "wait"))
}

func (a *Attempt) end(err error) (bool, error) {
	a.over = true
	return true, err
}

// Abandon ends the way of a request that nobody waits for any more.
func (a *Attempt) Abandon() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.over {
		return
	}
	a.over = true
	if a.timer == nil {
		return // it has not begun
	}
	a.timer.Stop()
	if a.held {
		a.t.gate.holdMore(a.t, -1)
		return
	}
	if a.t.gate.outcome(a.t, a.w) == admitted {
		a.t.Leave()
	}
}
