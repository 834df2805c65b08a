package lease

import (
	"cmp"
	"time"
)

// Terms are the conditions that a license sets for a feature, other than the number of seats. Entitlements with
// different terms go into separate pools, so all seats of a pool have the same terms. The zero value holds the
// defaults.
type Terms struct {
	// Suite is true if the pool holds suite seats, which are used only to pay for the suite's components.
	Suite bool
	// Uncounted is true if the number of seats is unlimited. Each use still needs a lease.
	Uncounted bool
	// BorrowHours is the longest borrow period. 0 forbids borrowing.
	BorrowHours int
	// LingerMin is the minimum time that a seat stays in use after its check-in. IdleFloor is the minimum idle time
	// before a seat may be reclaimed. MinCheckout is the minimum time that a seat stays in use after its checkout. A
	// policy cannot shorten any of these three times.
	LingerMin, IdleFloor, MinCheckout time.Duration
	// MaxLeaseTime bounds the sum of a lease's TTL and grace period, whatever the policy sets. 0 means no
	// bound.
	MaxLeaseTime time.Duration
	// NoBorrowReclaim forbids operators to free a borrowed seat before its borrow period ends.
	NoBorrowReclaim bool
	// EndAtExpiry ends running leases when their license expires, or when it is revoked, removed or reduced.
	EndAtExpiry bool
	// Variant lets a vendor put otherwise equal entitlements into separate pools, as FlexNet does for
	// VENDOR_STRING, PLATFORMS and similar keywords.
	Variant string
	// Draw specifies the license tokens or suite that pay for a seat. It is zero if seats cost nothing.
	Draw Draw
}

// Draw is the price of a feature in license tokens or suite seats. The Of field names the token pool or suite, which
// must belong to the same tenant and vendor. Cost is the number of tokens or suite seats to pay, and Per is how many
// seats of the feature they buy.
//
// With license tokens (Suite is false), each checkout pays separately unless it shares a seat. For example, with Cost 5
// and Per 1, a checkout of two seats takes ten tokens. With a suite, the same suite seats pay for all components that
// one session or share group holds. The component that needs the most suite seats determines how many are taken.
type Draw struct {
	Of        string
	Cost, Per int
	Suite     bool
	// Version is the version of the suite. It is empty for license tokens, because tokens of any version can
	// pay.
	Version string
}

// Package turns an entitlement into a bundle of features. The package itself cannot be checked out. Each component gets
// the package's seat count multiplied by Component.Count. If Suite is true, the components share the package's seats
// instead. An entitlement without components is not a package.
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
	// MaxFloor bounds LingerMin, IdleFloor and MinCheckout. A seat that stayed unavailable for more than a week would
	// effectively be lost.
	MaxFloor = 7 * 24 * time.Hour
	// MaxGraceDays bounds the grace days after a license expires. Three months are enough to notice a missed
	// renewal.
	MaxGraceDays = 92
	// MaxCost bounds the license tokens that one seat costs, because the ledger tracks each token individually.
	MaxCost = 10_000
	// MaxComponents limits the number of components in a package, so that installing a license stays fast.
	MaxComponents = 1024
	// MaxAttributes bounds the attributes of one entitlement, because policy rules are compared with each of
	// them.
	MaxAttributes = 32
	// MaxSupersedes limits how many features one entitlement can supersede, because every license change goes through
	// all of them.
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
		cmp.Compare(t.MaxLeaseTime, u.MaxLeaseTime), compareBool(t.NoBorrowReclaim, u.NoBorrowReclaim), compareBool(t.EndAtExpiry, u.EndAtExpiry))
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
