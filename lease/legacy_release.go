package lease

import "time"

// This file holds the rules of log versions 1 to 4 for ending leases and for blocking checkouts after a restore.

// endV4 ends a lease. In these log versions, the linger and minimum checkout times apply only to a check-in.
func (ld *Ledger) endV4(slot leaseSlot, c cause, why Release, who matched) Released {
	end := ld.inUseUntil(slot, c, who)
	if c != checkedIn || end <= ld.Now() || ld.pinAt(slot) != nil {
		return ld.releaseMatched(slot, why, who)
	}
	ld.pin(slot, Pin{Kind: PinLingering, End: end})
	l := ld.leases.At(slot)
	return Released{Ref: Ref{l.id(slot), l.Token}, Feature: ld.pools.At(ld.poolAt(slot)).Feature, Count: int(l.Count), Reason: why}
}

// longestLeaseTime returns the longest time for which any lease may be in use after its last heartbeat. Checking the
// pools is enough, because a pool exists for as long as it has leases.
func (ld *Ledger) longestLeaseTime() (longest time.Duration) {
	longest = ld.longestProfile()
	ld.pools.All(func(_ poolSlot, p *PoolRecord) bool {
		longest = max(longest, p.Profile.Lifespan+p.Profile.Grace)
		return true
	})
	return longest
}

// longestProfile returns the longest TTL plus grace period that a policy sets, or that a live lease got from an
// earlier policy.
func (ld *Ledger) longestProfile() (longest time.Duration) {
	for _, p := range ld.policies {
		for i := range p.Rules {
			if r := &p.Rules[i]; r.Kind == RuleProfile {
				longest = max(longest, r.Time+r.Grace)
			}
		}
	}
	ld.profiles.All(func(_ leaseSlot, p *Profile) bool {
		longest = max(longest, p.Lifespan+p.Grace)
		return true
	})
	return longest
}
