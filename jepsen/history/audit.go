package history

// An audit is the list of log entries that one node applied, with their results. The command "seatkeeper debug log"
// prints a node's audit. An audit can be encoded as JSON or as EDN, with the same fields. The command prints JSON lines
// with snake_case keys, in which numbers may be strings. A stored run has EDN lines with kebab-case keywords
// (audit-NODE.edn).
//
// Each line is one log entry:
//
//	{"index":7,"term":2,"epoch":5,"now_ns":1000,"stamp_ns":1000,"calendar_ms":1,"stale":false,"hash":"ab…","commands":[…]}
//	{"index":5,"term":2,"now_ns":0,"calendar_ms":1,"hash":"cd…","lead":{"node":"n1-1a2b3c4d","api_address":"10.0.0.1:7800"}}
//
// Raft's internal entries (no-ops and membership changes) are omitted. A node that was restarted may report an entry
// twice. If a node's log starts after a snapshot, one line of the form
// {"index":…,"term":…,"now_ns":…,"hash":…,"snapshot":true} replaces all entries that the snapshot covers.

// Entry is one applied log entry.
type Entry struct {
	Index uint64 `edn:"index"`
	Term  uint64 `edn:"term"`
	// Epoch identifies the period of leadership in which the entry was proposed. Epoch is 0 in a new leader's first
	// entry.
	Epoch uint64 `edn:"epoch,omitempty"`
	// StampNS is the cluster time that the leader wrote into the entry when proposing it. NowNS is the cluster time
	// after the entry was applied.
	StampNS int64 `edn:"stamp-ns,omitempty"`
	NowNS   int64 `edn:"now-ns"`
	// WallMS is the wall clock time of the node that proposed the entry, in Unix milliseconds. CalendarMS is the date
	// that the cluster used to check license validity after the entry, also in Unix milliseconds. CalendarMS is 0 if
	// the node did not report the date.
	WallMS     int64 `edn:"wall-ms,omitempty"`
	CalendarMS int64 `edn:"calendar-ms,omitempty"`
	// Stale is true if the entry came from a deposed leader and therefore changed nothing.
	Stale bool `edn:"stale,omitempty"`
	// Hash is the running hash of all entries up to this one, in hexadecimal.
	Hash string `edn:"hash"`
	// Told is the hash that the node reported when it first applied this entry. Told is set only if it differs from Hash.
	Told     string    `edn:"told,omitempty"`
	Lead     *Lead     `edn:"lead,omitempty"`
	Commands []Command `edn:"commands,omitempty"`
	// Ended lists every lease that this log entry ended. Ended is valid only if HasEnded is set. The list includes
	// expired leases that were reclaimed to serve a checkout, although no command result mentions them.
	Ended    []AuditEnded `edn:"ended,omitempty"`
	HasEnded bool         `edn:"has-ended,omitempty"`
	Snapshot bool         `edn:"snapshot,omitempty"`
	// Uncertain is true if the entry is in the node's log but is not known to be committed.
	Uncertain bool `edn:"uncertain,omitempty"`
	// Recovered marks a record that is not a log entry. A record with Recovered set describes the state after the
	// cluster was recovered from a lost quorum.
	Recovered bool `edn:"recovered,omitempty"`
}

// Lead is the first log entry that a newly elected leader writes.
type Lead struct {
	Node       string `edn:"node"`
	APIAddress string `edn:"api-address,omitempty"`
	ClusterID  string `edn:"cluster-id,omitempty"`
}

// Command kinds in an audit.
const (
	KindCheckout      = "checkout"
	KindRenew         = "renew"
	KindRenewMany     = "renew_many"
	KindCheckin       = "checkin"
	KindExpire        = "expire"
	KindExpireSession = "expire_session"
	KindKill          = "kill"
	KindInstall       = "install_licence"
	KindRemove        = "remove_licence"
	KindFence         = "fence"
	KindTick          = "tick"
	KindDisputeDate   = "dispute_date"
	KindConfirmDate   = "confirm_date"
	KindRestorePart   = "restore_part" // one chunk of a backup; it does not change the state
	KindRestore       = "restore"
	KindRaise         = "raise_version"
	KindClusterKey    = "set_cluster_key"

	KindPolicy        = "apply_policy"
	KindLeave         = "leave"
	KindDequeue       = "dequeue"
	KindBook          = "make_booking"
	KindHold          = "hold_booking"
	KindCancel        = "cancel_booking"
	KindExpireBooking = "expire_booking"
	KindBorrow        = "borrow"
	KindRenewBorrow   = "renew_borrow"
	KindReturn        = "return_early"
	KindRevoke        = "revoke_borrow"
)

// Command is one command in a log entry. Kind determines which of the other fields are set.
type Command struct {
	Kind   string `edn:"kind"`
	Tenant string `edn:"tenant,omitempty"` // checkout, remove_licence

	Session     string `edn:"session,omitempty"` // 32 hexadecimal digits; checkout, renew, checkin, expire_session
	Digest      string `edn:"digest,omitempty"`  // hash of the session secret, in hexadecimal; empty if not reported
	Incarnation uint64 `edn:"incarnation,omitempty"`
	Seq         uint64 `edn:"seq,omitempty"`

	// checkout
	User          string `edn:"user,omitempty"`
	Host          string `edn:"host,omitempty"`
	Display       string `edn:"display,omitempty"`
	VendorDefined string `edn:"vendor-defined,omitempty"`
	InstanceID    string `edn:"instance-id,omitempty"`
	Items         []Item `edn:"items,omitempty"`
	Ephemeral     bool   `edn:"ephemeral,omitempty"`
	Tentative     bool   `edn:"tentative,omitempty"`

	// Refs are the leases that the command applies to. A renew command lists the leases that the client holds, and a
	// kill command lists the leases to revoke. A checkin command lists the leases to release, where an empty list means
	// all.
	Refs   []Ref  `edn:"refs,omitempty"`
	Close  bool   `edn:"close,omitempty"`  // checkin
	Reason string `edn:"reason,omitempty"` // checkin: the requested release reason

	// expire and expire_session
	ID    uint64 `edn:"id,omitempty"`
	Token uint64 `edn:"token,omitempty"`
	Rev   uint64 `edn:"rev,omitempty"`

	License   *LicenseFile `edn:"licence,omitempty"` // install_licence
	Replace   bool         `edn:"replace,omitempty"`
	LicenseID string       `edn:"licence-id,omitempty"` // remove_licence
	// LicenseVendor selects the vendor of the license to remove. If it is empty, the license ID must be unique.
	LicenseVendor string `edn:"licence-vendor,omitempty"`

	Restore *AuditRestore `edn:"restore,omitempty"` // restore, restore_part
	By      string        `edn:"by,omitempty"`      // kill, restore

	// DateMS is the date that a tick or confirm_date command gives the calendar, or 0.
	DateMS int64 `edn:"date-ms,omitempty"`

	Renewals []Renewal `edn:"renewals,omitempty"` // renew_many

	// WaitNS is how long the request may wait in the queue. Booking names the booking that a checkout uses,
	// or that the command creates or cancels. ForNS is the duration of the booking.
	WaitNS  int64  `edn:"wait-ns,omitempty"`
	Booking string `edn:"booking,omitempty"`
	ForNS   int64  `edn:"for-ns,omitempty"`
	Ticket  uint64 `edn:"ticket,omitempty"` // leave, dequeue
	// Borrow holds the extra fields of borrow commands. Policy is the policy that apply_policy installs.
	Borrow *AuditBorrow `edn:"borrow,omitempty"`
	Policy *PolicyText  `edn:"policy,omitempty"`
	// Events lists all effects of the command in order. Events is set only if Result does not describe every effect.
	Events []AuditEvent `edn:"events,omitempty"`

	Result CommandResult `edn:"result"`
}

// Renewal is one session in a renew_many command, with its result.
type Renewal struct {
	Session     string `edn:"session"`
	Digest      string `edn:"digest,omitempty"`
	Incarnation uint64 `edn:"incarnation,omitempty"`
	Reason      string `edn:"reason,omitempty"` // why the renewal was refused
	Leases      int    `edn:"leases,omitempty"`
	RemainingNS int64  `edn:"remaining-ns,omitempty"` // time until the session's earliest deadline
	News        bool   `edn:"news,omitempty"`         // the session lost a lease and has not been notified yet
}

// AuditRestore identifies the backup that was restored. The backup holds the state after the log entry at Index. Hash
// is the running hash of the log up to that entry.
type AuditRestore struct {
	Sum       string `edn:"sum"`
	Index     uint64 `edn:"index,omitempty"`
	Hash      string `edn:"hash,omitempty"`
	ClusterID string `edn:"cluster-id,omitempty"`
	Offset    uint64 `edn:"offset,omitempty"`
	Size      uint64 `edn:"size,omitempty"`
}

// CommandResult is the result of a command.
type CommandResult struct {
	// Reason is the reason code of a refusal. It is empty on success.
	Reason   string       `edn:"reason,omitempty"`
	Final    bool         `edn:"final,omitempty"`
	Replayed bool         `edn:"replayed,omitempty"`
	Leases   []AuditLease `edn:"leases,omitempty"`
	Lost     []AuditEnded `edn:"lost,omitempty"`
	Released []AuditEnded `edn:"released,omitempty"`
	Place    *AuditPlace  `edn:"place,omitempty"` // the queue entry, if the checkout was queued
}

// AuditBorrow holds the arguments of the borrow commands. TermNS is the borrow period for borrow and renew_borrow.
// AtOnce tells revoke_borrow to free the seat immediately.
type AuditBorrow struct {
	TermNS int64 `edn:"term-ns,omitempty"`
	AtOnce bool  `edn:"at-once,omitempty"`
}

// AuditPlace is the queue entry of a waiting checkout.
type AuditPlace struct {
	Ticket   uint64 `edn:"ticket"`
	Position int    `edn:"position,omitempty"`
	Priority int    `edn:"priority,omitempty"`
}

// Kinds of AuditEvent.
const (
	EventGranted  = "checkout"
	EventEnded    = "release"
	EventQueued   = "queued"
	EventDequeued = "dequeued"
)

// AuditEvent is one change to a lease or to a queue entry.
type AuditEvent struct {
	Kind       string `edn:"kind"`
	ID         uint64 `edn:"id,omitempty"`
	Token      uint64 `edn:"token,omitempty"`
	Ticket     uint64 `edn:"ticket,omitempty"`
	Session    string `edn:"session,omitempty"`
	User       string `edn:"user,omitempty"`
	Feature    string `edn:"feature,omitempty"`
	Version    string `edn:"version,omitempty"`
	Count      int    `edn:"count,omitempty"`
	Seats      []int  `edn:"seats,omitempty"`
	DeadlineNS int64  `edn:"deadline-ns,omitempty"`
	Reason     string `edn:"reason,omitempty"`
}

// PolicyText is a policy in the form that the API uses.
type PolicyText struct {
	Groups []PolicyGroup `edn:"groups,omitempty"`
	Rules  []PolicyRule  `edn:"rules,omitempty"`
}

// PolicyGroup is a set of users.
type PolicyGroup struct {
	Name     string   `edn:"name"`
	Members  []string `edn:"members,omitempty"`
	Priority int      `edn:"priority,omitempty"`
}

// PolicyRule is one policy rule. The rule has a kind and a number of seats, and applies to a feature and to some users.
type PolicyRule struct {
	Kind    string `edn:"kind"`
	Feature string `edn:"feature,omitempty"`
	WhoType string `edn:"who-type,omitempty"`
	Who     string `edn:"who,omitempty"`
	Seats   int    `edn:"seats,omitempty"`
}

// AuditLease is a lease as it appears in the result of a logged command.
type AuditLease struct {
	ID         uint64 `edn:"id"`
	Handle     uint64 `edn:"handle,omitempty"`
	Token      uint64 `edn:"token"`
	Feature    string `edn:"feature"`
	Version    string `edn:"version,omitempty"`
	Count      int    `edn:"count"`
	Seats      []int  `edn:"seats"`
	DeadlineNS int64  `edn:"deadline-ns"`
	GraceNS    int64  `edn:"grace-ns,omitempty"`
	Rev        uint64 `edn:"rev,omitempty"`
	Session    string `edn:"session,omitempty"`
	State      string `edn:"state,omitempty"`
}

// AuditEnded is a lease that ended, with its release reason.
type AuditEnded struct {
	ID      uint64 `edn:"id"`
	Token   uint64 `edn:"token"`
	Feature string `edn:"feature,omitempty"`
	Reason  string `edn:"reason,omitempty"`
}

// LicenseFile is an installed license.
type LicenseFile struct {
	ID           string        `edn:"id"`
	Vendor       string        `edn:"vendor,omitempty"`
	Tenant       string        `edn:"tenant"`
	Entitlements []Entitlement `edn:"entitlements"`
}

// Entitlement is one feature entry of a license. ShareBy is any combination of the letters u (user), h (host), d
// (display) and v (vendor-defined). If ShareBy is empty, seats are not shared.
type Entitlement struct {
	Feature    string `edn:"feature"`
	Version    string `edn:"version,omitempty"`
	Count      int    `edn:"count"`
	StartMS    int64  `edn:"start-ms,omitempty"`
	ExpiryMS   int64  `edn:"expiry-ms,omitempty"`
	Serial     string `edn:"serial,omitempty"`
	LifespanNS int64  `edn:"lifespan-ns"`
	GraceNS    int64  `edn:"grace-ns"`
	ShareBy    string `edn:"share-by,omitempty"`
	ShareMax   int    `edn:"share-max,omitempty"`
	ShareTotal int    `edn:"share-total,omitempty"`
}

// Audit is the list of applied entries that one node reported.
type Audit struct {
	Node    string
	Entries []Entry
}
