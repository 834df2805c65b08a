package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/lease"
)

// callGroup groups the calls of a stream that are handled together. The renewals field holds heartbeats and check-ins, and
// the checkouts field holds admitted checkouts. The finished field holds calls that already have a result.
type callGroup struct{ renewals, checkouts, finished []*pipelineCall }

// proposal tracks commands that were proposed together.
type proposal struct {
	giveUp func(error) // nil until ProposeAsync returns
	at     time.Time
	left   int // commands that have no result yet
}

// beginAdmission passes a checkout through admission control. If the checkout is admitted or refused immediately, it is
// added to the given group of calls. A checkout that has to wait is continued later by resumeWoken.
func (p *pipeline) beginAdmission(x *pipelineCall, b *callGroup) {
	pass := &x.pass
	if p.conn != nil {
		x.counted = true
		x.err = pass.CheckConnection(p.s.enterConnection(p.conn))
		if x.err != nil {
			b.finished = append(b.finished, x)
			return
		}
	}
	if pass.TryEnter() {
		b.checkouts = append(b.checkouts, x)
		return
	}
	x.attempt = pass.NewAttempt(func() { p.wake(x) })
	p.mu.Lock()
	closed := p.closed
	if !closed {
		p.admitting[x] = struct{}{} // register first, because the attempt may wake immediately
	}
	p.mu.Unlock()
	if closed {
		p.release(x)
		return
	}
	p.stepAttempt(x, b, x.attempt.Begin)
}

// stepAttempt continues the admission of a waiting checkout. Once the checkout is admitted or refused, it is added to
// the given group of calls.
func (p *pipeline) stepAttempt(x *pipelineCall, b *callGroup, step func() (bool, error)) {
	finished, err := step()
	if !finished {
		return
	}
	p.mu.Lock()
	_, ours := p.admitting[x] // false if close has taken over the call and will release it
	delete(p.admitting, x)
	p.mu.Unlock()
	switch {
	case !ours:
	case err != nil:
		x.err = err
		b.finished = append(b.finished, x)
	default:
		b.checkouts = append(b.checkouts, x)
	}
}

// wake schedules a waiting checkout to continue with admission control. Admission control holds its lock while it calls
// wake.
func (p *pipeline) wake(x *pipelineCall) {
	p.mu.Lock()
	p.awake = append(p.awake, x)
	p.mu.Unlock()
	select {
	case p.woke <- struct{}{}:
	default:
	}
}

// resumeWoken advances the checkouts that have been woken, and proposes those that were admitted.
func (p *pipeline) resumeWoken() {
	p.mu.Lock()
	list := p.awake
	p.awake = nil
	p.mu.Unlock()
	var b callGroup
	for _, x := range list {
		p.stepAttempt(x, &b, x.attempt.Step)
	}
	p.flush(b)
}

// flush proposes a group of calls to Raft, with renewals first. It also queues the responses of the calls that have
// already finished, and returns an empty group.
func (p *pipeline) flush(b callGroup) callGroup {
	if len(b.finished) > 0 {
		p.finishCalls(b.finished)
	}
	if len(b.renewals) > 0 {
		n := int64(len(b.renewals))
		if !p.s.streamedRenewals.TryAcquire(n) && p.s.streamedRenewals.Acquire(p.ctx, n) != nil {
			p.finishCalls(b.checkouts) // the stream has closed, so this only releases their passes
			return callGroup{}
		}
		for _, x := range b.renewals {
			x.permit = true
		}
	}
	err := p.submit(append(b.renewals, b.checkouts...))
	if errors.Is(err, cluster.ErrOverloaded) && len(b.renewals) > 0 && len(b.checkouts) > 0 {
		p.fail(b.checkouts, err) // renewals have priority over checkouts
		b.checkouts = nil
		err = p.submit(b.renewals)
	}
	if err != nil {
		p.fail(append(b.renewals, b.checkouts...), err)
	}
	return callGroup{}
}

func (p *pipeline) submit(list []*pipelineCall) error {
	if len(list) == 0 {
		return nil
	}
	cmds := make([]lease.Command, len(list))
	for i, x := range list {
		cmds[i] = x.cmd
	}
	sent := &proposal{at: list[0].began, left: len(list)}
	giveUp, err := p.s.cfg.Node.ProposeAsync(cmds, func(first int, answers []cluster.Proposed) {
		for i := range answers {
			x := list[first+i]
			x.err = answers[i].Err
			if x.err == nil {
				x.applied = &answers[i].Applied
				x.pass.KeepTurn(x.applied.Reply.Refusal)
			}
		}
		p.takeAnswers(sent, list[first:first+len(answers)])
	})
	if err != nil {
		return err
	}
	p.mu.Lock()
	sent.giveUp = giveUp
	done := 0
	for done < len(p.sent) && p.sent[done].left == 0 {
		done++
	}
	p.sent = append(p.sent[done:], sent)
	closed := p.closed
	p.mu.Unlock()
	if closed {
		giveUp(context.Canceled)
	}
	return nil
}

func (p *pipeline) takeAnswers(sent *proposal, list []*pipelineCall) {
	p.mu.Lock()
	sent.left -= len(list)
	p.mu.Unlock()
	p.finishCalls(list)
}

func (p *pipeline) fail(list []*pipelineCall, err error) {
	for _, x := range list {
		x.err = err
	}
	p.finishCalls(list)
}

// finishCalls releases the calls' resources and queues their responses.
func (p *pipeline) finishCalls(list []*pipelineCall) {
	permits := int64(0)
	for _, x := range list {
		if x.permit {
			x.permit = false
			permits++
		}
		p.release(x)
	}
	if permits > 0 {
		p.s.streamedRenewals.Release(permits)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ready = append(p.ready, list...)
	p.work.Signal()
}

// giveUp stops waiting for the results of all proposals that began at or before the given time.
func (p *pipeline) giveUp(cause error, then time.Time) {
	var late []func(error)
	p.mu.Lock()
	for _, sent := range p.sent {
		if sent.left > 0 && sent.giveUp != nil && !sent.at.After(then) {
			late = append(late, sent.giveUp)
		}
	}
	p.mu.Unlock()
	for _, giveUp := range late {
		giveUp(cause)
	}
}

// release frees a call's concurrency slot and removes the call from its connection's in-flight count.
func (p *pipeline) release(x *pipelineCall) {
	if x.counted {
		x.counted = false
		p.conn.InFlight.Add(-1)
	}
	x.pass.Leave()
}
