package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// fakeRaft keeps proposed entries pending until the test completes them or their latency has passed.
type fakeRaft struct {
	latency time.Duration // how long until an entry succeeds automatically; if 0, the test completes it
	mu      sync.Mutex
	entries []*fakeFuture
}

type fakeFuture struct {
	commands int
	at       time.Time // when the entry was passed to Raft
	stamp    lease.Time
	done     chan struct{}
	err      error
	out      any
}

func (f *fakeFuture) Error() error  { <-f.done; return f.err }
func (f *fakeFuture) Response() any { return f.out }
func (f *fakeFuture) Index() uint64 { return 0 }

func (f *fakeFuture) fail(err error) { f.err = err; close(f.done) }
func (f *fakeFuture) succeed(index uint64) {
	out := fsm.Outcome{Index: index, Term: 3, Now: f.stamp}
	for i := range f.commands {
		out.Replies = append(out.Replies, lease.Reply{Session: lease.SessionInfo{Incarnation: uint64(i + 1)}})
	}
	f.out = out
	close(f.done)
}

func (r *fakeRaft) Apply(entry []byte, _ time.Duration) raft.ApplyFuture {
	e, err := fsm.Decode(entry)
	if err != nil {
		panic(err)
	}
	f := &fakeFuture{commands: len(e.Commands), at: time.Now(), stamp: lease.Time(e.Stamp), done: make(chan struct{})}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries = append(r.entries, f)
	if index := uint64(len(r.entries)); r.latency > 0 {
		time.AfterFunc(r.latency, func() { f.succeed(index) })
	}
	return f
}

func (r *fakeRaft) setLatency(d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latency = d
}

func (r *fakeRaft) sent() []*fakeFuture {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]*fakeFuture(nil), r.entries...)
}

// withProposer runs test with a proposer on virtual time. Calling stop ends the proposer's epoch (its period of leadership).
func withProposer(t *testing.T, maxQueue int, test func(t *testing.T, p *proposer, r *fakeRaft, stop func())) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newMetrics(nil)
		r, began := &fakeRaft{}, time.Now()
		var waiting waiters
		var tasks sync.WaitGroup
		p := &proposer{
			epoch: fsm.Epoch{Index: 7, Term: 3}, raft: r, queue: newQueue(maxQueue),
			clocks:  Clocks{Mono: func() time.Duration { return time.Since(began) }, Wall: time.Now},
			entries: DefaultEntriesInFlight, waiters: &waiting, version: func() uint32 { return fsm.LatestVersion },
			renewsWithin: func(lease.Command, time.Duration) bool { return false },
			progress:     &progress{}, checkRoom: func(string) error { return nil }, metrics: m, minLatency: &minLatency{}, warn: func(msg string, args ...any) { t.Log(append([]any{msg}, args...)...) },
		}
		ctx, cancel := context.WithCancel(t.Context())
		tasks.Go(func() { p.run(ctx) })
		stop := func() { cancel(); tasks.Wait() }
		test(t, p, r, stop)
		stop()
		for _, f := range r.sent() {
			select {
			case <-f.done:
			default:
				f.fail(raft.ErrLeadershipLost)
			}
		}
		<-waiting.Idle()
	})
}

type proposeResult struct {
	applied Applied
	err     error
}

// proposeTicks proposes n ticks concurrently and returns the channel that receives their results.
func proposeTicks(ctx context.Context, p *proposer, n int) chan proposeResult {
	answers := make(chan proposeResult, n)
	for range n {
		go func() {
			a, err := p.submit(ctx, lease.Tick{})
			answers <- proposeResult{a, err}
		}()
	}
	synctest.Wait()
	return answers
}

func TestProposerBatchesCommandsWhileEntriesAreInFlight(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		first := proposeTicks(t.Context(), p, 1)
		second := proposeTicks(t.Context(), p, 1)
		rest := proposeTicks(t.Context(), p, fsm.MaxBatch+10)
		if n := len(r.sent()); n != DefaultEntriesInFlight {
			t.Fatalf("%d entries in flight, want %d", n, DefaultEntriesInFlight)
		}
		r.sent()[0].succeed(10)
		synctest.Wait()
		r.sent()[1].succeed(11)
		synctest.Wait()
		r.sent()[2].succeed(12)
		time.Sleep(maxRegroupDelay)
		synctest.Wait()
		entries := r.sent()
		if len(entries) != 4 || entries[2].commands != fsm.MaxBatch || entries[3].commands != 10 {
			t.Fatalf("%d entries, want the rest in two of %d and 10", len(entries), fsm.MaxBatch)
		}
		entries[3].succeed(13)
		if a := <-first; a.err != nil || a.applied.Index != 10 || a.applied.Term != 3 {
			t.Errorf("first: %+v", a)
		}
		if a := <-second; a.err != nil || a.applied.Index != 11 {
			t.Errorf("second: %+v", a)
		}
		seen := make(map[string]bool) // detects a reply that is delivered to two callers
		for range fsm.MaxBatch + 10 {
			a := <-rest
			if a.err != nil {
				t.Fatal(a.err)
			}
			seen[fmt.Sprint(a.applied.Index, a.applied.Reply.Session.Incarnation)] = true
		}
		if len(seen) != fsm.MaxBatch+10 {
			t.Errorf("%d different answers, want %d", len(seen), fsm.MaxBatch+10)
		}
	})
}

// While a large log entry is in flight, a few new commands wait, because a separate small entry would cost more than it saves.
// New commands do not wait if nothing is in flight, or if they are at least as numerous as the commands in flight.
func TestSmallBatchWaitsWhileALargerBatchIsInFlight(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		sizes := func(want ...int) {
			t.Helper()
			synctest.Wait()
			var got []int
			for _, f := range r.sent() {
				got = append(got, f.commands)
			}
			if !slices.Equal(got, want) {
				t.Fatalf("entries of %v commands, want %v", got, want)
			}
		}
		proposeTicks(t.Context(), p, 1)
		proposeTicks(t.Context(), p, 1)
		proposeTicks(t.Context(), p, 4)
		sizes(1, 1)
		r.sent()[0].succeed(10)
		r.sent()[1].succeed(11)
		sizes(1, 1, 4)
		proposeTicks(t.Context(), p, 3)
		sizes(1, 1, 4)
		proposeTicks(t.Context(), p, 1)
		sizes(1, 1, 4, 4)
		proposeTicks(t.Context(), p, 1)
		r.sent()[2].succeed(12)
		sizes(1, 1, 4, 4)
		r.sent()[3].succeed(13)
		sizes(1, 1, 4, 4, 1)
	})
}

func TestProposerKeepsEntriesBelowTheByteLimit(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		big := lease.InstallLicense{License: lease.License{ID: "x", Text: make([]byte, fsm.MaxEntryBytes/3)}}
		answers := make(chan error, 8)
		for range 8 {
			go func() { _, err := p.submit(t.Context(), big); answers <- err }()
		}
		for done, index := 0, uint64(1); done < 8; index++ {
			synctest.Wait()
			f := r.sent()[index-1]
			if f.commands > 2 {
				t.Errorf("an entry has %d commands, although each takes a third of the size limit", f.commands)
			}
			f.succeed(index)
			done += f.commands
		}
		for range 8 {
			if err := <-answers; err != nil {
				t.Error(err)
			}
		}
		// RenewAt is a compact encoding of heartbeats. It takes as much work to apply as the full encoding, so its smaller size
		// must not let more heartbeats into one log entry.
		p.located = func(cmd lease.Command) lease.Command {
			return lease.RenewAt{Sessions: make([]lease.SessionAt, len(cmd.(lease.RenewMany).Sessions))}
		}
		before := len(r.sent())
		for range 8 {
			go p.submit(t.Context(), lease.RenewMany{Sessions: make([]lease.Heartbeat, lease.MaxRenewMany)})
		}
		synctest.Wait()
		for _, f := range r.sent()[before:] {
			if f.commands > 3 {
				t.Errorf("entry of %d heartbeats of %d sessions each", f.commands, lease.MaxRenewMany)
			}
			f.succeed(1000)
		}
		synctest.Wait()
		p.located = nil
		big.License.Text = make([]byte, fsm.MaxEntryBytes)
		if _, err := p.submit(t.Context(), big); !errors.Is(err, ErrTooLarge) {
			t.Errorf("a command larger than an entry: %v", err)
		}
	})
}

func TestFailedProposalReportsWhetherItMayHaveBeenApplied(t *testing.T) {
	boom := errors.New("input/output error")
	for _, tc := range []struct {
		name   string
		answer func(f *fakeFuture)
		want   error
	}{
		{"applied", func(f *fakeFuture) { f.succeed(9) }, nil},
		{"not the leader", func(f *fakeFuture) { f.fail(raft.ErrNotLeader) }, errEpochOver},
		{"not enqueued", func(f *fakeFuture) { f.fail(raft.ErrEnqueueTimeout) }, ErrNotApplied},
		{"leadership transfer in progress", func(f *fakeFuture) { f.fail(raft.ErrLeadershipTransferInProgress) }, ErrNotApplied},
		{"stale epoch", func(f *fakeFuture) { f.out = fsm.Outcome{Stale: true}; close(f.done) }, ErrNotApplied},
		{"leadership lost", func(f *fakeFuture) { f.fail(raft.ErrLeadershipLost) }, ErrUnknown},
		{"shut down", func(f *fakeFuture) { f.fail(raft.ErrRaftShutdown) }, ErrUnknown},
		{"aborted by a restore", func(f *fakeFuture) { f.fail(raft.ErrAbortedByRestore) }, ErrUnknown},
		{"disk error", func(f *fakeFuture) { f.fail(boom) }, ErrUnknown},
		{"unexpected response type", func(f *fakeFuture) { f.out = boom; close(f.done) }, ErrUnknown},
		{"replies missing", func(f *fakeFuture) { f.out = fsm.Outcome{}; close(f.done) }, ErrUnknown},
		{"timeout", func(*fakeFuture) {}, ErrUnknown},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withProposer(t, 10, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				answers := proposeTicks(ctx, p, 1)
				tc.answer(r.sent()[0])
				if a := <-answers; !errors.Is(a.err, tc.want) {
					t.Errorf("got %v, want %v", a.err, tc.want)
				}
			})
		})
	}
}

func TestCommandCanceledWhileQueuedIsNeverProposed(t *testing.T) {
	withProposer(t, 2, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		proposeTicks(t.Context(), p, 1)
		proposeTicks(t.Context(), p, 1) // the maximum number of entries is now in flight
		ctx, cancel := context.WithCancel(t.Context())
		waiting := proposeTicks(ctx, p, 2)
		if _, err := p.submit(t.Context(), lease.Tick{}); !errors.Is(err, ErrOverloaded) {
			t.Errorf("queue full: %v", err)
		}
		cancel()
		for range 2 {
			if a := <-waiting; !errors.Is(a.err, ErrNotApplied) || !errors.Is(a.err, context.Canceled) {
				t.Errorf("canceled in the queue: %v", a.err)
			}
		}
		late := proposeTicks(t.Context(), p, 1) // the queue has space again
		for _, f := range r.sent() {
			f.succeed(1)
		}
		synctest.Wait()
		if entries := r.sent(); len(entries) != 3 || entries[2].commands != 1 {
			t.Errorf("%d entries: the canceled commands must not be in any of them", len(entries))
		}
		r.sent()[2].succeed(2)
		if a := <-late; a.err != nil {
			t.Error(a.err)
		}
	})
}

func TestLossOfLeadershipFailsQueuedCommandsButNotEntriesInFlight(t *testing.T) {
	withProposer(t, 10, func(t *testing.T, p *proposer, r *fakeRaft, stop func()) {
		inFlight := proposeTicks(t.Context(), p, 1)
		second := proposeTicks(t.Context(), p, 1)
		queued := proposeTicks(t.Context(), p, 3)
		stop()
		for range 3 {
			if a := <-queued; !errors.Is(a.err, errEpochOver) {
				t.Errorf("queued: %v", a.err)
			}
		}
		if a := <-proposeTicks(t.Context(), p, 1); !errors.Is(a.err, errEpochOver) {
			t.Errorf("submitted after the epoch ended: %v", a.err)
		}
		r.sent()[0].succeed(5) // the caller must learn of this commit, although the leadership has ended
		r.sent()[1].fail(raft.ErrLeadershipLost)
		if a := <-inFlight; a.err != nil {
			t.Errorf("the committed entry: %v", a.err)
		}
		if a := <-second; !errors.Is(a.err, ErrUnknown) {
			t.Errorf("the entry in flight when leadership was lost: %v", a.err)
		}
	})
}

func TestInternalCommandsBypassTheQueueLimit(t *testing.T) {
	withProposer(t, 1, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		for range 3 {
			proposeTicks(t.Context(), p, 1) // the first two commands are passed to Raft, and the third fills the queue
		}
		own := make(chan error, 1)
		go func() { own <- p.submitOwn(t.Context(), []lease.Command{lease.Tick{}, lease.Tick{}}) }()
		synctest.Wait()
		for index := range uint64(3) {
			r.sent()[index].succeed(index)
			synctest.Wait()
		}
		if err := <-own; err != nil {
			t.Error(err)
		}
	})
}

func TestEntriesGetTheirTimestampWhenEncodedNotWhenQueued(t *testing.T) {
	withProposer(t, 10, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		proposeTicks(t.Context(), p, 1)
		proposeTicks(t.Context(), p, 1)
		queued := proposeTicks(t.Context(), p, 1)
		time.Sleep(2 * time.Second) // virtual time; the third command stays queued while two entries are in flight
		for _, f := range r.sent() {
			f.succeed(1)
		}
		synctest.Wait()
		last := r.sent()[len(r.sent())-1]
		if last.stamp != lease.Time(1996*time.Millisecond) {
			t.Errorf("stamped at %v, want when it was encoded", time.Duration(last.stamp))
		}
		last.succeed(2)
		<-queued
	})
}
