package rpctest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/lastcheckout"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// cancelWait starts a program that waits for ten seconds, cancels its wait, and then calls the given function.
func (f *farm) cancelWait(then func(ctx context.Context, s *client.Session) error) *program {
	return f.run(time.Hour, func(ctx context.Context, c *client.Client, cfg client.SessionConfig) error {
		s, err := c.OpenSession(ctx, cfg)
		if err != nil {
			return err
		}
		waiting, cancel := context.WithCancel(ctx)
		time.AfterFunc(10*time.Second, cancel)
		_, _ = s.CheckoutWait(waiting, time.Hour, client.Item{Feature: "rare"})
		return then(ctx, s)
	})
}

func TestProgramThatCancelsItsWaitAndExitsSendsOneRequest(t *testing.T) {
	onFarm(t, 1, func(t *testing.T, f *farm) {
		f.sellOut("default")
		f.run(time.Hour, func(ctx context.Context, c *client.Client, cfg client.SessionConfig) error {
			s, err := c.OpenSession(ctx, cfg)
			if err != nil {
				return err
			}
			waiting, cancel := context.WithCancel(lastcheckout.Mark(ctx)) // as client.Checkout and the run command do
			time.AfterFunc(10*time.Second, cancel)
			_, err = s.CheckoutWait(waiting, time.Hour, client.Item{Feature: "rare"})
			time.Sleep(10 * time.Millisecond) // the program prints an error
			return err
		})
		time.Sleep(9 * time.Second)
		before := f.requests("Renew")

		time.Sleep(3 * time.Second)
		leaves, heartbeats, checkIns := f.requests("QueueLeave"), f.requests("Renew")-before, f.requests("Checkin")
		if leaves != 0 || heartbeats != 0 || checkIns != 1 || len(f.tickets()) != 0 {
			t.Errorf("after %d QueueLeave calls, %d heartbeats and %d check-ins, the queue is %v", leaves, heartbeats, checkIns, f.tickets())
		}
	})
}

func TestProgramThatCancelsItsWaitAndKeepsRunningLeavesTheQueueAtOnce(t *testing.T) {
	onFarm(t, 1, func(t *testing.T, f *farm) {
		f.sellOut("default")
		f.cancelWait(func(context.Context, *client.Session) error { return nil })
		time.Sleep(9 * time.Second)
		before := f.tickets()

		time.Sleep(1050 * time.Millisecond)
		if len(before) != 1 || len(f.tickets()) != 0 {
			t.Errorf("the queue was %v, and is %v", before, f.tickets())
		}
	})
}

func TestCanceledWaitDoesNotRemoveTheQueueEntryOfTheNextWait(t *testing.T) {
	onFarm(t, 1, func(t *testing.T, f *farm) {
		f.sellOut("default")
		f.cancelWait(func(ctx context.Context, s *client.Session) error {
			_, err := s.CheckoutWait(ctx, time.Hour, client.Item{Feature: "rare"})
			return err
		})
		time.Sleep(10*time.Second + 100*time.Millisecond)
		before := f.tickets()

		time.Sleep(10 * time.Second)
		if len(before) != 1 || !slices.Equal(f.tickets(), before) {
			t.Errorf("the queue was %v, and is %v", before, f.tickets())
		}
	})
}
