package client

import (
	"errors"
	"testing"
	"time"
)

func TestCheckoutNeverReturnsALeaseThatExpiredOnTheWay(t *testing.T) {
	for name, c := range map[string]struct {
		lateGrants int
		seatsLeft  int
		want       error
	}{
		"the seat is still free":       {lateGrants: 1, seatsLeft: 1},
		"another program has the seat": {lateGrants: 1, seatsLeft: 0, want: ErrNoSeats},
		"every response is too late":   {lateGrants: 100, seatsLeft: 1, want: ErrUnreachable},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "a:1")
				clock := &bubbleClock{start: time.Now()}
				config := f.config("a:1")
				config.Clock = clock.now
				_, s := f.open(t, config, SessionConfig{})
				f.after = func(method string, _ any) error {
					if method == "checkout" && f.count(method) <= c.lateGrants {
						clock.suspend(time.Hour)
						f.set(func() {
							clear(f.sessions)
							f.total = c.seatsLeft
						})
					}
					return nil
				}

				leases, err := s.Checkout(t.Context(), Item{Feature: "cad"})
				if !errors.Is(err, c.want) {
					t.Errorf("the checkout returned %v, want %v", err, c.want)
				}
				if len(leases) > 0 && !leases[0].Valid() {
					t.Errorf("the lease is already lost: %v", leases[0].Err())
				}
				if f.seatsInUse() != len(leases) {
					t.Errorf("%d seats are in use for %d leases", f.seatsInUse(), len(leases))
				}
			})
		})
	}
}
