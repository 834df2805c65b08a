package load

import (
	"context"
	"math"
	"math/rand/v2"
	"sync"
	"time"
)

// Arrive calls do rate times per second for the duration d, at random times, as independent programs would. Each call
// has its own goroutine, so a slow response never delays a later call. The arguments of do are the number of the call and
// the time at which it was due. Arrive returns when all calls have returned.
func Arrive(ctx context.Context, rate float64, d time.Duration, do func(i int, due time.Time)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	due := time.Now()
	until := due.Add(d)
	calls := int(math.Round(rate * d.Seconds()))
	for i := range calls {
		// Draw the earliest of the remaining calls, which are distributed uniformly over the remaining time.
		share := 1 - math.Pow(rand.Float64(), 1/float64(calls-i))
		due = due.Add(time.Duration(share * float64(until.Sub(due))))
		if !Sleep(ctx, time.Until(due)) {
			return
		}
		at := due
		wg.Go(func() { do(i, at) })
	}
}

// Tally collects the results of calls that Arrive starts. A Tally is safe for concurrent use.
type Tally struct {
	mu    sync.Mutex
	meter *Meter
}

// NewTally returns an empty Tally.
func NewTally() *Tally { return &Tally{meter: newMeter(time.Time{}, time.Time{})} }

// Note records a call that was due at the given time and has just returned.
func (t *Tally) Note(due time.Time, err error) {
	took := time.Since(due)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.meter.units = 1
	t.meter.record(took, err)
}

// Row summarizes the calls of a step.
func (t *Tally) Row(s Step) Row {
	t.mu.Lock()
	defer t.mu.Unlock()
	return rows(s, []*Meter{t.meter})[0]
}
