package lease

import (
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// SessionRecord describes a session. The record is kept for a while after the session closes, because a duplicate
// request may still arrive.
type SessionRecord struct {
	ID          SessionID // zero if the slot is free
	Digest      SecretDigest
	Tenant      string
	Principal   Principal
	InstanceID  string
	Incarnation uint64
	// Seq is the last sequence number that the session used, and Last is the result of the request
	// with that number.
	Seq  uint64
	Last Done
	// Renewed is the time of the last heartbeat. The deadlines of the session's leases are computed from it.
	Renewed Time
	Rev     uint64
	// Lifespan and Grace are the longest TTL and grace period of any lease that the session has had. The two durations
	// decide how long the session is kept after its heartbeats stop.
	Lifespan, Grace time.Duration
	// First and Tail are the slots of the session's first and last lease, and Leases is the number of leases.
	First, Tail uint32
	Leases      uint32
	Ephemeral   bool
	Closed      bool
	// UserVerified is true if a checkout of the session had Checkout.UserVerified set.
	UserVerified bool
	// Exempt is true if the session may renew and check in without an access token; see ExemptSessions.
	Exempt bool
	// Lost lists the leases that the session has lost. Told is the number of entries at the start of Lost that the
	// client already knows about.
	Lost []Lost
	Told int
}

// sessionRow is the stored form of a SessionRecord, without the tenant, principal and instance ID. The row must stay at
// 96 bytes; see TestTableRowSizesWasteNoSpaceInAMemoryPage.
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
	userVerified
	exempt
)

func (r *sessionRow) ephemeral() bool { return r.flags&ephemeral != 0 }
func (r *sessionRow) closed() bool    { return r.flags&closed != 0 }

func (r *sessionRow) userVerified() bool { return r.flags&userVerified != 0 }
func (r *sessionRow) exempt() bool       { return r.flags&exempt != 0 }

func (r *sessionRow) exemptCount() int {
	if r.exempt() {
		return 1
	}
	return 0
}

func (r *sessionRow) liveCount() int {
	if r.closed() {
		return 0
	}
	return 1
}

func (r *sessionRow) unleasedCount() int {
	if r.Rev == unleasedRev {
		return 1
	}
	return 0
}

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
	s.granted = Ref{}
	s.flags = s.flags &^ doneGranted
	extra := ld.extra(slot)
	extra.done = nil
	switch alone := len(d.Granted)+len(d.Released)+len(d.Lost)+len(extra.lost) == 0; {
	case d.Kind == DoneNothing:
	case d.isOneGrant():
		s.granted = d.Granted[0]
		s.flags = s.flags | doneGranted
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
	extra.lost = list
	extra.told = told
	ld.setExtra(slot, extra)
}

func (t *tables) owner(slot sessionSlot) owner        { return *t.owners.At(slot) }
func (t *tables) spanOf(r *sessionRow) (span Profile) { return *t.spans.At(r.span) }

func (t *tables) principalOf(slot sessionSlot) Principal {
	who := t.owner(slot).principal()
	if t.sessions.At(slot).userVerified() {
		return t.withVerifiedUser(who)
	}
	return who
}

func (t *tables) sessionRecord(slot sessionSlot, r *sessionRow) SessionRecord {
	own := t.owner(slot).fields()
	span := t.spanOf(r)
	extra := t.extra(slot)
	return SessionRecord{
		ID: r.ID, Digest: r.Digest, Tenant: own[ownerTenant], Principal: t.owner(slot).principal(), InstanceID: own[ownerInstance],
		Incarnation: r.Incarnation, Seq: r.Seq, Last: t.lastResult(slot), Renewed: r.Renewed, Rev: r.Rev,
		Lifespan: span.Lifespan, Grace: span.Grace, First: uint32(r.First), Tail: uint32(r.Tail), Leases: uint32(r.Leases),
		Ephemeral: r.ephemeral(), Closed: r.closed(), UserVerified: r.userVerified(), Exempt: r.exempt(), Lost: extra.lost, Told: extra.told,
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
	if x.UserVerified {
		r.flags |= userVerified
	}
	if x.Exempt {
		r.flags |= exempt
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

func newSpanUse() spanUse { return spanUse{at: map[Profile]spanSlot{}} }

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
	u.count[i]--
	if u.count[i] == 0 {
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

// owner packs a session's tenant, client identity and instance ID into one string. The fields are separated by a zero
// byte, which cannot occur in a valid name (see checkName). Trailing empty fields are omitted, and the default tenant
// is stored as an empty field.
type owner string

const (
	ownerTenant = iota
	ownerUser
	ownerHost
	ownerIP
	ownerDisplay
	ownerVendor
	ownerProject
	ownerInstance
	ownerFields
)

const ownerEnd = "\x00"

func packOwner(tenant string, p Principal, instance string) owner {
	if tenant == DefaultTenant {
		tenant = ""
	}
	all := [ownerFields]string{tenant, p.User, p.Host, p.IP, p.Display, p.VendorDefined, p.Project, instance}
	n := ownerFields
	for n > 0 && all[n-1] == "" {
		n--
	}
	return owner(strings.Join(all[:n], ownerEnd))
}

func (o owner) fields() (f [ownerFields]string) {
	field, from := 0, 0
	for i := range len(o) { // names are short, so one pass is faster than a search for each field
		if o[i] == ownerEnd[0] && field < ownerFields-1 {
			f[field] = string(o[from:i])
			field++
			from = i + 1
		}
	}
	f[field] = string(o[from:])
	if f[ownerTenant] == "" {
		f[ownerTenant] = DefaultTenant
	}
	return f
}

func (o owner) tenant() string {
	if t, _, _ := strings.Cut(string(o), ownerEnd); t != "" {
		return t
	}
	return DefaultTenant
}

func (o owner) instance() string { return o.fields()[ownerInstance] }

func (o owner) principal() Principal {
	f := o.fields()
	return Principal{
		User:          f[ownerUser],
		Host:          f[ownerHost],
		IP:            f[ownerIP],
		Display:       f[ownerDisplay],
		VendorDefined: f[ownerVendor],
		Project:       f[ownerProject],
	}
}
