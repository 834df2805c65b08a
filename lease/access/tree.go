package access

import (
	"iter"
	"slices"
)

// tree is an immutable, weight-balanced search tree of tokens. A change copies only the path to one token. A nil tree is
// empty.
type tree struct {
	left, right *tree
	token       *Token
	size        int
}

// order compares two tokens. It returns 0 only if they have the same ID.
type order func(a, b *Token) int

// treeOf returns a tree of the tokens. It sorts the list.
func treeOf(list []*Token, by order) *tree {
	slices.SortFunc(list, by)
	return treeOfSorted(list)
}

func treeOfSorted(list []*Token) *tree {
	if len(list) == 0 {
		return nil
	}
	middle := len(list) / 2
	return node(treeOfSorted(list[:middle]), list[middle], treeOfSorted(list[middle+1:]))
}

func node(left *tree, x *Token, right *tree) *tree {
	return &tree{left: left, right: right, token: x, size: left.len() + 1 + right.len()}
}

func (t *tree) len() int {
	if t == nil {
		return 0
	}
	return t.size
}

// outweighs reports whether t is at least the given number of times as heavy as other.
func (t *tree) outweighs(other *tree, times int) bool { return t.len()+1 >= times*(other.len()+1) }

// balanced is like node, but rotates if one side has become more than three times as heavy as the other.
func balanced(left *tree, x *Token, right *tree) *tree {
	switch {
	case right.len()+1 > 3*(left.len()+1):
		if inner := right.left; inner.outweighs(right.right, 2) {
			return node(node(left, x, inner.left), inner.token, node(inner.right, right.token, right.right))
		}
		return node(node(left, x, right.left), right.token, right.right)
	case left.len()+1 > 3*(right.len()+1):
		if inner := left.right; inner.outweighs(left.left, 2) {
			return node(node(left.left, left.token, inner.left), inner.token, node(inner.right, x, right))
		}
		return node(left.left, left.token, node(left.right, x, right))
	}
	return node(left, x, right)
}

// with adds a token that is not in the tree.
func (t *tree) with(x *Token, by order) *tree {
	switch {
	case t == nil:
		return node(nil, x, nil)
	case by(x, t.token) < 0:
		return balanced(t.left.with(x, by), t.token, t.right)
	}
	return balanced(t.left, t.token, t.right.with(x, by))
}

// without removes a token that is in the tree.
func (t *tree) without(x *Token, by order) *tree {
	switch side := by(x, t.token); {
	case side < 0:
		return balanced(t.left.without(x, by), t.token, t.right)
	case side > 0:
		return balanced(t.left, t.token, t.right.without(x, by))
	case t.right == nil:
		return t.left
	}
	next := t.right.first(anyToken)
	return balanced(t.left, next, t.right.without(next, by))
}

func anyToken(*Token) bool { return true }

// The following methods take a condition that is false up to some token of the order, and true from there on.

// first returns the first token that meets the condition, or nil.
func (t *tree) first(reached func(*Token) bool) (found *Token) {
	for t != nil {
		if reached(t.token) {
			found = t.token
			t = t.left
		} else {
			t = t.right
		}
	}
	return found
}

// before counts the tokens that do not meet the condition.
func (t *tree) before(reached func(*Token) bool) (count int) {
	for t != nil {
		if reached(t.token) {
			t = t.left
		} else {
			count += t.left.len() + 1
			t = t.right
		}
	}
	return count
}

// from returns the tokens that meet the condition, in order.
func (t *tree) from(reached func(*Token) bool) iter.Seq[*Token] {
	return func(yield func(*Token) bool) { t.visit(reached, yield) }
}

func (t *tree) visit(reached, yield func(*Token) bool) bool {
	switch {
	case t == nil:
		return true
	case !reached(t.token):
		return t.right.visit(reached, yield)
	}
	return t.left.visit(reached, yield) && yield(t.token) && t.right.visit(anyToken, yield)
}
