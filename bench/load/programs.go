package load

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// pollRenewals is how often a load process checks which programs have renewed their seats.
	// With many programs, it instead waits pollPerProgram for each, so that the checks use little CPU time.
	pollRenewals   = 100 * time.Millisecond
	pollPerProgram = 125 * time.Microsecond
	// exitAtOnce is how many simulated programs in one process exit at the same time. exitTime limits how long all
	// programs together may take to exit.
	exitAtOnce, exitTime = 64, 3 * time.Minute
)

// Program is a simulated program that holds one seat and renews its lease in the background. Each Program has a
// separate client and connection.
type Program interface {
	// Remaining returns how long the seat stays valid without another renewal.
	Remaining() time.Duration
	// Lost returns an error if the program has been without its seat at any time.
	Lost() error
	// Confirm renews the lease immediately, to verify that the cluster still holds the seat for this program.
	Confirm(ctx context.Context) error
	// Exit releases the seat and closes the connection.
	Exit(ctx context.Context)
}

// Scheduled is implemented by a Program that knows when it will send its next heartbeat.
type Scheduled interface {
	// UntilHeartbeat returns the time until the next heartbeat is due. The result is negative if it is overdue.
	UntilHeartbeat() time.Duration
}

// System starts simulated programs that use the system under test. The methods of System, Program and Caller must time
// out even if the context has no deadline. The methods should return a *Reasoned when they fail.
type System interface {
	// Start starts program i and returns once it holds a seat.
	Start(ctx context.Context, i int) (Program, error)
}

// Caller is implemented by a System that supports Fleet.Storm.
type Caller interface {
	// Request sends one request to the given address, as part of a connection storm.
	Request(ctx context.Context, i int, address string) error
}

// order is a task that a Fleet sends to one of its child processes. The process responds with an outcome.
type order struct {
	Do string
	// The process handles the programs or callers with the numbers First, First+Stride, First+2*Stride and so on, up to
	// Count-1.
	First, Stride, Count int
	Rate                 float64
	Warmup, Duration     time.Duration
	Address              string
}

const (
	doStarts, doStorm, doHold = "starts", "storm", "hold"
	doRenewals, doExit        = "renewals", "exit"
)

// outcome holds the latencies of successful operations and the error reasons of failed operations.
type outcome struct {
	mu        sync.Mutex
	Latencies []time.Duration
	Errors    map[string]int64
	// Example is the message of one of the errors.
	Example string
	// LongestDelay is the longest time from when a heartbeat was due until it had succeeded.
	LongestDelay time.Duration
}

func (o *outcome) note(took time.Duration, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil {
		o.Latencies = append(o.Latencies, took)
		return
	}
	reason := "error"
	if r, ok := errors.AsType[*Reasoned](err); ok {
		reason, err = r.Reason, r.Err
	}
	if o.Errors == nil {
		o.Errors, o.Example = map[string]int64{}, err.Error()
	}
	o.Errors[reason]++
}

// ServePrograms is the main function of a Fleet's child process. ServePrograms reads the settings that were given to
// StartFleet and passes them to open. The process then performs the tasks that the Fleet sends, until standard input
// (in) is closed.
func ServePrograms[S any](ctx context.Context, in io.Reader, out io.Writer, open func(S) (System, error)) error {
	orders, outcomes := json.NewDecoder(in), json.NewEncoder(out)
	var settings S
	if err := orders.Decode(&settings); err != nil {
		return err
	}
	system, err := open(settings)
	if err != nil {
		return err
	}
	p := &programs{system: system}
	for {
		var o order
		if err := orders.Decode(&o); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		result := &outcome{}
		switch o.Do {
		case doStarts:
			p.starts(ctx, o, result)
		case doStorm:
			caller, ok := system.(Caller)
			if !ok {
				return errors.New("this system does not support a connection storm")
			}
			storm(ctx, caller, o, result)
		case doHold:
			p.hold(ctx, o, result)
		case doRenewals:
			p.renewals(ctx, o, result)
		case doExit:
			p.exit(ctx, result)
		}
		if err := outcomes.Encode(result); err != nil {
			return err
		}
	}
}

// programs holds the simulated programs of one child process.
type programs struct {
	system  System
	mu      sync.Mutex
	holders []Program
}

// repeat calls do in a closed loop. The function do returns the latency of its operation. Successes count only within
// the measured period, but every failure counts.
func repeat(ctx context.Context, o order, result *outcome, do func(i int) (time.Duration, error)) {
	from := time.Now().Add(o.Warmup)
	until := from.Add(o.Duration)
	var wg sync.WaitGroup
	for first := o.First; first < o.Count; first += o.Stride {
		wg.Go(func() {
			for i := first; ctx.Err() == nil && time.Now().Before(until); i++ {
				took, err := do(i)
				if now := time.Now(); err != nil || now.After(from) && now.Before(until) {
					result.note(took, err)
				}
			}
		})
	}
	wg.Wait()
}

func (p *programs) starts(ctx context.Context, o order, result *outcome) {
	repeat(ctx, o, result, func(i int) (time.Duration, error) {
		began := time.Now()
		program, err := p.system.Start(ctx, i)
		took := time.Since(began)
		if err == nil {
			program.Exit(ctx)
		}
		return took, err
	})
}

func storm(ctx context.Context, caller Caller, o order, result *outcome) {
	repeat(ctx, o, result, func(i int) (time.Duration, error) {
		began := time.Now()
		err := caller.Request(ctx, i, o.Address)
		return time.Since(began), err
	})
}

// hold starts programs at a fixed rate and keeps them running.
func (p *programs) hold(ctx context.Context, o order, result *outcome) {
	began := time.Now()
	var wg sync.WaitGroup
	defer wg.Wait()
	for i := o.First; i < o.Count; i += o.Stride {
		due := began.Add(time.Duration(float64(i) / o.Rate * float64(time.Second)))
		if !Sleep(ctx, time.Until(due)) {
			return
		}
		wg.Go(func() {
			program, err := p.system.Start(ctx, i)
			result.note(time.Since(due), err)
			if err == nil {
				p.mu.Lock()
				defer p.mu.Unlock()
				p.holders = append(p.holders, program)
			}
		})
	}
}

// renewals waits until every program has renewed its lease, and records how long each renewal took. A later lease
// deadline indicates a renewal.
func (p *programs) renewals(ctx context.Context, o order, result *outcome) {
	began := time.Now()
	// Overestimate the old deadline by reading the clock after Remaining. The loop below underestimates the new
	// deadline by reading the clock first, so a delay between the two calls is never mistaken for a renewal.
	waiting, due := map[Program]time.Time{}, map[Program]time.Time{}
	for _, h := range p.holders {
		if s, ok := h.(Scheduled); ok {
			due[h] = time.Now().Add(s.UntilHeartbeat())
		}
		remaining := h.Remaining()
		waiting[h] = time.Now().Add(remaining + pollRenewals)
	}
	for len(waiting) > 0 && time.Since(began) < o.Duration && Sleep(ctx, max(pollRenewals, time.Duration(len(waiting))*pollPerProgram)) {
		for h, deadline := range waiting {
			now := time.Now()
			if err := h.Lost(); err != nil {
				result.note(0, err)
			} else if remaining := h.Remaining(); remaining > 0 && now.Add(remaining).After(deadline) {
				result.note(now.Sub(began), nil)
				if at, ok := due[h]; ok {
					result.LongestDelay = max(result.LongestDelay, now.Sub(at))
				}
			} else {
				continue
			}
			delete(waiting, h)
		}
	}
	for range waiting {
		result.note(0, &Reasoned{Reason: "not_renewed", Err: errors.New("the seat was not renewed in time")})
	}
}

// exit checks that each program still has its seat, and then stops the program.
func (p *programs) exit(ctx context.Context, result *outcome) {
	ctx, cancel := context.WithTimeout(ctx, exitTime)
	defer cancel()
	var next atomic.Int64
	var wg sync.WaitGroup
	for range exitAtOnce {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(p.holders); i = int(next.Add(1)) - 1 {
				h, began := p.holders[i], time.Now()
				err := h.Confirm(ctx)
				if lost := h.Lost(); lost != nil {
					err = lost
				}
				h.Exit(ctx)
				result.note(time.Since(began), err)
			}
		})
	}
	wg.Wait()
	p.holders = nil
}

// Sleep waits for d. The result is false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	return ctx.Err() == nil
}
