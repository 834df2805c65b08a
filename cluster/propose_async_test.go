package cluster

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

func ticks(n int) []lease.Command {
	out := make([]lease.Command, n)
	for i := range out {
		out[i] = lease.Tick{}
	}
	return out
}

// submitMany enqueues cmds as one submission and waits for all their outcomes. It abandons the submission when ctx is done.
func (p *proposer) submitMany(ctx context.Context, cmds []lease.Command) ([]Proposed, error) {
	answers, left := make([]Proposed, len(cmds)), len(cmds)
	told := make(chan int, len(cmds))
	w := &submission{answered: func(first int, list []Proposed) {
		copy(answers[first:], list)
		told <- len(list)
	}}
	if err := p.enqueue(w, cmds...); err != nil {
		return nil, err
	}
	ended := ctx.Done()
	for left > 0 {
		select {
		case n := <-told:
			left -= n
		case <-ended:
			ended = nil
			p.giveUp(w, ctx.Err())
		}
	}
	return answers, nil
}

func TestCommandsAreBatchedIntoLogEntriesInOrder(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		done := make(chan []Proposed, 1)
		go func() {
			answers, err := p.submitMany(t.Context(), ticks(2*fsm.MaxBatch))
			if err != nil {
				t.Error(err)
			}
			done <- answers
		}()
		synctest.Wait()
		if n := len(r.sent()); n != 2 || r.sent()[0].commands != fsm.MaxBatch {
			t.Fatalf("%d entries, want two full ones", n)
		}
		r.sent()[1].fail(raft.ErrLeadershipLost) // only the second log entry fails
		synctest.Wait()
		select {
		case <-done:
			t.Fatal("submitMany returned before the first entry had an outcome")
		default:
		}
		r.sent()[0].succeed(9)
		for i, a := range <-done {
			switch {
			case i < fsm.MaxBatch && (a.Err != nil || a.Applied.Index != 9 || a.Applied.Reply.Session.Incarnation != uint64(i+1)):
				t.Fatalf("answer %d: %+v", i, a)
			case i >= fsm.MaxBatch && !errors.Is(a.Err, ErrUnknown):
				t.Fatalf("answer %d: %+v, want unknown", i, a)
			}
		}
	})
}

func TestCommandsSubmittedTogetherAreAllQueuedOrAllRefused(t *testing.T) {
	withProposer(t, 2, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		if _, err := p.submitMany(t.Context(), ticks(3)); !errors.Is(err, ErrOverloaded) {
			t.Errorf("three commands for a queue of two: %v", err)
		}
		if n := p.queue.live; n != 0 {
			t.Errorf("%d of them are queued", n)
		}
		if answers, err := p.submitMany(t.Context(), nil); err != nil || len(answers) != 0 {
			t.Errorf("an empty submission: %v, %v", answers, err)
		}
	})
}

func TestEachCommandGetsItsOwnResultWhenABatchTimesOut(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		done := make(chan []Proposed, 1)
		go func() {
			answers, _ := p.submitMany(ctx, ticks(3*fsm.MaxBatch))
			done <- answers
		}()
		synctest.Wait()
		r.sent()[0].out, r.sent()[0].err = nil, raft.ErrEnqueueTimeout
		close(r.sent()[0].done)
		// The first entry has failed, so the limit on entries in flight now allows the third entry to be proposed.
		synctest.Wait()
		if n := len(r.sent()); n != 3 {
			t.Fatalf("%d entries, want 3", n)
		}
		time.Sleep(2 * time.Second)
		answers := <-done
		for _, c := range []struct {
			at   int
			want error
		}{{0, ErrNotApplied}, {fsm.MaxBatch, ErrUnknown}, {2 * fsm.MaxBatch, ErrUnknown}} {
			if !errors.Is(answers[c.at].Err, c.want) {
				t.Errorf("answer %d: %v, want %v", c.at, answers[c.at].Err, c.want)
			}
		}
		waiting := make(chan []Proposed, 1)
		late, giveUp := context.WithCancel(t.Context())
		go func() {
			answers, _ := p.submitMany(late, ticks(2))
			waiting <- answers
		}()
		synctest.Wait()
		giveUp()
		for i, a := range <-waiting {
			if !errors.Is(a.Err, ErrNotApplied) {
				t.Errorf("command %d was never proposed, but got %v", i, a.Err)
			}
		}
	})
}

// Several commands are submitted together. The checkout among them is refused immediately because the disk is full, but the other
// commands are still applied.
func TestRefusedCommandDoesNotAffectCommandsSubmittedWithIt(t *testing.T) {
	withProposer(t, 4000, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		full := &fullError{"full"}
		p.checkRoom = func(string) error { return full }
		got := map[int]Proposed{}
		told := func(first int, list []Proposed) {
			for i, a := range list {
				if _, twice := got[first+i]; twice {
					t.Errorf("command %d is answered twice", first+i)
				}
				got[first+i] = a
			}
		}
		cmds := []lease.Command{lease.Tick{}, lease.Checkout{}, lease.Tick{}}
		w := &submission{answered: told}
		err := p.enqueue(w, cmds...)
		if err != nil || len(got) != 1 || !errors.Is(got[1].Err, full) {
			t.Fatalf("%v, %v", got, err)
		}
		synctest.Wait()
		r.sent()[0].succeed(5)
		synctest.Wait()
		if len(got) != 3 || got[0].Err != nil || got[2].Applied.Index != 5 {
			t.Errorf("%v", got)
		}
		// Abandoning a completed submission must not deliver its commands' results again.
		p.giveUp(w, context.Canceled)
		if err := p.enqueue(&submission{answered: told}, ticks(4001)...); !errors.Is(err, ErrOverloaded) || len(got) != 3 {
			t.Errorf("a full queue: %v, %v", err, got)
		}
	})
}

func TestCommandResultsAreNotDeliveredAfterTheCallerHasCanceled(t *testing.T) {
	withProposer(t, 10, func(t *testing.T, p *proposer, r *fakeRaft, _ func()) {
		var got []Proposed
		w := &submission{answered: func(_ int, answers []Proposed) { got = append(got, answers...) }}
		must(t, p.enqueue(w, ticks(2)...))
		synctest.Wait()
		p.giveUp(w, context.Canceled)
		r.sent()[0].succeed(5)
		synctest.Wait()
		if len(got) != 2 || !errors.Is(got[0].Err, ErrUnknown) || !errors.Is(got[1].Err, ErrUnknown) {
			t.Errorf("%v, want one unknown outcome for each", got)
		}
	})
}
