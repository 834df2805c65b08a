package lease

func (b *Ledger) checkIn(c CheckIn) Reply {
	if len(c.Refs) > MaxLeasesPerSession {
		return Reply{Refusal: refuse(Invalid, "the check-in lists %d leases, but a session holds at most %d", len(c.Refs), MaxLeasesPerSession)}
	}
	slot, s, refusal := b.enterSession(c.Session)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	replay, refusal := b.checkSeq(slot, c.Session.Seq, DoneCheckIn)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	if replay {
		last := b.lastResult(slot)
		return Reply{Refusal: last.Refusal, Released: last.Released, Lost: last.Lost, Replayed: true}
	}
	why := c.Reason
	if why != ReleasedClientExit {
		why = ReleasedNormal
	}
	slots, lost := b.leasesToReturn(slot, s, c)
	if len(lost) > 0 && len(slots) == 0 && !c.Close {
		refusal = refuse(Fenced, "nothing was checked in, because this session does not hold lease %d", lost[0].ID)
		if b.borrowedBy(slot, lost[0].Ref) {
			refusal = refuse(Fenced, "nothing was checked in, because lease %d is borrowed and may be in use offline; return it with its borrow token (seatkeeper return)", lost[0].ID)
		}
		b.storeResult(slot, c.Session.Seq, Done{Kind: DoneCheckIn, Refusal: refusal})
		return Reply{Refusal: refusal}
	}
	r, who := Reply{Lost: lost}, b.matchSession(slot)
	for _, l := range slots {
		b.acceptOffer(l)
		r.Released = append(r.Released, b.end(l, checkedIn, why, who))
	}
	b.storeResult(slot, c.Session.Seq, Done{Kind: DoneCheckIn, Released: r.Released, Lost: lost})
	if c.Close && b.allPinned(s) {
		b.closeSession(slot)
	}
	return r
}

// leasesToReturn finds the leases that a check-in releases. Leases that the session does not hold are reported as lost
// and left unchanged. Borrowed leases are also left unchanged, because returning one requires its borrow token, which
// another process may have.
func (b *Ledger) leasesToReturn(session uint32, s *sessionRow, c CheckIn) (slots []uint32, lost []Lost) {
	if len(c.Refs) == 0 || c.Close {
		b.eachLeaseOf(s, func(slot uint32, _ *leaseRow) {
			if p := b.pinAt(slot); p == nil || p.Kind == PinOffered {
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
		case !b.holds(session, r) || b.borrowedBy(session, r):
			lost = append(lost, Lost{Ref: r})
		case !c.Close && !seen[r.ID]:
			slots = append(slots, b.findLease(r.ID))
			seen[r.ID] = true // a lease that is listed twice is released once
		}
	}
	return slots, lost
}

func (b *Ledger) borrowedBy(session uint32, r Ref) bool {
	if slot := b.findLease(r.ID); r.Token == 0 && slot != 0 && !b.legacy() { // a check-in may omit the fencing token
		r.Token = b.leases.At(slot).Token
	}
	slot := b.borrowedSlot(r)
	return slot != 0 && b.leases.At(slot).Session == session
}

// expire reclaims a lease whose grace period is over. The lease is kept if its session sent a heartbeat after the
// leader proposed the Expire command. Heartbeats do not protect a lease with a fixed end time, such as a borrowed
// lease, because a client could otherwise keep the seats forever.
func (b *Ledger) expire(c Expire) Reply {
	slot := b.findLease(c.ID)
	if slot == 0 {
		return Reply{Refusal: refuse(Fenced, "lease %d no longer exists", c.ID)}
	}
	l := b.leases.At(slot)
	switch {
	case l.Token != c.Token:
		return Reply{Refusal: refuse(Fenced, "lease %d has fencing token %d, not %d", c.ID, l.Token, c.Token)}
	case b.sessions.At(l.Session).Rev != c.Rev && b.pinAt(slot) == nil:
		return Reply{Refusal: refuse(Fenced, "lease %d was renewed in the meantime", c.ID)}
	case b.leaseDue(slot) > b.Now():
		return Reply{Refusal: refuse(Fenced, "lease %d has not expired yet", c.ID)}
	}
	return Reply{Released: []Released{b.release(slot, b.dueReason(slot))}}
}

func (b *Ledger) expireSession(c ExpireSession) Reply {
	slot := b.findSession(c.ID)
	if slot == 0 {
		return Reply{Refusal: refuse(SessionUnknown, "session %s no longer exists", c.ID)}
	}
	if s := b.sessions.At(slot); s.Rev != c.Rev || s.Leases > 0 || b.sessionDue(slot) > b.Now() {
		return Reply{Refusal: refuse(Fenced, "session %s has not expired yet", c.ID)}
	}
	b.forgetSession(slot)
	return Reply{}
}

func (b *Ledger) kill(c Kill) Reply {
	for _, ref := range c.Refs {
		if slot := b.findLease(ref.ID); slot != 0 && (ref.Token == 0 || ref.Token == b.leases.At(slot).Token) {
			if refusal := b.killRefused(slot); refusal != nil {
				return Reply{Refusal: refusal}
			}
		}
	}
	var r Reply
	for _, ref := range c.Refs {
		slot := b.findLease(ref.ID)
		if slot == 0 || ref.Token != 0 && ref.Token != b.leases.At(slot).Token {
			continue
		}
		b.reclaim(slot, killed, &r)
	}
	return r
}

// release ends a lease and frees its seats, except for seats that another lease shares.
func (b *Ledger) release(slot uint32, why Release) Released {
	return b.releaseMatched(slot, why, b.matchHolder(slot))
}

// releaseMatched is like release, but the caller passes in the policy rules that match the lease's holder.
func (b *Ledger) releaseMatched(slot uint32, why Release, who matched) Released {
	e := b.usageEvent(slot, b.drawOf[b.leases.At(slot).Group])
	st := &b.state[b.poolAt(slot)]
	e.Release, e.Licence, e.Overdraft = why, st.licenseID(), st.overdrawn(b.seats(e.Charge)[:e.Count])
	b.events = append(b.events, e)
	if len(b.external.holdersOf) > 0 {
		b.detachHolders(slot)
	}
	b.postMirrored(b.poolAt(slot), e.Principal, -e.Count)
	l := b.leases.Edit(b.gen, slot)
	s := b.sessions.Edit(b.gen, l.Session)
	b.unlink(s, l)
	if s.Leases == 0 {
		b.dueSessions.Push(l.Session, b.sessionDue(l.Session))
	}
	b.dueLeases.Remove(b.groups.At(l.Group).Pool, slot)
	held, shared := b.stillHeld(slot), b.groupOf(slot)
	b.forgetPin(slot)
	b.dropProfile(slot)
	charge := l.Group
	b.postCharge(charge, -1, who)
	b.postDraw(b.drawOf[charge], -1, who)
	b.removeMember(charge, slot)
	pool, payer := b.groups.At(charge).Pool, b.payerOf(charge)
	b.shrinkDraw(charge, l.Session, who)
	p := b.pools.Edit(b.gen, pool)
	p.Releases++
	p.SeatMillis += uint64(l.Count) * uint64(b.Now().Sub(l.Granted).Milliseconds())
	b.shrinkCharge(charge, who.Principal, b.bookedLease(slot).Number)
	b.reindexGroup(shared)
	b.postCharge(charge, 1, who)
	out := Released{Ref: Ref{l.id(slot), l.Token}, Feature: p.Feature, Count: int(l.Count), Reason: why}
	switch why {
	case ReleasedNormal, ReleasedClientExit, ReleasedDequeued:
	default:
		if !held || s.closed() {
			break // the holder already knows that the lease has ended, or has closed its session
		}
		b.rememberLost(l.Session, Lost{Ref: out.Ref, Feature: p.Feature, Reason: why})
	}
	b.returnBooked(slot, charge)
	session := l.Session
	*l = leaseRow{}
	b.freeHandle(slot)
	b.leaseSlots.Put(slot)
	b.liveLeases--
	b.outdateClaims(session)
	b.markAfterReturn(pool)
	b.markAfterReturn(payer)
	return out
}

func (b *Ledger) unlink(s *sessionRow, l *leaseRow) {
	if l.Prev == 0 {
		s.First = l.next()
	} else {
		b.leases.Edit(b.gen, l.Prev).setNext(l.next())
	}
	if l.next() == 0 {
		s.Tail = l.Prev
	} else {
		b.leases.Edit(b.gen, l.next()).Prev = l.Prev
	}
	s.Leases--
}

// shrinkCharge runs after a lease has left a group of seats. It frees the seats that the remaining leases do not need,
// and removes the group if no leases remain. The last two arguments are the holder and the booking number of the lease
// that left.
func (b *Ledger) shrinkCharge(charge uint32, who Principal, job uint64) {
	g := b.groups.Edit(b.gen, charge)
	p := b.pools.Edit(b.gen, g.Pool)
	need, first := uint32(0), b.seats(charge)[0]
	for _, m := range b.members(charge) {
		need = max(need, b.leases.At(m).Count)
	}
	for _, number := range b.seats(charge)[need:] {
		p.Seats.Edit(b.gen, number).Group = 0
		b.state[g.Pool].seats.Put(number)
		p.Charged--
	}
	b.setGroup(charge, b.members(charge), b.seats(charge)[:need])
	b.updateHeldBack(g.Pool)
	if len(b.members(charge)) > 0 {
		return
	}
	if g.Shared && !b.sharedByDraw(g.Pool) {
		k := shareKeyOf(g.Pool, p.Share.By, who)
		k.job = job
		b.unindexGroup(k, seatGroup(charge), first)
	}
	*g = groupRow{}
	b.groupSlots.Put(charge)
}
