package bench

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// renewers is the number of concurrent heartbeats that renew the sessions before they expire. It is large, so that the
// sessions share a few log entries and their leases expire together.
const renewers = 1024

// expire lets many leases expire at once and measures the effect on other clients.
func (m Million) expire(ctx context.Context, t *Target, r *load.Report) error {
	f := &filler{t: t, per: MaxPerSession}
	holders, err := f.fillSessions(ctx, m.Expiring, BurstFeature, true)
	if err != nil {
		return err
	}
	w, err := t.Dial(ctx, connsFor(renewers))
	if err != nil {
		return err
	}
	defer w.Close()
	// Renew all sessions together, so that their deadlines are close to each other.
	began := time.Now()
	if err := renewAll(ctx, w, holders); err != nil {
		return err
	}
	due := began.Add(m.Lifespan + m.Grace)
	before, err := m.cycle(ctx, t, "cycle before leases expire", max(time.Until(due)-m.Warmup-time.Second, time.Second))
	if err != nil {
		return err
	}
	gone := make(chan time.Time, 1)
	stopped, stop := context.WithCancel(ctx)
	defer stop()
	go func() { gone <- w.waitGone(stopped, BurstFeature(0)) }()
	// The leases were not all renewed at the same instant, so keep measuring after the first deadline.
	during, err := m.cycle(ctx, t, RowExpiry, max(time.Until(due), 0)+m.Duration)
	if err != nil {
		return err
	}
	r.Rows = append(r.Rows, before...)
	r.Rows = append(r.Rows, during...)
	r.Add(ValueExpiry, during[0].Latency.P99/before[0].Latency.P99, "")
	select {
	case at := <-gone:
		r.Add(ValueDecay, at.Sub(due).Seconds(), "s")
	default:
		r.Notes = append(r.Notes, fmt.Sprintf("%s after their deadline, some of the %d leases had not been reclaimed yet", m.Duration, m.Expiring))
	}
	return nil
}

func renewAll(ctx context.Context, w *Wire, holders []*holder) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	var next atomic.Int64
	for range renewers {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(holders) && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				holders[i].w = w
				if err := retry(ctx, holders[i].heartbeat); err != nil {
					cancel(err)
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// waitGone waits until no seat of a feature is in use.
func (w *Wire) waitGone(ctx context.Context, feature string) time.Time {
	for ctx.Err() == nil {
		load.Sleep(ctx, 200*time.Millisecond)
		s, err := w.status(ctx)
		if err != nil {
			continue
		}
		used := int32(0)
		for _, p := range s.Pools {
			if p.Feature == feature {
				used += p.InUse
			}
		}
		if used == 0 {
			break
		}
	}
	return time.Now()
}
