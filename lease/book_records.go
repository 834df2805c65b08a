package lease

import (
	"slices"
	"time"
	"unique"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// This file defines the ledger's records. The records are exported only so that package fsm can encode snapshots. Other
// callers use types such as Lease and PoolStatus. Never modify a slice in a record, because read-only copies of the
// ledger (View) share it. Replace the slice instead.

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
	// FenceUntil blocks checkouts of all features until the given cluster time. A FenceRecord can block a single
	// feature for longer.
	FenceUntil Time
	// UnknownSince is the time of the last restore that had no information about leases granted after the backup, or 0.
	// If a license is installed after that restore, the period in which its checkouts are blocked also starts at this
	// time.
	UnknownSince Time
	// ServedTo is the last waiting request that a command tried to serve before reaching its work limit. See
	// resumeMark.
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
	// Lost lists the leases that the session has lost. Told is the number of entries at the start of Lost that the
	// client already knows about.
	Lost []Lost
	Told int
}

// Done is the stored result of a request. If the request arrives again, the ledger responds with this result.
type Done struct {
	Kind     DoneKind
	Refusal  *Refusal
	Granted  []Ref
	Released []Released
	Lost     []Lost
	// Refused are the items that a partial checkout did not get.
	Refused []Refused
}

// DoneKind says whether a stored result belongs to a checkout or a check-in.
type DoneKind uint8

// The types of requests that have a sequence number.
const (
	DoneNothing DoneKind = iota
	DoneCheckout
	DoneCheckIn
)

// LeaseRecord is one live lease.
type LeaseRecord struct {
	ID             ID // zero if the slot is free
	Token          Token
	Session, Group uint32
	Next, Prev     uint32 // neighbors in the session's list of leases
	Count          uint32
	Granted        Time
	Since          Date
	Handle         Handle // 0 before log version 2
	// Profile is the TTL and grace period that the policy set when the lease was granted. If it is zero, the pool's
	// profile applies.
	Profile          Profile
	RequestedVersion string
	RequestedWait    time.Duration
}

// maxMembers bounds the leases that share one group of seats. The limit is one more than the maximum number of sharing
// sessions, because a new session joins before the session that it replaces is removed.
const maxMembers = MaxShareSessions + 1

// ChargeRecord describes a group of seats in use, held by one lease or shared by several. The group has as many seats as
// its largest lease requested.
type ChargeRecord struct {
	Pool    uint32 // zero if the slot is free
	Seats   []uint32
	Members [maxMembers]uint32 // lease slots
	N       uint8
	Shared  bool
}

// PoolRecord is one pool.
type PoolRecord struct {
	PoolKey          // Feature is empty if the slot is free
	Seats            table.Rows[uint32, SeatRecord]
	Charged          uint32
	Grants, Releases uint64
	// SeatMillis is the total usage of all leases that have ended, in seats × milliseconds of cluster time.
	SeatMillis uint64
}

// SeatRecord is one numbered seat.
type SeatRecord struct {
	Group uint32 // zero if the seat is free
	Last  Token  // the highest fencing token issued for this seat
}

func (s SeatRecord) group() seatGroup { return seatGroup(s.Group) }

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
	// toServe lists the pools whose waiting requests must be retried. In snapshots, toServe is named "stirred".
	toServe []queueMark
	// fences is sorted by tenant and feature. Every change replaces the slice.
	fences       []FenceRecord
	bookings     table.Rows[bookingSlot, *BookingRecord]
	bookedLeases table.Rows[leaseSlot, BookedLease]
	// licences is sorted by tenant and ID. Every change replaces the slice.
	licenses []*License
	// cutoffs is sorted by compareCutoffs. Every change replaces the slice.
	cutoffs  []*Cutoff
	profiles table.Rows[leaseSlot, Profile] // for leases whose profile comes from the policy
	// policies is sorted by tenant. Every change replaces the slice.
	policies []*Policy
	// trustedKeys is sorted. Every change replaces the slice.
	trustedKeys []string
	// prices is sorted by tenant, vendor, feature and version. Every change replaces the slice.
	prices []*Price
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

func (t *tables) eachCharge(yield func(slot chargeSlot, r *chargeRow) bool) {
	t.charges.All(func(i chargeSlot, r *chargeRow) bool { return r.Pool == 0 || yield(i, r) })
}

func (t *tables) eachLease(yield func(slot leaseSlot, r *leaseRow) bool) {
	t.leases.All(func(i leaseSlot, r *leaseRow) bool { return r.free() || yield(i, r) })
}

// View is an immutable view of a Ledger, used for snapshots and reports.
type View struct{ t tables }

// Header returns the part of the ledger that is not stored in a table.
func (f *View) Header() Header { return f.t.Header }

// Licenses returns the installed licenses, sorted by tenant and ID.
func (f *View) Licenses() []*License { return f.t.licenses }

// Sessions calls yield for each session in slot order. The record is valid only until yield returns, but the data that
// it points to may be kept. The records that Leases, Charges and Pools yield have the same lifetime.
func (f *View) Sessions(yield func(slot uint32, r *SessionRecord) bool) {
	var x SessionRecord
	f.t.eachSession(func(i sessionSlot, r *sessionRow) bool {
		x = f.t.sessionRecord(i, r)
		return yield(uint32(i), &x)
	})
}

// Leases calls yield for each live lease in slot order.
func (f *View) Leases(yield func(slot uint32, r *LeaseRecord) bool) {
	var x LeaseRecord
	f.t.eachLease(func(i leaseSlot, r *leaseRow) bool {
		x = r.record(i)
		x.RequestedVersion, x.RequestedWait = f.t.requestedVersion(i), f.t.requestedWait(i)
		if h := f.t.handles.At(i); h != nil {
			x.Handle = *h
		}
		if p := f.t.profiles.At(i); p != nil {
			x.Profile = *p
		}
		return yield(uint32(i), &x)
	})
}

// Charges calls yield for each group of seats in use, in slot order.
func (f *View) Charges(yield func(slot uint32, r *ChargeRecord) bool) {
	var x ChargeRecord
	f.t.eachCharge(func(i chargeSlot, r *chargeRow) bool {
		x = f.t.chargeRecord(i, r)
		return yield(uint32(i), &x)
	})
}

// Pools calls yield for each pool in slot order.
func (f *View) Pools(yield func(slot uint32, r *PoolRecord) bool) {
	f.t.eachPool(untyped[poolSlot](yield))
}

func (t *tables) eachPool(yield func(slot poolSlot, r *PoolRecord) bool) {
	t.pools.All(func(i poolSlot, r *PoolRecord) bool { return r.Feature == "" || yield(i, r) })
}

// EachSeat calls yield for each seat of the pool that was ever used, in order.
func (p *PoolRecord) EachSeat(yield func(number uint32, s SeatRecord) bool) {
	p.Seats.All(func(i uint32, s *SeatRecord) bool { return *s == SeatRecord{} || yield(i, *s) })
}
