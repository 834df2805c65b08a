package lease

import (
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// SessionID identifies a session. The client generates the 128-bit ID at random.
type SessionID [16]byte

func (id SessionID) String() string { return hex.EncodeToString(id[:]) }

// IsZero reports whether id is the zero value, which names no session.
func (id SessionID) IsZero() bool { return id == SessionID{} }

// ParseSessionID parses 32 hexadecimal digits, with or without UUID dashes.
func ParseSessionID(s string) (SessionID, error) {
	var id SessionID
	digits := make([]byte, 0, 32)
	for i := range len(s) {
		if s[i] != '-' {
			digits = append(digits, s[i])
		}
	}
	if len(digits) != 32 {
		return id, fmt.Errorf("invalid session ID %.40q: expected 32 hexadecimal digits", s)
	}
	if _, err := hex.Decode(id[:], digits); err != nil {
		return id, fmt.Errorf("invalid session ID %.40q: expected 32 hexadecimal digits", s)
	}
	if id.IsZero() {
		return id, fmt.Errorf("the session ID must not be all zeros; generate a random one")
	}
	return id, nil
}

// SecretDigest is the first half of the SHA-256 hash of a session's secret. The Raft log and snapshots contain
// only the digest, so the secret itself stays with the client.
type SecretDigest [16]byte

// Principal describes who is running a session, such as the user and host. Policy rules and seat sharing are based on
// these fields. A Principal does not identify a session, because one user can run several sessions on a host.
type Principal struct {
	User, Host, IP, Display, VendorDefined, Project string
	// guest is true if User has a domain and credentials prove it. The ledger derives it from UserVerified.
	guest bool
}

// SessionRef identifies a session and proves that the caller may act for it.
type SessionRef struct {
	ID     SessionID
	Digest SecretDigest
	// Incarnation counts the processes that have run this session, starting at 1. Once a process with a higher number
	// has used the session, requests with lower numbers are refused. 0 stands for the session's current number, which
	// suits simple clients such as curl.
	Incarnation uint64
	// Seq numbers the checkouts and check-ins that one process sends in this session. A request that repeats the last
	// number is a duplicate, so it has no further effect and gets the same response. 0 turns off this duplicate
	// detection.
	Seq uint64
}

// SessionInfo is the information about a session that responses include.
type SessionInfo struct {
	ID          SessionID
	Incarnation uint64
	// Heartbeat is the renewal interval, which is a third of the shortest TTL among the session's leases.
	Heartbeat time.Duration
}

// Done is the stored result of a request. If the request arrives again, the ledger responds with this result.
type Done struct {
	Kind     DoneKind
	Refusal  *Refusal
	Granted  []Ref
	Released []Released
	Lost     []Lost
	// Refused are the items that a partial checkout did not get.
	Refused []Refused
}

// isOneGrant reports whether the result is the usual one, a checkout that got exactly one lease.
func (d *Done) isOneGrant() bool {
	hasMore := d.Refusal != nil || len(d.Refused)+len(d.Released)+len(d.Lost) > 0
	return d.Kind == DoneCheckout && len(d.Granted) == 1 && !hasMore
}

// DoneKind says whether a stored result belongs to a checkout or a check-in.
type DoneKind uint8

// The types of requests that have a sequence number.
const (
	DoneNothing DoneKind = iota
	DoneCheckout
	DoneCheckIn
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
	if slot != 0 && !ld.sessions.At(slot).closed() {
		return 0, nil, refuse(reason, "session %s cannot be resumed, because the cluster was recovered and may have forgotten its check-ins; check out again with a new session", ref.ID)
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
	case incarnation > s.Incarnation && ld.mayHaveReleasedLease(slot):
		return SessionUnknown
	}
	return ""
}

// editSession returns a session's record for modification. If the request has a higher incarnation number than the
// session, the new process takes over the session and the sequence numbers restart.
func (ld *Ledger) editSession(slot sessionSlot, incarnation uint64) *sessionRow {
	s := ld.sessions.Edit(ld.gen, slot)
	if incarnation > s.Incarnation {
		s.Incarnation = incarnation
		s.Seq = 0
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
		Ephemeral: req.Ephemeral, UserVerified: req.UserVerified,
	})
}

// addSession stores a session that has no leases yet.
func (ld *Ledger) addSession(r SessionRecord) sessionSlot {
	r.Renewed = ld.Now()
	r.Rev = unleasedRev
	r.First = 0
	r.Tail = 0
	r.Leases = 0
	r.Lost = nil
	r.Told = 0
	slot := ld.sessionIndex.slots.Take()
	ld.putSession(slot, &r)
	ld.sessionIndex.byID.Add(ld.sessionHash(slot), slot, ld.sessionHash)
	ld.sessionIndex.due.Push(slot, ld.sessionDue(slot))
	live := ld.sessions.At(slot).liveCount()
	ld.sessionIndex.live += live
	ld.sessionIndex.exempt += ld.sessions.At(slot).exemptCount()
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
	ld.sessionIndex.exempt -= s.exemptCount()
	ld.tenants.countSession(ld.owner(slot).tenant(), -s.liveCount(), -s.unleasedCount())
	ld.sessionIndex.byID.Remove(ld.sessionHash(slot), slot)
	ld.sessionIndex.due.Remove(slot)
	ld.clearSession(slot)
	ld.sessionIndex.slots.Put(slot)
}

func (t *tables) sessionInfo(s *sessionRow) SessionInfo {
	shortest := t.spanOf(s).Lifespan
	t.eachLeaseOf(s, func(slot leaseSlot, _ *leaseRow) {
		shortest = min(shortest, t.profileOf(slot).Lifespan)
	})
	return SessionInfo{ID: s.ID, Incarnation: s.Incarnation, Heartbeat: shortest / HeartbeatFraction}
}

// LongestHeartbeat returns the longest heartbeat interval of the sessions that must renew a lease, or 0 if there is none.
func (v *View) LongestHeartbeat() (longest time.Duration) {
	for _, s := range v.t.sessions.All {
		renews := false
		v.t.eachLeaseOf(s, func(slot leaseSlot, _ *leaseRow) { renews = renews || v.t.pinAt(slot) == nil })
		if renews {
			longest = max(longest, v.t.sessionInfo(s).Heartbeat)
		}
	}
	return longest
}

// eachLeaseOf visits the leases of a session in the order they were granted.
func (t *tables) eachLeaseOf(s *sessionRow, visit func(slot leaseSlot, l *leaseRow)) {
	for slot := s.First; slot != 0; {
		l := t.leases.At(slot)
		next := l.next()
		visit(slot, l)
		slot = next
	}
}

// holds reports whether a reference names a lease that the session holds. A zero fencing token matches
// any lease with that ID.
func (ld *Ledger) holds(session sessionSlot, r Ref) bool {
	slot := ld.findLease(r.ID)
	if slot == 0 {
		return false
	}
	l := ld.leases.At(slot)
	return l.Session == session && selects(r.Token, l.Token) && ld.stillHeld(slot)
}

// TenantOf returns the tenant of a session, or "" if the session does not exist.
func (ld *Ledger) TenantOf(id SessionID) string {
	if slot := ld.findSession(id); slot != 0 {
		return ld.owner(slot).tenant()
	}
	return ""
}

// findSession returns the slot of a live or closed session, or 0 if the session is unknown.
func (ld *Ledger) findSession(id SessionID) sessionSlot {
	h := maphash.Bytes(ld.sessionIndex.byID.Seed(), id[:])
	return ld.sessionIndex.byID.Find(h, func(slot sessionSlot) bool { return ld.sessions.At(slot).ID == id })
}

func (ld *Ledger) sessionHash(slot sessionSlot) uint64 {
	return maphash.Bytes(ld.sessionIndex.byID.Seed(), ld.sessions.At(slot).ID[:])
}

// sessionIndex holds the data that is derived from the sessions.
type sessionIndex struct {
	slots table.Numbers[sessionSlot]
	byID  table.Index[sessionSlot]
	due   table.Due[sessionSlot, Time] // the sessions without a lease
	live  int                          // the sessions that are not closed
	// exempt counts the sessions that are exempt from authentication.
	exempt int
	// unaware holds the sessions that have not been told yet that an operator killed a lease.
	unaware map[sessionSlot]bool
}

// liveCount returns the number of sessions that are not closed.
func (x *sessionIndex) liveCount() int { return x.live }

// full reports whether the ledger has MaxSessions sessions, including closed ones.
func (x *sessionIndex) full() bool { return x.byID.Len() >= MaxSessions }

// byDeadline returns the index of the sessions that have no lease, which expire unless they send heartbeats.
func (x *sessionIndex) byDeadline() *table.Due[sessionSlot, Time] { return &x.due }

// indexSessions rebuilds the session index. It fails if two sessions have the same ID.
func (ld *Ledger) indexSessions() error {
	ld.sessionIndex = sessionIndex{byID: table.NewIndex[sessionSlot]()}
	x := &ld.sessionIndex
	ld.eachSession(func(slot sessionSlot, s *sessionRow) bool {
		x.slots.MarkTaken(slot)
		if s.Leases == 0 {
			x.due.Push(slot, ld.sessionDue(slot))
		}
		x.live += s.liveCount()
		x.exempt += s.exemptCount()
		ld.tenants.countSession(ld.owner(slot).tenant(), s.liveCount(), s.unleasedCount())
		return true
	})
	ld.indexUnaware()
	sessions := func(yield func(slot sessionSlot) bool) {
		ld.eachSession(func(slot sessionSlot, _ *sessionRow) bool { return yield(slot) })
	}
	sameID := func(i, j sessionSlot) bool { return ld.sessions.At(i).ID == ld.sessions.At(j).ID }
	if duplicates := x.byID.Fill(sessions, ld.sessionHash, sameID); len(duplicates) > 0 {
		return fmt.Errorf("duplicate session %s", ld.sessions.At(duplicates[0]).ID)
	}
	return nil
}

// link appends a lease to the list of its session.
func (ld *Ledger) link(s *sessionRow, slot leaseSlot, l *leaseRow) {
	if s.Leases == 0 {
		ld.sessionIndex.due.Remove(l.Session) // a session with leases does not expire
	}
	if s.Tail == 0 {
		s.First = slot
	} else {
		ld.leases.Edit(ld.gen, s.Tail).setNext(slot)
	}
	l.Prev = s.Tail
	s.Tail = slot
	s.Leases++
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
