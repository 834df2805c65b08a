package admission

import (
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// admitHeartbeats admits as many heartbeats of a tenant as can run immediately.
func (d testGate) admitHeartbeats(tenant string) (running []*Pass) {
	for {
		pass := d.pass(tenant, wire.Keeping, "program")
		pass.Slotless = true
		if !pass.TryEnter() {
			return running
		}
		running = append(running, pass)
	}
}

// A tenant with N concurrency slots can have 64*N heartbeats in flight that use no slot. Each further heartbeat needs a slot.
func TestHeartbeatsHaveAHigherConcurrencyLimitThanOtherRequests(t *testing.T) {
	limits := testLimits
	limits.InFlightOf = map[string]int{"small": 2}
	for tenant, want := range map[string]int{"usual": 64*60 + 60, "small": 64*2 + 2, UnknownTenants: limits.InFlightStrangers} {
		withGate(t, limits, func(d testGate) {
			running := d.admitHeartbeats(tenant)
			if len(running) != want || int(d.Traffic(tenant).InFlightKeep) != want {
				t.Errorf("tenant %q runs %d heartbeats and reports %d, want %d", tenant, len(running), d.Traffic(tenant).InFlightKeep, want)
			}
			leaveAll(running)
			if d.InFlight() != 0 || len(d.slotless) != 0 {
				t.Errorf("%d requests of %d tenants are still counted", d.InFlight(), len(d.slotless))
			}
		})
	}
}

// On one node, up to 2*MaxInFlight heartbeats can run without taking a concurrency slot. If one tenant uses all of that
// allowance, the other tenants can still use their own slots.
func TestHeartbeatFloodFromOneTenantDoesNotBlockAnotherTenant(t *testing.T) {
	limits := testLimits
	limits.MaxInFlight = 200
	withGate(t, limits, func(d testGate) {
		flood := d.admitHeartbeats("flood")
		defer leaveAll(flood)
		if want := 2*200 + 60; len(flood) != want {
			t.Errorf("%d heartbeats run, want %d", len(flood), want)
		}
		other := d.admitHeartbeats("other")
		defer leaveAll(other)
		if len(other) != limits.InFlightShared {
			t.Errorf("another tenant runs %d heartbeats, want %d", len(other), limits.InFlightShared)
		}
		leaveAll(d.admit("other", wire.Asking, 1))
	})
}

func TestHeartbeatsDoNotReduceTheConcurrencyLimitOfAnotherTenant(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		heartbeat := d.pass("fleet", wire.Keeping, "program")
		heartbeat.Slotless = true
		if !heartbeat.TryEnter() {
			t.Fatal("the heartbeat was not admitted")
		}
		defer heartbeat.Leave()
		for i := range 60 {
			checkout := d.pass("lab", wire.Asking, strconv.Itoa(i))
			if !checkout.TryEnter() {
				t.Fatalf("only %d checkouts run", i)
			}
			defer checkout.Leave()
		}
	})
}

func TestCheckoutsAreRefusedWhileCheckInsOfTheirTenantMustWait(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		running := d.admitHeartbeats("farm")
		checkIn := d.pass("farm", wire.Keeping, "leaver")
		checkIn.Slotless = true
		admitted := d.enterAsync(checkIn)
		synctest.Wait()

		start := d.pass("farm", wire.Asking, "starter")
		if start.Enter(t.Context()) == nil {
			t.Error("a checkout has overtaken a check-in")
		}
		start.Leave()
		leaveAll(d.admit("farm", wire.Reading, 1))
		leaveAll(d.admit("other", wire.Asking, 1))

		leaveAll(running)
		if err := <-admitted; err != nil {
			t.Error(err)
		}
		checkIn.Leave()
		leaveAll(d.admit("farm", wire.Asking, 1))
	})
}
