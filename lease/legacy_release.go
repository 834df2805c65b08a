package lease

import "time"

// How log versions 1 to 4 end leases and fence checkouts after a restore.

// endV4 applies linger and minimum checkout times to a check-in only.
func (b *Book) endV4(slot uint32, c cause, why Release, who matched) Released {
	end := b.chargedUntil(slot, c, who)
	if c != checkedIn || end <= b.Now() || b.pinAt(slot) != nil {
		return b.releaseMatched(slot, why, who)
	}
	b.pin(slot, Pin{Kind: PinLingering, End: end})
	l := b.leases.At(slot)
	return Released{Ref: Ref{l.id(slot), l.Token}, Feature: b.pools.At(b.poolAt(slot)).Feature, Count: int(l.Count), Reason: why}
}

// longestTerm is the longest time that a lease of the ledger may be held or believed in
// after its last heartbeat. A pool stays for as long as it has a lease.
func (b *Book) longestTerm() (longest time.Duration) {
	longest = b.longestProfile()
	b.pools.All(func(_ uint32, p *PoolRecord) bool {
		longest = max(longest, p.Profile.Lifespan+p.Profile.Grace)
		return true
	})
	return longest
}

// longestProfile is the longest lifespan and grace that a policy sets, or that a live lease
// has of a policy that was replaced since.
func (b *Book) longestProfile() (longest time.Duration) {
	for _, p := range b.policies {
		for i := range p.Rules {
			if r := &p.Rules[i]; r.Kind == RuleProfile {
				longest = max(longest, r.Time+r.Grace)
			}
		}
	}
	b.profiles.All(func(_ uint32, p *Profile) bool {
		longest = max(longest, p.Lifespan+p.Grace)
		return true
	})
	return longest
}
