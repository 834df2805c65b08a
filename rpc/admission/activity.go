package admission

import "time"

const (
	// Activity is tracked in short periods called spans, and activeFor is the length of one span. A tenant or client
	// counts as active for one to two spans after its last request. While one tenant is active, the other tenants may
	// run fewer requests at once. Spans are short, so that this restriction ends soon after the tenant stops sending.
	activeFor = 50 * time.Millisecond
	// busySpans is how long a tenant or client still counts as busy after a burst of requests, in units of activeFor.
	// Without this delay, a busy tenant would count as lightly loaded during every short pause, and the other tenants
	// would be throttled for its benefit.
	busySpans = 20
	// maxActive limits how many active tenants are tracked, and how many active clients per tenant. A limit is
	// harmless, because two active tenants are already enough to detect contention.
	maxActive = 256
	// A tenant or client counts as lightly loaded ("quiet") if it has at most maxQuietRequests checkouts and reads in
	// flight. The value is half of the number of requests that a tenant may run at once while other tenants are active.
	maxQuietRequests = DefaultInFlightShared / 2
)

// activity tracks which tenants have sent requests recently, and which of them are lightly loaded ("quiet"). The same
// type also tracks the clients of one tenant. Lightly loaded tenants get extra protection, because they suffer most
// from the load of others. Gate.mu guards the struct. All operations take constant time, except for the periodic
// cleanup, which visits up to maxActive entries.
type activity[K comparable] struct {
	of    map[K]*presence
	since time.Time // start of the current span
	quiet int       // number of entries that are lightly loaded
}

// presence is the recent activity of one tenant or client.
type presence struct {
	here bool // seen in the current span
	now  int  // checkouts and reads that are running or queued now
	// asked and busy are countdowns, in units of activeFor. While asked is positive, the tenant or client counts as
	// sending checkouts or reads. While busy is positive, the tenant or client counts as heavily loaded.
	asked, busy int
}

// quiet reports whether the tenant or client sends checkouts or reads, but only a few. A client that sends only
// heartbeats needs no extra protection, because a few milliseconds of delay do not harm a heartbeat.
func (p *presence) quiet() bool { return p.asked > 0 && p.busy == 0 }

// record notes that n checkouts and reads are in flight now.
func (p *presence) record(n int) {
	p.now = n
	if n > 0 {
		p.asked = 2 // this span and the next
	}
	if n > maxQuietRequests {
		p.busy = busySpans
	}
}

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

// advance starts a new tracking period if the current one is over. A tenant or client is forgotten after two periods
// without a request.
func (v *activity[K]) advance(now time.Time) {
	for range min(2, now.Sub(v.since)/activeFor) {
		v.nextSpan(now)
	}
}

func (v *activity[K]) nextSpan(now time.Time) {
	v.since = now
	v.quiet = 0
	for who, p := range v.of {
		if !p.here && p.now == 0 {
			delete(v.of, who)
			continue
		}
		p.here = false
		p.asked = max(0, p.asked-1)
		p.busy = max(0, p.busy-1)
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
