package lease

import (
	"fmt"
	"hash/maphash"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// A handle is a short number by which people name a lease or a place in the queue. Both have
// theirs from one series, which runs up and begins again late: a number read off a list means the
// same thing or nothing, never somebody else's seat.

const (
	firstHandle = 101
	// lastHandle is where the series begins again: at a hundred checkouts a second a number comes
	// back after more than a day.
	lastHandle = 9_999_999
	// handlesPerUse keeps the series so many times as long as there are leases and places.
	handlesPerUse = 4
	// farHandle bounds the steps over numbers that are in use.
	farHandle = 1 << 10
)

// nextHandle returns the next number of the series that is not in use.
func (b *Book) nextHandle() Handle {
	if !b.corrects(handlesAreOneSeries) {
		return 0
	}
	last := uint64(lastHandle)
	for last < handlesPerUse*uint64(b.liveLeases+b.queue.n) {
		last = 10*last + 9
	}
	length := last - firstHandle + 1
	// What is held for long may have a million numbers in a row. Steps that double get past them
	// soon, and as they are powers of two and the length is odd, they reach every number.
	for step := uint64(1); ; step = min(2*step, farHandle) {
		b.Handles += step
		if h := Handle(firstHandle + (b.Handles-1)%length); b.leaseNamed(h) == 0 && b.queue.named[h] == 0 {
			return h
		}
	}
}

// numberAll gives all leases and places their handles when the series begins. It begins above the
// numbers that listings showed until then: the slots of leases and the tickets of places.
func (b *Book) numberAll() {
	shown := uint64(firstHandle - 1)
	b.eachLease(func(slot uint32, _ *leaseRow) bool {
		shown = max(shown, uint64(slot))
		return true
	})
	b.places.All(func(_ uint32, p **PlaceRecord) bool {
		if *p != nil && (*p).Ticket <= lastHandle { // the series does not come to others for long
			shown = max(shown, (*p).Ticket)
		}
		return true
	})
	b.Handles = max(b.Handles, shown-firstHandle+1)
	b.eachLease(func(slot uint32, _ *leaseRow) bool {
		*b.handles.Edit(b.gen, slot) = b.nextHandle()
		return true
	})
	b.places.All(func(slot uint32, p **PlaceRecord) bool {
		if *p != nil {
			named := **p
			named.Handle = b.nextHandle()
			b.setPlace(slot, named)
		}
		return true
	})
}

// assignHandle gives a new lease its handle.
func (b *Book) assignHandle(slot uint32) {
	if h := b.nextHandle(); h != 0 {
		b.setHandle(slot, h)
	}
}

func (b *Book) setHandle(slot uint32, h Handle) {
	*b.handles.Edit(b.gen, slot) = h
	b.leaseByHandle.Add(b.handleHash(slot), slot, b.handleHash)
}

// freeHandle frees the handle of a lease that ends.
func (b *Book) freeHandle(slot uint32) {
	if h := b.handles.At(slot); h != nil && *h != 0 {
		b.leaseByHandle.Remove(b.handleHash(slot), slot)
		*b.handles.Edit(b.gen, slot) = 0
	}
}

// indexHandles makes leases findable by their handles.
func (b *Book) indexHandles() error {
	b.leaseByHandle = table.NewIndex()
	if !b.corrects(handlesAreOneSeries) {
		return nil
	}
	leases := func(yield func(slot uint32) bool) {
		b.eachLease(func(i uint32, _ *leaseRow) bool { return yield(i) })
	}
	if twins := b.leaseByHandle.Fill(leases, b.handleHash, func(x, y uint32) bool { return b.handleOf(x) == b.handleOf(y) }); len(twins) > 0 {
		return fmt.Errorf("handle %d is that of two leases", b.handleOf(twins[0]))
	}
	return nil
}

// name makes a place findable by its handle, if it has one.
func (q *queueState) name(h Handle, place uint32) {
	if h != 0 {
		q.named[h] = place
	}
}

// handleOf is the handle of a live lease.
func (b *Book) handleOf(slot uint32) Handle {
	if !b.corrects(handlesAreOneSeries) {
		return Handle(slot)
	}
	return *b.handles.At(slot)
}

// leaseNamed finds the lease with a handle; 0 if there is none.
func (b *Book) leaseNamed(h Handle) uint32 {
	if !b.corrects(handlesAreOneSeries) {
		if l := b.leases.At(uint32(h)); l == nil || l.free() {
			return 0
		}
		return uint32(h)
	}
	return b.leaseByHandle.Find(b.hashOf(h), func(slot uint32) bool { return *b.handles.At(slot) == h })
}

func (b *Book) handleHash(slot uint32) uint64 { return b.hashOf(*b.handles.At(slot)) }

func (b *Book) hashOf(h Handle) uint64 { return maphash.Comparable(b.leaseByHandle.Seed(), h) }

// PlaceNamed gives the place in the queue of a tenant ("" = any) with a handle.
func (b *Book) PlaceNamed(tenant string, h Handle) (Place, bool) {
	slot := b.queue.named[h]
	if slot == 0 || b.placeAt(slot).Cancelled || tenant != "" && tenant != b.owner(b.placeAt(slot).Session).tenant() {
		return Place{}, false
	}
	return b.showPlace(slot), true
}
