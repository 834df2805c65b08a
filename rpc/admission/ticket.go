package admission

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
)

// Client is who within a tenant asks: the session, else the principal, else the address.
type Client struct{ name, host string }

// ClientOf says who within the tenant asks.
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

// Ticket is the right to be worked on. It may be given back and asked for again.
type Ticket struct {
	gate   *Gate
	Tenant string // whose room: strangers for all that nobody has licensed
	Class  Class
	client Client
	// refused is how often this client was refused since it was last let in.
	refused int
	again   bool      // was inside before: it waits for seats, and is neither held nor punished
	room    *room     // nil: not inside
	came    time.Time // inside; not known of keeping ones
}

// NewTicket makes the ticket of one request, which is not inside yet.
func (a *Gate) NewTicket(tenant string, c Class, who Client) Ticket {
	return Ticket{gate: a, Tenant: tenant, Class: c, client: who}
}

// CheckConnection refuses a request that asks or reads if its connection has too many in flight.
func (t *Ticket) CheckConnection(inFlight int64) error {
	if t.Class != Keeping && inFlight > int64(t.gate.limits.Load().ConnInFlight) {
		return t.gate.refuse(t, "connection")
	}
	return nil
}

// TryEnter lets a request in that has no reason to wait. All others need an Attempt.
func (t *Ticket) TryEnter() bool {
	a := t.gate
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, refused := a.penaltiesOf(t).of[penalized{t.Tenant, t.client}]; refused || a.all >= a.nodeLimit(t.Class) {
		return false
	}
	r := a.roomOf(t.Tenant)
	r.markActive(t)
	if a.clientIsFull(r, t.client) || !a.fits(r, t) {
		a.dropIfEmpty(r)
		return false
	}
	a.countPresent(r, t, 1)
	a.countInside(r, t, 1)
	t.room = r
	return true
}

// Enter waits a moment for room, and fails with "overloaded" or the error of ctx. A client that
// was refused and comes back sooner than it was asked to is held until then.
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

// Leave gives the ticket back; a second call does nothing.
func (t *Ticket) Leave() {
	if t.room == nil {
		return
	}
	a, r := t.gate, t.room
	t.room, t.again = nil, true
	a.mu.Lock()
	defer a.mu.Unlock()
	a.countInside(r, t, -1)
	a.rest(r, t)
	a.letWaitersIn(r)
	a.countPresent(r, t, -1)
}

// refuse is the answer to a ticket that found no room.
func (a *Gate) refuse(t *Ticket, limit string) error {
	if t.Tenant == UnknownTenants && (limit == "tenant" || limit == "wait") {
		limit = "strangers"
	}
	err := overloadedBy(limit, t.Tenant)
	a.countRefusal(t.Tenant)
	a.metrics.Overloaded.WithLabelValues(classNames[t.Class], limit).Inc()
	if t.Class != Keeping && !t.again {
		a.punish(t, err.RetryAfter)
	}
	return err
}

// countRefusal counts a refusal for people.
func (a *Gate) countRefusal(tenant string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, counted := a.refusals[tenant]; counted || len(a.refusals) < maxTurnedAway {
		a.refusals[tenant]++
	}
}

// overloadedBy says which limit was reached.
func overloadedBy(limit, tenant string) *lease.Refusal {
	switch limit {
	case "node":
		return apierror.OverloadedFor("this node has all the requests in flight that it takes")
	case "connection":
		return apierror.OverloadedFor("this connection has too many requests in flight")
	case "client":
		return apierror.OverloadedFor("this client has too many requests in flight")
	case "strangers":
		return apierror.OverloadedFor("tenants without a licence or a token have too many requests in flight together")
	case "wait":
		return apierror.OverloadedFor("this node is too slow for the requests of tenant " + tenant + ": no turn came in time")
	case "held":
		return apierror.OverloadedFor("wait as long as you are asked to before you try again")
	}
	return apierror.OverloadedFor("tenant " + tenant + " has too many requests in flight")
}
