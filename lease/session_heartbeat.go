package lease

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"time"
)

// HeartbeatFraction is the number of heartbeats that a client sends per TTL.
const HeartbeatFraction = 3

// Renew is a heartbeat, which extends every lease of the session. If Session.Incarnation is higher than before, Renew
// also hands the session over to a new process. Held optionally lists the leases that the client thinks it holds, and
// Reply.Lost reports those that have ended.
type Renew struct {
	Session SessionRef
	Held    []Ref
	// Idle is how long the user has not interacted with the application, or 0 if the client does not report it.
	Idle time.Duration
}

func (Renew) isCommand() {}

func (ld *Ledger) renew(c Renew) Reply {
	if len(c.Held) > MaxLeasesPerSession+MaxLost {
		return Reply{Refusal: refuse(Invalid, "the heartbeat lists %d leases, but a session holds at most %d", len(c.Held), MaxLeasesPerSession)}
	}
	slot, s, refusal := ld.enterSession(c.Session)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	if ld.applies(idleSeatsHaveOneHolder) { // the heartbeat must not extend an idle lease
		ld.reclaimIdle(slot, c.Idle)
	}
	ld.heartbeat(s)
	ld.acceptOffersOf(s)
	if !ld.applies(idleSeatsHaveOneHolder) {
		ld.reclaimIdle(slot, c.Idle)
	}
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

// heartbeat extends the deadlines of all the session's leases. The heartbeat counter (Rev) stays at unleasedRev until
// the session gets its first lease, because other code relies on that value to recognize unused sessions.
func (ld *Ledger) heartbeat(s *sessionRow) {
	s.Renewed = ld.Now()
	if s.Rev != unleasedRev {
		s.Rev++
	}
}

// MaxRenewMany limits the number of sessions in one RenewMany. The limit is enough for one host or relay. A command
// with this many sessions fills a third of a log entry and is applied in under two milliseconds.
const MaxRenewMany = 4096

// RenewMany renews many sessions in one command, for agents and relays that send heartbeats on behalf of other
// processes. The sessions are handled independently and in order, so a refusal for one session does not affect the
// others. The response has only a summary for each session (Reply.Renewed). If a summary has the News flag set, the
// client must send a Renew to get the details.
type RenewMany struct{ Sessions []Heartbeat }

// Heartbeat identifies one session in a RenewMany. Its fields have the same meaning as in SessionRef.
type Heartbeat struct {
	ID          SessionID
	Digest      SecretDigest
	Incarnation uint64
}

func (RenewMany) isCommand() {}

// RenewAt is a compact form of RenewMany that the leader creates with Locate. RenewAt identifies each session by its
// slot instead of its ID. The command is therefore a third of the size, and replicas need not look up the sessions.
//
// A RenewAt gives the same results as the original RenewMany, with one exception. If a session ended after Locate and
// was reopened with the same ID, RenewAt may report the session as unknown.
type RenewAt struct{ Sessions []SessionAt }

// SessionAt identifies a session by its slot (Slot), which is the same on all replicas. Mark is a fingerprint of the
// session, and detects that a later session has reused the row.
type SessionAt struct {
	Slot        uint32
	Mark        uint64
	Incarnation uint64
}

func (RenewAt) isCommand() {}

// Locate converts a RenewMany to a RenewAt. It returns false if any session cannot be renewed now. In that case, the
// caller should propose the original RenewMany, whose response says why each renewal failed.
func (ld *Ledger) Locate(c RenewMany) (RenewAt, bool) {
	if len(c.Sessions) > MaxRenewMany {
		return RenewAt{}, false
	}
	at := RenewAt{Sessions: make([]SessionAt, len(c.Sessions))}
	for i := range c.Sessions {
		beat := &c.Sessions[i]
		slot := ld.findSession(beat.ID)
		if ld.authenticate(slot, beat.Digest, beat.Incarnation) != "" {
			return RenewAt{}, false
		}
		at.Sessions[i] = SessionAt{Slot: uint32(slot), Mark: ld.sessions.At(slot).mark(), Incarnation: beat.Incarnation}
	}
	return at, true
}

// Named converts a RenewAt back to a RenewMany, for code that inspects the log and needs session IDs. A session that
// has ended gets a zero ID.
func (ld *Ledger) Named(c RenewAt) RenewMany {
	many := RenewMany{Sessions: make([]Heartbeat, len(c.Sessions))}
	for i, x := range c.Sessions {
		if s := ld.marked(x); s != nil {
			many.Sessions[i] = Heartbeat{ID: s.ID, Digest: s.Digest, Incarnation: x.Incarnation}
		}
	}
	return many
}

// RenewsWithin reports whether a command is a heartbeat for a lease whose TTL has ended, or ends within the given time.
func (ld *Ledger) RenewsWithin(cmd Command, d time.Duration) bool {
	due := func(s *sessionRow) (found bool) {
		if s == nil {
			return false
		}
		ld.eachLeaseOf(s, func(slot leaseSlot, _ *leaseRow) {
			found = found || ld.pinAt(slot) == nil && ld.deadlineOf(slot) <= ld.Now().Add(d)
		})
		return found
	}
	dueByID := func(id SessionID) bool {
		slot := ld.findSession(id)
		return slot != 0 && due(ld.sessions.At(slot))
	}
	switch c := cmd.(type) {
	case Renew:
		return dueByID(c.Session.ID)
	case RenewMany:
		return slices.ContainsFunc(c.Sessions, func(x Heartbeat) bool { return dueByID(x.ID) })
	case RenewAt:
		return slices.ContainsFunc(c.Sessions, func(x SessionAt) bool { return due(ld.marked(x)) })
	}
	return false
}

// mark returns a fingerprint that tells a session apart from later sessions in the same slot. The fingerprint need not
// be secret, because the leader has already authenticated the request.
func (r *sessionRow) mark() uint64 {
	return binary.LittleEndian.Uint64(r.ID[:8]) ^ bits.RotateLeft64(binary.LittleEndian.Uint64(r.ID[8:]), 32) ^ binary.LittleEndian.Uint64(r.Digest[:8])
}

// marked returns the session that a SessionAt refers to, or nil if that session no
// longer exists.
func (ld *Ledger) marked(x SessionAt) *sessionRow {
	if s := ld.sessions.At(sessionSlot(x.Slot)); s != nil && s.ID != (SessionID{}) && s.mark() == x.Mark {
		return s
	}
	return nil
}

// Renewed is the result of a RenewMany for one session.
type Renewed struct {
	// Reason is why the renewal was refused, or empty if it succeeded.
	Reason Reason
	// News is true if the client should send a Renew to get the details of a change. News is set if the session has
	// lost leases or their licenses, was granted leases from the queue, or may have lost leases in a restore.
	News   bool
	Leases int // the number of leases that the session holds
	// Remaining and Grace are the shortest TTL and the shortest grace period among the session's leases. The two
	// values do not apply to leases with a fixed end time, such as borrowed leases.
	Remaining, Grace time.Duration
	// Heartbeat is the renewal interval.
	Heartbeat time.Duration
	// HeldSum is a checksum of the leases that were renewed; see SumRefs. If the client computes a different checksum
	// from its leases, the client must send a Renew.
	HeldSum uint64
}

// SumRefs returns an order-independent checksum of a set of leases. The eight-byte checksum lets a
// client verify that it has the same leases as the cluster. The checksum detects accidents such as a
// restored backup, but does not protect against an attacker.
func SumRefs(refs func(yield func(Ref) bool)) (sum uint64) {
	for r := range refs {
		sum += r.mix()
	}
	return sum
}

// mix hashes the ID and fencing token to 64 bits with the splitmix64 finalizer, so that different sets of
// leases are unlikely to have the same sum.
func (r Ref) mix() uint64 {
	x := uint64(r.ID)*0x9e3779b97f4a7c15 ^ uint64(r.Token)
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func (ld *Ledger) renewMany(c RenewMany) Reply {
	if len(c.Sessions) > MaxRenewMany {
		return tooMany(len(c.Sessions))
	}
	out := make([]Renewed, len(c.Sessions))
	for i := range c.Sessions {
		beat := &c.Sessions[i]
		slot := ld.findSession(beat.ID)
		out[i] = ld.renewOne(slot, ld.authenticate(slot, beat.Digest, beat.Incarnation), beat.Incarnation)
	}
	return Reply{Renewed: out}
}

func (ld *Ledger) renewAt(c RenewAt) Reply {
	if len(c.Sessions) > MaxRenewMany {
		return tooMany(len(c.Sessions))
	}
	out := make([]Renewed, len(c.Sessions))
	for i, x := range c.Sessions {
		var slot sessionSlot
		if ld.marked(x) != nil {
			slot = sessionSlot(x.Slot)
		}
		out[i] = ld.renewOne(slot, ld.mayAct(slot, x.Incarnation), x.Incarnation)
	}
	return Reply{Renewed: out}
}

func tooMany(sessions int) Reply {
	return Reply{Refusal: refuse(Invalid, "the heartbeat has %d sessions, but the limit is %d", sessions, MaxRenewMany)}
}

// renewOne renews one session of a RenewMany or RenewAt. If the caller passes a nonempty Reason, the renewal is
// refused with that reason.
func (ld *Ledger) renewOne(slot sessionSlot, against Reason, incarnation uint64) Renewed {
	if against != "" {
		return Renewed{Reason: against}
	}
	s := ld.editSession(slot, incarnation)
	ld.heartbeat(s)
	return ld.renewed(slot, s)
}

func (ld *Ledger) renewed(slot sessionSlot, s *sessionRow) Renewed {
	span := ld.spanOf(s)
	r := Renewed{Leases: int(s.Leases), Remaining: span.Lifespan, Grace: span.Grace}
	ld.eachLeaseOf(s, func(slot leaseSlot, l *leaseRow) {
		if ld.pinAt(slot) != nil { // heartbeats do not extend a lease that has a fixed end time
			if !ld.stillHeld(slot) {
				r.Leases--
			}
			return
		}
		if ld.stillHeld(slot) {
			r.HeldSum += Ref{ID: l.id(slot), Token: l.Token}.mix()
		}
		r.News = r.News || ld.mustEnd(slot)
		p := ld.profileOf(slot)
		r.Remaining = min(r.Remaining, p.Lifespan)
		r.Grace = min(r.Grace, p.Grace)
	})
	r.Heartbeat = r.Remaining / HeartbeatFraction
	extra := ld.extra(slot)
	// A restored ledger does not know about leases that were granted after the backup. While checkouts are blocked
	// after a restore, every client must therefore send a Renew that lists its leases.
	r.News = r.News || len(extra.lost) > extra.told || len(ld.offersOf(s)) > 0 || ld.mayHaveLostLeases(slot)
	return r
}

// Lost describes a lease that ended although its holder did not check it in.
type Lost struct {
	Ref
	Feature string
	Reason  Release
	// Count and Until are set if an operator killed the lease and its holder has not been told yet. Count is how many
	// seats the holder may still be using, and Until is when the holder must stop. Both fields appear in snapshots and
	// are zero in responses.
	Count int
	Until Time
}

// told returns the description of a lost lease for the client, which omits the internal fields Count and Until.
func (x Lost) told() Lost { return Lost{Ref: x.Ref, Feature: x.Feature, Reason: x.Reason} }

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
			lost = append(lost, x.told())
			known[x.ID] = true
		}
		if known[x.ID] || x.Reason == ReleasedRequeued { // see Ledger.returns
			keep = append(keep, x.told())
		}
	}
	if len(extra.lost) > 0 {
		ld.setLost(slot, keep, len(keep))
	}
	for _, h := range held {
		if !ld.holds(slot, h) && !known[h.ID] {
			lost = append(lost, Lost{Ref: h})
		}
	}
	return lost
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
			if selects(tenant, owner) && x.Until > ld.Now() && ld.findLease(x.ID) == 0 {
				running[featureKey{owner, x.Feature}] += x.Count
			}
		}
	}
	for _, k := range slices.SortedFunc(maps.Keys(running), compareFeatures) {
		if excess := running[k] - ld.unusedSeats(k); excess > 0 {
			list = append(list, featureAlarm(AlarmReclaimed, k.tenant, k.feature, fmt.Sprintf(
				"programs may be using %s more than the license allows, because reclaimed seats were granted again before their old holders noticed", seatsText(excess))))
		}
	}
	return list
}

// unusedSeats returns how many more seats of a feature its licenses could cover now.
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
