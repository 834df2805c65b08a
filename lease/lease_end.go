package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// cause is the reason why a lease ends before it expires.
type cause uint8

const (
	checkedIn        cause = iota
	returned               // the holder of the borrow token returned it
	idled                  // the policy's idle timeout passed
	killed                 // an operator killed it
	reclaimedOffline       // an operator reclaimed a borrowed lease before its borrow period ended
	licenseEnded           // its license has the term EndAtExpiry, and no longer covers it
)

// The end method ends a lease before it expires. Every command that ends a lease early calls this method, so that the
// same license terms apply to all commands. A borrowed seat stays in use, because its holder may be offline. A linger
// time or a minimum checkout time also keeps seats in use for a while. In all other cases the seats are freed
// immediately.
func (ld *Ledger) end(slot leaseSlot, c cause, why Release, who matched) Released {
	l, pin := ld.leases.At(slot), ld.pinAt(slot)
	out := Released{Ref: Ref{l.id(slot), l.Token}, Feature: ld.pools.At(ld.poolAt(slot)).Feature, Count: int(l.Count), Reason: why}
	if pin != nil && pin.Kind == PinBorrowed && c != returned && c != reclaimedOffline {
		ld.quarantine(slot)
		return out
	}
	if !ld.applies(licenseTermsBindEveryEnd) {
		return ld.endV4(slot, c, why, who)
	}
	kept := ld.pinAfter(slot, c, who)
	if kept.End <= ld.Now() {
		return ld.releaseMatched(slot, why, who)
	}
	if c != checkedIn && c != returned && ld.stillHeld(slot) && !ld.sessions.At(l.Session).closed() {
		ld.rememberLost(l.Session, Lost{Ref: out.Ref, Feature: out.Feature, Reason: why})
	}
	ld.pin(slot, kept)
	return out
}

// pinAfter returns why and for how long a lease's seats would stay in use if the lease ended now.
func (ld *Ledger) pinAfter(slot leaseSlot, c cause, who matched) Pin {
	kept := Pin{Kind: PinLingering, End: ld.inUseUntil(slot, c, who)}
	switch pin := ld.pinAt(slot); {
	case pin != nil && pin.Kind == PinOffered: // the client never used the seats
		kept.End = 0
	case c == licenseEnded: // nobody can get these seats, and counting them would end further leases
		kept.End = 0
	case pin != nil && pin.Kind != PinBorrowed: // the lease ended earlier, and its seats are still being kept in use
		kept = Pin{Kind: pin.Kind, End: min(kept.End, pin.End)}
	case c == killed, c == reclaimedOffline:
		kept.Kind = PinKilled
	}
	return kept
}

// termsOf returns the vendor's terms for a lease. If the lease costs license tokens or suite seats, their terms are
// included too, and the stricter value of each term applies.
func (ld *Ledger) termsOf(slot leaseSlot) Terms {
	t := ld.pools.At(ld.poolAt(slot)).Terms
	if payer := ld.payerOf(ld.leases.At(slot).Charge); payer != 0 && ld.applies(termsOfPayersApply) {
		p := ld.pools.At(payer)
		t.LingerMin, t.MinCheckout = max(t.LingerMin, p.LingerMin), max(t.MinCheckout, p.MinCheckout)
		t.MaxLeaseTime = StricterBound(t.MaxLeaseTime, p.MaxLeaseTime)
		t.NoBorrowReclaim, t.EndAtExpiry = t.NoBorrowReclaim || p.NoBorrowReclaim, t.EndAtExpiry || p.EndAtExpiry
	}
	return t
}

// StricterBound returns the lower of two bounds on lease time, where 0 means no bound.
func StricterBound(a, b time.Duration) time.Duration { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// inUseUntil returns the time until which the seats of a lease would stay in use if it ended now. The linger and
// minimum checkout times in the license always apply. The times in the policy apply only if the client checks the lease
// in.
func (ld *Ledger) inUseUntil(slot leaseSlot, c cause, who matched) Time {
	terms := ld.termsOf(slot)
	linger, least := terms.LingerMin, terms.MinCheckout
	if x := ld.rulesOf(ld.poolAt(slot)); x != nil && c == checkedIn {
		if r := x.setting(RuleLinger, who.is); r != nil {
			linger = max(linger, r.Time)
		}
		if r := x.setting(RuleMinCheckout, who.is); r != nil {
			least = max(least, r.Time)
		}
	}
	return max(ld.Now().Add(linger), ld.leases.At(slot).Granted.Add(least))
}

// reclaim ends a lease at an operator's request. The lease is added to the reply's Released list, or
// to its Leases list if the seats stay in use.
func (ld *Ledger) reclaim(slot leaseSlot, c cause, r *Reply) {
	l := *ld.leases.At(slot)
	running := ld.pinAt(slot) == nil && ld.applies(killedHoldersAreTracked)
	alone, due := len(ld.members(l.Charge)) == 1, ld.leaseDue(slot)
	out := ld.end(slot, c, ReleasedByAdmin, ld.matchHolder(slot))
	freed := ld.findLease(out.ID) == 0
	if freed {
		r.Released = append(r.Released, out)
	} else {
		r.Leases = append(r.Leases, ld.showLease(slot))
	}
	if running && (alone || !freed) {
		ld.noteUnaware(l.Session, out.Count, due)
	}
}

// noteUnaware records that a session may keep using the seats of the lease that it lost last, until the given time.
func (ld *Ledger) noteUnaware(session sessionSlot, seats int, until Time) {
	extra := ld.extra(session)
	lost := slices.Clone(extra.lost)
	last := &lost[len(lost)-1]
	last.Count = seats
	last.Until = until
	ld.setLost(session, lost, extra.told)
	ld.sessionIndex.unaware[session] = true
}

func (ld *Ledger) matchHolder(slot leaseSlot) matched {
	return ld.matchSession(ld.leases.At(slot).Session)
}

// told returns the description of a lost lease for the client, which omits the internal fields Count and Until.
func (x Lost) told() Lost { return Lost{Ref: x.Ref, Feature: x.Feature, Reason: x.Reason} }

// unaware lists the leases that an operator has reclaimed but that the client does not yet know are gone.
func (extra sessionExtra) unaware() []Lost {
	return slices.DeleteFunc(slices.Clone(extra.lost[extra.told:]), func(x Lost) bool { return x.Count == 0 })
}

func (ld *Ledger) indexUnaware() {
	ld.sessionIndex.unaware = map[sessionSlot]bool{}
	ld.extras.All(func(session sessionSlot, extra **sessionExtra) bool {
		if *extra != nil && len((*extra).unaware()) > 0 {
			ld.sessionIndex.unaware[session] = true
		}
		return true
	})
}

// reclaimAlarms raises an alarm if reclaimed seats were granted again while their previous holders may still be
// running. A holder stops when it learns of the loss at its next heartbeat, or when its lease would have
// expired.
func (ld *Ledger) reclaimAlarms(tenant string) (list []Alarm) {
	running := map[featureKey]int{}
	for session := range ld.sessionIndex.unaware {
		owner := ld.owner(session).tenant()
		for _, x := range ld.extra(session).unaware() {
			if (tenant == "" || tenant == owner) && x.Until > ld.Now() && ld.findLease(x.ID) == 0 {
				running[featureKey{owner, x.Feature}] += x.Count
			}
		}
	}
	for _, k := range slices.SortedFunc(maps.Keys(running), compareFeatures) {
		if excess := running[k] - ld.unusedSeats(k); excess > 0 {
			list = append(list, Alarm{AlarmReclaimed, k.tenant + "/" + k.feature, fmt.Sprintf(
				"feature %s: programs may be using %s more than the license allows, because reclaimed seats were granted again before their old holders noticed", k.feature, seatsText(excess))})
		}
	}
	return list
}

// uncharged returns how many more seats of a feature its licenses could cover now.
func (ld *Ledger) unusedSeats(k featureKey) (seats int) {
	for _, i := range ld.serving(k) {
		free := ld.freeSeats(i)
		if p := ld.pools.At(i); p.Draw.Of != "" {
			paid := 0
			for _, payer := range ld.payers(p) {
				paid += ld.freeSeats(payer) * p.Draw.Per / p.Draw.Cost
			}
			free = min(free, paid)
		}
		seats += free
	}
	return seats
}
