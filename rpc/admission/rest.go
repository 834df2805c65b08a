package admission

import "time"

const (
	// throttleFactor is how long a throttled slot stays empty, as a multiple of the time that its last request waited
	// for a CPU. A smaller factor leaves the CPUs too busy for a quiet tenant. A larger one slows busy tenants
	// needlessly.
	throttleFactor = 8
	// A pause below minThrottle is too short for a timer and is skipped. maxThrottle ensures that a queue of 60
	// requests drains well within the wait timeout, however long each request takes.
	minThrottle = 200 * time.Microsecond
	maxThrottle = 50 * time.Millisecond
)

// throttle keeps the slot of a finished request empty for a short time, if the request came from a busy tenant or
// client while another one is quiet. Clients that send their next request immediately keep the CPUs and the garbage
// collector busy, however few slots they have, and that delays the quiet one.
//
// The pause depends on the CPU load, which is estimated as the request's duration minus two minimum commit times (its
// own log entry and the one that was already in flight). There is no pause if the CPUs are idle, if commits are slow,
// or if InFlightBesideQuiet equals InFlightShared. All throttled slots of a bucket reopen together, so that the next
// requests share a log entry.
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

// throttledSlots returns how many of the throttled slots were last used by client c.
func (r *bucket) throttledSlots(c Client) (n int) {
	for _, who := range r.throttled {
		if who == c {
			n++
		}
	}
	return n
}

// shouldThrottle reports whether the tenant is busy while another tenant is quiet, or the client is busy while another
// client of the same tenant is quiet.
func (a *Gate) shouldThrottle(r *bucket, c Client) bool {
	if r.tenant == UnknownTenants {
		return false // unknown tenants have few slots anyway
	}
	return a.active.besideQuiet(r.tenant) && !a.active.isQuiet(r.tenant) ||
		r.clients.besideQuiet(c) && !r.clients.isQuiet(c)
}
