package lease

import (
	"slices"
	"time"
)

// Borrowing turns a seat into a lease that its holder may use offline until a date. The seat stays
// charged for as long as the holder may use it. Only the holder returns it early, or an operator who
// accepts an overdraft.

// Limits of a borrowed lease.
const (
	// DefaultBorrow is what a licence means that lets seats be borrowed and names no hours:
	// FlexNet's BORROW.
	DefaultBorrow = 168 * time.Hour
	// MinBorrow is the shortest: below it the way to the cluster takes most of the term.
	MinBorrow = time.Second
	// MaxOverdrawn limits how many borrowed leases of one tenant can be reclaimed before their term
	// ends. Each raises an alarm.
	MaxOverdrawn = 1000
)

// Borrow takes seats as Checkout does, and fixes their end at now + For, whatever becomes
// of the session. A seat that the session holds already is borrowed as it is. The holder
// gets a token for it (Reply.Lent), bound to the instance id, or else to user and host;
// one of host and instance id must be named.
type Borrow struct {
	Tenant     string
	Session    SessionRef
	Principal  Principal
	InstanceID string
	Item       Item
	For        time.Duration
	// Ephemeral is as in Checkout.
	Ephemeral bool
}

// RenewBorrow moves the end of a borrowed lease to now + For, if that is later.
type RenewBorrow struct {
	Ref
	For time.Duration
}

// ReturnEarly gives a borrowed lease back. The proposer has verified the holder's token.
type ReturnEarly struct{ Ref }

// RevokeBorrow forbids the use of a borrowed lease. Its holder may be offline and not
// know: the seats stay charged until the lease's end (quarantine), unless AtOnce frees
// them: then two may use them until that end, which is recorded as an overdraft.
type RevokeBorrow struct {
	Tenant string
	ID     ID
	AtOnce bool
	By     string // who asked, for the audit trail
}

func (Borrow) isCommand()       {}
func (RenewBorrow) isCommand()  {}
func (ReturnEarly) isCommand()  {}
func (RevokeBorrow) isCommand() {}

// Lent is what a token says that its lease does not show.
type Lent struct {
	// Kid names the key to sign with.
	Kid             string
	Vendor, Licence string
	Issued          Calendar
}

// Overdrawn is seats that an operator freed while their borrower may still use them.
type Overdrawn struct {
	Ref
	Tenant, Feature, Version string
	Count                    int
	End                      Time
	Until                    Calendar
	Principal                Principal
	By                       string
}

func (b *Book) borrow(index uint64, c Borrow) Reply {
	if slot := b.findSession(c.Session.ID); slot != 0 {
		c.InstanceID = b.owner(slot).instance() // as the token will say
	}
	switch {
	case c.For < MinBorrow:
		return Reply{Refusal: refuse(Invalid, "a seat is borrowed for at least %v, not %v", MinBorrow, c.For)}
	case b.signingKey() == nil:
		return Reply{Refusal: refuse(Invalid, "the cluster has no key to sign tokens with; an operator makes one: seatkeeper borrow rotate")}
	}
	r := b.checkout(index, Checkout{
		Tenant: c.Tenant, Session: c.Session, Principal: c.Principal, InstanceID: c.InstanceID,
		Items: []Item{c.Item}, Ephemeral: c.Ephemeral, borrow: c.For,
	})
	if r.Refusal != nil || len(r.Leases) == 0 {
		return r
	}
	slot := b.findLease(r.Leases[0].ID)
	if p := b.pinAt(slot); p == nil || p.Kind != PinBorrowed {
		return Reply{Refusal: refuse(StaleRequest, "request %d was of another kind; number each new request higher", c.Session.Seq)}
	}
	r.Lent = b.lent(slot)
	return r
}

// lend fixes the end of a borrowed lease. It is never earlier than the end that its holder was given
// before.
func (b *Book) lend(slot uint32, held bool, term time.Duration) {
	p := Pin{Kind: PinBorrowed, End: b.Now().Add(term), Until: b.Calendar() + Calendar(term.Milliseconds())}
	switch was := b.pinAt(slot); {
	case was != nil:
		p.End, p.Until = max(p.End, was.End), max(p.Until, was.Until)
	case held:
		p.End = max(p.End, b.leaseDue(slot))
	}
	b.pin(slot, p)
}

// lent says what goes into a token for the lease, and remembers how long its key must be
// known.
func (b *Book) lent(slot uint32) *Lent {
	g := b.groups.At(b.leases.At(slot).Group)
	key := b.signingKeyUntil(b.pinAt(slot).Until)
	return &Lent{Kid: key.Kid, Vendor: b.pools.At(g.Pool).Vendor, Licence: b.licenceOf(g.Pool), Issued: b.Calendar()}
}

// licenceOf names the license that gives the pool its seats, also through a package. Of several, it
// names the first by id.
func (b *Book) licenceOf(pool uint32) string { return b.state[pool].licence }

// milderBorrowRefusal returns the refusal that is easier to overcome: by waiting, else by asking for
// less time.
func milderBorrowRefusal(r, s *Refusal) *Refusal {
	order := []Reason{Invalid, BorrowOff, BorrowTooLong, BorrowNoneLeft}
	if r == nil || slices.Index(order, s.Reason) > slices.Index(order, r.Reason) {
		return s
	}
	return r
}

// borrowedLease finds a borrowed lease by what its holder's token says.
func (b *Book) borrowedLease(r Ref) (uint32, *Refusal) {
	slot := b.borrowedSlot(r)
	if slot == 0 {
		return 0, refuse(Fenced, "lease %d is not borrowed any more; nothing was changed", r.ID)
	}
	return slot, nil
}

// borrowedSlot is the slot of a borrowed lease; 0: it is none. Every check-in asks.
func (b *Book) borrowedSlot(r Ref) uint32 {
	slot := b.findLease(r.ID)
	if slot == 0 || b.leases.At(slot).Token != r.Token || b.pinAt(slot) == nil || b.pinAt(slot).Kind != PinBorrowed {
		return 0
	}
	return slot
}

func (b *Book) renewBorrow(c RenewBorrow) Reply {
	slot, refusal := b.borrowedLease(c.Ref)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	l := b.leases.At(slot)
	session, pool := l.Session, b.groups.At(l.Group).Pool
	switch {
	case c.For < MinBorrow:
		refusal = refuse(Invalid, "a seat is borrowed for at least %v, not %v", MinBorrow, c.For)
	case b.pinAt(slot).Revoked:
		refusal = refuse(BorrowOff, "lease %d was revoked; do not use it any more", c.ID)
	case b.signingKey() == nil:
		refusal = refuse(Invalid, "the cluster has no key to sign tokens with")
	default:
		own := b.owner(session)
		req := b.newRequest(&Checkout{Tenant: own.tenant(), InstanceID: own.instance(), borrow: c.For}, session)
		if !b.legacy() {
			refusal = b.admitHeld(&req, slot)
		} else if refusal = b.forbidsV4(pool, req.who, 0, int(l.Count)); refusal == nil {
			refusal = b.borrowRefusalV4(pool, &req, 0)
		}
	}
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	b.lend(slot, true, c.For)
	return Reply{Leases: []Lease{b.showLease(slot)}, Lent: b.lent(slot)}
}

func (b *Book) returnEarly(c ReturnEarly) Reply {
	slot, refusal := b.borrowedLease(c.Ref)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	return Reply{Released: []Released{b.end(slot, returned, ReleasedNormal, b.matchHolder(slot))}}
}

func (b *Book) revokeBorrow(c RevokeBorrow) Reply {
	slot := b.findLease(c.ID)
	if slot == 0 || b.pinAt(slot) == nil || b.pinAt(slot).Kind != PinBorrowed || c.Tenant != "" && c.Tenant != b.showLease(slot).Tenant {
		return Reply{Refusal: refuse(Invalid, "lease %d is not borrowed; seatkeeper leases --state borrowed lists those that are", c.ID)}
	}
	if c.AtOnce {
		return b.overdraw(slot, c.By)
	}
	b.quarantine(slot)
	return Reply{Leases: []Lease{b.showLease(slot)}}
}

// quarantine forbids the use of a borrowed lease; its seats stay charged until its end.
func (b *Book) quarantine(slot uint32) {
	p := *b.pinAt(slot)
	if p.Revoked {
		return
	}
	l := b.leases.At(slot)
	if !b.sessions.At(l.Session).closed() {
		feature := b.pools.At(b.groups.At(l.Group).Pool).Feature
		b.rememberLost(l.Session, Lost{Ref: Ref{l.id(slot), l.Token}, Feature: feature, Reason: ReleasedByAdmin})
	}
	p.Revoked = true
	b.pin(slot, p)
}

// overdraw reclaims a borrowed lease while its holder may still use it offline.
func (b *Book) overdraw(slot uint32, by string) Reply {
	x, p := b.showLease(slot), *b.pinAt(slot)
	if b.termsOf(slot).NoBorrowReclaim {
		return Reply{Refusal: refuse(Forbidden, "lease %d was not reclaimed: the license of feature %s forbids reclaiming a borrowed seat before its term ends; revoke it without --now to prevent its renewal", x.ID, x.Feature)}
	}
	left := slices.DeleteFunc(slices.Clone(b.overdrawn), func(o Overdrawn) bool { return o.End <= b.Now() })
	counted := 0
	for i := range left {
		if left[i].Tenant == x.Tenant || b.legacy() {
			counted++
		}
	}
	if counted >= MaxOverdrawn {
		return Reply{Refusal: refuse(Overloaded, "%d borrowed leases were taken back at once and are not over, the most that is possible", MaxOverdrawn)}
	}
	b.overdrawn = append(left, Overdrawn{
		Ref: x.Ref, Tenant: x.Tenant, Feature: x.Feature, Version: x.Version, Count: x.Count,
		End: p.End, Until: p.Until, Principal: x.Principal, By: by,
	})
	var r Reply
	b.reclaim(slot, reclaimedOffline, &r)
	return r
}

// Overdrawn lists the seats of a tenant ("" = all) that were taken from borrowers at once
// and that these may still use.
func (b *Book) Overdrawn(tenant string) (out []Overdrawn) {
	for _, o := range b.overdrawn {
		if o.End > b.Now() && (tenant == "" || tenant == o.Tenant) {
			out = append(out, o)
		}
	}
	return out
}
