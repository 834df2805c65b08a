package plan

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sort"
)

// giveUp stands among pauses for a refusal after which no try came.
const giveUp millis = -1

// conduct is what the records show of one person, or of all.
type conduct struct {
	works  []work
	queued []bool     // of each refused request
	pauses [][]millis // after the first failed try of a request, the second, and so on
	waits  []try      // in the queue, shortest first
	// overlaps counts the requests that began before busyUntil, while an earlier one held a seat.
	overlaps  int
	busyUntil millis
}

type habits struct {
	of  []conduct // by person
	all conduct
}

func learnHabits(requests []request, people int) habits {
	h := habits{of: make([]conduct, people)}
	for i := range requests {
		h.of[requests[i].person].learn(&requests[i])
		h.all.learn(&requests[i])
	}
	for _, c := range append(slices.Clip(h.of), h.all) {
		slices.SortFunc(c.waits, func(a, b try) int { return cmp.Compare(a.waited, b.waited) })
	}
	return h
}

func (c *conduct) learn(r *request) {
	if r.first().at < c.busyUntil {
		c.overlaps++
	}
	if r.last().served() {
		c.works = append(c.works, r.work)
		c.busyUntil = max(c.busyUntil, r.last().end()+r.work.length)
	}
	if !r.first().refused() || byPolicy(r.first().reason) {
		return
	}
	c.queued = append(c.queued, r.first().queued)
	for n, t := range r.tries {
		if t.queued {
			c.waits = append(c.waits, t)
		}
		if t.served() {
			break
		}
		pause := giveUp
		if n+1 < len(r.tries) {
			pause = r.tries[n+1].at - t.end()
		}
		if n == len(c.pauses) {
			c.pauses = append(c.pauses, nil)
		}
		c.pauses[n] = append(c.pauses[n], pause)
	}
}

// What dice are thrown for.
const (
	forWork = iota
	forQueue
	forPause
)

// dice fall alike for one question in every replay, so that two counts differ by their seats only.
func dice(request, try, purpose int) *rand.PCG {
	const spread = 0x9e3779b97f4a7c15 // neighbouring seeds begin with related numbers
	return rand.NewPCG(uint64(request)*spread, uint64(try<<2|purpose)*spread)
}

// draw picks from the first list that is not empty.
func draw[T any](d *rand.PCG, lists ...[]T) (picked T, ok bool) {
	for _, list := range lists {
		if len(list) > 0 {
			return list[d.Uint64()%uint64(len(list))], true
		}
	}
	return picked, false
}

func (h *habits) work(person int, d *rand.PCG) work {
	w, _ := draw(d, h.of[person].works, h.all.works)
	return w
}

// oneAtATime reports whether a person hardly ever asks while holding a seat, unlike a build farm.
func (h *habits) oneAtATime(person int) bool {
	return h.of[person].overlaps*10 < len(h.of[person].works)
}

func (h *habits) queues(person int, d *rand.PCG) bool {
	queued, _ := draw(d, h.of[person].queued, h.all.queued)
	return queued
}

// pause is how long after its failed try n a request tries again, or giveUp.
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

// patience is how long a request stays in the queue that is known to stay at least so long. A wait
// that was served gives only a lower bound, so the draw goes on among the longer ones: this samples
// the Kaplan-Meier estimate.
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
