package admission

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// runClients runs n clients of a tenant that each send one request after another until ctx is done. Each request takes the
// duration work. The results say how often each client was served and refused.
func (d testGate) runClients(ctx context.Context, tenant string, n int, work, pause time.Duration) (served, refused []int) {
	served, refused = make([]int, n), make([]int, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			for ctx.Err() == nil {
				pass := d.pass(tenant, wire.Asking, fmt.Sprint("c", i))
				switch err := pass.Enter(ctx); {
				case err == nil:
					d.sleep(work)
					pass.Leave()
					served[i]++
				case !errors.Is(err, context.DeadlineExceeded):
					refused[i]++
				}
				d.sleep(pause)
			}
		})
	}
	all.Wait()
	return served, refused
}

// A tenant may have 60 requests in flight. Other tenants can delay these requests, but cannot cause them to be refused.
func TestRequestsWithinTheTenantLimitAreNeverRefused(t *testing.T) {
	for name, pause := range map[string]time.Duration{"four seats a second": 250 * time.Millisecond, "a hundred seats a second": 10 * time.Millisecond} {
		t.Run("beside a tenant that takes "+name, func(t *testing.T) {
			withGate(t, testLimits, func(d testGate) {
				const clients, work, seconds = 50, 3 * time.Millisecond, 10
				ctx, cancel := context.WithTimeout(d.t.Context(), seconds*time.Second)
				defer cancel()
				var all sync.WaitGroup
				all.Go(func() {
					if _, refused := d.runClients(ctx, "quiet", 1, work, pause); refused[0] > 0 {
						t.Errorf("the quiet tenant is refused %d times", refused[0])
					}
				})
				served, refused := d.runClients(ctx, "busy", clients, work, 0)
				all.Wait()
				for i := range clients {
					if served[i] < 3*seconds || refused[i] > 0 {
						t.Errorf("client %d is served %d times in %d s and refused %d times", i, served[i], seconds, refused[i])
					}
				}
			})
		})
	}
}

// A burst exceeds the tenant's limit of 60 requests in flight. At least 60 requests must be served, and the requests that can
// neither run nor wait in the queue must be refused.
func TestBurstOfRequestsIsServedUpToTheTenantLimitAndQueueOverflowIsRefused(t *testing.T) {
	for _, burst := range []int{100, 300} {
		withGate(t, testLimits, func(d testGate) {
			leaveAll(d.admit("quiet", wire.Asking, 1))
			var all sync.WaitGroup
			var served, refused atomic.Int32
			for i := range burst {
				all.Go(func() {
					pass := d.pass("busy", wire.Asking, fmt.Sprint("c", i))
					var refusal *lease.Refusal
					switch err := pass.Enter(d.t.Context()); {
					case err == nil:
						d.sleep(5 * time.Millisecond)
						pass.Leave()
						served.Add(1)
					case errors.As(err, &refusal) && refusal.Reason == lease.Overloaded:
						refused.Add(1)
					default:
						t.Errorf("request %d failed with %v", i, err)
					}
				})
			}
			all.Wait()
			if n := int(served.Load()); n < testLimits.InFlight {
				t.Errorf("%d of %d requests are served, want at least %d", n, burst, testLimits.InFlight)
			}
			excess := burst - (1+queueFactor)*testLimits.InFlight
			if n := int(refused.Load()); n < excess {
				t.Errorf("%d of %d requests are refused, want at least %d", n, burst, excess)
			}
		})
	}
}

// The limit on one client's requests in flight applies only while all concurrency slots of the client's tenant are in use.
func TestOneClientCanUseAllConcurrencySlotsOfItsTenant(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		var in []*Pass
		for i := range testLimits.InFlight {
			pass := d.pass("a", wire.Asking, "ci")
			if err := pass.Enter(d.t.Context()); err != nil {
				d.t.Fatalf("request %d is refused: %v", i+1, err)
			}
			in = append(in, pass)
		}
		if err := d.pass("a", wire.Asking, "ci").Enter(d.t.Context()); !isOverloaded(err) {
			t.Errorf("a request beyond the limit returned %v, want an overloaded refusal", err)
		}
		leaveAll(in)
	})
}

// If a tenant has more clients than concurrency slots, some requests are refused. Each client must still be served regularly,
// even if requests are slow.
func TestNoneOfAThousandClientsIsStarved(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		const clients, work = 1000, 200 * time.Millisecond
		turn := clients * work / time.Duration(testLimits.InFlight)
		ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
		defer cancel()
		var all sync.WaitGroup
		for i := range clients {
			all.Go(func() {
				begin := time.Now()
				for ctx.Err() == nil {
					pass := d.pass("a", wire.Asking, fmt.Sprint("c", i))
					err := pass.Enter(ctx)
					var refusal *lease.Refusal
					if errors.As(err, &refusal) {
						d.sleep(refusal.RetryAfter)
						continue
					}
					if waited := time.Since(begin); waited > 3*turn {
						t.Errorf("client %d waited for %v, but a round of all clients takes %v", i, waited, turn)
					}
					if err == nil {
						d.sleep(work)
						pass.Leave()
					}
					begin = time.Now()
				}
			})
		}
		all.Wait()
	})
}

func TestRaisingTheConcurrencyLimitOfATenantAdmitsItsQueuedRequests(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		in := d.admit("acme", wire.Asking, testLimits.InFlight)
		next := d.pass("acme", wire.Asking, "next")
		known := d.enterAsync(next)
		more := testLimits
		more.InFlightOf = map[string]int{"acme": 100}
		d.SetLimits(more)
		begin := time.Now()
		if err := <-known; err != nil || time.Since(begin) > 0 {
			t.Errorf("after the limit was raised, the queued request waited for %v: %v", time.Since(begin), err)
		}
		leaveAll(append(append(in, next), d.admit("acme", wire.Asking, 39)...))
		d.sleep(2 * activeFor)
		in = d.admit("other", wire.Asking, testLimits.InFlight)
		known = d.enterAsync(d.pass("other", wire.Asking, "next"))
		if err := <-known; !isOverloaded(err) {
			t.Errorf("the higher limit also applies to another tenant: %v", err)
		}
		leaveAll(in)
	})
}

// A tenant never announces that it has gone idle, so it stops counting as active shortly after its last request has finished.
func TestBusyTenantRegainsFullConcurrencyAfterALightlyLoadedTenantGoesIdle(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		in := d.admitConcurrently("busy", 30)
		quiet := d.admit("quiet", wire.Asking, 1)
		d.sleep(time.Second) // a tenant stays active for as long as it has a request in flight
		late := d.pass("busy", wire.Asking, "late")
		known := d.enterAsync(late)
		if d.tenants["busy"].waiting(0) != 1 {
			t.Error("a busy tenant has more than its share beside a quiet one")
		}
		leaveAll(quiet)
		d.sleep(2 * activeFor)
		begin := time.Now()
		leaveAll(in[:1])
		if err := <-known; err != nil || time.Since(begin) > 0 {
			t.Errorf("after the quiet tenant went idle, the busy tenant still waited for %v: %v", time.Since(begin), err)
		}
		leaveAll(append(in[1:], d.admit("busy", wire.Asking, testLimits.InFlight-30)...))
		late.Leave()
	})
}

// All unknown tenants share a few concurrency slots, however many tenant names a caller invents. A known tenant keeps all of
// its slots, is never refused and never waits.
func TestUnknownTenantsDoNotSlowDownAKnownTenant(t *testing.T) {
	limits := testLimits
	limits.InFlightStrangers = DefaultInFlightStrangers
	lasts := 3 * time.Second // how long the load runs, in virtual time
	if testing.Short() {
		lasts = time.Second
	}
	withGate(t, limits, func(d testGate) {
		ctx, cancel := context.WithTimeout(d.t.Context(), lasts)
		defer cancel()
		var all sync.WaitGroup
		most := 0
		for i := range 500 {
			all.Go(func() {
				for try := 0; ctx.Err() == nil; try++ {
					pass := d.pass(UnknownTenants, wire.Asking, fmt.Sprint("s", i, "-", try)) // a new client name for each request
					if pass.Enter(ctx) != nil {
						time.Sleep(50 * time.Millisecond)
						continue
					}
					d.mu.Lock()
					most = max(most, d.tenants[UnknownTenants].running[0])
					d.mu.Unlock()
					time.Sleep(5 * time.Millisecond)
					pass.Leave()
				}
			})
		}
		synctest.Wait()
		// Requests for tenants that do not exist must not reduce the number of concurrency slots that a real tenant gets.
		in := d.admit("known", wire.Asking, limits.InFlight)
		leaveAll(in)
		for ctx.Err() == nil {
			pass := d.pass("known", wire.Asking, "k")
			begin := time.Now()
			if err := pass.Enter(ctx); err != nil || time.Since(begin) > 0 {
				t.Fatalf("the known tenant waited %v: %v", time.Since(begin), err)
			}
			time.Sleep(2 * time.Millisecond)
			pass.Leave()
		}
		all.Wait()
		if most != limits.InFlightStrangers {
			t.Errorf("%d requests of unknown tenants ran at once, want %d", most, limits.InFlightStrangers)
		}
		if len(d.active.of) > 1 || len(d.refusals) != 1 || d.refusals[UnknownTenants] == 0 {
			t.Errorf("%d tenants are active, and the refusal counts are %v", len(d.active.of), d.refusals)
		}
		if len(d.penalties.of) > 0 || len(d.unknownPenalties.of) > maxPenalties/unknownTenantDivisor {
			t.Errorf("%d refused clients of known tenants are tracked, and %d of unknown tenants", len(d.penalties.of), len(d.unknownPenalties.of))
		}
		d.unknownPenalties.of = nil
	})
}

// Even a busy tenant with 16 clients has moments with few checkouts in flight. The gate must not treat it as lightly loaded at
// those moments, because the gate throttles all other tenants to protect a lightly loaded one.
func TestBriefDropInLoadDoesNotReclassifyABusyTenantAsLightlyLoaded(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		leaveAll(d.admitConcurrently("busy", 2*maxQuietRequests))
		asksLittleFor := func(span time.Duration) {
			for end := time.Now().Add(span); time.Now().Before(end); d.sleep(10 * time.Millisecond) {
				leaveAll(d.admitConcurrently("busy", 1))
			}
		}
		if asksLittleFor(500 * time.Millisecond); d.active.isQuiet("busy") {
			t.Error("the tenant counts as quiet after only 0.5 s of low load")
		}
		if asksLittleFor(time.Second); !d.active.isQuiet("busy") {
			t.Error("the tenant does not count as quiet after 1.5 s of low load")
		}
	})
}
