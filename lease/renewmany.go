package lease

import (
	"encoding/binary"
	"math/bits"
	"time"
)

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
// table row instead of its ID. The command is therefore a third of the size, and replicas need not look up the
// sessions.
//
// A RenewAt gives the same results as the original RenewMany, with one exception. If a session ended after Locate and
// was reopened with the same ID, RenewAt may report the session as unknown.
type RenewAt struct{ Sessions []SessionAt }

// SessionAt identifies a session by its table row (Slot), which is the same on all replicas. Mark is a fingerprint of
// the session, and detects that a later session has reused the row.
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

// mark returns a fingerprint that tells a session apart from later sessions in the same table row. The fingerprint
// need not be secret, because the leader has already authenticated the request.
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
		r.Remaining, r.Grace = min(r.Remaining, p.Lifespan), min(r.Grace, p.Grace)
	})
	r.Heartbeat = r.Remaining / HeartbeatFraction
	extra := ld.extra(slot)
	// A restored ledger does not know about leases that were granted after the backup. While checkouts are blocked
	// after a restore, every client must therefore send a Renew that lists its leases.
	r.News = r.News || len(extra.lost) > extra.told || len(ld.offersOf(s)) > 0 || ld.mayHaveLostLeases(slot)
	return r
}
