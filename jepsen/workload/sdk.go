package workload

import (
	"context"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// application is a program that uses SDK sessions as documented. The SDK sends the heartbeats, and the
// application polls its leases to record which of them the SDK considers valid.
type application struct {
	w *worker
	c *client.Client
	s *client.Session

	mu       sync.Mutex
	leases   []*client.Lease
	believed map[*client.Lease]int64 // the last recorded deadline of each lease
}

// sampleEvery is how often the application polls its leases. Polling can record a renewal up to one interval late, but
// never early.
const sampleEvery = 100 * time.Millisecond

func newApplication(w *worker) (*application, error) {
	c, err := client.New(sdkConfig(w.place, w.cfg.Addresses))
	return newApplicationOf(w, c), err
}

// newApplicationOf returns an application whose SDK client may be shared with other applications.
func newApplicationOf(w *worker, c *client.Client) *application {
	return &application{w: w, c: c, believed: map[*client.Lease]int64{}}
}

// open opens the session. If a state file is named, the session is saved to that file and resumed from it.
func (a *application) open(ctx context.Context, file string) error {
	cfg := sessionOf(a.w.name)
	cfg.StateFile = file
	s, err := a.c.OpenSession(ctx, cfg)
	if err != nil {
		return err
	}
	a.s = s
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leases = s.Leases()
	return nil
}

// sessionOf returns the identity of a worker's sessions.
func sessionOf(name string) (cfg client.SessionConfig) {
	cfg.InstanceID = name
	cfg.Principal.User, cfg.Principal.Host = spelling(name, firstSpelling(name))
	return cfg
}

// sample records the current state of all leases.
func (a *application) sample() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, l := range a.leases {
		a.note(l)
	}
}

// note records that a lease was extended or lost early. The caller holds mu.
func (a *application) note(l *client.Lease) {
	at := a.w.rec.Now()
	until := at + int64(l.Remaining())
	before := a.believed[l]
	const slack = int64(time.Millisecond) // the two clocks are not read at the same instant
	switch {
	case until > before+slack && until > at:
		a.believed[l] = until
		a.w.recording.observe(history.FBelieve, a.s.ID().String(), &history.Believe{Lease: heldOf(l), At: a.w.rec.Now(), Until: until})
	case until == at && before > at+slack:
		// The cluster revoked the lease at some point since the last sample. Record the loss at the time of the
		// previous sample, when the lease was last known to be valid.
		delete(a.believed, l)
		a.w.recording.observe(history.FLost, a.s.ID().String(), &history.Lost{ID: uint64(l.ID()), Token: uint64(l.Token()), At: at - int64(sampleEvery), Cause: string(l.Reason())})
	}
}

func heldOf(l *client.Lease) history.Lease {
	return history.Lease{ID: uint64(l.ID()), Handle: uint64(l.Handle()), Feature: l.Feature(), Version: l.Version(), Count: l.Count(),
		Seats: l.Seats(), Token: uint64(l.Token())}
}

// endBelief records that the application has stopped using a lease. Call endBelief before sending a request
// that releases the lease.
func (a *application) endBelief(l *client.Lease, cause string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.note(l)
	for i, x := range a.leases {
		if x == l {
			a.leases = append(a.leases[:i:i], a.leases[i+1:]...)
			break
		}
	}
	if at := a.w.rec.Now(); a.believed[l] > at {
		a.w.recording.observe(history.FLost, a.s.ID().String(), &history.Lost{ID: uint64(l.ID()), Token: uint64(l.Token()), At: at, Cause: cause})
	}
	delete(a.believed, l)
}

func (a *application) op(f history.F, value any) history.Op {
	return history.Op{F: f, Value: value, Request: a.w.recording.newRequest(), Session: a.s.ID().String(), Incarnation: a.s.Incarnation()}
}

func (a *application) checkout(ctx context.Context, feature string) (granted bool) {
	return a.checkoutWait(ctx, 0, feature)
}

func (a *application) checkoutWait(ctx context.Context, wait time.Duration, feature string) (granted bool) {
	p := sessionOf(a.w.name).Principal
	ask := history.Checkout{Items: []history.Item{{Feature: feature, Count: 1}}, User: p.User, Host: p.Host, WaitMS: wait.Milliseconds()}
	var got []*client.Lease
	a.w.recording.do(a.op(history.FCheckout, &ask), func() outcome {
		var err error
		got, err = a.s.CheckoutWait(ctx, wait, client.Item{Feature: feature, Count: 1})
		if err != nil {
			return outcome{err: err, session: a.s.ID().String()}
		}
		answer := ask
		answer.Result = history.Granted
		for _, l := range got {
			answer.Leases = append(answer.Leases, heldOf(l))
		}
		return outcome{value: &answer, session: a.s.ID().String()}
	})
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, l := range got {
		a.leases = append(a.leases, l)
		a.note(l)
	}
	return len(got) > 0
}

func (a *application) checkin(ctx context.Context, l *client.Lease) {
	a.endBelief(l, history.CauseReleased)
	ask := history.Checkin{Refs: []history.Ref{{ID: uint64(l.ID()), Token: uint64(l.Token())}}}
	a.w.recording.do(a.op(history.FCheckin, &ask), func() outcome {
		if err := l.CheckIn(ctx); err != nil {
			return outcome{err: err}
		}
		got := ask
		got.Result = history.Done
		return outcome{value: &got}
	})
}

// forget drops the leases that are permanently lost.
func (a *application) forget() {
	a.mu.Lock()
	defer a.mu.Unlock()
	kept := a.leases[:0]
	for _, l := range a.leases {
		a.note(l)
		if l.Valid() || l.Reason() == "missed_heartbeat" {
			kept = append(kept, l)
			continue
		}
		delete(a.believed, l)
	}
	a.leases = kept
}

func (a *application) hold() []*client.Lease {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]*client.Lease(nil), a.leases...)
}

// watch polls the application's leases until the returned function is called.
func (a *application) watch() (stop func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		t := time.NewTicker(sampleEvery)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				a.sample()
			case <-done:
				return
			}
		}
	}()
	return func() { close(done); <-ended }
}

// close closes the session gracefully and records the operation.
func (a *application) close(ctx context.Context) error {
	for _, l := range a.hold() {
		a.endBelief(l, history.CauseReleased)
	}
	ask := history.Checkin{Close: true}
	o := a.w.recording.do(a.op(history.FCheckin, &ask), func() outcome {
		if err := a.s.Close(ctx); err != nil {
			return outcome{err: err}
		}
		got := ask
		got.Result = history.Done
		return outcome{value: &got}
	})
	return o.err
}

// crash simulates a killed application, which sends no check-in or other request.
func (a *application) crash() {
	for _, l := range a.hold() {
		a.endBelief(l, history.CauseCrashed)
	}
	dead, cancel := context.WithCancel(context.Background())
	cancel()
	_ = a.c.Close(dead)
}

// runSDK is a worker that checks seats out and in, and lets the SDK manage its session.
func runSDK(ctx context.Context, w *worker) error {
	a, err := newApplication(w)
	if err != nil {
		return err
	}
	return a.run(ctx)
}

func (a *application) run(ctx context.Context) error {
	w := a.w
	if err := a.open(ctx, ""); err != nil {
		return err
	}
	stop := a.watch()
	defer stop()
	for ctx.Err() == nil {
		w.think(ctx)
		if w.control.Mode() == Closing {
			return a.close(ctx)
		}
		w.newStorm()
		if w.control.Mode() == Load {
			w.sdkStep(ctx, a)
		}
	}
	a.crash()
	return nil
}

func (w *worker) sdkStep(ctx context.Context, a *application) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	a.forget()
	held := a.hold()
	switch k := w.rng.IntN(100); {
	case k < 55 && len(held) < maxHeld:
		// Skip features that are already held. The SDK would share the existing lease locally and send no
		// request, so there would be no operation to record.
		f := w.feature()
		if !slices.ContainsFunc(held, func(l *client.Lease) bool { return l.Feature() == f }) {
			if granted := a.checkout(ctx, f); !granted && w.rng.IntN(2) == 0 {
				w.retryUntil(ctx, func() bool { return a.checkout(ctx, f) })
			}
		}
	case k < 95 && len(held) > 0:
		a.checkin(ctx, held[w.rng.IntN(len(held))])
	}
}

// runCrash is an application that repeatedly crashes while it holds seats. The application restarts immediately, during
// the grace period, or after its leases have expired.
func runCrash(ctx context.Context, w *worker) error {
	file := filepath.Join(w.cfg.Dir, w.name+".json")
	for ctx.Err() == nil {
		ended, err := w.runUntilCrash(ctx, file)
		if ended || err != nil {
			return err
		}
		if w.control.Mode() == Load {
			pauses := []time.Duration{0, 100 * time.Millisecond, time.Second, 3 * time.Second, 8 * time.Second}
			Sleep(ctx, pauses[w.rng.IntN(len(pauses))])
		}
	}
	return nil
}

// runUntilCrash runs the application once. The first result is true if the application must not be restarted.
func (w *worker) runUntilCrash(ctx context.Context, file string) (ended bool, err error) {
	a, err := newApplication(w)
	if err != nil {
		return true, err
	}
	if err := a.resumeSession(ctx, file); err != nil {
		a.crash()
		return w.control.Mode() == Closing && ctx.Err() != nil, nil
	}
	stop := a.watch()
	defer stop()
	for range 2 + w.rng.IntN(8) {
		w.think(ctx)
		if ctx.Err() != nil || w.control.Mode() == Closing {
			break
		}
		if w.control.Mode() == Load {
			w.sdkStep(ctx, a)
		}
	}
	for w.control.Mode() == Quiet && ctx.Err() == nil {
		w.waitBriefly(ctx, time.Second)
	}
	if w.control.Mode() == Closing {
		return true, a.close(ctx)
	}
	a.crash()
	return false, nil
}

// resumeSession opens the session from its state file, and records the leases that it resumed.
func (a *application) resumeSession(ctx context.Context, file string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := a.open(ctx, file); err != nil {
		return err
	}
	a.sample()
	return nil
}
