package client

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/startwait"
	"github.com/seatkeeper/seatkeeper/lease"
)

// openWithVariables opens the session of a program that has had no seat yet. Another program holds the only seat for a minute.
func openWithVariables(t *testing.T, variables map[string]string) *Session {
	f := newFake(t, "a:1")
	f.total = 1
	_, holder := f.open(t, f.config("a:1"), SessionConfig{})
	held := mustCheckout(t, holder, "cad")
	release := time.AfterFunc(time.Minute, func() { _ = held.CheckIn(t.Context()) })
	t.Cleanup(func() { release.Stop() })

	startwait.Over.Store(false)
	cfg := f.config("a:1")
	cfg.EnvPrefix = "ACME"
	cfg, err := cfg.withEnv(lookupIn(variables))
	if err != nil {
		t.Fatal(err)
	}
	_, session := f.open(t, cfg, SessionConfig{})
	return session
}

func TestVariableMakesAProgramWaitOnlyForItsFirstSeat(t *testing.T) {
	for name, variables := range map[string]map[string]string{
		"the general variable":            {"SEATKEEPER_WAIT": "5m"},
		"the vendor's variable":           {"ACME_LICENSE_WAIT": "5m", "SEATKEEPER_WAIT": "1s"},
		"the vendor's variable for nodes": {"ACME_LICENSE_SERVERS": "a:1", "SEATKEEPER_WAIT": "5m"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				session := openWithVariables(t, variables)
				began := time.Now()
				_, _, partialErr := session.CheckoutPartial(t.Context(), Item{Feature: "cad", Count: 1})
				_, ownWaitErr := session.CheckoutWait(t.Context(), time.Second, Item{Feature: "cad", Count: 1})
				if !errors.Is(partialErr, ErrNoSeats) || !errors.Is(ownWaitErr, ErrNoSeats) {
					t.Fatalf("a partial checkout got %v, and one with its own wait got %v", partialErr, ownWaitErr)
				}

				mustCheckout(t, session, "cad")
				_, err := session.Checkout(t.Context(), Item{Feature: "module", Count: 1})
				if took := time.Since(began); !errors.Is(err, ErrNoSeats) || took > 2*time.Minute {
					t.Errorf("after %v, the probe for a module got %v", took, err)
				}
			})
		})
	}
}

func TestInvalidWaitVariableIsNamed(t *testing.T) {
	for _, value := range []string{"30", "soon", "-5m"} {
		bubble(t, func(t *testing.T) {
			session := openWithVariables(t, map[string]string{"ACME_LICENSE_WAIT": value})
			_, err := session.Checkout(t.Context(), Item{Feature: "cad", Count: 1})
			if ReasonOf(err) != lease.Invalid || !strings.Contains(err.Error(), "ACME_LICENSE_WAIT") {
				t.Errorf("%q: got %v", value, err)
			}
		})
	}
}
