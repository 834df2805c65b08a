package lease

import (
	"slices"
	"time"
	"unique"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// The tables store compact rows, which are converted to records for snapshots. Rarely used fields live in
// separate tables, whose pages are allocated only where they are needed. The common rows contain no pointers,
// so the garbage collector does not scan them.

// sessionRow is the stored form of a SessionRecord, without the tenant, principal and instance ID. The row must stay at
// 96 bytes; see TestRowsFillTheirPages.
type sessionRow struct {
	ID               SessionID // zero if the slot is free
	Digest           SecretDigest
	Incarnation, Seq uint64
	Renewed          Time
	Rev              uint64
	granted          Ref // the lease granted to the last request, if doneGranted is set
	First, Tail      leaseSlot
	span             spanSlot // index into spans: the session's longest TTL and grace period
	Leases           uint16
	flags            sessionFlags
}

type sessionFlags uint8

const (
	ephemeral sessionFlags = 1 << iota
	closed
	// doneGranted means that the session's last request was a checkout that got exactly one lease, which
	// is the usual case. All other results are stored in sessionExtra.
	doneGranted
)

func (r *sessionRow) ephemeral() bool { return r.flags&ephemeral != 0 }
func (r *sessionRow) closed() bool    { return r.flags&closed != 0 }

// sessionExtra holds the fields that few sessions need. It is immutable, so a change replaces the whole value.
type sessionExtra struct {
	done *Done
	// lost lists the leases that the session has lost. The told field is the number of entries at the start of the list
	// that the client already knows about.
	lost []Lost
	told int
}

func (t *tables) extra(slot sessionSlot) sessionExtra {
	if m := t.extras.At(slot); m != nil && *m != nil {
		return **m
	}
	return sessionExtra{}
}

func (ld *Ledger) setExtra(slot sessionSlot, x sessionExtra) {
	if len(ld.sessionIndex.unaware) > 0 && x.told == len(x.lost) {
		delete(ld.sessionIndex.unaware, slot)
	}
	if x.done != nil || len(x.lost) > 0 {
		kept := x // copy here, so that x escapes to the heap only if it is stored
		*ld.extras.Edit(ld.gen, slot) = &kept
	} else if m := ld.extras.At(slot); m != nil && *m != nil {
		*ld.extras.Edit(ld.gen, slot) = nil
	}
}

// lastResult returns the result of the session's last request that had a sequence number.
func (t *tables) lastResult(slot sessionSlot) Done {
	if s := t.sessions.At(slot); s.flags&doneGranted != 0 {
		return Done{Kind: DoneCheckout, Granted: []Ref{s.granted}}
	}
	if d := t.extra(slot).done; d != nil {
		return *d
	}
	return Done{}
}

func (ld *Ledger) setLastResult(slot sessionSlot, d Done) {
	s := ld.sessions.Edit(ld.gen, slot)
	s.granted, s.flags = Ref{}, s.flags&^doneGranted
	extra := ld.extra(slot)
	extra.done = nil
	switch alone := len(d.Granted)+len(d.Released)+len(d.Lost)+len(extra.lost) == 0; {
	case d.Kind == DoneNothing:
	case len(d.Granted) == 1 && len(d.Refused) == 0 && d.Kind == DoneCheckout && d.Refusal == nil && len(d.Released)+len(d.Lost) == 0:
		s.granted, s.flags = d.Granted[0], s.flags|doneGranted
	case alone && d.Kind == DoneCheckout && d.Refusal != nil:
		*ld.extras.Edit(ld.gen, slot) = ld.internRefusal(d)
		return
	default:
		kept := d // copy here, so that d escapes to the heap only if it is stored
		extra.done = &kept
	}
	ld.setExtra(slot, extra)
}

// internRefusal reuses the last stored refusal if the new one is equal. Sharing one copy saves memory when many
// identical requests are refused.
func (ld *Ledger) internRefusal(d Done) *sessionExtra {
	if last := ld.lastRefused; last == nil || *last.done.Refusal != *d.Refusal {
		kept := d
		ld.lastRefused = &sessionExtra{done: &kept}
	}
	return ld.lastRefused
}

func (ld *Ledger) setLost(slot sessionSlot, list []Lost, told int) {
	extra := ld.extra(slot)
	extra.lost, extra.told = list, told
	ld.setExtra(slot, extra)
}

func (t *tables) owner(slot sessionSlot) owner           { return *t.owners.At(slot) }
func (t *tables) principalOf(slot sessionSlot) Principal { return t.owner(slot).principal() }
func (t *tables) spanOf(r *sessionRow) (span Profile)    { return *t.spans.At(r.span) }

func (t *tables) sessionRecord(slot sessionSlot, r *sessionRow) SessionRecord {
	own, span, extra := t.owner(slot).fields(), t.spanOf(r), t.extra(slot)
	return SessionRecord{
		ID: r.ID, Digest: r.Digest, Tenant: own[ownerTenant], Principal: t.principalOf(slot), InstanceID: own[ownerInstance],
		Incarnation: r.Incarnation, Seq: r.Seq, Last: t.lastResult(slot), Renewed: r.Renewed, Rev: r.Rev,
		Lifespan: span.Lifespan, Grace: span.Grace, First: uint32(r.First), Tail: uint32(r.Tail), Leases: uint32(r.Leases),
		Ephemeral: r.ephemeral(), Closed: r.closed(), Lost: extra.lost, Told: extra.told,
	}
}

func (ld *Ledger) putSession(slot sessionSlot, x *SessionRecord) {
	r := sessionRow{
		ID: x.ID, Digest: x.Digest, Incarnation: x.Incarnation, Seq: x.Seq, Renewed: x.Renewed, Rev: x.Rev,
		First: leaseSlot(x.First), Tail: leaseSlot(x.Tail), Leases: uint16(x.Leases), span: ld.retainSpan(Profile{x.Lifespan, x.Grace}),
	}
	if x.Ephemeral {
		r.flags |= ephemeral
	}
	if x.Closed {
		r.flags |= closed
	}
	*ld.sessions.Edit(ld.gen, slot) = r
	*ld.owners.Edit(ld.gen, slot) = packOwner(x.Tenant, x.Principal, x.InstanceID)
	ld.setLastResult(slot, x.Last)
	ld.setLost(slot, x.Lost, x.Told)
}

func (ld *Ledger) clearSession(slot sessionSlot) {
	s := ld.sessions.Edit(ld.gen, slot)
	ld.releaseSpan(s.span)
	*s = sessionRow{}
	*ld.owners.Edit(ld.gen, slot) = ""
	ld.setExtra(slot, sessionExtra{})
}

// spanUse counts how many sessions use each span, so that unused spans can be freed. A span is a pair of values, the
// longest TTL and the longest grace period among a session's leases.
// There are about as many spans as there are profiles in use.
type spanUse struct {
	at      map[Profile]spanSlot // never iterated
	count   []uint32
	numbers table.Numbers[spanSlot]
}

func (ld *Ledger) retainSpan(p Profile) spanSlot {
	u := &ld.spanUse
	i, known := u.at[p]
	if !known {
		i = u.numbers.Take()
		u.at[p] = i
		*ld.spans.Edit(ld.gen, i) = p
		for int(i) >= len(u.count) {
			u.count = append(u.count, 0)
		}
	}
	u.count[i]++
	return i
}

func (ld *Ledger) releaseSpan(i spanSlot) {
	u := &ld.spanUse
	if u.count[i]--; u.count[i] == 0 {
		delete(u.at, *ld.spans.At(i))
		u.numbers.Put(i)
	}
}

func (ld *Ledger) extendSpan(s *sessionRow, p Profile) {
	have := ld.spanOf(s)
	if want := (Profile{max(have.Lifespan, p.Lifespan), max(have.Grace, p.Grace)}); want != have {
		old := s.span
		s.span = ld.retainSpan(want)
		ld.releaseSpan(old)
	}
}

// leaseRow is the stored form of a LeaseRecord and takes 48 bytes. A lease ID normally ends with the lease's row
// number, which need not be stored in the row itself. To save space, the row uses those bits to link to the session's
// next lease.
type leaseRow struct {
	grantAndNext uint64 // zero if the slot is free
	Token        Token
	Session      sessionSlot
	Charge       chargeSlot
	Prev         leaseSlot // the session's previous lease
	Count        uint32
	Granted      Time
	Since        Date
}

func (l *leaseRow) free() bool             { return l.grantAndNext == 0 }
func (l *leaseRow) id(slot leaseSlot) ID   { return ID(l.grantAndNext&^maxSlot | uint64(slot)) }
func (l *leaseRow) next() leaseSlot        { return leaseSlot(l.grantAndNext & maxSlot) }
func (l *leaseRow) setNext(slot leaseSlot) { l.grantAndNext = l.grantAndNext&^maxSlot | uint64(slot) }

func (l *leaseRow) record(slot leaseSlot) LeaseRecord {
	return LeaseRecord{
		ID: l.id(slot), Token: l.Token, Session: uint32(l.Session), Group: uint32(l.Charge), Next: uint32(l.next()), Prev: uint32(l.Prev),
		Count: l.Count, Granted: l.Granted, Since: l.Since,
	}
}

func rowOfLease(x *LeaseRecord) leaseRow {
	l := leaseRow{
		grantAndNext: uint64(x.ID), Token: x.Token, Session: sessionSlot(x.Session), Charge: chargeSlot(x.Group), Prev: leaseSlot(x.Prev),
		Count: x.Count, Granted: x.Granted, Since: x.Since,
	}
	l.setNext(leaseSlot(x.Next))
	return l
}

func (t *tables) requestedVersion(slot leaseSlot) string {
	if v := t.requestedVersions.At(slot); v != nil && *v != (unique.Handle[string]{}) {
		return v.Value()
	}
	return ""
}

// setRequestedVersion stores the version that the client requested. It overwrites any value that an earlier
// lease left in the slot.
func (ld *Ledger) setRequestedVersion(slot leaseSlot, version string) {
	if version != ld.requestedVersion(slot) && ld.applies(requestedVersionIsKept) {
		*ld.requestedVersions.Edit(ld.gen, slot) = unique.Make(version)
	}
}

func (t *tables) requestedWait(slot leaseSlot) time.Duration {
	if ms := t.requestedWaits.At(slot); ms != nil {
		return time.Duration(*ms) * time.Millisecond
	}
	return 0
}

// setRequestedWait stores how long the client was willing to wait. It overwrites any value that an earlier lease left
// in the slot.
func (ld *Ledger) setRequestedWait(slot leaseSlot, wait time.Duration) {
	wait = min(max(wait, 0), MaxWait).Truncate(time.Millisecond)
	if wait != ld.requestedWait(slot) && ld.applies(requestedWaitIsKept) {
		*ld.requestedWaits.Edit(ld.gen, slot) = uint32(wait.Milliseconds())
	}
}

// chargeRow is the stored form of a ChargeRecord and takes 16 bytes. Nearly all groups have one lease
// and one seat. Larger groups store their leases and seats in a largeCharge.
type chargeRow struct {
	Pool   poolSlot // zero if the slot is free
	member [1]leaseSlot
	seat   [1]uint32
	Shared bool
	many   bool // the members and seats are stored in largeCharges
}

// largeCharge holds the leases and seats of a group that has several leases or several seats. It is
// immutable.
type largeCharge struct {
	members []leaseSlot
	seats   []uint32
}

// members returns the slots of the leases that share a group of seats. The caller must not modify the result, or keep
// it after the group changes. The same restrictions apply to the result of the seats method.
func (t *tables) members(slot chargeSlot) []leaseSlot {
	switch g := t.charges.At(slot); {
	case g.many:
		return (*t.largeCharges.At(slot)).members
	case g.member[0] == 0:
		return nil
	default:
		return g.member[:]
	}
}

func (t *tables) seats(slot chargeSlot) []uint32 {
	switch g := t.charges.At(slot); {
	case g.many:
		return (*t.largeCharges.At(slot)).seats
	case g.seat[0] == 0:
		return nil
	default:
		return g.seat[:]
	}
}

// setCharge replaces the leases and seat numbers of a group. It copies both slices.
func (ld *Ledger) setCharge(slot chargeSlot, members []leaseSlot, seats []uint32) {
	var m [1]leaseSlot
	var s [1]uint32
	copy(m[:], members)
	copy(s[:], seats)
	many := len(members) > 1 || len(seats) > 1
	g := ld.charges.Edit(ld.gen, slot)
	switch {
	case many:
		*ld.largeCharges.Edit(ld.gen, slot) = &largeCharge{slices.Clone(members), slices.Clone(seats)}
	case g.many:
		*ld.largeCharges.Edit(ld.gen, slot) = nil
	}
	g.member, g.seat, g.many = m, s, many
}

func (ld *Ledger) addMember(slot chargeSlot, member leaseSlot) {
	if old := ld.members(slot); len(old) > 0 || ld.charges.At(slot).many {
		ld.setCharge(slot, append(slices.Clone(old), member), ld.seats(slot))
		return
	}
	ld.charges.Edit(ld.gen, slot).member[0] = member
}

func (ld *Ledger) removeMember(slot chargeSlot, member leaseSlot) {
	if g := ld.charges.Edit(ld.gen, slot); !g.many {
		g.member = [1]leaseSlot{} // it was the only member
		return
	}
	left := slices.DeleteFunc(slices.Clone(ld.members(slot)), func(m leaseSlot) bool { return m == member })
	ld.setCharge(slot, left, ld.seats(slot))
}

func (t *tables) chargeRecord(slot chargeSlot, g *chargeRow) ChargeRecord {
	members := t.members(slot)
	x := ChargeRecord{Pool: uint32(g.Pool), Shared: g.Shared, Seats: t.seats(slot), N: uint8(len(members))}
	for i, m := range members {
		x.Members[i] = uint32(m)
	}
	return x
}

func (ld *Ledger) putCharge(slot chargeSlot, x *ChargeRecord) {
	*ld.charges.Edit(ld.gen, slot) = chargeRow{Pool: poolSlot(x.Pool), Shared: x.Shared}
	var members [maxMembers]leaseSlot
	for i, m := range x.Members {
		members[i] = leaseSlot(m)
	}
	ld.setCharge(slot, members[:x.N], x.Seats)
}
