package lease

import (
	"crypto/subtle"
	"hash/maphash"
)

// enterSession finds the session of a request and decides whether the request may act for it. A
// higher incarnation takes over: it starts its own numbering and fences the older.
func (b *Book) enterSession(ref SessionRef) (slot uint32, s *sessionRow, refusal *Refusal) {
	slot = b.findSession(ref.ID)
	reason := b.authenticate(slot, ref.Digest, ref.Incarnation)
	switch reason {
	case "":
		return slot, b.editSession(slot, ref.Incarnation), nil
	case Forbidden:
		return 0, nil, refuse(reason, "wrong secret for session %s", ref.ID)
	case Fenced:
		return 0, nil, refuse(reason, "a newer run of this session took over (incarnation %d; this one is %d)", b.sessions.At(slot).Incarnation, ref.Incarnation)
	}
	if slot != 0 {
		return 0, nil, refuse(reason, "session %s is closed; check out again with a new one", ref.ID)
	}
	return 0, nil, refuse(reason, "no session %s: it was never opened, was closed, or its leases ran out; check out again with a new one", ref.ID)
}

// authenticate returns why a request may not act for the session at slot (0: none was found), or "".
// It builds no message, because a batch may have thousands of refusals.
func (b *Book) authenticate(slot uint32, digest SecretDigest, incarnation uint64) Reason {
	if slot != 0 && subtle.ConstantTimeCompare(b.sessions.At(slot).Digest[:], digest[:]) != 1 {
		return Forbidden
	}
	return b.mayAct(slot, incarnation)
}

// mayAct is authenticate for a request whose secret was checked already.
func (b *Book) mayAct(slot uint32, incarnation uint64) Reason {
	if slot == 0 {
		return SessionUnknown
	}
	switch s := b.sessions.At(slot); {
	case s.closed():
		return SessionUnknown
	case incarnation != 0 && incarnation < s.Incarnation:
		return Fenced
	}
	return ""
}

// editSession returns a session's row for writing on behalf of one incarnation. A higher one than
// before starts its own numbering.
func (b *Book) editSession(slot uint32, incarnation uint64) *sessionRow {
	s := b.sessions.Edit(b.gen, slot)
	if incarnation > s.Incarnation {
		s.Incarnation, s.Seq = incarnation, 0
		b.setLastAnswer(slot, Done{})
	}
	return s
}

// checkSeq says what a sequence number means for the session: a new request (do it), the last one
// again (answer it again), or an older one (refuse it).
func (b *Book) checkSeq(slot uint32, seq uint64, kind DoneKind) (replay bool, refusal *Refusal) {
	s := b.sessions.At(slot)
	switch {
	case seq == 0:
		return false, nil
	case seq < s.Seq:
		return false, refuse(StaleRequest, "request %d is older than the session's last one, %d; it has no effect", seq, s.Seq)
	case seq == s.Seq && b.lastAnswer(slot).Kind != kind:
		return false, refuse(StaleRequest, "request %d was of another kind; number each new request higher", seq)
	}
	return seq == s.Seq, nil
}

// rememberAnswer stores the outcome of a numbered request, for its duplicates.
func (b *Book) rememberAnswer(slot uint32, seq uint64, d Done) {
	if seq != 0 {
		b.sessions.Edit(b.gen, slot).Seq = seq
		b.setLastAnswer(slot, d)
	}
}

// openSession makes a new session. The caller has checked its fields.
func (b *Book) openSession(req *request) uint32 {
	return b.addSession(SessionRecord{
		ID: req.Session.ID, Digest: req.Session.Digest, Tenant: req.Tenant, Principal: req.Principal, InstanceID: req.InstanceID,
		Incarnation: max(1, req.Session.Incarnation), Lifespan: DefaultProfile.Lifespan, Grace: DefaultProfile.Grace,
		Ephemeral: req.Ephemeral,
	})
}

// addSession stores a session that has no leases yet.
func (b *Book) addSession(r SessionRecord) uint32 {
	r.Renewed, r.Rev, r.First, r.Tail, r.Leases, r.Lost, r.Told = b.Now(), unleasedRev, 0, 0, 0, nil, 0
	slot := b.sessionSlots.Take()
	b.putSession(slot, &r)
	b.sessionByID.Add(b.sessionHash(slot), slot, b.sessionHash)
	b.dueSessions.Push(slot, b.sessionDue(slot))
	live := b.sessions.At(slot).liveCount()
	b.liveSessions += live
	b.countSession(r.Tenant, live, 1)
	return slot
}

// closeSession ends a session that holds nothing any more. It is remembered as closed until its last
// heartbeat would have run out, so that a late duplicate of its first request does not open it
// again; only an id that the server minted for one request is forgotten at once.
func (b *Book) closeSession(slot uint32) {
	s := b.sessions.Edit(b.gen, slot)
	if s.Leases == 0 && s.ephemeral() {
		b.forgetSession(slot)
		return
	}
	b.endPlacesOf(slot, Left)
	b.liveSessions--
	b.countSession(b.owner(slot).tenant(), -1, 0)
	b.setLastAnswer(slot, Done{})
	b.setLost(slot, nil, 0)
	s.flags |= closed
}

// forgetSession drops the session and all that was remembered of it.
func (b *Book) forgetSession(slot uint32) {
	b.endPlacesOf(slot, Left)
	s := b.sessions.At(slot)
	b.liveSessions -= s.liveCount()
	b.countSession(b.owner(slot).tenant(), -s.liveCount(), -s.unleasedCount())
	b.sessionByID.Remove(b.sessionHash(slot), slot)
	b.dueSessions.Remove(slot)
	b.clearSession(slot)
	b.sessionSlots.Put(slot)
}

// heartbeat carries all deadlines of the session forward. While it never had a lease there
// is no deadline, and it keeps the revision by which such sessions are counted.
func (b *Book) heartbeat(s *sessionRow) {
	s.Renewed = b.Now()
	if s.Rev != unleasedRev {
		s.Rev++
	}
}

// sessionInfo is what a client is told of its session.
func (b *Book) sessionInfo(s *sessionRow) SessionInfo {
	shortest := b.spanOf(s).Lifespan
	b.eachLeaseOf(s, func(slot uint32, _ *leaseRow) {
		shortest = min(shortest, b.profileOf(slot).Lifespan)
	})
	return SessionInfo{ID: s.ID, Incarnation: s.Incarnation, Heartbeat: shortest / HeartbeatFraction}
}

// eachLeaseOf visits the leases of a session in the order they were granted.
func (b *Book) eachLeaseOf(s *sessionRow, visit func(slot uint32, l *leaseRow)) {
	for slot := s.First; slot != 0; {
		l := b.leases.At(slot)
		next := l.next()
		visit(slot, l)
		slot = next
	}
}

func (b *Book) renew(c Renew) Reply {
	if len(c.Held) > MaxLeasesPerSession+MaxLost {
		return Reply{Refusal: refuse(Invalid, "%d leases named as held; a session holds at most %d", len(c.Held), MaxLeasesPerSession)}
	}
	slot, s, refusal := b.enterSession(c.Session)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	b.heartbeat(s)
	b.acceptOffersOf(s)
	b.reclaimIdle(slot, c.Idle)
	r := Reply{Session: b.sessionInfo(s)}
	b.eachLeaseOf(s, func(slot uint32, _ *leaseRow) {
		if b.stillHeld(slot) {
			r.Leases = append(r.Leases, b.showLease(slot))
		}
	})
	r.Lost = b.reportLost(slot, c.Held)
	return r
}

// reportLost lists the leases that a session has lost. One that was reported before is dropped
// unless the client still names it as held. One that it names and the ledger does not know is
// reported without a reason.
func (b *Book) reportLost(slot uint32, held []Ref) (lost []Lost) {
	believed := func(r Ref) bool {
		for _, h := range held {
			if h.ID == r.ID {
				return true
			}
		}
		return false
	}
	known := map[ID]bool{}
	var keep []Lost
	more := b.more(slot)
	for i, x := range more.lost {
		if i >= more.told || believed(x.Ref) {
			keep = append(keep, x.told())
			known[x.ID] = true
		}
	}
	if len(more.lost) > 0 {
		b.setLost(slot, keep, len(keep))
	}
	lost = append(lost, keep...)
	for _, h := range held {
		if !b.holds(slot, h) && !known[h.ID] {
			lost = append(lost, Lost{Ref: h})
		}
	}
	return lost
}

// holds says whether r names a live lease of the session; a zero token matches any.
func (b *Book) holds(session uint32, r Ref) bool {
	slot := b.findLease(r.ID)
	if slot == 0 {
		return false
	}
	l := b.leases.At(slot)
	return l.Session == session && (r.Token == 0 || r.Token == l.Token) && b.stillHeld(slot)
}

// rememberLost stores a lease that ended without its holder's doing. It appends without copying,
// which is safe because a frozen view never reads past its own length; copying would be quadratic
// when a session loses all its leases.
func (b *Book) rememberLost(slot uint32, x Lost) {
	more := b.more(slot)
	old, told := more.lost, more.told
	if len(old) >= MaxLost {
		old = old[len(old)-MaxLost+1:]
		told = max(0, told-1)
	}
	b.setLost(slot, append(old, x), told)
}

// TenantOf is the tenant of a session; "" if there is no such session.
func (b *Book) TenantOf(id SessionID) string {
	if slot := b.findSession(id); slot != 0 {
		return b.owner(slot).tenant()
	}
	return ""
}

// findSession gives the slot of a session, closed ones included; 0 if it is not known.
func (b *Book) findSession(id SessionID) uint32 {
	h := maphash.Bytes(b.sessionByID.Seed(), id[:])
	return b.sessionByID.Find(h, func(slot uint32) bool { return b.sessions.At(slot).ID == id })
}

func (b *Book) sessionHash(slot uint32) uint64 {
	return maphash.Bytes(b.sessionByID.Seed(), b.sessions.At(slot).ID[:])
}
