package lease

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
			refusal = refuse(Fenced, "nothing was checked in, because lease %d is borrowed and may be in use offline; return it with its borrow token (seatkeeper return)", lost[0].ID)
		}
		ld.storeResult(slot, c.Session.Seq, Done{Kind: DoneCheckIn, Refusal: refusal})
		return Reply{Refusal: refusal}
	}
	r, who := Reply{Lost: lost}, ld.matchSession(slot)
	for _, l := range slots {
		ld.acceptOffer(l)
		r.Released = append(r.Released, ld.end(l, checkedIn, why, who))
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
			if p := ld.pinAt(slot); p == nil || p.Kind == PinOffered {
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
		case !ld.holds(session, r) || ld.borrowedBy(session, r):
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

// expire reclaims a lease whose grace period is over. The lease is kept if its session sent a heartbeat after the
// leader proposed the Expire command. Heartbeats do not protect a lease with a fixed end time, such as a borrowed
// lease, because a client could otherwise keep the seats forever.
func (ld *Ledger) expire(c Expire) Reply {
	slot := ld.findLease(c.ID)
	if slot == 0 {
		return Reply{Refusal: refuse(Fenced, "lease %d no longer exists", c.ID)}
	}
	l := ld.leases.At(slot)
	switch {
	case l.Token != c.Token:
		return Reply{Refusal: refuse(Fenced, "lease %d has fencing token %d, not %d", c.ID, l.Token, c.Token)}
	case ld.sessions.At(l.Session).Rev != c.Rev && ld.pinAt(slot) == nil:
		return Reply{Refusal: refuse(Fenced, "lease %d was renewed in the meantime", c.ID)}
	case ld.leaseDue(slot) > ld.Now():
		return Reply{Refusal: refuse(Fenced, "lease %d has not expired yet", c.ID)}
	}
	return Reply{Released: []Released{ld.release(slot, ld.dueReason(slot))}}
}

func (ld *Ledger) expireSession(c ExpireSession) Reply {
	slot := ld.findSession(c.ID)
	if slot == 0 {
		return Reply{Refusal: refuse(SessionUnknown, "session %s no longer exists", c.ID)}
	}
	if s := ld.sessions.At(slot); s.Rev != c.Rev || s.Leases > 0 || ld.sessionDue(slot) > ld.Now() {
		return Reply{Refusal: refuse(Fenced, "session %s has not expired yet", c.ID)}
	}
	ld.forgetSession(slot)
	return Reply{}
}

func (ld *Ledger) kill(c Kill) Reply {
	for _, ref := range c.Refs {
		if slot := ld.findLease(ref.ID); slot != 0 && (ref.Token == 0 || ref.Token == ld.leases.At(slot).Token) {
			if refusal := ld.killRefused(slot); refusal != nil {
				return Reply{Refusal: refusal}
			}
		}
	}
	var r Reply
	for _, ref := range c.Refs {
		slot := ld.findLease(ref.ID)
		if slot == 0 || ref.Token != 0 && ref.Token != ld.leases.At(slot).Token {
			continue
		}
		ld.reclaim(slot, killed, &r)
	}
	return r
}

// release ends a lease and frees its seats, except for seats that another lease shares.
func (ld *Ledger) release(slot leaseSlot, why Release) Released {
	return ld.releaseMatched(slot, why, ld.matchHolder(slot))
}

// releaseMatched is like release, but the caller passes in the policy rules that match the lease's holder.
func (ld *Ledger) releaseMatched(slot leaseSlot, why Release, who matched) Released {
	e := ld.usageEvent(slot, ld.drawOf(ld.leases.At(slot).Charge))
	e.Release = why
	e.Licence = ld.poolIndex.licenseID(ld.poolAt(slot))
	e.Overdraft = ld.poolIndex.overdrawn(ld.poolAt(slot), ld.seats(ld.leases.At(slot).Charge)[:e.Count])
	ld.events = append(ld.events, e)
	ld.detachCheckouts(slot)
	ld.postMirrored(ld.poolAt(slot), e.Principal, -e.Count)
	l := ld.leases.Edit(ld.gen, slot)
	s := ld.sessions.Edit(ld.gen, l.Session)
	ld.unlink(s, l)
	ld.leaseIndex.byDeadline().Remove(ld.charges.At(l.Charge).Pool, slot)
	held, shared := ld.stillHeld(slot), ld.groupOf(slot)
	ld.forgetPin(slot)
	ld.dropProfile(slot)
	charge := l.Charge
	ld.postCharge(charge, -1, who)
	ld.postDraw(ld.drawOf(charge), -1, who)
	ld.removeMember(charge, slot)
	pool, payer := ld.charges.At(charge).Pool, ld.payerOf(charge)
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
	ld.returnBooked(slot, charge)
	session := l.Session
	*l = leaseRow{}
	ld.freeHandle(slot)
	ld.leaseIndex.remove(slot)
	ld.outdateClaims(session)
	ld.markAfterReturn(pool)
	ld.markAfterReturn(payer)
	return out
}

// unlink removes a lease from the list of its session.
func (ld *Ledger) unlink(s *sessionRow, l *leaseRow) {
	if l.Prev == 0 {
		s.First = l.next()
	} else {
		ld.leases.Edit(ld.gen, l.Prev).setNext(l.next())
	}
	if l.next() == 0 {
		s.Tail = l.Prev
	} else {
		ld.leases.Edit(ld.gen, l.next()).Prev = l.Prev
	}
	s.Leases--
	if s.Leases == 0 {
		ld.sessionIndex.due.Push(l.Session, ld.sessionDue(l.Session))
	}
}

// shrinkCharge runs after a lease has left a group of seats. It frees the seats that the remaining leases do not need,
// and removes the group if no leases remain. The last two arguments are the holder and the booking number of the lease
// that left.
func (ld *Ledger) shrinkCharge(charge chargeSlot, who Principal, job uint64) {
	g := ld.charges.Edit(ld.gen, charge)
	first := ld.seats(charge)[0]
	need := ld.need(charge)
	ld.returnSeats(g.Pool, ld.seats(charge)[need:])
	ld.setCharge(charge, ld.members(charge), ld.seats(charge)[:need])
	ld.updateHeldBack(g.Pool)
	if len(ld.members(charge)) > 0 {
		return
	}
	if g.Shared && !ld.sharedByDraw(g.Pool) {
		k := shareKeyOf(g.Pool, ld.pools.At(g.Pool).Share.By, who)
		k.job = job
		ld.unindexGroup(k, seatGroup(charge), first)
	}
	*g = chargeRow{}
	ld.chargeSlots.Put(charge)
}
