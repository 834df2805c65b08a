package main

import (
	"sync"
	"sync/atomic"
)

// A handle identifies a session or a seat in the C API. Handles are never reused, so looking up a closed session or
// seat finds nothing. Sessions and seats never share a handle, so a seat cannot be mistaken for a session.
type handle uint64

var lastHandle atomic.Uint64

func newHandle() handle { return handle(lastHandle.Add(1)) }

type table[T any] struct{ entries sync.Map }

// A session or seat stays in its table until closing has finished, so that a second call to close it can wait for the
// first.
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
