package client

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
)

func TestLostLeaseErrorSaysWhyItsHeartbeatsWereRejected(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{Reacquire: true})
		l := mustCheckout(t, s, "cad")
		f.set(func() {
			f.before = func(string, any) error { return problem(codes.Unauthenticated, Unauthenticated, true, 0) }
		})
		<-l.Lost()
		e, _ := errors.AsType[*Error](l.WaitValid(t.Context()))
		if e == nil || e.Reason != "missed_heartbeat" || !strings.HasSuffix(e.Message, "refused to renew it: no: unauthenticated") {
			t.Errorf("WaitValid returned %v", e)
		}
		f.set(func() { f.before = nil })
		time.Sleep(time.Minute)
		if err := l.Err(); err != nil || f.seatsInUse() != 1 {
			t.Errorf("after the access token works again: %v, %d seats in use", err, f.seatsInUse())
		}
	})
}

// After the machine was suspended, only the cluster knows whether the lease still exists or was revoked.
func TestReacquireChecksForRevocationAfterSystemSuspend(t *testing.T) {
	for _, revoked := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "a:1")
			clock := &bubbleClock{start: time.Now()}
			cfg := f.config("a:1")
			cfg.Clock = clock.now
			_, s := f.open(t, cfg, SessionConfig{Reacquire: true})
			l := mustCheckout(t, s, "cad")
			before := l.Ref()
			synctest.Wait()
			if revoked {
				f.set(f.revokeAll)
			}
			clock.suspend(time.Hour)
			err := l.WaitValid(t.Context())
			time.Sleep(time.Minute)
			if (ReasonOf(err) == "removed_by_admin") != revoked || l.Valid() == revoked || l.Ref() != before || f.count("checkout") != 1 {
				t.Errorf("revoked=%t: %v, valid=%t, %d checkouts", revoked, err, l.Valid(), f.count("checkout"))
			}
		})
	}
}

func TestSeatThatAForkedClusterDeniesIsNotRequestedAgain(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{Reacquire: true})
		l := mustCheckout(t, s, "cad")
		f.set(func() {
			clear(f.sessions)
			f.before = func(method string, _ any) error {
				if method == "checkout" {
					return problem(codes.FailedPrecondition, Forked, true, 0)
				}
				return nil
			}
		})
		time.Sleep(time.Hour)
		if n := f.count("checkout"); l.Valid() || n != 2 {
			t.Errorf("%d checkouts were sent: %v", n, l.Err())
		}
	})
}
