package history

// An audit is the list of log entries that one node applied, with their results. The command "seatkeeper debug log"
// prints a node's audit, and a stored run has it in audit-NODE.jsonl. As in the command's output, 64-bit numbers are
// encoded as strings.
//
// Each line is one log entry:
//
//	{"index":"7","term":"2","epoch":"5","now_ns":"1000","stamp_ns":"1000","calendar_ms":"1","hash":"ab…","commands":[…]}
//	{"index":"5","term":"2","now_ns":"0","calendar_ms":"1","hash":"cd…","lead":{"node":"n1-1a2b3c4d","api_address":"10.0.0.1:7800"}}
//
// Raft's internal entries (no-ops and membership changes) are omitted. A node that was restarted may report an entry
// twice. If a node's log starts after a snapshot, one line of the form
// {"index":…,"term":…,"now_ns":…,"hash":…,"snapshot":true} replaces all entries that the snapshot covers.

// Entry is one applied log entry.
type Entry struct {
	Index uint64 `json:"index,string"`
	Term  uint64 `json:"term,string"`
	// Epoch identifies the period of leadership in which the entry was proposed. Epoch is 0 in a new leader's first
	// entry.
	Epoch uint64 `json:"epoch,omitempty,string"`
	// StampNS is the cluster time that the leader wrote into the entry when proposing it. NowNS is the cluster time
	// after the entry was applied.
	StampNS int64 `json:"stamp_ns,omitempty,string"`
	NowNS   int64 `json:"now_ns,string"`
	// WallMS is the wall clock time of the node that proposed the entry, in Unix milliseconds. CalendarMS is the date
	// that the cluster used to check license validity after the entry, also in Unix milliseconds. CalendarMS is 0 if
	// the node did not report the date.
	WallMS     int64 `json:"wall_ms,omitempty,string"`
	CalendarMS int64 `json:"calendar_ms,omitempty,string"`
	// Stale is true if the entry came from a deposed leader and therefore changed nothing.
	Stale bool `json:"stale,omitempty"`
	// Hash is the running hash of all entries up to this one, in hexadecimal.
	Hash string `json:"hash"`
	// Told is the hash that the node reported when it first applied this entry. Told is set only if it differs from Hash.
	Told     string    `json:"told,omitempty"`
	Lead     *Lead     `json:"lead,omitempty"`
	Commands []Command `json:"commands,omitempty"`
	// Ended lists every lease that this log entry ended. Ended is valid only if HasEnded is set. The list includes
	// expired leases that were reclaimed to serve a checkout, although no command result mentions them.
	Ended    []AuditEnded `json:"ended,omitempty"`
	HasEnded bool         `json:"has_ended,omitempty"`
	Snapshot bool         `json:"snapshot,omitempty"`
	// Uncertain is true if the entry is in the node's log but is not known to be committed.
	Uncertain bool `json:"uncertain,omitempty"`
	// Recovered marks a record that is not a log entry. A record with Recovered set describes the state after the
	// cluster was recovered from a lost quorum.
	Recovered bool `json:"recovered,omitempty"`
}

// Lead is the first log entry that a newly elected leader writes.
type Lead struct {
	Node       string `json:"node"`
	APIAddress string `json:"api_address,omitempty"`
	ClusterID  string `json:"cluster_id,omitempty"`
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
	KindRequeue       = "requeue"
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
	Kind   string `json:"kind"`
	Tenant string `json:"tenant,omitempty"` // checkout, remove_licence

	Session     string `json:"session,omitempty"` // 32 hexadecimal digits; checkout, renew, checkin, expire_session
	Digest      string `json:"digest,omitempty"`  // hash of the session secret, in hexadecimal; empty if not reported
	Incarnation uint64 `json:"incarnation,omitempty,string"`
	Seq         uint64 `json:"seq,omitempty,string"`

	// checkout
	User          string    `json:"user,omitempty"`
	Host          string    `json:"host,omitempty"`
	Display       string    `json:"display,omitempty"`
	VendorDefined string    `json:"vendor_defined,omitempty"`
	InstanceID    string    `json:"instance_id,omitempty"`
	Items         []Item    `json:"items,omitempty"`
	Ephemeral     bool      `json:"ephemeral,omitempty"`
	Tentative     bool      `json:"tentative,omitempty"`
	Replaces      []Crashed `json:"replaces,omitempty"`

	// Refs are the leases that the command applies to. A renew command lists the leases that the client holds, and a
	// kill or requeue command lists the leases to end. A checkin command lists the leases to release, where an empty list
	// means all.
	Refs   []Ref  `json:"refs,omitempty"`
	Close  bool   `json:"close,omitempty"`  // checkin
	Reason string `json:"reason,omitempty"` // checkin: the requested release reason

	// expire and expire_session
	ID    uint64 `json:"id,omitempty,string"`
	Token uint64 `json:"token,omitempty,string"`
	Rev   uint64 `json:"rev,omitempty,string"`

	License   *LicenseFile `json:"licence,omitempty"` // install_licence
	Replace   bool         `json:"replace,omitempty"`
	LicenseID string       `json:"licence_id,omitempty"` // remove_licence
	// LicenseVendor selects the vendor of the license to remove. If it is empty, the license ID must be unique.
	LicenseVendor string `json:"licence_vendor,omitempty"`

	Restore *AuditRestore `json:"restore,omitempty"` // restore, restore_part
	By      string        `json:"by,omitempty"`      // kill, requeue, restore

	// DateMS is the date that a tick or confirm_date command gives the calendar, or 0.
	DateMS int64 `json:"date_ms,omitempty,string"`

	Renewals []Renewal `json:"renewals,omitempty"` // renew_many

	// WaitNS is how long the request may wait in the queue. Booking names the booking that a checkout uses,
	// or that the command creates or cancels. ForNS is the duration of the booking.
	WaitNS  int64  `json:"wait_ns,omitempty,string"`
	Booking string `json:"booking,omitempty"`
	ForNS   int64  `json:"for_ns,omitempty,string"`
	Ticket  uint64 `json:"ticket,omitempty,string"` // leave, dequeue
	// Borrow holds the extra fields of borrow commands. Policy is the policy that apply_policy installs.
	Borrow *AuditBorrow `json:"borrow,omitempty"`
	Policy *PolicyText  `json:"policy,omitempty"`
	// Events lists all effects of the command in order. Events is set only if Result does not describe every effect.
	Events []AuditEvent `json:"events,omitempty"`

	Result CommandResult `json:"result"`
}

// Ended returns the leases that the command's events report as ended.
func (c *Command) Ended() (list []AuditEnded) {
	for _, x := range c.Events {
		if x.Kind == EventEnded {
			list = append(list, AuditEnded{ID: x.ID, Token: x.Token, Feature: x.Feature, Reason: x.Reason})
		}
	}
	return list
}

// Renewal is one session in a renew_many command, with its result.
type Renewal struct {
	Session     string `json:"session"`
	Digest      string `json:"digest,omitempty"`
	Incarnation uint64 `json:"incarnation,omitempty,string"`
	Reason      string `json:"reason,omitempty"` // why the renewal was refused
	Leases      int    `json:"leases,omitempty"`
	RemainingNS int64  `json:"remaining_ns,omitempty,string"` // time until the session's earliest deadline
	News        bool   `json:"news,omitempty"`                // the session lost a lease and has not been notified yet
}

// AuditRestore identifies the backup that was restored. The backup holds the state after the log entry at Index. Hash
// is the running hash of the log up to that entry.
type AuditRestore struct {
	Sum       string `json:"sum"`
	Index     uint64 `json:"index,omitempty,string"`
	Hash      string `json:"hash,omitempty"`
	ClusterID string `json:"cluster_id,omitempty"`
	Offset    uint64 `json:"offset,omitempty,string"`
	Size      uint64 `json:"size,omitempty,string"`
}

// CommandResult is the result of a command.
type CommandResult struct {
	// Reason is the reason code of a refusal. It is empty on success.
	Reason   string       `json:"reason,omitempty"`
	Final    bool         `json:"final,omitempty"`
	Replayed bool         `json:"replayed,omitempty"`
	Replaced bool         `json:"replaced,omitempty"` // all sessions in Command.Replaces have ended
	Leases   []AuditLease `json:"leases,omitempty"`
	Lost     []AuditEnded `json:"lost,omitempty"`
	Released []AuditEnded `json:"released,omitempty"`
	Place    *AuditPlace  `json:"place,omitempty"` // the queue entry, if the checkout was queued
}

// AuditBorrow holds the arguments of the borrow commands. TermNS is the borrow period for borrow and renew_borrow.
// AtOnce tells revoke_borrow to free the seat immediately.
type AuditBorrow struct {
	TermNS int64 `json:"term_ns,omitempty,string"`
	AtOnce bool  `json:"at_once,omitempty"`
}

// AuditPlace is the queue entry of a waiting checkout.
type AuditPlace struct {
	Ticket   uint64 `json:"ticket,string"`
	Position int    `json:"position,omitempty"`
	Priority int    `json:"priority,omitempty"`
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
	Kind       string `json:"kind"`
	ID         uint64 `json:"id,omitempty,string"`
	Token      uint64 `json:"token,omitempty,string"`
	Ticket     uint64 `json:"ticket,omitempty,string"`
	Session    string `json:"session,omitempty"`
	User       string `json:"user,omitempty"`
	Feature    string `json:"feature,omitempty"`
	Version    string `json:"version,omitempty"`
	Count      int    `json:"count,omitempty"`
	Seats      []int  `json:"seats,omitempty"`
	DeadlineNS int64  `json:"deadline_ns,omitempty,string"`
	Reason     string `json:"reason,omitempty"`
}

// PolicyText is a policy in the form that the API uses.
type PolicyText struct {
	Groups []PolicyGroup `json:"groups,omitempty"`
	Rules  []PolicyRule  `json:"rules,omitempty"`
}

// PolicyGroup is a set of users.
type PolicyGroup struct {
	Name     string   `json:"name"`
	Members  []string `json:"members,omitempty"`
	Priority int      `json:"priority,omitempty"`
}

// PolicyRule is one policy rule. The rule has a kind and a number of seats, and applies to a feature and to some users.
type PolicyRule struct {
	Kind    string `json:"kind"`
	Feature string `json:"feature,omitempty"`
	WhoType string `json:"who_type,omitempty"`
	Who     string `json:"who,omitempty"`
	Seats   int    `json:"seats,omitempty"`
}

// AuditLease is a lease as it appears in the result of a logged command.
type AuditLease struct {
	ID         uint64 `json:"id,string"`
	Handle     uint64 `json:"handle,omitempty"`
	Token      uint64 `json:"token,string"`
	Feature    string `json:"feature"`
	Version    string `json:"version,omitempty"`
	Count      int    `json:"count"`
	Seats      []int  `json:"seats"`
	DeadlineNS int64  `json:"deadline_ns,string"`
	GraceNS    int64  `json:"grace_ns,omitempty,string"`
	Rev        uint64 `json:"rev,omitempty,string"`
	Session    string `json:"session,omitempty"`
	State      string `json:"state,omitempty"`
}

// AuditEnded is a lease that ended, with its release reason.
type AuditEnded struct {
	ID      uint64 `json:"id,string"`
	Token   uint64 `json:"token,string"`
	Feature string `json:"feature,omitempty"`
	Reason  string `json:"reason,omitempty"`
}

// LicenseFile is an installed license.
type LicenseFile struct {
	ID           string        `json:"id"`
	Vendor       string        `json:"vendor,omitempty"`
	Tenant       string        `json:"tenant"`
	Entitlements []Entitlement `json:"entitlements"`
}

// Entitlement is one feature entry of a license. ShareBy is any combination of the letters u (user), h (host), d
// (display) and v (vendor-defined). If ShareBy is empty, seats are not shared.
type Entitlement struct {
	Feature    string `json:"feature"`
	Version    string `json:"version,omitempty"`
	Count      int    `json:"count"`
	StartMS    int64  `json:"start_ms,omitempty,string"`
	ExpiryMS   int64  `json:"expiry_ms,omitempty,string"`
	Serial     string `json:"serial,omitempty"`
	LifespanNS int64  `json:"lifespan_ns,string"`
	GraceNS    int64  `json:"grace_ns,string"`
	ShareBy    string `json:"share_by,omitempty"`
	ShareMax   int    `json:"share_max,omitempty"`
	ShareTotal int    `json:"share_total,omitempty"`
}

// Audit is the list of applied entries that one node reported.
type Audit struct {
	Node    string
	Entries []Entry
}
