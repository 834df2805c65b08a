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

// sendHeartbeats proposes one heartbeat after each pause. When all have completed, it returns the latency of each.
func sendHeartbeats(t *testing.T, p *proposer, pauses ...time.Duration) []time.Duration {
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

// assumeConcurrency makes the proposer believe that the given number of calls were recently pending at once, and that it has
// just written an entry with heartbeats.
func assumeConcurrency(p *proposer, concurrency int) {
	p.queue.mu.Lock()
	defer p.queue.mu.Unlock()
	now := time.Now()
	p.queue.lastTick = now
	p.queue.batching.recordConcurrency(now, concurrency)
}

func equalPauses(pause time.Duration, n int) []time.Duration {
	list := make([]time.Duration, n)
	for i := range list {
		list[i] = pause
	}
	return list
}

func TestHeartbeatsShareRaftEntriesAtLowAndHighRates(t *testing.T) {
	const span = 2 * time.Second
	for _, perSecond := range []int{30, 140, 2800} {
		for _, commit := range []time.Duration{2 * time.Millisecond, 55 * time.Millisecond} {
			withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
				r.latency = commit
				pause := time.Second / time.Duration(perSecond)
				longest := slices.Max(sendHeartbeats(t, p, equalPauses(pause, int(span/pause))...))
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

func TestBackgroundHeartbeatsShareFewEntriesAndDelayNobodyElse(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.latency = 2 * time.Millisecond
		expiring := lease.Renew{Session: lease.SessionRef{Incarnation: 7}}
		p.renewsWithin = func(cmd lease.Command, _ time.Duration) bool { return cmd.(lease.Renew).Session == expiring.Session }
		background := InBackground(t.Context())
		wantWithin := func(ctx context.Context, cmd lease.Command, limit time.Duration) {
			began := time.Now()
			if _, err := p.submit(ctx, cmd); err != nil || time.Since(began) > limit+r.latency {
				t.Errorf("%+v took %v, want at most %v; error: %v", cmd, time.Since(began), limit+r.latency, err)
			}
		}
		var fleet sync.WaitGroup
		defer fleet.Wait()
		fleet.Go(func() {
			for range 2000 {
				time.Sleep(7 * time.Millisecond)
				fleet.Go(func() { wantWithin(background, lease.Renew{}, backgroundTick) })
			}
		})

		time.Sleep(5 * time.Second)
		if entries := len(r.sent()); entries > 11 {
			t.Errorf("%d entries in 5 s", entries)
		}
		for i := range 8 {
			pause := time.Duration(i) * backgroundTick / 8
			time.Sleep(pause)
			wantWithin(t.Context(), lease.Renew{}, heartbeatTick)
			time.Sleep(pause)
			wantWithin(background, expiring, r.latency)
			time.Sleep(pause)
			wantWithin(t.Context(), lease.Checkout{}, r.latency)
		}
	})
}

func TestInfrequentHeartbeatsAreProposedWithoutABatchingDelay(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.latency = 2 * time.Millisecond
		if longest := slices.Max(sendHeartbeats(t, p, equalPauses(heartbeatTick, 20)...)); longest != r.latency {
			t.Errorf("a heartbeat took %v, want %v", longest, r.latency)
		}
	})
}

func TestUrgentCommandsAreNotDelayedByHeartbeatBatching(t *testing.T) {
	expiring := lease.Renew{Session: lease.SessionRef{Incarnation: 7}}
	for name, cmd := range map[string]lease.Command{"checkout": lease.Checkout{}, "check-in": lease.CheckIn{}, "heartbeat near expiry": expiring} {
		withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
			r.latency = 50 * time.Millisecond
			p.renewsWithin = func(cmd lease.Command, _ time.Duration) bool { return cmd.(lease.Renew).Session == expiring.Session }
			var fleet sync.WaitGroup
			defer fleet.Wait()
			fleet.Go(func() { sendHeartbeats(t, p, equalPauses(time.Millisecond, 2000)...) })
			for range 8 { // send commands at eight different points in the heartbeat batching interval
				time.Sleep(heartbeatTick + 63*time.Millisecond)
				began := time.Now()
				if _, err := p.submit(t.Context(), cmd); err != nil || time.Since(began) != r.latency {
					t.Errorf("a %s took %v, want %v; error: %v", name, time.Since(began), r.latency, err)
				}
			}
		})
	}
}

func TestQueuedHeartbeatsShareALogEntryWithTheNextCheckout(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.latency = 2 * time.Millisecond
		assumeConcurrency(p, 1)
		var done sync.WaitGroup
		done.Go(func() { sendHeartbeats(t, p, equalPauses(0, 3)...) })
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

func TestFullBatchOfHeartbeatsIsProposedImmediately(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.latency = time.Millisecond
		assumeConcurrency(p, 1)
		began := time.Now()
		sendHeartbeats(t, p, equalPauses(10*time.Microsecond, maxDeferred)...)
		if first := r.sent()[0]; first.commands != maxDeferred || first.at.Sub(began) != maxDeferred*10*time.Microsecond {
			t.Errorf("the entry has %d commands and was proposed after %v", first.commands, first.at.Sub(began))
		}
	})
}

// Each client waits for a response before it sends its next command. Batching must not slow such clients down, regardless of
// their number. With regroupThreshold clients or more, their commands must share log entries.
func TestBatchingDoesNotSlowDownSynchronousClients(t *testing.T) {
	t.Parallel()
	for name, cmd := range map[string]lease.Command{"check-ins": lease.CheckIn{}, "checkouts": lease.Checkout{}} {
		for _, clients := range []int{1, 2, 4, 8, 16, 31, 64, 200} {
			withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
				r.latency = time.Millisecond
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
				// Each command may take up to twice the latency of a log entry, because it may first have to wait for an entry
				// that is already in flight.
				if rounds := float64(done.Load()) / float64(clients); rounds < float64(span/r.latency)/2 {
					t.Errorf("%d clients: %.0f %s each in %v", clients, rounds, name, span)
				}
				if a := int(done.Load()) / len(r.sent()); clients >= regroupThreshold && a < clients/2 {
					t.Errorf("%d clients: %d %s per entry", clients, a, name)
				}
			})
		}
	}
}

// Under high concurrency, the proposer delays a batch so that clients that just got a response can add their next commands. The
// delay is limited to maxRegroupDelay, because those clients may send nothing more.
func TestProposerWaitsOnlyBrieflyForMoreCommandsToBatch(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.latency = time.Millisecond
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
		assumeConcurrency(p, 64) // set the concurrency explicitly, because the 64 calls may not all have overlapped
		before := len(r.sent())
		asked(20)
		time.Sleep(maxRegroupDelay / 4)
		asked(20)
		all.Wait()
		again := time.Now()
		asked(1)
		all.Wait()
		if took := time.Since(again); took != maxRegroupDelay+r.latency {
			t.Errorf("a single returning caller got its response after %v", took)
		}
		time.Sleep(2*concurrencyWindow + time.Millisecond)
		alone := time.Now()
		asked(1)
		all.Wait()
		if took := time.Since(alone); took != r.latency {
			t.Errorf("a caller that arrived after the burst got its response after %v", took)
		}
		var sizes []int
		for _, e := range r.sent()[before:] {
			sizes = append(sizes, e.commands)
		}
		if !slices.Equal(sizes, []int{40, 1, 1}) {
			t.Errorf("entries of %d commands, want the returning callers in one entry", sizes)
		}
	})
}

// One group of clients has a log entry in flight when a second group sends commands. The proposer delays those commands until the
// first group sends again, so that both groups share the next log entry.
func TestCommandsFromTwoStaggeredGroupsOfClientsShareOneLogEntry(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.latency = 5 * time.Millisecond
		var all sync.WaitGroup
		for range regroupThreshold { // each client sends two commands
			all.Go(func() {
				for range 2 {
					p.submit(t.Context(), lease.Checkout{})
					time.Sleep(maxRegroupDelay / 2)
				}
			})
		}
		synctest.Wait()
		before := len(r.sent())
		time.Sleep(r.latency / 2)
		for range regroupThreshold / 2 {
			all.Go(func() { p.submit(t.Context(), lease.Checkout{}) })
		}
		all.Wait()
		if first := r.sent()[before].commands; first < regroupThreshold*3/2*7/8 {
			t.Errorf("the entry has %d commands, want nearly all of them", first)
		}
	})
}

// A checkout that joins a batch of waiting heartbeats is proposed after the short batching delay of a checkout, not after the
// longer delay of heartbeats.
func TestQueuedHeartbeatsDoNotDelayACheckout(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.latency = time.Millisecond
		assumeConcurrency(p, 1000)
		var done sync.WaitGroup
		done.Go(func() { sendHeartbeats(t, p, equalPauses(0, 3)...) })
		synctest.Wait()
		began := time.Now()
		if _, err := p.submit(t.Context(), lease.Checkout{}); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took != maxRegroupDelay+r.latency {
			t.Errorf("the checkout was answered after %v", took)
		}
		done.Wait()
	})
}

// If a log entry never commits, the proposer passes the next batch of commands to Raft after maxEntryWait.
func TestHungRaftEntryDelaysTheNextBatchOnlyForALimitedTime(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r.setLatency(0) // entries never complete
		go p.submitMany(ctx, ticks(regroupThreshold))
		synctest.Wait()
		before := len(r.sent())
		proposeTicks(ctx, p, 10*regroupThreshold)
		time.Sleep(maxEntryWait - time.Microsecond)
		synctest.Wait()
		if n := len(r.sent()); n != before {
			t.Errorf("%d entries were proposed while the batch should still wait for the entry in flight", n-before)
		}
		time.Sleep(time.Microsecond)
		synctest.Wait()
		if sent := r.sent(); len(sent) != before+1 || sent[before].commands != 10*regroupThreshold {
			t.Errorf("%d entries were proposed after the hung one, want one with all commands", len(sent)-before)
		}
	})
}

// A large command gets its own log entry without waiting for a batch, even if the proposer expects many more commands.
func TestLargeCommandIsProposedImmediately(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.setLatency(0) // entries never complete
		assumeConcurrency(p, 1000)
		large := lease.RenewMany{Sessions: make([]lease.Heartbeat, 2000)}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		go p.submit(ctx, large)
		synctest.Wait()
		if n := len(r.sent()); n != 1 {
			t.Errorf("%d entries for a large command, want 1", n)
		}
	})
}

// Client heartbeats are passed to Raft within heartbeatTick, even if the previous log entry has not committed.
func TestClientHeartbeatsAreProposedOnTimeWhileAnEarlierCommitHangs(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.latency = 2 * time.Millisecond
		r.setLatency(0) // entries never complete
		before := len(r.sent())
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var done sync.WaitGroup
		defer done.Wait()
		done.Go(func() { p.submitMany(ctx, ticks(5)) })
		synctest.Wait()
		assumeConcurrency(p, 1000)
		for range 5 {
			time.Sleep(time.Millisecond)
			done.Go(func() { p.submit(ctx, lease.Renew{}) })
		}
		time.Sleep(heartbeatTick)
		if sent := r.sent(); len(sent) != before+2 || sent[before+1].commands != 5 {
			t.Errorf("%d entries, want one for the ticks and one for the heartbeats", len(sent)-before)
		}
	})
}

func TestHeartbeatCanceledWhileQueuedIsNotApplied(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.latency = 2 * time.Millisecond
		assumeConcurrency(p, 1000)
		before := len(r.sent())
		ctx, cancel := context.WithTimeout(t.Context(), heartbeatTick/2)
		defer cancel()
		if _, err := p.submit(ctx, lease.Renew{}); !errors.Is(err, ErrNotApplied) {
			t.Errorf("the canceled heartbeat: %v", err)
		}
		time.Sleep(2 * heartbeatTick)
		if n := len(r.sent()); n != before {
			t.Errorf("%d entries were proposed although no command was waiting", n-before)
		}
		assumeConcurrency(p, 1000)
		began := time.Now()
		if _, err := p.submit(t.Context(), lease.Renew{}); err != nil || time.Since(began) != heartbeatTick+r.latency {
			t.Errorf("the next heartbeat: %v after %v", err, time.Since(began))
		}
	})
}

// For at least 100 ms after a burst of concurrent calls, the proposer expects more calls to batch together. If calls now arrive
// one at a time, only the first may be delayed for batching.
func TestBatchingDelaysOnlyTheFirstCommandAfterABurstOfLoad(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		r.latency = time.Millisecond
		assumeConcurrency(p, 4*regroupThreshold)
		for i := range 10 {
			began := time.Now()
			if _, err := p.submit(t.Context(), lease.Tick{}); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); i > 0 && took > r.latency {
				t.Fatalf("call %d after the burst took %v, want %v", i+1, took, r.latency)
			}
		}
	})
}

func TestMinLatencyReturnsTheLowestRecentCommitLatency(t *testing.T) {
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
		{2 * time.Second, 70, 3},                     // a latency of 70 does not raise the minimum of 3
		{minLatencyWindow + time.Second, 60, 3},      // the minimum of 3 is still remembered one time window later
		{2*minLatencyWindow + 2*time.Second, 61, 60}, // the old minimum of 3 has expired, so the minimum rises to 60
		{2*minLatencyWindow + 3*time.Second, 40, 40},
		{9 * minLatencyWindow, 80, 80}, // after a long idle period, all earlier samples have expired
	} {
		q.note(begin.Add(x.at), x.took)
		if q.get() != x.want {
			t.Errorf("after %v: %v, want %v", x.at, q.get(), x.want)
		}
	}
}
