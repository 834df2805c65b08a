package admission

import (
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

const (
	// When a busy tenant's request finishes, its concurrency slot stays empty for a short pause. The pause is
	// throttleFactor times as long as the request waited for a CPU. With a smaller factor, the CPUs stay so busy that
	// lightly loaded tenants are delayed. A larger factor slows busy tenants needlessly.
	throttleFactor = 8
	// A pause below minThrottle is too short for a timer and is skipped. maxThrottle caps the pause, so that a queue of
	// 60 requests always drains well before its requests time out.
	minThrottle = 200 * time.Microsecond
	maxThrottle = 50 * time.Millisecond
)

// throttle keeps the concurrency slot of a finished request empty for a short time. Only busy tenants and clients are
// throttled, and only while a lightly loaded one is active. A low concurrency limit is not enough, because clients that
// send requests back to back still keep the CPUs and the garbage collector busy. The resulting CPU load delays the
// requests of lightly loaded tenants and clients.
//
// The pause depends on the CPU load. To estimate how long the request waited for a CPU, throttle subtracts the time of
// two Raft commits from the request's duration. A request normally waits for two commits, because another log entry is
// already in flight when it arrives. There is no pause if the CPUs are idle, if commits are slow, or if
// InFlightBesideQuiet equals InFlightShared. All of a tenant's paused slots reopen at the same time, so that the next
// requests are batched into one log entry.
func (a *Gate) throttle(r *bucket, pass *Pass) {
	slots := a.besideQuiet()
	limits := a.limits.Load()
	if pass.Class == wire.Keeping || slots > limits.InFlightBesideQuiet || slots == limits.InFlightShared || !a.shouldThrottle(r, pass.client) {
		return
	}
	d := min(throttleFactor*(time.Since(pass.admittedAt)-2*a.entryTime()), maxThrottle)
	if d < minThrottle && len(r.throttled) == 0 {
		return
	}
	r.throttled = append(r.throttled, pass.client)
	if len(r.throttled) == 1 {
		time.AfterFunc(d, func() { a.reopen(r) })
	}
	a.metrics.Rests.Inc()
}

// reopen ends the pause of a tenant's concurrency slots and admits queued requests.
func (a *Gate) reopen(r *bucket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r.throttled = r.throttled[:0]
	a.letWaitersIn(r)
}

// throttledSlots returns how many concurrency slots are being kept empty after a request of the given client.
func (r *bucket) throttledSlots(c Client) (n int) {
	for _, who := range r.throttled {
		if who == c {
			n++
		}
	}
	return n
}

// shouldThrottle reports whether a busy tenant or client competes with a lightly loaded one. A client is compared only
// with the other clients of its tenant.
func (a *Gate) shouldThrottle(r *bucket, c Client) bool {
	if r.tenant == UnknownTenants {
		return false // unknown tenants have few slots anyway
	}
	if a.active.besideQuiet(r.tenant) && !a.active.isQuiet(r.tenant) {
		return true
	}
	return r.clients.besideQuiet(c) && !r.clients.isQuiet(c)
}
