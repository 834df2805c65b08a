package lease

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/seatkeeper/seatkeeper/lease/names"
)

// This file lists leases and previews checkouts. None of its functions changes the ledger.

// Filter selects the leases in a listing. An empty field matches every lease.
type Filter struct {
	Tenant, Feature, User, Host string
	State                       State
	Session                     SessionID
	ID                          ID
	Handle                      Handle
	Search                      string // see matchesSearch
	Vendor                      string
	// IncludeDrawn makes Feature also match the leases that its license tokens or suite seats pay for.
	IncludeDrawn bool
	// Keep restricts the selection further, unless it is nil. User alone selects all spellings of a name, and guests too.
	Keep func(Principal) bool

	user, host names.Name // see parseNames
}

// parseNames prepares a filter for selectsClient.
func (f *Filter) parseNames() { f.user, f.host = names.User(f.User), names.Host(f.Host) }

// selectsClient applies the filter's conditions on the user and the host.
func (f *Filter) selectsClient(who Principal) bool {
	return (f.User == "" || f.user.Matches(names.User(who.User))) &&
		(f.Host == "" || f.host.Matches(names.Host(who.Host))) && (f.Keep == nil || f.Keep(who))
}

// selects reports whether a filter selects a value. The zero filter selects every value.
func selects[T comparable](filter, value T) bool {
	var all T
	return filter == all || filter == value
}

// Leases returns one page of the live leases that match the filter, in table order. The page has at most limit leases,
// and a limit below 1 counts as 1. Pass 0 as the cursor for the first page. The second result is the cursor for the
// following page, or 0 after the last page.
func (ld *Ledger) Leases(f Filter, cursor uint64, limit int) (leases []Lease, next uint64) {
	limit = max(limit, 1)
	f.parseNames()
	add := func(slot leaseSlot) bool {
		if slot <= leaseSlot(min(cursor, maxSlot)) || !ld.matches(slot, &f) {
			return true
		}
		if len(leases) == limit {
			next = uint64(leases[limit-1].ID & maxSlot)
			return false
		}
		leases = append(leases, ld.showLease(slot))
		return true
	}
	switch {
	case f.ID != 0:
		if slot := ld.findLease(f.ID); slot != 0 {
			add(slot)
		}
	case f.Handle != 0:
		if slot := ld.leaseByHandle(f.Handle); slot != 0 {
			add(slot)
		}
	case !f.Session.IsZero():
		var slots []leaseSlot
		if s := ld.findSession(f.Session); s != 0 {
			ld.eachLeaseOf(ld.sessions.At(s), func(slot leaseSlot, _ *leaseRow) { slots = append(slots, slot) })
		}
		slices.Sort(slots)
		for _, slot := range slots {
			if !add(slot) {
				break
			}
		}
	default:
		ld.leases.From(leaseSlot(min(cursor, maxSlot)), func(i leaseSlot, l *leaseRow) bool { return l.free() || add(i) })
	}
	return leases, next
}

// Together returns a live lease and all leases that share its seats. The seats become free when the last of
// these leases ends.
func (ld *Ledger) Together(id ID) (leases []Lease) {
	if slot := ld.findLease(id); slot != 0 {
		for _, m := range ld.members(ld.leases.At(slot).Charge) {
			leases = append(leases, ld.showLease(m))
		}
	}
	return leases
}

func (ld *Ledger) matches(slot leaseSlot, f *Filter) bool {
	l := ld.leases.At(slot)
	s := ld.sessions.At(l.Session)
	p := ld.pools.At(ld.charges.At(l.Charge).Pool)
	switch {
	case !selects(f.Tenant, p.Tenant), !selects(f.Vendor, p.Vendor), !selects(f.Session, s.ID), !selects(f.ID, l.id(slot)):
		return false
	case !selects(f.Feature, p.Feature) && !(f.IncludeDrawn && f.Feature == p.Draw.Of):
		return false
	case f.State != 0 && f.State != ld.stateOf(slot), f.Handle != 0 && f.Handle != ld.handleOf(slot):
		return false
	}
	if f.Search != "" && !ld.matchesSearch(slot, f.Search) {
		return false
	}
	return f.User == "" && f.Host == "" && f.Keep == nil || f.selectsClient(ld.holderOf(slot))
}

// matchesSearch reports whether text equals the handle of a lease, or occurs in its user, host, display,
// instance ID or feature. The search is case-insensitive.
func (ld *Ledger) matchesSearch(slot leaseSlot, text string) bool {
	l := ld.leases.At(slot)
	if strconv.FormatUint(uint64(ld.handleOf(slot)), 10) == text {
		return true
	}
	who := ld.holderOf(slot)
	for _, field := range [...]string{who.User, who.Host, who.Display, ld.owner(l.Session).instance(), ld.pools.At(ld.charges.At(l.Charge).Pool).Feature} {
		if containsFold(field, text) {
			return true
		}
	}
	return false
}

// containsFold is a case-insensitive strings.Contains that does not allocate. It does not fold letters whose
// upper and lower case have different lengths in UTF-8.
func containsFold(s, part string) bool {
	for i := 0; len(s)-i >= len(part); {
		if strings.EqualFold(s[i:i+len(part)], part) {
			return true
		}
		_, size := utf8.DecodeRuneInString(s[i:])
		i += size
	}
	return part == ""
}

// Verify returns the live lease with the given reference, provided that the fencing token matches and
// the grace period is not over.
func (ld *Ledger) Verify(r Ref) (Lease, bool) {
	slot := ld.findLease(r.ID)
	if slot == 0 || ld.leases.At(slot).Token != r.Token || ld.leaseDue(slot) <= ld.Now() || !ld.stillHeld(slot) {
		return Lease{}, false
	}
	return ld.showLease(slot), true
}

// PreviewItem is the predicted result for one item of a checkout.
type PreviewItem struct {
	Item    Item
	Refusal *Refusal // nil if the item would be granted
	Free    int      // the seats available to the request in all matching pools
	// Position is the position that the request would get in the wait queue, or 0 if it would not wait there.
	Position int
}

// Preview predicts the result of a checkout without changing anything. The second result reports whether all items
// would be granted together. Expired leases count as in use until they are reclaimed.
func (ld *Ledger) Preview(c Checkout) (items []PreviewItem, ok bool) {
	if c.Session.ID.IsZero() {
		c.Session.ID = SessionID{1} // a placeholder for the session that the checkout would open
	}
	if r := normalize(&c); r != nil {
		return []PreviewItem{{Refusal: r}}, false
	}
	slot := ld.findSession(c.Session.ID)
	if slot != 0 && (ld.sessions.At(slot).closed() || ld.owner(slot).tenant() != c.Tenant) {
		slot = 0
	}
	req := ld.newRequest(&c, slot)
	ok = true
	for _, it := range c.Items {
		p := ld.planItem(&req, it, nil)
		x := PreviewItem{Item: it, Refusal: p.refusal}
		if pools, refusal := ld.fittingPools(c.Tenant, it); refusal == nil {
			for _, i := range pools {
				x.Free += ld.available(i, &req)
				if p.refusal != nil && queueHelps(p.refusal) {
					_, entries := ld.claimsAhead(i, &req, math.MaxInt)
					x.Position = max(x.Position, entries+1)
				}
			}
		}
		ok = ok && p.refusal == nil
		items = append(items, x)
	}
	if plans, refusal := ld.planCheckout(&req, nil); refusal != nil {
		ok = false
		refuseTogether(items, plans, refusal)
	}
	return items, ok
}

// refuseTogether updates a preview whose items cannot all be granted together. The refusal is recorded on the item
// that failed, or on all items if the whole request was refused.
func refuseTogether(items []PreviewItem, plans []plan, refusal *Refusal) {
	if n := len(plans); n > 0 && plans[n-1].refusal == refusal {
		items[n-1].Refusal = refusal
		return
	}
	for i := range items {
		items[i].Refusal = refusal
	}
}
