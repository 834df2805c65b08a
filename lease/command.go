package lease

import "time"

// Command is one request to the ledger. A command includes everything that was determined outside the ledger, such as
// the caller's identity, hashes of secrets and verified licenses.
type Command interface{ isCommand() }

// SessionRef identifies a session and proves that the caller may act for it.
type SessionRef struct {
	ID     SessionID
	Digest SecretDigest
	// Incarnation counts the processes that have run this session, starting at 1. Once a process with a higher number
	// has used the session, requests with lower numbers are refused. 0 stands for the session's current number, which
	// suits simple clients such as curl.
	Incarnation uint64
	// Seq numbers the checkouts and check-ins that one process sends in this session. A request that repeats the last
	// number is a duplicate, so it has no further effect and gets the same response. 0 turns off this duplicate
	// detection.
	Seq uint64
}

// Item is one part of a checkout. An Item requests a number of seats of one feature, licensed for the given version or
// a later one.
type Item struct {
	Feature, Version string
	Count            int
	Accept           Accept
}

// Checkout requests seats for all of its items, and gets either all or none. If the session does not exist and Seq is
// at most 1, Checkout opens it. If the session does not exist and Seq is higher, the session must have ended, so the
// request is refused with session_unknown.
type Checkout struct {
	Tenant     string
	Session    SessionRef
	Principal  Principal
	InstanceID string
	Items      []Item
	// Ephemeral is true if the server generated the session ID for this one request. The client cannot repeat a request
	// with a generated ID, so the ledger forgets the session as soon as it is closed.
	Ephemeral bool
	// Tentative is true if the client will retry this request when seats become free. After a temporary refusal, the
	// client can then retry with the same sequence number.
	Tentative bool
	// Wait is how long the request waits in the queue if no seats are free, at most MaxWait. Setting Wait implies
	// Tentative. If the session is already waiting for the same items, a request with Wait keeps its position in the
	// queue. A request without Wait removes the session's queue entry for those items, even if the request is refused.
	Wait time.Duration
	// Booking is the ID of the booking whose seats the checkout uses.
	Booking string
	// Partial grants the items that are available instead of all or none. It cannot be combined with Wait.
	Partial bool
	// borrow is the requested borrow period. Only the Borrow command sets it.
	borrow time.Duration
}

// Renew is a heartbeat, which extends every lease of the session. If Session.Incarnation is higher than before, Renew
// also hands the session over to a new process. Held optionally lists the leases that the client thinks it holds, and
// Reply.Lost reports those that have ended.
type Renew struct {
	Session SessionRef
	Held    []Ref
	// Idle is how long the user has not interacted with the application, or 0 if the client does not report it.
	Idle time.Duration
}

// CheckIn releases the leases in Refs, or all leases of the session if Refs is empty. A Ref without a fencing
// token is matched by its ID alone. Close also closes the session. A zero Reason means ReleasedNormal.
type CheckIn struct {
	Session SessionRef
	Refs    []Ref
	Close   bool
	Reason  Release
}

// Expire reclaims a lease whose grace period is over. The leader proposes the command, and the ledger checks the expiry
// again when applying it, so an early or outdated Expire has no effect.
type Expire struct {
	Ref
	// Rev is the session's revision, a counter that increases with every renewal, as the leader saw it when proposing
	// the command.
	Rev uint64
}

// ExpireSession removes a session that has no leases and has stopped sending heartbeats. The session is kept for the
// longest TTL and grace period of any lease that it had.
type ExpireSession struct {
	ID  SessionID
	Rev uint64
}

// Kill revokes leases immediately at an operator's request. A client finds out that its lease was revoked at its next
// heartbeat. Until that heartbeat, a resource can reject the client only by checking its fencing token.
type Kill struct {
	Refs []Ref
	By   string // who asked, for the audit trail
}

// InstallLicense adds a verified license. With Replace, it atomically replaces the installed license that has
// the same ID.
type InstallLicense struct {
	Licence License
	Replace bool
	By      string // who asked, for the audit trail
}

// RemoveLicense uninstalls a license. Existing leases stay valid until they are released, even if they exceed the
// remaining licensed seats. Vendor is required only if two vendors have licenses with the same ID.
type RemoveLicense struct {
	Tenant, ID, Vendor string
	By                 string // who asked, for the audit trail
}

// Fence blocks checkouts after a restore, until every lease that may have been granted since the backup has expired.
// The command also ensures that new fencing tokens are higher than any that were issued since the backup.
type Fence struct{}

// Tick advances cluster time when there are no other commands. Agreed, if set, is the current date according to a
// quorum of nodes. The ledger normally waits before it trusts a large jump of the wall clock, but accepts the date in
// Agreed immediately.
type Tick struct{ Agreed Date }

func (Checkout) isCommand()       {}
func (Renew) isCommand()          {}
func (CheckIn) isCommand()        {}
func (Expire) isCommand()         {}
func (ExpireSession) isCommand()  {}
func (Kill) isCommand()           {}
func (InstallLicense) isCommand() {}
func (RemoveLicense) isCommand()  {}
func (Fence) isCommand()          {}
func (Tick) isCommand()           {}

// Foreign is embedded by other packages to define their own commands. Commands of other packages go through the Raft
// log, but the ledger does not apply them.
type Foreign struct{}

func (Foreign) isCommand() {}
