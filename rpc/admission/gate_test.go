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

// door is an admission on virtual time.
type door struct {
	*Gate
	t *testing.T
}

// pass lets virtual time pass.
func (d door) pass(t time.Duration) { time.Sleep(t) }

func atDoor(t *testing.T, limits Limits, test func(d door)) {
	synctest.Test(t, func(t *testing.T) {
		m, err := metrics.NewAPI(prometheus.NewRegistry())
		if err != nil {
			t.Fatal(err)
		}
		d := door{New(limits, DefaultWait, nearby, m), t}
		test(d)
		synctest.Wait()
		if len(d.tenants) != 0 || d.all != 0 || d.penalties.held+d.unknownPenalties.held != 0 {
			t.Errorf("kept afterwards: %d rooms, %d requests, %d held", len(d.tenants), d.all, d.penalties.held)
		}
	})
}

// nearby is what a log entry takes where all nodes are.
func nearby() time.Duration { return time.Millisecond }

var someLimits = Limits{InFlight: 60, InFlightShared: 16, InFlightBesideQuiet: 4, InFlightStrangers: 8, ClientInFlight: 30, MaxInFlight: 4096}

func (d door) ticket(tenant string, c wire.Class, who string) *Ticket {
	return &Ticket{gate: d.Gate, Tenant: tenant, Class: c, client: Client{name: who}}
}

// inside lets n requests of clients of their own in.
func (d door) inside(tenant string, c wire.Class, n int) (list []*Ticket) {
	d.t.Helper()
	for i := range n {
		tk := d.ticket(tenant, c, fmt.Sprint("in-", i))
		if err := tk.Enter(d.t.Context()); err != nil {
			d.t.Fatalf("request %d of %d is refused: %v", i+1, n, err)
		}
		list = append(list, tk)
	}
	return list
}

// together lets n checkouts of a tenant in that come at the same time.
func (d door) together(tenant string, n int) (list []*Ticket) {
	d.t.Helper()
	var known []<-chan error
	for i := range n {
		tk := d.ticket(tenant, wire.Asking, fmt.Sprint("in-", i))
		list, known = append(list, tk), append(known, d.queued(tk))
	}
	for i, err := range known {
		if err := <-err; err != nil {
			d.t.Fatalf("request %d of %d is refused: %v", i+1, n, err)
		}
	}
	return list
}

func leaveAll(list []*Ticket) {
	for _, tk := range list {
		tk.Leave()
		tk.Leave() // a second time does nothing
	}
}

// queued sends a request to the line; what becomes of it comes on the channel.
func (d door) queued(tk *Ticket) chan error {
	done := make(chan error, 1)
	go func() { done <- tk.Enter(d.t.Context()) }()
	synctest.Wait()
	return done
}

func isOverloaded(err error) bool {
	var r *lease.Refusal
	return errors.As(err, &r) && r.Reason == lease.Overloaded && r.RetryAfter > 0 && !r.Final
}

func TestATenantHasSixtyRequestsInFlightAndNoMore(t *testing.T) {
	atDoor(t, someLimits, func(d door) {
		in := d.inside("a", wire.Asking, 60)
		late := d.queued(d.ticket("a", wire.Asking, "late"))
		time.Sleep(DefaultWait)
		if err := <-late; !isOverloaded(err) {
			t.Errorf("the 61st: %v", err)
		}
		leaveAll(in)
	})
}

func TestHeartbeatsAreServedWhileCheckoutsAreRefused(t *testing.T) {
	atDoor(t, someLimits, func(d door) {
		in := d.inside("a", wire.Asking, 60) // and they hang
		for i := range queueFactor * 60 {
			go func() { _ = d.ticket("a", wire.Asking, fmt.Sprint("waits-", i)).Enter(d.t.Context()) }()
		}
		synctest.Wait()
		if err := d.ticket("a", wire.Asking, "late").Enter(d.t.Context()); !isOverloaded(err) {
			t.Errorf("a checkout beside a full line: %v", err)
		}
		keep := d.inside("a", wire.Keeping, 60)
		leaveAll(keep)
		time.Sleep(2 * DefaultWait)
		leaveAll(in)
	})
}

func TestWhoGoesFirst(t *testing.T) {
	atDoor(t, someLimits, func(d door) {
		in := d.inside("a", wire.Asking, 60)
		var order []string
		var all sync.WaitGroup
		for i := range 20 {
			for _, c := range []wire.Class{wire.Reading, wire.Asking} {
				tk := d.ticket("a", c, fmt.Sprint(c.String(), i))
				all.Go(func() {
					if err := tk.Enter(d.t.Context()); err != nil {
						t.Error(err)
						return
					}
					order = append(order, tk.Class.String())
					tk.Leave()
				})
				synctest.Wait()
			}
		}
		in[0].Leave() // one place, taken by all in turn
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

// One client with many requests gets its turn, and no more than that.
func TestClientsOfATenantTakeTurns(t *testing.T) {
	atDoor(t, someLimits, func(d door) {
		in := d.inside("a", wire.Asking, 60)
		var order []string
		var all sync.WaitGroup
		send := func(who string) {
			tk := d.ticket("a", wire.Asking, who)
			all.Go(func() {
				if err := tk.Enter(d.t.Context()); err != nil {
					t.Errorf("%s: %v", who, err)
					return
				}
				order = append(order, who)
				tk.Leave()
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
				t.Errorf("turn %d is the greedy client's again: %v", i, order[:6])
			}
		}
		leaveAll(in)
	})
}

func TestAFullLineMakesPlaceForAClientThatHasLess(t *testing.T) {
	limits := someLimits
	limits.InFlight, limits.InFlightShared, limits.ClientInFlight = 3, 3, 5
	atDoor(t, limits, func(d door) {
		in := d.inside("a", wire.Asking, 3)
		send := func(who string) (*Ticket, chan error) {
			tk := d.ticket("a", wire.Asking, who)
			return tk, d.queued(tk)
		}
		var greedy []chan error
		var first *Ticket
		for range 5 {
			tk, done := send("greedy")
			greedy = append(greedy, done)
			if first == nil {
				first = tk
			}
		}
		if err := d.ticket("a", wire.Asking, "greedy").Enter(d.t.Context()); !isOverloaded(err) {
			t.Errorf("a sixth request of one client: %v", err)
		}
		one, oneDone := send("modest-0") // the line of six is full
		two, twoDone := send("modest-1")
		if err := <-greedy[4]; !isOverloaded(err) {
			t.Errorf("the newest of the greedy: %v", err)
		}
		leaveAll(in)
		for i, done := range []chan error{greedy[0], oneDone, twoDone} {
			if err := <-done; err != nil {
				t.Errorf("turn %d: %v", i, err)
			}
		}
		time.Sleep(DefaultWait)
		for _, done := range greedy[1:4] {
			if err := <-done; !isOverloaded(err) {
				t.Errorf("the rest of the greedy: %v", err)
			}
		}
		leaveAll([]*Ticket{first, one, two})
	})
}

func TestTenantsThatAreActiveTogetherHaveLessEach(t *testing.T) {
	atDoor(t, someLimits, func(d door) {
		in := d.inside("a", wire.Asking, 60)
		leaveAll(d.together("b", maxQuietRequests+1)) // are let in at once, whatever a does
		leaveAll(in[10:])
		more := d.inside("a", wire.Asking, someLimits.InFlightShared-10)
		late := d.queued(d.ticket("a", wire.Asking, "late"))
		time.Sleep(DefaultWait)
		if err := <-late; !isOverloaded(err) {
			t.Errorf("more than its share: %v", err)
		}
		time.Sleep(3 * activeFor) // alone again
		rest := d.inside("a", wire.Asking, 60-someLimits.InFlightShared)
		leaveAll(append(append(in, more...), rest...))
	})
}

// A tenant that asks for little is the one that another's haste makes wait.
func TestBesideAQuietTenantOthersHaveFewCheckoutsInFlight(t *testing.T) {
	atDoor(t, someLimits, func(d door) {
		has := func(want int, c wire.Class, why string) {
			t.Helper()
			ctx, cancel := context.WithCancel(d.t.Context())
			var all sync.WaitGroup
			for i := range 80 {
				all.Go(func() {
					tk := d.ticket("a", c, fmt.Sprint("in-", i))
					if tk.Enter(ctx) == nil {
						<-ctx.Done()
						tk.Leave()
					}
				})
			}
			synctest.Wait()
			if got := d.tenants["a"].running[slotGroupOf(c)]; got != want {
				t.Errorf("%s: a has %d in flight, want %d", why, got, want)
			}
			cancel()
			all.Wait()
		}
		ask := func(tenant string, n int) { leaveAll(d.together(tenant, n)) }

		leaveAll(d.inside("b", wire.Keeping, 1))
		has(16, wire.Asking, "beside heartbeats alone")
		time.Sleep(3 * activeFor)
		ask("b", 1)
		has(4, wire.Asking, "beside one that asks for little")
		has(4, wire.Reading, "beside one that asks for little, reading")
		for took, want := range map[time.Duration]int{2*localCommitTime - 1: 4, 3 * localCommitTime: 12, time.Second: 16} {
			d.entryTime = func() time.Duration { return took }
			has(want, wire.Asking, fmt.Sprint("the same, with entries that take ", took))
		}
		d.entryTime = nearby
		ask("b", maxQuietRequests+1)
		has(16, wire.Asking, "beside one that asks for much")
		// What it asked for counts for a while.
		time.Sleep(activeFor)
		ask("b", 1)
		has(16, wire.Asking, "beside one that asked for much a moment ago")
		time.Sleep(3 * activeFor)
		has(60, wire.Asking, "alone again")
		ask("b", 1)
		has(16, wire.Keeping, "heartbeats and check-ins beside one that asks for little")
	})
}

// The same among the clients of one tenant: one that asks for much at once is not to slow its
// colleagues down.
func TestBesideAQuietClientAGreedyOneHasFewCheckoutsInFlight(t *testing.T) {
	atDoor(t, someLimits, func(d door) {
		const work = 2 * time.Millisecond // so quick that no place rests
		greedy := func(n int) (asked []chan error, in *atomic.Int32) {
			in = new(atomic.Int32)
			for range n {
				tk, known := d.ticket("a", wire.Asking, "greedy"), make(chan error, 1)
				go func() {
					err := tk.Enter(d.t.Context())
					if err == nil {
						in.Add(1)
						time.Sleep(work)
						in.Add(-1)
						tk.Leave()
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
					t.Errorf("request %d of the greedy one: %v", i, err)
				}
			}
		}
		const n = 24
		asked, in := greedy(n)
		if in.Load() != n {
			t.Errorf("alone it has %d in flight, want %d", in.Load(), n)
		}
		served(asked)

		colleagues := d.inside("a", wire.Asking, 30)
		asked, in = greedy(n)
		begun := time.Now()
		for in.Load() > 0 {
			most := someLimits.InFlightBesideQuiet
			if time.Since(begun) <= work {
				most = maxQuietRequests + 1 // by the ninth it is known
			}
			if got := int(in.Load()); got > most {
				t.Errorf("%d of the greedy one's are in flight beside quiet clients, want %d at most", got, most)
			}
			quiet := d.ticket("a", wire.Asking, "quiet")
			begin := time.Now()
			if err := quiet.Enter(d.t.Context()); err != nil || time.Since(begin) > 0 {
				t.Errorf("a quiet client waits for %v: %v", time.Since(begin), err)
			}
			quiet.Leave()
			time.Sleep(time.Millisecond)
			synctest.Wait()
		}
		served(asked)
		var few []*Ticket
		for range maxQuietRequests {
			few = append(few, d.ticket("a", wire.Asking, "busy"))
			begin := time.Now()
			if err := few[len(few)-1].Enter(d.t.Context()); err != nil || time.Since(begin) > 0 {
				t.Errorf("request %d of a client that asks for few waits for %v: %v", len(few), time.Since(begin), err)
			}
		}
		leaveAll(append(few, colleagues...))

		asked, in = greedy(n)
		if in.Load() != n {
			t.Errorf("alone again it has %d in flight, want %d", in.Load(), n)
		}
		served(asked)
	})
}

// Clients that come again as soon as they are answered leave a quiet one nothing of the
// processors, however few of them are inside. So the places of those who were kept waiting, which
// says that the processors are busy, stay empty for a while, and open again together.
func TestPlacesRestBesideSomebodyQuiet(t *testing.T) {
	const entry = time.Millisecond // as nearby says
	for name, c := range map[string]struct {
		other      string // who asks beside the loud tenant: another tenant, or a colleague
		asks       int    // how many requests it has at once
		work, rest time.Duration
		places     int
		change     func(d door) // may be nil
	}{
		"a tenant that is kept waiting":          {"another", 1, 3 * entry, 8 * entry, someLimits.InFlightBesideQuiet, nil},
		"a tenant that is kept waiting for long": {"another", 1, 30 * entry, maxThrottle, someLimits.InFlightBesideQuiet, nil},
		"a tenant whose requests are quick":      {"another", 1, 2 * entry, 0, someLimits.InFlightBesideQuiet, nil},
		"a tenant beside one that asks for much": {"another", maxQuietRequests + 1, 3 * entry, 0, someLimits.InFlightShared, nil},
		"a tenant where nodes are far apart": {"another", 1, 20 * entry, 0, 3 * someLimits.InFlightBesideQuiet,
			func(d door) { d.entryTime = func() time.Duration { return 3 * localCommitTime } }},
		"a tenant that may have as many places": {"another", 1, 3 * entry, 0, someLimits.InFlightShared, func(d door) {
			limits := someLimits
			limits.InFlightBesideQuiet = limits.InFlightShared
			d.SetLimits(limits)
		}},
		"a client that is kept waiting":     {"loud", 1, 3 * entry, 8 * entry, someLimits.InFlightBesideQuiet, nil},
		"a client whose requests are quick": {"loud", 1, 2 * entry, 0, someLimits.InFlightBesideQuiet, nil},
	} {
		t.Run(name, func(t *testing.T) {
			atDoor(t, someLimits, func(d door) {
				if c.change != nil {
					c.change(d)
				}
				others := d.together(c.other, c.asks)
				var all sync.WaitGroup
				var mu sync.Mutex
				came := make(map[time.Duration]int)
				begun := time.Now()
				for i := range someLimits.ClientInFlight {
					all.Go(func() {
						who := fmt.Sprint("c", i)
						if c.other == "loud" {
							who = "greedy"
						}
						tk := d.ticket("loud", wire.Asking, who)
						if tk.Enter(d.t.Context()) != nil {
							return // nobody waits for ever
						}
						mu.Lock()
						came[time.Since(begun)]++
						mu.Unlock()
						time.Sleep(c.work)
						tk.Leave()
					})
				}
				all.Wait()
				leaveAll(others)
				waves := slices.Sorted(maps.Keys(came))
				if len(waves) < 2 || waves[1] != c.work+c.rest || came[waves[1]] > c.places {
					t.Errorf("let in at %v: want the second ones after %v, %d at most", came, c.work+c.rest, c.places)
				}
			})
		})
	}
}

func TestAllTenantsTogetherAreBoundedAndLeaveRoomForHeartbeats(t *testing.T) {
	limits := someLimits
	limits.MaxInFlight = 4
	atDoor(t, limits, func(d door) {
		var in []*Ticket
		for i := range 3 {
			in = append(in, d.inside(fmt.Sprint("t", i), wire.Asking, 1)...)
		}
		if err := d.ticket("t9", wire.Asking, "x").Enter(d.t.Context()); !isOverloaded(err) {
			t.Errorf("a fourth asking request fits into three quarters of four: %v", err)
		}
		in = append(in, d.inside("t9", wire.Keeping, 1)...)
		leaveAll(in)
	})
}

// Ignoring Retry-After brings no more than heeding it.
func TestAClientThatComesBackTooSoonIsHeld(t *testing.T) {
	limits := someLimits
	limits.InFlight, limits.InFlightShared = 1, 1
	atDoor(t, limits, func(d door) {
		in := d.inside("a", wire.Asking, 1)
		err := d.ticket("a", wire.Asking, "hasty").Enter(d.t.Context())
		var refusal *lease.Refusal
		if !errors.As(err, &refusal) {
			t.Fatal(err)
		}
		leaveAll(in)
		begin := time.Now()
		tk := d.ticket("a", wire.Asking, "hasty")
		other := d.inside("a", wire.Asking, 1) // others are not held
		leaveAll(other)
		if err := tk.Enter(d.t.Context()); err != nil {
			t.Error(err)
		}
		if held := time.Since(begin); held < refusal.RetryAfter {
			t.Errorf("let in after %v, was asked to wait %v", held, refusal.RetryAfter)
		}
		tk.Leave()
		begin = time.Now()
		if err := tk.Enter(d.t.Context()); err != nil || time.Since(begin) > 0 {
			t.Errorf("held a second time: %v, %v", time.Since(begin), err)
		}
		tk.Leave()
		keep := d.ticket("a", wire.Keeping, "hasty")
		if err := keep.Enter(d.t.Context()); err != nil || time.Since(begin) > 0 {
			t.Errorf("a heartbeat was held: %v, %v", time.Since(begin), err)
		}
		keep.Leave()
	})
}

// Requests of one client that were refused together and come back together are tried again one
// after the other: refused in one moment, they would take the processor from everybody else.
func TestRequestsOfOneClientDoNotComeBackTogether(t *testing.T) {
	atDoor(t, someLimits, func(d door) {
		held := d.inside("a", wire.Asking, someLimits.InFlight)
		greedy := func() *Ticket { return d.ticket("a", wire.Asking, "greedy") }
		var refusal *lease.Refusal
		if err := greedy().Enter(d.t.Context()); !errors.As(err, &refusal) {
			t.Fatalf("is let into a full room: %v", err)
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
				tk := greedy()
				if err := tk.Enter(d.t.Context()); err != nil {
					t.Errorf("refused by an empty room: %v", err)
				}
				at := time.Since(begin)
				tk.Leave()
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
			t.Errorf("came back after %v to %v, was asked to wait %v", first, last, told)
		}
		for tenth, got := range perTenth {
			if got > n/4 {
				t.Errorf("%d of %d came back in the tenth of a second after %v", got, n, tenth*100*time.Millisecond)
			}
		}
	})
}

// Five hundred clients of one tenant ask at once and again and again, some as the SDK
// does and some without any pause; every one is served, and another tenant is never
// refused and never waits for a place.
func TestFiveHundredClientsAreAllServedAndAnotherTenantNotesNothing(t *testing.T) {
	for name, heed := range map[string]bool{"that heed Retry-After": true, "that ignore Retry-After": false} {
		t.Run(name, func(t *testing.T) {
			atDoor(t, someLimits, func(d door) {
				// Long enough that chance evens out: in a minute the last of five hundred
				// has a fifth of its share in one run of a hundred.
				const clients, work, seconds = 500, 3 * time.Millisecond, 180
				ctx, cancel := context.WithTimeout(d.t.Context(), seconds*time.Second)
				defer cancel()
				served, refused := make([]int, clients), make([]int, clients)
				var all sync.WaitGroup
				for i := range clients {
					all.Go(func() {
						for ctx.Err() == nil {
							tk := d.ticket("loud", wire.Asking, fmt.Sprint("c", i))
							err := tk.Enter(ctx)
							var refusal *lease.Refusal
							switch {
							case err == nil:
								time.Sleep(work)
								tk.Leave()
								served[i]++
							case errors.As(err, &refusal):
								if refused[i]++; refused[i] > 1000 {
									t.Errorf("client %d is refused without end", i)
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
						tk := d.ticket("quiet", wire.Asking, "q")
						begin := time.Now()
						if err := tk.Enter(ctx); err != nil || time.Since(begin) > 0 {
							t.Errorf("the quiet tenant waited %v: %v", time.Since(begin), err)
							return
						}
						tk.Leave()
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
						t.Errorf("client %d was served %d times, %d are its share", i, served[i], share)
					}
					total += refused[i]
					most = max(most, refused[i])
				}
				// Each is refused at most about once in the shortest Retry-After.
				if most > seconds*2+2 {
					t.Errorf("a client was refused %d times in %d s", most, seconds)
				}
				t.Logf("%d refusals in %d s; the last was served %d times", total, seconds, slices.Min(served))
			})
		})
	}
}
