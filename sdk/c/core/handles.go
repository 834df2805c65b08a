package main

import (
	"sync"
	"sync/atomic"
)

// handle names a session or a seat to C. None is used twice, so a stale one, or one of the other
// kind, finds nothing.
type handle uint64

var lastHandle atomic.Uint64

func newHandle() handle { return handle(lastHandle.Add(1)) }

type table[T any] struct{ entries sync.Map }

// An entry stays until its closing has ended, so that a second close can wait for the first.
var (
	sessions table[session]
	seats    table[seat]
)

func (t *table[T]) add(id handle, entry *T) { t.entries.Store(id, entry) }

func (t *table[T]) remove(id handle) { t.entries.Delete(id) }

func (t *table[T]) find(id handle) *T {
	found, _ := t.entries.Load(id)
	entry, _ := found.(*T)
	return entry
}

func (t *table[T]) all(yield func(*T) bool) {
	t.entries.Range(func(_, entry any) bool { return yield(entry.(*T)) })
}
