package rpc

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/admission"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// Checkouts on a Pipeline stream have the same concurrency limit as unary calls. Heartbeats and check-ins on the stream bypass
// that limit.
func TestPipelinedCheckoutsObeyThePerTenantConcurrencyLimit(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.InFlight, c.AdmitWait = 3, 20*time.Millisecond })
	id, secret, _ := a.checkout(t, "cad", "ann")
	hold := make(chan struct{})
	node.set(func() { node.hold = hold })
	p := a.openPipeline(t)
	for i := range uint64(3) {
		p.send(checkoutCallAs(i, fmt.Sprint("user-", i)))
	}
	eventually(t, "three are in flight", func() bool { node.mu.Lock(); defer node.mu.Unlock(); return node.held == 3 })
	p.send(checkoutCallAs(3, "late"))
	r := p.nextResponse()
	wantProblem(t, r, lease.Overloaded)
	if r.Number != 3 || r.GetProblem().GetRetryAfterMs() == 0 {
		t.Error(r)
	}
	wantRefusal(t, a.post(t, "/v1/checkout", `{"feature":"cad","user":"unary"}`), 429, lease.Overloaded)
	p.send(renewCall(4, id, secret), checkinCall(5, &pb.CheckinRequest{SessionId: id, SessionSecret: secret}))
	for n, r := range p.responses(2) {
		if r.GetProblem() != nil {
			t.Errorf("response %d while the tenant is at its limit: %v", n, r)
		}
	}
	p.send(checkoutCall(6, &pb.CheckoutRequest{Feature: "cad", Tenant: "other"}))
	eventually(t, "another tenant's checkout is in flight", func() bool { node.mu.Lock(); defer node.mu.Unlock(); return node.held == 4 })
	close(hold)
	for n, r := range p.responses(4) {
		if n == 6 {
			wantProblem(t, r, lease.NoFeature)
		} else if r.GetCheckout() == nil {
			t.Errorf("response %d: %v", n, r)
		}
	}
	a.waitUntilIdle(t)
}

// waitUntilIdle waits until all concurrency slots are free and no renewal from a stream is in flight.
func (a *api) waitUntilIdle(t *testing.T) {
	t.Helper()
	eventually(t, "all slots are free again", func() bool {
		if a.admission.InFlight() > 0 || !a.streamedRenewals.TryAcquire(maxStreamedRenewals) {
			return false
		}
		a.streamedRenewals.Release(maxStreamedRenewals)
		return true
	})
}

// A checkout that is queued for a concurrency slot continues as soon as a slot is free. The queued checkout does not block the
// other calls on its stream.
func TestPipelinedCheckoutsQueueForAConcurrencySlot(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.InFlight, c.AdmitWait = 1, testTimeout })
	hold := make(chan struct{})
	node.set(func() { node.hold = hold })
	p := a.openPipeline(t)
	p.send(checkoutCallAs(1, "ann"), checkoutCallAs(2, "bob"), checkoutCallAs(3, "eve"))
	eventually(t, "two checkouts are queued", func() bool { return a.queuedRequests() == 2 })
	p.send(checkoutCallAs(4, "max")) // this checkout is refused, because at most two requests may wait for one concurrency slot
	if r := p.nextResponse(); r.Number != 4 {
		t.Errorf("%v", r)
	}
	close(hold)
	for n, r := range p.responses(3) {
		if r.GetCheckout() == nil {
			t.Errorf("response %d: %v", n, r)
		}
	}
	a.waitUntilIdle(t)
}

func (a *api) queuedRequests() int {
	return int(a.admission.Traffic(lease.DefaultTenant).Waiting)
}

// If a refused client retries immediately, its checkout is delayed until its Retry-After time. The other calls on the stream
// are not delayed.
func TestPipelineStreamDelaysOnlyTheCheckoutThatIgnoresRetryAfter(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.InFlight, c.AdmitWait = 1, time.Millisecond })
	hold := make(chan struct{})
	node.set(func() { node.hold = hold })
	p := a.openPipeline(t)
	p.send(checkoutCallAs(1, "ann"))
	eventually(t, "one is in flight", func() bool { node.mu.Lock(); defer node.mu.Unlock(); return node.held == 1 })
	p.send(checkoutCallAs(2, "rude"))
	r := p.nextResponse()
	wantProblem(t, r, lease.Overloaded)
	close(hold)
	p.nextResponse()
	began := time.Now()
	p.send(checkoutCallAs(3, "rude"))
	p.send(checkoutCallAs(4, "bob"))
	if r := p.nextResponse(); r.Number != 4 || r.GetCheckout() == nil {
		t.Errorf("another client: %v", r)
	}
	if r := p.nextResponse(); r.Number != 3 || r.GetCheckout() == nil || time.Since(began) < 300*time.Millisecond {
		t.Errorf("after %v: %v, want a seat after half a second", time.Since(began), r)
	}
	a.waitUntilIdle(t)
}

// Canceling a stream frees the concurrency slots and other resources of its calls, whether the calls are in flight, queued, or
// delayed because they were retried too early.
func TestCanceledPipelineStreamReleasesItsConcurrencySlots(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, func(c *Config) { c.InFlight, c.AdmitWait = 2, testTimeout })
	id, secret, _ := a.checkout(t, "cad", "ann")
	node.set(func() { node.holdAsync = make(chan struct{}) })
	p := a.openPipeline(t)
	p.send(renewCall(1, id, secret), checkoutCallAs(2, "ann"), checkoutCallAs(3, "bob"), checkoutCallAs(4, "eve"), checkoutCallAs(5, "max"))
	eventually(t, "two checkouts are queued", func() bool { return a.queuedRequests() == 2 })
	rude := a.admission.NewPass(lease.DefaultTenant, wire.Asking, admission.ClientOf(checkoutCallAs(6, "rude").GetCheckout(), ""))
	if rude.CheckConnection(math.MaxInt64) == nil {
		t.Fatal("the client was not refused")
	}
	p.send(checkoutCallAs(6, "rude"))
	eventually(t, "an early retry is delayed", func() bool { return a.admission.InFlight() == 5 })
	p.cancel()
	a.waitUntilIdle(t)
	eventually(t, "the pipeline is no longer counted", func() bool { return a.pipelines.Load() == 0 })
}

// If the node cannot accept all commands that arrive in one stream message, it refuses the checkouts and accepts the
// heartbeats.
func TestPipelineStreamProposesHeartbeatsToRaftBeforeCheckouts(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	id, secret, _ := a.checkout(t, "cad", "ann")
	p := a.openPipeline(t)
	p.send(checkoutCallAs(1, "ann"), renewCall(2, id, secret))
	p.responses(2)
	node.set(func() {
		if _, keeps := node.proposed[len(node.proposed)-2].(lease.Renew); !keeps {
			t.Errorf("proposed in the order %T", node.proposed)
		}
		node.maxAsyncBatch = 2
	})
	p.send(checkoutCallAs(1, "bob"), renewCall(2, id, secret), checkoutCallAs(3, "eve"), renewCall(4, id, secret))
	got := p.responses(4)
	for n, r := range got {
		if n%2 == 1 {
			wantProblem(t, r, lease.Overloaded)
		} else if r.GetRenewed() == nil {
			t.Errorf("response %d: %v", n, r)
		}
	}
	a.waitUntilIdle(t)
}

// All streams share one limit on renewals in flight, and a stream waits when that limit is reached. If the stream is canceled
// while it waits, the concurrency slots of its checkouts are freed.
func TestPipelineStreamBlocksWhileTheNodeHasTooManyRenewalsInFlight(t *testing.T) {
	a := startAPI(t, newFakeNode(t), nil)
	id, secret, _ := a.checkout(t, "cad", "ann")
	if !a.streamedRenewals.TryAcquire(maxStreamedRenewals) {
		t.Fatal("the renewal limit is already partly in use")
	}
	waits, cut := a.openPipeline(t), a.openPipeline(t)
	waits.send(renewCall(1, id, secret))
	cut.send(renewCall(1, id, secret), checkoutCallAs(2, "bob"))
	eventually(t, "one checkout has a slot", func() bool { return a.admission.InFlight() == 1 })
	cut.cancel()
	eventually(t, "the slot is released", func() bool { return a.admission.InFlight() == 0 })
	a.streamedRenewals.Release(maxStreamedRenewals)
	if r := waits.nextResponse(); r.GetRenewed() == nil {
		t.Error(r)
	}
	a.waitUntilIdle(t)
}
