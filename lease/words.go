package lease

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"time"
)

// SessionID identifies a session. The client generates the 128-bit ID at random.
type SessionID [16]byte

func (id SessionID) String() string { return hex.EncodeToString(id[:]) }

// IsZero reports whether id is the zero value, which names no session.
func (id SessionID) IsZero() bool { return id == SessionID{} }

// ParseSessionID parses 32 hexadecimal digits, with or without UUID dashes.
func ParseSessionID(s string) (SessionID, error) {
	var id SessionID
	digits := make([]byte, 0, 32)
	for i := range len(s) {
		if s[i] != '-' {
			digits = append(digits, s[i])
		}
	}
	if len(digits) != 32 {
		return id, fmt.Errorf("invalid session ID %.40q: expected 32 hexadecimal digits", s)
	}
	if _, err := hex.Decode(id[:], digits); err != nil {
		return id, fmt.Errorf("invalid session ID %.40q: expected 32 hexadecimal digits", s)
	}
	if id.IsZero() {
		return id, fmt.Errorf("the session ID must not be all zeros; generate a random one")
	}
	return id, nil
}

// SecretDigest is the first half of the SHA-256 hash of a session's secret. The Raft log and snapshots contain
// only the digest, so the secret itself stays with the client.
type SecretDigest [16]byte

// ID identifies a lease and is never reused within a cluster. An ID combines the lease's row number with a count of
// all leases that the cluster has granted.
type ID uint64

func (id ID) String() string { return strconv.FormatUint(uint64(id), 10) }

// Handle is a short decimal number that people use to refer to a live lease or a queue entry. Handles are
// unique among live leases and queue entries, and a freed handle is not reused for a long time.
type Handle uint32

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

// Principal describes who is running a session, such as the user and host. Policy rules and seat sharing are based on
// these fields. A Principal does not identify a session, because one user can run several sessions on a host.
type Principal struct {
	User, Host, IP, Display, VendorDefined, Project string
}

// Profile holds the TTL and grace period of a lease.
type Profile struct {
	// Lifespan is the TTL, which runs from the last heartbeat to the lease's deadline. Grace is the grace
	// period after the deadline, during which the seat stays in use and the client may keep working.
	Lifespan, Grace time.Duration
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

// HeartbeatFraction is the number of heartbeats that a client sends per TTL.
const HeartbeatFraction = 3

// Mask selects the client details, such as user and host, that must be equal for two leases to share seats. The zero
// Mask disables sharing.
type Mask uint8

// The bits of a Mask correspond to the letters in FlexNet's DUP_GROUP=UHDV.
const (
	MaskUser Mask = 1 << iota
	MaskHost
	MaskDisplay
	MaskVendor
)

// ShareRule lets several sessions share a seat if they match in certain details, such as user and host. The By field
// selects those details.
type ShareRule struct {
	By Mask
	// MaxSessions is how many sessions can share one seat, from 1 to MaxShareSessions. When a seat is full, the next
	// session takes another seat.
	MaxSessions int
	// Total limits how many sessions one user can have across all seats. Sessions belong to the same user if they
	// match in the fields that By selects. The limit ranges from MaxSessions to MaxShareTotal, and 0 means no limit.
	Total int
}

// Limits of a ShareRule.
const (
	// MaxShareSessions bounds the work that a command does for one shared seat.
	MaxShareSessions = 8
	// MaxShareTotal bounds the number of sessions that a checkout must count.
	MaxShareTotal = 1000
)

// DefaultShareRule applies when a license specifies no share rule. It lets four sessions of one user on one
// host share a seat.
var DefaultShareRule = ShareRule{By: MaskUser | MaskHost, MaxSessions: 4}

// Entitlement is one line of a signed license, and grants seats of a feature or package.
type Entitlement struct {
	Feature string
	// Version is the highest version that the entitlement covers. Versions compare as decimal numbers.
	Version string
	Count   int
	// The entitlement is valid from Start up to, but not including, Expiry. Zero means no limit.
	Start, Expiry Date
	// Serial is unique per vendor, and the cluster never counts the same serial twice.
	Serial  string
	Profile Profile
	Share   ShareRule
	Terms
	// Overdraft is how many extra seats a policy may allow beyond the licensed Count. Leases on the extra seats are
	// flagged as overdraft. If a pool has several entitlements, their overdrafts are added together.
	Overdraft int
	// GraceDays is how many 24-hour days the feature stays usable after Expiry. The cluster raises an alarm during the
	// grace days.
	GraceDays int
	// Issued is the issue date, which decides whether one entitlement supersedes another. If Issued is 0, the
	// license's issue date applies.
	Issued Date
	// Supersedes lists features whose older entitlements this entitlement replaces, starting on its start date. Only
	// entitlements of the same tenant and vendor with an earlier issue date are replaced.
	Supersedes []string
	// Zone is the UTC offset, in minutes, of the dates in the license file. Start and Expiry are absolute times, so
	// Zone is needed only to display the dates as the vendor wrote them.
	Zone    int
	Package Package
	// Attributes have the form KEY=value, with the key in upper case. Policy rules can select entitlements by
	// attribute. Entitlements that differ only in their attributes share a pool, whereas a different Variant creates a
	// separate pool.
	Attributes []string
}

// License is a verified license file, which InstallLicense adds to the ledger.
type License struct {
	ID, Vendor, Tenant string
	// Customer is the buyer's name. The name is used only for display, and may be empty.
	Customer string
	// Cluster is the key or ID of the only cluster that may use the license. If the field is empty, any
	// cluster may use the license.
	Cluster      string
	Issued       Date
	Entitlements []Entitlement
	// Final makes the cluster refuse the files that this one replaces or supersedes, even after this one is removed.
	Final bool
	// Revoked marks a revocation, which has no entitlements. Installing it removes the license with the same ID.
	Revoked bool
	// Partition keeps the seats of licenses apart that differ in their Provenance. The ledger assigns it.
	Partition uint32
	// Text is the signed license file, which is kept for display and backups.
	Text []byte
}

// Limits of the ledger.
const (
	// MaxItems limits the features in one checkout. Commands must be small, because up to 512 of them share one log
	// entry of at most 512 KiB.
	MaxItems = 64
	// MaxCount bounds the seats of one item or entitlement. A larger count is probably a typo.
	MaxCount = 1_000_000
	// MaxNameLen bounds the length in bytes of names and principal fields, which are stored in every session,
	// event and usage record.
	MaxNameLen = 128
	// MaxEntitlements bounds the entitlements of one license, so that it fits in one log entry.
	MaxEntitlements = 2000
	// MaxLeasesPerSession bounds the work of one heartbeat and the size of its response.
	MaxLeasesPerSession = 1024
	// MaxLost bounds how many lost leases a session stores until its client has been told about them.
	MaxLost = 64
)

// DefaultTenant is used when a request specifies no tenant.
const DefaultTenant = "default"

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

// Release is the reason why a lease ended. The numbers match those in RLM's report log, so that
// existing log analyzers understand these reasons.
type Release uint8

// Release reasons. Every lease that has ended has exactly one reason.
const (
	ReleasedNormal          Release = 1
	ReleasedClientExit      Release = 2
	ReleasedByAdmin         Release = 3
	ReleasedTimeout         Release = 4
	ReleasedLingerOver      Release = 5
	ReleasedDequeued        Release = 6
	ReleasedMissedHeartbeat Release = 11
	ReleasedLicenseExpired  Release = 12
)

func (r Release) String() string {
	switch r {
	case ReleasedNormal:
		return "normal"
	case ReleasedClientExit:
		return "client_exit"
	case ReleasedByAdmin:
		return "removed_by_admin"
	case ReleasedTimeout:
		return "timeout"
	case ReleasedLingerOver:
		return "linger_over"
	case ReleasedDequeued:
		return "dequeued"
	case ReleasedMissedHeartbeat:
		return "missed_heartbeat"
	case ReleasedLicenseExpired:
		return string(LicenseExpired)
	}
	return "release_" + strconv.Itoa(int(r))
}
