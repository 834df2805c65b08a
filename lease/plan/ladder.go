package plan

import (
	"container/heap"
	"slices"
)

// ladder is an unlimited pool that numbers its seats from 1, and always hands out the lowest free ones.
//
// If a request gets seat n, all lower seats are taken by requests that a pool of n-1 seats would have served too. That pool
// would therefore have refused the request, and every larger pool would have served it. One pass over the requests thus
// answers the question for all pool sizes. The answer is exact if each request is for one seat and leaves when it is refused.
type ladder struct {
	inUse  int
	top    int           // the highest seat that has ever been handed out
	free   seatHeap      // the free seats up to top
	held   [][]seatRange // has an entry for each owner
	owners []int         // those who hold seats, and some who no longer do
}

// seatRange is the seats after "below", up to and including "top".
type seatRange struct{ below, top int }

func (r seatRange) size() int { return r.top - r.below }

type seatHeap []seatRange

func (h seatHeap) Len() int           { return len(h) }
func (h seatHeap) Less(i, j int) bool { return h[i].below < h[j].below }
func (h seatHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *seatHeap) Push(r any)        { *h = append(*h, r.(seatRange)) }
func (h *seatHeap) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil // the caller has already read the range
}

// take hands out seats to an owner, and returns the highest of them.
func (l *ladder) take(owner, count int) (highest int) {
	l.inUse += count
	held := l.held[owner]
	for count > 0 {
		if len(l.free) == 0 {
			l.free = append(l.free, seatRange{l.top, l.top + count})
			l.top += count
		}
		r := l.free[0]
		r.top = min(r.top, r.below+count)
		l.free[0].below = r.top
		if l.free[0].size() == 0 {
			heap.Pop(&l.free)
		}
		if n := len(held); n > 0 && held[n-1].top == r.below {
			held[n-1].top = r.top
		} else {
			held = append(held, r)
		}
		count -= r.size()
		highest = r.top
	}
	l.owners = append(l.owners, owner)
	l.held[owner] = held
	return highest
}

// release frees seats of an owner. If the owner has too few, the rest comes from the owner of the highest seat. That happens
// when another lease moves to the reserved seat that the owner had.
func (l *ladder) release(owner, count int) {
	l.inUse -= count
	for count > 0 {
		if len(l.held[owner]) == 0 {
			owner = l.highestOwner()
		}
		held := l.held[owner]
		last := &held[len(held)-1]
		r := seatRange{max(last.below, last.top-count), last.top}
		last.top = r.below
		count -= r.size()
		l.free = append(l.free, r)
		heap.Fix(&l.free, len(l.free)-1) // Push would allocate
		if last.size() == 0 {
			l.held[owner] = held[:len(held)-1]
		}
	}
}

func (l *ladder) highestOwner() (owner int) {
	l.owners = slices.DeleteFunc(l.owners, func(owner int) bool { return len(l.held[owner]) == 0 })
	highest := 0
	for _, candidate := range l.owners {
		held := l.held[candidate]
		if top := held[len(held)-1].top; top > highest {
			owner = candidate
			highest = top
		}
	}
	return owner
}
