package admission

import (
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
)

const (
	// busyRequests is how many checkouts and reads a tenant must have in flight before it can count as busy.
	busyRequests = 8
	// busyDelay is how much longer a checkout may take than its commits explain.
	busyDelay = 100 * time.Millisecond
	// commitsPerCheckout is how many log entries a checkout can wait for on a node that is not busy.
	commitsPerCheckout = 3
)

// Busy reports whether the checkouts of the request's tenant delay each other, for lack of CPU time or of slots.
func (p *Pass) Busy() bool {
	a := p.gate
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.tenants[p.Tenant]
	if r == nil || r.asks < busyRequests {
		return false
	}
	queueIsLong := r.waiting(slotGroupOf(p.Class)) >= a.threshold(r)
	return queueIsLong || r.lastCheckout > busyDelay+commitsPerCheckout*a.entryTime()
}

// Defer returns the refusal that asks a waiting client to return after the given time. It causes no penalty.
func (p *Pass) Defer(after time.Duration) error {
	p.gate.countRefusal(p.Tenant)
	p.gate.metrics.Overloaded.WithLabelValues(p.Class.String(), "waiter").Inc()
	refusal := apierror.OverloadedFor("this node is busy, so requests that wait for seats must return later; they keep their places in the queue")
	refusal.RetryAfter = after
	return refusal
}
