package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// Mode selects what the workers are currently doing.
type Mode int32

// The modes, in the order in which a run uses them.
const (
	// In Load mode, workers check seats out and in.
	Load Mode = iota
	// In Quiet mode, workers keep their leases but request no new ones.
	Quiet
	// In Closing mode, workers close their sessions and stop.
	Closing
)

// callTimeout is the timeout of one operation. The timeout is longer than an election and shorter than a lease's TTL.
const callTimeout = 3 * time.Second

// Control steers the workers of a run. A Control is safe for concurrent use.
type Control struct {
	mode  atomic.Int32
	surge atomic.Bool
	storm atomic.Int64
	wake  sync.Map // *worker → chan struct{}
}

// SetMode changes what workers do.
func (c *Control) SetMode(m Mode) { c.mode.Store(int32(m)); c.wakeAll() }

// Mode returns the current mode.
func (c *Control) Mode() Mode { return Mode(c.mode.Load()) }

// SetSurge starts or pauses the surge workers.
func (c *Control) SetSurge(on bool) { c.surge.Store(on); c.wakeAll() }

// Storm makes the workers drop their connections and reconnect at the same time.
func (c *Control) Storm() { c.storm.Add(1); c.wakeAll() }

func (c *Control) wakeAll() {
	c.wake.Range(func(_, v any) bool {
		select {
		case v.(chan struct{}) <- struct{}{}:
		default:
		}
		return true
	})
}

// Config describes the workload.
type Config struct {
	// Addresses are the API addresses of the nodes, and Names are their names in the same order.
	Addresses, Names []string
	// Places are the namespaces that workers connect from. The namespaces are assigned to workers round-robin.
	Places []Place
	Seed   uint64
	// Rate is the average number of operations per second for each worker.
	Rate float64
	Crew
	// Pools maps each feature that ordinary workers check out to the relative frequency of its requests.
	Pools map[string]int
	// Guarded names a feature. Clients that hold this feature write to the mock resource that checks fencing tokens.
	Guarded string
	// Kept is the feature of the steady holders. No other worker requests or revokes it.
	Kept string
	// Tenants are the tenants that surge workers use. They request each tenant's CrowdFeature.
	Tenants []string
	// Bug, if set, is BugReceipt or BugNewRequest. Setting Bug enables a deliberate client bug, to verify that a
	// checker detects the bug.
	Bug string
	// Dir is where clients keep their state files.
	Dir string
	// Queued, Booked and Borrowed name the features that workers queue for, book and borrow, respectively. The workers
	// that wait in the queue request all three features.
	Queued, Booked, Borrowed string
	Editions                 Editions
}

// Crew is the number of workers of each kind. Late workers send heartbeats after their leases have expired, and are
// used only in scenarios that test a deliberate bug.
type Crew struct {
	SDK, GRPC, HTTP, Reconnect, Crash, Fenced, Readers, Surge, Late int
	// Newcomers is the number of programs that connect again for every request.
	Newcomers int
	// Agents is the number of applications that share one SDK client, which batches their heartbeats.
	Agents int
	// Steady is the number of programs that hold one seat for the whole run, each with its own SDK client.
	Steady int
	// These workers make up the rules workload: waiters in the queue (using gRPC, HTTP or SDK sessions), jobs
	// with bookings, borrowers, and operators who change the policy and revoke borrowed seats.
	Waiters, HTTPWaiters, SDKWaiters, Jobs, Borrowers, Operators int
	// Crashers are waiters whose jobs crash, and are replaced by the next job.
	Crashers int
	// Leavers form a crowd that joins the queue every few seconds and gives up all at once.
	Leavers int
	// EditionUsers hold seats of Config.Editions, and Renewers renew its license.
	EditionUsers, Renewers int
}

// Workers returns the total number of workers.
func (c Crew) Workers() int {
	return c.SDK + c.GRPC + c.HTTP + c.Reconnect + c.Crash + c.Fenced + c.Readers + c.Surge + c.Late + c.Newcomers + c.Agents + c.Steady +
		c.Waiters + c.HTTPWaiters + c.SDKWaiters + c.Crashers + c.Leavers + c.Jobs + c.Borrowers + c.Operators + c.EditionUsers + c.Renewers
}

// Deliberate client bugs, for Config.Bug.
const (
	// BugReceipt computes a lease's deadline from when the response arrived instead of when the request was sent.
	BugReceipt = "receipt"
	// BugNewRequest retries a request with an unknown outcome in a new session.
	BugNewRequest = "new-request"
)

// CrowdFeature returns the feature that surge workers request in a tenant. The feature name includes the tenant's name,
// because feature names must be unique within a run.
func CrowdFeature(tenant string) string { return tenant + "-seat" }

// worker holds the state that all kinds of worker have.
type worker struct {
	cfg       *Config
	control   *Control
	rec       *Recorder
	recording *recording
	place     Place
	rng       *rand.Rand
	name      string
	wake      chan struct{}
	storms    int64
	number    int
}

// agents names a kind of worker. All workers of this kind share one SDK client, and therefore one network namespace.
const agents = "agent"

// steady is the kind of worker that keeps its seat for the whole run.
const steady = "steady"

func workerName(kind string, i int) string { return fmt.Sprintf("%s-%d", kind, i+1) }

// Workers controls all workers of a run.
type Workers struct {
	Control  *Control
	Resource *Resource
	Places   map[string][]string // client names by namespace

	wg     sync.WaitGroup
	failed chan error
	steady map[string]*steadyHolder
}

// Start starts the workers. The workers stop when ctx is done, or after they have closed their sessions in Closing
// mode.
func Start(ctx context.Context, cfg Config, rec *Recorder) (*Workers, error) {
	w := &Workers{Control: &Control{}, Resource: &Resource{Name: cfg.Guarded}, Places: map[string][]string{}, failed: make(chan error, cfg.Workers())}
	w.steady = map[string]*steadyHolder{}
	for i := range cfg.Steady {
		w.steady[workerName(steady, i)] = &steadyHolder{}
	}
	n := 0
	agent := sync.OnceValues(func() (*client.Client, error) {
		c := sdkConfig(cfg.Places[0], cfg.Addresses)
		c.BatchHeartbeats = true
		return client.New(c)
	})
	kinds := []struct {
		name, transport string
		count           int
		run             func(context.Context, *worker) error
	}{
		{"sdk", "sdk", cfg.SDK, runSDK},
		{"grpc", "grpc", cfg.GRPC, runHeld},
		{"http", "http", cfg.HTTP, runHeld},
		{"reconnect", "grpc", cfg.Reconnect, runReconnect},
		{"crash", "sdk", cfg.Crash, runCrash},
		{"fenced", "grpc", cfg.Fenced, func(ctx context.Context, x *worker) error { return runFenced(ctx, x, w.Resource) }},
		{"reader", "http", cfg.Readers, runReader},
		{"surge", "grpc", cfg.Surge, runSurge},
		{"late", "grpc", cfg.Late, runLate},
		{history.Newcomer, "grpc", cfg.Newcomers, runNewcomer},
		{"waiter", "grpc", cfg.Waiters, runWaiter},
		{"webwaiter", "http", cfg.HTTPWaiters, runWaiter},
		{"sdkwaiter", "sdk", cfg.SDKWaiters, runSDKWaiter},
		{"crasher", "grpc", cfg.Crashers, runCrasher},
		{"job", "grpc", cfg.Jobs, runJob},
		{"borrower", "grpc", cfg.Borrowers, runBorrower},
		{"operator", "grpc", cfg.Operators, runOperator},
		{"edition", "grpc", cfg.EditionUsers, runEditionUser},
		{"renewer", "grpc", cfg.Renewers, runRenewer},
		{agents, "sdk", cfg.Agents, func(ctx context.Context, x *worker) error {
			c, err := agent()
			if err != nil {
				return err
			}
			return newApplicationOf(x, c).run(ctx)
		}},
		{steady, "sdk", cfg.Steady, func(ctx context.Context, x *worker) error { return runSteady(ctx, x, w.steady[x.name]) }},
		{history.Leaver, "grpc", cfg.Leavers, runLeaver},
	}
	for _, k := range kinds {
		for i := range k.count {
			name := workerName(k.name, i)
			x := &worker{cfg: &cfg, control: w.Control, rec: rec, recording: rec.recording(name, k.transport), name: name, number: n,
				place: cfg.Places[n%len(cfg.Places)], rng: rand.New(rand.NewPCG(cfg.Seed, uint64(n)+1)), wake: make(chan struct{}, 1)}
			if k.name == agents {
				x.place = cfg.Places[0]
			}
			w.Places[x.place.Name] = append(w.Places[x.place.Name], name)
			w.Control.wake.Store(x, x.wake)
			n++
			w.wg.Go(func() {
				if err := k.run(ctx, x); err != nil && ctx.Err() == nil {
					w.failed <- fmt.Errorf("%s: %w", name, err)
				}
			})
		}
	}
	return w, nil
}

// Wait waits until all workers have stopped, and returns their internal errors.
func (w *Workers) Wait() error {
	w.wg.Wait()
	close(w.failed)
	var texts []string
	for err := range w.failed {
		texts = append(texts, err.Error())
	}
	if len(texts) > 0 {
		return fmt.Errorf("workers: %s", strings.Join(texts, "; "))
	}
	return nil
}

// think waits for a random time before the worker's next operation. The wait ends early if Control wakes the worker.
func (w *worker) think(ctx context.Context) {
	mean := float64(time.Second) / w.cfg.Rate
	w.waitBriefly(ctx, time.Duration(w.rng.ExpFloat64()*mean))
}

// A worker that keeps asking for a seat retries at a fixed interval, for a limited time.
const (
	askEvery = 50 * time.Millisecond
	retryFor = 500 * time.Millisecond
)

// retryUntil repeats the callback until it returns true, the retry period has passed, or the workers stop
// generating load.
func (w *worker) retryUntil(ctx context.Context, enough func() bool) {
	for began := time.Now(); !enough() && time.Since(began) < retryFor && ctx.Err() == nil && w.control.Mode() == Load; {
		w.waitBriefly(ctx, askEvery)
	}
}

// MaxPause is the longest time that a worker waits without looking for something to do.
const MaxPause = time.Second

// waitBriefly waits for the given duration, but at most MaxPause. The wait ends early if Control wakes the worker.
func (w *worker) waitBriefly(ctx context.Context, d time.Duration) {
	t := time.NewTimer(min(max(d, time.Millisecond), MaxPause))
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
	case <-w.wake:
	}
}

// newStorm reports whether all workers have been told to reconnect since the worker last checked.
func (w *worker) newStorm() bool {
	n := w.control.storm.Load()
	if n == w.storms {
		return false
	}
	w.storms = n
	return true
}

func (w *worker) api() (api, error) {
	if w.recording.transport == "http" {
		return newHTTP(w.place, w.cfg.Addresses, w.rng.IntN), nil
	}
	return newSDK(w.place, w.cfg.Addresses)
}

// count returns how many seats of a feature the worker requests. The count never changes, because a session
// that holds a feature cannot request it again with a different count.
func (w *worker) count(feature string) int {
	if strings.HasSuffix(w.name, "2") && feature == sorted(w.cfg.Pools)[0] {
		return 2
	}
	return 1
}

// pools returns the pools that the worker uses. Each worker skips one pool, because the linearizability
// search cannot handle more than ten concurrent clients in a pool.
func (w *worker) pools() []string {
	names := sorted(w.cfg.Pools)
	if len(names) < 3 {
		return names
	}
	skip := w.number % len(names)
	return slices.Delete(names, skip, skip+1)
}

// feature picks one of the worker's pools at random, by weight. The pools are visited in sorted order, so that the same
// seed always gives the same choice.
func (w *worker) feature() string {
	names := w.pools()
	total := 0
	for _, f := range names {
		total += w.cfg.Pools[f]
	}
	k := w.rng.IntN(total)
	for _, f := range names {
		if k -= w.cfg.Pools[f]; k < 0 {
			return f
		}
	}
	return names[0]
}

// Sleep waits until d has passed or ctx is done.
func Sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}
