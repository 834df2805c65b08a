package plan

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sort"
)

// giveUp is a special value for the pause before a retry, and means that the user never retried.
const giveUp millis = -1

// assumedWork is how long a denied request would have held its seats if no lease in the records has ended.
const assumedWork = hour

// behavior is the recorded behavior of one user or of all users.
type behavior struct {
	works      []work     // of the leases that have ended
	unfinished []work     // of the leases that are still running
	queued     []bool     // for each refused request, whether it joined the queue
	stayed     []bool     // for each refused request, whether it stayed
	pauses     [][]millis // pauses[n] lists how long users waited to retry after failed attempt n, counted from 0
	waits      []try      // checkouts that waited in the queue, shortest wait first
	// The "overlaps" field counts the requests that started while an earlier request still held a seat.
	overlaps  int
	busyUntil millis
}

type habits struct {
	of  []behavior // by person
	all behavior
}

func learnHabits(requests []request, people int) habits {
	h := habits{of: make([]behavior, people)}
	for i := range requests {
		h.of[requests[i].who.person].learn(&requests[i])
		h.all.learn(&requests[i])
	}
	for _, c := range append(slices.Clip(h.of), h.all) {
		slices.SortFunc(c.waits, func(a, b try) int { return cmp.Compare(a.waited, b.waited) })
	}
	return h
}

func (c *behavior) learn(r *request) {
	if r.first().at < c.busyUntil {
		c.overlaps++
	}
	if r.last().served() && !r.final.unpaired {
		w := r.work
		w.length += r.final.earlier
		if r.final.running {
			w.length = max(w.length, assumedWork)
			c.unfinished = append(c.unfinished, w)
		} else {
			c.works = append(c.works, w)
		}
		c.busyUntil = max(c.busyUntil, r.last().end()+r.work.length)
	}
	if !r.first().refused() || r.first().result == deniedByPolicy {
		return
	}
	c.queued = append(c.queued, r.first().queued)
	c.stayed = append(c.stayed, r.stayed())
	for n, t := range r.tries {
		if t.queued {
			c.waits = append(c.waits, t)
		}
		if t.served() {
			break
		}
		pause := giveUp
		if n+1 < len(r.tries) {
			pause = max(0, r.tries[n+1].at-t.end())
		}
		if n == len(c.pauses) {
			c.pauses = append(c.pauses, nil)
		}
		c.pauses[n] = append(c.pauses[n], pause)
	}
}

// These constants give each kind of random decision a different seed.
const (
	forWork = iota
	forQueue
	forPause
	forStay
)

// seededRand returns the random generator for one decision. Every replay gets the same random values, so differences
// between replays come only from the number of seats.
func seededRand(request, try, purpose int) *rand.PCG {
	const spread = 0x9e3779b97f4a7c15 // adjacent seeds would produce correlated first values
	return rand.NewPCG(uint64(request)*spread, uint64(try<<2|purpose)*spread)
}

// draw picks a random element from the first list that is not empty.
func draw[T any](d *rand.PCG, lists ...[]T) (picked T, ok bool) {
	for _, list := range lists {
		if len(list) > 0 {
			return list[d.Uint64()%uint64(len(list))], true
		}
	}
	return picked, false
}

func (h *habits) work(person int, d *rand.PCG) work {
	w, _ := draw(d, h.of[person].works, h.all.works, h.all.unfinished, []work{{length: assumedWork, returned: true}})
	return w
}

// oneAtATime reports whether a user normally holds only one lease at a time. The result is false for a build farm, and
// for a user with too few leases to tell.
func (h *habits) oneAtATime(person int) bool {
	return (h.of[person].overlaps+1)*10 <= len(h.of[person].works)
}

func (h *habits) queues(person int, d *rand.PCG) bool {
	queued, _ := draw(d, h.of[person].queued, h.all.queued)
	return queued
}

// pause returns how long a user waits before retrying after failed attempt n, counted from 0. The result is giveUp if
// the user does not retry.
func (h *habits) pause(person, n int, d *rand.PCG) millis {
	if len(h.all.pauses) == 0 {
		return giveUp
	}
	var own []millis
	if pauses := h.of[person].pauses; n < len(pauses) {
		own = pauses[n]
	}
	pause, _ := draw(d, own, h.all.pauses[min(n, len(h.all.pauses)-1)])
	return pause
}

// patience returns how long a user is willing to wait in the queue. The result is sampled from the recorded waits that
// are longer than the given minimum. If the sampled wait ended with a seat, the user might have waited longer, so the
// method samples again from the longer waits. This procedure is equivalent to sampling from the Kaplan-Meier estimate.
func (h *habits) patience(person int, least millis, d *rand.PCG) millis {
	longer := func(waits []try) []try {
		return waits[sort.Search(len(waits), func(i int) bool { return waits[i].waited > least }):]
	}
	for {
		t, ok := draw(d, longer(h.of[person].waits), longer(h.all.waits))
		switch {
		case !ok:
			return max(least, day)
		case !t.served():
			return t.waited
		}
		least = t.waited
	}
}
