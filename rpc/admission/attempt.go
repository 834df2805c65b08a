package admission

import (
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// Attempt is the state of a request that may have to wait for admission. A request that was retried too early is first
// delayed until its Retry-After time. The request may then have to wait in the admission queue. An Attempt needs no
// goroutine, so hundreds of requests on one stream can wait cheaply.
type Attempt struct {
	pass *Pass
	// wake signals that Step should be called. The callback runs under the gate's lock or from a timer, so it must not
	// block or call the gate.
	wake func()

	mu    sync.Mutex // a wake-up can arrive while the previous step is still running
	timer *time.Timer
	held  bool    // the request is held back until its client may retry
	w     *waiter // the request's entry in the admission queue
	over  bool
}

// NewAttempt prepares an admission attempt. The attempt runs the wake callback when Step should be called. The
// callback must not block.
func (p *Pass) NewAttempt(wake func()) *Attempt { return &Attempt{pass: p, wake: wake} }

// Begin starts the attempt. Like Step, Begin reports whether the attempt is over, and returns an error if the request
// was refused.
func (a *Attempt) Begin() (known bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.over {
		return false, nil
	}
	adm := a.pass.gate
	if a.pass.Class != wire.Keeping && !a.pass.ranBefore {
		if wait := adm.holdTime(a.pass); wait > 0 {
			if !adm.addHeld(a.pass, 1) {
				return a.end(adm.refuse(a.pass, "held"))
			}
			a.held = true
			a.timer = time.AfterFunc(wait, a.wake)
			return false, nil
		}
	}
	return a.enqueue()
}

func (a *Attempt) enqueue() (known bool, err error) {
	adm := a.pass.gate
	w, limit := adm.enterOrQueue(a.pass, a.wake)
	switch {
	case limit != "":
		return a.end(adm.refuse(a.pass, limit))
	case w == nil:
		return a.end(nil)
	}
	a.w = w
	a.timer = time.AfterFunc(adm.wait, a.wake)
	return false, nil
}

// Step continues the attempt after a wake-up. It reports whether the attempt is over. If the attempt is over and the
// error is nil, the request was admitted.
func (a *Attempt) Step() (known bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	adm := a.pass.gate
	switch {
	case a.over:
		return false, nil // an earlier wake-up already finished the attempt
	case a.held:
		a.held = false
		adm.addHeld(a.pass, -1)
		return a.enqueue()
	}
	a.timer.Stop()
	switch adm.outcome(a.pass, a.w) {
	case admitted:
		return a.end(nil)
	case evicted:
		return a.end(adm.refuse(a.pass, "client"))
	}
	return a.end(adm.refuse(a.pass, "wait"))
}

func (a *Attempt) end(err error) (bool, error) {
	a.over = true
	return true, err
}

// Abandon cancels the attempt and releases anything that it holds.
func (a *Attempt) Abandon() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.over {
		return
	}
	a.over = true
	if a.timer == nil {
		return // Begin has not been called
	}
	a.timer.Stop()
	if a.held {
		a.pass.gate.addHeld(a.pass, -1)
		return
	}
	if a.pass.gate.outcome(a.pass, a.w) == admitted {
		a.pass.Leave()
	}
}
