package lease

import (
	"cmp"
	"time"
)

// Terms are the conditions that a license sets for a feature, other than the number of seats. They are part of
// the PoolKey, so entitlements with different terms go into separate pools and all seats of a pool have the
// same terms. The zero value holds the defaults.
type Terms struct {
	// Suite is true for the pool of a suite's own seats, which are used only to pay for its components.
	Suite bool
	// Uncounted is true if the number of seats is unlimited. Each use still needs a lease.
	Uncounted bool
	// BorrowHours is the longest borrow period. 0 forbids borrowing.
	BorrowHours int
	// LingerMin is the minimum time that a seat stays in use after its check-in. IdleFloor is the minimum idle
	// time before a seat may be reclaimed. MinCheckout is the minimum time that a seat stays in use after its
	// checkout. A policy cannot set shorter times.
	LingerMin, IdleFloor, MinCheckout time.Duration
	// MaxLeaseTime bounds the sum of a lease's TTL and grace period, whatever the policy sets. 0 means no
	// bound.
	MaxLeaseTime time.Duration
	// NoBorrowReclaim forbids operators to free a borrowed seat before its borrow period ends.
	NoBorrowReclaim bool
	// Variant lets a vendor put otherwise equal entitlements into separate pools, as FlexNet does for
	// VENDOR_STRING, PLATFORMS and similar keywords.
	Variant string
	// Draw specifies the license tokens or suite that pay for a seat. It is zero if seats cost nothing.
	Draw Draw
}

// Draw makes a feature consume seats of another pool. The Of field names the paying feature, which
// belongs to the same tenant and vendor. Cost is how many seats of the paying feature are taken, and
// Per is how many seats that payment buys.
//
// With license tokens (Suite is false), each checkout pays separately unless it shares a seat. For
// example, with Cost 5 and Per 1, a checkout of two seats takes ten tokens. With a suite, one payment
// covers all components that a session, or a group of sharing sessions, holds. The largest component
// determines the size of that payment.
type Draw struct {
	Of        string
	Cost, Per int
	Suite     bool
	// Version is the version of the suite. It is empty for license tokens, because tokens of any version can
	// pay.
	Version string
}

// Package turns an entitlement into a bundle of features. The entitlement has no seats under its own name, and
// gives each component Count × Component.Count seats instead. If Suite is true, the components share Count
// seats of the suite. An entitlement without components is not a package.
type Package struct {
	Suite      bool
	Components []Component
}

// Component is one feature of a package.
type Component struct {
	// Version is empty if the component has the package's version.
	Feature, Version string
	// Count is how many seats of the feature one seat of the package provides. It is at least 1.
	Count int
}

// Limits of the terms in a license.
const (
	// MaxBorrowHours is one year. Longer offline use calls for a separate license.
	MaxBorrowHours = 366 * 24
	// MaxFloor bounds LingerMin, IdleFloor and MinCheckout. With more than a week, a seat would effectively be
	// lost.
	MaxFloor = 7 * 24 * time.Hour
	// MaxGraceDays bounds the grace days after a license expires. Three months are enough to notice a missed
	// renewal.
	MaxGraceDays = 92
	// MaxCost bounds the license tokens that one seat costs, because the ledger tracks each token individually.
	MaxCost = 10_000
	// MaxComponents bounds the components of a package, so that installing it is fast.
	MaxComponents = 1024
	// MaxAttributes bounds the attributes of one entitlement, because policy rules are compared with each of
	// them.
	MaxAttributes = 32
	// MaxSupersedes bounds the features that one entitlement supersedes, because every recount visits them.
	MaxSupersedes = 64
	// MaxZone is the largest offset of a time zone from UTC, in minutes.
	MaxZone = 14 * 60
)

// compareTerms orders pools of a feature that differ only in their terms, with uncounted pools first. It
// ignores the Suite field.
func compareTerms(t, u *Terms) int {
	return cmp.Or(
		compareBool(u.Uncounted, t.Uncounted), cmp.Compare(t.Draw.Of, u.Draw.Of), cmp.Compare(t.Draw.Version, u.Draw.Version),
		compareBool(t.Draw.Suite, u.Draw.Suite), cmp.Compare(t.Draw.Cost, u.Draw.Cost), cmp.Compare(t.Draw.Per, u.Draw.Per),
		cmp.Compare(t.BorrowHours, u.BorrowHours), cmp.Compare(t.LingerMin, u.LingerMin),
		cmp.Compare(t.IdleFloor, u.IdleFloor), cmp.Compare(t.MinCheckout, u.MinCheckout), cmp.Compare(t.Variant, u.Variant),
		cmp.Compare(t.MaxLeaseTime, u.MaxLeaseTime), compareBool(t.NoBorrowReclaim, u.NoBorrowReclaim))
}

// compareBool orders false before true.
func compareBool(x, y bool) int {
	switch {
	case x == y:
		return 0
	case y:
		return -1
	}
	return 1
}
