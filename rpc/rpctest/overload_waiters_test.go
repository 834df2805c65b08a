package rpctest

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// slowProposal lets a node handle 25 proposals a second. A waiter that polls causes two in five seconds.
const slowProposal = 40 * time.Millisecond

// sellOut installs the feature "rare", and starts the holder of its only seat.
func (f *farm) sellOut(profile string) *program {
	f.sell("rare", profile, 1)
	holder := f.start("rare", 0, time.Hour)
	time.Sleep(time.Second)
	return holder
}

// queueUp starts waiters one after another.
func (f *farm) queueUp(n int, start func() *program) (waiters []*program) {
	for range n {
		waiters = append(waiters, start())
		time.Sleep(2 * time.Second / capacity)
	}
	return waiters
}

func (f *farm) startWaiter() *program { return f.start("rare", time.Hour, time.Hour) }

// startScript runs a waiter that only repeats its checkout, and sends no heartbeats.
func (f *farm) startScript() *program {
	return f.run(time.Hour, func(ctx context.Context, c *client.Client, cfg client.SessionConfig) error {
		id := make([]byte, 16)
		rand.Read(id)
		req := &pb.CheckoutRequest{Feature: "rare", User: cfg.Principal.User, Host: "farm", Incarnation: 1,
			SessionId: hex.EncodeToString(id), SessionSecret: hex.EncodeToString(id), WaitMs: 5000, QueueMs: 3_600_000}
		for {
			_, err := c.Seats().Checkout(ctx, req)
			if reason := client.ReasonOf(err); ctx.Err() != nil || reason != lease.InQueue && reason != lease.Overloaded {
				return err
			}
		}
	})
}

func (f *farm) tickets() (tickets []uint64) {
	f.Read(func(ld *lease.Ledger) {
		for _, entry := range ld.Queue(lease.DefaultTenant, "rare", lease.MaxQueue) {
			tickets = append(tickets, entry.Ticket)
		}
	})
	return tickets
}

func TestWaitersGiveWayToStartsAndRunningPrograms(t *testing.T) {
	onFarm(t, 1, func(t *testing.T, f *farm) {
		f.sellOut("default")
		holders := f.flow("ci", 0.5, 2*time.Second, time.Hour)
		waiters := f.queueUp(150, f.startWaiter)
		f.slow.proposalTime.Store(int64(slowProposal))
		time.Sleep(20 * time.Second)

		starts := f.flow("default", 0.1, 40*time.Second, time.Second)
		time.Sleep(2 * time.Second)
		f.wantNone(holders, "lost their seats", (*program).hasLost)
		f.wantNone(starts, "needed more than two seconds to start", func(p *program) bool { return !p.gotSeat() || p.ended.Sub(p.began) > 2*time.Second })
		f.wantNone(waiters, "stopped waiting", (*program).failed)
	})
}

func TestWaitersWithAShortTTLKeepTheirPlacesAndCollectTheirSeatsDuringAnOverload(t *testing.T) {
	skipIfShort(t)
	onFarm(t, 1, func(t *testing.T, f *farm) {
		const each = 40
		f.sellOut("ci")
		const served = 6
		first := slices.Concat(f.queueUp(served/2, f.startScript), f.queueUp(served/2, f.startWaiter))
		rest := slices.Concat(f.queueUp(each, f.startScript), f.queueUp(each, f.startWaiter))
		before := f.tickets()
		f.slow.proposalTime.Store(int64(slowProposal))
		time.Sleep(2 * time.Minute)
		if after := f.tickets(); len(before) != served+2*each || len(after) != len(before) || after[len(after)-1] != before[len(before)-1] {
			t.Errorf("the tickets were %v, and are %v", before, after)
		}

		// Seats for the first in line arrive while the others keep the node busy.
		f.sell("rare", "ci", 1+served)
		time.Sleep(lease.Profiles["ci"].Lifespan)
		f.wantNone(first, "have not collected their seats", func(p *program) bool { return !p.gotSeat() })
		f.wantNone(rest, "stopped waiting", func(p *program) bool { return !p.ended.IsZero() })
	})
}

func TestFreedSeatReachesItsWaiterAtOnceIfTheNodeIsNotBusy(t *testing.T) {
	onFarm(t, 1, func(t *testing.T, f *farm) {
		holder := f.sellOut("default")
		waiters := f.queueUp(50, f.startWaiter)
		f.slow.proposalTime.Store(int64(5 * time.Millisecond))
		for _, next := range waiters[:5] {
			time.Sleep(7 * time.Second)
			holder.exit()
			time.Sleep(100 * time.Millisecond)
			f.wantNone([]*program{next}, "still wait for the free seat", func(p *program) bool { return !p.gotSeat() })
			holder = next
		}
	})
}

func TestWaiterReconnectsToOneNodeWithoutPriorityUnlessItHoldsASeat(t *testing.T) {
	for held, want := range map[string]string{"": wire.WaitingALPN, "default": wire.PriorityALPN} {
		onFarm(t, 3, func(t *testing.T, f *farm) {
			f.sell("rare", "default", 1)
			f.Apply(lease.Checkout{Tenant: lease.DefaultTenant, Session: lease.SessionRef{ID: lease.SessionID{1}, Incarnation: 1, Seq: 1},
				Principal: lease.Principal{User: "holder", Host: "desk"}, Items: []lease.Item{{Feature: "rare", Count: 1}}})
			waiters := f.queueUp(10, func() *program {
				return f.run(time.Hour, func(ctx context.Context, c *client.Client, cfg client.SessionConfig) error {
					session, err := c.OpenSession(ctx, cfg)
					if err == nil && held != "" {
						_, err = session.Checkout(ctx, client.Item{Feature: held, Count: 1})
					}
					if err == nil {
						_, err = session.CheckoutWait(ctx, time.Hour, client.Item{Feature: "rare", Count: 1})
					}
					return err
				})
			})
			time.Sleep(10 * time.Second)
			f.locked(func() { f.hellos = nil })

			f.killFirstNode()
			time.Sleep(20 * time.Second)
			f.wantNone(waiters, "stopped waiting", (*program).failed)
			f.locked(func() {
				other := func(offered []string) bool { return offered[len(offered)-1] != want }
				if len(f.hellos) != len(waiters) || slices.ContainsFunc(f.hellos, other) {
					t.Errorf("%d waiters began these handshakes, want one each with %s: %q", len(waiters), want, f.hellos)
				}
			})
		})
	}
}
