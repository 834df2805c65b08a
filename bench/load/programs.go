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
	pollRenewals = 100 * time.Millisecond
	// exitAtOnce is how many programs of a load process exit at the same time, and exitTime limits how long all
	// of them may take.
	exitAtOnce, exitTime = 16, 3 * time.Minute
)

// Program is a simulated program that holds one seat with its own client and connection, and renews it in the
// background.
type Program interface {
	// Remaining returns how long the seat stays valid without another renewal.
	Remaining() time.Duration
	// Lost returns an error if the program has been without its seat at any time.
	Lost() error
	// Confirm renews the seat now, which proves that the cluster still holds it for this program.
	Confirm(ctx context.Context) error
	// Exit releases the seat and closes the connection.
	Exit(ctx context.Context)
}

// System is the client side of the system under test, as a load process uses it. Its methods, and those of Program
// and Caller, must time out on their own. They should return a *Reasoned when they fail.
type System interface {
	// Start starts program i and returns once it holds a seat.
	Start(ctx context.Context, i int) (Program, error)
}

// Caller is implemented by a System that supports Fleet.Storm.
type Caller interface {
	// Request makes one request of a connection storm to the given address.
	Request(ctx context.Context, i int, address string) error
}

// order is a message from a Fleet to one of its load processes, which responds with an outcome.
type order struct {
	Do string
	// The process handles the programs or callers First, First+Stride and so on, below Count.
	First, Stride, Count int
	Rate                 float64
	Warmup, Duration     time.Duration
	Address              string
}

const (
	doStarts, doStorm, doHold = "starts", "storm", "hold"
	doRenewals, doExit        = "renewals", "exit"
)

// outcome holds the latencies of the operations that succeeded, and the reasons of those that failed.
type outcome struct {
	mu        sync.Mutex
	Latencies []time.Duration
	Errors    map[string]int64
	// Example is the message of one of the errors.
	Example string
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

// ServePrograms is the main function of a load process. It reads the settings that were given to StartFleet, passes
// them to open, and then follows the Fleet's orders until in is closed.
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

// programs is the state of a load process.
type programs struct {
	system  System
	mu      sync.Mutex
	holders []Program
}

// repeat runs a closed loop. do returns the latency of its operation. Successes count only within the measured
// period, but every failure counts.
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

// hold starts programs in an open loop and keeps them running.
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

// renewals waits until each holder's deadline has moved, and records how long that took.
func (p *programs) renewals(ctx context.Context, o order, result *outcome) {
	began := time.Now()
	// Reading the clock after Remaining here, and before it below, ensures that a delay between the two calls is
	// never mistaken for a renewal.
	waiting := map[Program]time.Time{}
	for _, h := range p.holders {
		remaining := h.Remaining()
		waiting[h] = time.Now().Add(remaining + pollRenewals)
	}
	for len(waiting) > 0 && time.Since(began) < o.Duration && Sleep(ctx, pollRenewals) {
		for h, deadline := range waiting {
			now := time.Now()
			if err := h.Lost(); err != nil {
				result.note(0, err)
			} else if remaining := h.Remaining(); remaining > 0 && now.Add(remaining).After(deadline) {
				result.note(now.Sub(began), nil)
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

// exit checks that each holder still has its seat, and then ends it.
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

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	return ctx.Err() == nil
}
