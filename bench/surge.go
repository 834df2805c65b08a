package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Surge is a benchmark that measures how a misbehaving tenant affects a tenant with little traffic (the quiet tenant).
type Surge struct {
	// Quiet is the number of well-behaved clients. The well-behaved clients together perform QuietRate checkouts and
	// check-ins per second.
	Quiet     int
	QuietRate float64
	// Aggressive is the number of clients of the misbehaving tenant. Each aggressive client has a separate connection,
	// and checks seats out and in as fast as the server responds.
	Aggressive       int
	Warmup, Duration time.Duration
	// Aggressors runs the aggressive clients and signals through the callback when they start. If possible, the
	// aggressive clients should run in a separate low-priority process. In production the well-behaved clients would
	// run on a different machine, so they should not compete with the aggressive clients for CPU.
	Aggressors func(ctx context.Context, a Aggression, working func()) (*load.Report, error)
}

// Styles of aggressive clients.
const (
	StylePolite = "polite" // the SDK, which waits for the server's retry delay plus jitter
	StyleRude   = "rude"   // retries immediately and ignores the server's retry delay
	// StyleStreamed is like StyleRude, but many clients share the stream of one connection.
	StyleStreamed = "streamed"
	// StyleGreedy models one client with many concurrent requests and no backoff. The requests name no user, so the
	// server can identify the client only by its address. The benchmark measures the effect on other clients of the
	// same tenant.
	StyleGreedy = "greedy"
)

// Styles lists all styles in the order in which they are reported.
var Styles = []string{StylePolite, StyleRude, StyleStreamed, StyleGreedy}

// Aggression is the load of the misbehaving tenant.
type Aggression struct {
	Tenant           string
	Clients          int
	Style            string
	Warmup, Duration time.Duration
	// Working, if not nil, is called when the aggressive clients start.
	Working func()
}

// Names of the report rows and values of the surge benchmark.
const (
	RowQuietAlone = "quiet tenant alone"
	RowSixty      = "one tenant, 60 in flight"

	sixty = 60
	// lead is how long the misbehaving clients run before and after the well-behaved clients are measured. The margin
	// ensures that the competing load lasts for the whole measurement.
	lead = 500 * time.Millisecond
)

// RowQuiet names the report row for the well-behaved clients while misbehaving clients of the given style are running.
func RowQuiet(style string) string {
	if style == StyleGreedy {
		return "quiet clients in the tenant of a greedy one"
	}
	return "quiet tenant beside " + style + " ones"
}

// RowAggressors names the report row for the misbehaving clients themselves.
func RowAggressors(style string) string { return style + " aggressors" }

// ServedClients names the report value for how many misbehaving clients got a seat at least once.
func ServedClients(style string) string { return style + " aggressors that were served" }

// Refusals names the report value for the number of requests that the servers rejected as overloaded. The SDK retries
// such requests, so they do not appear in the report row of the misbehaving clients.
func Refusals(style string) string { return "requests refused as overloaded, " + style + " aggressors" }

// QuietRatio names the report value for the well-behaved clients' p99 latency under competing load, divided by their
// p99 latency without that load.
func QuietRatio(style string) string { return "p99, " + RowQuiet(style) + " / alone" }

// QuietRefused names the report value for how many requests of the well-behaved clients failed or were not started in
// time.
func QuietRefused(style string) string { return "refused or failed, " + RowQuiet(style) }

// LimitHits names the report value for the number of requests that one of the servers' admission limits rejected.
func LimitHits(style, limit string) string {
	return fmt.Sprintf("refused for want of room of a %s, %s aggressors", limit, style)
}

// These values report the memory use of the largest node, to show that it stays bounded during a surge.
const (
	ValueCalmRSS  = "resident set of the largest node before the surge"
	ValueSurgeRSS = "resident set of the largest node, the most during it"
)

// ValueSixtyMean names the mean checkout latency with sixty requests in flight.
const ValueSixtyMean = "mean of a checkout, 60 in flight"

// Run runs the benchmark. The target needs two tenants. The first tenant is well-behaved, and the second tenant
// generates the surge.
func (s Surge) Run(ctx context.Context, t *Target, r *load.Report) error {
	if err := t.validate(s.Quiet); err != nil {
		return err
	}
	if len(t.Tenants) < 2 {
		return errors.New("the surge benchmark needs two tenants: specify them with --tenants")
	}
	quiet, loud := *t, t.Tenants[1]
	quiet.Tenants = t.Tenants[:1]
	alone, err := s.quiet(ctx, &quiet, RowQuietAlone)
	if err != nil {
		return err
	}
	r.Rows = append(r.Rows, alone...)
	r.Add(ValueCalmRSS, t.resident(ctx), "bytes")
	peak := t.watchResident(ctx)
	defer peak.stop()
	neighbours := *t
	neighbours.Tenants = []string{loud}
	for _, style := range Styles {
		victim := &quiet
		if style == StyleGreedy {
			victim = &neighbours
		}
		if err := s.withAggressors(ctx, victim, r, style, loud, alone[0]); err != nil {
			return err
		}
	}
	r.Add(ValueSurgeRSS, peak.stop(), "bytes")
	rows, err := quiet.sixtyInFlight(ctx, s.Warmup, s.Duration)
	if err != nil {
		return err
	}
	r.Rows = append(r.Rows, rows...)
	r.Add(ValueSixtyMean, part(rows, partCheckout).Latency.Mean, "us")
	r.Notes = append(r.Notes,
		fmt.Sprintf("the quiet tenant (clients: %d) sends %g cycles per second in an open loop; latency is measured from each cycle's scheduled start", s.Quiet, s.QuietRate),
		fmt.Sprintf("aggressive clients (%d) check out and in as fast as the servers respond, each on its own connection unless streamed; they run in a separate process with idle priority, so they do not take CPU from the quiet clients", s.Aggressive),
		"polite aggressors use the SDK, which honors the server's retry delay; rude aggressors retry immediately",
		fmt.Sprintf("streamed aggressors retry immediately and share streams, with %d clients per connection", clientsPerConn),
		fmt.Sprintf("the greedy aggressor is a single client that retries immediately (concurrent requests: %d); its effect is measured on quiet clients of the same tenant", s.Aggressive))
	return nil
}

// quiet measures the latency of the well-behaved clients.
func (s Surge) quiet(ctx context.Context, t *Target, name string) ([]load.Row, error) {
	w, err := t.Dial(ctx, s.Quiet)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	return t.step(ctx, load.Step{Name: name, Clients: s.Quiet, Warmup: s.Warmup, Duration: s.Duration, Rate: s.QuietRate},
		func(_ context.Context, i int) (load.Worker, error) {
			return &cycler{h: w.newHolder(i, 1, t.Feature)}, nil
		})
}

// withAggressors measures the well-behaved clients while misbehaving clients of the given style are running.
func (s Surge) withAggressors(ctx context.Context, quiet *Target, r *load.Report, style, loud string, alone load.Row) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		report *load.Report
		err    error
	}
	refused, limits, err := quiet.refusals(ctx)
	if err != nil {
		return err
	}
	came, working := make(chan answer, 1), make(chan struct{})
	go func() {
		report, err := s.Aggressors(ctx, Aggression{Tenant: loud, Clients: s.Aggressive, Style: style,
			Warmup: s.Warmup, Duration: s.Warmup + s.Duration + 2*lead}, sync.OnceFunc(func() { close(working) }))
		came <- answer{report, err}
		if err != nil {
			cancel()
		}
	}()
	select {
	case <-working:
	case <-ctx.Done():
	}
	load.Sleep(ctx, s.Warmup+lead)
	rows, err := s.quiet(ctx, quiet, RowQuiet(style))
	got := <-came
	if got.err != nil {
		return fmt.Errorf("%s aggressors: %w", style, got.err)
	}
	if err != nil {
		return err
	}
	r.Rows = append(r.Rows, rows...)
	r.Rows = append(r.Rows, got.report.Rows...)
	for _, v := range got.report.Values {
		if v.Name != ValueElections { // elections are counted once for the whole run
			r.Values = append(r.Values, v)
		}
	}
	after, limitsAfter, err := quiet.refusals(ctx)
	if err != nil {
		return err
	}
	r.Add(QuietRefused(style), float64(rows[0].Failed()+rows[0].Unsent), "requests")
	r.Add(Refusals(style), after-refused, "requests")
	for _, limit := range slices.Sorted(maps.Keys(limitsAfter)) {
		if n := limitsAfter[limit] - limits[limit]; n > 0 {
			r.Add(LimitHits(style, limit), n, "requests")
		}
	}
	if alone.Latency.P99 > 0 {
		r.Add(QuietRatio(style), rows[0].Latency.P99/alone.Latency.P99, "")
	}
	return nil
}

// refusals returns how many requests all nodes have rejected as overloaded, in total and for each admission limit.
func (t *Target) refusals(ctx context.Context) (n float64, limits map[string]float64, err error) {
	limits = map[string]float64{}
	for _, a := range t.Addresses {
		s, err := t.scrape(ctx, a)
		if err != nil {
			return 0, nil, err
		}
		for name, v := range s {
			if strings.HasPrefix(name, metricRefused) && strings.Contains(name, `reason="`+overloaded+`"`) {
				n += v
			}
			if labels, ok := strings.CutPrefix(name, metricOverloaded); ok {
				_, limit, _ := strings.Cut(labels, `limit="`)
				limit, _, _ = strings.Cut(limit, `"`)
				limits[limit] += v
			}
		}
	}
	return n, limits, nil
}

// sixtyInFlight measures latency with the maximum number of concurrent requests that one tenant may have.
func (t *Target) sixtyInFlight(ctx context.Context, warmup, d time.Duration) ([]load.Row, error) {
	w, err := t.Dial(ctx, connsFor(sixty))
	if err != nil {
		return nil, err
	}
	defer w.Close()
	return t.step(ctx, load.Step{Name: RowSixty, Clients: sixty, Warmup: warmup, Duration: d},
		func(_ context.Context, i int) (load.Worker, error) {
			return &cycler{h: w.newHolder(i, 1, t.Feature)}, nil
		})
}

// Run runs the aggressive clients of a surge.
func (a Aggression) Run(ctx context.Context, t *Target, r *load.Report) error {
	own := *t
	own.Tenants = []string{a.Tenant}
	if err := own.validate(a.Clients); err != nil {
		return err
	}
	var served atomic.Int64
	step := load.Step{Name: RowAggressors(a.Style), Clients: a.Clients, Warmup: a.Warmup, Duration: a.Duration}
	var makeWorker load.Maker
	switch a.Style {
	case StyleRude, StyleStreamed:
		conns := a.Clients
		if a.Style == StyleStreamed {
			conns = connsFor(a.Clients)
		}
		w, err := own.Dial(ctx, conns)
		if err != nil {
			return err
		}
		defer w.Close()
		makeWorker = func(_ context.Context, i int) (load.Worker, error) {
			h := w.newHolder(i, 1, t.Feature)
			h.streamed = a.Style == StyleStreamed
			return &aggressor{Worker: &rude{h}, served: &served}, nil
		}
	case StyleGreedy:
		w, err := own.Dial(ctx, connsFor(a.Clients))
		if err != nil {
			return err
		}
		defer w.Close()
		makeWorker = func(_ context.Context, i int) (load.Worker, error) {
			return &aggressor{Worker: &greedy{w: w, i: i, tenant: a.Tenant, feature: t.Feature}, served: &served}, nil
		}
	case StylePolite:
		clients, err := own.sdkClients(a.Clients, 1)
		if err != nil {
			return err
		}
		defer clients.close(ctx)
		makeWorker = func(ctx context.Context, i int) (load.Worker, error) {
			s, err := clients.session(ctx, i, 1)
			return &aggressor{Worker: &sdkCycler{s, client.Item{Feature: t.Feature}}, served: &served}, err
		}
	default:
		return fmt.Errorf("unknown aggressor style %q: use one of %v", a.Style, Styles)
	}
	if a.Working != nil {
		a.Working()
	}
	rows, err := own.step(ctx, step, makeWorker)
	if err != nil {
		return err
	}
	r.Rows = append(r.Rows, rows...)
	if a.Style != StyleGreedy { // the greedy style models a single client
		r.Add(ServedClients(a.Style), float64(served.Load()), "clients")
	}
	return nil
}

// aggressor wraps a misbehaving client, and increments a shared counter when the client's first operation succeeds.
type aggressor struct {
	load.Worker
	served *atomic.Int64
	yes    bool
}

func (a *aggressor) Do(ctx context.Context, m *load.Meter) error {
	err := a.Worker.Do(ctx, m)
	if err == nil && !a.yes {
		a.yes = true
		a.served.Add(1)
	}
	return err
}

// rude is a worker that retries rejected requests immediately, ignoring the server's retry delay.
type rude struct{ h *holder }

func (c *rude) Do(ctx context.Context, m *load.Meter) error {
	if len(c.h.held) == 0 {
		if err := c.h.checkout(ctx); err != nil {
			return withoutPause(err)
		}
	}
	return withoutPause(c.h.checkin(ctx, false))
}

func withoutPause(err error) error {
	if r, ok := err.(*load.Reasoned); ok {
		r.Pause = 0
	}
	return err
}

func (c *rude) Close(ctx context.Context) { c.h.leave(ctx) }

// greedy is one of the concurrent request loops of an anonymous client. Each checkout opens a new session, and the
// check-in closes the session.
type greedy struct {
	w               *Wire
	i               int
	tenant, feature string
	held            *pb.Session
}

func (g *greedy) Do(ctx context.Context, _ *load.Meter) error {
	cc, err := g.w.conn(g.i)
	if err != nil {
		return load.Fatal(err)
	}
	call, cancel := g.w.target.call(ctx)
	defer cancel()
	seats := pb.NewSeatsClient(cc)
	if g.held == nil {
		answer, err := seats.Checkout(call, &pb.CheckoutRequest{Items: []*pb.Item{{Feature: g.feature}}, Tenant: g.tenant})
		if err != nil {
			return withoutPause(g.w.reasoned(ctx, err))
		}
		g.held = answer.Session
	}
	_, err = seats.Checkin(call, &pb.CheckinRequest{SessionId: g.held.Id, SessionSecret: g.held.Secret, Close: true, Tenant: g.tenant})
	if err == nil {
		g.held = nil
	}
	return withoutPause(g.w.reasoned(ctx, err))
}

func (g *greedy) Close(ctx context.Context) {
	if g.held != nil {
		_ = g.Do(ctx, nil)
	}
}
