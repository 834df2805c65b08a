package lease

import (
	"fmt"
	"hash/maphash"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// A handle is a short number that people use to refer to a lease or a queue entry. Leases and queue entries take their
// handles from one increasing sequence, which wraps around only after a long time. A handle copied from a recent
// listing may have become invalid, but will not refer to someone else's lease.

const (
	firstHandle = 101
	// lastHandle is where the sequence wraps around. At 100 checkouts per second, the sequence lasts more than a day.
	lastHandle = 9_999_999
	// handlesPerUse keeps most handles free. The sequence grows so that it has at least this many handles for each live
	// lease or queue entry.
	handlesPerUse = 4
	// maxHandleStep is the largest step that nextHandle takes to skip handles that are in use.
	maxHandleStep = 1 << 10
)

// nextHandle returns the next unused handle in the sequence.
func (b *Ledger) nextHandle() Handle {
	if !b.corrects(handleSequence) {
		return 0
	}
	last := uint64(lastHandle)
	for last < handlesPerUse*uint64(b.liveLeases+b.queue.n) {
		last = 10*last + 9
	}
	length := last - firstHandle + 1
	// Long-lived leases may occupy a million consecutive handles, so the search doubles its step size to get past them
	// quickly. The steps are powers of two and the length of the sequence is odd, so the loop can reach every handle.
	for step := uint64(1); ; step = min(2*step, maxHandleStep) {
		b.Handles += step
		if h := Handle(firstHandle + (b.Handles-1)%length); b.leaseNamed(h) == 0 && b.queue.named[h] == 0 {
			return h
		}
	}
}

// assignAllHandles assigns handles to all leases and queue entries when the cluster upgrades to log version 2. Before
// the upgrade, listings showed other numbers (lease slots and queue tickets). The new handles start above those numbers
// to avoid confusion.
func (b *Ledger) assignAllHandles() {
	shown := uint64(firstHandle - 1)
	b.eachLease(func(slot uint32, _ *leaseRow) bool {
		shown = max(shown, uint64(slot))
		return true
	})
	b.places.All(func(_ uint32, p **QueueRecord) bool {
		if *p != nil && (*p).Ticket <= lastHandle { // the sequence will not reach higher tickets for a long time
			shown = max(shown, (*p).Ticket)
		}
		return true
	})
	b.Handles = max(b.Handles, shown-firstHandle+1)
	b.eachLease(func(slot uint32, _ *leaseRow) bool {
		*b.handles.Edit(b.gen, slot) = b.nextHandle()
		return true
	})
	b.places.All(func(slot uint32, p **QueueRecord) bool {
		if *p != nil {
			named := **p
			named.Handle = b.nextHandle()
			b.setPlace(slot, named)
		}
		return true
	})
}

func (b *Ledger) assignHandle(slot uint32) {
	if h := b.nextHandle(); h != 0 {
		b.setHandle(slot, h)
	}
}

func (b *Ledger) setHandle(slot uint32, h Handle) {
	*b.handles.Edit(b.gen, slot) = h
	b.leaseByHandle.Add(b.handleHash(slot), slot, b.handleHash)
}

func (b *Ledger) freeHandle(slot uint32) {
	if h := b.handles.At(slot); h != nil && *h != 0 {
		b.leaseByHandle.Remove(b.handleHash(slot), slot)
		*b.handles.Edit(b.gen, slot) = 0
	}
}

func (b *Ledger) indexHandles() error {
	b.leaseByHandle = table.NewIndex()
	if !b.corrects(handleSequence) {
		return nil
	}
	leases := func(yield func(slot uint32) bool) {
		b.eachLease(func(i uint32, _ *leaseRow) bool { return yield(i) })
	}
	if duplicates := b.leaseByHandle.Fill(leases, b.handleHash, func(x, y uint32) bool { return b.handleOf(x) == b.handleOf(y) }); len(duplicates) > 0 {
		return fmt.Errorf("two leases have the handle %d", b.handleOf(duplicates[0]))
	}
	return nil
}

// name adds a queue entry to the index by handle, if it has a handle.
func (q *queueState) name(h Handle, place uint32) {
	if h != 0 {
		q.named[h] = place
	}
}

func (b *Ledger) handleOf(slot uint32) Handle {
	if !b.corrects(handleSequence) {
		return Handle(slot)
	}
	return *b.handles.At(slot)
}

// leaseNamed returns the slot of the lease with the given handle, or 0 if there is none.
func (b *Ledger) leaseNamed(h Handle) uint32 {
	if !b.corrects(handleSequence) {
		if l := b.leases.At(uint32(h)); l == nil || l.free() {
			return 0
		}
		return uint32(h)
	}
	return b.leaseByHandle.Find(b.hashOf(h), func(slot uint32) bool { return *b.handles.At(slot) == h })
}

func (b *Ledger) handleHash(slot uint32) uint64 { return b.hashOf(*b.handles.At(slot)) }

func (b *Ledger) hashOf(h Handle) uint64 { return maphash.Comparable(b.leaseByHandle.Seed(), h) }

// QueueEntryByHandle returns the tenant's queue entry with the given handle. An empty tenant matches any tenant.
func (b *Ledger) QueueEntryByHandle(tenant string, h Handle) (QueueEntry, bool) {
	slot := b.queue.named[h]
	if slot == 0 || b.placeAt(slot).Cancelled || tenant != "" && tenant != b.owner(b.placeAt(slot).Session).tenant() {
		return QueueEntry{}, false
	}
	return b.showPlace(slot), true
}
