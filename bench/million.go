package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Million is a benchmark that fills the cluster with leases and measures how the full cluster performs.
type Million struct {
	// Leases is the total number of leases. PerSession is the number of leases per session. Each session gets its
	// leases from a single checkout of PerSession features.
	Leases, PerSession int
	// Few is the number of leases for the baseline measurement.
	Few int
	// Expiring is the number of leases that expire at once, or 0 to skip that measurement. Lifespan and Grace are the
	// TTL and grace period that the license sets for those leases.
	Expiring        int
	Lifespan, Grace time.Duration
	// Clients is the number of clients that measure checkout latency in each phase.
	Clients          int
	Warmup, Duration time.Duration
	// Restart kills all nodes and starts them again.
	Restart bool
}

// BatchFeature returns the name of one of the features that fill the cluster. Each session checks out one seat of every
// feature from 0 to PerSession-1.
func BatchFeature(i int) string { return fmt.Sprintf("batch-%d", i) }

// BurstFeature returns the name of one of the features that have short-lived leases.
func BurstFeature(i int) string { return fmt.Sprintf("burst-%d", i) }

// Names of the report rows and values of the million-lease benchmark.
const (
	RowFew        = "cycle at few leases"
	RowMany       = "cycle at all leases"
	RowFill       = "fill, leases"
	RowExpiry     = "cycle while leases expire together"
	ValueGrowth   = "checkout median at all leases / at few"
	ValueExpiry   = "others' p99 while leases expire together / before"
	ValueHeap     = "heap per lease"
	ValueRSS      = "resident set of the largest node at all leases"
	ValueRSSPeak  = "resident set of any node, the most that was seen"
	ValueSnapshot = "snapshot at all leases: applies stand still, mean"
	ValueSnaps    = "snapshots that is the mean of"
	ValueDecay    = "from the first lease due to the last one gone"
	ValueRestart  = "all nodes killed and started: to the next acknowledged checkout"
	ValueRejoin   = "one follower killed and started: to following again"

	// MillionTenants is the number of tenants that the leases are spread over. Spreading the leases keeps each tenant's
	// concurrent requests within the server's limit.
	MillionTenants = fillers / sharedInTenant
	// fillers is the number of concurrent checkouts while the benchmark fills the cluster with leases. This number is
	// enough to keep the leader's batches full.
	fillers = 256
	// MaxPerSession is the maximum number of items in one checkout.
	MaxPerSession = 64
	// collectBound is how long to wait for a garbage collection, which Go runs at least every two minutes.
	collectBound = 130 * time.Second
	// restartBound is how long a restart may take before the benchmark fails.
	restartBound = 5 * time.Minute
)

func (m Million) validate(t *Target) error {
	switch {
	case m.PerSession < 1 || m.PerSession > MaxPerSession:
		return fmt.Errorf("invalid number of leases per session (%d): use 1 to %d", m.PerSession, MaxPerSession)
	case m.Few < 1 || m.Leases < m.Few:
		return fmt.Errorf("invalid lease counts: the total (%d) must be at least the baseline (%d), which must be 1 or more", m.Leases, m.Few)
	case m.Restart && t.Nodes == nil:
		return errors.New("the restart measurement kills servers, so bench must start its own cluster: omit --addr")
	}
	return t.validate(m.Clients)
}

// Run runs all phases of the benchmark.
func (m Million) Run(ctx context.Context, t *Target, r *load.Report) error {
	if err := m.validate(t); err != nil {
		return err
	}
	f := &filler{t: t, per: m.PerSession, beats: map[string][]*pb.RenewBatchRequest{}}
	peak := t.watchResident(ctx)
	defer peak.stop()
	if err := m.growth(ctx, t, r, f); err != nil {
		return err
	}
	snapsBefore := t.snapshots(ctx)
	if err := m.alive(ctx, t, r, f); err != nil {
		return err
	}
	if err := m.backup(ctx, t, r); err != nil {
		return err
	}
	if m.Expiring > 0 {
		if err := m.expire(ctx, t, r); err != nil {
			return err
		}
	}
	m.stall(r, snapsBefore, t.snapshots(ctx))
	r.Add(ValueRSSPeak, peak.stop(), "bytes")
	if m.Restart {
		if err := m.restart(ctx, t, r); err != nil {
			return err
		}
	}
	r.Notes = append(r.Notes,
		fmt.Sprintf("leases: %d; tenants: %d; leases per session: %d; each session is opened by one checkout with a sequence number", m.Leases, len(t.Tenants), m.PerSession),
		"heap per lease is the growth of the leader's live heap over the baseline with few leases; it includes sessions, indexes and deduplication state")
	return nil
}

// growth compares checkout latency and memory use before and after filling the cluster.
func (m Million) growth(ctx context.Context, t *Target, r *load.Report, f *filler) error {
	if err := f.fill(ctx, m.Few, BatchFeature); err != nil {
		return err
	}
	filled := time.Now()
	few, err := m.cycle(ctx, t, RowFew, m.Duration)
	if err != nil {
		return err
	}
	before, err := f.collected(ctx, filled)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := f.fill(ctx, m.Leases-m.Few, BatchFeature); err != nil {
		return err
	}
	filled = time.Now()
	took := filled.Sub(began)
	many, err := m.cycle(ctx, t, RowMany, m.Duration)
	if err != nil {
		return err
	}
	after, err := f.collected(ctx, filled)
	if err != nil {
		return err
	}
	r.Rows = append(r.Rows, few...)
	r.Rows = append(r.Rows, many...)
	r.Rows = append(r.Rows, load.Row{Name: RowFill, Clients: fillers, Seconds: took.Seconds(), Count: int64(m.Leases - m.Few),
		PerSecond: float64(m.Leases-m.Few) / took.Seconds()})
	r.Add(ValueGrowth, part(many, partCheckout).Latency.P50/part(few, partCheckout).Latency.P50, "")
	r.Add(ValueHeap, (after.liveHeap()-before.liveHeap())/float64(m.Leases-m.Few), "bytes")
	r.Add(ValueRSS, t.resident(ctx), "bytes")
	return nil
}

// snapshots holds the number of Raft snapshots that all nodes have taken, and the total time that the state machines
// were paused for those snapshots.
type snapshots struct{ count, millis float64 }

// stall reports the mean time that a snapshot paused the state machine, based on two readings of the snapshot metrics.
func (m Million) stall(r *load.Report, before, after snapshots) {
	n := after.count - before.count
	r.Add(ValueSnaps, n, "times")
	if n == 0 {
		r.Notes = append(r.Notes, "no node took a Raft snapshot while the cluster was full; the backup rows show how copying the state affects other clients")
		return
	}
	r.Add(ValueSnapshot, (after.millis-before.millis)/n, "ms")
}

func (t *Target) snapshots(ctx context.Context) (all snapshots) {
	for _, a := range t.Addresses {
		if s, err := t.scrape(ctx, a); err == nil {
			all.count += s[metricSnapCount]
			all.millis += s[metricSnapSum]
		}
	}
	return all
}

func part(rows []load.Row, name string) load.Row {
	for _, row := range rows {
		if row.Name == rows[0].Name+" "+name {
			return row
		}
	}
	return load.Row{}
}

// cycle runs the checkout and check-in load whose latency is compared between phases.
func (m Million) cycle(ctx context.Context, t *Target, name string, d time.Duration) ([]load.Row, error) {
	w, err := t.Dial(ctx, connsFor(m.Clients))
	if err != nil {
		return nil, err
	}
	defer w.Close()
	return t.step(ctx, load.Step{Name: name, Clients: m.Clients, Warmup: m.Warmup, Duration: d},
		func(_ context.Context, i int) (load.Worker, error) {
			return &cycler{h: w.newHolder(i, m.Clients, t.Feature)}, nil
		})
}

// collected waits until the leader has run a garbage collection after the given time, and returns the leader's metrics.
// The servers must run on this machine, so that they use the same clock as the benchmark.
func (f *filler) collected(ctx context.Context, since time.Time) (samples, error) {
	w, err := f.t.Dial(ctx, 1)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	_, finished := f.t.watch("wait for the leader's garbage collection", 0, 0)
	defer finished()
	for deadline := time.Now().Add(collectBound); ; {
		s, err := f.t.scrape(ctx, w.Leader())
		if err != nil {
			return nil, err
		}
		if s[metricLastGC] > float64(since.UnixNano())/1e9 {
			return s, nil
		}
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("the leader did not run a garbage collection within %s", collectBound)
		}
		load.Sleep(ctx, 200*time.Millisecond)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
}

// restart first kills and restarts one follower, and then does the same to all nodes at once. The report gets both
// recovery times.
func (m Million) restart(ctx context.Context, t *Target, r *load.Report) error {
	w, err := t.Dial(ctx, 1)
	if err != nil {
		return err
	}
	defer w.Close()
	ctx, cancel := context.WithTimeout(ctx, restartBound)
	defer cancel()
	_, finished := t.watch("restart", 0, 0)
	defer finished()
	for _, a := range t.Addresses {
		if a == w.Leader() {
			continue
		}
		if err := t.Nodes.Kill(a); err != nil {
			return err
		}
		began := time.Now()
		if err := t.Nodes.Start(a); err != nil {
			return err
		}
		if err := w.waitFollows(ctx, a); err != nil {
			return err
		}
		r.Add(ValueRejoin, time.Since(began).Seconds(), "s")
		break
	}
	for _, a := range t.Addresses {
		if err := t.Nodes.Kill(a); err != nil {
			return err
		}
	}
	began := time.Now()
	for _, a := range t.Addresses {
		if err := t.Nodes.Start(a); err != nil {
			return err
		}
	}
	p := w.newProber(0, 1)
	for ctx.Err() == nil {
		if p.try(ctx) == nil {
			r.Add(ValueRestart, time.Since(began).Seconds(), "s")
			return nil
		}
		load.Sleep(ctx, proberPause)
	}
	return fmt.Errorf("after a restart no checkout was acknowledged within %s", restartBound)
}
