package lease

import (
	"slices"
	"unique"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// The tables hold the replicated state. Their rows are compact, and are converted to records for snapshots. Rarely used
// fields live in separate tables, whose pages are allocated only where they are needed. The common rows contain no
// pointers, so the garbage collector does not scan them.
//
// The records are exported only so that package fsm can encode snapshots. Other callers use types such as Lease and
// PoolStatus. Never modify a slice in a row or a record, because a View may share it. Replace the slice instead.

// A slot is the number of a row in one of the ledger's tables. Slot 0 means "none". Each table has its own type of slot.
// Exported records and commands hold slots as uint32, and have methods that return the typed slot.
type (
	sessionSlot          uint32
	leaseSlot            uint32
	chargeSlot           uint32
	drawSlot             uint32
	poolSlot             uint32
	entrySlot            uint32
	bookingSlot          uint32
	spanSlot             uint32
	externalPoolSlot     uint32
	externalCheckoutSlot uint32
)

// untyped adapts the callback of an exported iterator to a table's own type of slot.
func untyped[S table.Slot, R any](yield func(slot uint32, r R) bool) func(slot S, r R) bool {
	return func(slot S, r R) bool { return yield(uint32(slot), r) }
}

// convertSlots copies a list of slots to or from the form in which an exported record holds it.
func convertSlots[To, From table.Slot](from []From) []To {
	to := slices.Grow([]To(nil), len(from))
	for _, slot := range from {
		to = append(to, To(slot))
	}
	return to
}

// Header is the part of the ledger that is not stored in a table.
type Header struct {
	// LogVersion selects the version of the rules; see versions.go.
	LogVersion uint32
	Now        Time
	// Calendar is the current date, which decides whether licenses are valid. Anchor is the last trusted date, and
	// AnchorTime is the cluster time on that date. The ledger compares the wall clock with the anchor to detect clock
	// jumps.
	Calendar, Anchor Date
	AnchorTime       Time
	// HeldSince is when the wall clock was first seen to be implausibly far ahead, or 0 if it is not ahead.
	HeldSince Time
	// Disputed is the date of the wall clocks that the calendar refuses to follow, or 0; see DisputeDate.
	Disputed Date
	Jumps    Jumps
	Rewind   Rewind
	// FenceUntil blocks checkouts of all features until the given cluster time. A FenceRecord can block a single
	// feature for longer.
	FenceUntil Time
	// UnknownSince is the time of the last restore that had no information about leases granted after the backup, or 0.
	// If a license is installed after that restore, the period in which its checkouts are blocked also starts at this
	// time.
	UnknownSince Time
	// ForgottenUntil is when the fences end that followed a restore or recovery without the later state.
	ForgottenUntil Time
	// LostSince is the time in the last FenceLostGrants command that had an effect.
	LostSince Time
	// ServedTo is the last waiting request that a command tried to serve before reaching its work limit. Only
	// log version 5 uses it; see resumeMark.
	ServedTo Turn
	// All future fencing tokens are greater than Floor. High is the highest fencing token issued so far.
	Floor, High Token
	// Grants counts all grants ever made. Each lease ID includes this count, which makes the ID unique.
	Grants uint64
	// Places and Bookings count all queue entries and bookings ever created.
	Places, Bookings uint64
	// Handles is the counter that generates handles, the short numbers of leases and queue entries.
	Handles uint64
}

// tables holds everything that goes into a snapshot. Freeze takes a copy that later commands do not affect.
type tables struct {
	Header
	clusterSeed  ClusterSeed
	sessions     table.Rows[sessionSlot, sessionRow]
	owners       table.Rows[sessionSlot, owner]
	extras       table.Rows[sessionSlot, *sessionExtra]
	spans        table.Rows[spanSlot, Profile]
	leases       table.Rows[leaseSlot, leaseRow]
	handles      table.Rows[leaseSlot, Handle]
	charges      table.Rows[chargeSlot, chargeRow]
	largeCharges table.Rows[chargeSlot, *largeCharge]
	pools        table.Rows[poolSlot, PoolRecord]
	pins         table.Rows[leaseSlot, *Pin]
	// keys holds the keys that sign borrow tokens. overdrawn lists the borrowed leases that operators reclaimed early.
	// Both slices are replaced on every change.
	keys      []*BorrowKey
	overdrawn []Overdrawn
	draws     table.Rows[drawSlot, drawRow] // license tokens and suite seats that pay for leases
	entries   table.Rows[entrySlot, *QueueRecord]
	// retries marks the queue entries that must be tried again. Before log version 6, toServe lists their pools instead. In
	// snapshots, both are named "stirred".
	retries table.Rows[entrySlot, retry]
	toServe []queueMark
	// fences is sorted by tenant and feature. Every change replaces the slice.
	fences       []FenceRecord
	bookings     table.Rows[bookingSlot, *BookingRecord]
	bookedLeases table.Rows[leaseSlot, BookedLease]
	jobOwners    table.Rows[leaseSlot, unique.Handle[JobOwner]]
	// licenses, cutoffs and policies are grouped by tenant. A tenant's licenses are sorted by compareLicenses, and its
	// cutoffs by compareCutoffs. It has at most one policy.
	licenses table.Groups[*License]
	cutoffs  table.Groups[*Cutoff]
	policies table.Groups[*Policy]
	profiles table.Rows[leaseSlot, Profile] // for leases whose profile comes from the policy
	// trustedKeys is sorted. Every change replaces the slice.
	trustedKeys []string
	// prices is sorted by tenant, vendor, feature, version and variant. Every change replaces the slice.
	prices []*Price
	// products is sorted by tenant, vendor, server and name. Every change replaces the slice.
	products []*Product
	// logImports is in the order of the last changes. Every change replaces the slice.
	logImports []*LogImport
	// mirrors is sorted by tenant and name. Every change replaces the slice.
	mirrors           []*MirrorRecord
	externalPools     table.Rows[externalPoolSlot, *ExternalPoolRecord]
	externalCheckouts table.Rows[externalCheckoutSlot, *ExternalCheckoutRecord]
	// notes is sorted by tenant and key. Every change replaces the slice.
	notes             []*NoteRecord
	requestedVersions table.Rows[leaseSlot, unique.Handle[string]]
	requestedWaits    table.Rows[leaseSlot, uint32] // in milliseconds
}

func (t *tables) eachSession(yield func(slot sessionSlot, r *sessionRow) bool) {
	t.sessions.All(func(i sessionSlot, r *sessionRow) bool { return r.ID.IsZero() || yield(i, r) })
}

func (t *tables) eachLease(yield func(slot leaseSlot, r *leaseRow) bool) {
	t.leases.All(func(i leaseSlot, r *leaseRow) bool { return r.free() || yield(i, r) })
}

func (t *tables) eachCharge(yield func(slot chargeSlot, r *chargeRow) bool) {
	t.charges.All(func(i chargeSlot, r *chargeRow) bool { return r.Pool == 0 || yield(i, r) })
}

func (t *tables) eachDraw(yield func(slot drawSlot, d *drawRow) bool) {
	t.draws.All(func(i drawSlot, d *drawRow) bool { return d.Pool == 0 || yield(i, d) })
}

func (t *tables) eachPool(yield func(slot poolSlot, r *PoolRecord) bool) {
	t.pools.All(func(i poolSlot, r *PoolRecord) bool { return r.Feature == "" || yield(i, r) })
}

func (t *tables) eachEntry(yield func(slot entrySlot, r *QueueRecord) bool) {
	t.entries.All(func(i entrySlot, p **QueueRecord) bool { return *p == nil || yield(i, *p) })
}

func (t *tables) eachBooking(yield func(slot bookingSlot, r *BookingRecord) bool) {
	t.bookings.All(func(i bookingSlot, p **BookingRecord) bool { return *p == nil || yield(i, *p) })
}

func (t *tables) eachBookedLease(yield func(slot leaseSlot, r BookedLease) bool) {
	t.bookedLeases.All(func(i leaseSlot, x *BookedLease) bool { return x.Number == 0 || yield(i, *x) })
}

func (t *tables) eachExternalPool(yield func(slot externalPoolSlot, r *ExternalPoolRecord) bool) {
	t.externalPools.All(func(i externalPoolSlot, p **ExternalPoolRecord) bool { return *p == nil || yield(i, *p) })
}

func (t *tables) eachExternalCheckout(yield func(slot externalCheckoutSlot, r *ExternalCheckoutRecord) bool) {
	t.externalCheckouts.All(func(i externalCheckoutSlot, h **ExternalCheckoutRecord) bool { return *h == nil || yield(i, *h) })
}
