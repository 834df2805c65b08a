package lease

import (
	"slices"
	"time"
)

// Borrowing creates a lease that its holder may use offline until a fixed date. The seat stays in use for that whole
// period. The holder can return the seat earlier. An operator can also reclaim the seat early, but the offline borrower
// and a new holder may then use it at the same time.

// Limits of a borrowed lease.
const (
	// DefaultBorrow is the longest borrow period if a license allows borrowing without giving a number of
	// hours. It matches the default of FlexNet's BORROW keyword.
	DefaultBorrow = 168 * time.Hour
	// MinBorrow is the shortest borrow period. Network latency would use up most of a shorter period.
	MinBorrow = time.Second
	// MaxOverdrawn limits how many borrowed leases of one tenant can be reclaimed before their borrow period ends. Each
	// lease that is reclaimed early raises an alarm.
	MaxOverdrawn = 1000
)

// Borrow takes seats as Checkout does, but the lease lasts for the borrow period in the For field, regardless of what
// happens to the session. If the session already holds the seats, its existing lease becomes a borrowed one. The holder
// gets a borrow token (see Reply.Lent). The token is bound to the client's instance ID if there is one, and otherwise
// to the user and host. The request must therefore include a host or an instance ID.
type Borrow struct {
	Tenant     string
	Session    SessionRef
	Principal  Principal
	InstanceID string
	Item       Item
	For        time.Duration
	// Ephemeral has the same meaning as in Checkout.
	Ephemeral bool
}

// RenewBorrow extends a borrowed lease so that it stays valid for at least the requested time (For).
type RenewBorrow struct {
	Ref
	For time.Duration
}

// ReturnEarly releases a borrowed lease. The node that proposes it must have verified the borrow token.
type ReturnEarly struct{ Ref }

// RevokeBorrow revokes a borrowed lease. An offline holder cannot learn of the revocation, so the seats stay in use
// until the borrow period ends (quarantine). AtOnce frees the seats immediately instead. With AtOnce, the borrower and
// a new holder may use the same seats until the borrow period ends, and the ledger records this as an overdraft.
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

// Lent holds the fields of a borrow token that are not part of the Lease.
type Lent struct {
	// Kid is the ID of the key that must sign the borrow token.
	Kid             string
	Vendor, Licence string
	Issued          Date
}

// Overdrawn describes borrowed seats that an operator has freed although the borrower may still be using them.
type Overdrawn struct {
	Ref
	Tenant, Feature, Version string
	Count                    int
	End                      Time
	Until                    Date
	Principal                Principal
	By                       string
}

func (ld *Ledger) borrow(index uint64, c Borrow) Reply {
	if slot := ld.findSession(c.Session.ID); slot != 0 {
		c.InstanceID = ld.owner(slot).instance() // the borrow token is bound to the session's instance ID
	}
	switch {
	case c.For < MinBorrow:
		return Reply{Refusal: refuse(Invalid, "the borrow period must be at least %v, not %v", MinBorrow, c.For)}
	case ld.signingKey() == nil:
		return Reply{Refusal: refuse(Invalid, "the cluster has no key for signing borrow tokens; ask an operator to run `seatkeeper borrow rotate`")}
	}
	r := ld.checkout(index, Checkout{
		Tenant: c.Tenant, Session: c.Session, Principal: c.Principal, InstanceID: c.InstanceID,
		Items: []Item{c.Item}, Ephemeral: c.Ephemeral, borrow: c.For,
	})
	if r.Refusal != nil || len(r.Leases) == 0 {
		return r
	}
	slot := ld.findLease(r.Leases[0].ID)
	if p := ld.pinAt(slot); p == nil || p.Kind != PinBorrowed {
		return Reply{Refusal: refuse(StaleRequest, "sequence number %d was already used for a different kind of request; give each new request a higher sequence number", c.Session.Seq)}
	}
	r.Lent = ld.lent(slot)
	return r
}

// pinBorrowed sets a lease to expire at the end of its borrow period. The lease never expires earlier than its holder
// was already promised.
func (ld *Ledger) pinBorrowed(slot leaseSlot, held bool, term time.Duration) {
	p := Pin{Kind: PinBorrowed, End: ld.Now().Add(term), Until: ld.Calendar() + Date(term.Milliseconds())}
	switch was := ld.pinAt(slot); {
	case was != nil:
		p.End, p.Until = max(p.End, was.End), max(p.Until, was.Until)
	case held:
		p.End = max(p.End, ld.leaseDue(slot))
	}
	ld.pin(slot, p)
}

// lent returns the data for the lease's borrow token. The function also records that the signing key must be kept until
// the borrow token expires.
func (ld *Ledger) lent(slot leaseSlot) *Lent {
	g := ld.charges.At(ld.leases.At(slot).Charge)
	key := ld.signingKeyUntil(ld.pinAt(slot).Until)
	return &Lent{Kid: key.Kid, Vendor: ld.pools.At(g.Pool).Vendor, Licence: ld.licenseOf(g.Pool), Issued: ld.Calendar()}
}

// licenseOf returns the ID of the license that provides the pool's seats, directly or through a package. If
// there are several, it returns the lowest ID.
func (ld *Ledger) licenseOf(pool poolSlot) string { return ld.poolIndex.states[pool].license }

// milderBorrowRefusal returns the refusal that is easier for the caller to resolve. A refusal that the caller can wait
// out is the easiest. The next easiest is a refusal that the caller can avoid by borrowing for a shorter time.
func milderBorrowRefusal(r, s *Refusal) *Refusal {
	order := []Reason{Invalid, BorrowOff, BorrowTooLong, BorrowNoneLeft}
	if r == nil || slices.Index(order, s.Reason) > slices.Index(order, r.Reason) {
		return s
	}
	return r
}

func (ld *Ledger) borrowedLease(r Ref) (leaseSlot, *Refusal) {
	slot := ld.borrowedSlot(r)
	if slot == 0 {
		return 0, refuse(Fenced, "lease %d is no longer borrowed; nothing was changed", r.ID)
	}
	return slot, nil
}

// borrowedSlot returns the slot of a borrowed lease, or 0. Every check-in calls borrowedSlot, so the function avoids
// the cost of formatting an error message.
func (ld *Ledger) borrowedSlot(r Ref) leaseSlot {
	slot := ld.findLease(r.ID)
	if slot == 0 || ld.leases.At(slot).Token != r.Token || ld.pinAt(slot) == nil || ld.pinAt(slot).Kind != PinBorrowed {
		return 0
	}
	return slot
}

func (ld *Ledger) renewBorrow(c RenewBorrow) Reply {
	slot, refusal := ld.borrowedLease(c.Ref)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	l := ld.leases.At(slot)
	session, pool := l.Session, ld.charges.At(l.Charge).Pool
	switch {
	case c.For < MinBorrow:
		refusal = refuse(Invalid, "the borrow period must be at least %v, not %v", MinBorrow, c.For)
	case ld.pinAt(slot).Revoked:
		refusal = refuse(BorrowOff, "lease %d was revoked and cannot be renewed; stop using it", c.ID)
	case ld.signingKey() == nil:
		refusal = refuse(Invalid, "the cluster has no key for signing borrow tokens; ask an operator to run `seatkeeper borrow rotate`")
	default:
		own := ld.owner(session)
		req := ld.newRequest(&Checkout{Tenant: own.tenant(), InstanceID: own.instance(), borrow: c.For}, session)
		if ld.applies(borrowingFitsEveryDate) {
			refusal = ld.admitHeld(&req, slot)
		} else if refusal = ld.forbidsV4(pool, req.who, 0, int(l.Count)); refusal == nil {
			refusal = ld.borrowRefusalV4(pool, &req, 0)
		}
	}
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	ld.pinBorrowed(slot, true, c.For)
	return Reply{Leases: []Lease{ld.showLease(slot)}, Lent: ld.lent(slot)}
}

func (ld *Ledger) returnEarly(c ReturnEarly) Reply {
	slot, refusal := ld.borrowedLease(c.Ref)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	return Reply{Released: []Released{ld.end(slot, returned, ReleasedNormal, ld.matchHolder(slot))}}
}

func (ld *Ledger) revokeBorrow(c RevokeBorrow) Reply {
	slot := ld.findLease(c.ID)
	if slot == 0 || ld.pinAt(slot) == nil || ld.pinAt(slot).Kind != PinBorrowed || c.Tenant != "" && c.Tenant != ld.showLease(slot).Tenant {
		return Reply{Refusal: refuse(Invalid, "lease %d is not borrowed; `seatkeeper leases --state borrowed` lists the borrowed leases", c.ID)}
	}
	if c.AtOnce {
		return ld.overdraw(slot, c.By)
	}
	ld.quarantine(slot)
	return Reply{Leases: []Lease{ld.showLease(slot)}}
}

// quarantine revokes a borrowed lease but keeps its seats in use until the borrow period ends.
func (ld *Ledger) quarantine(slot leaseSlot) {
	p := *ld.pinAt(slot)
	if p.Revoked {
		return
	}
	l := ld.leases.At(slot)
	if !ld.sessions.At(l.Session).closed() {
		feature := ld.pools.At(ld.charges.At(l.Charge).Pool).Feature
		ld.rememberLost(l.Session, Lost{Ref: Ref{l.id(slot), l.Token}, Feature: feature, Reason: ReleasedByAdmin})
	}
	p.Revoked = true
	ld.pin(slot, p)
}

// overdraw reclaims a borrowed lease while its holder may still use it offline.
func (ld *Ledger) overdraw(slot leaseSlot, by string) Reply {
	x, p := ld.showLease(slot), *ld.pinAt(slot)
	if ld.termsOf(slot).NoBorrowReclaim {
		return Reply{Refusal: refuse(Forbidden, "lease %d was not reclaimed: the license of feature %s forbids reclaiming a borrowed seat before its borrow period ends; revoke it without --now to prevent its renewal", x.ID, x.Feature)}
	}
	left := slices.DeleteFunc(slices.Clone(ld.overdrawn), func(o Overdrawn) bool { return o.End <= ld.Now() })
	counted := 0
	for i := range left {
		if left[i].Tenant == x.Tenant || !ld.applies(tenantsHaveOwnLimits) {
			counted++
		}
	}
	if counted >= MaxOverdrawn {
		return Reply{Refusal: refuse(Overloaded, "the limit of %d borrowed leases that were reclaimed early has been reached; try again when one of their borrow periods has ended", MaxOverdrawn)}
	}
	ld.overdrawn = append(left, Overdrawn{
		Ref: x.Ref, Tenant: x.Tenant, Feature: x.Feature, Version: x.Version, Count: x.Count,
		End: p.End, Until: p.Until, Principal: x.Principal, By: by,
	})
	var r Reply
	ld.reclaim(slot, reclaimedOffline, &r)
	return r
}

// Overdrawn returns the borrowed seats of a tenant that were freed early and that their borrowers may still be
// using. An empty tenant means all tenants.
func (ld *Ledger) Overdrawn(tenant string) (out []Overdrawn) {
	for _, o := range ld.overdrawn {
		if o.End > ld.Now() && (tenant == "" || tenant == o.Tenant) {
			out = append(out, o)
		}
	}
	return out
}
