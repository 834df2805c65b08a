package lease

import (
	"fmt"
	"hash/maphash"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// A handle is a short number that people use to refer to a lease or a queue entry. Leases and queue entries take their
// handles from one increasing sequence, which wraps around only after a long time. A handle copied from a recent
// listing may have become invalid, but will not refer to someone else's lease.

// Handle is a short decimal number that people use to refer to a live lease or a queue entry. Handles are
// unique among live leases and queue entries, and a freed handle is not reused for a long time.
type Handle uint32

const (
	firstHandle = 101
	// lastHandle is where the sequence wraps around. At 100 checkouts per second, the sequence lasts more than a day.
	lastHandle = 9_999_999
	// handlesPerUse keeps most handles free. The sequence grows so that it has at least this many handles for each live
	// lease or queue entry.
	handlesPerUse = 4
	// maxHandleStep is the largest step that next takes to skip handles that are in use.
	maxHandleStep = 1 << 10
)

// numbering gives handles to leases and queue entries.
type numbering interface {
	next(ld *Ledger) Handle
	handleOf(ld *Ledger, slot leaseSlot) Handle
	find(ld *Ledger, h Handle) leaseSlot
	fillIndex(ld *Ledger) error
	// mayStore reports whether a snapshot may contain a handle for a lease or queue entry.
	mayStore(h Handle) bool
}

// sequentialHandles takes all handles from one sequence.
type sequentialHandles struct{}

func (sequentialHandles) mayStore(h Handle) bool { return h != 0 }

// next returns the next unused handle in the sequence.
func (s sequentialHandles) next(ld *Ledger) Handle {
	last := uint64(lastHandle)
	for last < handlesPerUse*uint64(ld.leaseIndex.liveCount()+ld.queue.len()) {
		last = 10*last + 9
	}
	length := last - firstHandle + 1
	// Long-lived leases may occupy a million consecutive handles, so the search doubles its step size to get past them
	// quickly. The steps are powers of two and the length of the sequence is odd, so the loop can reach every handle.
	for step := uint64(1); ; step = min(2*step, maxHandleStep) {
		ld.Handles += step
		if h := Handle(firstHandle + (ld.Handles-1)%length); s.find(ld, h) == 0 && ld.queue.withHandle(h) == 0 {
			return h
		}
	}
}

func (ld *Ledger) assignHandle(slot leaseSlot) {
	if h := ld.numbering.next(ld); h != 0 {
		ld.setHandle(slot, h)
	}
}

func (ld *Ledger) setHandle(slot leaseSlot, h Handle) {
	*ld.handles.Edit(ld.gen, slot) = h
	ld.handleIndex.Add(ld.handleHash(slot), slot, ld.handleHash)
}

func (ld *Ledger) freeHandle(slot leaseSlot) {
	if h := ld.handles.At(slot); h != nil && *h != 0 {
		ld.handleIndex.Remove(ld.handleHash(slot), slot)
		*ld.handles.Edit(ld.gen, slot) = 0
	}
}

func (ld *Ledger) indexHandles() error {
	ld.handleIndex = table.NewIndex[leaseSlot]()
	return ld.numbering.fillIndex(ld)
}

func (sequentialHandles) fillIndex(ld *Ledger) error {
	leases := func(yield func(slot leaseSlot) bool) {
		ld.eachLease(func(i leaseSlot, _ *leaseRow) bool { return yield(i) })
	}
	sameHandle := func(x, y leaseSlot) bool { return ld.handleOf(x) == ld.handleOf(y) }
	if duplicates := ld.handleIndex.Fill(leases, ld.handleHash, sameHandle); len(duplicates) > 0 {
		return fmt.Errorf("two leases have the handle %d", ld.handleOf(duplicates[0]))
	}
	return nil
}

func (ld *Ledger) handleOf(slot leaseSlot) Handle { return ld.numbering.handleOf(ld, slot) }

func (sequentialHandles) handleOf(ld *Ledger, slot leaseSlot) Handle { return *ld.handles.At(slot) }

// leaseByHandle returns the slot of the lease with the given handle, or 0 if there is none.
func (ld *Ledger) leaseByHandle(h Handle) leaseSlot { return ld.numbering.find(ld, h) }

func (sequentialHandles) find(ld *Ledger, h Handle) leaseSlot {
	return ld.handleIndex.Find(ld.hashOf(h), func(slot leaseSlot) bool { return *ld.handles.At(slot) == h })
}

func (ld *Ledger) handleHash(slot leaseSlot) uint64 { return ld.hashOf(*ld.handles.At(slot)) }
func (ld *Ledger) hashOf(h Handle) uint64           { return maphash.Comparable(ld.handleIndex.Seed(), h) }
