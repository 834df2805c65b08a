package table

import "hash/maphash"

// Groups holds a list of items for each name, sorted by name. A copy of the struct is an independent snapshot. The lists
// are shared with snapshots, so replace them instead of modifying their contents.
//
// It is a treap with immutable nodes, so a change copies O(log n) nodes for n names.
type Groups[T any] struct {
	root *group[T]
	size int
}

type group[T any] struct {
	name        string
	items       []T
	priority    uint64 // at least that of the children
	left, right *group[T]
}

// groupSeed keeps callers from choosing names that unbalance a tree. No result depends on the shape of a tree.
var groupSeed = maphash.MakeSeed()

// Len is the number of items in all lists.
func (g Groups[T]) Len() int { return g.size }

// Of returns the list of a name.
func (g Groups[T]) Of(name string) []T {
	for n := g.root; n != nil; {
		switch {
		case name == n.name:
			return n.items
		case name < n.name:
			n = n.left
		default:
			n = n.right
		}
	}
	return nil
}

// Last returns the last item of the last list, or the zero value if there is none.
func (g Groups[T]) Last() (item T) {
	for n := g.root; n != nil; n = n.right {
		item = n.items[len(n.items)-1]
	}
	return item
}

// Set replaces the list of a name. An empty list removes the name.
func (g *Groups[T]) Set(name string, items []T) {
	less, old, greater := g.root.split(name)
	if len(items) > 0 {
		less = less.join(&group[T]{name: name, items: items, priority: maphash.String(groupSeed, name)})
	}
	g.root = less.join(greater)
	g.size += len(items) - len(old)
}

// All calls yield for the items of all lists, in order, until yield returns false.
func (g Groups[T]) All(yield func(item T) bool) { g.root.walk(yield) }

// Differs reports whether the function differ is true for the two lists of any name. The function must be symmetric, and
// false for equal lists. The comparison skips the parts that two snapshots share.
func (g Groups[T]) Differs(other Groups[T], differ func(a, b []T) bool) bool {
	return g.root.differs(other.root, differ)
}

// split returns the groups before a name, the list of that name, and the groups after it.
func (n *group[T]) split(name string) (less *group[T], items []T, greater *group[T]) {
	if n == nil {
		return nil, nil, nil
	}
	if name == n.name {
		return n.left, n.items, n.right
	}
	own := *n
	if name < n.name {
		less, items, own.left = n.left.split(name)
		return less, items, &own
	}
	own.right, items, greater = n.right.split(name)
	return &own, items, greater
}

// join combines two trees. All names of the receiver must come first.
func (n *group[T]) join(greater *group[T]) *group[T] {
	switch {
	case n == nil:
		return greater
	case greater == nil:
		return n
	case n.priority > greater.priority:
		own := *n
		own.right = n.right.join(greater)
		return &own
	}
	own := *greater
	own.left = n.join(greater.left)
	return &own
}

func (n *group[T]) walk(yield func(item T) bool) bool {
	if n == nil {
		return true
	}
	if !n.left.walk(yield) {
		return false
	}
	for _, item := range n.items {
		if !yield(item) {
			return false
		}
	}
	return n.right.walk(yield)
}

func (n *group[T]) differs(other *group[T], differ func(a, b []T) bool) bool {
	if n == other {
		return false
	}
	if n == nil || other != nil && other.priority > n.priority {
		n, other = other, n
	}
	less, items, greater := other.split(n.name)
	return differ(n.items, items) || n.left.differs(less, differ) || n.right.differs(greater, differ)
}
