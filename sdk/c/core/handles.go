package main

import (
	"sync"
	"sync/atomic"
)

// handle identifies a session or a seat in the C API. Handles are never reused, so looking up a stale handle,
// or a seat's handle as a session, finds nothing.
type handle uint64

var lastHandle atomic.Uint64

func newHandle() handle { return handle(lastHandle.Add(1)) }

type table[T any] struct{ entries sync.Map }

// An entry stays in its table until it has finished closing, so that a second close can wait for the first.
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
