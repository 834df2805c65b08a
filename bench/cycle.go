package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// These constants select how clients connect to the cluster.
const (
	ViaRaw      = "raw"      // the generated gRPC client, with one call per request
	ViaPipeline = "pipeline" // all clients on a connection share one stream
	ViaSDK      = "sdk"      // Go SDK sessions, which send heartbeats and share streams
)

// Cycle is a benchmark that repeatedly checks one seat out and in. A cycle is one checkout followed by one check-in.
// Unless Fresh is set, each client keeps its session and takes a new lease in each cycle.
type Cycle struct {
	// Clients lists the numbers of concurrent clients to measure, in order.
	Clients          []int
	Warmup, Duration time.Duration
	// Rate is the fixed number of cycles to start per second (open loop). If Rate is 0, each client starts a cycle when
	// its previous cycle finishes (closed loop).
	Rate float64
	// Via is ViaRaw, ViaPipeline or ViaSDK.
	Via string
	// Fresh opens and closes a session in each cycle.
	Fresh bool
	// Limits adds baseline measurements of gRPC alone and of the disk alone. Probe is the duration of each baseline
	// measurement.
	Limits bool
	Probe  time.Duration
}

// Programs that read reports look up rows and values by these names.
const (
	RowCycle    = "cycle"
	RowEcho     = "grpc echo"
	RowBare     = "bare steps" // the unavoidable steps of a checkout, run in sequence by one client
	RowCheckout = RowCycle + " " + partCheckout

	rowFsync = "fsync"
	rowTrip  = "raft round trip"

	partCheckout = "checkout"
	partCheckin  = "checkin"
)

// EchoShare names the report value that compares checkout throughput with the throughput of empty gRPC calls.
func EchoShare(clients int) string {
	return fmt.Sprintf("share of the gRPC echo limit, %d clients", clients)
}

// These report values compare a single client's checkout latency with the minimum that gRPC, Raft and the disk allow.
const (
	ValueAloneRatio = "checkout alone / bare steps (medians)"
	// ValueAloneSum names the report value for the total time of a checkout's unavoidable steps, with each step timed
	// in a separate loop. The total is lower than when the steps run in sequence, because a tight loop keeps the disk,
	// CPU and threads from going idle.
	ValueAloneSum = "the bare steps, each in a loop of its own (sum of medians)"
)

// Run runs the benchmark once for each number of clients.
func (c Cycle) Run(ctx context.Context, t *Target, r *load.Report) error {
	if c.Via != ViaRaw && c.Via != ViaPipeline && c.Via != ViaSDK {
		return fmt.Errorf("unknown client type %q: use %s, %s or %s", c.Via, ViaRaw, ViaPipeline, ViaSDK)
	}
	for _, n := range c.Clients {
		if err := t.validate(n); err != nil {
			return err
		}
	}
	floor := &baseline{cycle: c, target: t, report: r}
	defer floor.close()
	if c.Limits {
		if err := floor.machine(ctx); err != nil {
			return err
		}
	}
	for _, n := range c.Clients {
		if err := c.measure(ctx, t, r, n, floor); err != nil {
			return err
		}
	}
	c.explain(t, r)
	return nil
}

func (c Cycle) measure(ctx context.Context, t *Target, r *load.Report, n int, floor *baseline) error {
	w, err := t.Dial(ctx, connsFor(n))
	if err != nil {
		return err
	}
	defer w.Close()
	var echo load.Row
	if c.Limits {
		if echo, err = floor.measure(ctx, w, n); err != nil {
			return err
		}
	}
	makeWorker, closeAll, err := c.workers(t, w, n)
	if err != nil {
		return err
	}
	cpu := &cpuMeter{t: t, leader: w.Leader()}
	rows, err := t.step(ctx, load.Step{Name: RowCycle, Clients: n, Warmup: c.Warmup, Duration: c.Duration, Rate: c.Rate},
		func(ctx context.Context, i int) (load.Worker, error) {
			worker, err := makeWorker(ctx, i)
			if err != nil {
				return nil, err
			}
			return cpu.worker(ctx, worker, i == 0), nil
		})
	closeAll(ctx)
	if err != nil {
		return err
	}
	r.Rows = append(r.Rows, rows...)
	cpu.report(r, n)
	if echo.PerSecond > 0 && c.Rate == 0 {
		r.Add(EchoShare(n), 2*rows[0].PerSecond/echo.PerSecond, "")
	}
	if n == 1 {
		floor.compare()
	}
	return nil
}

func (c Cycle) explain(t *Target, r *load.Report) {
	how := map[string]string{
		ViaRaw:      "unary: every checkout and every check-in is a separate gRPC call",
		ViaPipeline: "streamed: the clients on each connection share one gRPC stream; each client still waits for a response before it sends its next request",
		ViaSDK:      "Go SDK: the sessions of each SDK client share one connection and one gRPC stream",
	}
	r.Notes = append(r.Notes, how[c.Via],
		fmt.Sprintf("each step starts with a warm-up of %s, which is not measured", c.Warmup),
		"every checkout and check-in is synced to disk (fsync) on a quorum of nodes before it is acknowledged",
		fmt.Sprintf("up to %d clients use one tenant; larger numbers are spread over tenants with %d clients each, to stay within the server's concurrency limit; %d clients share each connection",
			aloneInTenant, sharedInTenant, clientsPerConn))
	if c.Rate > 0 {
		r.Notes = append(r.Notes, "open loop: latency is measured from each cycle's scheduled start")
	} else {
		r.Notes = append(r.Notes, "closed loop: each client starts its next cycle when the previous one completes")
	}
	if c.Limits {
		r.Notes = append(r.Notes, "the gRPC echo calls the leader's health check with the same clients and connections; one cycle equals two calls")
		r.Notes = append(r.Notes, "bare steps are the minimum for a durable, replicated response: a gRPC echo, an fsync, a Raft round trip to a process that responds immediately, and another fsync, in sequence")
		if t.DataDir == "" {
			r.Notes = append(r.Notes, "fsync was not measured, because the servers' disk is not accessible from this machine")
		}
	}
}

func (c Cycle) workers(t *Target, w *Wire, n int) (load.Maker, func(context.Context), error) {
	if c.Via != ViaSDK {
		return func(_ context.Context, i int) (load.Worker, error) {
			h := w.newHolder(i, n, t.Feature)
			h.streamed = c.Via == ViaPipeline
			return &cycler{h: h, fresh: c.Fresh}, nil
		}, func(context.Context) {}, nil
	}
	clients, err := t.sdkClients(n, sessionsPerClient)
	if err != nil {
		return nil, nil, err
	}
	return func(ctx context.Context, i int) (load.Worker, error) {
		s, err := clients.session(ctx, i, sessionsPerClient)
		return &sdkCycler{s, client.Item{Feature: t.Feature}}, err
	}, clients.close, nil
}

// cycler checks a seat out and in through the raw gRPC client.
type cycler struct {
	h     *holder
	fresh bool
}

func (c *cycler) Do(ctx context.Context, m *load.Meter) error {
	began := m.Start()
	if err := c.h.checkout(ctx); err != nil {
		return err
	}
	m.Part(partCheckout, began)
	began = time.Now()
	for {
		err := c.h.checkin(ctx, c.fresh)
		r, refused := err.(*load.Reasoned)
		if refused && r.Reason == overloaded && ctx.Err() == nil {
			// Retry, because the cycle is complete only when the seat has been checked in.
			m.Error("checkin_overloaded")
			load.Sleep(ctx, r.Pause)
			continue
		}
		if err == nil {
			m.Part(partCheckin, began)
		}
		return err
	}
}

func (c *cycler) Close(ctx context.Context) { c.h.leave(ctx) }

// sdkCycler checks a seat out and in through an SDK session.
type sdkCycler struct {
	*sdkHolder
	item client.Item
}

func (c *sdkCycler) Do(ctx context.Context, m *load.Meter) error {
	began := m.Start()
	leases, err := c.s.Checkout(ctx, c.item)
	if err != nil {
		return sdkReason(err)
	}
	m.Part(partCheckout, began)
	began = time.Now()
	for _, l := range leases {
		if err := l.CheckIn(ctx); err != nil {
			return sdkReason(err)
		}
	}
	m.Part(partCheckin, began)
	return nil
}

func (c *sdkCycler) Close(ctx context.Context) { _ = c.s.Close(ctx) }
