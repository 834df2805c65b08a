package lease

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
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

func (h *Header) moment() Moment        { return Moment{h.Now, h.Calendar} }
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
	// Legacy is true if a process of an earlier release runs the mirror; see v4_mirror.go.
	Legacy bool
}

// MirrorProblem is a fault that only the mirror process can see. It keeps its key for as long as it lasts.
type MirrorProblem struct{ Key, Text string }

// ExternalKey identifies an external pool within its mirror. Version is empty if the report gives only one total for all
// versions.
type ExternalKey struct{ Server, Vendor, Feature, Version string }

// Compare orders keys by feature, server, vendor and version.
func (k ExternalKey) Compare(o ExternalKey) int {
	return cmp.Or(
		cmp.Compare(k.Feature, o.Feature),
		cmp.Compare(k.Server, o.Server),
		cmp.Compare(k.Vendor, o.Vendor),
		cmp.Compare(k.Version, o.Version),
	)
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

// MirrorTakeover is how long the active process of a mirror may be silent before another process can take over.
const MirrorTakeover = 30 * time.Second

// ClaimMirror makes a process the active one of a mirror, and creates the mirror if necessary. The claim is refused
// while another process is active, unless that process gets no reports and this one does.
type ClaimMirror struct {
	Tenant, Name, Process string
	StaleAfter            time.Duration
	AnyHost               bool
	// HasReport is true if the process has just received a report.
	HasReport bool
	By        string
}

// UpdateMirror applies differences between a mirror's reports. A large report takes several commands. Either the whole
// command is applied or nothing is.
type UpdateMirror struct {
	Tenant, Name string
	// Claim and Revision must be the mirror's current ones, so that a former process or a late duplicate changes nothing.
	Claim, Revision uint64
	Pools           []ExternalChange
	// Complete is true if the ledger now has all of a report. ReportAge is the time since the mirror began to fetch it.
	Complete  bool
	ReportAge time.Duration
	// Problems replaces the problems that the process reported earlier.
	Problems []MirrorProblem
	// Resign lets another process take over immediately.
	Resign bool
}

// Presence says whether a report lists a pool.
type Presence uint8

const (
	// PoolListed means that the ledger now has everything that the report says about the pool.
	PoolListed Presence = iota
	// PoolLoading means that more checkouts follow in later commands. Until then, the pool grants no seats.
	PoolLoading
	// PoolMissing means that the report does not list the pool. The pool keeps its facts and checkouts.
	PoolMissing
	// PoolRemoved deletes the pool and ends its checkouts. Jobs keep their leases.
	PoolRemoved
)

// ExternalChange creates, changes or removes one external pool.
type ExternalChange struct {
	ExternalKey
	// Was is the pool's previous key, if the report now names its server, vendor or version differently. The pool keeps
	// its leases and bookings.
	Was      ExternalKey
	Presence Presence
	ExternalFacts
	// Begun lists new checkouts, and Ended the IDs of checkouts that are no longer listed.
	Begun []ExternalCheckout
	Ended []uint64
}

// RemoveMirror deletes a stopped mirror with its pools and checkouts. Jobs keep their leases.
type RemoveMirror struct{ Tenant, Name, By string }

func (ClaimMirror) isCommand()  {}
func (UpdateMirror) isCommand() {}
func (RemoveMirror) isCommand() {}

// CheckMirrorName checks that a mirror's name can be used in a project name and a metric label.
func CheckMirrorName(name string) error {
	validCharacters := strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_-") == ""
	if !between(len(name), 1, 40) || !validCharacters || name[0] == '_' || name[0] == '-' {
		return fmt.Errorf("%.60q: use 1 to 40 lowercase letters, digits, _ and -", name)
	}
	return nil
}

func (k mirrorKey) check() *Refusal {
	if err := CheckMirrorName(k.name); err != nil {
		return refuse(Invalid, "mirror: %v", err)
	}
	return checkName("tenant", k.tenant, false)
}

// Check refuses a command that is malformed.
func (c ClaimMirror) Check() *Refusal {
	if c.StaleAfter < time.Second || c.StaleAfter > MaxStaleAfter {
		return refuse(Invalid, "the time after which a report is stale must be between 1s and %v", MaxStaleAfter)
	}
	return cmp.Or(mirrorKey{c.Tenant, c.Name}.check(), checkName("process", c.Process, false))
}

// Check refuses a command that is malformed or too large.
func (c UpdateMirror) Check() *Refusal {
	changes := len(c.Pools)
	seats := 0
	keys := map[ExternalKey]bool{}
	for i := range c.Pools {
		x := &c.Pools[i]
		if r := cmp.Or(x.ExternalKey.check(), x.ExternalFacts.check()); r != nil {
			return r
		}
		renamed := x.Was != ExternalKey{}
		listedTwice := keys[x.ExternalKey] || keys[x.Was]
		validRename := x.Was.Feature == x.Feature && x.Was != x.ExternalKey
		if listedTwice || renamed && !validRename {
			return refuse(Invalid, "feature %s: a pool is listed twice, or renamed to another feature", x.Feature)
		}
		needsListing := renamed || len(x.Begun) > 0
		if x.Presence > PoolRemoved || x.Presence >= PoolMissing && needsListing {
			return refuse(Invalid, "feature %s: a pool that is not listed cannot be renamed or have new checkouts", x.Feature)
		}
		keys[x.ExternalKey] = true
		keys[x.Was] = renamed
		for k := range x.Begun {
			if r := x.Begun[k].check(); r != nil {
				return r
			}
			seats += x.Begun[k].Count
		}
		changes += len(x.Begun) + len(x.Ended)
	}
	if changes > MaxMirrorChanges || seats > MaxCount {
		return refuse(Invalid, "an update can change at most %d pools and checkouts, and add at most %d seats", MaxMirrorChanges, MaxCount)
	}
	malformed := func(p MirrorProblem) bool {
		return checkName("key", p.Key, false) != nil || len(p.Text) > MaxProblemText || !printable(p.Text)
	}
	if len(c.Problems) > MaxMirrorProblems || slices.ContainsFunc(c.Problems, malformed) {
		return refuse(Invalid, "a mirror can report at most %d problems, each with a key and at most %d bytes of printable text", MaxMirrorProblems, MaxProblemText)
	}
	if c.ReportAge < 0 || c.ReportAge > MaxStaleAfter {
		return refuse(Invalid, "the age of a report must be between 0 and %v", MaxStaleAfter)
	}
	return mirrorKey{c.Tenant, c.Name}.check()
}

func checkVersions(versions ...string) *Refusal {
	for _, v := range versions {
		if CheckVersion(v) != nil {
			return refuse(Invalid, "version %.40q is not a decimal number such as 2026.0", v)
		}
	}
	return nil
}

func checkSeats(least int, counts ...int) *Refusal {
	if slices.Min(counts) < least || slices.Max(counts) > MaxCount {
		return refuse(Invalid, "a number of seats is not between %d and %d", least, MaxCount)
	}
	return nil
}

func (k ExternalKey) check() *Refusal {
	return cmp.Or(
		checkName("feature name", k.Feature, false),
		checkName("vendor", k.Vendor, false),
		checkName("server", k.Server, true),
		checkVersions(k.Version),
	)
}

func (f *ExternalFacts) check() *Refusal {
	if len(f.Ends) > MaxExternalEnds || len(f.Reservations) > MaxReservations || len(f.Queue) > MaxExternalWaiters {
		return refuse(Invalid, "an external pool can have at most %d expiry dates, %d reservations and %d queued requests", MaxExternalEnds, MaxReservations, MaxExternalWaiters)
	}
	r := cmp.Or(checkSeats(UnknownTotal, f.Total), checkSeats(0, f.Headroom), checkVersions(f.Highest))
	for _, x := range f.Ends {
		r = cmp.Or(r, checkSeats(0, x.Seats))
		if x.At < 0 || x.Zone < -MaxZone || x.Zone > MaxZone {
			return refuse(Invalid, "an expiry date is not valid")
		}
	}
	for _, x := range f.Reservations {
		r = cmp.Or(r, checkSeats(0, x.Seats), checkName("the owner of a reservation", x.For.Name, x.For.Type == Everybody))
		if x.For.Type > lastSubject {
			return refuse(Invalid, "a reservation has an unknown type of owner")
		}
	}
	for _, x := range f.Queue {
		r = cmp.Or(r, checkSeats(1, x.Count), checkName("user", x.User, true), checkName("host", x.Host, true), checkVersions(x.Version))
	}
	return r
}

func (c *ExternalCheckout) check() *Refusal {
	if c.Start < 0 {
		return refuse(Invalid, "the start of a checkout is not valid")
	}
	return cmp.Or(
		checkSeats(1, c.Count),
		checkName("user", c.User, false),
		checkName("host", c.Host, true),
		checkName("display", c.Display, true),
		checkVersions(c.Version, c.PoolVersion),
	)
}

// running reports whether a mirror has an active process.
func (ld *Ledger) running(m *MirrorRecord) bool {
	return m.Process != "" && ld.Now().Sub(m.Seen) < MirrorTakeover
}

// reportOverdue reports whether the active process has had time to get a report, but has used up half of the time for
// which the last one is trusted.
func (ld *Ledger) reportOverdue(m *MirrorRecord) bool {
	return !m.Legacy && ld.Now().Sub(m.Reported.At) > m.StaleAfter/2 && ld.Now().Sub(m.Claimed) >= min(MirrorTakeover, m.StaleAfter/2)
}

func (ld *Ledger) claimMirror(index uint64, c ClaimMirror) Reply {
	if r := c.Check(); r != nil {
		return Reply{Refusal: r}
	}
	m, refusal := ld.mirrorToEdit(mirrorKey{c.Tenant, c.Name})
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	if m.Process != c.Process && ld.running(&m) && !(c.HasReport && ld.reportOverdue(&m)) {
		return Reply{Refusal: refuse(Fenced, "another process is active for mirror %s", m.Name)}
	}
	legacy := m.Legacy
	if m.Process != c.Process {
		m.Claimed = ld.Now()
	}
	if legacy {
		m.Legacy = false
		m.Reported.Date = 0
	}
	m.Claim = max(index, m.Claim+1, uint64(ld.Floor)+1)
	m.Revision = 0
	m.Process = c.Process
	m.Seen = ld.Now()
	m.StaleAfter = c.StaleAfter
	m.AnyHost = c.AnyHost
	ld.setMirror(&m)
	if legacy {
		ld.adoptLegacyMirror(m.key())
	}
	return Reply{Claim: m.Claim}
}

// mirrorToEdit returns a copy of a mirror's record, or a new record.
func (ld *Ledger) mirrorToEdit(k mirrorKey) (MirrorRecord, *Refusal) {
	if m := ld.findMirror(k); m != nil {
		return *m, nil
	}
	if len(ld.mirrors) >= MaxMirrors {
		return MirrorRecord{}, refuse(Invalid, "the cluster has reached its limit of %d mirrors; remove one first", MaxMirrors)
	}
	return MirrorRecord{Tenant: k.tenant, Name: k.name, Reported: Moment{At: ld.Now()}}, nil
}

// setMirror stores a mirror's record. If that makes its report current again, the waiting requests are retried.
func (ld *Ledger) setMirror(m *MirrorRecord) {
	at, found := slices.BinarySearchFunc(ld.mirrors, m.key(), compareMirrors)
	changed := !found || ld.outdated(ld.mirrors[at], ld.mirrors[at].Reported) != ld.outdated(m, m.Reported) || ld.mirrors[at].StaleAfter != m.StaleAfter
	ld.mirrors = slices.Clone(ld.mirrors)
	if found {
		ld.mirrors[at] = m
	} else {
		ld.mirrors = slices.Insert(ld.mirrors, at, m)
	}
	ld.watchAge(m, m.Reported)
	if changed {
		ld.external.nextStale = Moment{}
		ld.noteRecounted(m.Tenant)
		ld.reviewQueueOf(m.Tenant)
	}
}

func (ld *Ledger) updateMirror(index uint64, c UpdateMirror) Reply {
	k := mirrorKey{c.Tenant, c.Name}
	old := ld.findMirror(k)
	switch r := c.Check(); {
	case r != nil:
		return Reply{Refusal: r}
	case old == nil || old.Legacy || old.Process == "" || old.Claim != c.Claim:
		return Reply{Refusal: refuse(Fenced, "this process is not the active one of mirror %s", c.Name)}
	case old.Revision != c.Revision:
		return Reply{Refusal: refuse(StaleRequest, "mirror %s has revision %d, not %d", c.Name, old.Revision, c.Revision)}
	}
	if r := ld.checkExternalSize(k, c.Pools); r != nil {
		return Reply{Refusal: r}
	}
	ld.changePools(k, c.Pools, c.Complete)
	m := *old
	m.Revision++
	m.Seen = ld.Now()
	m.Problems = c.Problems
	if c.Resign {
		m.Process = ""
	}
	if c.Complete {
		m.Reported = ld.moment().add(-c.ReportAge)
	}
	ld.setMirror(&m)
	ld.countCheckouts(index, &m, ld.addCheckouts(k, c.Pools), c.Complete)
	return Reply{}
}

// checkExternalSize refuses changes that would exceed a tenant's limits. The mirror then cannot complete its report, so
// its pools become stale.
func (ld *Ledger) checkExternalSize(k mirrorKey, changes []ExternalChange) *Refusal {
	before := ld.external.use[k.tenant]
	u := before
	for i := range changes {
		c := &changes[i]
		slot := ld.slotOfChange(k, c)
		if slot == 0 && c.Presence < PoolMissing {
			u.pools++
		}
		for _, x := range c.Begun {
			u.checkouts++
			u.seats += x.Count
		}
		for _, id := range slices.Compact(slices.Sorted(slices.Values(c.Ended))) {
			if h := ld.externalCheckoutAt(ld.external.checkouts[slot][id]); h != nil {
				u.checkouts--
				u.seats -= h.Count
			}
		}
	}
	if u.pools > MaxExternalPools || u.checkouts > MaxExternalCheckouts || u.seats > MaxExternalSeats {
		return refuse(Invalid, "the mirrors of a tenant can have at most %d pools and %d checkouts with %d seats in use; list fewer features in mirror.features",
			MaxExternalPools, MaxExternalCheckouts, MaxExternalSeats)
	}
	if u.checkouts > before.checkouts && ld.leaseIndex.liveCount()+u.checkouts-before.checkouts > MaxLeases {
		return refuse(Overloaded, "the cluster has reached its limit of %d leases", MaxLeases)
	}
	return nil
}

func (ld *Ledger) removeMirror(c RemoveMirror) Reply {
	k := mirrorKey{c.Tenant, c.Name}
	switch m := ld.findMirror(k); {
	case m == nil:
		return Reply{}
	case ld.running(m):
		return Reply{Refusal: refuse(Invalid, "the mirror is running: stop all its processes first, and wait %v if one was killed", MirrorTakeover)}
	case m.Legacy:
		ld.adoptLegacyMirror(k)
	}
	ld.setNote(SetNote{Note: Note{Tenant: k.tenant, Key: mirrorNotePrefix + k.name}})
	ld.dropMirror(k)
	return Reply{}
}

func (ld *Ledger) dropMirror(k mirrorKey) {
	var changes []ExternalChange
	for _, slot := range ld.poolsOfMirror(k) {
		changes = append(changes, ExternalChange{ExternalKey: ld.externalPoolAt(slot).ExternalKey, Presence: PoolRemoved})
	}
	ld.mirrorOrder.sortRemovals(changes)
	ld.changePools(k, changes, false)
	ld.mirrors = slices.DeleteFunc(slices.Clone(ld.mirrors), func(m *MirrorRecord) bool { return m.key() == k })
}

// suspendMirrors runs after a restore. Nothing that the backup says about a third-party server can be trusted, so each
// mirror must claim its role again and send a new report.
func (ld *Ledger) suspendMirrors() {
	for _, old := range ld.mirrors {
		m := *old
		m.Process = ""
		m.Seen = ld.Now()
		m.Reported = Moment{At: ld.Now()}
		ld.setMirror(&m)
	}
}
