package lease

import (
	"cmp"
	"strconv"
	"time"
)

// CheckIn releases the leases in Refs, or all leases of the session if Refs is empty. A Ref without a fencing
// token is matched by its ID alone. Close also closes the session. A zero Reason means ReleasedNormal.
type CheckIn struct {
	Session SessionRef
	Refs    []Ref
	Close   bool
	Reason  Release
}

func (CheckIn) isCommand() {}

// Kill revokes leases immediately at an operator's request. A client finds out that its lease was revoked at its next
// heartbeat. Until that heartbeat, a resource can reject the client only by checking its fencing token.
type Kill struct {
	Refs []Ref
	By   string // who asked, for the audit trail
	// Requeue lets the programs get the seats back; see requeue.go. If Booking is set too, that booking of Tenant also gives up
	// the seats that its job has not checked out.
	Requeue         bool
	Tenant, Booking string
}

func (Kill) isCommand() {}

// Release is the reason why a lease ended. The numbers match those in RLM's report log, so that
// existing log analyzers understand these reasons.
type Release uint8

func (r Release) String() string {
	switch r {
	case ReleasedNormal:
		return "normal"
	case ReleasedClientExit:
		return "client_exit"
	case ReleasedByAdmin:
		return "removed_by_admin"
	case ReleasedTimeout:
		return "timeout"
	case ReleasedLingerOver:
		return "linger_over"
	case ReleasedDequeued:
		return "dequeued"
	case ReleasedMissedHeartbeat:
		return "missed_heartbeat"
	case ReleasedLicenseExpired:
		return string(LicenseExpired)
	case ReleasedRequeued:
		return "requeued"
	}
	return "release_" + strconv.Itoa(int(r))
}

// Release reasons. Every lease that has ended has exactly one reason.
const (
	ReleasedNormal          Release = 1
	ReleasedClientExit      Release = 2
	ReleasedByAdmin         Release = 3
	ReleasedTimeout         Release = 4
	ReleasedLingerOver      Release = 5
	ReleasedDequeued        Release = 6
	ReleasedMissedHeartbeat Release = 11
	ReleasedLicenseExpired  Release = 12
	ReleasedRequeued        Release = 14 // RLM has no such reason, and its numbers end at 13
)

// Released describes a lease that a command has ended.
type Released struct {
	Ref
	Feature string
	Count   int
	Reason  Release
}

func (ld *Ledger) checkIn(c CheckIn) Reply {
	if len(c.Refs) > MaxLeasesPerSession {
		return Reply{Refusal: refuse(Invalid, "the check-in lists %d leases, but a session holds at most %d", len(c.Refs), MaxLeasesPerSession)}
	}
	slot, s, refusal := ld.enterSession(c.Session)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	replay, refusal := ld.checkSeq(slot, c.Session.Seq, DoneCheckIn)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	if replay {
		last := ld.lastResult(slot)
		return Reply{Refusal: last.Refusal, Released: last.Released, Lost: last.Lost, Replayed: true}
	}
	why := c.Reason
	if why != ReleasedClientExit {
		why = ReleasedNormal
	}
	slots, lost := ld.leasesToReturn(slot, s, c)
	if len(lost) > 0 && len(slots) == 0 && !c.Close {
		refusal = refuse(Fenced, "nothing was checked in, because this session does not hold lease %d", lost[0].ID)
		if ld.borrowedBy(slot, lost[0].Ref) {
			refusal = refuse(Fenced, "nothing was checked in, because lease %d"+borrowedPhrase+"; return it with its borrow token (seatkeeper return)", lost[0].ID)
			refusal.Detail = DetailBorrowed
		}
		ld.storeResult(slot, c.Session.Seq, Done{Kind: DoneCheckIn, Refusal: refusal})
		return Reply{Refusal: refusal}
	}
	r := Reply{Lost: lost}
	who := ld.matchSession(slot)
	for _, l := range slots {
		ld.acceptOffer(l)
		if ld.awaitsConfirmation(l) {
			r.Released = append(r.Released, ld.end(l, idleConfirmed, ReleasedTimeout, who))
		} else {
			r.Released = append(r.Released, ld.end(l, checkedIn, why, who))
		}
	}
	ld.storeResult(slot, c.Session.Seq, Done{Kind: DoneCheckIn, Released: r.Released, Lost: lost})
	if c.Close && ld.allPinned(s) {
		ld.closeSession(slot)
	}
	return r
}

// leasesToReturn finds the leases that a check-in releases. Leases that the session does not hold are reported as lost
// and left unchanged. Borrowed leases are also left unchanged, because returning one requires its borrow token, which
// another process may have.
func (ld *Ledger) leasesToReturn(session sessionSlot, s *sessionRow, c CheckIn) (slots []leaseSlot, lost []Lost) {
	if len(c.Refs) == 0 || c.Close {
		ld.eachLeaseOf(s, func(slot leaseSlot, _ *leaseRow) {
			if p := ld.pinAt(slot); p == nil || p.Kind == PinOffered || p.Kind == PinIdle {
				slots = append(slots, slot)
			}
		})
		if len(c.Refs) == 0 {
			return slots, nil
		}
	}
	seen := map[ID]bool{}
	for _, r := range c.Refs {
		switch {
		case !ld.holds(session, r) && !ld.mayConfirm(session, r) || ld.borrowedBy(session, r):
			lost = append(lost, Lost{Ref: r})
		case !c.Close && !seen[r.ID]:
			slots = append(slots, ld.findLease(r.ID))
			seen[r.ID] = true // a lease that is listed twice is released once
		}
	}
	return slots, lost
}

func (ld *Ledger) borrowedBy(session sessionSlot, r Ref) bool {
	if slot := ld.findLease(r.ID); r.Token == 0 && slot != 0 && ld.applies(checkInFindsBorrowedByID) { // a check-in may omit the fencing token
		r.Token = ld.leases.At(slot).Token
	}
	slot := ld.borrowedSlot(r)
	return slot != 0 && ld.leases.At(slot).Session == session
}

func (ld *Ledger) kill(c Kill) Reply {
	for _, ref := range c.Refs {
		if slot := ld.findLease(ref.ID); slot != 0 && (ref.Token == 0 || ref.Token == ld.leases.At(slot).Token) {
			if refusal := ld.killRefused(slot, c.Requeue); refusal != nil {
				return Reply{Refusal: refusal}
			}
		}
	}
	how := killed
	if c.Requeue {
		how = requeued
		ld.requeueUnused(ld.booking.find(bookingKey{cmp.Or(c.Tenant, DefaultTenant), c.Booking}))
	}
	var r Reply
	for _, ref := range c.Refs {
		slot := ld.findLease(ref.ID)
		if slot == 0 || ref.Token != 0 && ref.Token != ld.leases.At(slot).Token {
			continue
		}
		ld.reclaim(slot, how, &r)
	}
	return r
}

// cause is the reason why a lease ends before it expires.
type cause uint8

const (
	checkedIn        cause = iota
	returned               // the holder of the borrow token returned it
	idled                  // the policy's idle timeout passed
	idleConfirmed          // its program has confirmed that it lost the lease as idle, or can no longer be using it
	killed                 // an operator killed it
	requeued               // an operator killed it, and its program may wait for new seats
	reclaimedOffline       // an operator reclaimed a borrowed lease before its borrow period ended
	licenseEnded           // its license has the term EndAtExpiry, and no longer covers it
	outgrown               // it is lingering, and the license has no room for its seats
)

// The end method ends a lease before it expires. Every command that ends a lease early calls this method, so that the
// same license terms apply to all commands. A borrowed seat stays in use, because its holder may be offline. A linger
// time or a minimum checkout time also keeps seats in use for a while. In all other cases the seats are freed
// immediately.
func (ld *Ledger) end(slot leaseSlot, c cause, why Release, session matched) Released {
	who := ld.matchLease(slot, session)
	l := ld.leases.At(slot)
	pin := ld.pinAt(slot)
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
	case c == licenseEnded: // these seats cannot be granted, and counting them would end further leases
		kept.End = 0
	case c == idled && ld.applies(idleSeatsHaveOneHolder):
		kept = Pin{Kind: PinIdle, End: ld.leaseDue(slot)}
	case c == idleConfirmed: // the license's terms count from now, because the program may have used the seats until now
	case c == requeued && (pin == nil || pin.Kind == PinIdle):
		kept.Kind = PinRequeued
	case c == requeued && pin.Kind == PinLingering && ld.bookedPart(slot).Number != 0: // the seats must not return to the booking
		kept = Pin{Kind: PinRequeued, End: min(kept.End, pin.End)}
	case pin != nil && pin.Kind != PinBorrowed && (pin.Kind != PinIdle || c != killed): // the lease ended earlier, and its seats are still being kept in use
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
		t.LingerMin = max(t.LingerMin, p.LingerMin)
		t.MinCheckout = max(t.MinCheckout, p.MinCheckout)
		t.MaxLeaseTime = StricterBound(t.MaxLeaseTime, p.MaxLeaseTime)
		t.NoBorrowReclaim = t.NoBorrowReclaim || p.NoBorrowReclaim
		t.EndAtExpiry = t.EndAtExpiry || p.EndAtExpiry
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
	alone := len(ld.members(l.Charge)) == 1
	due := ld.leaseDue(slot)
	why := ReleasedByAdmin
	if c == requeued {
		why = ReleasedRequeued
	}
	out := ld.end(slot, c, why, ld.matchHolder(slot))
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

// LingerAfterKill returns how long the license would keep the seats of a lease in use if an operator killed it
// now. It returns 0 for a borrowed lease, which stays in use until its borrow period ends.
func (ld *Ledger) LingerAfterKill(id ID) time.Duration {
	slot := ld.findLease(id)
	if slot == 0 {
		return 0
	}
	if pin := ld.pinAt(slot); pin != nil && pin.Kind == PinBorrowed {
		return 0
	}
	return max(0, ld.pinAfter(slot, killed, matched{}).End.Sub(ld.Now()))
}

// LingerAfterCheckIn returns how long the license or the policy would keep the seats of a lease in use if its client
// checked it in now.
func (ld *Ledger) LingerAfterCheckIn(id ID) time.Duration {
	slot := ld.findLease(id)
	if slot == 0 || ld.pinAt(slot) != nil {
		return 0
	}
	return ld.inUseUntil(slot, checkedIn, ld.matchHolder(slot)).Sub(ld.Now())
}

// release ends a lease and frees its seats, except for seats that another lease shares.
func (ld *Ledger) release(slot leaseSlot, why Release) Released {
	return ld.releaseMatched(slot, why, ld.matchHolder(slot))
}

// releaseMatched is like release, but the caller passes in the policy rules that match the lease's holder.
func (ld *Ledger) releaseMatched(slot leaseSlot, why Release, who matched) Released {
	e := ld.recordUsage(Ended, slot, why)
	ld.detachCheckouts(slot)
	ld.postMirrored(ld.poolAt(slot), e.Principal, -e.Count)
	l := ld.leases.Edit(ld.gen, slot)
	s := ld.sessions.Edit(ld.gen, l.Session)
	ld.unlink(s, l)
	ld.leaseIndex.byDeadline().Remove(ld.charges.At(l.Charge).Pool, slot)
	held := ld.stillHeld(slot)
	shared := ld.groupOf(slot)
	used := ld.groupsOf(slot)
	ld.forgetPin(slot)
	ld.dropProfile(slot)
	charge := l.Charge
	ld.postCharge(charge, -1, who)
	ld.postDraw(ld.drawOf(charge), -1, who)
	ld.removeMember(charge, slot)
	pool := ld.charges.At(charge).Pool
	payer := ld.payerOf(charge)
	ld.shrinkDraw(charge, l.Session, who)
	p := ld.pools.Edit(ld.gen, pool)
	p.Releases++
	p.SeatMillis += uint64(l.Count) * uint64(ld.Now().Sub(l.Granted).Milliseconds())
	ld.shrinkCharge(charge, who.Principal, ld.bookedLease(slot).Number)
	ld.reindexGroup(shared)
	ld.postCharge(charge, 1, who)
	out := Released{Ref: Ref{l.id(slot), l.Token}, Feature: p.Feature, Count: int(l.Count), Reason: why}
	switch why {
	case ReleasedNormal, ReleasedClientExit, ReleasedDequeued:
	default:
		if !held || s.closed() {
			break // the holder already knows that the lease has ended, or has closed its session
		}
		ld.rememberLost(l.Session, Lost{Ref: out.Ref, Feature: p.Feature, Reason: why})
	}
	ld.returnBooked(slot, charge, why)
	session := l.Session
	*l = leaseRow{}
	ld.freeHandle(slot)
	ld.leaseIndex.remove(slot)
	ld.reviewExcess(used)
	ld.outdateClaims(session)
	ld.markAfterReturn(pool)
	ld.markAfterReturn(payer)
	return out
}
