package lease

import (
	"cmp"
	"slices"
)

// lingerKey is who may take a lingering seat up again.
type lingerKey struct {
	pool uint32
	who  Principal
}

// lingerKeysOf returns where a lingering lease is indexed: under its pool and, for a component, under
// the suite.
func (b *Book) lingerKeysOf(slot uint32) []lingerKey {
	l := b.leases.At(slot)
	keys := []lingerKey{{b.poolAt(slot), b.principalOf(l.Session)}}
	if b.pools.At(keys[0].pool).Draw.Suite && !b.legacy() {
		keys = append(keys, lingerKey{b.payerOf(l.Group), keys[0].who})
	}
	return keys
}

// indexLingering makes a lingering lease findable by its principal. The oldest lease comes first.
func (b *Book) indexLingering(slot uint32) {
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

// unindexLingering forgets a lease that stops lingering.
func (b *Book) unindexLingering(slot uint32) {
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

// reindexLingering rebuilds the index of lingering leases.
func (b *Book) reindexLingering() {
	b.compiled.lingering = nil
	b.pins.All(func(slot uint32, p **Pin) bool {
		if *p != nil && (*p).Kind == PinLingering {
			b.indexLingering(slot)
		}
		return true
	})
}

// lingererIn is a member of a charge that lingers; 0: none. Nobody uses it, so in a full
// share group it makes way for any new session.
func (b *Book) lingererIn(charge uint32) uint32 {
	members := b.members(charge)
	if i := slices.IndexFunc(members, b.lingers); i >= 0 {
		return members[i]
	}
	return 0
}

// lingers says whether a lease was checked in and is only charged still.
func (b *Book) lingers(slot uint32) bool {
	p := b.pinAt(slot)
	return p != nil && p.Kind == PinLingering
}

// lingerSeats is how many seats come free for the one who takes the lease up.
func (b *Book) lingerSeats(slot uint32) int {
	if len(b.members(b.leases.At(slot).Group)) > 1 {
		return 0 // its seats are its group's, which is joined
	}
	return len(b.seats(b.leases.At(slot).Group))
}
