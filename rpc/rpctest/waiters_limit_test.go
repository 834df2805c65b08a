package rpctest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// atWaitingLimit runs a test on a node that has as many waiters for the feature "rare" as limits.waiting.
func atWaitingLimit(t *testing.T, test func(*testing.T, *farm)) {
	onFarm(t, 1, func(t *testing.T, f *farm) {
		f.sellOut("default")
		f.queueUp(40, f.startWaiter)
		test(t, f)
	}, withWaitingLimit(40))
}

func TestLimitOfWaitersDoesNotStallAQueueThatMovesQuickly(t *testing.T) {
	for _, waited := range []time.Duration{0, time.Minute} {
		atWaitingLimit(t, func(t *testing.T, f *farm) {
			f.sell("other", "default", 10)
			holders := f.queueUp(10, func() *program { return f.start("other", 0, time.Hour) })
			tasks := f.queueUp(30, func() *program { return f.start("other", time.Hour, time.Second) })
			time.Sleep(waited)

			for _, holder := range holders {
				holder.exit()
			}
			time.Sleep(2500 * time.Millisecond) // the third group of ten starts after two seconds
			f.wantNone(tasks, "still wait for their turn", func(p *program) bool { return !p.gotSeat() })
		})
	}
}

func TestLimitOfWaitersDoesNotDelayASeatThatIsReservedOrACanceledWait(t *testing.T) {
	atWaitingLimit(t, func(t *testing.T, f *farm) {
		var owner string
		f.locked(func() { owner = fmt.Sprint("user", len(f.programs)) })
		last := f.queueUp(2, f.startWaiter)
		time.Sleep(time.Minute)

		rule := lease.Rule{Kind: lease.RuleReserve, Feature: "rare", Who: lease.Subject{Type: lease.SubjectUser, Name: owner}, Seats: 1}
		f.Apply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: []lease.Rule{rule}}})
		f.sell("rare", "default", 2)
		time.Sleep(100 * time.Millisecond)
		f.wantNone(last[:1], "have not collected their reserved seat", func(p *program) bool { return !p.gotSeat() })

		c := f.newClient()
		defer c.Close(t.Context())
		var queue []lease.QueueEntry
		f.Read(func(ld *lease.Ledger) { queue = ld.Queue(lease.DefaultTenant, "rare", lease.MaxQueue) })
		if _, err := c.Queue().QueueCancel(t.Context(), &pb.QueueCancelRequest{Handle: uint32(queue[len(queue)-1].Handle)}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
		f.wantNone(last[1:], "have not noticed that their wait was canceled", func(p *program) bool { return !p.failed() })
	})
}

func TestLimitOfWaitersAddsNoRequestAtTheStartOfAWait(t *testing.T) {
	requests := map[int]int{}
	for _, limit := range []int{1000, 10} {
		onFarm(t, 1, func(t *testing.T, f *farm) {
			f.sellOut("default")
			f.queueUp(30, f.startWaiter)
			f.queueUp(5, func() *program { return f.startPoller(time.Hour) })
			time.Sleep(40 * time.Second)
			synctest.Wait() // polls can end at this very instant
			requests[limit] = f.requests("Checkout")
		}, withWaitingLimit(limit))
	}
	if requests[10] > requests[1000] {
		t.Errorf("%d requests, but only %d without a limit", requests[10], requests[1000])
	}
}

// The node keeps only some of these requests open.
func TestWaitersBeyondWhatTheConnectionsAllowKeepTheirPlacesWithoutCommands(t *testing.T) {
	onFarm(t, 1, func(t *testing.T, f *farm) {
		holder := f.sellOut("default")
		waiters := f.queueUp(30, func() *program { return f.startObservedWaiter(new(time.Time)) })
		before := f.tickets()
		if _, commands := f.loadOf(time.Minute); commands > 0 || !slices.Equal(before, f.tickets()) {
			t.Errorf("%d commands; the tickets were %v, and are %v", commands, before, f.tickets())
		}

		holder.exit()
		time.Sleep(2 * time.Second)
		f.wantNone(waiters[:1], "still wait for the free seat", func(p *program) bool { return !p.gotSeat() })
	}, withWaitingLimit(8), func(c *rpc.Config) { c.Connections = 40 })
}

func TestLimitOfWaitersDoesNotDelayTheFirstWaiterThatNoCapBlocks(t *testing.T) {
	atWaitingLimit(t, func(t *testing.T, f *farm) {
		f.sell("other", "default", 2)
		rule := lease.Rule{Kind: lease.RuleMax, Feature: "other", Who: lease.Subject{Type: lease.SubjectUser, Name: "ann"}, Seats: 1}
		f.Apply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: []lease.Rule{rule}}})
		holder := f.start("other", 0, time.Hour)
		f.queueUp(25, func() *program {
			return f.run(time.Hour, func(ctx context.Context, c *client.Client, cfg client.SessionConfig) error {
				cfg.Principal.User = "ann"
				session, err := c.OpenSession(ctx, cfg)
				if err == nil {
					_, err = session.CheckoutWait(ctx, time.Hour, client.Item{Feature: "other", Count: 1})
				}
				return err
			})
		})

		for range 3 {
			next := f.start("other", time.Hour, time.Hour)
			time.Sleep(100 * time.Second)
			holder.exit()
			time.Sleep(2 * time.Second)
			f.wantNone([]*program{next}, "still wait for the free seat", func(p *program) bool { return !p.gotSeat() })
			holder = next
		}
	})
}
