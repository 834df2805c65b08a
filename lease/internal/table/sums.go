package table

// Sums adds up amounts by key, for example the number of seats that become free at each time. Add and After take O(log
// n) time. The zero value is empty.
//
// Sums is a treap (a randomized search tree). Node priorities are hashes of the keys, so no random numbers are needed.
type Sums[K ~int64] struct{ root *sumNode[K] }

type sumNode[K ~int64] struct {
	key         K
	amount, sum int // sum includes both subtrees
	left, right *sumNode[K]
}

// Add changes the amount at a key by n, which may be negative.
func (s *Sums[K]) Add(key K, n int) {
	lower, equal, higher := s.root.split(key)
	if equal == nil {
		equal = &sumNode[K]{key: key}
	}
	equal.amount += n
	if equal.amount != 0 {
		lower = lower.merge(equal.with(nil, nil))
	}
	s.root = lower.merge(higher)
}

// After returns the sum of the amounts whose keys are greater than the given
// key.
func (s *Sums[K]) After(key K) (sum int) {
	for n := s.root; n != nil; {
		if n.key > key {
			sum += n.amount + n.right.total()
			n = n.left
		} else {
			n = n.right
		}
	}
	return sum
}

// Equal reports whether two Sums have the same amount at every key.
func (s *Sums[K]) Equal(other *Sums[K]) bool { return s.root.equal(other.root) }

func (n *sumNode[K]) equal(o *sumNode[K]) bool {
	if n == nil || o == nil {
		return n == o
	}
	return n.key == o.key && n.amount == o.amount && n.left.equal(o.left) && n.right.equal(o.right)
}

func (n *sumNode[K]) total() int {
	if n == nil {
		return 0
	}
	return n.sum
}

func (n *sumNode[K]) with(left, right *sumNode[K]) *sumNode[K] {
	n.left, n.right = left, right
	n.sum = n.amount + left.total() + right.total()
	return n
}

// priority maps different keys to different values, so two trees with the same contents always have the same shape.
func (n *sumNode[K]) priority() uint64 {
	x := uint64(n.key) * 0x9e3779b97f4a7c15
	return (x ^ x>>32) * 0xbf58476d1ce4e5b9
}

func (n *sumNode[K]) split(key K) (lower, equal, higher *sumNode[K]) {
	switch {
	case n == nil:
		return nil, nil, nil
	case key < n.key:
		lower, equal, higher = n.left.split(key)
		return lower, equal, n.with(higher, n.right)
	case key > n.key:
		lower, equal, higher = n.right.split(key)
		return n.with(n.left, lower), equal, higher
	}
	return n.left, n, n.right
}

// merge joins two trees. All keys in the receiver must be lower than those in
// the argument.
func (n *sumNode[K]) merge(higher *sumNode[K]) *sumNode[K] {
	switch {
	case n == nil:
		return higher
	case higher == nil:
		return n
	case n.priority() > higher.priority():
		return n.with(n.left, n.right.merge(higher))
	}
	return higher.with(n.merge(higher.left), higher.right)
}
