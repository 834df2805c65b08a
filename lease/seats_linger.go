package lease

import (
	"cmp"
	"slices"
)

// lingerKey identifies the pool of a lingering seat and the client that may reuse the seat.
type lingerKey struct {
	pool poolSlot
	who  Principal
}

// lingerIndex lists the lingering leases by the pool and the client that may reuse them.
type lingerIndex map[lingerKey][]leaseSlot

func (x lingerIndex) empty() bool { return len(x) == 0 }

// of returns the lingering leases that a client may reuse in a pool, oldest first.
func (x lingerIndex) of(pool poolSlot, who Principal) []leaseSlot { return x[lingerKey{pool, who}] }

// lingerKeysOf returns the index keys of a lingering lease. Every lease has a key for its pool. A lease of a suite
// component has a second key for the suite's pool.
func (ld *Ledger) lingerKeysOf(slot leaseSlot) []lingerKey {
	l := ld.leases.At(slot)
	keys := []lingerKey{{ld.poolAt(slot), ld.principalOf(l.Session)}}
	if ld.pools.At(keys[0].pool).Draw.Suite && ld.applies(lingeringPaymentsAreReused) {
		keys = append(keys, lingerKey{ld.payerOf(l.Charge), keys[0].who})
	}
	return keys
}

// indexLingering adds a lease to the index of lingering leases. The index lists each client's leases from oldest to
// newest.
func (ld *Ledger) indexLingering(slot leaseSlot) {
	order := func(x, y leaseSlot) int { return cmp.Compare(ld.leases.At(x).id(x), ld.leases.At(y).id(y)) }
	if !ld.applies(oldestLingeringLeaseFirst) {
		order = cmp.Compare
	}
	for _, k := range ld.lingerKeysOf(slot) {
		at, _ := slices.BinarySearchFunc(ld.lingering[k], slot, order)
		ld.lingering[k] = slices.Insert(ld.lingering[k], at, slot)
	}
}

func (ld *Ledger) unindexLingering(slot leaseSlot) {
	if !ld.lingers(slot) {
		return
	}
	for _, k := range ld.lingerKeysOf(slot) {
		list := slices.DeleteFunc(ld.lingering[k], func(x leaseSlot) bool { return x == slot })
		if ld.lingering[k] = list; len(list) == 0 {
			delete(ld.lingering, k)
		}
	}
}

func (ld *Ledger) reindexLingering() {
	ld.lingering = lingerIndex{}
	ld.pins.All(func(slot leaseSlot, p **Pin) bool {
		if *p != nil && (*p).Kind == PinLingering {
			ld.indexLingering(slot)
		}
		return true
	})
}

// lingeringMember returns a lingering lease among the leases that share a seat, or 0 if there is none. Nobody is using
// a lingering lease, so a new session can replace it when the shared seat is full.
func (ld *Ledger) lingeringMember(charge chargeSlot) leaseSlot {
	members := ld.members(charge)
	if i := slices.IndexFunc(members, ld.lingers); i >= 0 {
		return members[i]
	}
	return 0
}

// lingers reports whether a lease has been checked in but its seats are still held for the linger time.
func (ld *Ledger) lingers(slot leaseSlot) bool {
	p := ld.pinAt(slot)
	return p != nil && p.Kind == PinLingering
}

// lingerSeats returns how many seats become free for a request that reuses a lingering lease.
func (ld *Ledger) lingerSeats(slot leaseSlot) int {
	if len(ld.members(ld.leases.At(slot).Charge)) > 1 {
		return 0 // other leases share the seats, so the request joins them and no seat is freed
	}
	return len(ld.seats(ld.leases.At(slot).Charge))
}
