package admission

import "time"

const (
	// throttleFactor is how long a freed concurrency slot stays empty, as a multiple of the time that its last request
	// waited for a CPU. A smaller factor leaves the CPUs too busy for a lightly loaded tenant. A larger factor slows busy
	// tenants needlessly.
	throttleFactor = 8
	// A pause below minThrottle is too short for a timer and is skipped. maxThrottle ensures that a queue of 60
	// requests drains well within the wait timeout, however long each request takes.
	minThrottle = 200 * time.Microsecond
	maxThrottle = 50 * time.Millisecond
)

// throttle keeps the slot of a finished request empty for a short time. The pause applies to a busy tenant or client
// while another one is lightly loaded. Clients that send their next request immediately keep the CPUs and the garbage
// collector busy, however few slots they have. That CPU use delays the lightly loaded tenant or client.
//
// The pause depends on the CPU load. The load is estimated as the request's duration minus two minimum commit times,
// one for its own log entry and one for the entry already in flight. There is no pause if the CPUs are idle, if
// commits are slow, or if InFlightBesideQuiet equals InFlightShared. All throttled slots of a bucket reopen together,
// so that the next requests share a log entry.
func (a *Gate) throttle(r *bucket, t *Ticket) {
	slots, limits := a.besideQuiet(), a.limits.Load()
	if t.Class == Keeping || slots > limits.InFlightBesideQuiet || slots == limits.InFlightShared || !a.shouldThrottle(r, t.client) {
		return
	}
	d := min(throttleFactor*(time.Since(t.admittedAt)-2*a.entryTime()), maxThrottle)
	if d < minThrottle && len(r.throttled) == 0 {
		return
	}
	if r.throttled = append(r.throttled, t.client); len(r.throttled) == 1 {
		time.AfterFunc(d, func() { a.reopen(r) })
	}
	a.metrics.Rests.Inc()
}

// reopen makes a bucket's throttled slots available again.
func (a *Gate) reopen(r *bucket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r.throttled = r.throttled[:0]
	a.letWaitersIn(r)
}

// throttledSlots returns how many of the throttled slots were last used by the given client.
func (r *bucket) throttledSlots(c Client) (n int) {
	for _, who := range r.throttled {
		if who == c {
			n++
		}
	}
	return n
}

// shouldThrottle reports whether a busy tenant or client competes with a lightly loaded one. Clients are compared only
// within their tenant.
func (a *Gate) shouldThrottle(r *bucket, c Client) bool {
	if r.tenant == UnknownTenants {
		return false // unknown tenants have few slots anyway
	}
	return a.active.besideQuiet(r.tenant) && !a.active.isQuiet(r.tenant) ||
		r.clients.besideQuiet(c) && !r.clients.isQuiet(c)
}
