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
	// Ephemeral and UserVerified have the same meaning as in Checkout.
	Ephemeral, UserVerified bool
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
	Vendor, License string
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
		Items: []Item{c.Item}, Ephemeral: c.Ephemeral, UserVerified: c.UserVerified, borrow: c.For,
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
		p.End = max(p.End, was.End)
		p.Until = max(p.Until, was.Until)
	case held:
		p.End = max(p.End, ld.leaseDue(slot))
	}
	ld.pin(slot, p)
}

// lent returns the data for the lease's borrow token. The function also records that the signing key must be kept until
// the borrow token expires.
func (ld *Ledger) lent(slot leaseSlot) *Lent {
	ch := ld.charges.At(ld.leases.At(slot).Charge)
	key := ld.signingKeyUntil(ld.pinAt(slot).Until)
	return &Lent{Kid: key.Kid, Vendor: ld.pools.At(ch.Pool).Vendor, License: ld.licenseOf(ch.Pool), Issued: ld.Calendar()}
}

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
	if !ld.isBorrowed(slot) || ld.leases.At(slot).Token != r.Token {
		return 0
	}
	return slot
}

// isBorrowed reports whether a slot, which may be 0, holds a borrowed lease.
func (ld *Ledger) isBorrowed(slot leaseSlot) bool {
	pin := ld.pinAt(slot)
	return pin != nil && pin.Kind == PinBorrowed
}

func (ld *Ledger) renewBorrow(c RenewBorrow) Reply {
	slot, refusal := ld.borrowedLease(c.Ref)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	l := ld.leases.At(slot)
	session := l.Session
	pool := ld.charges.At(l.Charge).Pool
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
			break
		}
		refusal = ld.forbidsV4(pool, req.who, 0, int(l.Count))
		if refusal == nil {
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
	if !ld.isBorrowed(slot) || !selects(c.Tenant, ld.pools.At(ld.poolAt(slot)).Tenant) {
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
	x := ld.showLease(slot)
	p := *ld.pinAt(slot)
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
		if o.End > ld.Now() && selects(tenant, o.Tenant) {
			out = append(out, o)
		}
	}
	return out
}

// refuseBorrow checks the borrowing limits for a request that borrows seats or extends a borrowed lease. Only admit
// calls it.
func (ld *Ledger) refuseBorrow(req *request, u usage) *Refusal {
	p := ld.pools.At(u.pool)
	hours, lowWater, refusal := ld.borrowAllowed(u.pool, req.who, u.pays)
	longest := time.Duration(p.BorrowHours) * time.Hour
	if u.pays { // the license for the tokens or the suite does not limit the borrow period
		longest = MaxBorrowHours * time.Hour
	}
	if hours > 0 {
		longest = min(longest, time.Duration(hours)*time.Hour)
	}
	switch {
	case req.who.Host == "" && req.InstanceID == "":
		return refuse(Invalid, "a borrowed seat must be bound to a host or an instance ID; specify one of them")
	case longest == 0:
		return refuse(BorrowOff, "feature %s: its license does not allow borrowing", p.Feature)
	case !ld.poolIndex.valid(u.pool):
		return refuse(BorrowOff, "feature %s: the license of this seat has expired, or was removed or replaced; return the seat and borrow another", p.Feature)
	case u.held && ld.isExcess(u.group):
		return refuse(BorrowOff, "feature %s: the license was reduced and no longer covers this seat; check the seat in and borrow another", p.Feature)
	case refusal != nil:
		return refusal
	case req.borrow > longest:
		r := refuse(BorrowTooLong, "feature %s: a seat may be borrowed for at most %s", p.Feature, Plural(int(longest/time.Hour), "hour"))
		if longest == time.Duration(hours)*time.Hour {
			return ld.causedBy(ld.rulesOf(u.pool).setting(RuleMaxBorrow, req.who.is), r)
		}
		return r
	}
	if r := ld.refuseBorrowWithin(req, u, []poolSlot{u.pool}, 0); r != nil {
		return r
	}
	// Seats that were borrowed under an earlier license also count against the pools of the license that
	// replaced it.
	if ld.poolIndex.hasSiblings(u.pool) {
		if r := ld.refuseBorrowWithin(req, u, ld.familyOf(u.pool), 0); r != nil {
			return r
		}
	}
	if lowWater == nil || ld.uncounted(p) {
		return nil
	}
	pools := slices.DeleteFunc(slices.Clone(ld.poolIndex.ofFeature(p.feature())), func(i poolSlot) bool {
		return ld.rulesOf(i).setting(RuleBorrowLow, req.who.is) != lowWater
	})
	return ld.causedBy(lowWater, ld.refuseBorrowWithin(req, u, pools, lowWater.Seats))
}

// laterRenewalText returns the part of a refusal message that says why an installed renewal does not help a borrower.
func (ld *Ledger) laterRenewalText(pool poolSlot) string {
	for _, i := range ld.familyOf(pool) {
		if _, early := ld.poolIndex.invalidLines(i); early && ld.pools.At(i).Continues(&ld.pools.At(pool).PoolKey) {
			return ", and its renewal cannot be borrowed before it starts"
		}
	}
	return ""
}

// refuseBorrowWithin checks that the borrowed seats of the given pools never exceed their licensed seats during the
// requested borrow period. The online argument is how many seats must stay available to users who do not borrow.
func (ld *Ledger) refuseBorrowWithin(req *request, u usage, pools []poolSlot, online int) *Refusal {
	now := ld.Calendar()
	want := u.seats + u.reused
	feature := ld.pools.At(u.pool).Feature
	// The number of seats left to borrow can change only when a license line expires or an earlier borrow period for
	// the same seats ends. Only those dates are checked.
	already := ld.pinnedSteps(u.group, borrowedUntil)
	dates := []Date{now, u.borrowedUntil}
	for _, step := range already {
		dates = append(dates, Date(step.end))
	}
	for _, i := range pools {
		dates = ld.poolIndex.expiryDates(dates, i)
	}
	slices.Sort(dates)
	for _, date := range slices.Compact(dates) {
		more := max(0, want-seatsAfter(already, int64(date)))
		if date < now || date >= now+Date(req.borrow.Milliseconds()) || date < u.borrowedUntil {
			continue
		}
		licensed, borrowed := 0, 0
		for _, i := range pools {
			licensed += ld.borrowableAt(i, date, online > 0)
			borrowed += ld.pinned.borrowedAt(i, date)
		}
		switch limit := max(0, licensed-online); {
		case borrowed+more <= limit:
		case licensed == 0:
			return refuse(BorrowTooLong, "feature %s: its license expires on %s, before the borrow period would end%s; borrow for a shorter time",
				feature, ld.poolIndex.lastEnd(u.pool).Time().Format(time.DateTime), ld.laterRenewalText(u.pool))
		case date == now || !ld.poolIndex.someExpireBy(pools, date):
			return refuse(BorrowNoneLeft, "feature %s: no seat is left to borrow (%d borrowed, and the limit is %d); try again when one is returned", feature, borrowed, limit)
		default:
			return refuse(BorrowTooLong, "feature %s: from %s on, the limit on borrowing drops to %s, and %d %s already borrowed; choose a borrow period that ends by then",
				feature, date.Time().Format(time.DateTime), seatsText(limit), borrowed, isOrAre(borrowed))
		}
	}
	return nil
}

// borrowableAt returns how many seats of a pool are licensed on a date. A component of a suite has no separate seat
// count, so the suite's seats determine the result.
func (ld *Ledger) borrowableAt(pool poolSlot, date Date, payable bool) int {
	seats := ld.poolIndex.licensedAt(pool, date, payable)
	if p := ld.pools.At(pool); p.Draw.Suite {
		covered := 0
		for _, suite := range ld.payers(p) {
			covered += ld.poolIndex.licensedAt(suite, date, false) * p.Draw.Per
		}
		return min(seats, covered)
	}
	return seats
}

// The keys that sign borrow tokens are part of the replicated state, so they survive leader changes, restarts and
// restores. A new key is generated outside the ledger and passed in a command, because the ledger must be
// deterministic. The last key in the list signs new borrow tokens, unless its private part is missing.

// MaxBorrowKeys limits how many old keys are kept to verify borrow tokens that are still valid. The limit is enough for
// weekly key rotation with borrow periods of several months.
const MaxBorrowKeys = 32

// BorrowKey is the current signing key for borrow tokens, or an older key whose tokens are still valid.
type BorrowKey struct {
	Kid    string
	Public [32]byte
	// Seed is the private key. It is zero once the key has been rotated out.
	Seed    [32]byte
	Created Date
	// Last is the latest expiry of any borrow token that the key has signed.
	Last Date
}

// String omits the private key, so that it cannot leak into logs.
func (k BorrowKey) String() string { return "borrow key " + k.Kid }

// GoString omits the private key from %#v output.
func (k BorrowKey) GoString() string { return k.String() }

// RotateBorrowKey installs a new signing key for borrow tokens. The previous public key is kept until the last
// token that it signed has expired.
type RotateBorrowKey struct {
	Kid          string
	Public, Seed [32]byte
	// IfNone installs the key only if the cluster has no signing key yet.
	IfNone bool
	By     string // who asked, for the audit trail
}

func (RotateBorrowKey) isCommand() {}

// String omits the private key, so that it cannot leak into logs.
func (c RotateBorrowKey) String() string { return "new borrow key " + c.Kid }

// GoString omits the private key from %#v output.
func (c RotateBorrowKey) GoString() string { return c.String() }

// signingKey returns the key that signs borrow tokens, or nil if there is none. If a restored backup had no keys, the
// list may hold only public keys from before the restore. A public key can verify borrow tokens but cannot sign them.
func (t *tables) signingKey() *BorrowKey {
	if n := len(t.keys); n > 0 && t.keys[n-1].Seed != [32]byte{} {
		return t.keys[n-1]
	}
	return nil
}

// signingKeyUntil returns the signing key, and records that its public key must be kept until the given date.
func (ld *Ledger) signingKeyUntil(until Date) *BorrowKey {
	key := ld.signingKey()
	if until > key.Last {
		longer := *key
		longer.Last = until
		ld.keys = append(slices.Clone(ld.keys[:len(ld.keys)-1]), &longer)
	}
	return ld.signingKey()
}

func (ld *Ledger) rotateBorrowKey(c RotateBorrowKey) Reply {
	if r := checkName("key ID", c.Kid, false); r != nil {
		return Reply{Refusal: r}
	}
	old := ld.signingKey()
	if old != nil && c.IfNone {
		return Reply{}
	}
	var kept []*BorrowKey
	for _, k := range ld.keys {
		if k.Kid == c.Kid {
			return Reply{Refusal: refuse(Invalid, "key %s already exists; nothing changed", c.Kid)}
		}
		if k.Last > ld.SettledDate() {
			public := *k
			public.Seed = [32]byte{}
			kept = append(kept, &public)
		}
	}
	if len(kept) >= MaxBorrowKeys {
		return Reply{Refusal: refuse(Overloaded, "cannot rotate the key, because %d older keys still have valid borrow tokens; try again when the oldest tokens have expired", len(kept))}
	}
	ld.keys = append(kept, &BorrowKey{Kid: c.Kid, Public: c.Public, Seed: c.Seed, Created: ld.Calendar()})
	return Reply{}
}

// BorrowKeys returns the public keys that can verify borrow tokens. The current signing key comes last.
func (ld *Ledger) BorrowKeys() []BorrowKey {
	var out []BorrowKey
	for _, k := range ld.keys {
		if public := *k; public.Last > ld.Calendar() || k == ld.signingKey() {
			public.Seed = [32]byte{}
			out = append(out, public)
		}
	}
	return out
}

// BorrowSeed returns the private key of the current signing key if that key has the given ID. Use the
// private key only for signing, and do not log or store it.
func (ld *Ledger) BorrowSeed(kid string) (seed [32]byte, ok bool) {
	if k := ld.signingKey(); k != nil && k.Kid == kid {
		return k.Seed, true
	}
	return seed, false
}

// keepKeys preserves the keys for borrow tokens when a backup is restored. The known argument is true if the current
// ledger is a later state of the cluster in the backup. If known is true, the current keys and records of reclaimed
// borrowed seats replace those in the backup. Otherwise only the current public keys are added, so that borrow tokens
// issued before the restore can still be verified.
func (ld *Ledger) keepKeys(old *Ledger, known bool) {
	if known {
		ld.keys = old.keys
		ld.overdrawn = old.overdrawn
		return
	}
	var kept []*BorrowKey
	for _, k := range old.keys {
		if !slices.ContainsFunc(ld.keys, func(x *BorrowKey) bool { return x.Kid == k.Kid }) && k.Last > ld.SettledDate() {
			public := *k
			public.Seed = [32]byte{}
			kept = append(kept, &public)
		}
	}
	ld.keys = append(kept, ld.keys...)
}

// CanSign reports whether the cluster has a key for signing borrow tokens.
func (ld *Ledger) CanSign() bool { return ld.signingKey() != nil }
