package client

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Each heartbeat reports how long the user has been idle, if the application provides that time. A lease that the
// cluster reclaims for being idle is lost with the reason "timeout".
func TestHeartbeatReportsTheIdleTime(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		var idle, told atomic.Int64
		f.before = func(method string, req any) error {
			if r, ok := req.(*pb.RenewRequest); ok {
				told.Store(-1)
				if r.IdleMs != nil {
					told.Store(int64(r.GetIdleMs()))
				}
			}
			return nil
		}
		_, quiet := f.open(t, f.config("a:1"), SessionConfig{})
		mustCheckout(t, quiet, "mesh")
		if err := quiet.Renew(t.Context()); err != nil || told.Load() != -1 {
			t.Errorf("%v; without an Idle callback, the heartbeat reported %d", err, told.Load())
		}
		_, s := f.open(t, f.config("a:1"), SessionConfig{Idle: func() time.Duration { return time.Duration(idle.Load()) }})
		l := mustCheckout(t, s, "cad")
		idle.Store(int64(20 * time.Minute))
		if err := s.Renew(t.Context()); err != nil || told.Load() != (20*time.Minute).Milliseconds() {
			t.Errorf("%v; the heartbeat reported %d ms", err, told.Load())
		}
		f.set(func() {
			x := f.sessions[s.ID().String()]
			x.lost = []*pb.LostLease{{Id: uint64(l.ID()), FencingToken: uint64(l.Token()), Feature: "cad", Reason: lease.ReleasedTimeout.String()}}
			x.leases = nil
		})
		if err := s.Renew(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if l.Valid() || l.Reason() != "timeout" {
			t.Errorf("valid %v, reason %q", l.Valid(), l.Reason())
		}
	})
}

// The cluster keeps an idle seat in use until it knows that the program has learned of the loss.
func TestLossOfAnIdleSeatIsConfirmedAtOnceAfterTheProgramWasTold(t *testing.T) {
	for _, scheduled := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "a:1")
			_, s := f.open(t, f.config("a:1"), SessionConfig{Idle: func() time.Duration { return time.Hour }})
			l := mustCheckout(t, s, "cad")
			var confirmations atomic.Int32
			f.set(func() {
				f.revokeAll()
				f.sessions[s.ID().String()].lost[0].Reason = lease.ReleasedTimeout.String()
				f.before = func(_ string, req any) error {
					if r, ok := req.(*pb.CheckinRequest); ok && len(r.Refs) == 1 && r.Refs[0].Id == uint64(l.ID()) && !l.Valid() {
						confirmations.Add(1)
					}
					return nil
				}
			})
			if scheduled {
				<-l.Lost()
			} else if err := s.Renew(t.Context()); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if n := confirmations.Load(); n != 1 {
				t.Errorf("scheduled heartbeat %v: %d confirmations, want 1", scheduled, n)
			}
		})
	}
}

func TestReclaimedSeatIsTakenAgainOnlyWhenTheUserIsActive(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		lastInput := new(atomic.Int64)
		lastInput.Store(time.Now().UnixNano())
		idle := func() time.Duration { return time.Since(time.Unix(0, lastInput.Load())) }
		_, s := f.open(t, f.config("a:1"), SessionConfig{Idle: idle, Reacquire: true})
		l := mustCheckout(t, s, "cad")
		time.Sleep(20 * time.Minute)
		f.set(func() {
			f.revokeAll()
			f.sessions[s.ID().String()].lost[0].Reason = lease.ReleasedTimeout.String()
		})
		time.Sleep(time.Hour)
		if err := l.WaitValid(t.Context()); !reasonIs(err, idleTimeout) || f.seatsInUse() != 0 {
			t.Fatalf("an idle program holds %d seats: %v", f.seatsInUse(), err)
		}
		lastInput.Store(time.Now().UnixNano())
		if err := l.WaitValid(t.Context()); err != nil || f.seatsInUse() != 1 {
			t.Errorf("an active program holds %d seats: %v", f.seatsInUse(), err)
		}
	})
}

// A checkout that waits for a seat asks for a queue entry that outlasts the wait, and removes the entry when it gives up. If
// the entry expired first, the cluster would record a second denial for the same checkout.
func TestQueueEntryLastsLongerThanTheCheckoutWaits(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.total = 0
		start := time.Now()
		var last *pb.CheckoutRequest
		f.before = func(_ string, req any) error {
			r, ok := req.(*pb.CheckoutRequest)
			if !ok {
				return nil
			}
			last = r
			end := time.Since(start) + time.Duration(r.QueueMs)*time.Millisecond
			if r.QueueMs > 0 && end < 10*time.Second+QueueMargin/2 {
				t.Errorf("after %v the queue entry is kept for %d ms", time.Since(start), r.QueueMs)
			}
			return nil
		}
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		if _, err := s.CheckoutWait(t.Context(), 10*time.Second, Item{Feature: "cad", Count: 1}); err == nil {
			t.Fatal("got a seat")
		}
		if last == nil || last.QueueMs != 0 || last.WaitMs != 0 {
			t.Errorf("the last request was %v", last)
		}
	})
}

// queue makes each checkout of "mesh" block at the node until free is closed or the request's wait time has passed.
func (f *fakeCluster) queue(free chan struct{}) (waiting *atomic.Int32) {
	waiting = new(atomic.Int32)
	f.before = func(_ string, req any) error {
		r, ok := req.(*pb.CheckoutRequest)
		if !ok || r.Items[0].Feature != "mesh" || isClosed(free) {
			return nil
		}
		waiting.Add(1)
		defer waiting.Add(-1)
		select {
		case <-free:
			return nil
		case <-time.After(time.Duration(r.WaitMs) * time.Millisecond):
		}
		st, err := status.New(codes.Aborted, "queued").WithDetails(protoadapt.MessageV1Of(&pb.Problem{Reason: string(lease.InQueue), Position: 1, Ticket: 7}))
		if err != nil {
			panic(err)
		}
		return st.Err()
	}
	return waiting
}

func TestInterruptedCheckoutWaitReturnsCanceledOrClosed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.queue(make(chan struct{}))
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(7*time.Second, cancel)
		if _, err := s.CheckoutWait(ctx, time.Minute, Item{Feature: "mesh"}); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		time.AfterFunc(7*time.Second, s.Suspend)
		if _, err := s.CheckoutWait(t.Context(), time.Minute, Item{Feature: "mesh"}); ReasonOf(err) != Closed {
			t.Error(err)
		}
	})
}

func TestWaitingCheckoutDoesNotBlockOtherCallsOfTheSession(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		free := make(chan struct{})
		waiting := f.queue(free)
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		cad := mustCheckout(t, s, "cad")
		got := make(chan error, 2)
		for range cap(got) {
			go func() {
				leases, err := s.CheckoutWait(t.Context(), time.Minute, Item{Feature: "mesh"})
				if err == nil && !leases[0].Valid() {
					err = errors.New("the seat is not valid")
				}
				got <- err
			}()
		}
		synctest.Wait()
		if err := cad.Close(); err != nil || waiting.Load() != 2 {
			t.Errorf("%v, %d wait, want both still at the node", err, waiting.Load())
		}
		mustCheckout(t, s, "solver")
		if waiting.Load() != 2 {
			t.Errorf("%d wait, want both still at the node", waiting.Load())
		}
		close(free)
		for range cap(got) {
			if err := <-got; err != nil {
				t.Error(err)
			}
		}
		if n := f.seatsInUse(); n != 2 {
			t.Errorf("%d seats in use, want solver and mesh", n)
		}
	})
}
