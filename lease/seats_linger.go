package lease

import (
	"cmp"
	"slices"
)

// lingerKey identifies the pool of a lingering seat and the client that may reuse the seat.
type lingerKey struct {
	pool uint32
	who  Principal
}

// lingerKeysOf returns the index keys of a lingering lease. Every lease has a key for its pool. A lease of a suite
// component has a second key for the suite's pool.
func (b *Ledger) lingerKeysOf(slot uint32) []lingerKey {
	l := b.leases.At(slot)
	keys := []lingerKey{{b.poolAt(slot), b.principalOf(l.Session)}}
	if b.pools.At(keys[0].pool).Draw.Suite && !b.legacy() {
		keys = append(keys, lingerKey{b.payerOf(l.Group), keys[0].who})
	}
	return keys
}

// indexLingering adds a lease to the index of lingering leases. The index lists each client's leases from oldest to
// newest.
func (b *Ledger) indexLingering(slot uint32) {
	if b.compiled.lingering == nil {
		b.compiled.lingering = map[lingerKey][]uint32{}
	}
	order := func(x, y uint32) int { return cmp.Compare(b.leases.At(x).id(x), b.leases.At(y).id(y)) }
	if b.legacy() {
		order = cmp.Compare
	}
	for _, k := range b.lingerKeysOf(slot) {
		at, _ := slices.BinarySearchFunc(b.compiled.lingering[k], slot, order)
		b.compiled.lingering[k] = slices.Insert(b.compiled.lingering[k], at, slot)
	}
}

func (b *Ledger) unindexLingering(slot uint32) {
	if !b.lingers(slot) {
		return
	}
	for _, k := range b.lingerKeysOf(slot) {
		list := slices.DeleteFunc(b.compiled.lingering[k], func(x uint32) bool { return x == slot })
		if b.compiled.lingering[k] = list; len(list) == 0 {
			delete(b.compiled.lingering, k)
		}
	}
}

func (b *Ledger) reindexLingering() {
	b.compiled.lingering = nil
	b.pins.All(func(slot uint32, p **Pin) bool {
		if *p != nil && (*p).Kind == PinLingering {
			b.indexLingering(slot)
		}
		return true
	})
}

// lingeringMember returns a lingering lease among the leases that share a seat, or 0 if there is none. Nobody is using
// a lingering lease, so a new session can replace it when the shared seat is full.
func (b *Ledger) lingeringMember(charge uint32) uint32 {
	members := b.members(charge)
	if i := slices.IndexFunc(members, b.lingers); i >= 0 {
		return members[i]
	}
	return 0
}

// lingers reports whether a lease has been checked in but its seats are still held for the linger time.
func (b *Ledger) lingers(slot uint32) bool {
	p := b.pinAt(slot)
	return p != nil && p.Kind == PinLingering
}

// lingerSeats returns how many seats become free for a request that reuses a lingering lease.
func (b *Ledger) lingerSeats(slot uint32) int {
	if len(b.members(b.leases.At(slot).Group)) > 1 {
		return 0 // other leases share the seats, so the request joins them and no seat is freed
	}
	return len(b.seats(b.leases.At(slot).Group))
}
