package seats

import (
	"context"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/sleep"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

const (
	// suspensionTick is how often a suspensionWatch reads the clock. A gap of minSuspension or more is a suspension.
	suspensionTick = 500 * time.Millisecond
	minSuspension  = 1500 * time.Millisecond
	// resumedFor is how long after a suspension a lost seat is blamed on that suspension.
	resumedFor = 5 * time.Second
)

// suspensionWatch notices that this process was stopped, or that the machine was asleep.
type suspensionWatch struct {
	clock func() client.Instant

	mu           sync.Mutex
	last         client.Instant // the last reading of the clock
	resumedUntil client.Instant
}

// watchSuspensions reads the clock until ctx is done. The clock must keep running while the machine is asleep.
func watchSuspensions(ctx context.Context, clock func() client.Instant) *suspensionWatch {
	now := clock()
	w := &suspensionWatch{clock: clock, last: now, resumedUntil: now}
	go func() {
		for ; ctx.Err() == nil; sleep.For(ctx, suspensionTick) {
			w.justResumed()
		}
	}()
	return w
}

// justResumed reports whether a suspension has ended within the last resumedFor.
func (w *suspensionWatch) justResumed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.clock()
	if time.Duration(now-w.last) >= minSuspension {
		w.resumedUntil = now + client.Instant(resumedFor)
	}
	w.last = now
	return now < w.resumedUntil
}
