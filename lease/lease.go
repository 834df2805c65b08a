package lease

import (
	"fmt"
	"iter"
	"strconv"
	"time"
	"unique"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// Lease describes a lease in responses and listings. Its fields are copied from the ledger's internal record.
type Lease struct {
	Ref
	Handle           Handle
	Tenant           string
	Feature, Version string
	Count            int
	// Seats lists the numbers of the lease's seats. Leases that share seats show the same numbers.
	Seats []int
	State State
	// Remaining is the time until the lease's deadline, and is never negative. Grace is the grace period that follows
	// the deadline.
	Remaining, Grace time.Duration
	Since            Date
	Session          SessionID
	Principal        Principal
	InstanceID       string
	// Rev is a counter that increases with each heartbeat of the session. An Expire command includes Rev, so that the
	// command fails if the lease was renewed in the meantime.
	Rev uint64
	// Deadline is when the lease becomes Expiring unless it is renewed.
	Deadline Time
	// Until is the date on which the borrow period ends, or 0 if the lease is not borrowed.
	Until Date
	// Vendor is the vendor that signed the license. Charge identifies the set of seats that the lease uses, so
	// leases with the same Charge share their seats.
	Vendor string
	Charge uint32
	// Sharers is the number of other leases that share these seats.
	Sharers int
	// Overdraft is true if the lease has a seat that was granted beyond the licensed count.
	Overdraft bool
	// Origin describes the license that provides the seats. Leases of a pool may point to the same Origin, so callers
	// must not modify it.
	Origin *Origin
	// RequestedVersion is the version that the client requested, or "" for any version. The Version field holds the
	// licensed version.
	RequestedVersion string
	// Drawn is nil unless the lease is paid for with license tokens or suite seats.
	Drawn *Drawn
	// External is nil unless the lease stands for a checkout on a third-party license server. Remaining is then the time
	// until that server's report is stale.
	External *ExternalLease
	// reportedUser is the user of the session, or nil if the lease is counted under that user.
	reportedUser *string
}

// ReportedUser returns the user that the program reported. Principal.User differs from it if the lease is counted under
// the user of a booking's job.
func (l *Lease) ReportedUser() string {
	if l.reportedUser != nil {
		return *l.reportedUser
	}
	return l.Principal.User
}

// ID identifies a lease and is never reused within a cluster. An ID combines the lease's slot with a count of all
// leases that the cluster has granted.
type ID uint64

func (id ID) String() string { return strconv.FormatUint(uint64(id), 10) }

// A lease ID has two parts. The low bits hold the lease's slot in the lease table, and the high bits hold the number of
// leases granted so far.
const (
	slotBits = table.SlotBits
	maxSlot  = table.MaxSlot
)

// Token is a fencing token, which is normally the Raft index of the entry that granted the lease. Each new grant of a
// seat has a higher token, so a resource that remembers the highest token can reject a stale holder (Kleppmann, "How
// to do distributed locking", 2016). If one log entry grants the same seat twice, the second grant's token is one
// higher.
type Token uint64

// Ref identifies a lease by its ID and the fencing token that it was granted with.
type Ref struct {
	ID    ID
	Token Token
}

// Profile holds the TTL and grace period of a lease.
type Profile struct {
	// Lifespan is the TTL, which runs from the last heartbeat to the lease's deadline. Grace is the grace
	// period after the deadline, during which the seat stays in use and the client may keep working.
	Lifespan, Grace time.Duration
}

// possibleMaximum reports whether the profile could hold the longest times of some valid profiles, or of none.
func (p Profile) possibleMaximum() bool {
	return between(p.Lifespan, 0, MaxTTL) && between(p.Grace, 0, MaxGrace)
}

// DefaultProfile applies when a license specifies no profile.
var DefaultProfile = Profile{Lifespan: 120 * time.Second, Grace: 120 * time.Second}

// Profiles are the named profiles that a license can choose from.
var Profiles = map[string]Profile{
	"default": DefaultProfile,
	"lan":     {Lifespan: 30 * time.Second, Grace: 30 * time.Second},
	"wan":     {Lifespan: 300 * time.Second, Grace: 300 * time.Second},
	"ci":      {Lifespan: 20 * time.Second, Grace: 10 * time.Second},
}

// These constants limit the TTL and grace period. With a TTL below one second, leases would expire during a leader
// election. A client that needs more than a day without a heartbeat should borrow the seat.
const (
	MinTTL   = time.Second
	MaxTTL   = 24 * time.Hour
	MaxGrace = 24 * time.Hour
)

// State is the state of a live lease. The state is computed from the lease's deadline and is never stored.
type State uint8

// A lease is Active until its TTL has passed, and then Expiring during its grace period. When the grace period ends,
// the leader proposes a command that reclaims the lease. Only clients use the Gone state, which means that the client
// may no longer use the lease.
const (
	Gone State = iota
	Active
	Expiring
	// Borrowed, Lingering and Quarantined leases end at a fixed time, which heartbeats do not extend.
	Borrowed
	Lingering
	Quarantined
)

// ParseState parses the name of a live lease's state. It returns 0 for an empty name.
func ParseState(name string) (State, error) {
	if name == "" {
		return 0, nil
	}
	for s := Active; s <= Quarantined; s++ {
		if s.String() == name {
			return s, nil
		}
	}
	return 0, fmt.Errorf("unknown state %.40q: expected active, expiring, borrowed, lingering or quarantined", name)
}

func (s State) String() string {
	switch s {
	case Active:
		return "active"
	case Expiring:
		return "expiring"
	case Borrowed:
		return "borrowed"
	case Lingering:
		return "lingering"
	case Quarantined:
		return "quarantined"
	}
	return "lost"
}

// showLease describes a lease for use in a response.
func (ld *Ledger) showLease(slot leaseSlot) Lease {
	l := ld.leases.At(slot)
	p := ld.pools.At(ld.charges.At(l.Charge).Pool)
	s := ld.sessions.At(l.Session)
	end := ld.deadlineOf(slot)
	grace := ld.profileOf(slot).Grace
	x := Lease{
		Ref: Ref{l.id(slot), l.Token}, Handle: ld.handleOf(slot),
		Tenant: p.Tenant, Feature: p.Feature, Version: p.Version, Count: int(l.Count),
		Seats: ld.seatsOfLease(l), State: Active,
		Remaining: max(0, end.Sub(ld.Now())), Grace: grace,
		Since: l.Since, Session: s.ID, Principal: ld.holderOf(slot), InstanceID: ld.owner(l.Session).instance(),
		Rev: s.Rev, Deadline: end, Vendor: p.Vendor, Charge: uint32(l.Charge), Sharers: len(ld.members(l.Charge)) - 1,
		RequestedVersion: ld.requestedVersion(slot),
	}
	if ld.jobOwnerOf(slot).User != "" {
		x.reportedUser = new(ld.principalOf(l.Session).User)
	}
	x.Origin = ld.originOf(ld.poolAt(slot), x.Seats)
	if p.Draw.Of != "" {
		x.Drawn = ld.showDraw(ld.drawOf(l.Charge))
	}
	if end <= ld.Now() {
		x.State = Expiring
		x.Grace = max(0, end.Add(grace).Sub(ld.Now()))
	}
	x.Overdraft = ld.isOverdraft(seatGroup(l.Charge), ld.seats(l.Charge))
	if draw := ld.drawOf(l.Charge); draw != 0 && ld.applies(overdraftOfPayers) {
		x.Overdraft = x.Overdraft || ld.isOverdraft(groupOfDraw(draw), ld.draws.At(draw).Seats)
	}
	if pin := ld.pinAt(slot); pin != nil {
		x.State = ld.stateOf(slot)
		x.Deadline = pin.End
		x.Until = pin.Until
		x.Remaining = max(0, pin.End.Sub(ld.Now()))
		x.Grace = 0
	}
	if ld.isExternal(slot) {
		ld.showExternalLease(slot, &x)
	}
	return x
}

func (ld *Ledger) seatsOfLease(l *leaseRow) []int {
	seats := make([]int, l.Count)
	for i, n := range ld.seats(l.Charge)[:l.Count] {
		seats[i] = int(n)
	}
	return seats
}

func (ld *Ledger) stateOf(slot leaseSlot) State {
	if p := ld.pinAt(slot); p != nil {
		switch {
		case p.Kind == PinLingering, p.Kind == PinReplaced, p.Kind == PinKilled, p.Kind == PinRequeued, p.Kind == PinIdle:
			return Lingering
		case p.Kind == PinOffered, p.external():
			return Active
		case p.Revoked:
			return Quarantined
		}
		return Borrowed
	}
	if ld.deadlineOf(slot) <= ld.Now() {
		return Expiring
	}
	return Active
}

// findLease returns the slot of the live lease with the given ID, or 0 if there is none.
func (ld *Ledger) findLease(id ID) leaseSlot {
	slot := leaseSlot(id & maxSlot)
	if l := ld.leases.At(slot); id != 0 && l != nil && !l.free() && l.id(slot) == id {
		return slot
	}
	return 0
}

func (ld *Ledger) hasLease(ref Ref, id SessionID) bool {
	slot := ld.findLease(ref.ID)
	return slot != 0 && ld.leases.At(slot).Token == ref.Token && ld.sessions.At(ld.leases.At(slot).Session).ID == id
}

func (t *tables) poolAt(slot leaseSlot) poolSlot {
	return t.charges.At(t.leases.At(slot).Charge).Pool
}

// profileOf returns the TTL and grace period of a lease. The durations come from the policy that applied when the lease
// was granted, or from the pool if the policy set none. The two durations never change, because a later policy must not
// end a lease earlier than its holder was promised.
func (t *tables) profileOf(slot leaseSlot) Profile {
	if p := t.profiles.At(slot); p != nil && p.Lifespan > 0 {
		return *p
	}
	return t.pools.At(t.poolAt(slot)).Profile
}

// deadlineOf returns when the TTL of a lease runs out and its grace period begins.
func (ld *Ledger) deadlineOf(slot leaseSlot) Time {
	return ld.sessions.At(ld.leases.At(slot).Session).Renewed.Add(ld.profileOf(slot).Lifespan)
}

// leaseDue returns when a lease expires and may be reclaimed.
func (ld *Ledger) leaseDue(slot leaseSlot) Time {
	if p := ld.pinAt(slot); p != nil {
		return p.End
	}
	return ld.deadlineOf(slot).Add(ld.profileOf(slot).Grace)
}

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
	// Job is empty if the lease is counted under the identity of its session.
	Job JobOwner
}

// leaseRow is the stored form of a LeaseRecord and takes 48 bytes. A lease ID normally ends with the lease's slot,
// which need not be stored in the row itself. To save space, the row uses those bits to link to the session's next
// lease.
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

// leaseIndex holds the data that is derived from the leases.
type leaseIndex struct {
	slots table.Numbers[leaseSlot]
	due   table.DueByPool[poolSlot, leaseSlot, Time]
	live  int
}

// liveCount returns the number of leases.
func (x *leaseIndex) liveCount() int { return x.live }

// inPool yields the leases of a pool in no particular order. No lease may begin or end during the iteration.
func (x *leaseIndex) inPool(pool poolSlot) iter.Seq[leaseSlot] { return x.due.SlotsOf(pool) }

// byDeadline returns the index of the times at which leases may be reclaimed.
func (x *leaseIndex) byDeadline() *table.DueByPool[poolSlot, leaseSlot, Time] { return &x.due }

// freeSlots returns the allocator of lease slots.
func (x *leaseIndex) freeSlots() *table.Numbers[leaseSlot] { return &x.slots }

// add indexes a lease whose slot has already been taken.
func (x *leaseIndex) add(pool poolSlot, slot leaseSlot, due Time) {
	x.due.Push(pool, slot, due)
	x.live++
}

// remove frees the slot of a lease that is no longer in the index of deadlines.
func (x *leaseIndex) remove(slot leaseSlot) {
	x.slots.Put(slot)
	x.live--
}

func (ld *Ledger) indexLeases() {
	ld.leaseIndex = leaseIndex{}
	ld.eachLease(func(slot leaseSlot, _ *leaseRow) bool {
		ld.leaseIndex.slots.MarkTaken(slot)
		ld.leaseIndex.add(ld.poolAt(slot), slot, ld.leaseDue(slot))
		return true
	})
}
