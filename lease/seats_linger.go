package lease

import "slices"

// giveBack ends a lease that was checked in: at once, or after the linger and minimum checkout time
// of policy and licence. A lingering seat is charged and held by nobody; the same principal may have
// it again.
func (b *Book) giveBack(slot uint32, why Release, who matched) Released {
	l := b.leases.At(slot)
	pool := b.groups.At(l.Group).Pool
	p := b.pools.At(pool)
	linger, least := p.LingerMin, p.MinCheckout
	if x := b.rulesOf(pool); x != nil {
		if r := x.setting(RuleLinger, who.is); r != nil {
			linger = max(linger, r.Time)
		}
		if r := x.setting(RuleMinCheckout, who.is); r != nil {
			least = max(least, r.Time)
		}
	}
	end := max(b.Now().Add(linger), l.Granted.Add(least))
	if end <= b.Now() || b.pinAt(slot) != nil {
		return b.releaseMatched(slot, why, who)
	}
	b.pin(slot, Pin{Kind: PinLingering, End: end})
	return Released{Ref: Ref{l.id(slot), l.Token}, Feature: p.Feature, Count: int(l.Count), Reason: why}
}

// lingerKey is who may take a lingering seat up again.
type lingerKey struct {
	pool uint32
	who  Principal
}

func (b *Book) lingerKeyOf(slot uint32) lingerKey {
	l := b.leases.At(slot)
	return lingerKey{b.groups.At(l.Group).Pool, b.principalOf(l.Session)}
}

// indexLingering makes a lingering lease findable by its principal.
func (b *Book) indexLingering(slot uint32) {
	k := b.lingerKeyOf(slot)
	list := append(slices.Clone(b.compiled.lingering[k]), slot)
	slices.Sort(list) // which is taken up first must not depend on the order of what happened
	if b.compiled.lingering == nil {
		b.compiled.lingering = map[lingerKey][]uint32{}
	}
	b.compiled.lingering[k] = list
}

// unindexLingering forgets a lease that ends, if it lingers.
func (b *Book) unindexLingering(slot uint32) {
	if !b.lingers(slot) {
		return
	}
	k := b.lingerKeyOf(slot)
	list := slices.DeleteFunc(slices.Clone(b.compiled.lingering[k]), func(x uint32) bool { return x == slot })
	if len(list) == 0 {
		delete(b.compiled.lingering, k)
		return
	}
	b.compiled.lingering[k] = list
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

// lingeringFor returns a lingering lease of the pool that the principal gets back by asking; 0:
// none. Leases that draw on another pool are left out, because each pays its own price.
func (b *Book) lingeringFor(pool uint32, who Principal) uint32 {
	if len(b.compiled.lingering) == 0 || who == (Principal{}) || b.pools.At(pool).Draw.Of != "" {
		return 0
	}
	if list := b.compiled.lingering[lingerKey{pool, who}]; len(list) > 0 {
		return list[0]
	}
	return 0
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
