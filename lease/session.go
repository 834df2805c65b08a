package lease

import (
	"crypto/subtle"
	"hash/maphash"
)

// enterSession finds the session that a request names, and checks that the request may use it. A request with a higher
// incarnation number comes from a newer process, which takes over the session. The takeover restarts the sequence
// numbers and locks out the older process.
func (ld *Ledger) enterSession(ref SessionRef) (slot sessionSlot, s *sessionRow, refusal *Refusal) {
	slot = ld.findSession(ref.ID)
	reason := ld.authenticate(slot, ref.Digest, ref.Incarnation)
	switch reason {
	case "":
		return slot, ld.editSession(slot, ref.Incarnation), nil
	case Forbidden:
		return 0, nil, refuse(reason, "wrong secret for session %s", ref.ID)
	case Fenced:
		return 0, nil, refuse(reason, "a newer process has taken over this session (it has incarnation %d, and this request has %d)", ld.sessions.At(slot).Incarnation, ref.Incarnation)
	}
	if slot != 0 {
		return 0, nil, refuse(reason, "session %s is closed; check out again with a new session", ref.ID)
	}
	return 0, nil, refuse(reason, "session %s does not exist, because it was never opened, was closed or has expired; check out again with a new session", ref.ID)
}

// authenticate returns the reason why a request may not use a session, or "" if the request is allowed. The slot
// argument is 0 if the session was not found. No error message is formatted here, because one batch may have thousands
// of refusals.
func (ld *Ledger) authenticate(slot sessionSlot, digest SecretDigest, incarnation uint64) Reason {
	if slot != 0 && subtle.ConstantTimeCompare(ld.sessions.At(slot).Digest[:], digest[:]) != 1 {
		return Forbidden
	}
	return ld.mayAct(slot, incarnation)
}

// mayAct is like authenticate, for a request whose secret has already been verified.
func (ld *Ledger) mayAct(slot sessionSlot, incarnation uint64) Reason {
	if slot == 0 {
		return SessionUnknown
	}
	switch s := ld.sessions.At(slot); {
	case s.closed():
		return SessionUnknown
	case incarnation != 0 && incarnation < s.Incarnation:
		return Fenced
	}
	return ""
}

// editSession returns a session's record for modification. If the request has a higher incarnation number than the
// session, the new process takes over the session and the sequence numbers restart.
func (ld *Ledger) editSession(slot sessionSlot, incarnation uint64) *sessionRow {
	s := ld.sessions.Edit(ld.gen, slot)
	if incarnation > s.Incarnation {
		s.Incarnation, s.Seq = incarnation, 0
		ld.setLastResult(slot, Done{})
	}
	return s
}

// checkSeq compares a request's sequence number with the session's last one. A higher number is a new request,
// the same number is a duplicate (replay), and a lower number is refused.
func (ld *Ledger) checkSeq(slot sessionSlot, seq uint64, kind DoneKind) (replay bool, refusal *Refusal) {
	s := ld.sessions.At(slot)
	switch {
	case seq == 0:
		return false, nil
	case seq < s.Seq:
		return false, refuse(StaleRequest, "the request was ignored, because its sequence number %d is lower than the session's last one (%d)", seq, s.Seq)
	case seq == s.Seq && ld.lastResult(slot).Kind != kind:
		return false, refuse(StaleRequest, "sequence number %d was already used for a different kind of request; give each new request a higher sequence number", seq)
	}
	return seq == s.Seq, nil
}

// storeResult stores the result of a request that has a sequence number, so that duplicates get the same
// response.
func (ld *Ledger) storeResult(slot sessionSlot, seq uint64, d Done) {
	if seq != 0 {
		ld.sessions.Edit(ld.gen, slot).Seq = seq
		ld.setLastResult(slot, d)
	}
}

// openSession creates the session of a request. The caller must have validated the request.
func (ld *Ledger) openSession(req *request) sessionSlot {
	return ld.addSession(SessionRecord{
		ID: req.Session.ID, Digest: req.Session.Digest, Tenant: req.Tenant, Principal: req.Principal, InstanceID: req.InstanceID,
		Incarnation: max(1, req.Session.Incarnation), Lifespan: DefaultProfile.Lifespan, Grace: DefaultProfile.Grace,
		Ephemeral: req.Ephemeral,
	})
}

// addSession stores a session that has no leases yet.
func (ld *Ledger) addSession(r SessionRecord) sessionSlot {
	r.Renewed, r.Rev, r.First, r.Tail, r.Leases, r.Lost, r.Told = ld.Now(), unleasedRev, 0, 0, 0, nil, 0
	slot := ld.sessionIndex.slots.Take()
	ld.putSession(slot, &r)
	ld.sessionIndex.byID.Add(ld.sessionHash(slot), slot, ld.sessionHash)
	ld.sessionIndex.due.Push(slot, ld.sessionDue(slot))
	live := ld.sessions.At(slot).liveCount()
	ld.sessionIndex.live += live
	ld.tenants.countSession(r.Tenant, live, 1)
	return slot
}

// closeSession closes a session. Any leases that the session still has must have a fixed end time. The closed session
// is kept for at least one TTL plus grace period after its last heartbeat, so that a delayed duplicate of its first
// request cannot reopen it. If the server created the session for a single request and no leases remain, the session
// is removed immediately, because it cannot receive duplicates.
func (ld *Ledger) closeSession(slot sessionSlot) {
	s := ld.sessions.Edit(ld.gen, slot)
	if s.Leases == 0 && s.ephemeral() {
		ld.forgetSession(slot)
		return
	}
	ld.endEntriesOf(slot, Left)
	ld.sessionIndex.live--
	ld.tenants.countSession(ld.owner(slot).tenant(), -1, 0)
	ld.setLastResult(slot, Done{})
	ld.setLost(slot, nil, 0)
	s.flags |= closed
}

func (ld *Ledger) forgetSession(slot sessionSlot) {
	ld.endEntriesOf(slot, Left)
	s := ld.sessions.At(slot)
	ld.sessionIndex.live -= s.liveCount()
	ld.tenants.countSession(ld.owner(slot).tenant(), -s.liveCount(), -s.unleasedCount())
	ld.sessionIndex.byID.Remove(ld.sessionHash(slot), slot)
	ld.sessionIndex.due.Remove(slot)
	ld.clearSession(slot)
	ld.sessionIndex.slots.Put(slot)
}

// heartbeat extends the deadlines of all the session's leases. The heartbeat counter (Rev) stays at unleasedRev until
// the session gets its first lease, because other code relies on that value to recognize unused sessions.
func (ld *Ledger) heartbeat(s *sessionRow) {
	s.Renewed = ld.Now()
	if s.Rev != unleasedRev {
		s.Rev++
	}
}

func (ld *Ledger) sessionInfo(s *sessionRow) SessionInfo {
	shortest := ld.spanOf(s).Lifespan
	ld.eachLeaseOf(s, func(slot leaseSlot, _ *leaseRow) {
		shortest = min(shortest, ld.profileOf(slot).Lifespan)
	})
	return SessionInfo{ID: s.ID, Incarnation: s.Incarnation, Heartbeat: shortest / HeartbeatFraction}
}

// eachLeaseOf visits the leases of a session in the order they were granted.
func (ld *Ledger) eachLeaseOf(s *sessionRow, visit func(slot leaseSlot, l *leaseRow)) {
	for slot := s.First; slot != 0; {
		l := ld.leases.At(slot)
		next := l.next()
		visit(slot, l)
		slot = next
	}
}

func (ld *Ledger) renew(c Renew) Reply {
	if len(c.Held) > MaxLeasesPerSession+MaxLost {
		return Reply{Refusal: refuse(Invalid, "the heartbeat lists %d leases, but a session holds at most %d", len(c.Held), MaxLeasesPerSession)}
	}
	slot, s, refusal := ld.enterSession(c.Session)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	ld.heartbeat(s)
	ld.acceptOffersOf(s)
	ld.reclaimIdle(slot, c.Idle)
	ld.endUnlicensed(slot)
	r := Reply{Session: ld.sessionInfo(s)}
	ld.eachLeaseOf(s, func(slot leaseSlot, _ *leaseRow) {
		if ld.stillHeld(slot) {
			r.Leases = append(r.Leases, ld.showLease(slot))
		}
	})
	r.Lost = ld.reportLost(slot, c.Held)
	return r
}

// reportLost returns the leases that a session has lost. Once a loss has been reported, it is forgotten, unless the
// client still lists the lease as held. If the client lists a lease that the ledger does not know, the lease is
// reported as lost without a reason.
func (ld *Ledger) reportLost(slot sessionSlot, held []Ref) (lost []Lost) {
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
	extra := ld.extra(slot)
	for i, x := range extra.lost {
		if i >= extra.told || believed(x.Ref) {
			keep = append(keep, x.told())
			known[x.ID] = true
		}
	}
	if len(extra.lost) > 0 {
		ld.setLost(slot, keep, len(keep))
	}
	lost = append(lost, keep...)
	for _, h := range held {
		if !ld.holds(slot, h) && !known[h.ID] {
			lost = append(lost, Lost{Ref: h})
		}
	}
	return lost
}

// holds reports whether a reference names a lease that the session holds. A zero fencing token matches
// any lease with that ID.
func (ld *Ledger) holds(session sessionSlot, r Ref) bool {
	slot := ld.findLease(r.ID)
	if slot == 0 {
		return false
	}
	l := ld.leases.At(slot)
	return l.Session == session && (r.Token == 0 || r.Token == l.Token) && ld.stillHeld(slot)
}

// rememberLost records that a session has lost a lease. It appends to the list in place, because copying the list
// would take quadratic time when a session loses all of its leases. Appending is safe, because a snapshot of the list
// has a fixed length and never sees the new elements.
func (ld *Ledger) rememberLost(slot sessionSlot, x Lost) {
	extra := ld.extra(slot)
	old, told := extra.lost, extra.told
	if len(old) >= MaxLost {
		old = old[len(old)-MaxLost+1:]
		told = max(0, told-1)
	}
	ld.setLost(slot, append(old, x), told)
}

// TenantOf returns the tenant of a session, or "" if the session does not exist.
func (ld *Ledger) TenantOf(id SessionID) string {
	if slot := ld.findSession(id); slot != 0 {
		return ld.owner(slot).tenant()
	}
	return ""
}

// findSession returns the table row of a live or closed session, or 0 if the session is unknown.
func (ld *Ledger) findSession(id SessionID) sessionSlot {
	h := maphash.Bytes(ld.sessionIndex.byID.Seed(), id[:])
	return ld.sessionIndex.byID.Find(h, func(slot sessionSlot) bool { return ld.sessions.At(slot).ID == id })
}

func (ld *Ledger) sessionHash(slot sessionSlot) uint64 {
	return maphash.Bytes(ld.sessionIndex.byID.Seed(), ld.sessions.At(slot).ID[:])
}
