package lease

import (
	"encoding/binary"
	"math/bits"
	"time"
)

// MaxRenewMany is the most sessions of one RenewMany: what a host or a relay has, while
// the command stays a third of the largest log entry and its apply below two milliseconds.
const MaxRenewMany = 4096

// RenewMany is the heartbeat of many sessions in one command, for agents and relays that
// keep them on behalf of others. Each session is judged by itself, in the order given, as
// Renew would judge it; one that is refused changes nothing for the others. The answers
// are short (Reply.Renewed): a session with news must ask by Renew.
type RenewMany struct{ Sessions []Heartbeat }

// Heartbeat names one session of a RenewMany; the fields are those of SessionRef.
type Heartbeat struct {
	ID          SessionID
	Digest      SecretDigest
	Incarnation uint64
}

func (RenewMany) isCommand() {}

// RenewAt is a RenewMany whose sessions were found before it was proposed: it says where they
// stand in the ledger and not who they are, in a third of the bytes, and no replica looks for
// them again. Locate makes it. Its answers are those of the RenewMany at the same place of the
// log, but for a session that ended in between and began anew under the same id: that one is
// unknown, as it was for a while.
type RenewAt struct{ Sessions []SessionAt }

// SessionAt names a session by its slot, which is the same on all replicas. Mark tells it from
// another that has the slot by now.
type SessionAt struct {
	Slot        uint32
	Mark        uint64
	Incarnation uint64
}

func (RenewAt) isCommand() {}

// Locate finds the sessions of a RenewMany that might be renewed now. It is false where one
// might not: then the RenewMany itself says why.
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

// Named is the RenewMany that a RenewAt stands for at this moment, for those who follow the
// log from outside. A session that has ended has no id.
func (b *Book) Named(c RenewAt) RenewMany {
	many := RenewMany{Sessions: make([]Heartbeat, len(c.Sessions))}
	for i, x := range c.Sessions {
		if s := b.marked(x); s != nil {
			many.Sessions[i] = Heartbeat{ID: s.ID, Digest: s.Digest, Incarnation: x.Incarnation}
		}
	}
	return many
}

// mark tells sessions apart that have one slot after the other. It is no secret and no proof:
// whoever renews has shown the session's own before, to the leader.
func (r *sessionRow) mark() uint64 {
	return binary.LittleEndian.Uint64(r.ID[:8]) ^ bits.RotateLeft64(binary.LittleEndian.Uint64(r.ID[8:]), 32) ^ binary.LittleEndian.Uint64(r.Digest[:8])
}

// marked is the session that x means; nil if it is no more.
func (b *Book) marked(x SessionAt) *sessionRow {
	if s := b.sessions.At(x.Slot); s != nil && s.ID != (SessionID{}) && s.mark() == x.Mark {
		return s
	}
	return nil
}

// Renewed is what RenewMany came to for one session.
type Renewed struct {
	// Reason is why it was refused; empty when it was renewed.
	Reason Reason
	// News says that leases ended without the holder's doing and that it has not been told,
	// that some were granted from the queue, or that a restore may have lost some.
	News   bool
	Leases int // held now
	// Remaining is the time to the first deadline of a lease, Grace the shortest that
	// follows one: what holds for every lease of the session that is not pinned.
	Remaining, Grace time.Duration
	// Heartbeat is how often to renew.
	Heartbeat time.Duration
	// HeldSum is SumRefs of the leases that Remaining and Grace are about: a holder that
	// believes in others must ask by Renew.
	HeldSum uint64
}

// SumRefs folds leases into a number that does not depend on their order, for telling in
// eight bytes whether holder and ledger mean the same ones. It guards against mistakes, a
// restored backup above all, and not against an attacker.
func SumRefs(refs func(yield func(Ref) bool)) (sum uint64) {
	for r := range refs {
		sum += r.mix()
	}
	return sum
}

// mix spreads both numbers over 64 bits (the finalizer of splitmix64), so that sums of
// different sets are different.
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
		out[i] = b.beat(slot, b.authenticate(slot, beat.Digest, beat.Incarnation), beat.Incarnation)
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
		out[i] = b.beat(slot, b.mayAct(slot, x.Incarnation), x.Incarnation)
	}
	return Reply{Renewed: out}
}

func tooMany(sessions int) Reply {
	return Reply{Refusal: refuse(Invalid, "%d sessions in one heartbeat; at most %d are possible", sessions, MaxRenewMany)}
}

// beat renews one session of many, unless there is a reason against it.
func (b *Book) beat(slot uint32, against Reason, incarnation uint64) Renewed {
	if against != "" {
		return Renewed{Reason: against}
	}
	s := b.editSession(slot, incarnation)
	b.heartbeat(s)
	return b.renewed(slot, s)
}

// renewed is the short answer to a heartbeat.
func (b *Book) renewed(slot uint32, s *sessionRow) Renewed {
	span := b.spanOf(s)
	r := Renewed{Leases: int(s.Leases), Remaining: span.Lifespan, Grace: span.Grace}
	b.eachLeaseOf(s, func(slot uint32, l *leaseRow) {
		if b.pinAt(slot) != nil { // the heartbeat does not move it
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
	more := b.more(slot)
	// A restored ledger does not know what was granted since the backup, so it cannot
	// confirm what it does not list: until the fence lifts each holder has to ask.
	r.News = len(more.lost) > more.told || len(b.offersOf(s)) > 0 || b.mayHaveLostLeases(slot)
	return r
}
