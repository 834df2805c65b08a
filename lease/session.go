package lease

import (
	"crypto/subtle"
	"hash/maphash"
)

// enterSession finds the session that a request names, and checks that the request may use it. A request with a higher
// incarnation number comes from a newer process, which takes over the session. The takeover restarts the sequence
// numbers and locks out the older process.
func (b *Ledger) enterSession(ref SessionRef) (slot uint32, s *sessionRow, refusal *Refusal) {
	slot = b.findSession(ref.ID)
	reason := b.authenticate(slot, ref.Digest, ref.Incarnation)
	switch reason {
	case "":
		return slot, b.editSession(slot, ref.Incarnation), nil
	case Forbidden:
		return 0, nil, refuse(reason, "wrong secret for session %s", ref.ID)
	case Fenced:
		return 0, nil, refuse(reason, "a newer process has taken over this session (it has incarnation %d, and this request has %d)", b.sessions.At(slot).Incarnation, ref.Incarnation)
	}
	if slot != 0 {
		return 0, nil, refuse(reason, "session %s is closed; check out again with a new session", ref.ID)
	}
	return 0, nil, refuse(reason, "session %s does not exist, because it was never opened, was closed or has expired; check out again with a new session", ref.ID)
}

// authenticate returns the reason why a request may not use a session, or "" if the request is allowed. The slot
// argument is 0 if the session was not found. No error message is formatted here, because one batch may have thousands
// of refusals.
func (b *Ledger) authenticate(slot uint32, digest SecretDigest, incarnation uint64) Reason {
	if slot != 0 && subtle.ConstantTimeCompare(b.sessions.At(slot).Digest[:], digest[:]) != 1 {
		return Forbidden
	}
	return b.mayAct(slot, incarnation)
}

// mayAct is like authenticate, for a request whose secret has already been verified.
func (b *Ledger) mayAct(slot uint32, incarnation uint64) Reason {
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

// editSession returns a session's record for modification. If the request has a higher incarnation number than the
// session, the new process takes over the session and the sequence numbers restart.
func (b *Ledger) editSession(slot uint32, incarnation uint64) *sessionRow {
	s := b.sessions.Edit(b.gen, slot)
	if incarnation > s.Incarnation {
		s.Incarnation, s.Seq = incarnation, 0
		b.setLastResult(slot, Done{})
	}
	return s
}

// checkSeq compares a request's sequence number with the session's last one. A higher number is a new request,
// the same number is a duplicate (replay), and a lower number is refused.
func (b *Ledger) checkSeq(slot uint32, seq uint64, kind DoneKind) (replay bool, refusal *Refusal) {
	s := b.sessions.At(slot)
	switch {
	case seq == 0:
		return false, nil
	case seq < s.Seq:
		return false, refuse(StaleRequest, "the request was ignored, because its sequence number %d is lower than the session's last one (%d)", seq, s.Seq)
	case seq == s.Seq && b.lastResult(slot).Kind != kind:
		return false, refuse(StaleRequest, "sequence number %d was already used for a different kind of request; give each new request a higher sequence number", seq)
	}
	return seq == s.Seq, nil
}

// storeResult stores the result of a request that has a sequence number, so that duplicates get the same
// response.
func (b *Ledger) storeResult(slot uint32, seq uint64, d Done) {
	if seq != 0 {
		b.sessions.Edit(b.gen, slot).Seq = seq
		b.setLastResult(slot, d)
	}
}

// openSession creates the session of a request. The caller must have validated the request.
func (b *Ledger) openSession(req *request) uint32 {
	return b.addSession(SessionRecord{
		ID: req.Session.ID, Digest: req.Session.Digest, Tenant: req.Tenant, Principal: req.Principal, InstanceID: req.InstanceID,
		Incarnation: max(1, req.Session.Incarnation), Lifespan: DefaultProfile.Lifespan, Grace: DefaultProfile.Grace,
		Ephemeral: req.Ephemeral,
	})
}

// addSession stores a session that has no leases yet.
func (b *Ledger) addSession(r SessionRecord) uint32 {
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

// closeSession closes a session. Any leases that the session still has must have a fixed end time. The closed session
// is kept for at least one TTL plus grace period after its last heartbeat, so that a delayed duplicate of its first
// request cannot reopen it. If the server created the session for a single request and no leases remain, the session
// is removed immediately, because it cannot receive duplicates.
func (b *Ledger) closeSession(slot uint32) {
	s := b.sessions.Edit(b.gen, slot)
	if s.Leases == 0 && s.ephemeral() {
		b.forgetSession(slot)
		return
	}
	b.endPlacesOf(slot, Left)
	b.liveSessions--
	b.countSession(b.owner(slot).tenant(), -1, 0)
	b.setLastResult(slot, Done{})
	b.setLost(slot, nil, 0)
	s.flags |= closed
}

func (b *Ledger) forgetSession(slot uint32) {
	b.endPlacesOf(slot, Left)
	s := b.sessions.At(slot)
	b.liveSessions -= s.liveCount()
	b.countSession(b.owner(slot).tenant(), -s.liveCount(), -s.unleasedCount())
	b.sessionByID.Remove(b.sessionHash(slot), slot)
	b.dueSessions.Remove(slot)
	b.clearSession(slot)
	b.sessionSlots.Put(slot)
}

// heartbeat extends the deadlines of all the session's leases. The heartbeat counter (Rev) stays at unleasedRev until
// the session gets its first lease, because other code relies on that value to recognize unused sessions.
func (b *Ledger) heartbeat(s *sessionRow) {
	s.Renewed = b.Now()
	if s.Rev != unleasedRev {
		s.Rev++
	}
}

func (b *Ledger) sessionInfo(s *sessionRow) SessionInfo {
	shortest := b.spanOf(s).Lifespan
	b.eachLeaseOf(s, func(slot uint32, _ *leaseRow) {
		shortest = min(shortest, b.profileOf(slot).Lifespan)
	})
	return SessionInfo{ID: s.ID, Incarnation: s.Incarnation, Heartbeat: shortest / HeartbeatFraction}
}

// eachLeaseOf visits the leases of a session in the order they were granted.
func (b *Ledger) eachLeaseOf(s *sessionRow, visit func(slot uint32, l *leaseRow)) {
	for slot := s.First; slot != 0; {
		l := b.leases.At(slot)
		next := l.next()
		visit(slot, l)
		slot = next
	}
}

func (b *Ledger) renew(c Renew) Reply {
	if len(c.Held) > MaxLeasesPerSession+MaxLost {
		return Reply{Refusal: refuse(Invalid, "the heartbeat lists %d leases, but a session holds at most %d", len(c.Held), MaxLeasesPerSession)}
	}
	slot, s, refusal := b.enterSession(c.Session)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	b.heartbeat(s)
	b.acceptOffersOf(s)
	b.reclaimIdle(slot, c.Idle)
	b.endUnlicensed(slot)
	r := Reply{Session: b.sessionInfo(s)}
	b.eachLeaseOf(s, func(slot uint32, _ *leaseRow) {
		if b.stillHeld(slot) {
			r.Leases = append(r.Leases, b.showLease(slot))
		}
	})
	r.Lost = b.reportLost(slot, c.Held)
	return r
}

// reportLost returns the leases that a session has lost. Once a loss has been reported, it is forgotten, unless the
// client still lists the lease as held. If the client lists a lease that the ledger does not know, the lease is
// reported as lost without a reason.
func (b *Ledger) reportLost(slot uint32, held []Ref) (lost []Lost) {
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
	extra := b.extra(slot)
	for i, x := range extra.lost {
		if i >= extra.told || believed(x.Ref) {
			keep = append(keep, x.told())
			known[x.ID] = true
		}
	}
	if len(extra.lost) > 0 {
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

// holds reports whether a reference names a lease that the session holds. A zero fencing token matches
// any lease with that ID.
func (b *Ledger) holds(session uint32, r Ref) bool {
	slot := b.findLease(r.ID)
	if slot == 0 {
		return false
	}
	l := b.leases.At(slot)
	return l.Session == session && (r.Token == 0 || r.Token == l.Token) && b.stillHeld(slot)
}

// rememberLost records that a session has lost a lease. It appends to the list in place, because copying the list
// would take quadratic time when a session loses all of its leases. Appending is safe, because a snapshot of the list
// has a fixed length and never sees the new elements.
func (b *Ledger) rememberLost(slot uint32, x Lost) {
	extra := b.extra(slot)
	old, told := extra.lost, extra.told
	if len(old) >= MaxLost {
		old = old[len(old)-MaxLost+1:]
		told = max(0, told-1)
	}
	b.setLost(slot, append(old, x), told)
}

// TenantOf returns the tenant of a session, or "" if the session does not exist.
func (b *Ledger) TenantOf(id SessionID) string {
	if slot := b.findSession(id); slot != 0 {
		return b.owner(slot).tenant()
	}
	return ""
}

// findSession returns the table row of a live or closed session, or 0 if the session is unknown.
func (b *Ledger) findSession(id SessionID) uint32 {
	h := maphash.Bytes(b.sessionByID.Seed(), id[:])
	return b.sessionByID.Find(h, func(slot uint32) bool { return b.sessions.At(slot).ID == id })
}

func (b *Ledger) sessionHash(slot uint32) uint64 {
	return maphash.Bytes(b.sessionByID.Seed(), b.sessions.At(slot).ID[:])
}
