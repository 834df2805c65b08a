package admission

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/metrics"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// testGate is a Gate that runs on the virtual clock of a synctest bubble.
type testGate struct {
	*Gate
	t *testing.T
}

// sleep advances the virtual clock.
func (d testGate) sleep(t time.Duration) { time.Sleep(t) }

// withGate runs a test on a new Gate, and then checks that the gate no longer tracks any tenant or request.
func withGate(t *testing.T, limits Limits, test func(d testGate)) {
	synctest.Test(t, func(t *testing.T) {
		m, err := metrics.NewAPI(prometheus.NewRegistry())
		if err != nil {
			t.Fatal(err)
		}
		d := testGate{New(limits, DefaultWait, fastCommitTime, m), t}
		test(d)
		synctest.Wait()
		if len(d.tenants) != 0 || d.all != 0 || d.penalties.held+d.unknownPenalties.held != 0 {
			t.Errorf("the gate still tracks %d tenants, %d requests and %d delayed retries", len(d.tenants), d.all, d.penalties.held)
		}
	})
}

// fastCommitTime returns the Raft commit time of a cluster whose nodes are close together.
func fastCommitTime() time.Duration { return time.Millisecond }

var testLimits = Limits{InFlight: 60, InFlightShared: 16, InFlightBesideQuiet: 4, InFlightStrangers: 8, ClientInFlight: 30, MaxInFlight: 4096}

func (d testGate) pass(tenant string, c wire.Class, who string) *Pass {
	return &Pass{gate: d.Gate, Tenant: tenant, Class: c, client: Client{name: who}}
}

// admit admits n requests one after another, each from a different client. The test fails if one is refused.
func (d testGate) admit(tenant string, c wire.Class, n int) (list []*Pass) {
	d.t.Helper()
	for i := range n {
		pass := d.pass(tenant, c, fmt.Sprint("in-", i))
		if err := pass.Enter(d.t.Context()); err != nil {
			d.t.Fatalf("request %d of %d is refused: %v", i+1, n, err)
		}
		list = append(list, pass)
	}
	return list
}

// admitConcurrently admits n simultaneous checkouts of a tenant, each from a different client.
func (d testGate) admitConcurrently(tenant string, n int) (list []*Pass) {
	d.t.Helper()
	var known []<-chan error
	for i := range n {
		pass := d.pass(tenant, wire.Asking, fmt.Sprint("in-", i))
		list, known = append(list, pass), append(known, d.enterAsync(pass))
	}
	for i, err := range known {
		if err := <-err; err != nil {
			d.t.Fatalf("request %d of %d is refused: %v", i+1, n, err)
		}
	}
	return list
}

func leaveAll(list []*Pass) {
	for _, pass := range list {
		pass.Leave()
		pass.Leave() // a second call must have no effect
	}
}

// enterAsync calls Enter in a goroutine, and returns once that call has finished or is waiting in the queue. The channel
// receives the result.
func (d testGate) enterAsync(pass *Pass) chan error {
	done := make(chan error, 1)
	go func() { done <- pass.Enter(d.t.Context()) }()
	synctest.Wait()
	return done
}

func isOverloaded(err error) bool {
	var r *lease.Refusal
	return errors.As(err, &r) && r.Reason == lease.Overloaded && r.RetryAfter > 0 && !r.Final
}

func TestTenantIsLimitedToSixtyRequestsInFlight(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		in := d.admit("a", wire.Asking, 60)
		late := d.enterAsync(d.pass("a", wire.Asking, "late"))
		time.Sleep(DefaultWait)
		if err := <-late; !isOverloaded(err) {
			t.Errorf("the 61st request returned %v, want an overloaded refusal", err)
		}
		leaveAll(in)
	})
}

func TestHeartbeatsAreServedWhileCheckoutsAreRefused(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		in := d.admit("a", wire.Asking, 60) // these checkouts keep their concurrency slots until the end of the test
		for i := range queueFactor * 60 {
			go func() { _ = d.pass("a", wire.Asking, fmt.Sprint("waits-", i)).Enter(d.t.Context()) }()
		}
		synctest.Wait()
		if err := d.pass("a", wire.Asking, "late").Enter(d.t.Context()); !isOverloaded(err) {
			t.Errorf("a checkout that finds the queue full returned %v, want an overloaded refusal", err)
		}
		keep := d.admit("a", wire.Keeping, 60)
		leaveAll(keep)
		time.Sleep(2 * DefaultWait)
		leaveAll(in)
	})
}

func TestQueuedCheckoutsHavePriorityOverReadsButDoNotStarveThem(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		in := d.admit("a", wire.Asking, 60)
		var order []string
		var all sync.WaitGroup
		for i := range 20 {
			for _, c := range []wire.Class{wire.Reading, wire.Asking} {
				pass := d.pass("a", c, fmt.Sprint(c.String(), i))
				all.Go(func() {
					if err := pass.Enter(d.t.Context()); err != nil {
						t.Error(err)
						return
					}
					order = append(order, pass.Class.String())
					pass.Leave()
				})
				synctest.Wait()
			}
		}
		in[0].Leave() // frees one concurrency slot, which the queued requests use one after another
		all.Wait()
		reads := 0
		for _, name := range order[:20] {
			if name == "read" {
				reads++
			}
		}
		if len(order) != 40 || reads != 20/readInterval {
			t.Errorf("%d reads among the first 20 of %d: %v", reads, len(order), order)
		}
		leaveAll(in)
	})
}

// A client with many queued requests is not served again until each of the other clients has been served once.
func TestQueueServesClientsOfATenantRoundRobin(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		in := d.admit("a", wire.Asking, 60)
		var order []string
		var all sync.WaitGroup
		send := func(who string) {
			pass := d.pass("a", wire.Asking, who)
			all.Go(func() {
				if err := pass.Enter(d.t.Context()); err != nil {
					t.Errorf("%s: %v", who, err)
					return
				}
				order = append(order, who)
				pass.Leave()
			})
			synctest.Wait()
		}
		for range 25 {
			send("greedy")
		}
		for i := range 5 {
			send(fmt.Sprint("modest-", i))
		}
		in[0].Leave()
		all.Wait()
		for i, who := range order[:6] {
			if i > 0 && who == "greedy" {
				t.Errorf("admission %d went to the greedy client again: %v", i, order[:6])
			}
		}
		leaveAll(in)
	})
}

func TestFullQueueEvictsFromTheClientWithTheMostRequests(t *testing.T) {
	limits := testLimits
	limits.InFlight, limits.InFlightShared, limits.ClientInFlight = 3, 3, 5
	withGate(t, limits, func(d testGate) {
		in := d.admit("a", wire.Asking, 3)
		send := func(who string) (*Pass, chan error) {
			pass := d.pass("a", wire.Asking, who)
			return pass, d.enterAsync(pass)
		}
		var greedy []chan error
		var first *Pass
		for range 5 {
			pass, done := send("greedy")
			greedy = append(greedy, done)
			if first == nil {
				first = pass
			}
		}
		if err := d.pass("a", wire.Asking, "greedy").Enter(d.t.Context()); !isOverloaded(err) {
			t.Errorf("a sixth request of one client: %v", err)
		}
		one, oneDone := send("modest-0") // this request fills the queue, which holds six requests
		two, twoDone := send("modest-1")
		if err := <-greedy[4]; !isOverloaded(err) {
			t.Errorf("the greedy client's newest request returned %v, want an overloaded refusal", err)
		}
		leaveAll(in)
		for i, done := range []chan error{greedy[0], oneDone, twoDone} {
			if err := <-done; err != nil {
				t.Errorf("queued request %d was not admitted: %v", i, err)
			}
		}
		time.Sleep(DefaultWait)
		for _, done := range greedy[1:4] {
			if err := <-done; !isOverloaded(err) {
				t.Errorf("a remaining request of the greedy client returned %v, want an overloaded refusal", err)
			}
		}
		leaveAll([]*Pass{first, one, two})
	})
}

func TestTenantGetsFewerConcurrencySlotsWhileAnotherTenantIsActive(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		in := d.admit("a", wire.Asking, 60)
		leaveAll(d.admitConcurrently("b", maxQuietRequests+1)) // tenant b is admitted immediately, although tenant a is at its limit
		leaveAll(in[10:])
		more := d.admit("a", wire.Asking, testLimits.InFlightShared-10)
		late := d.enterAsync(d.pass("a", wire.Asking, "late"))
		time.Sleep(DefaultWait)
		if err := <-late; !isOverloaded(err) {
			t.Errorf("a request beyond InFlightShared returned %v, want an overloaded refusal", err)
		}
		time.Sleep(3 * activeFor) // tenant b no longer counts as active
		rest := d.admit("a", wire.Asking, 60-testLimits.InFlightShared)
		leaveAll(append(append(in, more...), rest...))
	})
}

// A quiet tenant has only a few checkouts and reads in flight. A busy tenant would delay it, so the busy tenant is limited
// to InFlightBesideQuiet slots while the quiet tenant is active.
func TestBusyTenantIsThrottledToProtectALightlyLoadedTenant(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		has := func(want int, c wire.Class, why string) {
			t.Helper()
			ctx, cancel := context.WithCancel(d.t.Context())
			var all sync.WaitGroup
			for i := range 80 {
				all.Go(func() {
					pass := d.pass("a", c, fmt.Sprint("in-", i))
					if pass.Enter(ctx) == nil {
						<-ctx.Done()
						pass.Leave()
					}
				})
			}
			synctest.Wait()
			if got := d.tenants["a"].running[slotGroupOf(c)]; got != want {
				t.Errorf("%s: tenant a has %d requests in flight, want %d", why, got, want)
			}
			cancel()
			all.Wait()
		}
		ask := func(tenant string, n int) { leaveAll(d.admitConcurrently(tenant, n)) }

		leaveAll(d.admit("b", wire.Keeping, 1))
		has(16, wire.Asking, "next to a tenant that sends only heartbeats")
		time.Sleep(3 * activeFor)
		ask("b", 1)
		has(4, wire.Asking, "checkouts next to a quiet tenant")
		has(4, wire.Reading, "reads next to a quiet tenant")
		for took, want := range map[time.Duration]int{2*localCommitTime - 1: 4, 3 * localCommitTime: 12, time.Second: 16} {
			d.entryTime = func() time.Duration { return took }
			has(want, wire.Asking, fmt.Sprint("next to a quiet tenant, with commits that take ", took))
		}
		d.entryTime = fastCommitTime
		ask("b", maxQuietRequests+1)
		has(16, wire.Asking, "next to a busy tenant")
		// A tenant that sent many concurrent requests still counts as busy for a while after its load has dropped.
		time.Sleep(activeFor)
		ask("b", 1)
		has(16, wire.Asking, "next to a tenant that was busy a moment ago")
		time.Sleep(3 * activeFor)
		has(60, wire.Asking, "after the other tenant became inactive")
		ask("b", 1)
		has(16, wire.Keeping, "heartbeats and check-ins next to a quiet tenant")
	})
}

// A client that sends many requests at once must not slow down the lightly loaded ("quiet") clients of the same tenant.
func TestBusyClientIsThrottledToProtectALightlyLoadedClient(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		const work = 2 * time.Millisecond // the gate throttles only requests that take longer than this
		greedy := func(n int) (asked []chan error, in *atomic.Int32) {
			in = new(atomic.Int32)
			for range n {
				pass, known := d.pass("a", wire.Asking, "greedy"), make(chan error, 1)
				go func() {
					err := pass.Enter(d.t.Context())
					if err == nil {
						in.Add(1)
						time.Sleep(work)
						in.Add(-1)
						pass.Leave()
					}
					known <- err
				}()
				asked = append(asked, known)
			}
			synctest.Wait()
			return asked, in
		}
		served := func(asked []chan error) {
			t.Helper()
			for i, err := range asked {
				if err := <-err; err != nil {
					t.Errorf("request %d of the greedy client: %v", i, err)
				}
			}
		}
		const n = 24
		asked, in := greedy(n)
		if in.Load() != n {
			t.Errorf("without other clients, the greedy client has %d requests in flight, want %d", in.Load(), n)
		}
		served(asked)

		colleagues := d.admit("a", wire.Asking, 30)
		asked, in = greedy(n)
		begun := time.Now()
		for in.Load() > 0 {
			most := testLimits.InFlightBesideQuiet
			if time.Since(begun) <= work {
				most = maxQuietRequests + 1 // the gate recognizes a client as busy only at its ninth request
			}
			if got := int(in.Load()); got > most {
				t.Errorf("the greedy client has %d requests in flight next to quiet clients, want at most %d", got, most)
			}
			quiet := d.pass("a", wire.Asking, "quiet")
			begin := time.Now()
			if err := quiet.Enter(d.t.Context()); err != nil || time.Since(begin) > 0 {
				t.Errorf("a quiet client waits for %v: %v", time.Since(begin), err)
			}
			quiet.Leave()
			time.Sleep(time.Millisecond)
			synctest.Wait()
		}
		served(asked)
		var few []*Pass
		for range maxQuietRequests {
			few = append(few, d.pass("a", wire.Asking, "busy"))
			begin := time.Now()
			if err := few[len(few)-1].Enter(d.t.Context()); err != nil || time.Since(begin) > 0 {
				t.Errorf("request %d of a lightly loaded client waited for %v: %v", len(few), time.Since(begin), err)
			}
		}
		leaveAll(append(few, colleagues...))

		asked, in = greedy(n)
		if in.Load() != n {
			t.Errorf("after the other clients left, the greedy client has %d requests in flight, want %d", in.Load(), n)
		}
		served(asked)
	})
}

// A few concurrency slots are enough for a busy caller to use all of the CPU time, which makes requests slow. To leave CPU time
// for a lightly loaded tenant or client, the gate pauses after the busy caller's slow requests before it admits the next group
// of that caller's requests.
func TestSlowRequestsFromABusyCallerAreSpacedOutToProtectOtherCallers(t *testing.T) {
	const entry = time.Millisecond // the Raft commit time that fastCommitTime reports to the gate
	for name, c := range map[string]struct {
		other      string // the tenant of the competing requests; "loud" is the busy tenant itself
		asks       int    // the number of competing requests in flight
		work, rest time.Duration
		places     int
		change     func(d testGate) // adjusts the gate before the test case runs; may be nil
	}{
		"tenant with slow requests":          {"another", 1, 3 * entry, 8 * entry, testLimits.InFlightBesideQuiet, nil},
		"tenant with very slow requests":     {"another", 1, 30 * entry, maxThrottle, testLimits.InFlightBesideQuiet, nil},
		"tenant with fast requests":          {"another", 1, 2 * entry, 0, testLimits.InFlightBesideQuiet, nil},
		"tenant next to another busy tenant": {"another", maxQuietRequests + 1, 3 * entry, 0, testLimits.InFlightShared, nil},
		"tenant in a cluster with slow commits": {"another", 1, 20 * entry, 0, 3 * testLimits.InFlightBesideQuiet,
			func(d testGate) { d.entryTime = func() time.Duration { return 3 * localCommitTime } }},
		"InFlightBesideQuiet equals InFlightShared": {"another", 1, 3 * entry, 0, testLimits.InFlightShared, func(d testGate) {
			limits := testLimits
			limits.InFlightBesideQuiet = limits.InFlightShared
			d.SetLimits(limits)
		}},
		"client with slow requests": {"loud", 1, 3 * entry, 8 * entry, testLimits.InFlightBesideQuiet, nil},
		"client with fast requests": {"loud", 1, 2 * entry, 0, testLimits.InFlightBesideQuiet, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withGate(t, testLimits, func(d testGate) {
				if c.change != nil {
					c.change(d)
				}
				others := d.admitConcurrently(c.other, c.asks)
				var all sync.WaitGroup
				var mu sync.Mutex
				came := make(map[time.Duration]int)
				begun := time.Now()
				for i := range testLimits.ClientInFlight {
					all.Go(func() {
						who := fmt.Sprint("c", i)
						if c.other == "loud" {
							who = "greedy"
						}
						pass := d.pass("loud", wire.Asking, who)
						if pass.Enter(d.t.Context()) != nil {
							return // the request was refused, for example after too long in the queue
						}
						mu.Lock()
						came[time.Since(begun)]++
						mu.Unlock()
						time.Sleep(c.work)
						pass.Leave()
					})
				}
				all.Wait()
				leaveAll(others)
				waves := slices.Sorted(maps.Keys(came))
				if len(waves) < 2 || waves[1] != c.work+c.rest || came[waves[1]] > c.places {
					t.Errorf("requests were admitted at %v; want the second group after %v, with at most %d requests", came, c.work+c.rest, c.places)
				}
			})
		})
	}
}

func TestNodeKeepsSomeConcurrencySlotsFreeForHeartbeats(t *testing.T) {
	limits := testLimits
	limits.MaxInFlight = 4
	withGate(t, limits, func(d testGate) {
		var in []*Pass
		for i := range 3 {
			in = append(in, d.admit(fmt.Sprint("t", i), wire.Asking, 1)...)
		}
		if err := d.pass("t9", wire.Asking, "x").Enter(d.t.Context()); !isOverloaded(err) {
			t.Errorf("checkouts may use only three of the node's four slots, but the fourth returned %v", err)
		}
		in = append(in, d.admit("t9", wire.Keeping, 1)...)
		leaveAll(in)
	})
}

// If a refused client retries before its Retry-After time, the gate holds the request until that time.
func TestEarlyRetryIsDelayedUntilItsRetryAfterTime(t *testing.T) {
	limits := testLimits
	limits.InFlight, limits.InFlightShared = 1, 1
	withGate(t, limits, func(d testGate) {
		in := d.admit("a", wire.Asking, 1)
		err := d.pass("a", wire.Asking, "hasty").Enter(d.t.Context())
		var refusal *lease.Refusal
		if !errors.As(err, &refusal) {
			t.Fatal(err)
		}
		leaveAll(in)
		begin := time.Now()
		pass := d.pass("a", wire.Asking, "hasty")
		other := d.admit("a", wire.Asking, 1) // other clients are not delayed
		leaveAll(other)
		keep := d.pass("a", wire.Keeping, "hasty")
		if err := keep.Enter(d.t.Context()); err != nil || time.Since(begin) > 0 {
			t.Errorf("a heartbeat was delayed: %v, %v", time.Since(begin), err)
		}
		keep.Leave()
		if err := pass.Enter(d.t.Context()); err != nil {
			t.Error(err)
		}
		if held := time.Since(begin); held < refusal.RetryAfter {
			t.Errorf("admitted after %v, but Retry-After was %v", held, refusal.RetryAfter)
		}
		pass.Leave()
		begin = time.Now()
		if err := pass.Enter(d.t.Context()); err != nil || time.Since(begin) > 0 {
			t.Errorf("the next request was delayed too: %v, %v", time.Since(begin), err)
		}
		pass.Leave()
	})
}

// If a refused client retries many requests at once, the gate resumes them at different times. Otherwise they would all be
// refused again at the same moment, which would take CPU time from all other clients.
func TestEarlyRetriesOfOneClientAreSpreadOverTime(t *testing.T) {
	withGate(t, testLimits, func(d testGate) {
		held := d.admit("a", wire.Asking, testLimits.InFlight)
		greedy := func() *Pass { return d.pass("a", wire.Asking, "greedy") }
		var refusal *lease.Refusal
		if err := greedy().Enter(d.t.Context()); !errors.As(err, &refusal) {
			t.Fatalf("a request beyond the tenant's limit was not refused: %v", err)
		}
		leaveAll(held)
		const n = 400
		begin := time.Now()
		var wg sync.WaitGroup
		var mu sync.Mutex
		perTenth := map[time.Duration]int{}
		var first, last time.Duration
		for range n {
			wg.Go(func() {
				pass := greedy()
				if err := pass.Enter(d.t.Context()); err != nil {
					t.Errorf("refused although the tenant has free slots: %v", err)
				}
				at := time.Since(begin)
				pass.Leave()
				mu.Lock()
				defer mu.Unlock()
				perTenth[at/(100*time.Millisecond)]++
				if first == 0 {
					first = at
				}
				last = at
			})
		}
		wg.Wait()
		if told := refusal.RetryAfter; first < told-retryTolerance || last > told+holdJitter {
			t.Errorf("the retries were admitted after %v to %v, but Retry-After was %v", first, last, told)
		}
		for tenth, got := range perTenth {
			if got > n/4 {
				t.Errorf("%d of %d retries were admitted in the 100 ms after %v", got, n, tenth*100*time.Millisecond)
			}
		}
	})
}

// Five hundred clients of one tenant send requests continuously. They either honor Retry-After, as the SDK does, or retry
// without a pause. Every client is served, and another tenant is never refused and never waits for a slot.
func TestFiveHundredClientsAreServedWithoutDelayingAnotherTenant(t *testing.T) {
	for name, heed := range map[string]bool{"that heed Retry-After": true, "that ignore Retry-After": false} {
		t.Run(name, func(t *testing.T) {
			withGate(t, testLimits, func(d testGate) {
				// The test runs for 180 seconds so that random differences between clients even out. With 60 seconds, about one
				// run in a hundred would fail because some client got only a fifth of its fair share of requests.
				const clients, work, seconds = 500, 3 * time.Millisecond, 180
				ctx, cancel := context.WithTimeout(d.t.Context(), seconds*time.Second)
				defer cancel()
				served, refused := make([]int, clients), make([]int, clients)
				var all sync.WaitGroup
				for i := range clients {
					all.Go(func() {
						for ctx.Err() == nil {
							pass := d.pass("loud", wire.Asking, fmt.Sprint("c", i))
							err := pass.Enter(ctx)
							var refusal *lease.Refusal
							switch {
							case err == nil:
								time.Sleep(work)
								pass.Leave()
								served[i]++
							case errors.As(err, &refusal):
								if refused[i]++; refused[i] > 1000 {
									t.Errorf("client %d was refused more than 1000 times", i)
									return
								}
								if heed {
									time.Sleep(refusal.RetryAfter)
								}
							}
						}
					})
				}
				all.Go(func() {
					for ctx.Err() == nil {
						pass := d.pass("quiet", wire.Asking, "q")
						begin := time.Now()
						if err := pass.Enter(ctx); err != nil || time.Since(begin) > 0 {
							t.Errorf("the quiet tenant waited %v: %v", time.Since(begin), err)
							return
						}
						pass.Leave()
						time.Sleep(5 * time.Millisecond)
					}
				})
				all.Wait()
				total, most, sum := 0, 0, 0
				for _, n := range served {
					sum += n
				}
				share := sum / clients
				for i := range served {
					if served[i] <= share/4 {
						t.Errorf("client %d was served %d times, but its fair share is %d", i, served[i], share)
					}
					total += refused[i]
					most = max(most, refused[i])
				}
				// The gate makes a refused client wait before its next attempt, so each client gets at most about two refusals
				// a second.
				if most > seconds*2+2 {
					t.Errorf("a client was refused %d times in %d s", most, seconds)
				}
				t.Logf("%d refusals in %d s; the least served client was served %d times", total, seconds, slices.Min(served))
			})
		})
	}
}
