package table

import "slices"

// Numbers hands out the lowest free number, from 1. Which number comes next depends
// only on which are taken, never on the order of what happened, so a Book restored
// from a snapshot chooses as the original does.
type Numbers struct {
	next uint32   // all numbers from here on are free; 0 means 1
	free []uint32 // a min-heap of free numbers below next
}

// Take returns the lowest free number and marks it as taken.
func (n *Numbers) Take() uint32 {
	if n.next == 0 {
		n.next = 1
	}
	if len(n.free) == 0 {
		n.next++
		return n.next - 1
	}
	low := n.free[0]
	last := len(n.free) - 1
	n.free[0] = n.free[last]
	n.free = n.free[:last]
	for i := 0; ; {
		c := 2*i + 1
		if c >= last {
			break
		}
		if c+1 < last && n.free[c+1] < n.free[c] {
			c++
		}
		if n.free[i] <= n.free[c] {
			break
		}
		n.free[i], n.free[c] = n.free[c], n.free[i]
		i = c
	}
	return low
}

// Put frees a number.
func (n *Numbers) Put(x uint32) {
	n.free = append(n.free, x)
	for i := len(n.free) - 1; i > 0; {
		up := (i - 1) / 2
		if n.free[up] <= n.free[i] {
			break
		}
		n.free[up], n.free[i] = n.free[i], n.free[up]
		i = up
	}
}

// SetAside takes the free numbers that would come before the wanted ones or between them, so
// that these come next, as far as they are free. The caller puts them back.
func (n *Numbers) SetAside(wanted []uint32) (others []uint32) {
	var mine []uint32
	for most := slices.Max(append([]uint32{0}, wanted...)); ; {
		x := n.Take()
		if slices.Contains(wanted, x) {
			mine = append(mine, x)
		} else {
			others = append(others, x)
		}
		if x >= most {
			break
		}
	}
	for _, x := range mine {
		n.Put(x)
	}
	return others
}

// MarkTaken rebuilds the set. It is called for each taken number in ascending order; those that are
// skipped are free.
func (n *Numbers) MarkTaken(x uint32) {
	for n.next = max(n.next, 1); n.next < x; n.next++ {
		n.free = append(n.free, n.next) // ascending is a heap
	}
	n.next = x + 1
}

// Unused reports whether no number was ever taken.
func (n *Numbers) Unused() bool { return n.next == 0 }
