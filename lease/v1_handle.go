package lease

// slotHandlesV1 implements numbering in log version 1. A lease's handle is its slot, and a queue entry has none.
type slotHandlesV1 struct{}

func (slotHandlesV1) next(*Ledger) Handle                       { return 0 }
func (slotHandlesV1) handleOf(_ *Ledger, slot leaseSlot) Handle { return Handle(slot) }
func (slotHandlesV1) fillIndex(*Ledger) error                   { return nil }
func (slotHandlesV1) mayStore(h Handle) bool                    { return h == 0 }

func (slotHandlesV1) find(ld *Ledger, h Handle) leaseSlot {
	if l := ld.leases.At(leaseSlot(h)); l == nil || l.free() {
		return 0
	}
	return leaseSlot(h)
}

// assignAllHandles assigns handles to all leases and queue entries when the cluster upgrades to log version 2. Before
// the upgrade, listings showed other numbers (lease slots and queue tickets). The new handles start above those numbers
// to avoid confusion.
func (ld *Ledger) assignAllHandles() {
	shown := uint64(firstHandle - 1)
	ld.eachLease(func(slot leaseSlot, _ *leaseRow) bool {
		shown = max(shown, uint64(slot))
		return true
	})
	ld.entries.All(func(_ entrySlot, p **QueueRecord) bool {
		if *p != nil && (*p).Ticket <= lastHandle { // the sequence will not reach higher tickets for a long time
			shown = max(shown, (*p).Ticket)
		}
		return true
	})
	ld.Handles = max(ld.Handles, shown-firstHandle+1)
	ld.eachLease(func(slot leaseSlot, _ *leaseRow) bool {
		*ld.handles.Edit(ld.gen, slot) = sequentialHandles{}.next(ld)
		return true
	})
	ld.entries.All(func(slot entrySlot, p **QueueRecord) bool {
		if *p != nil {
			named := **p
			named.Handle = sequentialHandles{}.next(ld)
			ld.setEntry(slot, named)
		}
		return true
	})
}
