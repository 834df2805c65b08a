package rpctest

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// requests returns how many calls of a method the first node has responded to.
func (f *farm) requests(method string) (n int) {
	families, err := f.Metrics.Gather()
	if err != nil {
		f.t.Fatal(err)
	}
	for _, family := range families {
		for _, m := range family.Metric {
			for _, label := range m.Label {
				if family.GetName() == "seatkeeper_rpc_requests_total" && strings.HasSuffix(label.GetValue(), method) {
					n += int(m.Counter.GetValue())
				}
			}
		}
	}
	return n
}

// loadOf returns the checkout requests and commands of a period, after the waiters have settled.
func (f *farm) loadOf(period time.Duration) (requests, commands int) {
	time.Sleep(30 * time.Second)
	synctest.Wait() // polls can end at this very instant
	requests = f.requests("Checkout")
	before := f.slow.checkouts.Load()
	time.Sleep(period)
	synctest.Wait()
	requests = f.requests("Checkout") - requests
	if requests == 0 {
		f.t.Fatal("no request was counted")
	}
	return requests, int(f.slow.checkouts.Load() - before)
}

// startPoller runs a waiter that polls as released SDKs do, without their heartbeats. Its deadline wavers by a millisecond.
func (f *farm) startPoller(wait time.Duration) *program {
	return f.run(time.Hour, func(ctx context.Context, c *client.Client, cfg client.SessionConfig) error {
		id := lease.SessionID([]byte(cfg.Principal.User + "................")).String()
		req := &pb.CheckoutRequest{Feature: "rare", User: cfg.Principal.User, Host: "farm", SessionId: id, SessionSecret: id, Incarnation: 1, WaitMs: 5000}
		for until := time.Now().Add(wait); ; until = until.Add(-time.Millisecond) {
			req.QueueMs = uint32(time.Until(until).Milliseconds())
			_, err := c.Seats().Checkout(ctx, req)
			if reason := client.ReasonOf(err); ctx.Err() != nil || reason != lease.InQueue && reason != lease.Overloaded {
				return err
			}
		}
	})
}

func withWaitingLimit(n int) func(*rpc.Config) { return func(c *rpc.Config) { c.Waiters = n } }

func TestWaiterNeedsNoMoreCommandsThanHeartbeatsAndKeepsItsPlace(t *testing.T) {
	for _, profile := range []string{"default", "ci"} {
		onFarm(t, 1, func(t *testing.T, f *farm) {
			const waiters, period = 6, 5 * time.Minute
			f.sellOut(profile)
			f.queueUp(waiters/3, f.startWaiter)
			f.queueUp(waiters/3, func() *program { return f.startPoller(time.Hour) })
			f.queueUp(waiters/3, func() *program { return f.startPoller(2 * lease.MaxWait) })
			before := f.tickets()

			_, commands := f.loadOf(period)
			if heartbeats := int(period / (lease.Profiles[profile].Lifespan / lease.HeartbeatFraction)); commands > waiters*(heartbeats+1) {
				t.Errorf("%s: %d commands, although %d waiters need only %d heartbeats each", profile, commands, waiters, heartbeats)
			}
			if after := f.tickets(); !slices.Equal(before, after) {
				t.Errorf("%s: the tickets were %v, and are %v", profile, before, after)
			}
		})
	}
}

// A shorter deadline makes the ledger try every waiter of the feature again.
func TestRepeatedRequestShortensItsDeadlineOnlyOnPurpose(t *testing.T) {
	onFarm(t, 1, func(t *testing.T, f *farm) {
		f.sellOut("ci")
		c := f.newClient()
		defer c.Close(t.Context())
		id := lease.SessionID{7}.String()
		deadline := func(until time.Time) (end time.Time) {
			_, _ = c.Seats().Checkout(t.Context(), &pb.CheckoutRequest{Feature: "rare", User: "ann", Host: "farm",
				SessionId: id, SessionSecret: id, QueueMs: uint32(time.Until(until).Milliseconds())})
			f.Read(func(ld *lease.Ledger) { end = time.Now().Add(ld.Queue(lease.DefaultTenant, "rare", 1)[0].Remaining) })
			return end
		}

		first := deadline(time.Now().Add(time.Hour))
		for _, change := range []time.Duration{-time.Millisecond, time.Minute, -30 * time.Minute} {
			time.Sleep(10 * time.Second) // a heartbeat is due
			want := first.Add(change)
			if change == -time.Millisecond {
				want = first
			}
			if got := deadline(first.Add(change)); got.Before(want) || got.After(want.Add(time.Second)) {
				t.Errorf("after a change by %v, the deadline has changed by %v", change, got.Sub(first))
			}
		}
	})
}

func TestPollsEndTogetherButAWaitThatEndsItsQueueEntryLastsInFull(t *testing.T) {
	const requests, wait = 20, 5 * time.Second
	for _, queue := range []time.Duration{time.Hour, wait} {
		onFarm(t, 1, func(t *testing.T, f *farm) {
			f.sellOut("default")
			c := f.newClient()
			defer c.Close(t.Context())
			ends := map[int64]bool{}
			var polls sync.WaitGroup
			for i := range byte(requests) {
				time.Sleep(10 * time.Millisecond)
				polls.Go(func() {
					id := lease.SessionID{7, i}.String()
					began := time.Now()
					_, _ = c.Seats().Checkout(t.Context(), &pb.CheckoutRequest{Feature: "rare", User: id, Host: "farm", SessionId: id, SessionSecret: id,
						WaitMs: uint32(wait.Milliseconds()), QueueMs: uint32(queue.Milliseconds())})
					if early := wait - time.Since(began); early > 100*time.Millisecond || early > 0 && queue == wait {
						t.Errorf("a request that stays in the queue for %v ended %v early", queue, early)
					}
					f.locked(func() { ends[time.Now().UnixMilli()] = true })
				})
			}
			polls.Wait()
			if queue > wait && len(ends) > 3 {
				t.Errorf("polls that began within 200 ms ended at %d different times", len(ends))
			}
		})
	}
}

// A waiter in a longer poll would notice a frozen leader later, although it can reach the front at any time.
func TestAllWaitersPollEveryFiveSecondsAndTheLimitAddsNoLoad(t *testing.T) {
	const waiters, period = 60, 2 * time.Minute
	var unlimited int
	for _, limit := range []int{1000, 40} {
		onFarm(t, 1, func(t *testing.T, f *farm) {
			holder := f.sellOut("default")
			var told [waiters]time.Time
			var queue []*program
			for i := range waiters {
				queue = append(queue, f.queueUp(1, func() *program { return f.startObservedWaiter(&told[i]) })...)
			}

			requests, commands := f.loadOf(period)
			if limit > waiters {
				unlimited = requests
			}
			if everyFiveSeconds := waiters * int(period/(5*time.Second)); requests > everyFiveSeconds || requests > unlimited || commands > 0 {
				t.Errorf("limit %d: %d requests and %d commands; without a limit, %d requests", limit, requests, commands, unlimited)
			}
			f.locked(func() {
				if oldest := slices.MinFunc(told[:], time.Time.Compare); time.Since(oldest) > 6*time.Second {
					t.Errorf("limit %d: a waiter has not heard its position for %v", limit, time.Since(oldest))
				}
			})

			// The waiters of a new queue arrive when the older ones already fill the limit.
			f.sell("other", "default", 1)
			otherHolder := f.start("other", 0, time.Hour)
			time.Sleep(time.Second)
			others := f.queueUp(2, func() *program { return f.start("other", time.Hour, time.Hour) })
			for i, next := range others {
				time.Sleep(7 * time.Second)
				holder.exit()
				otherHolder.exit()
				time.Sleep(100 * time.Millisecond)
				f.wantNone([]*program{queue[i], next}, "still wait for the free seat", func(p *program) bool { return !p.gotSeat() })
				holder, otherHolder = queue[i], next
			}
		}, withWaitingLimit(limit))
	}
}

// startObservedWaiter runs a waiter that notes when it last heard its position. farm.mu guards that time.
func (f *farm) startObservedWaiter(told *time.Time) *program {
	return f.run(time.Hour, func(ctx context.Context, c *client.Client, cfg client.SessionConfig) error {
		cfg.OnQueued = func(position int) {
			if position == 0 {
				f.t.Error("a waiter was told that it has position 0")
			}
			f.locked(func() { *told = time.Now() })
		}
		session, err := c.OpenSession(ctx, cfg)
		if err == nil {
			_, err = session.CheckoutWait(ctx, time.Hour, client.Item{Feature: "rare", Count: 1})
		}
		return err
	})
}
