package lease

import "time"

// Command is one request to the ledger. A command is self-contained: it includes everything that was determined
// outside the ledger, such as the caller's identity, secret digests and verified licenses.
type Command interface{ isCommand() }

// SessionRef identifies a session and proves that the caller may act for it.
type SessionRef struct {
	ID     SessionID
	Digest SecretDigest
	// Incarnation counts the processes that have run this session, starting at 1. A higher incarnation locks
	// out all lower ones. 0 means the current incarnation, which suits simple clients such as curl.
	Incarnation uint64
	// Seq is the sequence number of a checkout or check-in within one incarnation. A request that repeats the
	// last number is a duplicate, so it has no further effect and gets the same response. 0 turns off this
	// duplicate detection.
	Seq uint64
}

// Item is one part of a checkout. It requests Count seats of Feature that are licensed for Version or later.
type Item struct {
	Feature, Version string
	Count            int
}

// Checkout requests seats for all of its items, and gets either all or none. If the session does not exist and
// Seq is at most 1, Checkout opens it. A higher Seq shows that the session existed earlier, so the request is
// refused with session_unknown.
type Checkout struct {
	Tenant     string
	Session    SessionRef
	Principal  Principal
	InstanceID string
	Items      []Item
	// Ephemeral is true if the server generated the session ID for this one request. No duplicate can arrive in
	// that case, so the ledger forgets the session as soon as it is closed.
	Ephemeral bool
	// Tentative is true if the client will retry this request when seats become free. A temporary refusal then
	// does not use up the sequence number.
	Tentative bool
	// Wait is how long the request waits in the queue if no seats are free, at most MaxWait. It implies
	// Tentative. The session may already have a queue entry for the same items. A request with Wait keeps
	// that entry, and a request without Wait removes it even if the request is refused.
	Wait time.Duration
	// Booking is the ID of the booking whose seats the checkout uses.
	Booking string
	// Partial grants the items that are available instead of all or none. It cannot be combined with Wait.
	Partial bool
	// borrow is the requested borrow period. Only the Borrow command sets it.
	borrow time.Duration
}

// Renew is a heartbeat, which extends every lease of the session. With a higher incarnation, Renew
// also hands the session over to a new process. Held optionally lists the leases that the client
// thinks it holds, and Reply.Lost reports those that have ended.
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

// Expire reclaims a lease whose grace period is over. The leader proposes it, and the ledger checks it again
// when it is applied, so an early or outdated Expire has no effect.
type Expire struct {
	Ref
	// Rev is the session revision that the leader saw. Every renewal increases the revision.
	Rev uint64
}

// ExpireSession removes a session that has no leases and has been silent for its longest TTL and grace period.
type ExpireSession struct {
	ID  SessionID
	Rev uint64
}

// Kill revokes leases immediately at an operator's request. Their holders find out at their next
// heartbeat. Until then, only the fencing token protects a resource from those holders.
type Kill struct {
	Refs []Ref
	By   string // who asked, for the audit trail
}

// InstallLicence adds a verified license. With Replace, it atomically replaces the installed license that has
// the same ID.
type InstallLicence struct {
	Licence Licence
	Replace bool
	By      string // who asked, for the audit trail
}

// RemoveLicence uninstalls a license. If more seats are in use than remain licensed, their leases stay valid
// until they are released. Two vendors may choose the same license ID, and Vendor is required only in that
// case.
type RemoveLicence struct {
	Tenant, ID, Vendor string
	By                 string // who asked, for the audit trail
}

// Fence blocks checkouts after a restore, until every lease that may have been granted since the backup has
// expired. It also raises all future fencing tokens above those of such leases.
type Fence struct{}

// Tick advances cluster time when there are no other commands. Agreed, if set, is the date on which a
// quorum of nodes agrees. The license calendar normally delays a large jump of the wall clock, but
// accepts that date immediately.
type Tick struct{ Agreed Calendar }

func (Checkout) isCommand()       {}
func (Renew) isCommand()          {}
func (CheckIn) isCommand()        {}
func (Expire) isCommand()         {}
func (ExpireSession) isCommand()  {}
func (Kill) isCommand()           {}
func (InstallLicence) isCommand() {}
func (RemoveLicence) isCommand()  {}
func (Fence) isCommand()          {}
func (Tick) isCommand()           {}

// Foreign is embedded by other packages to define their own commands. Such commands go through the Raft log,
// but the ledger does not apply them.
type Foreign struct{}

func (Foreign) isCommand() {}
