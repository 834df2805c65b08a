package load

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// MaxClients limits the number of concurrent workers, because each worker has about 100 KiB of histograms.
	MaxClients = 20_000
	// MaxRate limits a fixed request rate. Above MaxRate, the load generator itself would be the bottleneck.
	MaxRate = 5_000_000
	// drainTime is how long operations that are in flight at the end of a step may take to finish.
	drainTime = 15 * time.Second
)

// Step is one period of load.
type Step struct {
	// Name is the name of the resulting row.
	Name string
	// Clients is the number of concurrent workers.
	Clients int
	// The step runs for Warmup without recording results, and is then measured for Duration.
	Warmup, Duration time.Duration
	// Rate is the fixed total number of operations to start per second (open loop). If Rate is 0, each client starts an
	// operation when its previous operation finishes (closed loop).
	Rate float64
	// Progress, if not nil, counts completed operations, including those in the warm-up.
	Progress *atomic.Int64
}

func (s Step) validate() error {
	switch {
	case s.Clients < 1 || s.Clients > MaxClients:
		return fmt.Errorf("invalid number of clients (%d): use 1 to %d", s.Clients, MaxClients)
	case s.Duration <= 0 || s.Warmup < 0:
		return fmt.Errorf("invalid duration (%s) or warm-up (%s): the duration must be positive, and the warm-up must not be negative", s.Duration, s.Warmup)
	case s.Rate < 0 || s.Rate > MaxRate:
		return fmt.Errorf("invalid rate %g: use 0 to %d operations per second", s.Rate, MaxRate)
	}
	return nil
}

// Worker is one client. A Worker's methods are never called concurrently.
type Worker interface {
	// Do performs one operation. Do may use the Meter to time named parts of the operation, or to count the operation
	// as several units of work. Errors are counted by reason. Only an error created by Fatal stops the step.
	Do(ctx context.Context, m *Meter) error
	// Close releases the worker's resources. The context remains valid after the measurement has ended.
	Close(ctx context.Context)
}

// Maker creates one client of a load step.
type Maker func(ctx context.Context, i int) (Worker, error)

// Fatal wraps an error so that it stops the load step.
func Fatal(err error) error { return &fatal{err} }

type fatal struct{ error }

func (f *fatal) Unwrap() error { return f.error }

// Reasoned is an error with a reason code, which the report uses to group errors. A Reasoned error can also make the
// worker back off.
type Reasoned struct {
	Reason string
	// Pause is how long the worker waits before its next operation.
	Pause time.Duration
	Err   error
}

func (r *Reasoned) Error() string { return fmt.Sprintf("%s: %v", r.Reason, r.Err) }
func (r *Reasoned) Unwrap() error { return r.Err }

// Run generates load for one Step. Run returns a row for the whole operation, followed by a row for each part that was
// timed with Meter.Part. Workers are created beforehand, so that opening sessions and connections is not measured.
func Run(ctx context.Context, s Step, makeWorker Maker) ([]Row, error) {
	if err := s.validate(); err != nil {
		return nil, err
	}
	workers, err := makeAll(ctx, s.Clients, makeWorker)
	defer closeAll(ctx, workers)
	if err != nil {
		return nil, err
	}
	r := &running{step: s, begin: time.Now().Add(time.Millisecond)}
	r.from = r.begin.Add(s.Warmup)
	r.until = r.from.Add(s.Duration)
	// Operations that are in flight when the measurement ends may finish, but their results are not counted.
	ctx, cancel := context.WithDeadlineCause(ctx, r.until.Add(drainTime), errors.New("the step is over"))
	defer cancel()
	r.stop = cancel
	meters := make([]*Meter, len(workers))
	var wg sync.WaitGroup
	for i, w := range workers {
		meters[i] = newMeter(r.from, r.until)
		wg.Go(func() { r.work(ctx, w, meters[i], i) })
	}
	wg.Wait()
	if err := r.failed(); err != nil {
		return nil, err
	}
	return rows(s, meters), nil
}

// makeAll creates the workers in parallel, because opening a session costs an fsync.
func makeAll(ctx context.Context, n int, makeWorker Maker) ([]Worker, error) {
	const atOnce = 32
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	made := make([]Worker, n)
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(atOnce, n) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				w, err := makeWorker(ctx, i)
				if err != nil {
					cancel(fmt.Errorf("client %d: %w", i, err))
					return
				}
				made[i] = w
			}
		})
	}
	wg.Wait()
	return made, context.Cause(ctx)
}

func closeAll(ctx context.Context, workers []Worker) {
	const atOnce = 32
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTime)
	defer cancel()
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(atOnce, len(workers)) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(workers); i = int(next.Add(1)) - 1 {
				if workers[i] != nil {
					workers[i].Close(ctx)
				}
			}
		})
	}
	wg.Wait()
}

// running is the state of a step in progress.
type running struct {
	step               Step
	begin, from, until time.Time
	stop               context.CancelFunc
	mu                 sync.Mutex
	err                error
}

func (r *running) failed() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

func (r *running) fail(err error) {
	r.mu.Lock()
	if r.err == nil {
		r.err = err
	}
	r.mu.Unlock()
	r.stop()
}

// work runs one worker until the step ends.
func (r *running) work(ctx context.Context, w Worker, m *Meter, i int) {
	schedule := newSchedule(r.step, r.begin, i)
	for {
		intended, ok := schedule.next(r.until)
		if !ok {
			return
		}
		if !waitUntil(ctx, intended, r.until) {
			m.unsent += schedule.left(r.until)
			return
		}
		start := time.Now()
		if r.step.Rate > 0 {
			if !start.Before(r.until) {
				m.unsent += schedule.left(r.until)
				return
			}
			start = intended
		}
		m.start, m.units = start, 1
		err := w.Do(ctx, m)
		if ctx.Err() != nil && err != nil {
			r.interrupted(ctx)
			return
		}
		if r.step.Progress != nil {
			r.step.Progress.Add(m.units)
		}
		m.ended(time.Now(), err)
		var f *fatal
		if errors.As(err, &f) {
			r.fail(f.error)
			return
		}
		var reasoned *Reasoned
		if errors.As(err, &reasoned) && reasoned.Pause > 0 {
			if !waitUntil(ctx, time.Now().Add(reasoned.Pause), r.until) {
				m.unsent += schedule.left(r.until)
				return
			}
		}
	}
}

// interrupted records the context's cause as an error if the context was canceled before the measurement ended.
func (r *running) interrupted(ctx context.Context) {
	if time.Now().Before(r.until) {
		r.fail(context.Cause(ctx))
	}
}

// schedule computes the start times of one client's operations.
type schedule struct {
	at    time.Time
	every time.Duration // interval between operations; 0 in a closed loop
}

// newSchedule staggers the start times of the clients, so that the clients do not all send at once.
func newSchedule(s Step, begin time.Time, i int) *schedule {
	if s.Rate == 0 {
		return &schedule{at: begin}
	}
	every := time.Duration(float64(s.Clients) / s.Rate * float64(time.Second))
	return &schedule{at: begin.Add(every * time.Duration(i) / time.Duration(s.Clients)), every: every}
}

// next returns the start time of the next operation, or false if the step has ended.
func (s *schedule) next(until time.Time) (time.Time, bool) {
	if s.every == 0 {
		now := time.Now()
		if now.Before(s.at) {
			return s.at, true
		}
		return now, now.Before(until)
	}
	at := s.at
	s.at = at.Add(s.every)
	return at, at.Before(until)
}

// left counts the operations that were scheduled but never started, including the current operation. left is called
// once, when the worker stops.
func (s *schedule) left(until time.Time) int64 {
	if s.every == 0 {
		return 0
	}
	n := int64(1)
	if s.at.Before(until) {
		n += int64((until.Sub(s.at) + s.every - 1) / s.every)
	}
	return n
}

// waitUntil waits until the given time. The result is false if the measurement ends or ctx is done first.
func waitUntil(ctx context.Context, t, until time.Time) bool {
	d := time.Until(t)
	if d <= 0 {
		return ctx.Err() == nil
	}
	timer := time.NewTimer(min(d, time.Until(until)))
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return t.Before(until)
	}
}
