package lease

import (
	"cmp"
	"slices"
	"time"
)

// A mirror reports the seats of a third-party license server. The ledger stores three kinds of records for it: the
// mirror, its external pools, and the checkouts that its last report lists. DESIGN.md explains how they are counted.

// Limits of mirrors.
const (
	// MaxMirrors is the limit for all tenants together.
	MaxMirrors = 1000
	// MaxExternalPools, MaxExternalCheckouts and MaxExternalSeats are limits for one tenant. The last one bounds the seats
	// that the checkouts hold, because the ledger tracks each seat in use.
	MaxExternalPools     = 60_000
	MaxExternalCheckouts = 200_000
	MaxExternalSeats     = 5_000_000
	// MaxMirrorChanges bounds the pools and checkouts that one command changes.
	MaxMirrorChanges = 2000
	// MaxExternalWaiters bounds the queued requests that are stored for one pool. A mirror adds up the rest.
	MaxExternalWaiters = 200
	// MaxExternalEnds bounds the expiry dates of one pool.
	MaxExternalEnds = 16
	// MaxMirrorProblems and MaxProblemText bound the problems that a mirror process reports.
	MaxMirrorProblems = 16
	MaxProblemText    = 512
	// MaxStaleAfter bounds how long a report may be trusted.
	MaxStaleAfter = 12 * time.Hour
)

const (
	// UnknownTotal is the total of an external pool whose report does not say how many seats it has.
	UnknownTotal = -1
	// UnknownVendor is the vendor of an external pool whose report does not name one.
	UnknownVendor = "unknown"
	// MirrorProjectPrefix and the mirror's name form the project and the instance ID of an external checkout's lease.
	MirrorProjectPrefix = "mirror:"
)

// ExternalSource names the mirror and the third-party license server that seats belong to. It is zero for seats that
// only Seatkeeper issues.
type ExternalSource struct {
	Mirror string
	// Server is the server's name in the report, such as 27000@lic1. It is empty if the report does not name a server.
	Server string
}

// Moment is a cluster time and the date at that time. The age of a report is measured in both, because cluster time
// stops during an outage and the date stops while the clocks are set back. A Moment without a date is infinitely old.
type Moment struct {
	At   Time
	Date Date
}

func (m Moment) add(d time.Duration) Moment {
	return Moment{m.At + Time(d), m.Date + Date(d.Milliseconds())}
}

func (h *Header) moment() Moment { return Moment{h.Now, h.Calendar} }

func (h *Header) reached(m Moment) bool { return h.Now >= m.At || h.Calendar >= m.Date }

// MirrorRecord is one mirror.
type MirrorRecord struct {
	Tenant, Name string
	// Process identifies the active process. It is empty after that process has resigned.
	Process string
	// Claim is the active process's fencing token, and Revision counts its updates.
	Claim, Revision uint64
	// Claimed is when the process became active, and Seen is when it last sent a command.
	Claimed, Seen Time
	// Reported is when the mirror began to fetch its last complete report. Until there is one, Reported has no date.
	Reported Moment
	// StaleAfter is the age at which a report is no longer trusted.
	StaleAfter time.Duration
	// AnyHost matches checkouts to jobs by user alone.
	AnyHost  bool
	Problems []MirrorProblem
	// Legacy is true if a process of an earlier release runs the mirror; see legacy_mirror.go.
	Legacy bool
}

// MirrorProblem is a fault that only the mirror process can see. It keeps its key for as long as it lasts.
type MirrorProblem struct{ Key, Text string }

// ExternalKey identifies an external pool within its mirror. Version is empty if the report gives only one total for all
// versions.
type ExternalKey struct{ Server, Vendor, Feature, Version string }

// Compare orders keys by feature, server, vendor and version.
func (k ExternalKey) Compare(o ExternalKey) int {
	return cmp.Or(cmp.Compare(k.Feature, o.Feature), cmp.Compare(k.Server, o.Server), cmp.Compare(k.Vendor, o.Vendor), cmp.Compare(k.Version, o.Version))
}

// ExternalFacts is what a report and the mirror's configuration say about a pool, apart from its checkouts.
type ExternalFacts struct {
	Total int
	// Highest is the highest version that the report shows for a pool without a version, or empty if it shows none.
	Highest string
	// Ends lists when the seats expire, earliest first. Seats that never expire come last and have no date. The list is
	// empty if the expiry is unknown.
	Ends []ExternalEnd
	// Headroom is how many seats are left free for direct users of the server.
	Headroom     int
	Reservations []ExternalReservation
	Queue        []ExternalWaiter
	// UseLicense is true if an installed license for the feature describes these seats.
	UseLicense bool
}

// Equal reports whether two sets of facts are the same.
func (f *ExternalFacts) Equal(o *ExternalFacts) bool {
	return f.Total == o.Total && f.Highest == o.Highest && f.Headroom == o.Headroom && f.UseLicense == o.UseLicense &&
		slices.Equal(f.Ends, o.Ends) && slices.Equal(f.Reservations, o.Reservations) && slices.Equal(f.Queue, o.Queue)
}

// ExternalEnd is when some seats of an external pool expire; see End.
type ExternalEnd struct {
	Seats int
	At    Date
	Zone  int
}

// ExternalReservation is the unused part of a reservation on a third-party server. For is zero if the owner is unknown.
type ExternalReservation struct {
	For   Subject
	Seats int
}

// ExternalWaiter is a request in the queue of a third-party server.
type ExternalWaiter struct {
	User, Host, Version string
	Count               int
}

// ExternalPoolRecord is the seats of one feature on a third-party server.
type ExternalPoolRecord struct {
	Tenant, Mirror string
	ExternalKey
	ExternalFacts
	// Listed is true if the mirror's last report lists the pool. Otherwise LastListed is the time of the last one that did.
	Listed     bool
	LastListed Moment
	// Licensed is true if the seats are counted in the pools of an installed license, and not in a pool of their own.
	Licensed bool
}

// ExternalCheckout is a checkout that a report lists.
type ExternalCheckout struct {
	// ID is unique within the pool.
	ID uint64
	// Host is empty if the report does not say who holds the seats.
	User, Host, Display string
	// Version is the requested version, and PoolVersion is the licensed one. Each is empty if it is unknown.
	Version, PoolVersion string
	Count                int
	Start                Date // 0 if unknown
	// Linger is true if the server marks the seats as borrowed or lingering.
	Linger bool
}

// ExternalCheckoutRecord is a listed checkout and the leases that count its seats.
type ExternalCheckoutRecord struct {
	Pool uint32 // the slot of the ExternalPoolRecord
	ExternalCheckout
	Parts []CheckoutPart
	// Loosened is when one of those leases last ended. Only a later report can tell whether the checkout outlived it.
	Loosened Time
}

func (h *ExternalCheckoutRecord) pool() externalPoolSlot { return externalPoolSlot(h.Pool) }

// CheckoutPart says how many seats of a listed checkout a lease counts.
type CheckoutPart struct {
	Lease uint32
	Seats int
}

func (p CheckoutPart) lease() leaseSlot { return leaseSlot(p.Lease) }

// loose returns the seats of the checkout that no lease counts.
func (h *ExternalCheckoutRecord) loose() int {
	n := h.Count
	for _, part := range h.Parts {
		n -= part.Seats
	}
	return n
}

// Mirrors returns all mirrors, sorted by tenant and name.
func (f *View) Mirrors() []*MirrorRecord { return f.t.mirrors }

// ExternalPools calls yield for each external pool in slot order.
func (f *View) ExternalPools(yield func(slot uint32, r *ExternalPoolRecord) bool) {
	f.t.eachExternalPool(untyped[externalPoolSlot](yield))
}

func (t *tables) eachExternalPool(yield func(slot externalPoolSlot, r *ExternalPoolRecord) bool) {
	t.externalPools.All(func(i externalPoolSlot, p **ExternalPoolRecord) bool { return *p == nil || yield(i, *p) })
}

// ExternalCheckouts calls yield for each listed checkout in slot order.
func (f *View) ExternalCheckouts(yield func(slot uint32, r *ExternalCheckoutRecord) bool) {
	f.t.eachExternalCheckout(untyped[externalCheckoutSlot](yield))
}

func (t *tables) eachExternalCheckout(yield func(slot externalCheckoutSlot, r *ExternalCheckoutRecord) bool) {
	t.externalCheckouts.All(func(i externalCheckoutSlot, h **ExternalCheckoutRecord) bool { return *h == nil || yield(i, *h) })
}

func (t *tables) externalPoolAt(slot externalPoolSlot) *ExternalPoolRecord {
	if p := t.externalPools.At(slot); p != nil {
		return *p
	}
	return nil
}

func (t *tables) externalCheckoutAt(slot externalCheckoutSlot) *ExternalCheckoutRecord {
	if h := t.externalCheckouts.At(slot); h != nil {
		return *h
	}
	return nil
}

func compareMirrors(m *MirrorRecord, k mirrorKey) int {
	return cmp.Or(cmp.Compare(m.Tenant, k.tenant), cmp.Compare(m.Name, k.name))
}

type mirrorKey struct{ tenant, name string }

func (m *MirrorRecord) key() mirrorKey { return mirrorKey{m.Tenant, m.Name} }

func (p *ExternalPoolRecord) mirror() mirrorKey   { return mirrorKey{p.Tenant, p.Mirror} }
func (p *ExternalPoolRecord) feature() featureKey { return featureKey{p.Tenant, p.Feature} }
func (p *ExternalPoolRecord) source() ExternalSource {
	return ExternalSource{p.Mirror, p.Server}
}

// findMirror returns a mirror, or nil if it does not exist.
func (t *tables) findMirror(k mirrorKey) *MirrorRecord {
	if at, found := slices.BinarySearchFunc(t.mirrors, k, compareMirrors); found {
		return t.mirrors[at]
	}
	return nil
}
