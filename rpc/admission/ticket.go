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

// Ticket tracks one request through admission control. A request may release its concurrency slot and acquire one again
// later.
type Ticket struct {
	gate   *Gate
	Tenant string // name of the bucket; UnknownTenants if the tenant has none of its own
	Class  wire.Class
	// Slotless is set if the request needs a slot only when there are too many like it; see wire.Method.
	Slotless    bool
	client      Client
	withoutSlot bool // the request is running without a slot
	// refused counts the client's refusals since it was last admitted.
	refused    int
	ranBefore  bool      // the request ran before and is waiting for seats, so it is not delayed as an early retry
	bucket     *bucket   // nil unless the request holds a slot
	admittedAt time.Time // not set for renewals
}

// NewTicket returns the ticket for one request, which is not yet admitted.
func (a *Gate) NewTicket(tenant string, c wire.Class, who Client) Ticket {
	return Ticket{gate: a, Tenant: tenant, Class: c, client: who}
}

// CheckConnection refuses a checkout or read if its connection has too many requests in flight.
func (t *Ticket) CheckConnection(inFlight int64) error {
	if t.Class != wire.Keeping && inFlight > int64(t.gate.limits.Load().ConnInFlight) {
		return t.gate.refuse(t, "connection")
	}
	return nil
}

// TryEnter admits the request if it can run immediately, and reports whether it did. If TryEnter returns false, use an
// Attempt to wait for admission.
func (t *Ticket) TryEnter() bool {
	a := t.gate
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.enterSlotless(t) {
		return true
	}
	if _, refused := a.penaltiesOf(t).of[penalized{t.Tenant, t.client}]; refused || a.all >= a.nodeLimit(t.Class) {
		return false
	}
	r := a.bucketOf(t.Tenant)
	r.markActive(t)
	if a.clientIsFull(r, t.client) || !a.fits(r, t) {
		a.dropIfEmpty(r)
		return false
	}
	a.countPresent(r, t, 1)
	a.countRunning(r, t, 1)
	t.bucket = r
	return true
}

// Enter waits briefly until the request is allowed to run. It fails with an "overloaded" refusal or with ctx's error.
// If the client was refused earlier and retries too soon, Enter first holds the request until the Retry-After time.
func (t *Ticket) Enter(ctx context.Context) error {
	if t.TryEnter() {
		return nil
	}
	woken := make(chan struct{}, 1)
	attempt := t.NewAttempt(func() {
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
func (t *Ticket) Leave() {
	if t.withoutSlot {
		t.gate.leaveSlotless(t)
	}
	if t.bucket == nil {
		return
	}
	a, r := t.gate, t.bucket
	t.bucket = nil
	t.ranBefore = true
	a.mu.Lock()
	defer a.mu.Unlock()
	a.countRunning(r, t, -1)
	a.throttle(r, t)
	a.letWaitersIn(r)
	a.countPresent(r, t, -1)
}

// refuse records that a request hit the named limit, and returns the refusal.
func (a *Gate) refuse(t *Ticket, limit string) error {
	if t.Tenant == UnknownTenants && (limit == "tenant" || limit == "wait") {
		limit = "strangers"
	}
	err := overloadedBy(limit, t.Tenant)
	a.countRefusal(t.Tenant)
	a.metrics.Overloaded.WithLabelValues(t.Class.String(), limit).Inc()
	if t.Class != wire.Keeping && !t.ranBefore {
		a.recordRefusal(t, err.RetryAfter)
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
