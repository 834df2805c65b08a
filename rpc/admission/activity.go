package admission

import "time"

const (
	// activeFor is the length of a span, the unit of time in which activity is tracked. A tenant or client counts as
	// active for one to two spans after its last request. The span is short because clients do not announce that they are
	// done, and an active tenant reduces the concurrency slots of all others.
	activeFor = 50 * time.Millisecond
	// busySpans is how many activity spans a tenant or client still counts as busy after a burst of requests. Otherwise
	// each short lull would make it count as lightly loaded ("quiet"), which takes concurrency slots away from the
	// others.
	busySpans = 20
	// maxActive limits how many active tenants are tracked, and how many active clients per tenant. Two would be enough
	// to detect contention.
	maxActive = 256
	// maxQuietRequests is the most concurrent checkouts and reads that a tenant or client can have and still count as
	// lightly loaded ("quiet"). The value is half of a tenant's default concurrency limit under contention.
	maxQuietRequests = DefaultInFlightShared / 2
)

// activity tracks which tenants (or which clients of one tenant) have sent requests recently, and which of those are
// quiet. A quiet tenant sends few requests, so it suffers most from the load of others. Gate.mu guards the struct. All
// operations are O(1), except that starting a new span visits up to maxActive entries.
type activity[K comparable] struct {
	of    map[K]*presence
	since time.Time // start of the current span
	quiet int       // number of entries that are lightly loaded
}

// presence is the recent activity of one tenant or client.
type presence struct {
	here bool // seen in the current span
	now  int  // checkouts and reads that are running or queued now
	// asked is the number of further activity spans for which the tenant or client counts as sending checkouts or reads.
	// busy is the number of further spans for which it counts as sending many of them.
	asked, busy int
}

// quiet reports whether the tenant or client sends checkouts or reads, but only a few. A client that sends only
// heartbeats is not quiet, because a few milliseconds of delay do not matter to it.
func (p *presence) quiet() bool { return p.asked > 0 && p.busy == 0 }

// record notes that n checkouts and reads are in flight now.
func (p *presence) record(n int) {
	if p.now = n; n > 0 {
		p.asked = 2 // this span and the next
	}
	if n > maxQuietRequests {
		p.busy = busySpans
	}
}

// markActive records that a tenant or client has sent a request.
func (v *activity[K]) markActive(now time.Time, who K) {
	v.advance(now)
	p := v.of[who]
	if p == nil {
		if len(v.of) >= maxActive {
			return
		}
		if v.of == nil {
			v.of = make(map[K]*presence)
		}
		p = &presence{}
		v.of[who] = p
	}
	p.here = true
}

// advance starts a new activity span if one is due. A tenant or client is dropped after two spans without a request.
func (v *activity[K]) advance(now time.Time) {
	for range min(2, now.Sub(v.since)/activeFor) {
		v.nextSpan(now)
	}
}

func (v *activity[K]) nextSpan(now time.Time) {
	v.since, v.quiet = now, 0
	for who, p := range v.of {
		if !p.here && p.now == 0 {
			delete(v.of, who)
			continue
		}
		p.here, p.asked, p.busy = false, max(0, p.asked-1), max(0, p.busy-1)
		p.record(p.now)
		if p.quiet() {
			v.quiet++
		}
	}
}

// asking records how many checkouts and reads a tenant or client has in flight.
func (v *activity[K]) asking(who K, n int) {
	p := v.of[who]
	if p == nil {
		return
	}
	was := p.quiet()
	p.record(n)
	switch is := p.quiet(); {
	case is && !was:
		v.quiet++
	case was && !is:
		v.quiet--
	}
}

// shared reports whether more than one tenant or client is active.
func (v *activity[K]) shared() bool { return len(v.of) > 1 }

// besideQuiet reports whether any tenant or client other than the given one is lightly loaded.
func (v *activity[K]) besideQuiet(who K) bool {
	others := v.quiet
	if others > 0 && v.isQuiet(who) {
		others--
	}
	return others > 0
}

// isQuiet reports whether the given tenant or client is lightly loaded.
func (v *activity[K]) isQuiet(who K) bool {
	p := v.of[who]
	return p != nil && p.quiet()
}
