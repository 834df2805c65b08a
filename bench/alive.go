package bench

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

const (
	// RowAlive names the report row for the heartbeats that keep all sessions of the Million benchmark alive.
	RowAlive = "heartbeats of all leases, batched"
	// ValueAlive names the report value for the leader's CPU use while it renews all sessions.
	ValueAlive = "cores of the leader, heartbeats of all leases, batched"
	// heartbeatEvery is the heartbeat interval, which is a third of the default profile's TTL.
	heartbeatEvery = 40 * time.Second
	// aliveClients is the number of clients that send the heartbeats. Each has one message in flight, so there
	// must be enough of them to sustain the rate while heartbeats wait for a shared log entry.
	aliveClients = 128
)

// alive measures the leader's CPU use while all sessions are renewed at the default profile's rate. Like an agent, the
// benchmark renews many sessions in each message.
func (m Million) alive(ctx context.Context, t *Target, r *load.Report, f *filler) error {
	w, err := t.Dial(ctx, connsFor(aliveClients))
	if err != nil {
		return err
	}
	defer w.Close()
	all := f.allBeats()
	sessions := f.made.Load()
	u := &usage{}
	var cores float64
	rows, err := t.step(ctx, load.Step{Name: RowAlive, Clients: aliveClients, Warmup: m.Warmup, Duration: m.Duration,
		Rate: float64(len(all)) / heartbeatEvery.Seconds()}, func(ctx context.Context, i int) (load.Worker, error) {
		own := all[len(all)*i/aliveClients : len(all)*(i+1)/aliveClients]
		if len(own) == 0 {
			own = all
		}
		var worker load.Worker = &batchRenewer{&messages{w: w, i: i, made: own}}
		if i > 0 {
			return worker, nil
		}
		if u, err = t.usage(ctx, w.Leader()); err != nil {
			return worker, err
		}
		return &closeHook{worker, func(ctx context.Context) { cores, _ = u.cores(ctx) }}, nil
	})
	if err != nil {
		return err
	}
	r.Rows = append(r.Rows, rows...)
	r.Add(ValueAlive, cores, "cores")
	r.Notes = append(r.Notes, fmt.Sprintf("%d sessions are renewed every %s, as the default profile requires, in batches of up to %d like an agent's; the leader's CPU use is measured in an open loop", sessions, heartbeatEvery, DefaultPerMessage))
	return nil
}

// resident returns the largest resident set size (RSS) of any node.
func (t *Target) resident(ctx context.Context) (most float64) {
	for _, a := range t.Addresses {
		if s, err := t.scrape(ctx, a); err == nil {
			most = math.Max(most, s[metricRSS])
		}
	}
	return most
}

// residentPeak samples the nodes periodically and tracks the largest resident set size.
type residentPeak struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup
	most   float64
}

func (t *Target) watchResident(ctx context.Context) *residentPeak {
	const every = 2 * time.Second // each sample costs a full metrics scrape
	ctx, cancel := context.WithCancel(ctx)
	p := &residentPeak{cancel: cancel}
	p.wg.Go(func() {
		for ctx.Err() == nil {
			p.most = math.Max(p.most, t.resident(ctx))
			load.Sleep(ctx, every)
		}
	})
	return p
}

func (p *residentPeak) stop() float64 {
	p.cancel()
	p.wg.Wait()
	return p.most
}
