package lease

import "time"

// Instant is a reading of a client's monotonic clock, in nanoseconds since an arbitrary start. The clock keeps counting
// while the machine is suspended. An Instant is unrelated to cluster time.
type Instant int64

// Add returns t+d.
func (t Instant) Add(d time.Duration) Instant { return t + Instant(d) }

// Sub returns the duration t-u.
func (t Instant) Sub(u Instant) time.Duration { return time.Duration(t - u) }

// MarginParts sets the safety margin for clock drift. The leader and the client each slow their clocks by one
// part in 500 (0.2%). A quartz clock drifts by less than 0.02%, and a slewing NTP daemon by less than 0.05%.
// The margin costs 0.24 s of a two-minute lease.
const MarginParts = 500

// Shorten subtracts the clock drift margin from d, rounding the result down.
func Shorten(d time.Duration) time.Duration { return d - (d+MarginParts-1)/MarginParts }

// Belief tracks how long a client may assume that it still holds a lease. The client counts the TTL from the moment it
// sent the request, and allows for clock drift. The client therefore stops using a seat before the cluster can give the
// seat to someone else. The zero Belief is in the state Gone.
type Belief struct {
	active, grace Instant
	confirmed     bool
	over          bool
}

// Confirm records a response from the cluster. The arguments are the time at which the request was sent, the time left
// until the lease's deadline, and the grace period. Confirm keeps the later expiry, so responses may arrive in any
// order. Confirm ignores a response that reports no time left, because that response does not show how much of the
// grace period remains. Confirm has no effect after End.
func (b *Belief) Confirm(sent Instant, remaining, grace time.Duration) {
	if b.over || remaining <= 0 {
		return
	}
	active := sent.Add(Shorten(remaining))
	end := sent.Add(Shorten(remaining + max(grace, 0)))
	if !b.confirmed {
		b.active = active
		b.grace = end
		b.confirmed = true
		return
	}
	b.active = max(b.active, active)
	b.grace = max(b.grace, end)
}

// End marks the lease as permanently Gone. Call it when the cluster reports the lease as lost, or when the
// client releases it.
func (b *Belief) End() { b.over = true }

// Ended reports whether End has been called.
func (b Belief) Ended() bool { return b.over }

// State returns the state of the lease at the time now: Active, Expiring (the application may keep working) or
// Gone.
func (b Belief) State(now Instant) State {
	switch {
	case b.over || !b.confirmed || now >= b.grace:
		return Gone
	case now < b.active:
		return Active
	}
	return Expiring
}

// Remaining returns how much longer the lease may be used at the time now, including the grace period.
func (b Belief) Remaining(now Instant) time.Duration {
	if b.State(now) == Gone {
		return 0
	}
	return b.grace.Sub(now)
}

// NextChange returns the time at which State will change unless the lease is renewed. ok is false if the lease
// is already Gone.
func (b Belief) NextChange(now Instant) (at Instant, ok bool) {
	switch b.State(now) {
	case Active:
		return min(b.active, b.grace), true
	case Expiring:
		return b.grace, true
	}
	return 0, false
}
