package bench

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// These constants select how heartbeats are sent.
const (
	FormUnary       = "unary"        // one call renews one session
	FormStream      = "stream"       // each client has a stream with many renewals in flight
	FormBatch       = "batch"        // one call renews many sessions
	FormStreamBatch = "stream-batch" // each client has a stream of batched renewals
)

// Forms lists all ways of sending heartbeats, in the order in which they are reported.
var Forms = []string{FormUnary, FormStream, FormBatch, FormStreamBatch}

const (
	// DefaultWindow is the number of messages in flight on a stream in a closed loop. This number is enough to fill the
	// leader's batches, and is below the server's limit per stream.
	DefaultWindow = 64
	// DefaultPerMessage is about how many sessions an agent on a large host renews at once.
	DefaultPerMessage = 100
	// MaxPerMessage is the server's limit on sessions per message.
	MaxPerMessage = 4096
	// openers is the number of goroutines that open sessions in parallel.
	openers = 64
)

// Heartbeat measures renewals, which are replicated like checkouts. Each session holds one lease.
type Heartbeat struct {
	// Clients lists the numbers of concurrent clients to measure, in order.
	Clients []int
	// Sessions is the minimum number of sessions to open. The benchmark opens more if the clients need them. The
	// sessions are divided among the clients, and each client cycles through its share.
	Sessions int
	// Forms selects which ways of sending heartbeats are measured. The package variable Forms lists the valid values.
	Forms []string
	// PerMessage is the number of sessions per message when heartbeats are batched. Window is the number of messages in
	// flight on a stream. If Rate is set, each stream has only one message in flight.
	PerMessage, Window int
	Warmup, Duration   time.Duration
	// Rate is the fixed number of sessions to renew per second (open loop). If Rate is 0, each client renews as fast as
	// it gets responses (closed loop).
	Rate float64
}

// RowHeartbeat names the report row for one way of sending heartbeats.
func RowHeartbeat(form string) string { return "heartbeat " + form }

// LeaderCores names the report value for the leader's CPU use during one measurement.
func LeaderCores(row string, clients int) string {
	return fmt.Sprintf("cores of the leader, %s, %d clients", row, clients)
}

// Need returns the number of sessions that the benchmark opens.
func (b Heartbeat) Need() int {
	need := b.Sessions
	for _, n := range b.Clients {
		for _, form := range b.Forms {
			need = max(need, n*b.units(form))
		}
	}
	return need
}

// units is how many sessions one heartbeat message renews.
func (b Heartbeat) units(form string) int {
	if form == FormBatch || form == FormStreamBatch {
		return b.PerMessage
	}
	return 1
}

// Run measures every way of sending heartbeats with every number of clients.
func (b Heartbeat) Run(ctx context.Context, t *Target, r *load.Report) error {
	for _, n := range b.Clients {
		if err := t.validate(n); err != nil {
			return err
		}
	}
	for _, form := range b.Forms {
		if !slices.Contains(Forms, form) {
			return fmt.Errorf("unknown heartbeat form %q: use one of %v", form, Forms)
		}
	}
	if b.PerMessage < 1 || b.PerMessage > MaxPerMessage || b.Window < 1 {
		return fmt.Errorf("invalid batch size (%d) or window (%d): use 1 to %d sessions per message and a window of 1 or more", b.PerMessage, b.Window, MaxPerMessage)
	}
	p, err := openPool(ctx, t, 0, b.Need())
	defer p.close(ctx)
	if err != nil {
		return err
	}
	for _, form := range b.Forms {
		for _, n := range b.Clients {
			if err := b.measure(ctx, t, r, p, form, n); err != nil {
				return err
			}
		}
	}
	r.Notes = append(r.Notes,
		"heartbeats go through the replicated log and are acknowledged after an fsync on a quorum of nodes",
		fmt.Sprintf("each step starts with a warm-up of %s, which is not measured; the rate counts renewed sessions, and latency is per message", b.Warmup),
		fmt.Sprintf("sessions: %d, with one lease each; sessions per batch: %d; messages in flight per stream: %d (1 in an open loop)", p.size(), b.PerMessage, b.Window))
	return nil
}

func (b Heartbeat) measure(ctx context.Context, t *Target, r *load.Report, p *pool, form string, n int) error {
	w, err := t.Dial(ctx, connsFor(n))
	if err != nil {
		return err
	}
	defer w.Close()
	var u *usage
	var cores float64
	cpu := &cpuMeter{t: t, leader: w.Leader(), renewals: true}
	rows, err := t.step(ctx, load.Step{Name: RowHeartbeat(form), Clients: n, Warmup: b.Warmup, Duration: b.Duration, Rate: b.Rate / float64(b.units(form))},
		func(ctx context.Context, i int) (load.Worker, error) {
			worker, err := b.worker(ctx, w, form, p.share(i, n), i)
			if err != nil || i > 0 {
				return worker, err
			}
			// Worker 0 samples the CPU time, because it is among the first workers to be created and to be closed.
			if u, err = t.usage(ctx, w.Leader()); err != nil {
				return worker, err
			}
			worker = cpu.worker(ctx, worker, true)
			return &closeHook{worker, func(ctx context.Context) { cores, _ = u.cores(ctx) }}, nil
		})
	if err != nil {
		return err
	}
	r.Rows = append(r.Rows, rows...)
	r.Add(LeaderCores(RowHeartbeat(form), n), cores, "cores")
	cpu.reportHeartbeats(r, RowHeartbeat(form), n)
	return nil
}

// worker creates one client of a benchmark step.
func (b Heartbeat) worker(ctx context.Context, w *Wire, form string, sessions []*holder, i int) (load.Worker, error) {
	messages := &messages{w: w, i: i, sessions: sessions, per: b.units(form), batched: b.units(form) > 1}
	window := b.Window
	if b.Rate > 0 {
		window = 1
	}
	switch form {
	case FormStream, FormStreamBatch:
		return openStream(ctx, messages, window)
	case FormBatch:
		return &batchRenewer{messages}, nil
	}
	return &unaryRenewer{messages}, nil
}

// closeHook wraps a worker to run a callback when the step ends.
type closeHook struct {
	load.Worker
	look func(context.Context)
}

func (l *closeHook) Close(ctx context.Context) {
	l.look(ctx)
	l.Worker.Close(ctx)
}

// pool holds all sessions of a benchmark. The sessions are grouped by tenant, because a message can renew the sessions
// of only one tenant.
type pool struct {
	w        *Wire
	byTenant [][]*holder
}

// openPool opens at least n sessions with one lease each, spread evenly over the tenants. The users are numbered from
// first, because sessions of the same user would share a seat. The pool is returned even on error, so that the caller can
// close it.
func openPool(ctx context.Context, t *Target, first, n int) (*pool, error) {
	p := &pool{}
	w, err := t.Dial(ctx, connsFor(openers))
	if err != nil {
		return p, err
	}
	p.w = w
	tenants := len(t.Tenants)
	per := (n + tenants - 1) / tenants
	for k, tenant := range t.Tenants {
		list := make([]*holder, per)
		for i := range list {
			list[i] = w.newHolder(first+k*per+i, 1, t.Feature)
			list[i].tenant = tenant
		}
		p.byTenant = append(p.byTenant, list)
	}
	done, finished := t.watch("open sessions", 0, int64(p.size()))
	defer finished()
	return p, p.each(ctx, func(ctx context.Context, h *holder) error {
		defer done.Add(1)
		return retry(ctx, h.checkout)
	})
}

func (p *pool) size() int {
	n := 0
	for _, list := range p.byTenant {
		n += len(list)
	}
	return n
}

// each runs the callback for every session, in parallel, and stops at the first error.
func (p *pool) each(ctx context.Context, do func(context.Context, *holder) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	all := slices.Concat(p.byTenant...)
	var next atomic.Int64
	var wg sync.WaitGroup
	for range openers {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(all) && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := do(ctx, all[i]); err != nil {
					cancel(err)
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// close closes the connections. If the cluster keeps running after the benchmark, close first releases all leases.
func (p *pool) close(ctx context.Context) {
	if p.w == nil {
		return
	}
	if ctx.Err() == nil && p.w.target.Nodes == nil {
		_ = p.each(ctx, func(ctx context.Context, h *holder) error {
			h.leave(ctx)
			return nil
		})
	}
	p.w.Close()
}

// share returns the sessions that one client renews. These sessions all belong to one tenant.
func (p *pool) share(i, n int) []*holder {
	tenants := len(p.byTenant)
	list := p.byTenant[i%tenants]
	clients := (n - i%tenants + tenants - 1) / tenants // number of clients that use this tenant
	at := i / tenants
	from, to := len(list)*at/clients, len(list)*(at+1)/clients
	if from == to {
		return list[from%len(list):][:1]
	}
	return list[from:to]
}

// retry repeats a call while it fails because the servers are overloaded or electing a leader.
func retry(ctx context.Context, do func(context.Context) error) error {
	for {
		err := do(ctx)
		r, ok := err.(*load.Reasoned)
		if !ok || r.Reason != overloaded && r.Reason != notLeader && r.Reason != unknownOutcome {
			return err
		}
		load.Sleep(ctx, max(r.Pause, askLeader))
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}
