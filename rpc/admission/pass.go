package admission

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// Client identifies a caller within a tenant. A caller is identified by its session ID if the request has one. The
// fallbacks are the user and host, and then the IP address.
type Client struct{ name, host string }

// ClientOf identifies the client of a request from the request's fields and its IP address.
func ClientOf(req any, ip string) Client {
	if r, ok := req.(interface{ GetSessionId() string }); ok && r.GetSessionId() != "" {
		return Client{name: r.GetSessionId()}
	}
	if r, ok := req.(interface {
		GetUser() string
		GetHost() string
	}); ok && (r.GetUser() != "" || r.GetHost() != "") {
		return Client{r.GetUser(), r.GetHost()}
	}
	return Client{host: ip}
}

// Pass tracks one request through admission control. A request may release its concurrency slot and acquire one again
// later.
type Pass struct {
	gate   *Gate
	Tenant string // name of the bucket; UnknownTenants if the tenant has none of its own
	Class  wire.Class
	// Slotless is set if the request needs a slot only when there are too many like it; see wire.Method.
	Slotless    bool
	client      Client
	withoutSlot bool // the request is running without a slot
	// refused counts the client's refusals since it was last admitted.
	refused    int
	turn       int       // what refused was when the request was admitted
	ranBefore  bool      // the request ran before and is waiting for seats, so it is not delayed as an early retry
	bucket     *bucket   // nil unless the request holds a slot
	admittedAt time.Time // not set for renewals
}

// NewPass returns the pass for one request, which is not yet admitted.
func (a *Gate) NewPass(tenant string, c wire.Class, who Client) Pass {
	return Pass{gate: a, Tenant: tenant, Class: c, client: who}
}

// CheckConnection refuses a checkout or read if its connection has too many requests in flight.
func (p *Pass) CheckConnection(inFlight int64) error {
	if p.Class != wire.Keeping && inFlight > int64(p.gate.limits.Load().ConnInFlight) {
		return p.gate.refuse(p, "connection")
	}
	return nil
}

// TryEnter admits the request if it can run immediately, and reports whether it did. If TryEnter returns false, use an
// Attempt to wait for admission.
func (p *Pass) TryEnter() bool {
	a := p.gate
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.enterSlotless(p) {
		return true
	}
	if _, refused := a.penaltiesOf(p).of[penalized{p.Tenant, p.client}]; refused || a.all >= a.nodeLimit(p.Class) {
		return false
	}
	r := a.bucketOf(p.Tenant)
	r.markActive(p)
	if a.clientIsFull(r, p.client) || a.mustGiveWay(r, p) || !a.fits(r, p) {
		a.dropIfEmpty(r)
		return false
	}
	a.countPresent(r, p, 1)
	a.countRunning(r, p, 1)
	p.bucket = r
	return true
}

// Enter waits briefly until the request is allowed to run. It fails with an "overloaded" refusal or with ctx's error.
// If the client was refused earlier and retries too soon, Enter first holds the request until the Retry-After time.
func (p *Pass) Enter(ctx context.Context) error {
	if p.TryEnter() {
		return nil
	}
	woken := make(chan struct{}, 1)
	attempt := p.NewAttempt(func() {
		select {
		case woken <- struct{}{}:
		default:
		}
	})
	known, err := attempt.Begin()
	for !known {
		select {
		case <-woken:
			known, err = attempt.Step()
		case <-ctx.Done():
			attempt.Abandon()
			return ctx.Err()
		}
	}
	return err
}

// Leave releases the request's concurrency slot. Calling Leave again has no effect.
func (p *Pass) Leave() {
	if p.withoutSlot {
		p.gate.leaveSlotless(p)
	}
	if p.bucket == nil {
		return
	}
	a, r := p.gate, p.bucket
	p.bucket = nil
	p.ranBefore = true
	a.mu.Lock()
	defer a.mu.Unlock()
	if p.Class == wire.Asking {
		r.lastCheckout = time.Since(p.admittedAt)
	}
	a.countRunning(r, p, -1)
	a.throttle(r, p)
	a.letWaitersIn(r)
	a.countPresent(r, p, -1)
}

// refuse records that a request hit the named limit, and returns the refusal.
func (a *Gate) refuse(p *Pass, limit string) error {
	if p.Tenant == UnknownTenants && (limit == "tenant" || limit == "wait") {
		limit = "strangers"
	}
	err := overloadedBy(limit, p.Tenant)
	a.countRefusal(p.Tenant)
	a.metrics.Overloaded.WithLabelValues(p.Class.String(), limit).Inc()
	if p.Class != wire.Keeping && !p.ranBefore {
		a.recordRefusal(p, err.RetryAfter)
	}
	return err
}

// countRefusal increments the tenant's count of refused requests, which Traffic reports.
func (a *Gate) countRefusal(tenant string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, counted := a.refusals[tenant]; counted || len(a.refusals) < maxRefusalCounters {
		a.refusals[tenant]++
	}
}

// overloadedBy returns a refusal that explains which limit was reached.
func overloadedBy(limit, tenant string) *lease.Refusal {
	switch limit {
	case "node":
		return apierror.OverloadedFor("this node has too many requests in flight")
	case "connection":
		return apierror.OverloadedFor("this connection has too many requests in flight")
	case "client":
		return apierror.OverloadedFor("this client has too many requests in flight")
	case "strangers":
		return apierror.OverloadedFor("tenants without a license or an access token have reached their shared limit of requests in flight")
	case "wait":
		return apierror.OverloadedFor("this node is overloaded: a request of tenant " + tenant + " timed out waiting for a concurrency slot")
	case "held":
		return apierror.OverloadedFor("this client retried too early; wait for the Retry-After time before you try again")
	}
	return apierror.OverloadedFor("tenant " + tenant + " has too many requests in flight")
}
