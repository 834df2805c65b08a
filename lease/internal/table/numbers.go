package table

import "slices"

// Numbers allocates the lowest free number, starting at 1. The result depends only on which numbers are taken, not on
// the order of earlier calls. A ledger restored from a snapshot therefore allocates the same numbers as the original
// ledger.
type Numbers[S Slot] struct {
	next S   // this number and all higher ones are free; the zero value is treated as 1
	free []S // a min-heap of free numbers below next
}

// Take returns the lowest free number and marks it as taken.
func (n *Numbers[S]) Take() S {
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
func (n *Numbers[S]) Put(x S) {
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

// SetAside arranges for the next calls of Take to return the wanted numbers, if they are free. To do so, SetAside
// temporarily takes all other free numbers below the highest wanted number. It returns the numbers that it took, and
// the caller must free them again with Put.
func (n *Numbers[S]) SetAside(wanted []S) (others []S) {
	var mine []S
	for most := slices.Max(append([]S{0}, wanted...)); ; {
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

// MarkTaken rebuilds the set when loading a snapshot. Call it for each taken number in ascending order. Numbers
// that are skipped become free.
func (n *Numbers[S]) MarkTaken(x S) {
	for n.next = max(n.next, 1); n.next < x; n.next++ {
		n.free = append(n.free, n.next) // an ascending slice is a valid min-heap
	}
	n.next = x + 1
}

// Unused reports whether no number was ever taken.
func (n *Numbers[S]) Unused() bool { return n.next == 0 }
