package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// beats proposes a renewal at each of the times given as pauses after the one before, and
// returns how long each was under way once all are answered.
func beats(t *testing.T, p *proposer, pauses ...time.Duration) []time.Duration {
	took := make([]time.Duration, len(pauses))
	var all sync.WaitGroup
	for i, pause := range pauses {
		time.Sleep(pause)
		began := time.Now()
		all.Go(func() {
			if _, err := p.submit(t.Context(), lease.Renew{}); err != nil {
				t.Error(err)
			}
			took[i] = time.Since(began)
		})
	}
	all.Wait()
	return took
}

// expectMany makes the proposer believe that the given number of calls were recently pending at once, and that it has
// just written an entry with heartbeats.
func expectMany(p *proposer, concurrency int) {
	p.queue.mu.Lock()
	defer p.queue.mu.Unlock()
	now := time.Now()
	p.queue.nextTick = now.Add(heartbeatTick)
	p.queue.batching.recordConcurrency(now, concurrency)
}

func every(pause time.Duration, n int) []time.Duration {
	list := make([]time.Duration, n)
	for i := range list {
		list[i] = pause
	}
	return list
}

func TestHeartbeatsShareEntriesAtEveryFleetSize(t *testing.T) {
	const span = 2 * time.Second
	for _, perSecond := range []int{30, 140, 2800} {
		for _, commit := range []time.Duration{2 * time.Millisecond, 55 * time.Millisecond} {
			proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
				r.takes = commit
				pause := time.Second / time.Duration(perSecond)
				longest := slices.Max(beats(t, p, every(pause, int(span/pause))...))
				if longest > heartbeatTick+commit {
					t.Errorf("%d heartbeats a second, commits of %v: one took %v", perSecond, commit, longest)
				}
				if entries := len(r.sent()); entries > 15*int(span.Seconds()) {
					t.Errorf("%d heartbeats a second, commits of %v: %d entries in %v", perSecond, commit, entries, span)
				}
			})
		}
	}
}

func TestARareHeartbeatIsProposedImmediately(t *testing.T) {
	proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.takes = 2 * time.Millisecond
		if longest := slices.Max(beats(t, p, every(heartbeatTick, 20)...)); longest != r.takes {
			t.Errorf("a heartbeat took %v, want %v", longest, r.takes)
		}
	})
}

func TestUrgentCommandsNeverWaitForHeartbeats(t *testing.T) {
	expiring := lease.Renew{Session: lease.SessionRef{Incarnation: 7}}
	for name, cmd := range map[string]lease.Command{"checkout": lease.Checkout{}, "check-in": lease.CheckIn{}, "heartbeat near expiry": expiring} {
		proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
			r.takes = 50 * time.Millisecond
			p.renewsWithin = func(cmd lease.Command, _ time.Duration) bool { return cmd.(lease.Renew).Session == expiring.Session }
			var fleet sync.WaitGroup
			defer fleet.Wait()
			fleet.Go(func() { beats(t, p, every(time.Millisecond, 2000)...) })
			for range 8 { // the pause moves each command to another phase of the tick
				time.Sleep(heartbeatTick + 63*time.Millisecond)
				began := time.Now()
				if _, err := p.submit(t.Context(), cmd); err != nil || time.Since(began) != r.takes {
					t.Errorf("a %s took %v, want %v; error: %v", name, time.Since(began), r.takes, err)
				}
			}
		})
	}
}

func TestWaitingHeartbeatsJoinTheEntryOfACheckout(t *testing.T) {
	proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.takes = 2 * time.Millisecond
		expectMany(p, 1)
		var done sync.WaitGroup
		done.Go(func() { beats(t, p, every(0, 3)...) })
		synctest.Wait()
		if _, err := p.submit(t.Context(), lease.Checkout{}); err != nil {
			t.Error(err)
		}
		done.Wait()
		if sent := r.sent(); len(sent) != 1 || sent[0].commands != 4 {
			t.Errorf("%d entries, the first with %d commands; want one with 4", len(sent), sent[0].commands)
		}
	})
}

func TestManyHeartbeatsDoNotWaitForTheTick(t *testing.T) {
	proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.takes = time.Millisecond
		expectMany(p, 1)
		began := time.Now()
		beats(t, p, every(10*time.Microsecond, maxDeferred)...)
		if first := r.sent()[0]; first.commands != maxDeferred || first.at.Sub(began) != maxDeferred*10*time.Microsecond {
			t.Errorf("the entry has %d commands and was proposed after %v", first.commands, first.at.Sub(began))
		}
	})
}

// Clients that wait for each answer before they send again do not wait for each other when
// all are there, whatever their number, and from regroupThreshold on they share entries.
func TestClientsThatWaitForTheirAnswersAreNotSlowedDown(t *testing.T) {
	t.Parallel()
	for name, cmd := range map[string]lease.Command{"check-ins": lease.CheckIn{}, "checkouts": lease.Checkout{}} {
		for _, clients := range []int{1, 2, 4, 8, 16, 31, 64, 200} {
			proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
				r.takes = time.Millisecond
				const span = 500 * time.Millisecond
				var done atomic.Int64
				var all sync.WaitGroup
				ends := time.Now().Add(span)
				for range clients {
					all.Go(func() {
						for time.Now().Before(ends) {
							if _, err := p.submit(t.Context(), cmd); err != nil {
								t.Error(err)
							}
							done.Add(1)
						}
					})
				}
				all.Wait()
				// With two entries on their way a client waits for its own and for half of another.
				if rounds := float64(done.Load()) / float64(clients); rounds < float64(span/r.takes)/2 {
					t.Errorf("%d clients: %.0f %s each in %v", clients, rounds, name, span)
				}
				if a := int(done.Load()) / len(r.sent()); clients >= regroupThreshold && a < clients/2 {
					t.Errorf("%d clients: %d %s an entry", clients, a, name)
				}
			})
		}
	}
}

// Whoever was answered last is waited for, but not for long: it may have gone.
func TestACrowdWaitsForThoseWhoWereAnsweredAndNotForEver(t *testing.T) {
	proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.takes = time.Millisecond
		var all sync.WaitGroup
		asked := func(n int) {
			for range n {
				all.Go(func() {
					if _, err := p.submit(t.Context(), lease.Checkout{}); err != nil {
						t.Error(err)
					}
				})
			}
		}
		asked(64)
		all.Wait()
		expectMany(p, 64) // some of them may have come late
		before := len(r.sent())
		asked(20)
		time.Sleep(maxRegroupDelay / 4)
		asked(20)
		all.Wait()
		again := time.Now()
		asked(1)
		all.Wait()
		if took := time.Since(again); took != maxRegroupDelay+r.takes {
			t.Errorf("one that came back alone was answered after %v", took)
		}
		time.Sleep(2*concurrencyWindow + time.Millisecond)
		alone := time.Now()
		asked(1)
		all.Wait()
		if took := time.Since(alone); took != r.takes {
			t.Errorf("one that came when the crowd had gone was answered after %v", took)
		}
		var sizes []int
		for _, e := range r.sent()[before:] {
			sizes = append(sizes, e.commands)
		}
		if !slices.Equal(sizes, []int{40, 1, 1}) {
			t.Errorf("entries of %d commands, want those who came back in one", sizes)
		}
	})
}

// Who came while the entry before was on its way waits for those whom it answered, too.
func TestThoseBehindAnEntryWaitForThoseInIt(t *testing.T) {
	proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.takes = 5 * time.Millisecond
		var all sync.WaitGroup
		for range regroupThreshold { // each comes twice
			all.Go(func() {
				for range 2 {
					p.submit(t.Context(), lease.Checkout{})
					time.Sleep(maxRegroupDelay / 2)
				}
			})
		}
		synctest.Wait()
		before := len(r.sent())
		time.Sleep(r.takes / 2)
		for range regroupThreshold / 2 {
			all.Go(func() { p.submit(t.Context(), lease.Checkout{}) })
		}
		all.Wait()
		if first := r.sent()[before].commands; first < regroupThreshold*3/2*7/8 {
			t.Errorf("an entry of %d commands: want nearly all in it", first)
		}
	})
}

// A checkout that joins renewals goes when it is to go, not when they were.
func TestACheckoutInACrowdWaitsNoLongerThanCheckoutsDo(t *testing.T) {
	proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.takes = time.Millisecond
		expectMany(p, 1000)
		var done sync.WaitGroup
		done.Go(func() { beats(t, p, every(0, 3)...) })
		synctest.Wait()
		began := time.Now()
		if _, err := p.submit(t.Context(), lease.Checkout{}); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took != maxRegroupDelay+r.takes {
			t.Errorf("the checkout was answered after %v", took)
		}
		done.Wait()
	})
}

// An entry that hangs does not keep others from being handed over.
func TestACrowdWaitsForAnEntryOnItsWayAndNotForEver(t *testing.T) {
	proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r.answerAfter(0) // not at all
		go p.submitMany(ctx, ticks(regroupThreshold))
		synctest.Wait()
		before := len(r.sent())
		ask(ctx, p, 10*regroupThreshold)
		time.Sleep(maxEntryWait - time.Microsecond)
		synctest.Wait()
		if n := len(r.sent()); n != before {
			t.Errorf("%d entries behind one that was on its way", n-before)
		}
		time.Sleep(time.Microsecond)
		synctest.Wait()
		if sent := r.sent(); len(sent) != before+1 || sent[before].commands != 10*regroupThreshold {
			t.Errorf("%d entries behind one that hangs, want one of all", len(sent)-before)
		}
	})
}

// So many bytes are worth an entry, however many others may come.
func TestLargeCommandsWaitForNoOthers(t *testing.T) {
	proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.answerAfter(0) // not at all
		expectMany(p, 1000)
		large := lease.RenewMany{Sessions: make([]lease.Heartbeat, 2000)}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		go p.submit(ctx, large)
		synctest.Wait()
		if n := len(r.sent()); n != 1 {
			t.Errorf("%d entries of a large command", n)
		}
	})
}

// However long the entry before takes.
func TestHeartbeatsWaitNoLongerThanTheyMayBehindAnEntry(t *testing.T) {
	proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.takes = 2 * time.Millisecond
		r.answerAfter(0) // not at all
		before := len(r.sent())
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var done sync.WaitGroup
		defer done.Wait()
		done.Go(func() { p.submitMany(ctx, ticks(5)) })
		synctest.Wait()
		expectMany(p, 1000)
		for range 5 {
			time.Sleep(time.Millisecond)
			done.Go(func() { p.submit(ctx, lease.Renew{}) })
		}
		time.Sleep(heartbeatTick)
		if sent := r.sent(); len(sent) != before+2 || sent[before+1].commands != 5 {
			t.Errorf("%d entries, want that of the ticks and that of the renewals", len(sent)-before)
		}
	})
}

func TestAHeartbeatGivenUpWhileItWaitsIsNotApplied(t *testing.T) {
	proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.takes = 2 * time.Millisecond
		expectMany(p, 1000)
		before := len(r.sent())
		ctx, cancel := context.WithTimeout(t.Context(), heartbeatTick/2)
		defer cancel()
		if _, err := p.submit(ctx, lease.Renew{}); !errors.Is(err, ErrNotApplied) {
			t.Errorf("given up: %v", err)
		}
		time.Sleep(2 * heartbeatTick)
		if n := len(r.sent()); n != before {
			t.Errorf("%d entries of nothing", n-before)
		}
		expectMany(p, 1000)
		began := time.Now()
		if _, err := p.submit(t.Context(), lease.Renew{}); err != nil || time.Since(began) != heartbeatTick+r.takes {
			t.Errorf("the next one: %v after %v", err, time.Since(began))
		}
	})
}

// A rush is remembered for a tenth of a second and more; who comes one by one after it must
// not wait each time for a crowd that is gone.
func TestAfterARushNobodyWaitsForItTwice(t *testing.T) {
	proposing(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.takes = time.Millisecond
		expectMany(p, 4*regroupThreshold)
		for i := range 10 {
			began := time.Now()
			if _, err := p.submit(t.Context(), lease.Tick{}); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); i > 0 && took > r.takes {
				t.Fatalf("call %d after the rush took %v, want %v", i+1, took, r.takes)
			}
		}
	})
}

func TestTheQuickestEntryOfTheLastSecondsCounts(t *testing.T) {
	var q minLatency
	if q.get() != 0 {
		t.Errorf("%v before there was an entry", q.get())
	}
	begin := time.Now()
	for _, x := range []struct {
		at         time.Duration
		took, want time.Duration
	}{
		{0, 50, 50},
		{time.Second, 3, 3},
		{2 * time.Second, 70, 3},                     // a busy moment
		{minLatencyWindow + time.Second, 60, 3},      // the last span's still counts
		{2*minLatencyWindow + 2*time.Second, 61, 60}, // no more: the network is longer now
		{2*minLatencyWindow + 3*time.Second, 40, 40},
		{9 * minLatencyWindow, 80, 80}, // nothing for long: all is forgotten
	} {
		q.note(begin.Add(x.at), x.took)
		if q.get() != x.want {
			t.Errorf("after %v: %v, want %v", x.at, q.get(), x.want)
		}
	}
}
