package lease

import (
	"encoding/binary"
	"math/bits"
	"time"
)

// MaxRenewMany bounds the sessions in one RenewMany. The limit is enough for one host or relay. A
// command of that size fills a third of a log entry and is applied in under two milliseconds.
const MaxRenewMany = 4096

// RenewMany renews many sessions in one command, for agents and relays that send heartbeats on behalf
// of other processes. The sessions are handled independently and in order, so a refusal for one does
// not affect the others. The results (Reply.Renewed) are only summaries. If a result has News set, the
// client must send a Renew for the details.
type RenewMany struct{ Sessions []Heartbeat }

// Heartbeat identifies one session in a RenewMany. Its fields have the same meaning as in SessionRef.
type Heartbeat struct {
	ID          SessionID
	Digest      SecretDigest
	Incarnation uint64
}

func (RenewMany) isCommand() {}

// RenewAt is a compact form of RenewMany that the leader creates with Locate. It identifies sessions
// by slot instead of by ID, so it needs a third of the bytes and replicas need no lookup. A RenewAt
// gives the same results as the original RenewMany, with one exception. If a session ended after
// Locate and was reopened with the same ID, RenewAt may report it as unknown.
type RenewAt struct{ Sessions []SessionAt }

// SessionAt identifies a session by its slot, which is the same on all replicas. Mark distinguishes the session
// from a later one that reuses the slot.
type SessionAt struct {
	Slot        uint32
	Mark        uint64
	Incarnation uint64
}

func (RenewAt) isCommand() {}

// Locate converts a RenewMany to a RenewAt. It returns false if any session cannot be renewed now. The caller
// should then propose the RenewMany itself, which reports the reason.
func (b *Book) Locate(c RenewMany) (RenewAt, bool) {
	if len(c.Sessions) > MaxRenewMany {
		return RenewAt{}, false
	}
	at := RenewAt{Sessions: make([]SessionAt, len(c.Sessions))}
	for i := range c.Sessions {
		beat := &c.Sessions[i]
		slot := b.findSession(beat.ID)
		if b.authenticate(slot, beat.Digest, beat.Incarnation) != "" {
			return RenewAt{}, false
		}
		at.Sessions[i] = SessionAt{Slot: slot, Mark: b.sessions.At(slot).mark(), Incarnation: beat.Incarnation}
	}
	return at, true
}

// Named converts a RenewAt back to a RenewMany, for observers of the log. A session that has ended gets a zero
// ID.
func (b *Book) Named(c RenewAt) RenewMany {
	many := RenewMany{Sessions: make([]Heartbeat, len(c.Sessions))}
	for i, x := range c.Sessions {
		if s := b.marked(x); s != nil {
			many.Sessions[i] = Heartbeat{ID: s.ID, Digest: s.Digest, Incarnation: x.Incarnation}
		}
	}
	return many
}

// mark returns a value that distinguishes sessions that use the same slot one after another. It is not a secret
// and does not authenticate anything, because the leader has already verified the session's secret.
func (r *sessionRow) mark() uint64 {
	return binary.LittleEndian.Uint64(r.ID[:8]) ^ bits.RotateLeft64(binary.LittleEndian.Uint64(r.ID[8:]), 32) ^ binary.LittleEndian.Uint64(r.Digest[:8])
}

// marked returns the session that a SessionAt refers to, or nil if that session no
// longer exists.
func (b *Book) marked(x SessionAt) *sessionRow {
	if s := b.sessions.At(x.Slot); s != nil && s.ID != (SessionID{}) && s.mark() == x.Mark {
		return s
	}
	return nil
}

// Renewed is the result of a RenewMany for one session.
type Renewed struct {
	// Reason is why the renewal was refused, or empty if it succeeded.
	Reason Reason
	// News is true if the client should send a Renew to get the details of a change. The session has lost
	// leases, has been granted leases from the queue, or may have lost leases in a restore.
	News   bool
	Leases int // the number of leases that the session holds
	// Remaining and Grace are the shortest TTL and the shortest grace period among the session's leases.
	// The two values do not apply to leases with a fixed end, such as borrowed ones.
	Remaining, Grace time.Duration
	// Heartbeat is the renewal interval.
	Heartbeat time.Duration
	// HeldSum is the SumRefs checksum of the leases that were renewed. If it differs from the client's own
	// checksum, the client must send a Renew.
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

func (b *Book) renewMany(c RenewMany) Reply {
	if len(c.Sessions) > MaxRenewMany {
		return tooMany(len(c.Sessions))
	}
	out := make([]Renewed, len(c.Sessions))
	for i := range c.Sessions {
		beat := &c.Sessions[i]
		slot := b.findSession(beat.ID)
		out[i] = b.renewOne(slot, b.authenticate(slot, beat.Digest, beat.Incarnation), beat.Incarnation)
	}
	return Reply{Renewed: out}
}

func (b *Book) renewAt(c RenewAt) Reply {
	if len(c.Sessions) > MaxRenewMany {
		return tooMany(len(c.Sessions))
	}
	out := make([]Renewed, len(c.Sessions))
	for i, x := range c.Sessions {
		var slot uint32
		if b.marked(x) != nil {
			slot = x.Slot
		}
		out[i] = b.renewOne(slot, b.mayAct(slot, x.Incarnation), x.Incarnation)
	}
	return Reply{Renewed: out}
}

func tooMany(sessions int) Reply {
	return Reply{Refusal: refuse(Invalid, "the heartbeat has %d sessions, but the limit is %d", sessions, MaxRenewMany)}
}

// renewOne renews one session of a RenewMany or RenewAt. If the caller passes a reason in against, the
// session is refused for that reason instead.
func (b *Book) renewOne(slot uint32, against Reason, incarnation uint64) Renewed {
	if against != "" {
		return Renewed{Reason: against}
	}
	s := b.editSession(slot, incarnation)
	b.heartbeat(s)
	return b.renewed(slot, s)
}

// renewed returns the result of a successful renewal in a RenewMany.
func (b *Book) renewed(slot uint32, s *sessionRow) Renewed {
	span := b.spanOf(s)
	r := Renewed{Leases: int(s.Leases), Remaining: span.Lifespan, Grace: span.Grace}
	b.eachLeaseOf(s, func(slot uint32, l *leaseRow) {
		if b.pinAt(slot) != nil { // heartbeats do not extend a lease with a fixed end
			if !b.stillHeld(slot) {
				r.Leases--
			}
			return
		}
		if b.stillHeld(slot) {
			r.HeldSum += Ref{ID: l.id(slot), Token: l.Token}.mix()
		}
		p := b.profileOf(slot)
		r.Remaining, r.Grace = min(r.Remaining, p.Lifespan), min(r.Grace, p.Grace)
	})
	r.Heartbeat = r.Remaining / HeartbeatFraction
	extra := b.extra(slot)
	// A restored ledger does not know about leases that were granted after the backup. While the restore
	// blocks checkouts, every client must therefore send a Renew that lists its leases.
	r.News = len(extra.lost) > extra.told || len(b.offersOf(s)) > 0 || b.mayHaveLostLeases(slot)
	return r
}
