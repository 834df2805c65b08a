package admission

import "time"

const (
	// activeFor is how long a tenant, or a client of one, counts as active after its last request, and
	// up to once more after that. Nobody says goodbye, and whoever is still counted costs the others
	// their places; one that asks more often than that is there without a break.
	activeFor = 50 * time.Millisecond
	// busySpans is for how many spans of activeFor one that asked for much is not quiet while it stays:
	// a busy tenant has lulls, and each would cost the others their places.
	busySpans = 20
	// maxActive bounds the tenants that are remembered as active, and the clients of one; for "is
	// there another" two would do.
	maxActive = 256
	// maxQuietAsks is what a quiet tenant or client asks for at once, at most: half of what one of
	// many tenants that are active may have.
	maxQuietAsks = DefaultInFlightShared / 2
)

// activity knows which tenants (or which clients of one tenant) asked for something lately, and
// whether one of them is quiet: it asks for little, so it is the one whom the others' haste would
// make wait. It belongs to admission's lock. All is O(1) but the turn of a span, which looks at
// maxActive at most.
type activity[K comparable] struct {
	of    map[K]*presence
	since time.Time // when this span of activeFor began
	quiet int       // of them are
}

// presence is what is known of one that is active.
type presence struct {
	here bool // seen in this span
	now  int  // asking or reading at this moment, inside and waiting
	// asked and busy are for how many more spans it counts as asking, and as asking for much.
	asked, busy int
}

// quiet says that it asks, and for little. One that only keeps what it has does not mind
// milliseconds.
func (p *presence) quiet() bool { return p.asked > 0 && p.busy == 0 }

// record notes that n of its requests ask or read at this moment.
func (p *presence) record(n int) {
	if p.now = n; n > 0 {
		p.asked = 2 // this span and the next
	}
	if n > maxQuietAsks {
		p.busy = busySpans
	}
}

// markActive notes that one is active.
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

// advance lets time pass: after two spans without a request one is gone.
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

// asking notes how many requests of one ask or read at this moment.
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

// shared says that more than one is active.
func (v *activity[K]) shared() bool { return len(v.of) > 1 }

// besideQuiet reports whether any other one is quiet.
func (v *activity[K]) besideQuiet(who K) bool {
	others := v.quiet
	if others > 0 && v.isQuiet(who) {
		others--
	}
	return others > 0
}

// isQuiet reports whether this one is quiet.
func (v *activity[K]) isQuiet(who K) bool {
	p := v.of[who]
	return p != nil && p.quiet()
}
